//! When the replicas erase what was deleted. The schedule is replicated, so a replica that was away does it on its return.

use serde::{Deserialize, Serialize};

const SECOND: u64 = 1_000_000_000;
const INTERVAL: u64 = 7 * 24 * 3600 * SECOND;

/// An erasure takes several checkpoints, each after another operation. So a quiet group ticks, with pauses of one part
/// in this many of the erasure's age, within these bounds.
const PAUSE_SHARE: u64 = 8;
const PAUSE_MIN: u64 = SECOND / 4;
const PAUSE_MAX: u64 = 4 * 3600 * SECOND;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Erasures {
    /// The time at which the last one began. No two have the same.
    pub(in crate::actors) last: Option<u64>,
    pub(in crate::actors) next_due: u64,
}

impl Erasures {
    pub(in crate::actors) fn schedule(&mut self, now: u64) {
        self.next_due = now.saturating_add(INTERVAL);
    }

    pub(super) fn begin(&mut self, now: u64) -> u64 {
        self.schedule(now);
        *self.last.insert(self.last.map_or(now, |last| now.max(last + 1)))
    }

    pub(super) fn next_tick(&self, last_tick: u64) -> u64 {
        let Some(began) = self.last else { return self.next_due };
        let pause = (last_tick.saturating_sub(began) / PAUSE_SHARE).clamp(PAUSE_MIN, PAUSE_MAX);
        self.next_due.min(last_tick + pause)
    }
}
