//! Watches the steps that take other steps back, and delivers a request after its void.

use super::{
    Driver,
    saga_faults::{Fault, Sighting},
};
use crate::actors::{
    effects::Attempt,
    model::Encoded,
    workflow_data::control::{Step, encoded},
    workflows::{Run, TimelineEntry, Workflow},
};

impl<W: Workflow> Driver<W> {
    /// Notes what a step has taken back, and delivers the request that was planned to arrive after it.
    pub(super) fn follow_reversal(&mut self, action: &Step) {
        let Some(key) = &action.undoes else { return };
        let Some(id) = self.terms_of(action.operation.id).and_then(|terms| terms.undoes) else {
            return;
        };
        let lines = self.timeline().entries;
        let line_of = |key| lines.iter().rfind(|line| line.key.as_ref() == Some(key));
        let Some((undone, reversal)) = line_of(key).zip(line_of(&action.key)) else { return };

        if self.faults.at(id) == Some(Fault::LateRequest) {
            self.call_mock(id, undone.input.clone(), key);
        } else if self.faults.at(id) == Some(Fault::VoidInParts) {
            self.call_mock(action.operation.id, Some(encoded(&1)), &format!("{}-rest", action.key));
        } else if !undone.has_failed {
            self.faults.note(id, Sighting::Undo(reversal.to_string()));
        } else if reversal.input == undone.input && self.has_only_number(reversal, &lines) {
            self.faults.note(id, Sighting::VoidWithNumber(reversal.to_string()));
        }
    }

    /// Sends the mock of a step a request whose answer the saga never sees.
    fn call_mock(&mut self, step: u32, input: Option<Encoded>, key: &str) {
        let attempt = Attempt::new::<Run<W>>(self.actor.member.id.key(), key);
        if let Some(mock) = self.steps.get_mut(self.faults.name_of(step)) {
            _ = mock(input, attempt);
        }
    }

    /// Whether the input is a number that has parts, and is neither in the saga's key nor an id that a receiver has returned.
    fn has_only_number(&self, void: &TimelineEntry, lines: &[TimelineEntry]) -> bool {
        let Some(Ok(number @ 2..)) = void.input.as_ref().map(|input| input.decode::<i64>()) else {
            return false;
        };
        let steps = lines.iter().filter(|line| line.key.is_some());
        let is_returned = steps.filter_map(|step| step.value.as_ref()).any(|value| {
            value.decode().ok() == Some(number) || value.decode().ok() == Some(Ok::<_, ()>(number))
        });
        let mut numbers_in_key =
            self.actor.member.id.key().split(|letter: char| !letter.is_ascii_digit());
        !is_returned && !numbers_in_key.any(|digits| digits.parse() == Ok(number))
    }
}
