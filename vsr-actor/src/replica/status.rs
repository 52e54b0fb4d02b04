//! What a replica tells about itself.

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

/// A copy of what a replica knew of itself at the end of its last turn.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Status {
    /// Whether its task runs.
    pub health: Health,
    /// Its place in the protocol; the last one, if it does not run.
    pub protocol: vsr_core::Status,
    /// Why the storage writes nothing at the moment, if it waits for room.
    pub storage_stalled: Option<StorageError>,
}

impl Status {
    /// Whether the replica would serve now: a linearizable read and a write that are sent to it would be answered soon. What a load
    /// balancer asks, and whoever restarts replicas one by one; [`readiness`](Self::readiness) says why not.
    ///
    /// It is as new as what the replica has heard. That others are gone is found out within a heartbeat time-out, and later in a group
    /// that is [quiet while idle](crate::Config::idle_heartbeat_interval), by as much as it is quieter.
    ///
    /// ```
    /// use vsr_actor::{NotReady, Status, prelude::*, vsr_core::Unready};
    ///
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(3, Counter::default).await?;
    /// let replica = cluster.handle(cluster.ids()[2])?;
    /// let mut watch = replica.watch_status();
    /// while !watch.latest().is_ready() {
    ///     watch.next().await;
    /// }
    /// cluster.isolate(replica.id())?;
    /// while watch.latest().is_ready() {
    ///     watch.next().await;
    /// }
    /// let why = replica.status().readiness().unwrap_err();
    /// assert!(matches!(why, NotReady::Protocol(Unready::PrimarySilent)), "{why}");
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.readiness().is_ok()
    }

    /// The same, with the reason.
    ///
    /// # Errors
    /// Why a read or a write that comes now would not be answered soon.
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

/// Why a replica would not serve now: see [`Status::readiness`].
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotReady {
    /// It was not told its group.
    #[error("not joined: it was not told its group")]
    NotJoined,
    /// It was shut down.
    #[error("stopped")]
    Stopped,
    /// It stopped by itself or was aborted.
    #[error("failed: {0}")]
    Failed(ReplicaError),
    /// It can read, perhaps, and writes nothing.
    #[error("the storage waits for room: {}", ErrorChain(.0))]
    StorageStalled(StorageError),
    /// Its place in the protocol.
    #[error(transparent)]
    Protocol(#[from] Unready),
}

/// Whether a replica's task runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Health {
    /// It runs its callbacks, and waits to be told its group: see [`Handle::set_cluster`](crate::Handle::set_cluster).
    NotJoined,
    /// It runs.
    Running,
    /// It was shut down.
    Stopped,
    /// It stopped by itself or was aborted.
    Failed(ReplicaError),
}

impl Health {
    /// Whether its task runs. The group may still be forming, or have no quorum: [`Status::is_ready`] says whether it would serve.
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

/// Follows the status of a replica. It returns copies: holding one never holds up the replica.
///
/// ```
/// use vsr_actor::{Health, Status, StatusStream, WatchStatus, prelude::*};
///
/// # use vsr_actor::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let cluster = Cluster::in_process(3, Counter::default).await?;
/// let replica = cluster.handle(cluster.ids()[1])?;
/// let mut watch: WatchStatus = replica.watch_status();
/// let as_stream: StatusStream = replica.status_stream(); // the same, for those who like streams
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
    /// The latest status.
    #[must_use]
    pub fn latest(&mut self) -> Status {
        self.0.latest()
    }

    /// Waits for a status that was not seen through this value yet, and returns it; `None` when the replica's task is gone and its
    /// last status was seen. Changes that follow each other quickly are seen as one. Cancel-safe.
    pub async fn next(&mut self) -> Option<Status> {
        self.0.next().await
    }
}

/// The status of a replica as a stream: first as it is, then each change. See [`Handle::status_stream`](crate::Handle::status_stream).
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

/// The writing end: says how the replica ended, whatever ends it.
#[derive(Debug)]
pub(crate) struct Publisher {
    cell: Arc<WatchCell<Status>>,
    members: MembersCell,
}

impl Publisher {
    pub(crate) fn new(
        health: Health,
        protocol: vsr_core::Status,
    ) -> (Self, Arc<WatchCell<Status>>, MembersCell) {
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

    /// Publishes if something changed, and says whether it did.
    #[inline]
    pub(crate) fn publish(&self, protocol: &vsr_core::Status, stalled: Option<&StorageError>) -> bool {
        self.cell.change(|shown| {
            let changed = shown.protocol != *protocol || shown.storage_stalled.is_some() != stalled.is_some();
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
