//! Runs one actor in a unit test.

pub(super) mod group;

use super::{
    effects::Attempt,
    handler::{
        run::handle,
        types::{Source, check_active, load},
    },
    model::{
        Actor, ActorId, ActorLimits, ActorMethod, Effect, Encoded, Failure, GaveUp, Position,
        Publish,
        ask::AskHeader,
        caller::Caller,
        limits::{at_most, check_key, nanoseconds},
        value::{decode, encode, encode_checked, encoded_checked},
    },
    state::{record::ActorRecord, resident::shortened},
};
use crate::util::caught;
use group::{Conditions, Member, Requested};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    any::type_name,
    fmt,
    marker::PhantomData,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// 2030-01-01, 00:00 UTC.
const START: Duration = Duration::from_secs(1_893_456_000);

/// Ends a test whose timer keeps setting itself without a delay.
const FIRINGS_MAX: u32 = 100_000;

/// One actor without a cluster or a runtime, for unit tests.
///
/// The actor is stored between messages as in a group, with the same checks and limits. A message that fails
/// changes nothing, and its [`Failure`] is returned, also where a group would keep a dead letter.
///
/// Nothing happens by itself. Time stands still until you [advance](Self::advance) it, effects wait for
/// [their results](Self::finish_effect), and [sent messages](Self::take_sent) are not delivered, not even those to
/// the actor itself. A transaction runs the real handlers of [other actors](Self::with_actor).
///
/// ```
/// use vsr_actor::actors::{TestActor, doc_example::{Account, Mail, Message}};
///
/// let mut ada = TestActor::<Account>::new("ada");
/// assert_eq!(ada.request(Message::Deposit(5))?, 5);
/// assert_eq!(ada.take_events()[0].cents, 5);
///
/// ada.request(Message::Remind)?;
/// let (id, mail) = ada.effects::<Mail>().remove(0);
/// assert_eq!(mail.to, "ada");
/// ada.finish_effect::<Mail>(id, ())?;
/// assert_eq!(ada.state().cents, 5);
/// # Ok::<(), vsr_actor::actors::Failure>(())
/// ```
///
/// # What to call
///
/// | The handler has | The test calls |
/// |---|---|
/// | set a timer | [`advance`](Self::advance) to fire it, or [`set_time`](Self::set_time) to skip ahead as an outage does |
/// | invoked another actor in a transaction | [`actor`](Self::actor) to inspect that actor, which has already run |
/// | sent a message | [`take_sent`](Self::take_sent) |
/// | asked another actor | [`answer`](Self::answer) |
/// | requested an effect | [`effects`](Self::effects), and then [`finish_effect`](Self::finish_effect) or [`fail_effect`](Self::fail_effect) |
/// | published an event | [`take_events`](Self::take_events) |
///
/// To test an effect's function or its `into_message` alone, call it with [`Attempt::new`] or
/// [`GaveUp::new`].
///
/// # Differences from a group
///
/// A `TestActor` has no idempotency keys, dead letters or handler timeout, and does not know your
/// group's list of actor types.
pub struct TestActor<A> {
    pub(super) member: Member,
    actor: PhantomData<fn(A)>,
}

// Programs may rely on these traits, which a lock of `parking_lot` lacks.
impl<A> std::panic::UnwindSafe for TestActor<A> {}
impl<A> std::panic::RefUnwindSafe for TestActor<A> {}

impl<A: Actor> TestActor<A> {
    /// Creates an actor that has no state yet. The time is the start of 2030 in UTC, and the version is
    /// [`Actor::SINCE`].
    ///
    /// # Panics
    /// If the key is longer than [`KEY_BYTES_MAX`](super::KEY_BYTES_MAX).
    #[track_caller]
    pub fn new(key: impl AsRef<str>) -> Self {
        let conditions = Conditions::new(nanoseconds(START), A::SINCE);
        Self::of(Member::first(checked_id::<A>(key.as_ref()), handle::<A>, conditions))
    }

    pub(super) fn of(member: Member) -> Self {
        Self { member, actor: PhantomData }
    }

    /// Sets the state of another actor, which [transactions](super::Transaction) can invoke and read. As in a group, all
    /// other actors have their default state.
    ///
    /// # Panics
    /// If the key is too long, or the state cannot be encoded.
    #[track_caller]
    pub fn with_actor<B: Actor>(&mut self, key: impl AsRef<str>, state: B) -> &mut Self {
        self.actor::<B>(key).set_state(&state);
        self
    }

