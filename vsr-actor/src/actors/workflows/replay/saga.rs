//! Aborts and commits a saga within its replay.

use super::{Returned, Signature, operations::Operations, saga_state::SagaState};
use crate::actors::{
    model::{ActorId, Failure, clauses::Clause},
    workflow_data::{
        control::{Command, Control, Decision, SagaDecision, Turn},
        journal::Kind,
        question::QuestionKind,
    },
    workflows::{WorkflowError, stated_value::CheckValue},
};

const CHANGED: &str = "the code now gives another input to the operation that it undoes. Retry only if its own input takes \
    back exactly what stands. Otherwise take that back by hand, and answer done";

/// What the journal says about an operation that has ended.
pub(in crate::actors::workflows) struct Recorded {
    pub(in crate::actors::workflows) id: u32,
    pub(in crate::actors::workflows) signature: Signature,
    /// The number from which its key is made.
    pub(in crate::actors::workflows) number: u64,
    pub(in crate::actors::workflows) issued_at: u64,
    pub(in crate::actors::workflows) child: Option<ActorId>,
    /// Whether it has failed, and may have done some of its work.
    pub(in crate::actors::workflows) is_unknown: bool,
}

impl Operations {
    pub(in crate::actors::workflows) fn is_saga(&self) -> bool {
        self.saga.is_some()
    }

    /// Returns why the workflow cannot be a saga.
    pub(in crate::actors::workflows) fn begin_saga(&mut self) -> Result<(), &'static str> {
        if !self.format.records_details() {
            return Err(
                "a workflow of format 1 cannot be a saga: guard `cx.saga` with `cx.version()`",
            );
        }
        if self.is_saga() || self.has_begun() {
            return Err(
                "`cx.saga` follows an operation, an undo action or another saga: call it first, and only once",
            );
        }

