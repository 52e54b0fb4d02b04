//! Real actors that answer the calls of a test's workflow.

use super::{TestWorkflow, expect};
use crate::actors::{
    model::{Actor, ActorId, Encoded, ask::AskHeader},
    test_actor::TestActor,
    workflows::Workflow,
};
use std::{any::Any, time::SystemTime};

/// A [`TestActor`] without its type.
pub(super) trait AnyActor: Any {
    /// Handles a message. The answer to a question is then among those that it has [sent](Self::sent).
    fn handle(&mut self, from: &ActorId, message: &Encoded, now: SystemTime);

    fn sent(&mut self) -> &mut Vec<(ActorId, Encoded)>;
}

impl<A: Actor> AnyActor for TestActor<A> {
    fn handle(&mut self, from: &ActorId, message: &Encoded, now: SystemTime) {
        self.set_time(now.max(self.now()));
        let Err(failure) = self.deliver(Some(from), message) else { return };

        let (header, _) = AskHeader::split(message);
        let Some(then) = header.as_ref().and_then(|question| question.then(true)) else {
            panic!("a message to {} would become a dead letter: {failure}", self.id);
        };
        self.sent.push((from.clone(), AskHeader::Answer(Err(failure)).with(then)));
    }

    fn sent(&mut self) -> &mut Vec<(ActorId, Encoded)> {
        &mut self.sent
    }
}

impl<W: Workflow> TestWorkflow<W> {
    /// Lets a real actor with this state handle the calls and messages for its key, in place of a
    /// [mock](Self::on_call). Add it first, because a mock answers the waiting calls at once.
    ///
    /// What it sends to the workflow or to another such actor is delivered. Its timers and effects wait until you drive
    /// them through [`actor`](Self::actor).
    pub fn with_actor<A: Actor>(&mut self, key: impl AsRef<str>, state: A) -> &mut Self {
        let mut actor = TestActor::<A>::new(key);
        actor.set_time(self.now());
        actor.set_version(self.actor.version.max(A::SINCE));
        actor.set_state(&state);

        self.others.insert(actor.id.clone(), Box::new(actor));
        self.run()
    }

    /// Returns an actor that [`with_actor`](Self::with_actor) has added, for example to read its state.
    ///
    /// # Panics
    /// If there is none of this type with this key.
    #[track_caller]
    pub fn actor<A: Actor>(&mut self, key: impl AsRef<str>) -> &mut TestActor<A> {
        let id = ActorId::of::<A>(key.as_ref());
        let now = self.now();
        let found: Option<&mut TestActor<A>> =
            self.others.get_mut(&id).and_then(|actor| <dyn Any>::downcast_mut(&mut **actor));
        let Some(actor) = found else { panic!("the test has no {id}: add it with `with_actor`") };

        actor.set_time(now.max(actor.now()));
        actor
    }

    /// Delivers one message of a real actor. Returns false if there is none with a receiver in this test.
    pub(super) fn deliver_from_actor(&mut self) -> bool {
        let receivers: Vec<_> = self.others.keys().chain([&self.actor.id]).cloned().collect();
        let oldest = self.others.iter_mut().find_map(|(from, actor)| {
            let sent = actor.sent().extract_if(.., |(to, _)| receivers.contains(to)).next()?;
            Some((from.clone(), sent))
        });
        let Some((from, (to, message))) = oldest else { return false };

        let now = self.now();
        match self.others.get_mut(&to) {
            Some(actor) => actor.handle(&from, &message, now),
            None => expect(self.actor.deliver(Some(&from), &message)),
        }
        true
    }
}
