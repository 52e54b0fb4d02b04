//! The entries of a journal. They are stored one after another in bincode, each behind its time in milliseconds since
//! the start. The order of the variants is part of the format.

use super::WorkflowError;
use crate::actors::Encoded;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::{fmt, iter};

/// The value is empty for an operation that has none.
pub(super) type Outcome = Result<Encoded, WorkflowError>;

/// The nanoseconds of a millisecond.
pub(super) const MILLISECOND: u64 = 1_000_000;

#[derive(Serialize, Deserialize)]
pub(super) enum Entry {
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
}

/// What a replay compares. The values of an operation may change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Label {
    /// Operations are numbered in the order in which the code creates them.
    pub(super) id: u32,
    pub(super) kind: Kind,
    /// The name of a step, or the type and the key of a receiver.
    pub(super) name: SmolStr,
    pub(super) is_undo: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Kind {
    Step,
    Call,
    Send,
    Child,
    Sleep,
    Signal,
    End,
}

/// The attempts at a step.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Attempts {
    pub(super) count: u32,
    /// The error of the last one that has failed.
    pub(super) error: Option<String>,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Step => "step",
            Self::Call => "call",
            Self::Send => "send",
            Self::Child => "child",
            Self::Sleep => "sleep",
            Self::Signal => "wait for a signal",
            Self::End => "end",
        }
    }

    pub(super) fn is_timer(self) -> bool {
        matches!(self, Self::Sleep | Self::Signal)
    }
}

impl Label {
    /// Whether a full journal still takes this operation.
    pub(super) fn uses_reserve(&self) -> bool {
        self.is_undo || self.kind == Kind::End
    }
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (undo, space) =
            (if self.is_undo { "undo: " } else { "" }, if self.name.is_empty() { "" } else { " " });
        write!(f, "{undo}{}{space}{}", self.kind.name(), self.name)
    }
}

pub(super) fn no_value() -> Encoded {
    Encoded([].into())
}

/// Iterates over the entries with their times. It ends after an error.
pub(super) fn entries(mut bytes: &[u8]) -> impl Iterator<Item = Result<(u64, Entry), String>> {
    iter::from_fn(move || {
        let rest = Some(std::mem::take(&mut bytes)).filter(|rest| !rest.is_empty())?;
        Some(match bincode::serde::decode_from_slice(rest, bincode::config::standard()) {
            Ok((entry, length)) => Ok((entry, bytes = &rest[length..]).0),
            Err(error) => Err(format!("this binary cannot read the journal ({error}): upgrade it")),
        })
    })
}
