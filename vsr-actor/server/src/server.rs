//! Describes an application, and runs it.

use crate::{
    Options, Program, Running, ServeError, Settings,
    actors::effects::EffectsTask,
    admin,
    backup::{self, BackupError},
    command_line::{self, Command, Serving},
    demo::Demo,
    dev::{Dev, DevError, DevGroup},
    machine::{App, HostedGateway, Route, Task, Typed},
    offline::{self, ArchiveRestore, Force, ForceFlags, OfflineError, Restore},
    program::{Console, Panel},
    replica::handle,
    serve,
    settings::{NoSettings, OptionsError, VersionSettings},
};
use std::{
    any::Any,
    error::Error,
    fmt,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};
use vsr_actor::{
    Cluster, Config, Handle, Payload, PortConfig, Query, StateMachine, VsrServer,
    observe::prometheus::Metrics,
};

/// A state machine as a service. [`run`](Self::run) gives it a command line, and [`spawn`](Self::spawn)
/// starts a replica from the application's own `main`.
///
/// [`start`](Self::start) runs a replica on the caller's runtime instead, for a server with its own protocol:
///
/// ```no_run,standalone_crate
/// use vsr_server::{Server, Settings};
///
/// # use vsr_actor::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// #[derive(clap::Parser)]
/// struct Arguments {
///     #[command(flatten)]
///     replica: Settings,
/// }
///
/// let server = Server::new("counter", Counter::default);
/// let settings = <Arguments as clap::Parser>::parse().replica.load(server.program())?;
/// let running = server.start(server.options(settings)?, None).await?;
/// println!("{}", running.handle().client().request(5).await?);
/// running.shutdown().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing runs before `run`, `spawn` or `start`"]
pub struct Server<M: StateMachine> {
    pub(crate) program: Program,
    config: Config,
    port_config: PortConfig,
    pub(crate) machine: Typed<M>,
    tasks: Vec<Task>,
    pub(crate) effects: Option<EffectsTask>,
    demo: Option<Demo>,
    pub(crate) gateway: Option<HostedGateway>,
    pub(crate) routes: Vec<Route>,
    pub(crate) commands: Vec<Command>,
    pub(crate) serving: Serving,
}

impl<M: StateMachine> Server<M> {
    /// Creates a server. `name` is that of the binary, and also starts the names of its environment
    /// variables. `factory` creates the state before the first operation, and may be called several times.
    ///
    /// For a [`VsrServer`], use [`with_callbacks`](Self::with_callbacks).
    pub fn new(name: &'static str, factory: impl Fn() -> M + Send + Sync + 'static) -> Self {
        Self::of(name, Typed::new(Arc::new(factory)))
    }

    /// Like [`new`](Self::new), but each replica also runs the callbacks of its [`VsrServer`]. `init` must
    /// leave the storage and the members to the server.
    pub fn with_callbacks(
        name: &'static str,
        factory: impl Fn() -> M + Send + Sync + 'static,
    ) -> Self
    where
        M: VsrServer,
    {
        Self::of(name, Typed::with_callbacks(Arc::new(factory)))
    }

    fn of(name: &'static str, machine: Typed<M>) -> Self {
        Self {
            program: Program::new(name),
            config: Config::default(),
            port_config: PortConfig::default(),
            machine,
            tasks: Vec::new(),
            effects: None,
            demo: None,
            gateway: None,
            routes: Vec::new(),
            commands: Vec::new(),
            serving: Serving::new::<VersionSettings, NoSettings>(None),
        }
    }

    /// Answers the query `Q` at the client port.
    ///
    /// # Panics
    /// If another query has the same [`NAME`](Query::NAME).
    pub fn query<Q: Payload>(mut self) -> Self
    where
        M: Query<Q>,
    {
        self.machine.queries = self.machine.queries.query::<Q>();
        self
    }

    /// Sets the [name](vsr_actor::ClientPort::name) under which the client port offers the state machine.
    /// Default: the name of `M`. Set it to keep serving older clients after you rename the type.
    pub fn machine_name(mut self, name: &'static str) -> Self {
        self.machine.name = Some(name);
        self
    }

    /// Sets the limits of the client port. `--client-connections` overrides `connections_max`.
    pub fn port_config(mut self, config: PortConfig) -> Self {
        self.port_config = config;
        self
    }

    /// Sets the first line of `--help`.
    pub fn about(mut self, text: &'static str) -> Self {
        self.program.about = Some(text);
        self
    }

