//! The status that a replica publishes.

use crate::{
    ErrorChain, ReplicaError, StorageError,
    replica::members::{Members, MembersCell},
    util::watch_cell::{WatchCell, Watcher},
};
use futures_core::Stream;
use std::{
    fmt,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};
use tokio_util::sync::ReusableBoxFuture;
use vsr_core::Unready;

/// A copy of a replica's status at one moment.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Status {
    /// Whether the replica's task is running.
    pub health: Health,
    /// The replica's view, role and log positions. After it has stopped, these are the last values.
    pub protocol: vsr_core::Status,
    /// Why the storage is stalled, if it is waiting for disk space, memory or file descriptors.
    pub storage_stalled: Option<StorageError>,
}

impl Status {
    /// Returns whether the replica can serve now: it would answer a linearizable read and a write promptly.
    /// Use this for load balancer checks and rolling restarts. [`readiness`](Self::readiness) also returns
    /// the reason.
    ///
    /// The result depends on the last messages that the replica received. It detects lost peers within a
    /// heartbeat timeout, or correspondingly later in a group with [slower heartbeats while
    /// idle](crate::Config::idle_heartbeat_interval).
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.readiness().is_ok()
    }

    /// Like [`is_ready`](Self::is_ready), but returns the reason if the replica is not ready.
    ///
    /// # Errors
    /// Returns why a read or a write would not be answered promptly.
    pub fn readiness(&self) -> Result<(), NotReady> {
        match &self.health {
            Health::NotJoined => return Err(NotReady::NotJoined),
            Health::Running => {}
            Health::Stopped => return Err(NotReady::Stopped),
            Health::Failed(error) => return Err(NotReady::Failed(error.clone())),
        }
        match (&self.storage_stalled, self.protocol.unready) {
            (Some(reason), _) => Err(NotReady::StorageStalled(reason.clone())),
            (None, Some(reason)) => Err(NotReady::Protocol(reason)),
            (None, None) => Ok(()),
        }
    }
}

/// Why a replica cannot serve now, as returned by [`Status::readiness`].
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotReady {
    /// The replica is waiting for [`Handle::set_cluster`](crate::Handle::set_cluster).
    #[error("not joined: waiting for `set_cluster`")]
    NotJoined,
    /// The replica was shut down.
    #[error("stopped")]
    Stopped,
    /// The replica has failed or was aborted.
    #[error("failed: {0}")]
    Failed(ReplicaError),
    /// The storage cannot write at the moment. Reads may still succeed.
    #[error("the storage is stalled: {}", ErrorChain(.0))]
    StorageStalled(StorageError),
    /// The protocol cannot serve requests at this replica.
    #[error(transparent)]
    Protocol(#[from] Unready),
}

/// Whether a replica's task is running.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Health {
    /// The replica runs its callbacks, and waits for [`Handle::set_cluster`](crate::Handle::set_cluster).
    NotJoined,
    /// The replica is running.
    Running,
    /// The replica was shut down.
    Stopped,
    /// The replica has failed or was aborted.
    Failed(ReplicaError),
}

impl Health {
    /// Returns whether the replica is running. Its group may still be forming, or have no quorum:
    /// [`Status::is_ready`] returns whether it can serve.
    #[must_use]
    pub fn is_running(&self) -> bool {
        matches!(self, Self::Running)
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotJoined => f.write_str("not joined"),
            Self::Running => f.write_str("running"),
            Self::Stopped => f.write_str("stopped"),
            Self::Failed(error) => write!(f, "failed: {}", error),
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let status = &self.protocol;
        write!(
            f,
            "{} {}, {:?} in {}, {} {} committed {} applied {}",
            status.replica,
            self.health,
            status.status,
            status.view,
            if status.is_primary { "primary," } else { "backup," },
            status.op,
            status.commit.0,
            status.applied.0,
        )
    }
}

