//! The errors of the actor layer.

use crate::{Outcome, PayloadError, RequestError};
use serde::{Deserialize, Serialize};

/// The error of a call to an actor, or of a read or a watch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ActorError {
    /// The message was refused or its handler failed. Nothing was changed.
    #[error(transparent)]
    Failed(#[from] Failure),
    /// The group did not answer. See [`outcome`](Self::outcome).
    #[error(transparent)]
    Request(#[from] RequestError),
    /// This binary cannot decode a reply, a state or an event. A newer binary may have written it.
    #[error(transparent)]
    Unreadable(#[from] PayloadError),
}

impl ActorError {
    /// Returns whether the message may have been handled. If that is unknown, only a retry with the same
    /// [idempotency key](super::ActorRef::with_idempotency_key) is safe.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Failed(_) => Outcome::NotExecuted,
            Self::Request(error) => error.outcome(),
            Self::Unreadable(_) => Outcome::Unknown,
        }
    }
}

/// Why a message had no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// The handler panicked. Only the replicas' logs have the panic's text, because it may hold private data.
    #[error("the actor panicked, and its changes were dropped: the replicas' logs have the details")]
    Panicked,
    /// A key, a message, an actor or its output exceeds a [limit](super::ActorLimits).
    #[error("{limit} is {max}, but the message needs {size}: send or store less, or split the actor")]
    TooLarge {
        /// The name of the limit.
        limit: String,
        /// The size or count that was needed.
        size: u64,
        /// The value of the limit.
        max: u64,
    },
    /// A queue or table that all actors share is full.
    #[error("overloaded: the group has reached {limit}; retry later")]
    Overloaded {
        /// The name of the [limit](super::ActorLimits).
        limit: String,
    },
    /// The idempotency key was already used for a different message to this actor.
    #[error("the idempotency key was already used for a different message: use a new key")]
    KeyReused,
    /// The actor type is not in the group's list.
    #[error("there is no actor type {name:?}: add it to the types of `Actors<..>`")]
    UnknownType {
        /// The [name](super::Actor::NAME) of the type.
        name: String,
    },
    /// The handler emitted a message whose version is not active yet.
    #[error(
        "a message needs version {needed}, but {active} is active: check `cx.version()` before sending it"
    )]
    NotActive {
        /// The version that introduced the message or its actor type.
        needed: u32,
        /// The active version.
        active: u32,
    },
    /// A value cannot be encoded, or its encoding cannot be decoded again.
    #[error("a value of type {type_name} cannot be stored: {reason}")]
    Unencodable {
        /// The Rust type of the value.
        type_name: String,
        /// The error of the encoder or decoder.
        reason: String,
    },
    /// The new limits are out of range.
    #[error("invalid limits: {reason}")]
    InvalidLimits {
        /// Which limit, and its range.
        reason: String,
    },
}

impl Failure {
    pub(super) fn unencodable<T>(reason: String) -> Self {
        Self::Unencodable { type_name: std::any::type_name::<T>().into(), reason }
    }

    pub(super) fn overloaded(limit: &str) -> Self {
        Self::Overloaded { limit: limit.into() }
    }
}
