//! Delivers a request after its void, if that void looks like a plain refund.
//!
//! The mocks of a correct saga need not block late requests, so any other void is trusted.

use super::{Driver, saga_faults::Fault};
use crate::actors::{
    effects::Attempt,
    workflow_data::control::Step,
    workflows::{Run, TimelineEntry, Workflow},
};

/// The texts of a step, and of the step that takes it back.
pub(super) type Reversal = [String; 2];

impl<W: Workflow> Driver<W> {
    /// Notes what a step has taken back, and delivers the request that was planned to arrive after it.
    pub(super) fn follow_reversal(&mut self, action: &Step) {
        let Some(key) = action.undoes.as_ref().filter(|_| self.faults.count() > 0) else { return };
        let Some(id) = self.terms_of(action.operation.id).and_then(|terms| terms.undoes) else {
            return;
        };
        let lines = self.timeline().entries;
        let line_of = |key| lines.iter().rfind(|line| line.key.as_ref() == Some(key));
        let Some((undone, action)) = line_of(key).zip(line_of(&action.key)) else { return };

        let reversal = [undone.to_string(), action.to_string()];
        match self.faults.at(id) {
            _ if !undone.has_failed => self.faults.undo_actions.push(reversal),
            Some(Fault::LostRequest)
                if action.input == undone.input && has_only_amount(action, &lines) =>
            {
                self.faults.blind_void = Some((id, reversal));
            }
            Some(Fault::LateRequest) => {
                let attempt = Attempt::new::<Run<W>>(self.actor.member.id.key(), key.clone());
                if let Some(mock) = self.steps.get_mut(self.issued[&id].name.as_str()) {
                    _ = mock(undone.input.clone(), attempt);
                }
            }
            _ => {}
        }
    }
}

/// Whether the input is a number, and not an id that a receiver has returned.
fn has_only_amount(void: &TimelineEntry, lines: &[TimelineEntry]) -> bool {
    let Some(Ok(amount)) = void.input.as_ref().map(|input| input.decode::<f64>()) else {
        return false;
    };
    let steps = lines.iter().filter(|line| line.key.is_some());
    !steps.filter_map(|step| step.value.as_ref()).any(|value| {
        value.decode().ok() == Some(amount) || value.decode().ok() == Some(Ok::<_, ()>(amount))
    })
}
