//! A replica and an in-process cluster, without the type of their state machine.
//!
//! Generic code is compiled again in every application, so the rest of the crate uses these traits.

use crate::http::IdleTimer;
use async_trait::async_trait;
use std::{any::Any, fmt::Debug, path::Path, pin::Pin, sync::Arc};
use vsr_actor::{
    BackupError, Change, ChangeError, Cluster, ClusterError, Dump, HandOverError, Handle, Members,
    ReplicaError, ReplicaId, StateMachine, Status, WatchMembers, encoding::on_disk::BackupReader,
};

pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

pub(crate) type AnyReplica = Arc<dyn Replica>;

/// The methods of a [`Handle`].
#[async_trait]
pub(crate) trait Replica: Any + Debug + Send + Sync {
    fn id(&self) -> ReplicaId;
    fn status(&self) -> Status;
    fn members(&self) -> Members;
    fn watch_members(&self) -> WatchMembers;
    async fn dump(&self) -> Result<Dump, ReplicaError>;
    async fn change(&self, change: Change) -> Result<(), ChangeError>;
    async fn hand_over(&self, to: ReplicaId) -> Result<(), HandOverError>;
    /// Renews `timer` while the backup makes progress.
    async fn backup(&self, file: &Path, timer: IdleTimer) -> Result<(), BackupError>;
    async fn backup_reader(&self) -> Result<Option<BackupReader>, BackupError>;
    async fn join(&self) -> Result<(), ReplicaError>;
    async fn shutdown(&self) -> Result<(), ReplicaError>;
}

/// Returns the handle behind a replica that a `Server<M>` has started.
pub(crate) fn handle<M: StateMachine>(replica: &AnyReplica) -> &Handle<M> {
    let replica: &dyn Any = &**replica;
    replica.downcast_ref().expect("a server starts only replicas of its own state machine")
}

#[async_trait]
impl<M: StateMachine> Replica for Handle<M> {
    fn id(&self) -> ReplicaId {
        Handle::id(self)
    }

    fn status(&self) -> Status {
        Handle::status(self)
    }

    fn members(&self) -> Members {
        Handle::members(self)
    }

    fn watch_members(&self) -> WatchMembers {
        self.watch_members()
    }

    async fn dump(&self) -> Result<Dump, ReplicaError> {
        Handle::dump(self).await
    }

    async fn change(&self, change: Change) -> Result<(), ChangeError> {
        Handle::change(self, change).await.map(drop)
    }

    async fn hand_over(&self, to: ReplicaId) -> Result<(), HandOverError> {
        Handle::hand_over(self, Some(to)).await.map(drop)
    }

    async fn backup(&self, file: &Path, timer: IdleTimer) -> Result<(), BackupError> {
        Handle::backup(self, file, move |_| timer.renew()).await.map(drop)
    }

    async fn backup_reader(&self) -> Result<Option<BackupReader>, BackupError> {
        Handle::backup_reader(self).await
    }

    async fn join(&self) -> Result<(), ReplicaError> {
        Handle::join(self).await
    }

    async fn shutdown(&self) -> Result<(), ReplicaError> {
        Handle::shutdown(self).await
    }
}

pub(crate) type AnyCluster = Arc<dyn LocalCluster>;

/// A fault that the live page of `dev` injects or repairs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    Crash,
    Restart,
    Pause,
    Resume,
    Cut,
    Heal,
}

/// The methods of a [`Cluster`].
#[async_trait]
pub(crate) trait LocalCluster: Any + Debug + Send + Sync {
    fn ids(&self) -> Vec<ReplicaId>;
    fn statuses(&self) -> Vec<Status>;
    /// Returns `None` if the replica has crashed.
    fn replica(&self, id: ReplicaId) -> Option<AnyReplica>;
    /// Returns the fault that affects a running replica, if any: `paused` or `cut off`.
    fn fault(&self, id: ReplicaId) -> Option<&'static str>;
    async fn inject(&self, fault: Fault, id: ReplicaId) -> Result<(), ClusterError>;
    async fn primary(&self) -> Result<ReplicaId, ClusterError>;
    async fn shutdown(self: Arc<Self>) -> Result<(), ClusterError>;
}

#[async_trait]
impl<M: StateMachine> LocalCluster for Cluster<M> {
    fn ids(&self) -> Vec<ReplicaId> {
        Cluster::ids(self).to_vec()
    }

    fn statuses(&self) -> Vec<Status> {
        Cluster::statuses(self)
    }

    fn replica(&self, id: ReplicaId) -> Option<AnyReplica> {
        Some(Arc::new(self.handle(id).ok()?))
    }

    fn fault(&self, id: ReplicaId) -> Option<&'static str> {
        match (self.is_paused(id), self.is_isolated(id)) {
            (Ok(true), _) => Some("paused"),
            (_, Ok(true)) => Some("cut off"),
            _ => None,
        }
    }

    async fn inject(&self, fault: Fault, id: ReplicaId) -> Result<(), ClusterError> {
        match fault {
            Fault::Crash => self.crash(id).await,
            Fault::Restart => self.restart(id).await,
            Fault::Pause => self.pause(id),
            Fault::Resume => self.resume(id),
            Fault::Cut => self.isolate(id),
            Fault::Heal => {
                self.heal();
                Ok(())
            }
        }
    }

    async fn primary(&self) -> Result<ReplicaId, ClusterError> {
        Cluster::primary(self).await
    }

    async fn shutdown(self: Arc<Self>) -> Result<(), ClusterError> {
        // A connection that did not close in time may still hold the cluster, which then stops with the
        // process.
        match Arc::into_inner(self) {
            Some(cluster) => cluster.shutdown().await,
            None => Ok(()),
        }
    }
}