    /// Sets the program's own version, such as `env!("CARGO_PKG_VERSION")`, which `/status` and `-V` report.
    ///
    /// `--version` prints it too, followed by [`StateMachine::VERSION`] and the version of this library.
    pub fn version(mut self, version: &'static str) -> Self {
        self.program.version = Some(version);
        self
    }

    /// Sets the configuration of the replicas. [`Settings`] override its timeouts, its snapshot interval and
    /// its lease if they are given, and always decide the cluster id. The built-in `serve` also has flags for
    /// `hold_version` and, with actors, for `hold_deliveries`, `handler_timeout`, `actor_memory_bytes` and
    /// `disk_reserve_bytes`.
    pub fn config(mut self, config: Config) -> Self {
        self.config = config;
        self
    }

    /// Sets how `verify` describes the state in a backup. Default: by its digest, if it has one.
    pub fn summary(mut self, summary: fn(M) -> String) -> Self {
        self.machine.summary = Some(summary);
        self
    }

    /// Adds a task that runs beside each replica, on primaries and backups alike.
    ///
    /// It starts with the replica, which may not be ready yet, and is aborted when the replica stops. In
    /// `dev` it starts again when the replica restarts. If it panics, `serve` exits with code 1.
    pub fn task<F>(mut self, task: impl Fn(Handle<M>) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.tasks.push(Arc::new(move |replica| Box::pin(task(handle(replica).clone()))));
        self
    }

