//! Real actors that answer the calls of a test's workflow.

use super::{Driver, TestWorkflow, expect};
use crate::actors::{
    model::{Actor, ActorId, Encoded, ask::AskHeader},
    test_actor::{
        TestActor,
        group::{Member, OnMissing},
    },
    workflows::Workflow,
};
use std::any::Any;

/// A [`TestActor`] without its type.
pub(super) trait AnyActor: Any {
    fn member(&self) -> &Member;
}

impl<A: Actor> AnyActor for TestActor<A> {
    fn member(&self) -> &Member {
        &self.member
    }
}

impl<W: Workflow> TestWorkflow<W> {
    /// Lets a real actor with this state handle the calls and messages for its key, in place of a
    /// [mock](Self::on_call). Add all actors first, because a mock answers the waiting calls at once.
    ///
    /// What it sends to the workflow or to another such actor is delivered. Its timers and effects wait until you drive
    /// them through [`actor`](Self::actor).
    ///
    /// Its transactions invoke real actors, never mocks. One that needs an actor which you have not added waits for
    /// the next method other than this one, and then creates that actor.
    ///
    /// The actor has a clock of its own. Its version is that of the workflow, or its [`SINCE`](Actor::SINCE) if that is
    /// higher. All actors of a transaction need the same version, which [`start_in`](Self::start_in) can set.
    ///
    /// # Panics
    /// If a transaction has already used this actor's default state, or uses actors of different versions.
    #[track_caller]
    pub fn with_actor<A: Actor>(&mut self, key: impl AsRef<str>, state: A) -> &mut Self {
        let driver = self.driver.get_mut();
        driver.take_back_actor();

        let id = ActorId::of::<A>(key.as_ref());
        assert!(
            !driver.actor.member.group().defaulted.contains(&id),
            "a transaction has already used the default state of {id}: call `with_actor` for all actors first"
        );
        driver.actor.add_independent::<A>(key.as_ref()).set_state(&state);

        driver.actor.member.group().on_missing = OnMissing::Stop;
        driver.run();
        self
    }

    /// Returns an actor that [`with_actor`](Self::with_actor) has added or a transaction has used, for example to
    /// read its state.
    ///
    /// # Panics
    /// If there is none of this type with this key.
    #[track_caller]
    pub fn actor<A: Actor>(&mut self, key: impl AsRef<str>) -> &mut TestActor<A> {
        let id = ActorId::of::<A>(key.as_ref());
        // A test may want to see that a rollback has not created it.
        if self.driver().actor.member.group().defaulted.contains(&id) {
            _ = self.driver().actor.actor::<A>(id.key());
        }
        let Some(member) = self.driver().real_actor(&id) else {
            panic!("the test has no {id}: add it with `with_actor`")
        };

        let (_, lent) =
            self.driver.get_mut().lent.insert((id, Box::new(TestActor::<A>::of(member))));
        <dyn Any>::downcast_mut(&mut **lent).expect("it was just stored")
    }
}

impl<W: Workflow> Driver<W> {
    /// The test may have assigned another `TestActor` through the reference that it was given.
    pub(super) fn take_back_actor(&mut self) {
        if let Some((id, lent)) = self.lent.take() {
            self.actor.member.adopt(id, lent.member());
        }
    }

    /// Ends a series of `with_actor`, and continues if a transaction has waited for that.
    pub(super) fn end_adding(&mut self) {
        let has_stopped = self.has_stopped();
        self.actor.member.group().on_missing = OnMissing::UseDefault;
        if has_stopped {
            self.run();
        }
    }

    /// Whether a transaction needs an actor that the test may be about to add. Its message must then stay in its place.
    pub(super) fn has_stopped(&self) -> bool {
        self.actor.member.group().on_missing == OnMissing::HasStopped
    }

    /// Returns an actor other than the workflow, with its clock brought up to date.
    pub(super) fn real_actor(&self, id: &ActorId) -> Option<Member> {
        let workflow = &self.actor.member;
        let actor = workflow.find(id).filter(|_| *id != workflow.id)?;
        actor.catch_up(workflow.conditions().now);
        Some(actor)
    }

    /// Lets a real actor handle a message. The answer to a question is then among those that it has sent.
    pub(super) fn deliver_to_actor(&self, actor: &Member, from: &ActorId, message: &Encoded) {
        let Err(failure) = actor.deliver(Some(from), message) else { return };
        if self.has_stopped() {
            return;
        }

        let (header, _) = AskHeader::split(message);
        let Some(then) = header.as_ref().and_then(|question| question.then(true)) else {
            panic!("a message to {} would become a dead letter: {failure}", actor.id);
        };
        let answer = AskHeader::Answer(Err(failure)).with(then);
        actor.with_stored(|stored| stored.sent.push((from.clone(), answer)));
    }

    /// Delivers one message of a real actor. Returns false if there is none with a receiver in this test.
    pub(super) fn deliver_from_actor(&mut self) -> bool {
        let Some((from, index)) = self.first_deliverable() else { return false };
        let sender = self.actor.member.find(&from).expect("it was just found");
        let (to, message) = sender.with_stored(|stored| stored.sent.remove(index));

        match self.real_actor(&to) {
            Some(actor) => self.deliver_to_actor(&actor, &from, &message),
            None => expect(self.actor.member.deliver(Some(&from), &message)),
        }
        if self.has_stopped() {
            sender.with_stored(|stored| stored.sent.insert(index, (to, message)));
        }
        true
    }

    /// Returns the sender of such a message, and its place among those that were sent.
    fn first_deliverable(&self) -> Option<(ActorId, usize)> {
        let group = self.actor.member.group();
        let mut others = group.actors.iter().filter(|(id, _)| **id != self.actor.member.id);
        others.find_map(|(id, stored)| {
            let index = stored.sent.iter().position(|(to, _)| group.actors.contains_key(to))?;
            Some((id.clone(), index))
        })
    }
}
