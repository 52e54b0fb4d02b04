//! Tracks a graceful shutdown, which ends when another replica has taken over or the wait times out.

use std::time::Duration;
use vsr_core::{Status, StatusName, Time, ViewNumber};

/// A shutdown in progress.
pub(crate) struct Shutdown {
    /// The view in which the shutdown began.
    from: ViewNumber,
    /// When the replica stops at the latest. It is never extended.
    until: Time,
}

impl Shutdown {
    pub(crate) fn new(status: &Status, now: Time, wait: Duration) -> Self {
        Self { from: status.view, until: now.after(wait) }
    }

    /// Ends the wait for a successor.
    pub(crate) fn hurry(&mut self, now: Time) {
        self.until = now;
    }

    pub(crate) fn deadline(&self) -> Time {
        self.until
    }

    pub(crate) fn is_over(&self, status: &Status, now: Time) -> bool {
        let taken_over = status.status == StatusName::Normal && status.view > self.from && !status.is_primary;
        taken_over || self.until <= now
    }
}
