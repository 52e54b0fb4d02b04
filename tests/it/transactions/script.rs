//! The scripts that both the real actors and the model follow, and the ways in which one can end.

use crate::payouts::Payout;
use vsr_actor::actors::{Failure, Position};
use vsr_test_support::Random;

/// The key of a [`Cell`](crate::actors::Cell).
pub(crate) type Key = &'static str;

/// The index of a script among those of its history.
pub(crate) type ScriptId = usize;

/// What one handler does. It keeps a hash of all that it has seen, which becomes its reply.
#[derive(Debug)]
pub(crate) struct Script {
    /// Otherwise it is a `#[message]`, which cannot use other actors.
    pub(crate) is_transaction: bool,
    pub(crate) steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// Replaces the actor's value with the hash.
    Store,
    /// Sets how many bytes the actor has beside its value.
    Pad(usize),
    Delete,
    /// Publishes the hash with this many more bytes.
    Publish(usize),
    Send(Key, ScriptId),
    Ask {
        to: Key,
        question: ScriptId,
        then: ScriptId,
    },
    SetTimer {
        name: &'static str,
        millis: u64,
        script: ScriptId,
    },
    CancelTimer(&'static str),
    /// Requests an effect whose result runs this script.
    Effect(ScriptId),
    QueueStart(Payout),

    /// Invokes another actor, and passes its `Err` on.
    Invoke(Key, ScriptId),
    /// Invokes another actor, and continues after its `Err`.
    Try(Key, ScriptId),
    /// Calls a transaction of this actor as a plain method, and continues after its `Err`.
    TryDirectly(ScriptId),
    /// Like `Try`, inside `catch_unwind`.
    CatchUnwind(Key, ScriptId),
    Read(Key),
    Exists(Key),
    /// Starts a payout as a part of the transaction, and continues if its key is taken.
    TryStart(Payout),
    /// Invokes an actor of another type.
    Count,

    Refuse,
    Panic,
    /// Blocks its thread, but only the first time. The repeat then shows whether the guard has recognised it.
    Hang,
    /// Takes a small part of the timeout.
    Nap,
    /// Invokes a script that naps, until the timeout has passed.
    Dawdle(Key, ScriptId),
}

/// The hash of a handler, or the text of its refusal.
pub(crate) type Reply = Result<u64, String>;

pub(crate) type Outcome = Result<Reply, Fault>;

/// The part of a [`Failure`] that the rules prescribe.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Fault {
    Panicked,
    NotApplicable,
    TooLarge(String),
    TimedOut,
    Paused,
    Overloaded(String),
    Other(String),
}

impl From<Failure> for Fault {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Panicked => Self::Panicked,
            Failure::NotApplicable { .. } => Self::NotApplicable,
            Failure::TooLarge { limit, .. } => Self::TooLarge(limit),
            Failure::TimedOut { .. } => Self::TimedOut,
            Failure::Paused { .. } => Self::Paused,
            Failure::Overloaded { limit } => Self::Overloaded(limit),
            other => Self::Other(other.to_string()),
        }
    }
}

/// A hash of all that a handler has seen, in order.
#[derive(Clone, Copy)]
pub(crate) struct Seen(pub(crate) u64);

impl Seen {
    pub(crate) fn at_start(
        script: ScriptId,
        value: u64,
        sender: Option<&str>,
        answer: Option<&Outcome>,
    ) -> Self {
        let mut seen = Self(value);
        seen.add((script, sender, answer));
        seen
    }

    pub(crate) fn add(&mut self, value: impl std::fmt::Debug) {
        let checksum = vsr_core::checksum(format!("{value:?}").as_bytes());
        self.0 = Random(self.0 ^ checksum).below(u64::MAX);
    }

    pub(crate) fn refusal(self) -> String {
        format!("refusal {:016x}", self.0)
    }
}

/// A [`Position`] without its era.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) op: u64,
    pub(crate) index: u64,
}

impl Place {
    /// Reads the text of a position, of an effect's key or of a feed's cursor.
    pub(crate) fn parse(text: &str) -> Self {
        let mut numbers = text.split(['-', '.']).skip(1);
        let mut next =
            || numbers.next().map_or(0, |number| number.parse().expect("it is a number"));
        Self { op: next(), index: next() }
    }
}

impl From<Position> for Place {
    fn from(position: Position) -> Self {
        Self::parse(&position.to_string())
    }
}
