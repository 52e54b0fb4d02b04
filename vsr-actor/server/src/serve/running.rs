//! A replica that has started, with its ports and tasks.

use super::{DirectoryError, ServeError};
use crate::{
    admin::{Phase, ProcessState},
    archive::WriterThread,
    members::Roster,
    replica::{BoxFuture, handle},
};
use std::{fmt, future::pending, marker::PhantomData, net::SocketAddr, sync::Arc};
use tokio::{sync::watch, task::JoinSet};
use vsr_actor::{ClientListener, Handle, ReplicaError, StateMachine, Tcp, vsr_core::StopReason};

/// A running replica and its ports, as [`Server::start`](crate::Server::start) returns it. Dropping it closes
/// the ports, and stops the replica as a crash would unless a clone of its handle is left.
pub struct Running<M> {
    pub(crate) process: Process,
    machine: PhantomData<fn() -> M>,
}

impl<M: StateMachine> Running<M> {
    pub(crate) fn new(process: Process) -> Self {
        Self { process, machine: PhantomData }
    }

    /// Returns the replica's handle, for example to create a [`Client`](vsr_actor::Client).
    #[must_use]
    pub fn handle(&self) -> &Handle<M> {
        handle(&self.process.roster.replica)
    }

    /// Returns the means to list and change the members, as the command `members` does.
    #[must_use]
    pub fn roster(&self) -> &Roster {
        &self.process.roster
    }

    /// Returns the address of the admin port.
    #[must_use]
    pub fn admin(&self) -> SocketAddr {
        self.process.admin
    }

    /// Returns the address of the client port, if there is one.
    #[must_use]
    pub fn clients(&self) -> Option<SocketAddr> {
        self.process.clients.as_ref().map(ClientListener::local_addr)
    }

    /// Runs a port with the application's own protocol, and lists it in the [banner](Self::banner).
    ///
    /// At a [shutdown](Self::shutdown), the value that `serve` is given becomes `true`. The replica keeps
    /// running until the future has completed, so that the port can answer its requests in flight.
    pub fn add_port<F>(
        &mut self,
        name: &'static str,
        address: SocketAddr,
        serve: impl FnOnce(watch::Receiver<bool>) -> F,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        self.process.addresses.insert(0, (name, address));
        self.process.ports.spawn(serve(self.process.stop_ports.subscribe()));
    }

    /// Returns a line with the replica's id and the addresses at which it listens.
    #[must_use]
    pub fn banner(&self) -> String {
        self.process.banner()
    }

    /// Waits until the replica stops by itself or one of its tasks panics, and returns the reason. This
    /// method is cancel-safe.
    pub async fn failed(&self) -> ServeError {
        self.process.failed().await
    }

    /// Shuts down gracefully: lets attempts at effects finish, stops accepting connections, answers the requests
    /// in flight, hands over the primary role, and waits for all writes to storage.
    ///
    /// # Errors
    /// If the replica had already stopped by itself, returns the reason.
    pub async fn shutdown(self) -> Result<(), ServeError> {
        self.process.shutdown().await
    }
}

impl<M> fmt::Debug for Running<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Running").field(&self.process.banner()).finish()
    }
}

/// A [`Running`] without the type of its state machine.
pub(crate) struct Process {
    pub(super) roster: Roster,
    pub(super) cluster: vsr_actor::vsr_core::ClusterId,
    pub(super) state: Arc<ProcessState>,
    pub(super) tcp: Arc<Tcp>,
    pub(super) clients: Option<ClientListener>,
    /// The ports other than the admin port, by name.
    pub(super) addresses: Vec<(&'static str, SocketAddr)>,
    pub(super) admin: SocketAddr,
    /// The URL scheme of the admin port.
    pub(super) scheme: &'static str,
    /// Tasks that a shutdown waits for.
    pub(super) ports: JoinSet<()>,
    pub(super) stop_ports: watch::Sender<bool>,
    /// It is closed once the attempts in flight have ended.
    pub(super) stop_effects: watch::Sender<bool>,
    pub(super) archive: Option<WriterThread>,
    pub(super) task_failure: watch::Receiver<Option<String>>,
    /// Tasks that are aborted when this is dropped.
    pub(super) background: JoinSet<()>,
}

impl Process {
    pub(crate) fn banner(&self) -> String {
        let Self { admin, scheme, .. } = self;
        let ports: Vec<_> =
            self.addresses.iter().map(|(name, address)| format!("{name} {address}")).collect();
        let id = self.roster.replica.id().0;
        format!("replica {id} listens: {}, admin {scheme}://{admin}/status", ports.join(", "))
    }

    pub(crate) fn failed(&self) -> BoxFuture<'_, ServeError> {
        let mut task_failure = self.task_failure.clone();
        let panicked = async move {
            match task_failure
                .wait_for(Option::is_some)
                .await
                .ok()
                .and_then(|reason| reason.clone())
            {
                Some(reason) => reason,
                None => pending().await,
            }
        };
        Box::pin(async move {
            tokio::select! {
                biased;
                ended = self.roster.replica.join() => {
                    ended.map_or_else(|error| self.explain(error), |()| ServeError::Stopped)
                }
                reason = panicked => ServeError::Task(reason),
            }
        })
    }

    pub(crate) fn shutdown(mut self) -> BoxFuture<'static, Result<(), ServeError>> {
        Box::pin(async move {
            self.state.enter(Phase::Stopping(self.roster.replica.clone()));
            self.stop_effects.send_replace(true);
            self.stop_effects.closed().await;
            self.stop_ports.send_replace(true);
            if let Some(clients) = self.clients.take() {
                clients.shutdown().await;
            }
            while self.ports.join_next().await.is_some() {}
            let ended = self.roster.replica.shutdown().await;
            // Send the replica's last messages.
            self.tcp.shutdown().await;
            if let Some(archive) = self.archive.take() {
                archive.finish().await;
            }
            self.background.shutdown().await;
            ended.map_err(|error| self.explain(error))
        })
    }

    /// Distinguishes a replaced directory from a removed member. The protocol reports both as a removal, but
    /// after the first the group still counts on this id, so the process must not exit with success.
    fn explain(&self, error: ReplicaError) -> ServeError {
        match error {
            ReplicaError::Fenced(StopReason::Removed { replica, .. })
                if self.roster.replica.members().now.everybody().any(|it| it.id == replica) =>
            {
                DirectoryError::Replaced { id: replica.0 }.into()
            }
            other => other.into(),
        }
    }
}
