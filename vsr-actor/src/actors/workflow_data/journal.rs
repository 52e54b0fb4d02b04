//! The entries of a journal. They are stored one after another in bincode, each behind its time in milliseconds since
//! the start. The order of the variants is part of the format.

use super::{
    error::WorkflowError,
    question::{Doubt, OperatorAnswer},
    state_change::{StateChange, StateDifference},
    terms::Terms,
};
use crate::actors::model::{ActorId, Encoded};
use bincode::error::DecodeError;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use smol_str::SmolStr;
use std::{fmt, iter};

/// The value is empty for an operation that has none.
pub(in crate::actors) type Outcome = Result<Encoded, WorkflowError>;

/// How `Err(_)` begins in MessagePack.
pub(in crate::actors) const ERR_PREFIX: &[u8] = b"\x81\xa3Err";

/// The nanoseconds of a millisecond.
pub(in crate::actors) const MILLISECOND: u64 = 1_000_000;

#[derive(Serialize, Deserialize)]
pub(in crate::actors) enum Entry {
    /// `time` is in milliseconds since the Unix epoch.
    Start {
        input: Encoded,
        version: u32,
        time: u64,
    },
    Issued(Label),
    /// The code no longer wants this operation. A timer ends with this entry, and a step or a child with `Done`.
    Stopped(u32),
    Done(u32, Outcome, Attempts),
    Signal(Encoded),
    Cancel,
    /// From here on, only undo actions and the end are issued.
    Full,
    // Only journals of format 2 have the rest.
    /// Precedes the start, and so marks the format. The keys of steps and the random numbers follow from it.
    Seed(u64),
    /// Precedes `Issued`, unless it has only defaults.
    Details(Details),
    /// Precedes `Done` for a step that may run only once, and for a tied call or one of an undo action that has
    /// changed nothing. In a saga, each call has one, and `false` means that it has changed something.
    Repeatable(u32, bool),
    /// A signal that counts as if it had come before the `Done` of this wait, on which the code has not acted yet.
    LateSignal(u32, Encoded),
    /// After the end, a signal that the code has never taken.
    UnreadSignal(Encoded),
    /// Precedes `Done` for a child that has failed after its commit. In a saga, for any that may have left work.
    ChildCommitted(u32),
    /// The name of an accepted update, and the state that it has left.
    Update(SmolStr, StateChange),
    /// The note of an operator who has dealt with a failed undo action by hand.
    Resolved(String),

    /// Precedes the start in format 3, with the number of its operation in the log.
    StartOp(u64),

    // Only sagas have the next six.
    /// Precedes all operations. It comes twice, unless release 0.1.5 has begun the saga, under which a deploy could change
    /// the input of a binding call or child.
    Saga,
    /// Precedes `Issued` for a step, a call or a child.
    Terms(Terms),
    /// This operation has a value, but was not done or was reversed, for this reason.
    Refusal(u32, String),
    /// The saga has aborted, and the operations that the journal does not have yet never begin.
    Withdrawn,
    Asked(Box<Doubt>),
    /// The operation that the question was about, and the answer.
    Answered(Option<u32>, Box<OperatorAnswer>),

    /// Takes the place of `Update` in format 4.
    UpdateDifference(SmolStr, StateDifference),
}

/// What a replay of format 2 compares beside the label.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct Details {
    /// The number from which the key of a step or the seed of a child is made.
    pub(in crate::actors) number: u64,
    /// The hash of a message, or of the input.
    pub(in crate::actors) hash: Option<u64>,
    /// How many the code has drawn so far.
    pub(in crate::actors) random_numbers: u64,
    pub(in crate::actors) input: Option<Encoded>,
}

/// What every replay compares.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct Label {
    /// Operations are numbered in the order in which the code creates them.
    pub(in crate::actors) id: u32,
    pub(in crate::actors) kind: Kind,
    /// The name of a step, or the type and the key of a receiver.
    pub(in crate::actors) name: SmolStr,
    pub(in crate::actors) is_undo: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::actors) enum Kind {
    Step,
    Call,
    Send,
    Child,
    Sleep,
    Signal,
    End,
    Commit,
    /// A message of the library to a child.
    Notice,
    Refusal,
    Question,
}

