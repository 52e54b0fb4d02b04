//! Runs a replica apart from the code that controls it: on its own threads, for `serve` and `Server::spawn`.

use super::{Process, ServeError};
use crate::replica::AnyReplica;
use std::{io, net::SocketAddr, thread, time::Duration};
use tokio::{
    runtime::Runtime,
    sync::{mpsc, oneshot},
    time::timeout,
};

/// As for the main thread of a process.
pub(crate) const STACK_BYTES: usize = 8 << 20;

/// How long the end of a replica waits for its threads, which a disk or a DNS lookup may block.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// A replica whose ports are open.
pub(crate) struct Started {
    pub(crate) replica: AnyReplica,
    pub(crate) cluster: vsr_actor::vsr_core::ClusterId,
    pub(crate) admin: SocketAddr,
    pub(crate) banner: String,
}

/// Controls the replica. Dropping it begins a graceful shutdown.
pub(crate) struct Hosted {
    started: oneshot::Receiver<Started>,
    /// Closed by dropping it.
    stop: Option<oneshot::Sender<!>>,
    /// It is closed once the replica has released its ports and its directory.
    ended: mpsc::Receiver<Result<(), ServeError>>,
}

/// The replica's end of a [`Hosted`].
pub(crate) struct Host {
    started: oneshot::Sender<Started>,
    stop: oneshot::Receiver<!>,
    ended: mpsc::Sender<Result<(), ServeError>>,
}

impl Host {
    pub(crate) async fn run(self, start: impl Future<Output = Result<Process, ServeError>>) {
        let Self { started, mut stop, ended } = self;
        let life = async {
            let process = tokio::select! {
                process = start => process?,
                _ = &mut stop => return Ok(()),
            };
            let replica = process.roster.replica.clone();
            _ = started.send(Started {
                replica,
                cluster: process.cluster,
                admin: process.admin,
                banner: process.banner(),
            });

            tokio::select! {
                error = process.failed() => Err(error),
                _ = stop => process.shutdown().await,
            }
        };
        _ = ended.send(life.await).await;
    }
}

impl Hosted {
    pub(crate) fn new() -> (Self, Host) {
        let (report_start, started) = oneshot::channel();
        let (stop, stopped) = oneshot::channel();
        let (report_end, ended) = mpsc::channel(1);
        let host = Host { started: report_start, stop: stopped, ended: report_end };
        (Self { started, stop: Some(stop), ended }, host)
    }

    /// Runs the replica on a new thread.
    pub(crate) fn spawn(
        runtime: impl FnOnce() -> io::Result<Runtime> + Send + 'static,
        start: impl Future<Output = Result<Process, ServeError>> + Send + 'static,
    ) -> Result<Self, ServeError> {
        let (hosted, host) = Self::new();
        let run = move || {
            let ended = host.ended.clone();
            match runtime() {
                Ok(runtime) => {
                    runtime.block_on(host.run(start));
                    runtime.shutdown_timeout(RELEASE_TIMEOUT);
                }
                Err(error) => _ = ended.try_send(Err(ServeError::Threads(error))),
            }
        };

        let thread = thread::Builder::new().name("vsr-replica".into()).stack_size(STACK_BYTES);
        thread.spawn(run).map_err(ServeError::Threads)?;
        Ok(hosted)
    }

    pub(crate) async fn started(&mut self) -> Result<Started, ServeError> {
        match (&mut self.started).await {
            Ok(started) => Ok(started),
            Err(_) => Err(self.failed().await),
        }
    }

    /// Waits until the replica stops by itself. This is cancel-safe.
    pub(crate) async fn failed(&mut self) -> ServeError {
        self.result().await.err().unwrap_or(ServeError::Stopped)
    }

    pub(crate) async fn shutdown(&mut self) -> Result<(), ServeError> {
        self.stop = None;
        let result = self.result().await;
        self.released().await;
        result
    }

    /// Waits until another replica can have the ports and the directory of this one, which has ended.
    pub(crate) async fn released(&mut self) {
        _ = timeout(RELEASE_TIMEOUT, self.ended.recv()).await;
    }

    async fn result(&mut self) -> Result<(), ServeError> {
        let panicked = || Err(ServeError::Task("its thread has panicked".into()));
        self.ended.recv().await.unwrap_or_else(panicked)
    }
}
