//! The errors of the actor layer.

use crate::{Outcome, PayloadError, RequestError};
use serde::{Deserialize, Serialize};
use std::{fmt::Display, time::Duration};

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
    /// This binary cannot decode a reply, a state or an event, or would show a default for a renamed field. Another
    /// binary may have written it.
    #[error(transparent)]
    Unreadable(#[from] PayloadError),
}

impl ActorError {
    /// Returns whether the message may have been handled. If that is unknown, only a retry with the same
    /// [idempotency key](crate::actors::ActorRef::with_idempotency_key) is safe.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Failed(Failure::KeyOfOtherVersion) => Outcome::Unknown,
            Self::Failed(_) => Outcome::NotExecuted,
            Self::Request(error) => error.outcome(),
            Self::Unreadable(_) => Outcome::Unknown,
        }
    }
}

/// Why a message had no effect.
///
/// When a handler fails, the group drops its changes and everything that it did through its
/// context. In a [transaction](crate::actors::Transaction), it drops those of all actors. An `Err`
/// that a handler returns is a reply, and no failure.
///
/// | the handler | failure |
/// |---|---|
/// | panics | [`Panicked`](Self::Panicked) |
/// | runs for too long | [`TimedOut`](Self::TimedOut) |
/// | exceeds a limit, such as 1 MiB of state | [`TooLarge`](Self::TooLarge) |
/// | leaves a value that serde cannot encode, or cannot decode again | [`Unencodable`](Self::Unencodable) |
/// | invokes or sends a message to a type that is not listed in `Actors` | [`UnknownType`](Self::UnknownType) |
/// | invokes an actor that is running or was deleted in the same transaction | [`NotApplicable`](Self::NotApplicable) |
// Answers between actors store the index of a variant, so a new one comes last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// The handler panicked, or is set aside because it has ended processes.
    ///
    /// The panic's text is left out, because it may hold private data. It is in the primary's log,
    /// and in the reason of a dead letter.
    ///
    /// # Code that ends the process
    ///
    /// For a minute after a crash, each replica with a data directory records in a file which code
    /// it is running. After a restart, it shares that record with the others. Code that was running
    /// at two crashes, and has not returned in between, is *set aside*: the replicas refuse to run
    /// it.
    ///
    /// A call then gets this failure, and a stored message becomes a dead letter. The same message
    /// or query to that actor keeps failing for ten minutes. The code may run again after you
    /// deploy a new executable, restart the replicas yourself, or retry the dead letter, effect or
    /// workflow.
    ///
    /// - A `kill -9` blames no code, unless it interrupts the same message twice within that
    ///   minute.
    /// - If several pieces of code were running, the one that began last is blamed first. So a
    ///   crash in a thread that your code has spawned can be blamed on an effect that was blocking
    ///   at the time.
    /// - An effect is also set aside if four or five crashes of any cause have cut off its
    ///   attempts, with no attempt ending in between.
    /// - A remote client does not repeat a query whose replica has died while running it, and
    ///   returns [`RequestError::ReadPanicked`].
    /// - `panic = "abort"` turns every panic into such a crash. A replica warns about that setting
    ///   when it starts.
    #[error("the actor panicked, and its changes were dropped: the primary's log has the details")]
    Panicked,
    /// A key, a message, an actor or its output exceeds a [limit](crate::actors::ActorLimits).
    #[error("{limit} is {max}, but the message needs {size}: {}", advice_for(limit))]
    TooLarge {
        /// The name of the limit.
        limit: String,
        /// The size or count that was needed.
        size: u64,
        /// The value of the limit.
        max: u64,
    },
    /// A queue or table that all actors share is full, or no majority has room on its disks.
    #[error("overloaded: the group has reached {limit}; {}", remedy_for(.limit))]
    Overloaded {
        /// The name of the [limit](crate::actors::ActorLimits).
        limit: String,
    },
    /// The idempotency key was already used for a different message to this actor.
    #[error(
        "the idempotency key was already used for a different message, which was handled: use a new key only \
         if this is a new request"
    )]
    KeyReused,
    /// The actor type is not in the group's list.
    #[error("there is no actor type {name:?}: add it to the types of `Actors<..>`")]
    UnknownType {
        /// The [name](crate::actors::Actor::NAME) of the type.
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
    /// A value cannot be encoded, or would not be decoded whole.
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
    /// The idempotency key is empty.
    #[error(
        "the idempotency key is empty: pass a value that identifies the request, or use no key"
    )]
    EmptyKey,
    /// The handler did not return within [`handler_timeout`](crate::Config::handler_timeout).
    ///
    /// # Lost threads
    ///
    /// Rust cannot stop a thread, so code that hangs keeps its thread, and the replica continues on
    /// a new one. `docs/reference/limits.md` lists how many threads it may lose in this way.
    ///
    /// Effects and steps have [their own timeout](field@crate::actors::EffectConfig::timeout).
    /// Repeated timeouts also lead to a [pause](crate::actors::PausedCode).
    #[error(
        "the actor's handler did not return within {after:?}, and its changes were dropped: move slow work \
         into an effect, or raise `handler_timeout`"
    )]
    TimedOut {
        /// The timeout.
        after: Duration,
    },
    /// The group still has format 1, in which every replica runs the handlers.
    #[error(
        "{feature} needs format 2, but the group has format 1: switch it as docs/older-releases.md \
         describes under \"Upgrading from 0.1.2\""
    )]
    NeedsFormat2 {
        /// What was asked for.
        feature: String,
    },
    /// No workflow has this key.
    #[error(
        "no workflow has this key: it was never started, was deleted, has expired since its end, or an actor has sent its start, which is still queued"
    )]
    NoWorkflow,
    /// A signal has come too late.
    #[error("the workflow has ended, and takes no more signals or updates: read its result")]
    WorkflowEnded,
    /// The key belongs to a workflow with another input.
    #[error(
        "a workflow with this key was started with another input: use a new key only if this is new work"
    )]
    WorkflowKeyReused,
    /// A workflow's signals and updates take a quarter of [`state_bytes_max`](crate::actors::ActorLimits::state_bytes_max), or its
    /// journal is full.
    #[error(
        "the workflow's journal has no room for more signals or updates: send them to an actor, or raise state_bytes_max"
    )]
    TooManySignals,
    /// A caller has sent one of the messages that a workflow receives from the library.
    #[error("callers may only start, signal, cancel, retry and delete a workflow")]
    InternalMessage,
    /// The binary of the answering replica does not declare the index.
    #[error(
        "the actor type has no index {name:?}: check the name, or add it to `reads` and deploy that"
    )]
    UnknownIndex {
        /// The name of the index.
        name: String,
    },
    /// The same for a query.
    #[error(
        "the actor type has no query {name:?}: check the name, or add it to `reads` and deploy that"
    )]
    UnknownQuery {
        /// The name of the query.
        name: String,
    },
    /// The index is new or has changed.
    #[error(
        "the index {name:?} is being filled, or the primary runs a binary with other indexes: retry later"
    )]
    IndexNotReady {
        /// The name of the index.
        name: String,
    },
    /// [`Index::keys`](crate::actors::reads::Index::keys) has panicked or returned too many keys, so a listing would miss an
    /// actor.
    #[error(
        "the index {name:?} has failed for the actor {key:?}, and the primary's log says why: change that actor, or \
         fix `keys` and raise the index's `REVISION`"
    )]
    IndexFailed {
        /// The name of the index.
        name: String,
        /// The key of the first such actor.
        key: String,
    },
    /// The range, cursor, limit or argument of a read is invalid.
    #[error("invalid read: {reason}")]
    InvalidRead {
        /// Which one, and what is expected.
        reason: String,
    },
    /// A workflow has named itself as its child.
    #[error("a workflow cannot be its own child: give the child another key")]
    OwnChild,
    /// The reason of a dead letter that reports an operation which a workflow has left without seeing it fail.
    #[error(
        "a workflow has ended without awaiting an operation that failed: {reason}. Make up for it, and discard this"
    )]
    #[non_exhaustive]
    Unnoticed {
        /// The operation and its error.
        reason: String,
    },
    /// A listing has failed, because its query or `upgrade` has failed for one actor.
    #[error(
        "the listing has failed at the actor {key:?}, and the replica's log says why: change that actor, or fix the code"
    )]
    #[non_exhaustive]
    RowFailed {
        /// The key of that actor.
        key: String,
    },
    /// Deleting workflows as plain actors would leave their work half done.
    #[error(
        "{count} workflows of this type have not ended: cancel them, or delete them as workflows"
    )]
    #[non_exhaustive]
    UnfinishedWorkflows {
        /// Their number.
        count: u64,
    },
    /// The group could still return to an earlier release of this library, which would not know the result.
    #[error(
        "{feature} needs format 6, which begins with the next version of the actors: raise that, and deploy it"
    )]
    NeedsFormat6 {
        /// What was asked for.
        feature: String,
    },
    /// The workflow's code would not act on an update.
    #[error("the workflow takes no update, because {reason}")]
    #[non_exhaustive]
    NotUpdatable {
        /// Says that it is stuck, was cancelled or undoes its work.
        reason: String,
    },
    /// An update has waited until its deadline for the workflow's code to react to earlier events.
    #[error(
        "the workflow's code has not caught up for the update: retry, and check that effects are not held"
    )]
    #[non_exhaustive]
    WorkflowBusy {
        /// Whether nothing has asked the code to run yet.
        needs_turn: bool,
    },
    /// The primary's binary does not declare this update.
    #[error(
        "the workflow has no update {name:?}: add it to its `reads`, or wait for the end of the deploy"
    )]
    #[non_exhaustive]
    UnknownUpdate {
        /// Its [name](crate::actors::workflows::WorkflowUpdate::UPDATE).
        name: String,
    },
    /// An operator's command does not fit the saga, as when its question was answered before. Or a
    /// [transaction](crate::actors::Transaction) has used an actor that it is running or has deleted, or has returned an
    /// `Err` that no one receives.
    #[error("nothing was changed, because {reason}")]
    #[non_exhaustive]
    NotApplicable {
        /// The cause, and what to do.
        reason: String,
    },
    /// An undoable or irreversible child belongs to one operation of one saga.
    #[error(
        "the child's key is taken, and a saga shares only independent children: give each child its own key, and let only its parent start it"
    )]
    ChildTaken,
    /// The workflow's queue of updates is full.
    #[error("too many updates wait for this workflow: retry later, or send fewer at once")]
    TooManyUpdates,
    /// The handler was not run, because it is [paused](crate::actors::PausedCode) after it has hung
    /// or ended the process several times. The gateway answers this with status 503.
    #[error("{code} is paused, because it has hung or crashed several times: retry later")]
    #[non_exhaustive]
    Paused {
        /// Names the message, the actor type and perhaps the actor.
        code: String,
    },
    /// The idempotency key belongs to a message that was handled. That differs from this one, but may be the same request in the types
    /// of another version. So the [outcome](ActorError::outcome) is unknown, and a retry does not change that.
    #[error(
        "another version has handled a message with this idempotency key, which may be this request: do not send it \
         again, but read the actor to find out"
    )]
    KeyOfOtherVersion,
}

