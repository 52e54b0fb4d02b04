//! The operations and replies of the actor layer, and their encoding.
//!
//! An operation is the format number, a [`Command`] in bincode, and the application's message if there is
//! one. A reply is the format number, four bytes that replicas of format 1 compare, a status, and the value.
//! Both have format 1 also in a group that logs results, so clients need not know the difference.

use super::{
    ActorId, ActorLimits, ActorTypes, DiskLimits, Failure, Position, sites,
    state::fields::Fields,
    type_list::{find, for_each},
    types::{AnyMessage, Find, guarded},
    value::{append, decode},
};
use crate::{Payload, PayloadError, codec::mark_zeros, guard::Code, util::random::mix};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::{cmp::Ordering, fmt, marker::PhantomData, ops::Range};

/// The first byte of operations and replies.
const FORMAT: u8 = 1;

/// The length of the part of a reply that replicas compare.
const COMPARED_BYTES: usize = 6;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Command {
    Call {
        to: ActorId,
        idempotency: Option<Idempotency>,
    },
    /// Changes nothing. An effect runner reads only states that contain its claim.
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
    // Release 34a88bf cannot decode the rest, so clients send them only to a group that logs results.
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
}

/// The result of one effect in a batch.
#[derive(Serialize, Deserialize)]
pub(super) struct Completion<'a> {
    pub(super) id: Position,
    pub(super) type_name: &'a str,
    #[serde(serialize_with = "super::state::record::as_bytes")]
    pub(super) message: &'a [u8],
}

/// How the version of a caller's binary compares with the active one.
///
/// It is the width in which a call writes the index of its variant. Earlier releases read every width, and write one byte.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Caller {
    Older,
    Current,
    Newer,
}

/// In bincode, these bytes start a number of two and of four bytes.
const TWO_BYTES: u8 = 251;
const FOUR_BYTES: u8 = 252;

impl Caller {
    pub(super) fn with(version: u32, active: Option<u32>) -> Self {
        match version.cmp(&active.unwrap_or(0)) {
            Ordering::Less => Self::Older,
            Ordering::Equal => Self::Current,
            Ordering::Greater => Self::Newer,
        }
    }

    pub(super) fn of(operation: &[u8]) -> Self {
        match operation {
            [_, TWO_BYTES, ..] => Self::Current,
            [_, FOUR_BYTES, ..] => Self::Newer,
            _ => Self::Older,
        }
    }

    /// Returns the bytes in front of the index of [`Command::Call`], which is 0.
    fn padding(self) -> &'static [u8] {
        match self {
            Self::Older => &[],
            Self::Current => &[TWO_BYTES, 0],
            Self::Newer => &[FOUR_BYTES, 0, 0, 0],
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Idempotency {
    pub(super) key: SmolStr,
    /// The hash of the message by which format 1 recognises a repeat.
    pub(super) hash: u64,
}

/// A command whose message the group's actor types can decode.
pub(super) struct CheckedCommand {
    pub(super) command: Command,
    pub(super) bytes: Bytes,
    pub(super) message: Option<AnyMessage>,
    /// The version that the message needs.
    pub(super) introduced_in: u32,
    pub(super) caller: Caller,
}

impl CheckedCommand {
    pub(super) fn new(command: Command, bytes: Bytes, find: Find) -> Result<Self, Failure> {
        let receiver = match &command {
            Command::Call { to, .. } => Some(&to.type_name),
            Command::FinishEffect { type_name, .. } if !bytes.is_empty() => Some(type_name),
            _ => None,
        };
        let message = receiver.map(|name| (find(name)?.decode_message)(&bytes)).transpose()?;
        let introduced_in = message.as_ref().map_or(0, |message| message.introduced_in);
        Ok(Self { message, ..Self::trusted(command, bytes, introduced_in) })
    }

    /// Creates a command to be sent, whose message was decoded elsewhere.
    pub(super) fn trusted(command: Command, bytes: Bytes, introduced_in: u32) -> Self {
        Self { command, bytes, message: None, introduced_in, caller: Caller::Older }
    }

    /// Tells the primary which fields of a call it may ignore.
    pub(super) fn sent_by(mut self, caller: Caller, find: Find) -> Result<Self, Failure> {
        let Command::Call { to, .. } = &self.command else { return Ok(self) };
        if caller == Caller::Newer {
            let mut bytes = self.bytes.to_vec();
            mark_zeros(&mut bytes, find(&to.type_name)?.rewrite_message);
            self.bytes = bytes.into();
        }
        Ok(Self { caller, ..self })
    }
}

/// Returns the command of an encoded operation, and its message.
pub(super) fn split_request(bytes: &[u8]) -> Result<(Command, &[u8]), PayloadError> {
    if let Some(call) = split_plain_call(bytes) {
        return Ok(call);
    }

    // The limit keeps a wrong length from allocating much memory.
    let config = bincode::config::standard().with_limit::<{ 1 << 20 }>();
    let bytes = strip_format::<Command>(bytes)?;
    let (command, read) =
        bincode::serde::borrow_decode_from_slice(bytes, config).map_err(invalid::<Command>)?;
    Ok((command, &bytes[read..]))
}

/// Reads the most frequent request without serde: a call that has no idempotency key.
#[inline]
fn split_plain_call(bytes: &[u8]) -> Option<(Command, &[u8])> {
    let (type_name, key, rest) = split_receiver(bytes)?;
    let message = rest.strip_prefix(&[0])?;

    let to = ActorId { key: key.into(), type_name: str::from_utf8(type_name).ok()?.into() };
    Some((Command::Call { to, idempotency: None }, message))
}

/// Returns the type and the key in a call from a binary with the active version, and the bytes behind them.
#[inline]
pub(super) fn split_receiver(bytes: &[u8]) -> Option<(&[u8], &str, &[u8])> {
    let mut fields = Fields(bytes.strip_prefix(&[FORMAT, TWO_BYTES, 0, 0])?);
    let key = fields.text()?;
    Some((fields.bytes()?, key, fields.0))
}

fn strip_format<T>(bytes: &[u8]) -> Result<&[u8], PayloadError> {
    match bytes {
        [FORMAT, rest @ ..] => Ok(rest),
        _ => Err(invalid::<T>(format!("it does not have format {FORMAT} of the actor layer"))),
    }
}

fn invalid<T>(why: impl ToString) -> PayloadError {
    PayloadError { wanted: std::any::type_name::<T>(), why: why.to_string() }
}

/// The operation of [`Actors`](super::Actors). An [`ActorSystem`](super::ActorSystem) creates it.
pub struct ActorOperation<T>(pub(super) CheckedCommand, PhantomData<fn(T)>);

impl<T> From<CheckedCommand> for ActorOperation<T> {
    fn from(request: CheckedCommand) -> Self {
        Self(request, PhantomData)
    }
}

impl<T: ActorTypes> Payload for ActorOperation<T> {
    fn encode(&self, into: &mut Vec<u8>) {
        into.push(FORMAT);
        into.extend_from_slice(self.0.caller.padding());
        append(&self.0.command, into);
        into.extend_from_slice(&self.0.bytes);
    }

    fn decode(from: Bytes) -> Result<Self, PayloadError> {
        Self::decode_part(&from, 0..from.len())
    }

    fn decode_part(body: &Bytes, part: Range<usize>) -> Result<Self, PayloadError> {
        let (command, message) = split_request(&body[part.clone()]).map_err(|it| invalid::<Self>(it.why))?;
        let message = body.slice(part.end - message.len()..part.end);
        let Command::Call { to, .. } = &command else {
            return CheckedCommand::new(command, message, find::<T>).map(Self::from).map_err(invalid::<Self>);
        };

        let to = to.clone();
        let site = sites::of_message(Code::Message, &to, &message);
        let checked = guarded(site, || CheckedCommand::new(command, message, find::<T>));
        let checked = checked.inspect_err(|failed| failed.warn_of_fault(&to));
        checked.map(Self::from).map_err(|failed| invalid::<Self>(failed.reason()))
    }
}

impl<T> fmt::Debug for ActorOperation<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.command.fmt(f)
    }
}