/// The attempts at a step.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Attempts {
    pub(in crate::actors) count: u32,
    /// The error of the last one that has failed.
    pub(in crate::actors) error: Option<String>,
}

impl Details {
    /// The key of a step follows from the number, and the check before a deploy compares the input.
    pub(in crate::actors) fn is_kept_after_end(&self) -> bool {
        self.number != 0 || self.input.is_some()
    }
}

impl Attempts {
    /// The first attempt has succeeded.
    pub(in crate::actors) const FIRST: Self = Self { count: 1, error: None };
}

impl Kind {
    pub(in crate::actors) fn name(self) -> &'static str {
        match self {
            Self::Step => "step",
            Self::Call => "call",
            Self::Send => "send",
            Self::Child => "child",
            Self::Sleep => "sleep",
            Self::Signal => "wait for a signal",
            Self::End => "end",
            Self::Commit => "commit",
            Self::Notice => "notice to a child",
            Self::Refusal => "note of a refusal",
            Self::Question => "question",
        }
    }

    pub(in crate::actors) fn is_message(self) -> bool {
        matches!(self, Self::Call | Self::Send | Self::Child)
    }

    pub(in crate::actors) fn has_effect(self) -> bool {
        self.is_message() || self == Self::Step
    }

    /// Whether it only records something, so that it is never refused.
    pub(in crate::actors) fn is_bookkeeping(self) -> bool {
        matches!(self, Self::End | Self::Commit | Self::Notice | Self::Refusal | Self::Question)
    }

    pub(in crate::actors) fn is_timer(self) -> bool {
        matches!(self, Self::Sleep | Self::Signal)
    }
}

impl Label {
    /// Whether a full journal still takes this operation.
    pub(in crate::actors) fn uses_reserve(&self) -> bool {
        self.is_undo || self.kind.is_bookkeeping()
    }
}

impl Label {
    /// Whether this is a wait for a condition, which is stored as a sleep with a name.
    pub(in crate::actors) fn is_condition(&self) -> bool {
        self.kind == Kind::Sleep && !self.name.is_empty()
    }

    /// Whether the operation waits for nothing but a time.
    pub(in crate::actors) fn is_plain_sleep(&self) -> bool {
        self.kind == Kind::Sleep && !self.is_condition()
    }

    /// Returns the workflow that this operation starts. Its name is stored as the type, a space and the key.
    pub(in crate::actors) fn child(&self) -> Option<ActorId> {
        let (type_name, key) = self.name.split_once(' ').filter(|_| self.kind == Kind::Child)?;
        Some(ActorId { key: key.into(), type_name: type_name.into() })
    }
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let undo = if self.is_undo { "undo: " } else { "" };
        let space = if self.name.is_empty() { "" } else { " " };
        write!(f, "{undo}{}{space}{}", self.kind.name(), self.name)
    }
}

pub(in crate::actors) fn no_value() -> Encoded {
    Encoded([].into())
}

/// Decodes the value at the start of `bytes`, and moves past it.
pub(in crate::actors) fn take<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, DecodeError> {
    let (value, length) = bincode::serde::decode_from_slice(bytes, bincode::config::standard())?;
    *bytes = &bytes[length..];
    Ok(value)
}

/// Returns whether a value is encoded as an `Err`.
pub(in crate::actors) fn is_err(value: &[u8]) -> bool {
    value.starts_with(ERR_PREFIX)
}

/// Iterates over the entries with their times. It ends after an error.
pub(in crate::actors) fn entries(
    mut bytes: &[u8],
) -> impl Iterator<Item = Result<(u64, Entry), String>> {
    iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }

        let rest = std::mem::take(&mut bytes);
        Some(match bincode::serde::decode_from_slice(rest, bincode::config::standard()) {
            Ok((entry, length)) => {
                bytes = &rest[length..];
                Ok(entry)
            }
            Err(error) => Err(format!("this binary cannot read the journal ({error}): upgrade it")),
        })
    })
}

/// A restored copy of the workflow may take another path, and give the number to another step. So the name is part of it.
pub(in crate::actors) fn step_key(seed: u64, name: &str, number: u64) -> String {
    format!("{:016x}-{number:x}", seed ^ vsr_core::checksum(name.as_bytes()))
}