/// The limit that a volume has reached when it is nearly full.
pub(in crate::actors) const DISK_RESERVE: &str = "disk_reserve_bytes";

// The names of a transaction's fixed limits.
pub(in crate::actors) const TRANSACTION_CALLS: &str = "TRANSACTION_CALLS_MAX";
pub(in crate::actors) const TRANSACTION_BYTES: &str = "TRANSACTION_BYTES_MAX";
pub(in crate::actors) const TRANSACTION_DEPTH: &str = "TRANSACTION_DEPTH_MAX";

fn remedy_for(limit: &str) -> &'static str {
    match limit {
        DISK_RESERVE => {
            "its disk is nearly full, so enlarge that or delete actors, and retry. A majority of the replicas needs room"
        }
        _ => "retry later",
    }
}

fn advice_for(limit: &str) -> &'static str {
    match limit {
        "KEY_BYTES_MAX" => "use a shorter actor key, idempotency key or timer name, such as a hash",
        "message_bytes_max" => "send less at once, or raise the limit",
        "outputs_max" => {
            "emit less, or raise the limit. A transaction stops at the callee that passes it, so it may need more"
        }
        TRANSACTION_CALLS => "invoke and read fewer actors in one transaction",
        TRANSACTION_BYTES => {
            "each invocation reads and writes its whole actor, so make fewer in one transaction, or split the actors"
        }
        TRANSACTION_DEPTH => "invoke the actors one after another, instead of one from another",
        _ => "send or store less, split the actor, or raise the limit",
    }
}

