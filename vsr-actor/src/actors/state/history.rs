//! Remembers the eras of the group's history, to tell which positions it contains.

use crate::{Commit, OpNumber, actors::model::Position};
use serde::{Deserialize, Serialize};

/// A restored or forced group skips 2^40 op numbers. Registrations and reconfigurations, which a state
/// machine does not see, leave far smaller gaps.
const JUMP_MIN: u64 = 1 << 39;

/// Positions of older eras are reported as unknown.
const ERAS_MAX: usize = 1024;

/// Returns whether the group is restored or forced, although no operation has told the state at `head` so.
pub(in crate::actors) fn awaits_jump(head: Position, applied: OpNumber) -> bool {
    head != Position::START && applied.0.saturating_sub(head.op) >= JUMP_MIN
}

/// Returns the op-number behind which a restore numbers its own results. The first of them counts as the jump, and the
/// new group's first operation does not.
#[cfg(feature = "archive")]
pub(in crate::actors) fn first_op_of_sequel(cut: u64) -> u64 {
    cut + JUMP_MIN + JUMP_MIN / 2
}

/// Returns whether an operation at this distance from the last result is the first that a restored group executes.
pub(in crate::actors) fn begins_restored_group(distance: u64) -> bool {
    distance >= JUMP_MIN / 4
}

/// An *era* is a run of operations without a restore or a force in between, and in format 2 without a failover.
/// A force may keep the uncommitted results of an old primary, whose op numbers its successor has used again.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct History {
    /// The last position of each earlier era.
    earlier: Vec<Position>,
    head: Position,
}

impl History {
    /// Moves to the next operation. Returns whether it is the first after a restore or a force.
    pub(super) fn advance(&mut self, commit: &Commit) -> bool {
        let is_first = self.head == Position::START;
        let has_jumped = !is_first && commit.op.0.wrapping_sub(self.head.op) >= JUMP_MIN;
        if has_jumped {
            self.end_era(self.head);
        }

        // The seed depends on the operation's timestamp, so two restores of one backup get different eras.
        let era = if is_first || has_jumped { commit.seed } else { self.head.era };
        self.head = Position { op: commit.op.0, index: 0, era };
        has_jumped
    }

    /// Begins an era with the current operation, which follows `previous`, unless it has begun one already.
    pub(in crate::actors) fn begin_era(&mut self, previous: Position, era: u64) {
        if previous != Position::START && previous.era == self.head.era {
            self.end_era(previous);
            self.head.era = era;
        }
    }

    fn end_era(&mut self, last: Position) {
        self.earlier.drain(..self.earlier.len().saturating_sub(ERAS_MAX - 1));
        self.earlier.push(last);
    }

    pub(in crate::actors) fn next_position(&mut self) -> Position {
        self.head.index = self.head.index.saturating_add(1);
        self.head
    }

    pub(in crate::actors) fn head(&self) -> Position {
        self.head
    }

    pub(in crate::actors) fn contains(&self, position: Position) -> bool {
        let mut ends = self.earlier.iter().chain([&self.head]).rev();
        position == Position::START || ends.any(|end| end.era == position.era && position <= *end)
    }
}
