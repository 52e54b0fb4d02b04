//! Tracks a graceful shutdown: a primary waits for its successor, and then the replica takes a snapshot.

use crate::{ReplicaError, StorageError};
use std::time::Duration;
use vsr_core::{OpNumber, Replica, Status, StatusName, Time, ViewNumber};

/// A snapshot is taken if the previous one and the operations since have at most this size.
const QUICK_BYTES: u64 = 64 << 20;

/// How long a shutdown waits for its snapshot.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(2);

/// How long a shutdown waits for its last files, and then for the storage to close.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn hangs() -> ReplicaError {
    StorageError::new(format!(
        "the last writes did not finish within {CLOSE_TIMEOUT:?}: check the disk"
    ))
    .into()
}

/// A shutdown in progress.
pub(crate) struct Shutdown {
    /// The view in which the shutdown began.
    from: ViewNumber,
    /// When the current phase ends at the latest. It is never extended.
    until: Time,
    /// The operation that the snapshot must cover, once it was requested.
    snapshot: Option<OpNumber>,
}

impl Shutdown {
    pub(crate) fn new(status: &Status, now: Time, wait: Duration) -> Self {
        Self { from: status.view, until: now.after(wait), snapshot: None }
    }

    /// Ends the wait for a successor.
    pub(crate) fn hurry(&mut self, now: Time) {
        if self.snapshot.is_none() {
            self.until = now;
        }
    }

    pub(crate) fn deadline(&self) -> Time {
        self.until
    }

    /// Returns whether the replica may stop. With a snapshot, its next binary has no log to replay.
    pub(crate) fn advance(&mut self, core: &mut Replica, now: Time, wants_snapshot: bool) -> bool {
        let status = core.status();
        if let Some(op) = self.snapshot {
            return status.snapshot >= op || self.until <= now || !wants_snapshot;
        }
        let taken_over =
            status.status == StatusName::Normal && status.view > self.from && !status.is_primary;
        if !taken_over && now < self.until {
            return false;
        }
        if !wants_snapshot
            || status.applied <= status.snapshot
            || core.snapshot_bytes() > QUICK_BYTES
        {
            return true;
        }
        core.take_last_snapshot();
        (self.snapshot, self.until) = (Some(status.applied), now.after(SNAPSHOT_WAIT));
        false
    }
}
