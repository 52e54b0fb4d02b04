//! When the replicas erase what was deleted. The schedule is replicated, so a replica that was away does it on its return.

use crate::actors::model::Position;
use serde::{Deserialize, Serialize};

const SECOND: u64 = 1_000_000_000;
const INTERVAL: u64 = 7 * 24 * 3600 * SECOND;

/// No client waits this long for a reply.
const REPLY_AGE_MIN: u64 = 3600 * SECOND;

/// An erasure takes several checkpoints, each after another operation. So a quiet group ticks, with pauses of one part
/// in this many of the erasure's age, within these bounds.
const PAUSE_SHARE: u64 = 8;
const PAUSE_MIN: u64 = SECOND / 4;
const PAUSE_MAX: u64 = 3600 * SECOND;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Erasures {
    /// The time at which the last one began. No two have the same.
    pub(in crate::actors) last: Option<u64>,
    pub(in crate::actors) next_due: u64,
    /// The last erasure includes the replies of the sessions that have been idle since this operation.
    pub(in crate::actors) replies_through: Position,
    /// An erasure whose replies a later one will include.
    mark: Moment,
    /// The last erasure. `mark` stays behind it while they follow each other closely.
    latest: Moment,
}

/// The time and the operation at which an erasure began.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Moment {
    time: u64,
    position: Position,
}

impl Erasures {
    pub(in crate::actors) fn schedule(&mut self, now: u64) {
        self.next_due = now.saturating_add(INTERVAL);
    }

    /// Begins an erasure, and returns the time that identifies it.
    pub(super) fn begin(&mut self, now: u64, position: Position) -> u64 {
        let current = Moment { time: now, position };
        let previous = std::mem::replace(&mut self.latest, current);

        // A client may still be waiting for a younger reply.
        let is_old = |moment: &Moment| now.saturating_sub(moment.time) >= REPLY_AGE_MIN;
        if let Some(old) = [previous, self.mark].into_iter().find(is_old) {
            self.replies_through = old.position;
            self.mark = current;
        }

        self.schedule(now);
        let began = self.last.map_or(now, |last| now.max(last + 1));
        self.last = Some(began);
        began
    }

    pub(super) fn next_tick(&self, last_tick: u64) -> u64 {
        let Some(began) = self.last else { return self.next_due };
        let pause = (last_tick.saturating_sub(began) / PAUSE_SHARE).clamp(PAUSE_MIN, PAUSE_MAX);
        self.next_due.min(last_tick + pause)
    }
}
