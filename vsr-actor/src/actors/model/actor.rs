//! The traits that an application implements.

use super::{Encoded, MigrationRules, error::Failure};
use crate::{
    PayloadError,
    actors::handler::{context::ActorContext, declared::Reads},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use smol_str::SmolStr;
use std::{fmt, ops::RangeInclusive};

/// A small replicated object that is addressed by a key. [`#[actor]`](macro@crate::actor) implements this trait from
/// plain methods.
///
/// An actor starts as `Default::default()` when it receives its first message. It is stored in encoded form,
/// with field names, and each message decodes and encodes it. Fields with `#[serde(skip)]` therefore do not
/// outlive a message. Each message also decodes the new state once more, to check that it can be
/// read back.
///
/// Change behaviour freely. Raise the version when stored types change. Touch the outside world only through
/// [effects](Effect).
///
/// # Changing a type
/// Raise the version of [`Actors`](crate::actors::Actors), and give a new field `#[serde(default)]`. A rollback is
/// possible until that version is active. A binary that finds a stored field which it does not know fails the
/// message instead of dropping the value, so set a new field only once [`ActorContext::version`] allows it.
/// A binary with a higher version that cannot decode a stored actor, timer or queued message stops at its
/// start, and changes nothing.
///
/// ```
/// use std::ops::RangeInclusive;
/// use vsr_actor::actors::prelude::*;
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Account {
///     cents: u64,
///     #[serde(default)]
///     highest: u64, // since version 2
/// }
///
/// #[derive(Serialize, Deserialize)]
/// enum Message { Deposit(u64), Close }
///
/// impl Actor for Account {
///     const NAME: &str = "account";
///     const SINCE: u32 = 1;
///     type Message = Message;
///     type Reply = ();
///
///     fn introduced_in(message: &Message) -> u32 {
///         if matches!(message, Message::Close) { 2 } else { 1 }
///     }
///
///     fn upgrade(&mut self, versions: RangeInclusive<u32>) {
///         if versions.contains(&2) {
///             self.highest = self.cents;
///         }
///     }
///
///     fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) {
///         match message {
///             Message::Deposit(cents) => self.cents = self.cents.checked_add(cents).expect("too much money"),
///             Message::Close => cx.delete(),
///         }
///         if cx.version() >= 2 {
///             self.highest = self.highest.max(self.cents);
///         }
///     }
/// }
///
/// type Bank = Actors<Account, 2>;
/// # Bank::default();
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an actor type",
    note = "implement `Actor` for the type that holds the actor's state, not for its messages"
)]
pub trait Actor: Default + Serialize + DeserializeOwned + Send + 'static {
    /// The name under which actors of this type are stored. It must be unique in a group, and never change.
    const NAME: &'static str;

    /// The version that introduced this type. Messages to it are refused until that version is active.
    const SINCE: u32 = 0;

    /// Which fields a new version may drop, and which versions it may skip.
    const MIGRATION: MigrationRules = MigrationRules::LENIENT;

    #[doc(hidden)]
    const IS_WORKFLOW: bool = false;

    #[doc(hidden)]
    const WORKFLOW_RETENTION: Option<crate::actors::model::workflow::Retention> = None;

    /// Replaces the test for whether a call with an idempotency key repeats another.
    #[doc(hidden)]
    const COMPARE_MESSAGES: Option<crate::actors::model::actor::Compare> = None;

    /// The messages that the actor receives from callers, other actors, timers and effects.
    type Message: Serialize + DeserializeOwned + Send + 'static;

    /// The reply to a caller, or to an actor that [asks](ActorContext::ask). Any other reply is dropped.
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    /// Handles one message. It runs only at the primary, and need not be deterministic. After a failover it
    /// may run again, and only one run counts. All other messages wait while it runs, for at most
    /// [`handler_timeout`](crate::Config::handler_timeout).
    ///
    /// The actor's changes and everything emitted through `cx` are committed together, whatever the reply is.
    /// If the handler panics or exceeds a limit, all of it is dropped. A caller then receives a
    /// [`Failure`](crate::actors::Failure), and any other message becomes a [`DeadLetter`](crate::actors::DeadLetter).
    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Self::Message)
    -> Self::Reply;

    /// Returns the version that introduced `message`. It is refused until that version is active.
    fn introduced_in(message: &Self::Message) -> u32 {
        let _ = message;
        0
    }

    /// Migrates an actor that was stored under an earlier version: in the background once a version is active,
    /// or before that when it handles a message or is read. It may run several times, also on trial before that, and one result is stored.
    /// `versions` are all the versions that were activated since.
    fn upgrade(&mut self, versions: RangeInclusive<u32>) {
        let _ = versions;
    }

    /// Declares the type's [indexes and queries](crate::actors::reads). Any deploy may change them, without a new version.
    fn reads() -> Reads<Self> {
        Reads::new()
    }

    /// Whether the indexes list this actor.
    #[doc(hidden)]
    const IS_INDEXED: fn(&Self) -> bool = |_| true;

    #[doc(hidden)]
    fn visit_reply_type(_message: &Self::Message, visitor: &mut impl VisitReply) {
        visitor.visit::<Self::Reply>();
    }

    /// Decodes a value of a workflow, if its Rust type is known.
    #[doc(hidden)]
    fn __visit_workflow_value(_: WorkflowValue, _stored: &Encoded, _: &mut impl VisitValue) {}
}

