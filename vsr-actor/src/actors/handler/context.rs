//! What a handler can see and emit.

use super::{
    format_1::encoding::encode_output,
    types::{Call, check_active, decode_message},
};
use crate::actors::model::{
    Actor, ActorId, ActorMethod, Effect, Encoded, Failure, Position, Publish,
    ask::AskHeader,
    limits::{at_most, check_key, nanoseconds},
    losses::decode_written,
    outputs::Output,
    returned::NoReply,
    summary::Summary,
    value::{decode, encode_checked, mark_message},
};
use serde::{Serialize, de::DeserializeOwned};
use smol_str::SmolStr;
use std::{
    cell::OnceCell,
    fmt,
    marker::PhantomData,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The context of one message. Everything emitted through it is committed together with the actor's changes.
///
/// The methods return no errors. A value that exceeds a [limit](crate::actors::ActorLimits) or cannot be encoded fails the
/// whole message once the handler has returned.
///
/// ```
/// use std::time::Duration;
/// use vsr_actor::actors::{ActorId, prelude::*};
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Player;
///
/// #[derive(Serialize, Deserialize)]
/// enum Message { Serve { to: String }, Ball, GiveUp }
///
/// impl Actor for Player {
///     const NAME: &str = "player";
///     type Message = Message;
///     type Reply = ();
///
///     fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) {
///         match message {
///             Message::Serve { to } => {
///                 cx.send::<Player>(&to, Message::Ball);
///                 cx.set_timer("patience", Duration::from_secs(60), Message::GiveUp);
///                 cx.set_timer_at("dusk", cx.now() + Duration::from_secs(3600), Message::GiveUp);
///             }
///             Message::Ball => {
///                 cx.cancel_timer("patience");
///                 let sender: Option<&ActorId> = cx.sender();
///                 if let Some(other) = sender
///                     && other.type_name() == Player::NAME
///                     && other.key() != cx.key()
///                     && cx.random() % 10 > 0
///                 {
///                     cx.send::<Player>(other.key(), Message::Ball);
///                 }
///             }
///             Message::GiveUp => cx.delete(),
///         }
///     }
/// }
/// ```
pub struct ActorContext<'a, A> {
    pub(in crate::actors) call: Call<'a>,
    /// Whether the message is that of a caller.
    pub(in crate::actors) is_request: bool,
    /// The outcome of the request that the message follows.
    pub(in crate::actors) answer: Option<Result<Encoded, Failure>>,
    /// The version that wrote the reply.
    pub(in crate::actors) answered_by: u32,
    /// Why this binary cannot read the reply.
    pub(in crate::actors) unread_reply: OnceCell<Failure>,
    pub(in crate::actors) missed_rounds: u64,
    /// How often `handle_commit` was called with this context, if the actor has transactions.
    pub(super) dispatches: u64,
    actor: PhantomData<fn(A)>,
}

impl<'a, A: Actor> ActorContext<'a, A> {
    pub(in crate::actors) fn new(call: Call<'a>) -> Self {
        Self {
            missed_rounds: call.timer.map_or(0, |fired| fired.missed),
            call,
            is_request: false,
            answer: None,
            answered_by: 0,
            unread_reply: OnceCell::new(),
            dispatches: 0,
            actor: PhantomData,
        }
    }

