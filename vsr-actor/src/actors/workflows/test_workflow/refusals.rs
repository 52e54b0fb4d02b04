//! Finds the refusals that a saga mistakes for done, and the failures that it forgets to catch.

use super::{Driver, saga_faults::Fault};
use crate::actors::{
    model::Encoded,
    workflow_data::{journal::Kind, terms::Role},
    workflows::{Workflow, WorkflowError},
};

impl<W: Workflow> Driver<W> {
    /// Returns the answer that a planned fault gives in place of the step's mock.
    pub(super) fn generated_answer(&self, name: &str, id: u32) -> Option<Encoded> {
        match self.faults.at(id)? {
            Fault::Refusal => self.hidden_refusal(name, id),
            Fault::Skipped => (self.answer_types.get(name)?.any_success)(),
            _ => None,
        }
    }

    /// Returns a planned refusal as the step's own answer, if the saga would take that for done.
    fn hidden_refusal(&self, name: &str, id: u32) -> Option<Encoded> {
        // An undo action or a mail may ignore a refusal on purpose, and `answer` may rightly take "already paid" for done.
        if !self.terms_of(id)?.role.is_binding() || !self.replay().ok()?.is_always_done(id) {
            return None;
        }

        let answer_type = self.answer_types.get(name)?;
        let stated = match self.faults.refusals.get(name) {
            Some(WorkflowError::Rejected { value, .. }) => (answer_type.refusal_with)(value),
            _ => None,
        };
        stated.or_else(answer_type.any_refusal)
    }

    /// Whether the operation of a question is an independent step that a refusal or a short outage makes fail.
    pub(super) fn is_fragile(&self, id: u32) -> bool {
        let step = self.issued.get(&id).filter(|label| label.kind == Kind::Step);
        let Some((step, terms)) = step.zip(self.terms_of(id)) else { return false };

        let can_refuse = || {
            let refusal =
                self.answer_types.get(step.name.as_str()).and_then(|answer| (answer.any_refusal)());
            refusal.is_some() && self.replay().is_ok_and(|replay| !replay.is_always_done(id))
        };
        terms.role == Role::Independent && (terms.deadline.is_some() || can_refuse())
    }
}
