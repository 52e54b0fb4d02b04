//! A runner's estimate of the replicated time.

use crate::actors::model::limits::nanoseconds;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The time of the last operation that the runner has seen, and when it first saw that.
pub(in crate::actors) struct ReplicatedClock(Mutex<(u64, Instant)>);

impl ReplicatedClock {
    pub(super) fn new() -> Self {
        Self(Mutex::new((0, Instant::now())))
    }

    pub(super) fn observe(&self, time: u64) {
        let mut last = self.0.lock();
        if time > last.0 {
            *last = (time, Instant::now());
        }
    }

    /// Returns nanoseconds since the Unix epoch. They lag by about the duration of a commit.
    pub(in crate::actors) fn now(&self) -> u64 {
        let (time, seen_at) = *self.0.lock();
        time.saturating_add(nanoseconds(seen_at.elapsed()))
    }
}
