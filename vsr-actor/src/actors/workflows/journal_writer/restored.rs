//! Holds a saga after a restore, and makes it ask if the lost group may have taken it further.
//!
//! The lost run may have had other signals, updates, prices or failures, of which nothing is recorded. Only an operator
//! can compare the two runs, so such a saga asks before each operation that counts, until it has caught up.

use super::JournalWriter;
use crate::actors::{
    model::clauses::Clause,
    workflow_data::{
        control::{Command, Control, Decision},
        declarations::PlannedOperation,
        journal::{Details, Entry, Label, MILLISECOND, entries},
        lost_run::Stage,
        question::{Doubt, QuestionKind},
        stored::PendingOperation,
        terms::{Role, Terms},
    },
};

impl JournalWriter<'_, '_> {
    /// Whether the workflow is from before the last restore or force.
    pub(super) fn is_restored(&self) -> bool {
        self.safeguards.declared.start_op < self.call.sagas.restored_op
    }

    pub(super) fn is_under_hold(&self) -> bool {
        self.call.sagas.holds(self.safeguards.declared.start_op) && self.progress.is_unfinished()
    }

    pub(super) fn is_held(&self) -> bool {
        self.is_saga() && self.is_under_hold()
    }

    /// Whether it waits for an operator only because of a restore, so that lost input can be repeated.
    pub(super) fn awaits_lost_input(&self) -> bool {
        let may_be_saga = self.is_saga() || self.progress.turn == 1 && self.progress.is_in_turn;
        match self.safeguards.declared.questions.len() {
            0 => may_be_saga && self.is_under_hold() && self.progress.stuck.is_none(),
            1 => self.asks_about_restore(),
            _ => false,
        }
    }

    /// Makes a step a repeat if the lost run may have sent it, so that its key's lifetime counts from the backup.
    pub(super) fn date_back(&self, terms: &mut Terms) {
        if self.safeguards.declared.may_have_run && terms.role != Role::Independent {
            let data_end = self.call.sagas.data_end();
            let earliest = data_end.map_or(self.progress.started_at, |time| time / MILLISECOND);
            terms.first_requested_at.get_or_insert(earliest);
        }
    }

    /// A held saga takes signals, updates and commands, but no timer, outcome or turn.
    pub(super) fn must_wait(&self, control: &Control) -> bool {
        let declares_saga = || matches!(control, Control::Decided { decision: Ok(decision), .. } if decision.saga.is_some());
        self.is_under_hold() && (self.is_saga() || declares_saga())
    }

    pub(super) fn resume_held_step(&mut self, id: u32) {
        let Some(PendingOperation::Step { effect, .. }) = self.open(id) else { return };
        *effect = None;
        self.safeguards.repeats.insert(id);
        if !self.asks_about_restore() {
            self.request_step(id);
        }
    }

    pub(super) fn asks_about_restore(&self) -> bool {
        self.safeguards.declared.question().is_some_and(|question| question.id.is_none())
    }

    /// Returns whether the workflow now asks because of the restore.
    pub(super) fn question_restored(&mut self) -> bool {
        // A timer or a caller may have started it again during the hold.
        let may_have_run = self.is_restored() || self.is_under_hold() || self.asks_about_restore();
        if !may_have_run || self.progress.end.is_some() {
            return false;
        }
        // A plain workflow passes this on to its children.
        self.safeguards.declared.may_have_run = true;

        self.doubt_record(
            "an operator has questioned it, so a receiver may have heard more than the archive has",
        );
        if self.is_catching_up() {
            return true;
        }

        // Before its first turn, any workflow may be a saga.
        let has_begun =
            entries(self.journal).flatten().any(|(_, entry)| matches!(entry, Entry::Issued(_)));
        if !self.is_saga() && has_begun {
            return false;
        }

        if !self.asks_about_restore() {
            let text = "it was restored, and may have paid or refunded since its data ends";
            self.safeguards.declared.planned.clear();
            self.ask_about_restore(text.into());
        }
        true
    }

    /// Ends the decision before the first operation that no operator has allowed, and asks about the rest.
    pub(super) fn hold_back_unconfirmed(
        &mut self,
        decision: &mut Decision,
        terms: &[(u32, Terms)],
    ) {
        if !self.safeguards.declared.may_have_run || !Clause::DoubtAfterRestore.holds() {
            return;
        }

        let planned = planned_in(decision, terms);
        let first = if self.is_catching_up() {
            self.first_unrecorded(decision)
        } else {
            self.first_unconfirmed(&planned)
        };
        let Some(first) = first else { return };

        // A decision that ends the saga has its cause only in that end.
        if let Some((_, Command::End(outcome))) = decision.starts.last() {
            decision.cause = outcome.clone().err();
        }
        decision.starts.retain(|(label, _)| label.id < first.id);
        if self.stage() == Some(Stage::PassesEnd) {
            // The end of the record decides whether it must ask.
            return;
        }

        let planned: Vec<_> =
            planned.into_iter().filter(|next| next.label.id >= first.id).collect();
        // The plan names an end with its result, and leaves out what only keeps the books.
        let next = planned.first().map_or(&first, |next| &next.label);
        if self.is_catching_up() {
            self.leave_record(format!(
                "it cannot catch up, because it differs from the record at or before `{next}`"
            ));
        } else {
            self.ask_about_restore(format!(
                "it may have got further before the restore, and its next operation is `{next}`"
            ));
        }
        self.safeguards.declared.planned = planned;
    }

    fn first_unconfirmed(&self, planned: &[PlannedOperation]) -> Option<Label> {
        let allowed = &self.safeguards.declared.planned;
        let is_allowed = |next: &&PlannedOperation| {
            allowed.iter().any(|allowed| allowed.identity() == next.identity())
        };
        planned.iter().find(|next| !is_allowed(next)).map(|next| next.label.clone())
    }

    /// Asks in place of any earlier question about a restore.
    pub(super) fn ask_anew_about_restore(&mut self, text: String) {
        let declared = &mut self.safeguards.declared;
        declared.may_have_run = true;
        declared.planned.clear();
        declared.questions.retain(|question| question.id.is_some());
        self.ask_about_restore(text);
    }

    fn ask_about_restore(&mut self, mut text: String) {
        if let Some(label) =
            self.safeguards.lost.as_ref().and_then(|lost| lost.other_result.as_ref())
        {
            text += &format!(
                ". Its `{label}` has had another result than in the record. If an amount follows from that, it would now \
                 pay or refund another amount than its providers have seen: settle it by hand then"
            );
        }

        let kind = QuestionKind::Restored;
        self.ask(None, Doubt { kind, subject: None, text, error: None, retry_until: u64::MAX });
    }
}

fn planned_in(decision: &Decision, terms: &[(u32, Terms)]) -> Vec<PlannedOperation> {
    let mut planned = Vec::new();
    for (label, command) in &decision.starts {
        let role = terms.iter().find(|(id, _)| *id == label.id).map(|(_, terms)| terms.role);
        let name = match command {
            Command::End(Ok(_)) => "as completed".into(),
            Command::End(Err(_)) => "as failed".into(),
            _ if role.is_some_and(|role| role != Role::Independent) => label.name.clone(),
            _ => continue,
        };

        let details = decision.details.iter().find(|(id, _)| *id == label.id);
        let Details { number, input, .. } =
            details.map(|(_, details)| details.clone()).unwrap_or_default();
        planned.push(PlannedOperation {
            label: Label { name, ..label.clone() },
            role,
            number,
            input,
        });
    }
    planned
}
