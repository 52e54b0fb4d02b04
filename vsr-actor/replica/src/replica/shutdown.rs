//! Tracks a graceful shutdown: the replica waits for its requests and its successor, and then takes a snapshot.

use crate::{ReplicaError, StorageError};
use std::time::Duration;
use vsr_core::{OpNumber, Replica, Status, StatusName, Time, ViewNumber};

/// A shutdown takes a snapshot only if the previous snapshot and the operations since have at most
/// this size together.
const QUICK_BYTES: u64 = 64 << 20;

/// How long a shutdown waits for its snapshot.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(2);

/// How long a shutdown waits for its last files, and then for the storage to close.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the error for a shutdown that has exceeded [`CLOSE_TIMEOUT`].
pub(super) fn hangs() -> ReplicaError {
    StorageError::new(format!(
        "the last writes did not finish within {CLOSE_TIMEOUT:?}: check the disk"
    ))
    .into()
}

/// A shutdown in progress.
pub(crate) struct Shutdown {
    phase: Phase,
    /// When the current phase ends at the latest.
    until: Time,
    /// How long each of the first two phases may take. Zero skips both.
    patience: Duration,
    /// The fewest messages that the server's mailbox has had.
    waiting_min: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    /// Waits for the accepted requests. This comes first, because a replica that is leaving submits
    /// nothing.
    Answering,
    /// Waits for a successor, if this replica is the primary of the given view.
    Leaving(Option<ViewNumber>),
    /// Waits for a snapshot that covers the given operation.
    Snapshot(OpNumber),
}

impl Shutdown {
    pub(crate) fn new(now: Time, patience: Duration) -> Self {
        Self {
            phase: Phase::Answering,
            until: now.after(patience),
            patience,
            waiting_min: usize::MAX,
        }
    }

    /// Ends the wait for requests and for a successor.
    pub(crate) fn hurry(&mut self, now: Time) {
        self.patience = Duration::ZERO;
        if !matches!(self.phase, Phase::Snapshot(_)) {
            self.until = now;
        }
    }

    pub(crate) fn deadline(&self) -> Time {
        self.until
    }

    /// Extends the first phase while the mailbox shrinks, because the sender of a cast would not
    /// learn that it was lost.
    pub(crate) fn note_waiting(&mut self, waiting: usize, now: Time) {
        if self.phase == Phase::Answering && waiting < self.waiting_min {
            self.waiting_min = waiting;
            self.until = now.after(self.patience);
        }
    }

    /// Ends the first phase once the replica is idle. Returns whether it must now tell the others that it leaves.
    pub(crate) fn begin_leaving(&mut self, status: &Status, now: Time, is_idle: bool) -> bool {
        if self.phase != Phase::Answering || (!is_idle && now < self.until) {
            return false;
        }

        let is_primary = status.is_primary && status.status == StatusName::Normal;
        let takes_leave = status.replicas > 1 && !self.patience.is_zero();
        self.phase = Phase::Leaving((takes_leave && is_primary).then_some(status.view));
        self.until = now.after(self.patience);
        takes_leave
    }

    /// Advances the last two phases, and returns whether the replica may stop. The final snapshot
    /// spares the next binary a replay of the log.
    pub(crate) fn advance(&mut self, core: &mut Replica, now: Time, wants_snapshot: bool) -> bool {
        let status = core.status();
        let is_backup = status.status == StatusName::Normal && !status.is_primary;
        let has_left = match self.phase {
            Phase::Answering => return false,
            Phase::Leaving(Some(view)) => {
                is_backup && status.view > view || core.all_others_decline()
            }
            // A view of its own may have started just now.
            Phase::Leaving(None) => !core.is_leading() || status.replicas == 1,
            Phase::Snapshot(op) => {
                return status.snapshot >= op || self.until <= now || !wants_snapshot;
            }
        };
        if !has_left && now < self.until {
            return false;
        }

        if !wants_snapshot
            || status.applied <= status.snapshot
            || core.snapshot_bytes() > QUICK_BYTES
        {
            return true;
        }

        core.take_last_snapshot();
        self.phase = Phase::Snapshot(status.applied);
        self.until = now.after(SNAPSHOT_WAIT);
        false
    }
}
