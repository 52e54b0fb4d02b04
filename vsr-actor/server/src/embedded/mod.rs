//! The server in an application that has its own `main`.

mod error;
mod flags;
mod replica;

pub use error::EmbeddedError;
pub use flags::ReplicaFlags;
pub use replica::EmbeddedReplica;

use crate::{
    ServeError, Server,
    command_line::{self, Command, with_gateway_flags},
    machine::App,
    process,
    program::Embedded,
    serve::hosted::{Hosted, STACK_BYTES},
};
use std::{
    ffi::OsString,
    process::ExitCode,
    sync::{Arc, LazyLock},
    thread,
};
use tokio::sync::oneshot;
use vsr_actor::{
    StateMachine,
    observe::prometheus::{self, Metrics},
};

/// A process has one recorder. `None` if that is the application's.
static METRICS: LazyLock<Option<Metrics>> = LazyLock::new(|| prometheus::record().ok());

impl<M: StateMachine> Server<M> {
    /// Starts one replica as `serve` does, with all its settings and ports. It has its own threads, so the application's
    /// tasks cannot delay its heartbeats.
    ///
    /// It installs no logger and no signal handler. It records metrics for the admin port, unless the application has
    /// installed its own recorder before. Like [`start`](Self::start), it does not wait for the group to form. If the
    /// future is dropped, the replica stops.
    ///
    /// ```no_run
    /// use vsr_server::prelude::*;
    ///
    /// # use vsr_actor::actors::doc_example::Account;
    /// # async fn web_server(_: ActorSystem) {}
    /// async fn serve(flags: ReplicaFlags) -> Result<(), vsr_server::EmbeddedError> {
    ///     let server = Server::<Actors<Account>>::with_actors("bank", Effects::new());
    ///     let replica = server.spawn(flags).await?;
    ///     let web = web_server(replica.system());
    ///     replica.run_until(web).await
    /// }
    /// ```
    ///
    /// # Errors
    /// Those of `serve`. Nothing is left running after an error.
    pub async fn spawn(&self, flags: ReplicaFlags) -> Result<EmbeddedReplica<M>, EmbeddedError> {
        let app = self.embedded_app();
        let program = app.program.clone();
        let hosted = self.host(app, flags).map_err(|error| EmbeddedError::new(&program, error))?;
        EmbeddedReplica::start(program, hosted).await
    }

    /// Runs an operator's command, such as `["backup", "--to", "monday"]`, and returns its exit code. It has all
    /// commands of [`run`](Self::run) except `serve` and `dev`.
    ///
    /// A command prints to the terminal, and may install a logger and signal handlers. So exit when it returns.
    pub async fn run_command(
        &self,
        words: impl IntoIterator<Item = impl Into<OsString>>,
    ) -> ExitCode {
        let app = self.embedded_app();
        let commands = self.operator_commands();
        let words = words.into_iter().map(Into::into).collect();

        // Commands block, and start their own runtime.
        let (report, exit_code) = oneshot::channel();
        let run = move || _ = report.send(command_line::run_embedded(app, &commands, words));
        match thread::Builder::new().stack_size(STACK_BYTES).spawn(run) {
            Ok(_) => exit_code.await.unwrap_or(ExitCode::FAILURE),
            Err(error) => process::fail(&self.program, &ServeError::Threads(error)),
        }
    }

    /// Lists the commands of [`run_command`](Self::run_command), for the application's `--help`.
    #[must_use]
    pub fn commands_help(&self) -> String {
        command_line::summary(&self.operator_commands())
    }

    /// Names the application's subcommand that calls [`spawn`](Self::spawn), such as `web`, or `""` if it needs none.
    /// Advice for operators then has the whole command, and not `…` in its place.
    pub fn serve_command(mut self, words: &'static str) -> Self {
        self.program.serve_command = words;
        self
    }

    /// Names the application's subcommand that calls [`run_command`](Self::run_command), such as `ops` for
    /// `bank ops backup`. By default, advice for operators has none.
    pub fn command_prefix(mut self, words: &'static str) -> Self {
        self.program.command_prefix = words;
        self
    }

    fn host(&self, mut app: App, flags: ReplicaFlags) -> Result<Hosted, ServeError> {
        // A running replica advises on the commands that call its admin port.
        if let Some(embedded) = &mut app.program.embedded {
            embedded.unprefixed = vec!["admin".into()];
        }

        let (flags, settings) = flags.parse(self.flags_of_serve(&app))?;
        self.serving.prepare(&app, &flags, settings)?.spawn(METRICS.clone())
    }

    fn flags_of_serve(&self, app: &App) -> clap::Command {
        with_gateway_flags((self.serving.flags)(clap::Command::new(app.program.name)), app)
    }

    fn embedded_app(&self) -> App {
        let mut app = Arc::unwrap_or_clone(self.app());
        app.program.embedded =
            Some(Embedded { replica_flags: flags::names(), unprefixed: Vec::new() });
        app
    }

    fn operator_commands(&self) -> Vec<Command> {
        let mut commands = command_line::commands(&self.serving, &self.commands);
        commands.retain(|command| !command.runs_replicas());
        commands
    }
}
