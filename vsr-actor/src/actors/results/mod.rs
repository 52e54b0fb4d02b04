//! Format 2: what the log carries in place of a request or a tick, and how every replica applies it.
//!
//! A result is a [`Header`] and a list of [`Step`]s in bincode, the last of which is the reply. In the log it
//! follows one byte, its [`Frame`]. Applying a result runs no code of the application.

mod apply;
#[cfg(feature = "archive")]
pub mod inquiry;
pub(super) mod wire;

pub(super) use apply::Cursor;

use super::{
    model::{ActorId, Position, command::Command, outputs::ReplySlot, workflow::WorkflowStatus},
    state::{
        indexes::Definitions, last_restore::Archived, pauses::Strike, store::Timers, waiting::Cause,
    },
};
use crate::{TraceContext, actors::model::value::as_bytes};
use serde::{Deserialize, Serialize};

/// The first byte of a logged operation. That of a request is 1.
#[derive(Clone, Copy)]
enum Frame {
    Whole = 2,
    FirstPart,
    NextPart,
    LastPart,
}

/// Passes the operations that carry a result to `push`, which also learns whether one is the last. `result`
/// starts with a spare byte.
pub(super) fn split(result: &mut [u8], bytes_max: usize, mut push: impl FnMut(&[u8], bool)) {
    // A part needs its frame and at least one byte of the result.
    let room = bytes_max.max(2);
    let mut start = 0;

    while result.len() - start > room {
        result[start] = if start == 0 { Frame::FirstPart } else { Frame::NextPart } as u8;
        push(&result[start..start + room], false);
        // The last byte of this part makes room for the frame of the next.
        start += room - 1;
    }

    result[start] = if start == 0 { Frame::Whole } else { Frame::LastPart } as u8;
    push(&result[start..], true);
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Header {
    /// How many op-numbers earlier the previous result is. This one is valid only on top of that.
    pub(super) distance: u64,
    /// The `VERSION` of the binary that ran the handlers.
    pub(super) writer: u32,
}

/// An [`ActorId`] that borrows its text.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Id<'a>(&'a str, &'a str);

impl<'a> From<&'a ActorId> for Id<'a> {
    fn from(actor: &'a ActorId) -> Self {
        Self(&actor.type_name, &actor.key)
    }
}

impl From<Id<'_>> for ActorId {
    fn from(Id(type_name, key): Id<'_>) -> Self {
        Self { key: key.into(), type_name: type_name.into() }
    }
}

/// One change of the state. The order of the variants is part of the format.
#[derive(Serialize, Deserialize)]
pub(super) enum Step<'a> {
    /// This actor's handler has succeeded. The following writes and outputs are its own.
    Handled(#[serde(borrow)] Id<'a>),
    /// Like `Handled`, for a handler that has failed. Only the timer that it was called for is removed.
    Failed(Id<'a>),
    /// Changes the actor's record.
    Write {
        before: Before,
        change: Change<'a>,
    },
    Send(Id<'a>, #[serde(serialize_with = "as_bytes")] &'a [u8]),
    Effect(&'a str, #[serde(serialize_with = "as_bytes")] &'a [u8]),
    Event(#[serde(serialize_with = "as_bytes")] &'a [u8]),
    /// Keeps the message for which the actor's handler has failed.
    DeadLetter {
        from: Option<Id<'a>>,
        #[serde(serialize_with = "as_bytes")]
        message: &'a [u8],
        writer: u32,
        reason: &'a str,
    },
    /// Removes the first queued message.
    Dequeue,
    Tick,
    /// Stores a scoped idempotency key and the fingerprint of its message, with the reply of this result.
    Key(&'a str, u64),
    /// No entry of the timers' index comes before this one, so `next_tick` need not read the disk.
    NextTimer(Option<(u64, Id<'a>)>),
    /// Repeats a command, because its outcome has no bound in bytes.
    Command(Command, #[serde(serialize_with = "as_bytes")] &'a [u8]),
    /// The encoded reply.
    Reply(#[serde(serialize_with = "as_bytes")] &'a [u8]),
    /// The encoded [`Failure`](crate::actors::Failure).
    Refusal(#[serde(serialize_with = "as_bytes")] &'a [u8]),
    /// The first step of a primary's first result.
    BeginEra(u64),
    /// The trace of the following messages and effects.
    Trace(Option<TraceContext>),
    CancelEffect(Position),
    /// Makes the messages and timers of an actor wait.
    Wait(Id<'a>, Cause),
    /// Moves the first queued message to those of its receiver, which waits.
    Park,
    /// Ends the turn of a waiting actor, and removes its first message if the flag is set.
    Proceed(Id<'a>, bool),
    /// Follows `Wait` and `Proceed` with the time of the actor's first timer, which leaves or enters the index.
    Reindex(Id<'a>, u64),
    /// The actor is a workflow, and its status has changed from the first to the second.
    Workflow(Option<WorkflowStatus>, Option<WorkflowStatus>),
    /// The primary's binary has other indexes than the state.
    DefineIndexes(Box<Definitions>),
    /// Adds one of the actor's entries to the indexes, or with `false` removes it.
    Index(#[serde(serialize_with = "as_bytes")] &'a [u8], bool),
    /// Like `Handled`, but counts no message: for a pass, a deletion, or the outputs of a transaction.
    Visited(Id<'a>),
    /// The pass over a type has reached this actor with so many more visits, or has ended.
    IndexPass(&'a str, Option<&'a str>, u64),
    /// From here on, results and snapshots may have what `7e24123` cannot read, such as the next step.
    BeginFormat6,
    WithdrawEffect(Position),
    /// Makes a type record its deletions, and tells at its first event whether it has actors already.
    Follow(&'a str, Option<bool>),
    /// From here on, results and snapshots may have what `a2346846` cannot read, such as the next step.
    BeginFormat7,
    /// The actor is the first saga of its type.
    FirstSaga,
    /// Stores the reply to an earlier call.
    LateReply(Box<ReplySlot>, #[serde(serialize_with = "as_bytes")] &'a [u8]),
    /// Gives an effect the hash of its fairness key.
    Customer(Position, u64),
    /// Counts a hang or a crash.
    Strike(Box<Strike>),
    /// Ends the wait for disk space.
    HasSpace,
    /// From here on, results and snapshots may have what `bce76742` cannot read. A pass moves the kept workflow keys.
    BeginFormat8,
    /// Ends the results with which a restore records what it has lost.
    Archived(Box<Archived>),
}

/// The record that a write replaces, so that a replica can update its index and its counts without reading it.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Before {
    Absent,
    /// A result has written it.
    Result(Timers),
    /// It may differ between replicas.
    Format1(Timers),
}

#[derive(Serialize, Deserialize)]
pub(super) enum Change<'a> {
    Put(#[serde(serialize_with = "as_bytes")] &'a [u8]),
    /// Only for a record that a result wrote, because format 1 lets the replicas' bytes differ. It leaves the first
    /// time and the number of the timers as they are.
    Patch(#[serde(serialize_with = "as_bytes")] &'a [u8]),
    Delete,
    /// A patch that leads to these timers.
    PatchWithTimers(#[serde(serialize_with = "as_bytes")] &'a [u8], Timers),
}
