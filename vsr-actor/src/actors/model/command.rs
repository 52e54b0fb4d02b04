//! What an operation asks the group to do. Results store commands, so new variants go to the end.

use super::{
    actor::ActorId,
    limits::{ActorLimits, DiskLimits},
    position::Position,
    value::as_bytes,
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) enum Command {
    Call {
        to: ActorId,
        idempotency: Option<Idempotency>,
    },
    /// Changes nothing. An effect runner reads only states that contain its claim. Since format 7, its count is a
    /// number that no other claim gets.
    Claim,
    FinishEffect {
        id: Position,
        type_name: SmolStr,
    },
    FailEffect {
        id: Position,
        reason: String,
    },
    ResumeEffects,
    RetryEffects(Option<Position>),
    DiscardEffects(Option<Position>),
    RetryDeadLetters(Option<u64>),
    DiscardDeadLetters(Option<u64>),
    SetLimits(Box<ActorLimits>),
    // Release 0.1.2 cannot decode the rest, so clients send them only to a group that logs results.
    /// Precedes an attempt that may have ended a process before. Its count is 1 if the effect has ended, or if another
    /// runner was faster.
    AnnounceAttempt {
        id: Position,
        unreported: u32,
    },
    /// An attempt has ended without a result, and the next one follows after `delay` nanoseconds.
    ReportAttempt {
        id: Position,
        attempts: u32,
        error: String,
        delay: u64,
    },
    /// Holds the effects with this name, or all.
    HoldEffects(Option<SmolStr>),
    ResumeEffectType(SmolStr),
    SetDiskLimits(DiskLimits),
    /// Like `FinishEffect`, unless another runner has begun an attempt meanwhile. Since format 6.
    FinishUntried {
        id: Position,
        type_name: SmolStr,
    },
    /// Deletes one actor, or some of a type. Its count is 0 once nothing is left. Only its steps are logged.
    Delete {
        type_name: SmolStr,
        key: Option<SmolStr>,
    },
    /// Begins an erasure. Its count is the time of that. Since format 6.
    Erase,
    /// Makes a type record its deletions. Only its steps are logged. Since format 6.
    Follow(SmolStr),
    /// Its message is a series of [`Completion`]s, each of which is logged as a `FinishEffect`. Since format 6.
    FinishEffects,
    /// Ends the hold of sagas. Its count is 1 if there was one. Since format 7.
    ReleaseSagas,
    /// Like `AnnounceAttempt`, with the count of the runner's `Claim`, so that it can be repeated. Since format 7.
    AnnounceAs {
        id: Position,
        unreported: u32,
        claim: u64,
    },
    /// Like `FailEffect`, for an effect that must not be retried. Since format 7.
    FailAfterSuccess {
        id: Position,
        reason: String,
    },
    /// Forgets all strikes. Its count is the number of pauses. Since format 7.
    EndPauses,
    /// Only its steps are logged. Since format 7.
    PauseEffect {
        type_name: SmolStr,
        name: SmolStr,
    },
    /// Replaces an effect with an [`EARLY_RESULT`], because its message needs this version. Only its steps are logged.
    /// Primaries up to release 0.1.5 refuse it.
    FinishEarly {
        id: Position,
        version: u32,
    },
    /// Like `ResumeEffects`, but ends only the hold after a restore. Since format 8.
    ResumeAfterRestore,
}

/// The name of an effect whose value is the result of another, and which ends when its writer's version is active.
/// In the queue, that message could reach an older binary, or would hold up its actor's other messages.
pub(in crate::actors) const EARLY_RESULT: &str = "(early-result)";

/// The result of one effect in a batch.
#[derive(Serialize, Deserialize)]
pub(in crate::actors) struct Completion<'a> {
    pub(in crate::actors) id: Position,
    pub(in crate::actors) type_name: &'a str,
    #[serde(serialize_with = "as_bytes")]
    pub(in crate::actors) message: &'a [u8],
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) struct Idempotency {
    pub(in crate::actors) key: SmolStr,
    /// The hash of the message by which format 1 recognises a repeat.
    pub(in crate::actors) hash: u64,
}
