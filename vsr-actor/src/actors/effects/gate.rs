//! Keeps an effect from its lane until the archive can restore it (rule A8 in docs/internals/archive.md).

use crate::actors::{
    model::{Position, bugs::Bug},
    state::effects::PendingEffect,
};
use std::collections::VecDeque;

/// Unless effects wait for an archive, both op-numbers stay 0, and all effects pass.
#[derive(Default)]
pub(super) struct Gate {
    /// An operation that includes all effects of the last reading.
    pub(super) read: u64,
    /// The last operation to which the archive can be restored.
    pub(super) restorable: u64,
    /// Each effect with the operation that it waits for.
    waiting: VecDeque<(u64, Position)>,
}

impl Gate {
    /// Returns whether an effect that was first read at `op` may have an attempt. If not, it is released later.
    #[inline]
    pub(super) fn admits(&mut self, effect: &PendingEffect, op: u64) -> bool {
        if op <= self.restorable || effect.stays_inside() || Bug::SkipWaitForEffect.is_planted() {
            return true;
        }
        self.waiting.push_back((op, effect.id));
        false
    }

    /// Returns the next effect that the archive has reached.
    pub(super) fn release(&mut self) -> Option<Position> {
        self.first_awaited().filter(|op| *op <= self.restorable)?;
        self.waiting.pop_front().map(|(_, id)| id)
    }

    pub(super) fn first_awaited(&self) -> Option<u64> {
        self.waiting.front().map(|(op, _)| *op)
    }

    pub(super) fn last_awaited(&self) -> Option<u64> {
        self.waiting.back().map(|(op, _)| *op)
    }
}
