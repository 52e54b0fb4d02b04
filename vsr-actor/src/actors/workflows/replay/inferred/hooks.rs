//! The code's uses of its context that the inference must know of.

use super::{
    actions::{UndoAction, UndoCode},
    resume::EarlierRun,
};
use crate::actors::{
    model::Encoded,
    workflow_data::journal::Outcome,
    workflows::replay::{operations::Operations, outcomes::Arrival},
};

impl Operations {
    pub(in crate::actors::workflows) fn register(&mut self, code: UndoCode) {
        if let Some(record) = code.tied_to.and_then(|id| self.history.get_mut(&id)) {
            record.has_tied_action = true;
        }
        self.inferred.undo_actions.push(UndoAction {
            index: self.inferred.undo_actions.len(),
            registered_at: self.moment,
            follows: code.tied_to.or(self.inferred.last_taken),
            precedes: self.next_id,
            first_operation: None,
            missed_writes: None,
            states: None,
            has_read_state: false,
            earlier_run: EarlierRun::default(),
            failure: None,
            code,
        });
    }

    pub(super) fn tied_value(&self, action: &UndoAction) -> Option<Encoded> {
        self.history.get(&action.code.tied_to?)?.outcome.clone()?.ok()
    }

    /// A retried undo action reads its earlier times again, so that it repeats its messages exactly.
    pub(in crate::actors::workflows) fn time(&mut self) -> u64 {
        self.time_read_at = Some(self.arrival);
        self.inferred.undoing.as_mut().map_or(self.now, |(_, run)| run.time(self.now))
    }

    /// Returns the index of the next random number. Each run of an undo action draws the same ones.
    pub(in crate::actors::workflows) fn next_random(&mut self) -> u64 {
        self.random_numbers += 1;
        let Some((action, run)) =
            self.inferred.undoing.as_mut().filter(|_| self.format.resumes_undo_actions())
        else {
            return self.random_numbers;
        };
        run.random_numbers += 1;
        let scope = *action as u64 + 1;
        (scope << 32) | run.random_numbers
    }

    pub(in crate::actors::workflows::replay) fn note_outcome(
        &mut self,
        id: u32,
        outcome: &Outcome,
        signal_arrival: Option<Arrival>,
    ) {
        self.inferred.last_taken = Some(id);
        if let Some(record) = self.history.get_mut(&id) {
            record.clues.taken_at = Some(self.moment);
        }

        // A retry of the undo action must read the same signal again.
        if let Some(arrival) = signal_arrival
            && let Some((_, run)) = &mut self.inferred.undoing
            && let Ok(signal) = outcome
        {
            run.signals.insert(arrival, signal.clone());
        }
    }
}
