//! Answers probes on the admin port while a server waits for something before its replica can start.

use super::ServeError;
use crate::{
    Program,
    admin::{Admin, Phase, ProcessState},
    live::{Live, journal::Journal},
    machine::App,
    settings::Options,
};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::{net::TcpListener, time::sleep};
use tracing::warn;
use vsr_actor::observe::prometheus::Metrics;

/// The pause between two attempts.
const RETRY: Duration = Duration::from_secs(1);

/// Tells an operator what the server waits for.
pub(super) struct Waiting {
    program: Program,
    state: Arc<ProcessState>,
    logged: Mutex<String>,
}

impl Waiting {
    pub(super) fn new(app: &App, options: &Options) -> Self {
        let state = Arc::new(ProcessState::new(&app.program, options, None));
        Self { program: app.program.clone(), state, logged: Mutex::default() }
    }

    /// Serves the admin port until `work` has ended.
    pub(super) async fn during<T>(
        &self,
        (app, options): (&Arc<App>, &Options),
        admin: &TcpListener,
        metrics: Option<Metrics>,
        work: impl Future<Output = Result<T, ServeError>>,
    ) -> Result<T, ServeError> {
        let listener = duplicate(admin, &options.admin, "admin requests", "admin")?;
        let live = Live::new(app.program.clone(), Journal::default(), None, None);
        let site = Admin::new(app.clone(), options, self.state.clone(), live, metrics);

        tokio::select! {
            outcome = work => outcome,
            () = site.serve(listener) => unreachable!("the admin port is served until it is dropped"),
        }
    }

    /// Makes `/readyz` give this reason.
    pub(super) fn show(&self, reason: String) {
        self.state.enter(Phase::Joining(reason));
    }

    /// Like [`show`](Self::show), and also logs a new reason.
    pub(super) fn say(&self, reason: String) {
        let reason = self.program.message(&reason);
        let mut logged = self.logged.lock();
        if *logged != reason {
            warn!("{reason}");
            logged.clone_from(&reason);
        }
        self.show(reason);
    }

    pub(super) async fn pause(&self) {
        sleep(RETRY).await;
    }
}

/// Returns a second handle to the socket, so that the port stays open when the replica takes it over.
pub(super) fn duplicate(
    listener: &TcpListener,
    address: &str,
    whom: &'static str,
    flag: &'static str,
) -> Result<TcpListener, ServeError> {
    let second = || {
        let socket = socket2::SockRef::from(listener).try_clone()?;
        socket.set_nonblocking(true)?;
        TcpListener::from_std(socket.into())
    };
    second().map_err(|error| ServeError::Listen { address: address.into(), whom, flag, error })
}