    /// Returns another actor of this test, for example to see what a transaction has done to it.
    ///
    /// It is no copy, and shares the time, the version and the limits with this one. It has its own events, effects
    /// and sent messages. [`advance`](Self::advance) fires the timers of both. The exception is an actor from
    /// [`TestWorkflow::with_actor`](super::workflows::TestWorkflow::with_actor), which has its own time, version and limits.
    ///
    /// # Panics
    /// If the key is too long.
    #[must_use]
    #[track_caller]
    pub fn actor<B: Actor>(&self, key: impl AsRef<str>) -> TestActor<B> {
        TestActor::of(self.member.find_or_add(checked_id::<B>(key.as_ref()), handle::<B>))
    }

    /// Adds a new actor whose time, version and limits can change without those of this one.
    #[track_caller]
    pub(super) fn add_independent<B: Actor>(&self, key: &str) -> TestActor<B> {
        let Conditions { now, version, .. } = self.member.conditions();
        let conditions = Conditions::new(now, version.max(B::SINCE));
        TestActor::of(self.member.replace(checked_id::<B>(key), handle::<B>, conditions))
    }

    /// Replaces the state, and keeps the timers. To test an upgrade, pass a value of the old type, and then
    /// [deploy](Self::deploy) and [activate](Self::set_version) the new version.
    ///
    /// # Panics
    /// If the state cannot be encoded.
    #[track_caller]
    pub fn set_state(&mut self, state: &impl Serialize) {
        let mut bytes = Vec::new();
        expect(encode(state, &mut bytes));

        let version = self.member.conditions().version;
        let old = self.member.record();
        let old = old.as_deref().map_or_else(ActorRecord::default, ActorRecord::of);
        let mut record = ActorRecord { version, state: &bytes, ..old };
        record.set_writer(version);
        self.member.store(&record);
    }

    /// Sets the active [version](super::ActorContext::version). [`Actor::upgrade`] runs when the state is next
    /// loaded.
    ///
    /// # Panics
    /// If the version is lower than before, which it never is in a group.
    #[track_caller]
    pub fn set_version(&mut self, version: u32) {
        let active = self.member.conditions().version;
        assert!(version >= active, "version {active} is active, and cannot go back to {version}");
        self.member.change_conditions(|conditions| conditions.version = version);
        self.deploy(version);
    }

    /// Runs the actor as a binary of this version does before the group has activated it. For example, a field
    /// that the new type lacks stays stored, because a rollback needs it.
    pub fn deploy(&mut self, version: u32) {
        self.member
            .change_conditions(|conditions| conditions.deployed = version.max(conditions.version));
    }

    /// Replaces the default limits. Only those on a single actor or message apply.
    ///
    /// # Panics
    /// If a group would refuse the limits.
    #[track_caller]
    pub fn set_limits(&mut self, limits: ActorLimits) {
        expect(limits.check());
        self.member.change_conditions(|conditions| conditions.limits = limits);
    }

