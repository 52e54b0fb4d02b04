//! Runs one actor in a unit test.

use super::{
    effects::Attempt,
    handler::{
        run::handle,
        types::{Call, Delivery, Source, check_active, load},
    },
    model::{
        Actor, ActorId, ActorLimits, ActorMethod, Effect, Encoded, Failure, GaveUp, Position,
        Publish,
        ask::AskHeader,
        caller::Caller,
        limits::{at_most, check_key, nanoseconds},
        outputs::{Fired, Output, Outputs},
        value::{decode, encode, encode_checked, encoded_checked},
    },
    state::{record::ActorRecord, resident::shortened, sagas::SagaTable, versions::Versions},
};
use crate::util::{caught, mix};
use serde::{Serialize, de::DeserializeOwned};
use smol_str::SmolStr;
use std::{
    any::type_name,
    collections::BTreeMap,
    fmt,
    marker::PhantomData,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use vsr_core::OpNumber;
use vsr_replica::internal::test_commit;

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
/// the actor itself.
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
pub struct TestActor<A> {
    pub(super) id: ActorId,
    record: Vec<u8>,
    now: u64,
    pub(super) version: u32,
    /// The version of the binary, which is higher than the active one during a deploy.
    pub(super) deployed: u32,
    limits: ActorLimits,
    /// Counts the messages, as the op number does in a group.
    op: u64,
    pub(super) sent: Vec<(ActorId, Encoded)>,
    /// The actors that were asked and have not answered, each with the message that follows.
    asked: Vec<(ActorId, Encoded)>,
    events: Vec<Encoded>,
    pub(super) effects: BTreeMap<Position, Requested>,
    actor: PhantomData<fn(A)>,
}

pub(super) struct Requested {
    pub(super) name: SmolStr,
    pub(super) effect: Encoded,
    pub(super) is_cancelled: bool,
}

impl<A: Actor> TestActor<A> {
    /// Creates an actor that has no state yet. The time is the start of 2030 in UTC, and the version is
    /// [`Actor::SINCE`].
    ///
    /// # Panics
    /// If the key is longer than [`KEY_BYTES_MAX`](super::KEY_BYTES_MAX).
    #[track_caller]
    pub fn new(key: impl AsRef<str>) -> Self {
        expect(check_key(key.as_ref()));
        let mut actor = Self {
            id: ActorId::of::<A>(key.as_ref()),
            record: Vec::new(),
            now: nanoseconds(START),
            version: A::SINCE,
            deployed: A::SINCE,
            limits: ActorLimits::default(),
            op: 0,
            sent: Vec::new(),
            asked: Vec::new(),
            events: Vec::new(),
            effects: BTreeMap::new(),
            actor: PhantomData,
        };
        actor.store(&ActorRecord::default());
        actor
    }

    /// Replaces the state, and keeps the timers. To test an upgrade, pass a value of the old type, and then
    /// [deploy](Self::deploy) and [activate](Self::set_version) the new version.
    ///
    /// # Panics
    /// If the state cannot be encoded.
    #[track_caller]
    pub fn set_state(&mut self, state: &impl Serialize) {
        let old = self.record.clone();
        let mut bytes = Vec::new();
        expect(encode(state, &mut bytes));

        let mut record =
            ActorRecord { version: self.version, state: &bytes, ..ActorRecord::of(&old) };
        record.set_writer(self.version);
        self.store(&record);
    }

    /// Sets the active [version](super::ActorContext::version). [`Actor::upgrade`] runs when the state is next
    /// loaded.
    ///
    /// # Panics
    /// If the version is lower than before, which it never is in a group.
    #[track_caller]
    pub fn set_version(&mut self, version: u32) {
        assert!(
            version >= self.version,
            "version {} is active, and cannot go back to {version}",
            self.version
        );
        self.version = version;
        self.deploy(version);
    }

    /// Runs the actor as a binary of this version does before the group has activated it. For example, a field
    /// that the new type lacks stays stored, because a rollback needs it.
    pub fn deploy(&mut self, version: u32) {
        self.deployed = version.max(self.version);
    }

    /// Replaces the default limits. Only those on a single actor or message apply.
    ///
    /// # Panics
    /// If a group would refuse the limits.
    #[track_caller]
    pub fn set_limits(&mut self, limits: ActorLimits) {
        expect(limits.check());
        self.limits = limits;
    }

    /// Returns the time that the handler sees.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_nanos(self.now)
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
        assert!(
            self.op == 0 || time >= self.now,
            "time cannot go back: set the date before the first message"
        );
        self.now = time;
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
        let until = u64::try_from(u128::from(self.now) + time.as_nanos());
        let until = until.expect("the clock of a group ends in 2554: advance less");

        for _ in 0..=FIRINGS_MAX {
            let old = self.record.clone();
            let mut record = ActorRecord::of(&old);
            let Some(due) = record.first_due().filter(|due| *due <= until) else {
                self.now = until;
                return Ok(());
            };

            self.now = self.now.max(due);
            let (timer, missed) = record.take_timer(self.now);
            self.store(&record);

            let fired = Fired { due, missed, repeats: timer.period > 0 };
            self.run(&timer.message, Source::Stored(record.writer_of(&timer)), None, Some(fired))?;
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
        self.run(&bytes, Source::Caller(Caller::Current, &mut reply), None, None)?;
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
        check_active(A::introduced_in(&message).max(A::SINCE), self.version)?;
        let sender = ActorId::of::<B>(sender.as_ref());
        self.deliver(Some(&sender), &self.encode_message(&message)?)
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
        let Some((_, then)) = self.asked.extract_if(.., |(to, _)| *to == from).next() else {
            panic!("no request to {from} waits for an answer");
        };

        let answer = AskHeader::Answer(reply.and_then(|reply| encoded_checked(&reply)));
        self.deliver(Some(&from), &answer.with(&then))
    }

    pub(super) fn deliver(
        &mut self,
        sender: Option<&ActorId>,
        message: &[u8],
    ) -> Result<(), Failure> {
        self.run(message, Source::Stored(self.deployed), sender, None)
    }

    /// Returns the state, which is the default one if the actor does not [exist](Self::exists).
    ///
    /// # Panics
    /// If a value from [`set_state`](Self::set_state) cannot be decoded as an `A`.
    #[must_use]
    pub fn state(&self) -> A {
        let record = ActorRecord::of(&self.record);
        if record.exists() { load(&record, self.version) } else { A::default() }
    }

    /// Returns false before the first message, and after the actor has deleted itself.
    #[must_use]
    pub fn exists(&self) -> bool {
        ActorRecord::of(&self.record).exists()
    }

    /// Returns the name and the due time of each timer, the earliest first.
    #[must_use]
    pub fn timers(&self) -> Vec<(String, SystemTime)> {
        let timers = ActorRecord::of(&self.record).timers.into_iter();
        timers
            .map(|timer| (timer.name.into(), UNIX_EPOCH + Duration::from_nanos(timer.due)))
            .collect()
    }

    /// Removes and returns the messages that were sent to actors of type `B`, in order, with the receivers' keys.
    pub fn take_sent<B: Actor>(&mut self) -> Vec<(String, B::Message)> {
        let sent = self.sent.extract_if(.., |(to, _)| to.type_name() == B::NAME);
        sent.map(|(to, message)| (to.key().into(), decoded(&message))).collect()
    }

    /// Removes and returns the events that were published, in order.
    pub fn take_events(&mut self) -> Vec<A::Event>
    where
        A: Publish,
    {
        self.events.drain(..).map(|event| decoded(&event)).collect()
    }

    /// Returns the effects of type `E` that wait for a result, with their ids, the oldest first.
    #[must_use]
    pub fn effects<E: Effect<Actor = A>>(&self) -> Vec<(Position, E)> {
        let pending = self.effects.iter().filter(|(_, requested)| requested.name == E::NAME);
        pending.map(|(id, requested)| (*id, decoded(&requested.effect))).collect()
    }

    /// Returns whether the actor has [cancelled](super::ActorContext::cancel_effect) an effect that waits. As in a
    /// group, it still gets one outcome: [fail](Self::fail_effect) it, or finish it as an attempt in flight would.
    #[must_use]
    pub fn is_cancelled(&self, id: Position) -> bool {
        self.effects.get(&id).is_some_and(|requested| requested.is_cancelled)
    }

    /// Returns the first attempt at an effect, to call its function with.
    ///
    /// # Panics
    /// If no effect with this id waits.
    #[must_use]
    #[track_caller]
    pub fn attempt(&self, id: Position) -> Attempt {
        self.waiting(id);
        Attempt::new::<A>(self.id.key(), id.to_string())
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
        let Requested { name, effect, is_cancelled } = self.waiting(id);
        assert!(*name == E::NAME, "the effect {id} is a {name:?}, not a {:?}", E::NAME);
        let effect = decoded::<E>(effect);
        let ends_silently = result.is_ok() || *is_cancelled;

        let message = caught(|| effect.into_message(result)).map_err(|_| Failure::Panicked)?;
        let Some(message) = message else {
            if ends_silently {
                self.effects.remove(&id);
            }
            return Ok(());
        };

        check_active(A::introduced_in(&message), self.version)?;
        let mut bytes = Vec::new();
        encode_checked(&message, &mut bytes)?;
        // A group allows as much, because the message often contains the effect.
        let bytes_max = self.limits.message_bytes_max.saturating_mul(2);
        at_most("message_bytes_max", bytes.len() as u64, bytes_max)?;

        self.effects.remove(&id);
        self.deliver(None, &bytes)
    }

    #[track_caller]
    fn waiting(&self, id: Position) -> &Requested {
        let Some(requested) = self.effects.get(&id) else {
            panic!("no effect with the id {id} waits: take the id from `effects`, and use it once");
        };
        requested
    }

    fn encode_message(&self, message: &A::Message) -> Result<Vec<u8>, Failure> {
        let mut bytes = Vec::new();
        encode_checked(message, &mut bytes)?;
        at_most("message_bytes_max", bytes.len() as u64, self.limits.message_bytes_max)?;
        Ok(bytes)
    }

    fn run(
        &mut self,
        message: &[u8],
        source: Source<'_>,
        sender: Option<&ActorId>,
        timer: Option<Fired>,
    ) -> Result<(), Failure> {
        self.op += 1;
        let version = self.version;
        let seed = mix(self.id.stable_hash() ^ mix(self.op));
        let commit = test_commit(OpNumber(self.op), self.now, seed, version);
        let position = Position { op: self.op, index: 0, era: self.id.stable_hash() };

        let old = self.record.clone();
        let mut outputs = Outputs::default();
        let mut record = ActorRecord::of(&old);
        let call = Call {
            commit: &commit,
            actor: &self.id,
            sender,
            limits: &self.limits,
            find: None,
            seed: seed.into(),
            writer: Some(self.deployed),
            has_format_6: true,
            sagas: Some(&SagaTable::default()),
            are_turns_held: false,
            position,
            timer,
            outputs: &mut outputs,
        };
        let versions = Versions { binary: self.deployed, active: version, ..Versions::default() };
        handle::<A>(call, &mut record, Delivery { message, versions, source, indexes: &[] })
            .map_err(|failed| failed.failure)?;

        let record = if outputs.deletes {
            ActorRecord::default()
        } else {
            ActorRecord { version, state: &outputs.bytes, ..record }
        };
        self.store(&record);
        self.keep_outputs(outputs, position);
        Ok(())
    }

    /// Keeps a handler's messages, events and effects for the test. Its timers are in the record.
    fn keep_outputs(&mut self, outputs: Outputs, mut position: Position) {
        for output in outputs.list {
            position.index += u32::from(matches!(output, Output::Effect(..) | Output::Event(_)));
            match output {
                Output::Send(to, message) => {
                    if let Some(AskHeader::Ask(then)) = AskHeader::split(&message).0 {
                        self.asked.push((to.clone(), then));
                    }
                    self.sent.push((to, message));
                }
                Output::Event(event) => self.events.push(event),
                Output::Effect(name, effect) => {
                    self.effects.insert(position, Requested { name, effect, is_cancelled: false });
                }
                Output::CancelEffect(id) => {
                    if let Some(requested) = self.effects.get_mut(&id) {
                        requested.is_cancelled = true;
                    }
                }
                Output::SetTimer { .. } | Output::CancelTimer(_) | Output::WithdrawEffect(_) => {}
            }
        }
    }

    fn store(&mut self, record: &ActorRecord<'_>) {
        record.write(&mut self.record);
    }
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
        f.debug_struct("TestActor").field("actor", &self.id).finish_non_exhaustive()
    }
}