/// Every replica has a copy of each reply, and most are short.
pub(super) type ReplyBytes = smallvec::SmallVec<[u8; 24]>;

/// The result of an operation.
#[derive(Debug)]
pub(super) struct CommandResult {
    /// Stands for the result when replicas compare their replies.
    hash: u32,
    pub(super) result: Result<ReplyBytes, Failure>,
}

impl CommandResult {
    pub(super) fn replied(reply: &[u8], hash: u32) -> Self {
        Self { hash, result: Ok(ReplyBytes::from_slice(reply)) }
    }

    pub(super) fn failed(failure: Failure) -> Self {
        Self { hash: 2, result: Err(failure) }
    }
}

/// The reply of [`Actors`](super::Actors). An [`ActorSystem`](super::ActorSystem) decodes it.
pub struct ActorReply<T, const VERSION: u32>(pub(super) CommandResult, pub(super) PhantomData<fn(T)>);

impl<T: ActorTypes, const VERSION: u32> Payload for ActorReply<T, VERSION> {
    fn encode(&self, into: &mut Vec<u8>) {
        into.push(FORMAT);
        into.extend_from_slice(&self.0.hash.to_le_bytes());
        into.push(self.0.result.is_err().into());
        match &self.0.result {
            Ok(reply) => into.extend_from_slice(reply),
            Err(failure) => crate::codec::encode_unmarked(failure, into).expect("it can always be encoded"),
        }
    }

    fn decode(from: Bytes) -> Result<Self, PayloadError> {
        let (hash, result) = match strip_format::<Self>(&from)?.split_first_chunk() {
            Some((hash, [0, reply @ ..])) => (hash, Ok(ReplyBytes::from_slice(reply))),
            Some((hash, [1, failure @ ..])) => (hash, Err(decode(failure)?)),
            _ => return Err(invalid::<Self>("it has no status")),
        };
        Ok(Self(CommandResult { hash: u32::from_le_bytes(*hash), result }, PhantomData))
    }

    fn compared_bytes() -> usize {
        COMPARED_BYTES
    }

    /// Only replicas with the same reply types compare their replies.
    fn named_schema() -> u64 {
        let mut schema = u64::from(VERSION);
        for_each::<T>(|actor_type| schema = mix(schema ^ (actor_type.reply_schema)()));
        schema
    }
}

impl<T, const VERSION: u32> fmt::Debug for ActorReply<T, VERSION> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.result.fmt(f)
    }
}