    /// Returns the time that the handler sees.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_nanos(self.member.conditions().now)
    }

    /// Sets the date without firing a timer, as an outage does. The next [`advance`](Self::advance) fires those
    /// that are overdue, even if it advances by zero.
    ///
    /// # Panics
    /// If the time goes back after the first message, which it never does in a group, or is before 1970.
    #[track_caller]
    pub fn set_time(&mut self, time: SystemTime) {
        let time =
            nanoseconds(time.duration_since(UNIX_EPOCH).expect("the time must not be before 1970"));
        let Conditions { now, has_begun, .. } = self.member.conditions();
        assert!(
            !has_begun || time >= now,
            "time cannot go back: set the date before the first message"
        );
        self.member.change_conditions(|conditions| conditions.now = time);
    }

    /// Lets time pass, and fires each timer at the time when it is due. A timer without a delay is due after
    /// one nanosecond.
    ///
    /// # Errors
    /// If the message of a timer fails. Time then stops there, and that round of the timer is used up.
    ///
    /// # Panics
    /// If more than 100 000 timers fire in one call, or the time would pass the year 2554.
    #[track_caller]
    pub fn advance(&mut self, time: Duration) -> Result<(), Failure> {
        let until = u64::try_from(u128::from(self.member.conditions().now) + time.as_nanos());
        let until = until.expect("the clock of a group ends in 2554: advance less");

        for _ in 0..=FIRINGS_MAX {
            let Some((due, actor)) = self.member.first_timer().filter(|(due, _)| *due <= until)
            else {
                self.member.catch_up(until);
                return Ok(());
            };

            self.member.catch_up(due);
            actor.fire_timer()?;
        }
        panic!(
            "more than {FIRINGS_MAX} timers have fired: check that none sets itself without a delay, or advance less"
        );
    }

    /// Handles a caller's message, and returns the reply.
    ///
    /// # Errors
    /// If the handler panics or exceeds a limit, or the message needs a later version.
    pub fn request(&mut self, message: A::Message) -> Result<A::Reply, Failure> {
        self.request_as(message)
    }

    /// Calls a method, and returns what it returns.
    ///
    /// # Errors
    /// As for [`request`](Self::request).
    pub fn invoke<M: ActorMethod<Actor = A>>(&mut self, method: M) -> Result<M::Reply, Failure> {
        self.request_as(method.into())
    }

    pub(super) fn request_as<R: serde::de::DeserializeOwned>(
        &mut self,
        message: A::Message,
    ) -> Result<R, Failure> {
        let bytes = self.encode_message(&message)?;
        let mut reply = Vec::new();
        self.member.run(&bytes, Source::Caller(Caller::Current, &mut reply), None, None)?;
        decode(&reply).map_err(|error| Failure::unencodable::<R>(error.why))
    }

    /// Handles a message from the actor of type `B` with the key `sender`, which
    /// [`cx.sender()`](super::ActorContext::sender) then returns.
    ///
    /// # Errors
    /// As for [`request`](Self::request).
    pub fn receive<B: Actor>(
        &mut self,
        sender: impl AsRef<str>,
        message: A::Message,
    ) -> Result<(), Failure> {
        check_active(A::introduced_in(&message).max(A::SINCE), self.member.conditions().version)?;
        let sender = ActorId::of::<B>(sender.as_ref());
        self.member.deliver(Some(&sender), &self.encode_message(&message)?)
    }

    /// Answers the oldest [request](super::ActorContext::ask) to the actor of type `B` with this key, and handles the
    /// message that follows it. [`take_sent`](Self::take_sent) shows the request.
    ///
    /// # Errors
    /// As for [`request`](Self::request).
    ///
    /// # Panics
    /// If that actor was not asked, or has answered already.
    #[track_caller]
    pub fn answer<B: Actor>(
        &mut self,
        key: impl AsRef<str>,
        reply: Result<B::Reply, Failure>,
    ) -> Result<(), Failure> {
        let from = ActorId::of::<B>(key.as_ref());
        let oldest = self
            .member
            .with_stored(|stored| stored.asked.extract_if(.., |(to, _)| *to == from).next());
        let Some((_, then)) = oldest else {
            panic!("no request to {from} waits for an answer");
        };

        let answer = AskHeader::Answer(reply.and_then(|reply| encoded_checked(&reply)));
        self.member.deliver(Some(&from), &answer.with(&then))
    }

    /// Returns the state, which is the default one if the actor does not [exist](Self::exists).
    ///
    /// # Panics
    /// If a value from [`set_state`](Self::set_state) cannot be decoded as an `A`.
    #[must_use]
    pub fn state(&self) -> A {
        let Some(record) = self.member.record() else { return A::default() };
        load(&ActorRecord::of(&record), self.member.conditions().version)
    }

    /// Returns false before the first message, and after the actor has deleted itself.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.member.record().is_some()
    }

    /// Returns the name and the due time of each timer, the earliest first.
    #[must_use]
    pub fn timers(&self) -> Vec<(String, SystemTime)> {
        let Some(record) = self.member.record() else { return Vec::new() };
        let timers = ActorRecord::of(&record).timers.into_iter();
        timers
            .map(|timer| (timer.name.into(), UNIX_EPOCH + Duration::from_nanos(timer.due)))
            .collect()
    }

    /// Removes and returns the messages that were sent to actors of type `B`, in order, with the receivers' keys.
    pub fn take_sent<B: Actor>(&mut self) -> Vec<(String, B::Message)> {
        self.member.with_stored(|stored| {
            let sent = stored.sent.extract_if(.., |(to, _)| to.type_name() == B::NAME);
            sent.map(|(to, message)| (to.key().into(), decoded(&message))).collect()
        })
    }

    /// Removes and returns the events that were published, in order.
    pub fn take_events(&mut self) -> Vec<A::Event>
    where
        A: Publish,
    {
        self.member
            .with_stored(|stored| stored.events.drain(..).map(|event| decoded(&event)).collect())
    }

    /// Returns the effects of type `E` that wait for a result, with their ids, the oldest first.
    #[must_use]
    pub fn effects<E: Effect<Actor = A>>(&self) -> Vec<(Position, E)> {
        self.member.with_stored(|stored| {
            let pending = stored.effects.iter().filter(|requested| requested.name == E::NAME);
            pending.map(|requested| (requested.id, decoded(&requested.effect))).collect()
        })
    }

    /// Returns whether the actor has [cancelled](super::ActorContext::cancel_effect) an effect that waits. As in a
    /// group, it still gets one outcome: [fail](Self::fail_effect) it, or finish it as an attempt in flight would.
    #[must_use]
    pub fn is_cancelled(&self, id: Position) -> bool {
        self.member
            .with_stored(|stored| stored.effect(id).is_some_and(|requested| requested.is_cancelled))
    }

    /// Returns the first attempt at an effect, to call its function with.
    ///
    /// # Panics
    /// If no effect with this id waits.
    #[must_use]
    #[track_caller]
    pub fn attempt(&self, id: Position) -> Attempt {
        self.waiting(id);
        Attempt::new::<A>(self.member.id.key(), id.to_string())
    }

    /// Ends an effect with this output, and handles its [message](Effect::into_message), if it has one.
    ///
    /// # Errors
    /// If that message cannot be made, is too large or needs a later version, and then the effect stays. Also if
    /// its handler fails, and then the effect has ended.
    ///
    /// # Panics
    /// If no effect of type `E` with this id waits.
    #[track_caller]
    pub fn finish_effect<E: Effect<Actor = A>>(
        &mut self,
        id: Position,
        output: E::Output,
    ) -> Result<(), Failure> {
        self.end_effect::<E>(id, Ok(output))
    }

    /// Like [`finish_effect`](Self::finish_effect), for an effect that is [given up](GaveUp). If it has no
    /// message for that and is not cancelled, it stays, because a group leaves it to an operator.
    ///
    /// # Errors
    /// As for [`finish_effect`](Self::finish_effect).
    ///
    /// # Panics
    /// If no effect of type `E` with this id waits.
    #[track_caller]
    pub fn fail_effect<E: Effect<Actor = A>>(
        &mut self,
        id: Position,
        reason: impl Into<String>,
    ) -> Result<(), Failure> {
        self.end_effect::<E>(id, Err(GaveUp::new(shortened(&reason.into()))))
    }

    #[track_caller]
    fn end_effect<E: Effect<Actor = A>>(
        &mut self,
        id: Position,
        result: Result<E::Output, GaveUp>,
    ) -> Result<(), Failure> {
        let Requested { name, effect, is_cancelled, .. } = self.waiting(id);
        assert!(name == E::NAME, "the effect {id} is a {name:?}, not a {:?}", E::NAME);
        let effect = decoded::<E>(&effect);
        let ends_silently = result.is_ok() || is_cancelled;

        let message = caught(|| effect.into_message(result)).map_err(|_| Failure::Panicked)?;
        let Some(message) = message else {
            if ends_silently {
                self.forget_effect(id);
            }
            return Ok(());
        };

        check_active(A::introduced_in(&message), self.member.conditions().version)?;
        let mut bytes = Vec::new();
        encode_checked(&message, &mut bytes)?;
        // A group allows as much, because the message often contains the effect.
        let bytes_max = self.member.conditions().limits.message_bytes_max.saturating_mul(2);
        at_most("message_bytes_max", bytes.len() as u64, bytes_max)?;

        self.forget_effect(id);
        self.member.deliver(None, &bytes)
    }

    #[track_caller]
    fn waiting(&self, id: Position) -> Requested {
        let Some(requested) = self.member.with_stored(|stored| stored.effect(id).cloned()) else {
            panic!("no effect with the id {id} waits: take the id from `effects`, and use it once");
        };
        requested
    }

    fn encode_message(&self, message: &A::Message) -> Result<Vec<u8>, Failure> {
        let mut bytes = Vec::new();
        encode_checked(message, &mut bytes)?;
        at_most(
            "message_bytes_max",
            bytes.len() as u64,
            self.member.conditions().limits.message_bytes_max,
        )?;
        Ok(bytes)
    }

    fn forget_effect(&self, id: Position) {
        self.member.with_stored(|stored| stored.effects.retain(|requested| requested.id != id));
    }
}

#[track_caller]
fn checked_id<A: Actor>(key: &str) -> ActorId {
    expect(check_key(key));
    ActorId::of::<A>(key)
}

#[track_caller]
fn expect(result: Result<(), Failure>) {
    if let Err(failure) = result {
        panic!("{failure}");
    }
}

fn decoded<T: DeserializeOwned>(value: &Encoded) -> T {
    value.decode().unwrap_or_else(|error| {
        panic!("another type than {} has the same `NAME`: {error}", type_name::<T>())
    })
}

impl<A> fmt::Debug for TestActor<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestActor").field("actor", &self.member.id).finish_non_exhaustive()
    }
}