    /// Returns this actor's key.
    #[must_use]
    pub fn key(&self) -> &'a str {
        self.call.actor.key()
    }

    /// Returns the actor that sent or invoked the message, or `None` if it came from a caller, a timer or an effect.
    #[must_use]
    pub fn sender(&self) -> Option<&'a ActorId> {
        self.call.sender
    }

    /// Returns the [replicated time](crate::Commit::timestamp), which timers follow and which never goes back.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_nanos(self.call.commit.timestamp)
    }

    /// Returns the active version of the group's [`Actors`](crate::actors::Actors).
    #[must_use]
    pub fn version(&self) -> u32 {
        self.call.commit.version
    }

    /// Returns the next random number. Unlike other sources, it lets a seed of the simulation repeat its run.
    /// It is predictable, so do not use it for secrets.
    #[must_use]
    pub fn random(&self) -> u64 {
        self.call.random()
    }

    /// Sends a message to another actor, or to this one.
    ///
    /// It is delivered exactly once, after all earlier messages from this actor to the same receiver. Other
    /// requests may be handled in between. The receiver's reply is dropped. To get it, use a [transaction](crate::actors::Transaction).
    pub fn send<B: Actor>(&mut self, key: impl AsRef<str>, message: B::Message) {
        self.call.emit(|call| {
            check_key(key.as_ref())?;
            Ok(Output::Send(ActorId::of::<B>(key.as_ref()), call.encode_message::<B>(&message)?))
        });
    }

    /// Like [`send`](Self::send), for a method. It compiles only if the method returns nothing, so no refusal is lost.
    pub fn tell<M: ActorMethod<Reply: NoReply>>(&mut self, key: impl AsRef<str>, method: M) {
        self.send::<M::Actor>(key, method.into());
    }

    /// Like [`send`](Self::send). Once the message was handled or has failed, this actor receives `then`, with the
    /// outcome in [`reply`](Self::reply). It handles other messages meanwhile, so two actors can ask each other.
    ///
    /// Use it for a workflow or a hand-written actor, which
    /// [`Transaction::invoke`](crate::actors::Transaction::invoke) cannot reach. If you ask a
    /// method, read its reply with [`reply_to`](Self::reply_to).
    ///
    /// This actor receives `then` exactly once. But the three handlers commit separately, and other
    /// messages can change or delete this actor in between.
    ///
    /// If the receiver's handler fails, this actor gets the failure, and there is no dead letter.
    /// If the handler of `then` fails, its dead letter keeps the reply, so a retry does not ask
    /// again.
    ///
    /// `message_bytes_max` limits a reply.
    ///
    /// ```
    /// use vsr_actor::actors::{doc_example::{self, Account}, prelude::*};
    ///
    /// #[derive(Default, Serialize, Deserialize)]
    /// struct Gift { balance: Option<u64> }
    ///
    /// #[derive(Serialize, Deserialize)]
    /// enum Message { Give, Given }
    ///
    /// impl Actor for Gift {
    ///     const NAME: &str = "gift";
    ///     type Message = Message;
    ///     type Reply = ();
    ///
    ///     fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) {
    ///         match message {
    ///             Message::Give => cx.ask::<Account>("ada", doc_example::Message::Deposit(5), Message::Given),
    ///             Message::Given => self.balance = cx.reply::<Account>().and_then(Result::ok),
    ///         }
    ///     }
    /// }
    /// ```
    pub fn ask<B: Actor>(&mut self, key: impl AsRef<str>, message: B::Message, then: A::Message) {
        self.call.emit(|call| {
            call.writer.ok_or_else(|| Failure::needs_format_2("asking another actor"))?;
            check_key(key.as_ref())?;

            let ask = AskHeader::Ask(call.encode_message::<A>(&then)?);
            let message = call.encode_message::<B>(&message)?;
            Ok(Output::Send(ActorId::of::<B>(key.as_ref()), ask.with(&message)))
        });
    }

    /// Returns the outcome of the [request](Self::ask) that this message follows, or `None` unless there was one to a
    /// `B`. The [sender](Self::sender) is the actor that was asked.
    ///
    /// A failure means that the other actor has changed nothing. If a deploy has made its reply unreadable, this whole
    /// message fails instead, and becomes a dead letter.
    #[must_use]
    pub fn reply<B: Actor>(&self) -> Option<Result<B::Reply, Failure>> {
        self.reply_from::<B, _>()
    }

    /// Like [`reply`](Self::reply), as the reply to the method `M`.
    ///
    /// A reply does not name its method. So give each method that you ask its own `then`, which reads that reply.
    #[must_use]
    pub fn reply_to<M: ActorMethod>(&self) -> Option<Result<M::Reply, Failure>> {
        self.reply_from::<M::Actor, _>()
    }

    fn reply_from<B: Actor, R: Serialize + DeserializeOwned>(&self) -> Option<Result<R, Failure>> {
        if self.sender()?.type_name != B::NAME {
            return None;
        }

        let answer = self.answer.clone()?;
        let binary = self.call.writer.unwrap_or_default();
        Some(answer.and_then(|reply| {
            match decode_written(&reply, self.answered_by, binary, B::MIGRATION) {
                Ok((reply, _)) => Ok(reply),
                Err(failure) => Err(self.unread_reply.get_or_init(|| failure).clone()),
            }
        }))
    }

    /// Sends `message` to this actor after `delay`. Replaces the actor's timer with the same name.
    ///
    /// A timer fires exactly once and never early, unless it is replaced or cancelled, or its actor
    /// is deleted. If it becomes due while the group is down, it fires when the group is back, and
    /// a call may overtake it. Overdue timers fire in the order of their times, then of their actor
    /// keys, then of their names.
    ///
    /// The handler's reply is dropped. But a transaction's `Err` becomes a [dead
    /// letter](crate::actors::DeadLetter), and that of a `#[message]` is counted and logged.
    pub fn set_timer(&mut self, name: impl AsRef<str>, delay: Duration, message: A::Message) {
        // A timer that was due now could fire again in the tick that set it, and starve the others.
        let due = self.call.commit.timestamp.saturating_add(nanoseconds(delay).max(1));
        self.add_timer(name.as_ref(), due, 0, &message);
    }

    /// Like [`set_timer`](Self::set_timer), at a point in [replicated time](Self::now). Timers for past times
    /// are due immediately, and fire in the order of those times.
    pub fn set_timer_at(&mut self, name: impl AsRef<str>, time: SystemTime, message: A::Message) {
        let earliest =
            if self.call.format.logs_results() { 0 } else { self.call.commit.timestamp + 1 };
        self.add_timer(name.as_ref(), timestamp(time).max(earliest), 0, &message);
    }

    /// Sends `message` to this actor once in every `period`, for the first time after one period. Replaces the
    /// actor's timer with the same name, and [`cancel_timer`](Self::cancel_timer) ends it.
    ///
    /// The rounds do not drift: a late one does not delay the next. If several have passed, as after an outage,
    /// the timer fires once, and [`missed_rounds`](Self::missed_rounds) counts the others. A round whose handler
    /// fails becomes a dead letter, which keeps that count, and the timer continues.
    ///
    /// ```
    /// # use std::time::{Duration, SystemTime};
    /// # use vsr_actor::actors::prelude::*;
    /// # #[derive(Default, Serialize, Deserialize)]
    /// # struct Subscription { days: u64 }
    /// # #[derive(Serialize, Deserialize)]
    /// # enum Message { Start, StartAt(SystemTime), Bill }
    /// # const DAY: Duration = Duration::from_secs(86_400);
    /// # impl Actor for Subscription {
    /// #     const NAME: &str = "subscription";
    /// #     type Message = Message;
    /// #     type Reply = ();
    /// fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) {
    ///     match message {
    ///         Message::Start => cx.set_interval("bill", DAY, Message::Bill),
    ///         Message::StartAt(first) => cx.set_interval_at("bill", first, DAY, Message::Bill),
    ///         Message::Bill => self.days += 1 + cx.missed_rounds(),
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// # Panics
    /// If `period` is zero.
    pub fn set_interval(&mut self, name: impl AsRef<str>, period: Duration, message: A::Message) {
        let first = self.now() + Duration::from_nanos(nanoseconds(period));
        self.set_interval_at(name, first, period, message);
    }

    /// Like [`set_interval`](Self::set_interval), with the first round at the time `first`.
    ///
    /// # Panics
    /// If `period` is zero.
    pub fn set_interval_at(
        &mut self,
        name: impl AsRef<str>,
        first: SystemTime,
        period: Duration,
        message: A::Message,
    ) {
        assert!(
            !period.is_zero(),
            "the period of the timer {:?} is zero: give a positive one",
            name.as_ref()
        );
        self.add_timer(name.as_ref(), timestamp(first), nanoseconds(period), &message);
    }

    /// Returns how many rounds a [repeating timer](Self::set_interval) has skipped before this message. It is 0
    /// for any other message.
    #[must_use]
    pub fn missed_rounds(&self) -> u64 {
        self.missed_rounds
    }

    fn add_timer(&mut self, name: &str, due: u64, period: u64, message: &A::Message) {
        self.call.emit(|call| {
            check_key(name)?;
            let encoded = call.encode_message::<A>(message)?;
            let note = match call.writer {
                Some(writer) => writer.into(),
                None if period > 0 => return Err(Failure::needs_format_2("a repeating timer")),
                None => Summary::of(message)?.size,
            };
            Ok(Output::SetTimer { name: name.into(), due, period, note, message: encoded })
        });
    }

    /// Cancels this actor's timer with that name, if there is one.
    pub fn cancel_timer(&mut self, name: impl AsRef<str>) {
        self.call.emit(|_| Ok(Output::CancelTimer(name.as_ref().into())));
    }

    /// Requests an effect, which [`Effects`](crate::actors::Effects) runs after this message is committed.
    pub fn effect<E: Effect<Actor = A>>(&mut self, effect: E) {
        self.start_effect(effect);
    }

    /// Like [`effect`](Self::effect), and returns the effect's id. Its text is the [key](crate::actors::Attempt::key) that
    /// the receiver sees. Store it in the actor to [cancel](Self::cancel_effect) the effect later.
    pub fn start_effect<E: Effect<Actor = A>>(&mut self, effect: E) -> Position {
        let id = self.call.emit_numbered(|call| {
            Ok(Output::Effect(SmolStr::new_static(E::NAME), call.encode_value(&effect)?))
        });
        if self.call.format.records_customers()
            && let Some(key) = effect.fairness_key()
        {
            self.call.outputs.customers.push((id, vsr_core::checksum(key.as_bytes())));
        }
        id
    }

    /// Gives up an effect of this actor, unless it has ended. No further attempt starts.
    ///
    /// The actor still receives one outcome: the result of an attempt in flight if that succeeds, and otherwise
    /// [`GaveUp`](crate::actors::GaveUp).
    ///
    /// Unlike this method, an operator's `effects discard` also aborts the attempt in flight.
    ///
    /// ```
    /// use vsr_actor::actors::{doc_example::{Account, Mail}, prelude::*};
    ///
    /// fn replace_mail(cx: &mut ActorContext<Account>, pending: &mut Option<Position>, mail: Mail) {
    ///     if let Some(outdated) = pending.replace(cx.start_effect(mail)) {
    ///         cx.cancel_effect(outdated);
    ///     }
    /// }
    /// ```
    pub fn cancel_effect(&mut self, id: Position) {
        self.call.emit(|call| {
            call.writer.ok_or_else(|| Failure::needs_format_2("cancelling an effect"))?;
            Ok(Output::CancelEffect(id))
        });
    }

    /// Publishes an event to the [watchers](crate::actors::Watch) of this actor and of its type.
    pub fn publish(&mut self, event: A::Event)
    where
        A: Publish,
    {
        self.call.emit_numbered(|call| Ok(Output::Event(call.encode_value(&event)?)));
    }

    /// Deletes this actor and all its timers when the handler returns.
    ///
    /// Its messages, effects and events are still delivered. A later message, including the result of an
    /// effect, creates the actor again.
    pub fn delete(&mut self) {
        self.call.outputs.deletes = true;
    }
}

