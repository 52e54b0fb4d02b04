//! What a saga declares about each of its operations. These types are stored in bincode.

use crate::actors::model::clauses::Clause;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Why a step is unknown that a deadline or an abort has stopped.
pub(in crate::actors) const NOT_IN_TIME: &str = "it had no answer in time";

/// What an operation of a saga is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Role {
    /// It is undone if the saga aborts.
    Undoable,
    /// It commits the saga.
    Irreversible,
    /// It stays, however the saga ends.
    Independent,
    /// It is an undo action or a void.
    Undo,
}

impl Role {
    /// Whether the saga's result vouches for the operation, which is why it may move money.
    pub(in crate::actors) fn is_binding(self) -> bool {
        matches!(self, Self::Undoable | Self::Irreversible)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Undoable => "undoable",
            Self::Irreversible => "irreversible",
            Self::Independent => "independent",
            Self::Undo => "undo",
        })
    }
}

/// Times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct Terms {
    pub(in crate::actors) role: Role,
    pub(in crate::actors) is_caught: bool,
    pub(in crate::actors) has_void: bool,
    pub(in crate::actors) deadline: Option<u64>,
    pub(in crate::actors) key_lifetime: u64,
    /// If it repeats a step with an unknown outcome, when that was first requested. After a restore, the earliest
    /// time at which the lost run may have sent it.
    pub(in crate::actors) first_requested_at: Option<u64>,
    /// The operation that it takes back, and the key of that if it is a step.
    pub(in crate::actors) undoes: Option<u32>,
    pub(in crate::actors) undone_key: Option<String>,
}

impl Terms {
    pub(in crate::actors) fn is_repeat(&self) -> bool {
        self.first_requested_at.is_some()
    }

    pub(in crate::actors) fn asks_if_unknown(&self) -> bool {
        self.role != Role::Independent && !self.has_void
    }

    /// Whether a step that has begun keeps its retries after an abort.
    pub(in crate::actors) fn keeps_trying(&self) -> bool {
        if self.asks_if_unknown() {
            Clause::KeepTrying.holds()
        } else {
            !Clause::EndRetries.holds()
        }
    }

    /// Returns when the receiver may have forgotten the key. No attempt precedes the request, so this is never too late.
    pub(in crate::actors) fn key_expiry(&self, requested_at: u64) -> u64 {
        if !Clause::RespectKeyLifetime.holds() {
            return u64::MAX;
        }
        self.first_requested_at.unwrap_or(requested_at).saturating_add(self.key_lifetime)
    }
}
