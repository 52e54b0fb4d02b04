//! Accepts signals.

use super::{JournalWriter, room::Share};
use crate::actors::{
    model::{Encoded, Failure},
    workflow_data::{journal::Entry, stored::PendingOperation},
};

/// What a signal and its wait add to the journal.
const SIGNAL_BYTES: usize = 48;

impl JournalWriter<'_, '_> {
    pub(super) fn signal(&mut self, signal: Encoded) -> Result<(), Failure> {
        if self.safeguards.lost.is_some() && self.has_had_signal(&signal) {
            return Ok(());
        }

        let has_aborted = self.is_saga() && self.safeguards.cause.is_some();
        if self.progress.end.is_some() || has_aborted {
            return Err(Failure::WorkflowEnded);
        }
        self.take_room_for_input(signal.len(), SIGNAL_BYTES)?;

        // After an outage, the actor's timer may wait behind thousands of others.
        self.end_due_timers();
        if self.has_overdue_timer() {
            // The timer waits for a blocked result, and the signal must not overtake it.
            return Err(Failure::overloaded("a limit that makes this workflow stuck"));
        }

        // Code that has found no signal may be about to return. Nothing depends on that yet, so it finds this one.
        match self.safeguards.drain.take_if(|drain| drain.ended_at.is_some()) {
            Some(drain) => {
                self.feed(&Entry::LateSignal(drain.id, signal));
                self.outdate_turn();
            }
            None => self.feed(&Entry::Signal(signal)),
        }
        Ok(())
    }

    /// Signals and updates share one budget.
    pub(super) fn take_room_for_input(
        &mut self,
        bytes: usize,
        overhead: usize,
    ) -> Result<(), Failure> {
        let total = self.progress.signal_bytes + (bytes + overhead) as u64;
        let has_room = !self.progress.is_full && self.has_room(bytes, Share::Operations);
        if !has_room || total > self.bytes_of(Share::Signals) {
            return Err(Failure::TooManySignals);
        }

        self.progress.signal_bytes = total;
        Ok(())
    }

    /// No timer is overdue while a saga waits for an operator, so input that arrives meanwhile is in time.
    pub(super) fn has_overdue_timer(&self) -> bool {
        if self.is_held() || self.safeguards.declared.question().is_some() || self.is_catching_up()
        {
            return false;
        }
        self.progress
            .open
            .iter()
            .any(|(_, open)| matches!(open, PendingOperation::Timer(due) if *due <= self.now))
    }
}
