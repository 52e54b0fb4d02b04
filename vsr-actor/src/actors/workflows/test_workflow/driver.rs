//! Takes the turns of a test's workflow, and answers its operations with the mocks.

use super::{INTERRUPTED, TestWorkflow, decoded, expect, interruptions::Fault};
use crate::actors::{
    effects::Attempt,
    model::{ActorId, Encoded, ask::AskHeader, workflow::TURN},
    workflow_data::{
        control::{Control, LibraryMessage, Step, Turn, Waiter},
        journal::{Attempts, no_value},
    },
    workflows::{Run, Workflow, WorkflowError, replay::Replay},
};

/// A message for the workflow's actor.
struct Delivery {
    /// `None` for the result of an effect.
    from: Option<ActorId>,
    message: Encoded,
}

impl<W: Workflow> TestWorkflow<W> {
    pub(super) fn run(&mut self) -> &mut Self {
        while let Some(Delivery { from, message }) = self.next_delivery() {
            if !message.is_empty() {
                expect(self.actor.deliver(from.as_ref(), &message));
            }
            self.cancel_if_due();
        }
        self
    }

    fn next_delivery(&mut self) -> Option<Delivery> {
        if self.deliver_from_actor() || self.answer_for_fault() {
            return Some(Delivery { from: None, message: no_value() });
        }
        match self.next_effect() {
            Some(control) => Some(Delivery { from: None, message: control.into_message() }),
            None => self.next_message(),
        }
    }

    /// Ends the turn, or else the oldest step that can end, and returns its message.
    fn next_effect(&mut self) -> Option<Control> {
        let effects = &self.actor.effects;
        let turn = effects.iter().find(|(_, effect)| effect.name == TURN);
        let step = || {
            effects.iter().find(|(_, effect)| {
                effect.is_cancelled || self.steps.contains_key(effect.name.as_str())
            })
        };
        let (&id, _) = turn.or_else(step)?;
        let requested = self.actor.effects.remove(&id)?;
        if requested.name == TURN {
            return Some(self.take_turn(&decoded(requested.effect)));
        }

        let step: Step = decoded(requested.effect);
        let fault = self.fault_at(step.operation.id);
        let first = Attempt::new::<Run<W>>(self.actor.id.key(), step.key.clone());
        let attempt = Attempt { undoes: step.undoes.clone(), ..first };
        let line = self.timeline().entries.into_iter().rfind(|line| line.effect == Some(id));
        let input = line.and_then(|line| line.input);
        let result = match (self.steps.get_mut(requested.name.as_str()), fault) {
            (_, Some(Fault::Failure)) => Err(INTERRUPTED.into()),
            (Some(mock), Some(Fault::LostAnswer)) => {
                mock(input, attempt).and(Err(INTERRUPTED.into()))
            }
            // A step with a mock has had its attempt before the code could drop it.
            (Some(mock), _) if step.expiry.is_some() => {
                self.faults.attempt(&requested.name, &step, || mock(input, attempt))
            }
            (Some(mock), _) => mock(input, attempt),
            (None, _) => Err("its actor has cancelled it".into()),
        };

        let attempts = Attempts {
            count: self.steps.contains_key(requested.name.as_str()).into(),
            error: None,
        };
        let gave_up = |reason| WorkflowError::GaveUp { step: requested.name.into(), reason };
        Some(step.done(result.map_err(gave_up).flatten(), attempts))
    }

    fn take_turn(&mut self, turn: &Turn) -> Control {
        let replay =
            Replay::of(&self.code, self.actor.deployed, &self.actor.id, &self.actor.state().stored);
        self.warnings.extend(replay.iter().flat_map(Replay::warnings));

        let decision = replay.map(|replay| replay.decision(turn));
        let labels = decision.iter().flat_map(|decision| &decision.starts).map(|(label, _)| label);
        self.faults.note_issued(labels.clone());
        self.issued.extend(
            labels.filter(|label| !label.uses_reserve()).map(|label| (label.id, label.clone())),
        );
        turn.decided(decision)
    }

    /// Delivers the oldest message that can be answered, and returns the answer, which may be empty.
    fn next_message(&mut self) -> Option<Delivery> {
        let has_mock =
            |name: &str| self.calls.contains_key(name) || self.children.contains_key(name);
        let can_end = |(to, message): &(ActorId, Encoded)| {
            has_mock(to.type_name())
                || self.others.contains_key(to)
                // After a planned cancellation, the order in which the test sets its mocks must not decide.
|| cancelled_child(message).is_some() && !self.faults.has_cancelled
        };
        let index = self.actor.sent.iter().position(can_end)?;
        let (to, message) = self.actor.sent.remove(index);

        let answer = self.answer(&to, &message).unwrap_or_else(no_value);
        Some(Delivery { from: Some(to), message: answer })
    }

    /// Returns `None` for a message that expects no answer, or whose actor sends one itself.
    fn answer(&mut self, to: &ActorId, message: &Encoded) -> Option<Encoded> {
        if let Some(parent) = cancelled_child(message) {
            // For a saga, the child has then done nothing, so a later mock must not see it.
            self.actor.sent.retain(|(_, sent)| {
!matches!(sent.decode(), Ok(LibraryMessage::StartFor(_, start)) if start.waiter == parent && start.role.is_some())
});
            return Some(Control::SagaFailed(parent, WorkflowError::Cancelled).into_message());
        }
        if let Some(failure) = self.failure_for(message) {
            return Some(failure.into_message());
        }
        if let Some(mock) = self.children.get_mut(to.type_name())
            && let Some(done) = mock(to.key(), message.clone())
        {
            return Some(done.into_message());
        }

        if let Some(actor) = self.others.get_mut(to) {
            actor.handle(&self.actor.id, message, self.actor.now());
            return None;
        }

        let mock = self.calls.get_mut(to.type_name())?;
        let reply = mock(to.key(), message.clone());
        let (question, _) = AskHeader::split(message);
        Some(AskHeader::Answer(Ok(reply)).with(question?.then(true)?))
    }
}

/// Returns the parent's operation if this message cancels a child.
fn cancelled_child(message: &Encoded) -> Option<Waiter> {
    let LibraryMessage::Internal(control) = message.decode().ok()? else { return None };
    match control {
        Control::CancelChild(parent) | Control::CancelOwnChild(parent) => Some(parent),
        _ => None,
    }
}
