//! How a workflow shares the limits of its actor.

use super::JournalWriter;
use crate::actors::workflow_data::stored::PendingOperation;

/// The most steps and calls of one workflow that are in flight. Later operations wait for a place.
pub(super) const IN_FLIGHT_MAX: u64 = 1024;

/// The bytes that are set aside for the outcome of each operation in flight, and of each timer.
pub(super) const OUTCOME_BYTES: usize = 256;
const TIMER_BYTES: usize = 32;

/// The size up to which the journal takes something, in sixteenths of `state_bytes_max`.
#[derive(Clone, Copy)]
pub(super) enum Share {
    /// This one counts only the signals and the updates.
    Signals = 4,
    Operations = 6,
    Outcomes = 10,
    Undo = 15,
    /// An outcome that cannot be had again.
    Replies = 64,
}

impl JournalWriter<'_, '_> {
    pub(super) fn bytes_of(&self, share: Share) -> u64 {
        self.call.limits.state_bytes_max / 16 * share as u64
    }

    /// Returns whether the journal stays within a share with these bytes, once all operations have ended with small
    /// values.
    pub(super) fn has_room(&self, bytes: usize, share: Share) -> bool {
        let reserve = |(_, open): &(u32, PendingOperation)| {
            if matches!(open, PendingOperation::Timer(_)) { TIMER_BYTES } else { OUTCOME_BYTES }
        };
        let reserved: usize = self.progress.open.iter().map(reserve).sum();
        (self.journal.len() + self.safeguards.inbox.entry_bytes() + reserved + bytes) as u64
            <= self.bytes_of(share) + self.safeguards.uncounted_bytes
    }

    pub(super) fn has_room_for_result(&self, bytes: usize) -> bool {
        let share = if self.safeguards.is_undoing { Share::Undo } else { Share::Outcomes };
        bytes <= OUTCOME_BYTES || self.has_room(bytes, share)
    }

    /// Counts the operations that take a place. A child may run for years, so it takes none in format 2.
    pub(super) fn in_flight(&self) -> u64 {
        let takes_place = |open: &PendingOperation| match open {
            PendingOperation::Timer(_) => false,
            PendingOperation::Child(_) => !self.format().tracks_children(),
            _ => true,
        };
        self.progress.open.iter().filter(|(_, open)| takes_place(open)).count() as u64
    }

    /// One message may start and stop a batch, and tell all steps in flight and all parents.
    pub(super) fn within_outputs(&self, most: u64) -> u64 {
        (most * self.call.limits.outputs_max / (4 * IN_FLIGHT_MAX)).clamp(1, most)
    }
}