fn timestamp(time: SystemTime) -> u64 {
    nanoseconds(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

impl Call<'_> {
    pub(in crate::actors) fn random(&self) -> u64 {
        self.seed.set(self.seed.get().wrapping_add(0x9e37_79b9_7f4a_7c15));
        crate::util::mix(self.seed.get())
    }

    /// Adds an output. The first failure is kept, and fails the message once the handler returns.
    pub(in crate::actors) fn emit(
        &mut self,
        output: impl FnOnce(&mut Self) -> Result<Output, Failure>,
    ) {
        if self.outputs.failure.is_some() {
            return self.measure_excess(output);
        }

        let count = self.outputs.list.len() as u64 + 1;
        match at_most("outputs_max", count, self.limits.outputs_max).and_then(|()| output(self)) {
            Ok(output) => self.outputs.list.push(output),
            Err(failure) => self.outputs.failure = Some(failure),
        }
    }

    /// Raises the size in the kept failure to what a further output needs, so that a limit of that size is enough.
    #[cold]
    fn measure_excess(&mut self, output: impl FnOnce(&mut Self) -> Result<Output, Failure>) {
        // In format 1 every replica runs the handler, and an earlier release must get the same failure.
        if !self.format.logs_results() {
            return;
        }

        let mut failure = self.outputs.failure.take();
        if let Some(Failure::TooLarge { limit, size, .. }) = &mut failure {
            if limit == "outputs_max" {
                *size += 1;
            } else if let Err(Failure::TooLarge { limit: next, size: needed, .. }) = output(self)
                && next == *limit
            {
                *size = needed.max(*size);
            }
        }
        self.outputs.failure = failure;
    }

    /// Emits an effect or an event, and returns its position.
    pub(in crate::actors) fn emit_numbered(
        &mut self,
        output: impl FnOnce(&mut Self) -> Result<Output, Failure>,
    ) -> Position {
        self.emit(output);
        self.position.index = self.position.index.saturating_add(1);
        self.position
    }

    /// Checks that the receiver's type can decode a message under the active version.
    pub(in crate::actors) fn check_message(
        &self,
        to: &ActorId,
        message: &[u8],
    ) -> Result<(), Failure> {
        let Some(find) = self.find else { return Ok(()) };
        let receiver = find(&to.type_name)?;
        let decoded = (receiver.decode_message)(message)?;
        check_active(decoded.introduced_in, self.commit.version)
    }

    fn encode_value<T: Serialize + DeserializeOwned>(
        &mut self,
        value: &T,
    ) -> Result<Encoded, Failure> {
        self.encode(value, |bytes| {
            decode::<T>(bytes).map(drop).map_err(|error| Failure::unencodable::<T>(error.why))
        })
    }

    /// Checks the message against the type that the group has under the receiver's name, because that type
    /// will decode it.
    fn encode_message<B: Actor>(&mut self, message: &B::Message) -> Result<Encoded, Failure> {
        let decode = match self.find {
            Some(find) => find(B::NAME)?.decode_message,
            None => decode_message::<B>,
        };
        let active = self.commit.version;
        self.encode(message, |bytes| check_active(decode(bytes)?.introduced_in, active))
    }

    fn encode<T: Serialize + DeserializeOwned>(
        &mut self,
        value: &T,
        check: impl FnOnce(&[u8]) -> Result<(), Failure>,
    ) -> Result<Encoded, Failure> {
        if !self.format.logs_results() {
            return encode_output(self, value, check);
        }

        let bytes = &mut self.outputs.bytes;
        encode_checked(value, bytes)?;
        at_most("message_bytes_max", bytes.len() as u64, self.limits.message_bytes_max)?;
        if self.writer > Some(self.commit.version) {
            mark_message::<T>(bytes);
        }

        check(bytes)?;
        Ok(Encoded(bytes.as_slice().into()))
    }
}

impl<A> fmt::Debug for ActorContext<'_, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActorContext").field("actor", self.call.actor).finish_non_exhaustive()
    }
}