        self.saga = Some(SagaState::default());
        Ok(())
    }

    /// A replay that is being dropped has no state any more, but destructors may still ask for it.
    fn saga_mut(&mut self) -> &mut SagaState {
        self.saga.get_or_insert_default()
    }

    pub(in crate::actors::workflows) fn has_aborted(&self) -> bool {
        self.saga.as_ref().is_some_and(|saga| saga.cause.is_some())
    }

    pub(in crate::actors::workflows) fn is_committed(&self) -> bool {
        self.is_committed
    }

    /// Ends the waits, and stops the steps and children. Only the first cause counts.
    pub(in crate::actors::workflows) fn abort(&mut self, cause: WorkflowError) {
        if self.has_aborted() {
            return;
        }

        self.saga_mut().cause = Some(cause.shortened());

        let open: Vec<_> =
            self.open.values().map(|open| (open.label.id, open.label.kind)).collect();
        for (id, kind) in open {
            match kind {
                Kind::Sleep | Kind::Signal => self.complete(id, Err(WorkflowError::Cancelled)),
                Kind::Child if Clause::CancelChildren.holds() => self.stop(id),
                Kind::Step => self.stop(id),
                _ => {}
            }
        }
    }

    pub(super) fn cancel_saga(&mut self) {
        let is_too_late = self.is_committed && Clause::RefuseLateCancellations.holds();
        if !is_too_late && !self.saga_mut().has_returned {
            self.abort(WorkflowError::Cancelled);
        }
    }

    pub(in crate::actors::workflows) fn begin_irreversible(&mut self) {
        self.saga_mut().may_commit = !self.has_aborted();
    }

    pub(in crate::actors::workflows) fn end_irreversible(&mut self, is_done: bool) {
        self.saga_mut().may_commit = false;
        if is_done {
            // It has run alone, so only a cancellation can have aborted the saga meanwhile.
            if Clause::RefuseLateCancellations.holds() {
                self.saga_mut().cause = None;
            }
            self.is_committed = true;
        }
    }

    pub(in crate::actors::workflows) fn reverse(&mut self, commits: Vec<u32>, run: u64) {
        for id in commits {
            self.note(Kind::Refusal, Command::Refusal(id, "it was reversed".into()));
            self.free_child(id, run);
        }
        self.is_committed = false;
    }

    /// Tells a child that its work no longer stands, so that a later run of this saga may start it again.
    pub(in crate::actors::workflows) fn free_child(&mut self, id: u32, run: u64) {
        if let Some(child) = self.history[&id].child.clone() {
            self.note(
                Kind::Notice,
                Command::Send(child, Control::Undone { by: run }.into_message()),
            );
        }
    }

    /// Returns why the saga has aborted, if it has.
    pub(in crate::actors::workflows) fn end_saga_function(&mut self) -> Option<WorkflowError> {
        let saga = self.saga_mut();
        saga.has_returned = true;
        saga.cause.clone()
    }

    pub(in crate::actors::workflows) fn expect_result(&mut self, result: Returned) {
        self.saga_mut().result = Some(result);
    }

    pub(in crate::actors::workflows) fn note_mistake(&mut self, mistake: &'static str) {
        self.saga_mut().mistake.get_or_insert(mistake);
    }

    pub(in crate::actors::workflows) fn note_question(&mut self, id: u32, check: CheckValue) {
        self.saga_mut().checks.insert(id, check);
    }

    pub(in crate::actors::workflows) fn note_verdict(&mut self, id: u32, is_not_done: bool) {
        let not_done = &mut self.saga_mut().not_done;
        if is_not_done {
            not_done.insert(id);
        } else {
            not_done.remove(&id);
        }
    }

    /// Whether the code gives an operation another input, so that the saga would be stuck if that was done.
    pub(in crate::actors::workflows) fn is_mismatched(&self, id: u32) -> bool {
        self.saga.as_ref().is_some_and(|saga| saga.has_fixed_inputs && saga.changed.contains(&id))
    }

    pub(super) fn note_asked(&mut self, id: u32, kinds: Vec<QuestionKind>) {
        self.saga_mut().asked.insert(id, kinds);
    }

    /// Whether the journal has this question. It stays, even if a deploy has added a `catch` or a void since.
    pub(in crate::actors::workflows) fn has_asked(&self, id: u32, kind: QuestionKind) -> bool {
        let kinds = self.saga.as_ref().and_then(|saga| saga.asked.get(&id));
        kinds.is_some_and(|kinds| kinds.contains(&kind)) && Clause::KeepQuestions.holds()
    }

    /// Whether a step or a call of the same `undoable_all` is in flight, whose answer only the code can read. A child
    /// delays no question, because it may wait for days without any alert.
    pub(super) fn is_question_early(&self, id: u32) -> bool {
        self.open.range(..id).any(|(_, other)| other.is_binding && other.label.kind != Kind::Child)
    }

    /// Lets the undo action that was just queued fail unsent, and so ask, if it may not fit the operation `undone`.
    pub(in crate::actors::workflows) fn refuse_if_changed(&mut self, undone: u32) {
        if self.saga_mut().changed.contains(&undone)
            && let Some(action) = self.starts.back_mut()
        {
            action.command = Command::Refused(Failure::not_applicable(CHANGED));
        }
    }

    pub(in crate::actors::workflows) fn note_always_done(&mut self, id: u32) {
        self.saga_mut().always_done.insert(id);
    }

    pub(in crate::actors::workflows) fn is_caught(&self, id: u32) -> bool {
        self.saga.as_ref().is_some_and(|saga| saga.caught.contains(&id))
    }

    pub(in crate::actors::workflows) fn note_caught(&mut self, id: u32) {
        self.saga_mut().caught.insert(id);

        // The operation was queued before the code could add `catch` to it.
        let start = self.starts.iter_mut().rfind(|start| start.label.id == id);
        if let Some(terms) = start.and_then(|start| start.terms.as_mut()) {
            terms.is_caught = true;
        }
    }

    pub(in crate::actors::workflows) fn recorded(&self, id: u32) -> Recorded {
        let record = &self.history[&id];
        Recorded {
            id,
            signature: record.signature.clone(),
            number: record.number,
            issued_at: record.issued_at,
            child: record.child.clone(),
            is_unknown: record.is_unknown() || record.has_committed,
        }
    }

    /// A turn in flight may be about to record the queued operations, so only an entry of the journal withdraws them.
    pub(super) fn must_withdraw(&self) -> bool {
        self.has_aborted() && self.starts.iter().any(|start| start.can_be_withdrawn())
    }

    pub(super) fn add_saga(&self, saga: &SagaState, decision: &mut Decision, turn: &Turn) {
        if !decision.ends() {
            decision.cause = saga.cause.clone().filter(|_| !saga.may_commit && !self.is_committed);
            decision.has_returned = saga.has_returned || saga.cause.is_some();
        }

        let starts = self.starts.iter().take(decision.starts.len());
        let checked = turn.check.as_ref().map(|(id, value)| match saga.checks.get(id) {
            Some(check) => check(value),
            None => Err("the saga's code no longer asks this question".into()),
        });
        decision.saga = Some(SagaDecision {
            terms: starts
                .filter_map(|start| Some((start.label.id, start.terms.clone()?)))
                .collect(),
            withdraws: self.must_withdraw(),
            checked,
        });
    }
}
