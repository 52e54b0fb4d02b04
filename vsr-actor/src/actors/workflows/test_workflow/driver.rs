//! Takes the turns of a test's workflow, and answers its operations with the mocks.

use super::{Driver, INTERRUPTED, decoded, expect, interruptions::Fault};
use crate::actors::{
    effects::Attempt,
    model::{ActorId, Encoded, ask::AskHeader, limits::nanoseconds, workflow::TURN},
    test_actor::group::Requested,
    workflow_data::{
        control::{Control, LibraryMessage, Step, Turn, Waiter},
        journal::{Attempts, Entry, MILLISECOND, entries, no_value},
        terms::Terms,
    },
    workflows::{Run, Timeline, Workflow, WorkflowError, replay::Replay},
};
use std::time::Duration;

/// A message for the workflow's actor.
struct Delivery {
    /// `None` for the result of an effect.
    from: Option<ActorId>,
    message: Encoded,
}

impl<W: Workflow> Driver<W> {
    pub(super) fn run(&mut self) {
        while let Some(Delivery { from, message }) = self.next_delivery()
            && !self.has_stopped()
        {
            if !message.is_empty() {
                expect(self.actor.member.deliver(from.as_ref(), &message));
            }
            self.cancel_if_due();
        }
    }

    pub(super) fn advance(&mut self, time: Duration) {
        self.run();
        let until = self.actor.now()
            + Duration::from_nanos(nanoseconds(time).next_multiple_of(MILLISECOND));
        while let Some((_, due)) = self.actor.timers().pop()
            && due <= until
            && self.actor.state().result().is_none()
        {
            expect(self.actor.advance(due.duration_since(self.actor.now()).unwrap_or_default()));
            self.run();
        }
        self.actor.set_time(until);
    }

    pub(super) fn timeline(&self) -> Timeline {
        Timeline::of(self.actor.member.id.key(), &self.actor.state().stored)
            .expect("it was started")
    }

    /// Removes the turn, or else the oldest step that can end.
    fn take_effect(&self) -> Option<Requested> {
        let can_end = |effect: &Requested| {
            effect.is_cancelled || self.steps.contains_key(effect.name.as_str())
        };
        self.actor.member.with_stored(|stored| {
            let turn = stored.effects.iter().position(|effect| effect.name == TURN);
            let index = turn.or_else(|| stored.effects.iter().position(can_end))?;
            Some(stored.effects.remove(index))
        })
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

    /// Ends the next effect, and returns its message.
    fn next_effect(&mut self) -> Option<Control> {
        let requested = self.take_effect()?;
        if requested.name == TURN {
            return Some(self.take_turn(&decoded(requested.effect)));
        }

        let step: Step = decoded(requested.effect);
        let fault = self.fault_at(step.operation.id);
        let first = Attempt::new::<Run<W>>(self.actor.member.id.key(), step.key.clone());
        let attempt = Attempt { undoes: step.undoes.clone(), ..first };
        let line =
            self.timeline().entries.into_iter().rfind(|line| line.effect == Some(requested.id));
        let undone = self.terms_of(step.operation.id).and_then(|terms| terms.undoes);
        let input = line
            .and_then(|line| Some(self.faults.input_for(step.operation.id, undone, line.input?)));
        let generated = self.generated_answer(&requested.name, step.operation.id);
        let result = match (self.steps.get_mut(requested.name.as_str()), fault) {
            (_, Some(Fault::Failure)) => Err(INTERRUPTED.into()),
            (Some(mock), Some(Fault::LostAnswer)) => {
                mock(input, attempt).and(Err(INTERRUPTED.into()))
            }
            // A step with a mock has had its attempt before the code could drop it.
            (Some(mock), _) if step.expiry.is_some() => {
                self.faults.attempt(&requested.name, &step, generated, || mock(input, attempt))
            }
            (Some(mock), _) => mock(input, attempt),
            (None, _) => Err("its actor has cancelled it".into()),
        };
        self.follow_reversal(&step);

        let attempts = Attempts {
            count: self.steps.contains_key(requested.name.as_str()).into(),
            error: None,
        };
        let gave_up = |reason| WorkflowError::GaveUp { step: requested.name.into(), reason };
        Some(step.done(result.map_err(gave_up).flatten(), attempts))
    }

    pub(super) fn replay(&self) -> Result<Replay, String> {
        let workflow = &self.actor.member;
        Replay::of(
            &self.code,
            workflow.conditions().deployed,
            &workflow.id,
            &self.actor.state().stored,
        )
    }

    /// Returns what a saga has declared about an operation.
    pub(super) fn terms_of(&self, id: u32) -> Option<Terms> {
        let mut terms = None;
        for (_, entry) in entries(&self.actor.state().stored.journal).flatten() {
            match entry {
                Entry::Terms(next) => terms = Some(next),
                Entry::Issued(label) if label.id == id => return terms,
                Entry::Issued(_) => terms = None,
                _ => {}
            }
        }
        None
    }

    fn take_turn(&mut self, turn: &Turn) -> Control {
        let workflow = &self.actor.member;
        let mut replay =
            Replay::new(&self.code, workflow.conditions().deployed, &workflow.id, turn.run);
        replay.log_from(turn.seen, None);
        let replay = replay.feed(&self.actor.state().stored.journal).map(|()| replay);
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
        let workflow = self.actor.member.clone();
        let has_mock =
            |name: &str| self.calls.contains_key(name) || self.children.contains_key(name);
        let can_end = |(to, message): &(ActorId, Encoded)| {
            has_mock(to.type_name())
                || *to != workflow.id && workflow.find(to).is_some()
                // After a planned cancellation, the order in which the test sets its mocks must not decide.
                || cancelled_child(message).is_some() && !self.faults.has_cancelled
        };
        let index = workflow.with_stored(|stored| stored.sent.clone()).iter().position(can_end)?;
        let (to, message) = workflow.with_stored(|stored| stored.sent.remove(index));

        let answer = self.answer(&to, &message).unwrap_or_else(no_value);
        if self.has_stopped() {
            workflow.with_stored(|stored| stored.sent.insert(index, (to, message)));
            return None;
        }
        Some(Delivery { from: Some(to), message: answer })
    }

    /// Returns `None` for a message that expects no answer, or whose actor sends one itself.
    fn answer(&mut self, to: &ActorId, message: &Encoded) -> Option<Encoded> {
        if let Some(parent) = cancelled_child(message) {
            // For a saga, the child has then done nothing, so a later mock must not see it.
            let is_start = |sent: &Encoded| match sent.decode() {
                Ok(LibraryMessage::StartFor(_, start)) => {
                    start.waiter == parent && start.role.is_some()
                }
                _ => false,
            };
            self.actor.member.with_stored(|stored| stored.sent.retain(|(_, sent)| !is_start(sent)));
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

        if let Some(actor) = self.real_actor(to) {
            self.deliver_to_actor(&actor, &self.actor.member.id, message);
            return None;
        }

        let mock = self.calls.get_mut(to.type_name())?;
        let reply = mock(to.key(), message.clone());
        let (question, _) = AskHeader::split(message);
        // A mock has no state. A plain workflow must still undo its call, but in a saga its refusal is no loss.
        let has_changed = !self.actor.state().stored.safeguards.declared.is_saga;
        Some(AskHeader::Answer(Ok(reply)).with(question?.then(has_changed)?))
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
