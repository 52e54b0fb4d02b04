//! Completes operations, and hands their outcomes to the code.

use super::operations::Operations;
use crate::actors::{
    workflow_data::journal::{Kind, Outcome},
    workflows::WorkflowError,
};
use std::task::Waker;

impl Operations {
    /// Shows the code its next outcome, and returns the waker of that operation.
    pub(super) fn show_next(&mut self) -> Option<Waker> {
        // Format 1 lets the code react to each completion before the next one.
        while self.format.shows_outcomes_singly() && self.complete_next() {}
        loop {
            let waker = self.outcomes.show_next();
            if waker.is_some() || !self.complete_next() {
                return waker;
            }
        }
    }

    /// Completes one operation that needs no further entry of the journal. Returns whether there was one.
    fn complete_next(&mut self) -> bool {
        let mut waits =
            self.open.values().filter(|open| open.label.kind == Kind::Signal && open.is_wanted);
        if !self.signals.is_empty()
            && let Some(id) = waits.next().map(|wait| wait.label.id)
            && let Some((arrival, signal)) = self.signals.pop_first()
        {
            self.assigned_signals.insert(id, arrival);
            self.complete(id, Ok(signal));
            return true;
        }

        let Some((id, error)) = self.refused.pop_first() else { return false };
        self.complete(id, Err(error));
        true
    }

    /// Keeps an outcome for the code. An operation that is open in the journal is stopped.
    pub(super) fn complete(&mut self, id: u32, outcome: Outcome) {
        if let Some(operation) = self.open.get_mut(&id) {
            if !operation.is_wanted {
                return;
            }
            operation.is_wanted = false;
        }

        self.stop(id);
        let arrival = self.assigned_signals.get(&id).copied().unwrap_or(self.arrival);
        self.outcomes.insert(id, arrival, outcome);
    }

    /// Returns the outcome of an operation, if it is the code's turn to see it.
    pub(in crate::actors::workflows) fn poll(&mut self, id: u32, waker: &Waker) -> Option<Outcome> {
        if let Some(record) = self.history.get_mut(&id) {
            record.first_polled_at.get_or_insert(self.moment);
        }
        if let Some(outcome) = self.inferred.take_planted(id) {
            return Some(outcome);
        }

        let outcome = self.outcomes.take(id, waker)?;
        self.note_taken(id, &outcome);
        Some(outcome)
    }

    /// Begins the next moment, because the code has taken this outcome.
    fn note_taken(&mut self, id: u32, outcome: &Outcome) {
        self.moment += 1;
        let signal_arrival = self.assigned_signals.remove(&id);
        self.note_outcome(id, outcome, signal_arrival);

        self.withheld.remove(&id);
        let is_refusal = |error: &WorkflowError| {
            matches!(error, WorkflowError::Cancelled | WorkflowError::JournalFull)
                || self.full.as_ref() == Some(error)
        };
        if outcome.as_ref().is_err_and(is_refusal) {
            self.refusal_seen_at = self.moment;
        }
    }
}
