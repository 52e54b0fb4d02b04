//! A replica beside the application's own work.

use super::error::EmbeddedError;
use crate::{
    Program,
    replica::handle,
    serve::hosted::{Hosted, Started},
};
use std::{fmt, net::SocketAddr, sync::OnceLock};
use vsr_actor::{
    Client, Handle, StateMachine,
    actors::{ActorSystem, ActorTypes, Actors},
};

/// A replica on its own threads, as [`Server::spawn`](crate::Server::spawn) returns it.
///
/// Dropping it begins a graceful shutdown, for which the process does not wait.
#[must_use = "dropping it stops the replica: call `run_until`"]
#[non_exhaustive]
pub struct EmbeddedReplica<M: StateMachine> {
    program: Program,
    hosted: Hosted,
    started: Started,
    client: Client<M>,
    system: OnceLock<ActorSystem>,
}

impl<M: StateMachine> EmbeddedReplica<M> {
    pub(super) async fn start(program: Program, mut hosted: Hosted) -> Result<Self, EmbeddedError> {
        let started = match hosted.started().await {
            Ok(started) => started,
            Err(error) => {
                hosted.released().await;
                return Err(EmbeddedError::new(&program, error));
            }
        };

        tracing::info!("{}", started.banner);
        let client = handle::<M>(&started.replica).client();
        Ok(Self { program, hosted, started, client, system: OnceLock::new() })
    }

    /// Returns a client that sends its requests through this replica. All calls return clones of the same one.
    #[must_use]
    pub fn client(&self) -> Client<M> {
        self.client.clone()
    }

    /// Returns the replica's handle, for example to read its status.
    #[must_use]
    pub fn handle(&self) -> &Handle<M> {
        handle(&self.started.replica)
    }

    /// Returns the address of the admin port.
    #[must_use]
    pub fn admin(&self) -> SocketAddr {
        self.started.admin
    }

    /// Awaits the application, [shuts the replica down](Self::shutdown), and returns the application's output.
    ///
    /// # Errors
    /// If the replica fails or is removed from its group, this drops `application` and returns the reason.
    pub async fn run_until<F: IntoFuture>(
        mut self,
        application: F,
    ) -> Result<F::Output, EmbeddedError> {
        let ended = tokio::select! {
            output = application => Ok(output),
            error = self.hosted.failed() => Err(error),
        };

        match ended {
            Ok(output) => self.shutdown().await.map(|()| output),
            Err(error) => {
                self.hosted.released().await;
                Err(EmbeddedError::new(&self.program, error))
            }
        }
    }

    /// Shuts down as `serve` does: lets effects and requests in flight finish, and hands the primary role over.
    ///
    /// # Errors
    /// If the replica had already stopped by itself, returns the reason.
    pub async fn shutdown(mut self) -> Result<(), EmbeddedError> {
        self.hosted.shutdown().await.map_err(|error| EmbeddedError::new(&self.program, error))
    }
}

impl<T: ActorTypes, const VERSION: u32> EmbeddedReplica<Actors<T, VERSION>> {
    /// Returns the means to call actors and workflows. It works at any replica, and is cheap to clone.
    #[must_use]
    pub fn system(&self) -> ActorSystem {
        self.system.get_or_init(|| ActorSystem::new(self.client())).clone()
    }
}

impl<M: StateMachine> fmt::Debug for EmbeddedReplica<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("EmbeddedReplica").field(&self.started.banner).finish()
    }
}