/// The values of a workflow that have a type of the application.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub enum WorkflowValue {
    Input,
    State,
    Output,
}

/// Code that takes a decoded value of any type.
#[doc(hidden)]
pub trait VisitValue {
    fn visit<T: Serialize + DeserializeOwned>(&mut self, value: Result<T, PayloadError>);
}

/// Code that needs the Rust type of the reply to one message, such as the server's for JSON.
#[doc(hidden)]
pub trait VisitReply {
    fn visit<R: Serialize + DeserializeOwned + Send + 'static>(&mut self);
}

/// An actor that [publishes](ActorContext::publish) events for [watchers](crate::actors::Watch).
pub trait Publish: Actor {
    /// The type of its events.
    type Event: Serialize + DeserializeOwned + Send + 'static;
}

/// Work outside the group that an actor [requests](ActorContext::effect), such as a payment or a webhook.
///
/// It is stored until its result is committed, and [`Effects`](crate::actors::Effects) runs it at least once.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an effect",
    note = "implement `Effect` for it; an effect function takes the effect by value, as its first argument"
)]
pub trait Effect: Serialize + DeserializeOwned + Send + 'static {
    /// The name under which the effect is stored. It must be unique for its actor type, and never change.
    const NAME: &'static str;

    /// The actor type that requests this effect.
    type Actor: Actor;

    /// The result of a successful run.
    type Output: Send + 'static;

    /// Names the customer for whom the effect is done. By default, each actor counts as one
    /// customer.
    ///
    /// Customers take turns at the [concurrency](crate::actors::EffectConfig::concurrency) of this
    /// type, so one whose attempts hang does not hold up the others. An eighth of the concurrency,
    /// rounded down, is reserved for customers that have no attempt in flight. With the default of
    /// 64, one customer thus gets at most 56 places. A named customer always leaves one place free,
    /// unless the concurrency is 1.
    ///
    /// All customers still share the [limit on pending
    /// effects](crate::actors::ActorLimits::effects_max).
    fn fairness_key(&self) -> Option<String> {
        None
    }

    /// Returns the message that tells the actor the result. The actor receives at most one per effect.
    ///
    /// The default returns `None`. An effect that was given up and has no message for that stays in the
    /// state as [failed](crate::actors::EffectStatus::Failed), until an operator retries or discards it.
    ///
    /// If the message is a transaction that returns `Err`, it becomes a [dead
    /// letter](crate::actors::DeadLetter). The `Err` of a `#[message]` is only counted and logged.
    ///
    /// # A method whose version is not active
    ///
    /// If this returns such a method, the effect ends, and the group stores the message as a
    /// pending effect named `(early-result)`. The actor receives it after the activation. After a
    /// rollback, the message waits until that version is deployed again, so keep the method in that
    /// release.
    ///
    /// Beyond [`effects_max`](crate::actors::ActorLimits::effects_max) such messages, results wait
    /// in the primary's memory, and occupy the places of their attempts.
    fn into_message(
        self,
        result: Result<Self::Output, GaveUp>,
    ) -> Option<<Self::Actor as Actor>::Message> {
        let _ = result;
        None
    }
}

/// An effect will not be tried again. An earlier attempt may still have reached its receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("the effect was given up: {reason}")]
#[non_exhaustive]
pub struct GaveUp {
    /// The error of the last attempt, or a note that an operator has discarded the effect.
    pub reason: String,
}

impl GaveUp {
    /// Creates one for a test of [`Effect::into_message`].
    pub fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into() }
    }
}

/// The type and key of an actor.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ActorId {
    // The key comes first, because timers that are due together fire in the order of their keys.
    pub(in crate::actors) key: SmolStr,
    #[serde(rename = "type")]
    pub(in crate::actors) type_name: SmolStr,
}

impl ActorId {
    pub(in crate::actors) fn of<A: Actor>(key: &str) -> Self {
        Self { key: key.into(), type_name: SmolStr::new_static(A::NAME) }
    }

    /// Returns the actor's key.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the [name](Actor::NAME) of the actor's type.
    #[must_use]
    pub fn type_name(&self) -> &str {
        &self.type_name
    }

    /// Returns a hash that is the same in every process and release.
    pub(in crate::actors) fn stable_hash(&self) -> u64 {
        vsr_core::checksum(self.key.as_bytes())
            ^ vsr_core::checksum(self.type_name.as_bytes()).rotate_left(7)
    }
}

impl fmt::Display for ActorId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.type_name, self.key)
    }
}

/// Returns the fingerprint of a message, and whether it repeats the one with the given fingerprint.
pub(in crate::actors) type Compare = fn(&[u8], Option<u64>) -> Result<(u64, bool), Failure>;
