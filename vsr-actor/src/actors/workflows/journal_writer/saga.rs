//! Records the terms of a saga's operations, and enforces their deadlines.

use super::JournalWriter;
use crate::actors::{
    model::outputs::Output,
    workflow_data::{
        control::{Command, Decision, SagaDecision},
        declarations::InFlight,
        journal::Entry,
        stored::PendingOperation,
        terms::{Role, Terms},
    },
};

impl JournalWriter<'_, '_> {
    pub(super) fn is_saga(&self) -> bool {
        self.safeguards.declared.is_saga
    }

    pub(super) fn role_of(&self, id: u32) -> Option<Role> {
        self.safeguards.declared.in_flight(id).map(|operation| operation.terms.role)
    }

    /// Returns the terms of the decision's starts.
    pub(super) fn take_saga_decision(&mut self, decision: &mut Decision) -> Vec<(u32, Terms)> {
        let Some(SagaDecision { terms, withdraws, .. }) = decision.saga.take() else {
            return Vec::new();
        };

        if !self.is_saga() {
            let type_name = &self.call.actor.type_name;
            self.call.outputs.is_first_saga =
                self.call.format.has_sagas() && !self.call.sagas.types.contains(type_name);
            self.safeguards.declared.is_saga = true;
            // The second entry marks the current rules, in a way that release 0.1.5 can read.
            self.append_uncounted(&Entry::Saga, 0);
            self.append_uncounted(&Entry::Saga, 0);
        }

        self.hold_back_unconfirmed(decision, &terms);
        if withdraws {
            self.feed(&Entry::Withdrawn);
        }

        terms
    }

    pub(super) fn declare(&mut self, id: u32, mut terms: Terms, command: &Command) {
        if matches!(command, Command::Step(_)) {
            self.date_back(&mut terms);
        }
        self.append_uncounted(&Entry::Terms(terms.clone()), 0);
        if matches!(command, Command::Refused(_)) {
            return;
        }

        if terms.is_repeat() {
            self.safeguards.repeats.insert(id);
        }
        self.safeguards.declared.in_flight.push(InFlight { id, terms, requested_at: self.now });
    }

    pub(super) fn enforce_deadlines(&mut self) {
        if self.suspends_deadlines() {
            return;
        }

        // The timer fires again for the rest.
        let count = (self.call.limits.outputs_max / 4).max(1) as usize;
        let is_late =
            |operation: &&mut InFlight| operation.deadline().is_some_and(|time| time <= self.now);
        let mut late = Vec::new();
        for operation in self.safeguards.declared.in_flight.iter_mut().filter(is_late).take(count) {
            operation.terms.deadline = None;
            late.push(operation.id);
        }

        for id in late {
            self.interrupt(id, false);
        }
    }

    /// Stops a step that must not end unanswered, but only if it has had no attempt. Returns `false` for other operations.
    pub(super) fn withdraw_if_untried(&mut self, id: u32) -> bool {
        if !self
            .safeguards
            .declared
            .in_flight(id)
            .is_some_and(|operation| operation.terms.keeps_trying())
        {
            return false;
        }
        let Some(&mut PendingOperation::Step { effect, .. }) = self.open(id) else { return false };

        match effect {
            _ if self.safeguards.repeats.contains(&id) => {}
            Some(effect) => self.call.emit(|_| Ok(Output::WithdrawEffect(effect))),
            None => return false,
        }
        true
    }
}