/// Watches the status of a replica. It returns copies, so holding a value never blocks the replica.
///
/// ```
/// use vsr_replica::{Health, Status, StatusStream, WatchStatus, prelude::*};
///
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let cluster = Cluster::in_process(3, Counter::default).await?;
/// let replica = cluster.handle(cluster.ids()[1])?;
/// let mut watch: WatchStatus = replica.watch_status();
/// let as_stream: StatusStream = replica.status_stream(); // the same as a stream
/// cluster.crash(cluster.ids()[0]).await?;
/// let mut status: Status = watch.latest();
/// while !status.protocol.is_primary {
///     status = watch.next().await.expect("it runs");
/// }
/// assert!(status.health.is_running());
/// cluster.crash(cluster.ids()[1]).await?;
/// assert!(matches!(watch.latest().health, Health::Failed(_)));
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct WatchStatus(pub(crate) Watcher<Status>);

impl WatchStatus {
    /// Returns the latest status.
    #[must_use]
    pub fn latest(&mut self) -> Status {
        self.0.latest()
    }

    /// Waits for a status that this watcher has not seen yet, and returns it. Returns `None` after the
    /// replica's final status. Changes in quick succession may be merged. Cancel-safe.
    pub async fn next(&mut self) -> Option<Status> {
        self.0.next().await
    }
}

/// A stream that yields a replica's current status and then each change. See
/// [`Handle::status_stream`](crate::Handle::status_stream).
pub struct StatusStream(ReusableBoxFuture<'static, (Watcher<Status>, Option<Status>)>);

impl StatusStream {
    pub(crate) fn new(mut watcher: Watcher<Status>) -> Self {
        Self(ReusableBoxFuture::new(async move {
            let latest = watcher.latest();
            (watcher, Some(latest))
        }))
    }
}

async fn next(mut watcher: Watcher<Status>) -> (Watcher<Status>, Option<Status>) {
    let status = watcher.next().await;
    (watcher, status)
}

impl Stream for StatusStream {
    type Item = Status;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Status>> {
        let (watcher, status) = ready!(self.0.poll(context));
        self.0.set(next(watcher));
        Poll::Ready(status)
    }
}

impl fmt::Debug for StatusStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StatusStream")
    }
}

pub(crate) type StatusCell = Arc<WatchCell<Status>>;

/// Publishes the status. If it is dropped early, it reports the replica as aborted.
#[derive(Debug)]
pub(crate) struct Publisher {
    cell: StatusCell,
    members: MembersCell,
}

impl Publisher {
    pub(crate) fn new(
        health: Health,
        protocol: vsr_core::Status,
    ) -> (Self, StatusCell, MembersCell) {
        let cell = WatchCell::new(Status { health, protocol, storage_stalled: None });
        let members = WatchCell::new(Members::default());
        (Self { cell: cell.clone(), members: members.clone() }, cell, members)
    }

    pub(crate) fn members(&self, members: Members) {
        self.members.change(|shown| {
            let changed = *shown != members;
            *shown = members;
            changed
        });
    }

    pub(crate) fn joined(&self, protocol: vsr_core::Status) {
        self.cell.change(|shown| {
            *shown = Status { health: Health::Running, protocol, storage_stalled: None };
            true
        });
    }

    /// Publishes the status if it has changed, and returns whether it has.
    #[inline]
    pub(crate) fn publish(
        &self,
        protocol: &vsr_core::Status,
        stalled: Option<&StorageError>,
    ) -> bool {
        self.cell.change(|shown| {
            let changed =
                shown.protocol != *protocol || shown.storage_stalled.is_some() != stalled.is_some();
            if changed {
                shown.protocol = *protocol;
                shown.storage_stalled = stalled.cloned();
            }
            changed
        })
    }

    pub(crate) fn end(&self, health: Health) {
        self.members.change(|shown| shown.fault_tolerance.take().is_some());
        self.cell.change(|shown| {
            shown.health = health;
            true
        });
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        if self.cell.see(|shown| matches!(shown.health, Health::Running | Health::NotJoined)) {
            self.end(Health::Failed(ReplicaError::Aborted));
        }
        self.cell.end();
        self.members.end();
    }
}