impl Failure {
    pub(in crate::actors) fn unencodable<T>(reason: String) -> Self {
        Self::Unencodable { type_name: std::any::type_name::<T>().into(), reason }
    }

    pub(in crate::actors) fn undecodable(PayloadError { wanted, why }: PayloadError) -> Self {
        Self::Unencodable { type_name: wanted.into(), reason: why }
    }

    pub(in crate::actors) fn unknown_field<T>(field: &str, writer: u32) -> Self {
        Self::unencodable::<T>(format!(
            "version {writer} has stored its field `{field}`, which this binary does not know and would lose. \
             Run a binary that has the field, or a serde alias for it. To drop it, raise the version of \
             `Actors` above {writer}, and wait until that is active"
        ))
    }

    pub(in crate::actors) fn needs_format_2(feature: &str) -> Self {
        Self::NeedsFormat2 { feature: feature.into() }
    }

    pub(in crate::actors) fn not_applicable(reason: impl Into<String>) -> Self {
        Self::NotApplicable { reason: reason.into() }
    }

    // Replicas of 0.1.5 decode each refusal, so these two cannot have variants of their own.
    pub(in crate::actors) fn reentered(actor: &impl Display) -> Self {
        Self::not_applicable(format!(
            "a transaction has invoked or read {actor}, whose own handler is still running: name another actor, or let \
             that handler use `self`"
        ))
    }

    pub(in crate::actors) fn invoked_after_deletion(actor: &impl Display) -> Self {
        Self::not_applicable(format!(
            "a transaction has invoked {actor} after deleting it: delete it last, or reset its state instead"
        ))
    }

    pub(in crate::actors) fn repeated_start() -> Self {
        Self::not_applicable(
            "a handler has started a workflow whose key is taken, and has kept its own changes: settle those, discard \
             this, and let the handler use `tx.try_start`",
        )
    }

    pub(in crate::actors) fn overloaded(limit: &str) -> Self {
        Self::Overloaded { limit: limit.into() }
    }
}

#[expect(deprecated, reason = "release 0.1.3 has this conversion")]
impl From<crate::encoding::results::TimedOut> for Failure {
    fn from(timeout: crate::encoding::results::TimedOut) -> Self {
        Self::TimedOut { after: timeout.0 }
    }
}
