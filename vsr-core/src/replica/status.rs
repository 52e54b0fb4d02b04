//! The status that a replica reports.

use super::{Mode, Replica, Unready};
use crate::{
    event::StatusName,
    id::{OpNumber, ReplicaId, Time, ViewNumber},
    time::ReplicatedTime,
};
use serde::Serialize;

/// A replica's status at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Status {
    /// The id of the replica.
    pub replica: ReplicaId,
    /// The number of voters in the group.
    pub replicas: usize,
    /// The active version of the state machine, as far as this replica knows (rule R14).
    pub version: u32,
    /// The protocol status.
    pub status: StatusName,
    /// The current view.
    pub view: ViewNumber,
    /// The latest view whose log is installed. This is the view to report to clients (rule C14).
    pub log_view: ViewNumber,
    /// The primary of `view`, which may be this replica.
    pub primary: ReplicaId,
    /// Whether this replica is the primary of a started view, and has not stepped down.
    pub is_primary: bool,
    /// The op-number of the last operation in the log.
    pub op: OpNumber,
    /// The op-number of the last committed operation in the log.
    pub commit: OpNumber,
    /// The highest op-number known to be committed. On a backup it may be beyond the end of the log.
    pub commit_target: OpNumber,
    /// The op-number of the last applied operation.
    pub applied: OpNumber,
    /// The op-number of the latest durable snapshot.
    pub snapshot: OpNumber,
    /// The number of operations in the log.
    pub log_ops: u64,
    /// The memory of the trimmed entries that are kept for replicas that are catching up or unreachable.
    pub catch_up_bytes: u64,
    /// The `catch_up_bytes` above which a transfer to another replica starts again.
    pub catch_up_bytes_max: u64,
    /// The number of open sessions.
    pub sessions: usize,
    /// The number of pending reads.
    pub reads: usize,
    /// The other members that are reachable. Bit i stands for the member at index i. [`Replica::is_up`] takes
    /// an id instead.
    pub peers: u64,
    /// How many more voters may fail before the group stops; [`Replica::fault_tolerance`] has the details.
    /// `None` without a primary.
    pub tolerated_failures: Option<u8>,
    /// Why the replica could not promptly answer a write or a linearizable read, or `None` if it is ready.
    pub unready: Option<Unready>,
    /// Replicated time, as far as this replica knows it.
    pub time: ReplicatedTime,
}

impl Status {
    /// Returns the status of a replica that does not know its group yet. Only its id is meaningful.
    #[must_use]
    pub fn not_joined(replica: ReplicaId) -> Self {
        let view = ViewNumber(0);
        let op = OpNumber(0);

        Self {
            replica,
            replicas: 0,
            version: 0,
            status: StatusName::Bootstrapping,
            view,
            log_view: view,
            primary: replica,
            is_primary: false,
            op,
            commit: op,
            commit_target: op,
            applied: op,
            snapshot: op,
            log_ops: 0,
            catch_up_bytes: 0,
            catch_up_bytes_max: 0,
            sessions: 0,
            reads: 0,
            peers: 0,
            tolerated_failures: None,
            unready: Some(Unready::Forming),
            time: ReplicatedTime::restored(0, Time(0)),
        }
    }
}

impl Replica {
    /// Returns whether this replica is the primary of a started view, and has not stepped down.
    #[must_use]
    pub fn is_primary(&self) -> bool {
        matches!(&self.mode, Mode::Primary(primary) if primary.announced && !primary.abdicated)
    }

    /// Returns whether this replica is the primary of its view, even if it has not announced that view yet
    /// or has stepped down for now.
    #[must_use]
    pub fn is_leading(&self) -> bool {
        matches!(self.mode, Mode::Primary(_))
    }

    /// Returns the op-number of the last applied operation.
    #[must_use]
    #[inline]
    pub fn last_applied(&self) -> OpNumber {
        self.commits.last_applied()
    }

    /// Returns the current view.
    #[must_use]
    pub fn view(&self) -> ViewNumber {
        self.view
    }

    /// Returns the current status.
    #[must_use]
    #[inline]
    pub fn status(&self) -> Status {
        Status {
            replica: self.config.replica,
            replicas: self.replicas(),
            version: self.version(),
            status: self.mode.name(),
            view: self.view,
            log_view: self.log_view,
            primary: self.id_of(self.primary_of(self.view)),
            is_primary: self.is_primary() && !self.is_cut_off_while_paused(),
            op: self.log.op(),
            commit: self.commit,
            commit_target: self.mode.commit_target().max(self.commit),
            applied: self.commits.last_applied(),
            snapshot: self.snapshot.as_ref().map_or(OpNumber(0), |snapshot| snapshot.op()),
            log_ops: self.log.op().0 - self.log.base().0,
            catch_up_bytes: self.served.bytes(),
            catch_up_bytes_max: self.catch_up_bytes_max(),
            sessions: self.sessions.len(),
            reads: self.reads.len(),
            peers: self.peers.up(),
            tolerated_failures: self.links.failures().map(|failures| failures as u8),
            unready: self.unready(),
            time: self.estimated_time(),
        }
    }
}

impl Mode {
    pub(super) fn commit_target(&self) -> OpNumber {
        match self {
            Self::Backup(backup) => backup.commit_target,
            _ => OpNumber(0),
        }
    }

    pub(super) fn name(&self) -> StatusName {
        match self {
            Self::Bootstrapping(_) => StatusName::Bootstrapping,
            Self::Primary(_) | Self::Backup(_) => StatusName::Normal,
            Self::ViewChange(_) => StatusName::ViewChange,
            Self::Recovering(_) => StatusName::Recovering,
            Self::Stopped => StatusName::Stopped,
        }
    }
}