    /// Adds a route to the admin port, which [`AdminClient::call`](crate::AdminClient::call) can call.
    ///
    /// The route answers POST requests, and is guarded like a change of the members: each request is logged, and the
    /// read-only token is refused. `answer` gets the replica and the body
    /// of the request, which is text of at most 64 KiB. It has a minute, even if the caller
    /// disconnects. An error is sent with status 409. In `dev`, the replica is the primary if there is one.
    ///
    /// # Panics
    /// If `path` does not start with a slash, or is in use.
    pub fn route<F>(
        mut self,
        path: &'static str,
        answer: impl Fn(Handle<M>, String) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<String, String>> + Send + 'static,
    {
        let is_free =
            !admin::is_built_in(path) && self.routes.iter().all(|taken| taken.path != path);
        assert!(
            path.starts_with('/') && is_free,
            "the route {path} must be a new path that starts with /"
        );
        self.routes.push(Route::new(
            path,
            Arc::new(move |_, roster, _, body| {
                Box::pin(answer(handle(&roster.replica).clone(), body))
            }),
        ));
        self
    }

    /// Adds a subcommand with the flags `A`, or replaces the built-in one of that name. The documentation of
    /// `A` is its help text. [`process`](crate::process) has the means to run it.
    ///
    /// ```no_run,standalone_crate
    /// use vsr_server::{AdminClient, Server, process::{self, Level}};
    ///
    /// # use vsr_actor::doc_example::Counter;
    /// /// Adds one to the counter.
    /// #[derive(clap::Args)]
    /// struct Bump {
    ///     #[command(flatten)]
    ///     admin: AdminClient,
    /// }
    ///
    /// Server::new("counter", Counter::default)
    ///     .route("/bump", |replica, _body| async move {
    ///         let total = replica.client().request(1).await;
    ///         total.map(|total| total.to_string()).map_err(|error| error.to_string())
    ///     })
    ///     .command("bump", |program, Bump { admin }| {
    ///         process::run(program, Level::WARN, async {
    ///             println!("{}", admin.call(program, "/bump", String::new()).await?);
    ///             Ok(())
    ///         })
    ///     })
    ///     .run();
    /// ```
    pub fn command<A: clap::Args>(
        mut self,
        name: &'static str,
        run: impl Fn(&Program, A) -> ExitCode + Send + Sync + 'static,
    ) -> Self {
        self.commands.push(Command::new(name, move |app, flags| run(&app.program, flags)));
        self
    }

    /// Makes `dev` a demo that needs no arguments: it runs if no command is given, picks free client ports, and keeps
    /// its data in memory unless `--data` is given.
    ///
    /// It also gets the flags `A`, and calls `start` once the group has a primary. That can spawn a front end, and
    /// returns lines for the banner.
    pub fn demo<A: clap::Args, F>(
        mut self,
        start: impl Fn(A, Arc<Cluster<M>>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<String, Box<dyn Error>>> + 'static,
    {
        self.demo = Some(Demo::new(move |flags, cluster: Arc<dyn Any + Send + Sync>| {
            start(
                flags,
                cluster.downcast().expect("a server starts only clusters of its own state machine"),
            )
        }));
        self
    }

    /// Adds a panel to the live page. Each figure is a label and the name of a counter or gauge, which the
    /// application records with the `metrics` crate, for example in a [task](Self::task). `/metrics` exports
    /// all such metrics, with or without a panel.
    pub fn panel(mut self, title: &'static str, figures: &[(&'static str, &'static str)]) -> Self {
        self.program.panels.push(Panel { title, figures: figures.to_vec() });
        self
    }

    /// Adds a console to the live page of `dev`. It sends the index of a replica and a command, such as
    /// `1 GET key`, to the [route](Self::route) `/ask`. `example` is shown in the empty field, and `write` is
    /// the command that the page's own clients repeat.
    pub fn console(mut self, example: &'static str, write: &'static str) -> Self {
        self.program.console = Some(Console { example, write });
        self
    }

    /// Names the environment variable from which commands take the [admin password](Options::admin_password),
    /// if `VSR_ADMIN_TOKEN` is not set.
    pub fn password_variable(mut self, name: &'static str) -> Self {
        self.program.password_variable = Some(name);
        self
    }

    /// Changes how messages name a command such as `members add 3`, for an application whose operators use
    /// its own protocol. If `rename` returns `None`, the command follows the name of the binary.
    pub fn rename_commands(mut self, rename: fn(&str) -> Option<String>) -> Self {
        self.program.rename = rename;
        self
    }

    /// Parses the arguments of this process, runs the command, and returns the exit code. Call it outside a
    /// tokio runtime.
    pub fn run(self) -> ExitCode {
        command_line::run(&self.app(), &command_line::commands(&self.serving, &self.commands))
    }

    /// Returns the name and the wording of this server.
    #[must_use]
    pub fn program(&self) -> &Program {
        &self.program
    }

    /// Validates the settings, reads the secrets that they name, and fills in defaults. It reads neither the
    /// environment nor the configuration file: [`Settings::load`] does that.
    ///
    /// # Errors
    /// See [`OptionsError`].
    pub fn options(&self, settings: Settings) -> Result<Options, OptionsError> {
        settings.options(self.config.clone())
    }

    /// Binds all ports, opens the data directory and starts the replica. The admin port exports `metrics`, if
    /// they are given.
    ///
    /// It does not wait for the group to form, with two exceptions for an empty directory. With `--join`, it
    /// waits until a member answers. With `--auto-replace`, it waits until it knows whether the group exists.
    ///
    /// This method is cancel-safe: if the future is dropped, nothing is left running.
    ///
    /// # Errors
    /// See [`ServeError`]. Nothing is left running after an error.
    pub async fn start(
        &self,
        options: Options,
        metrics: Option<Metrics>,
    ) -> Result<Running<M>, ServeError> {
        serve::start(self.app(), options, metrics).await.map(Running::new)
    }

    /// Starts three replicas in this process, as `dev` does. They store their data under `data`, or in memory
    /// if it is `None`.
    ///
    /// # Errors
    /// See [`DevError`]. Nothing is left running after an error.
    pub async fn start_dev(&self, data: Option<PathBuf>) -> Result<Dev<M>, DevError> {
        DevGroup::start(self.app(), data).await.map(Dev::new)
    }

    /// Reads a whole backup, checks it, and returns a summary of its contents, as `verify` does.
    ///
    /// # Errors
    /// Fails if the file cannot be read, is damaged, or is not a backup of this state machine.
    pub fn verify(&self, file: &Path) -> Result<String, BackupError> {
        backup::verify(&self.machine, file)
    }

    /// Creates a group of one from a backup or from the end of an archive, as `restore` does. Returns the next steps for the operator.
    ///
    /// # Errors
    /// See [`OfflineError`].
    pub async fn restore(&self, flags: Restore) -> Result<String, OfflineError> {
        offline::restore(&self.app(), flags, ArchiveRestore::default()).await
    }

    /// Makes a stopped replica a group of one, as `force` does. Returns the next steps for the operator.
    ///
    /// # Errors
    /// See [`OfflineError`].
    pub async fn force(&self, flags: Force) -> Result<String, OfflineError> {
        ForceFlags::from(flags).run(&self.app()).await
    }

    pub(crate) fn app(&self) -> Arc<App> {
        Arc::new(App {
            program: self.program.clone(),
            config: self.config.clone(),
            port_config: self.port_config,
            machine: Arc::new(self.machine.clone()),
            tasks: self.tasks.clone(),
            effects: self.effects.clone(),
            demo: self.demo.clone(),
            gateway: self.gateway.clone(),
            routes: self.routes.clone(),
        })
    }
}

impl<M: StateMachine> fmt::Debug for Server<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("program", &self.program).finish_non_exhaustive()
    }
}
