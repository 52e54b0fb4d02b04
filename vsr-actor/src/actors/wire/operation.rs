//! The operations and replies of the actor layer, and their encoding.
//!
//! An operation is the format number, a [`Command`] in bincode, and the application's message if there is
//! one. A reply is the format number, four bytes that replicas of format 1 compare, a status, and the value.
//! Both have format 1 also in a group that logs results, so clients need not know the difference.

use crate::{
    Handle, Payload, PayloadError, StateMachine,
    actors::{
        handler::{
            failed::guarded,
            sites,
            type_list::{ActorTypes, find, for_each},
            types::{AnyMessage, Find},
        },
        model::{
            Actor, ActorError, ActorId, Failure,
            caller::{Caller, TWO_BYTES},
            command::{Command, Idempotency},
            limits::{check_idempotency_key, check_key},
            losses::decode_received,
            summary::Summary,
            value::{append, decode, encode_checked},
        },
        state::fields::Fields,
    },
    guard::Code,
    util::mix,
};
use bytes::Bytes;
use smol_str::SmolStr;
use std::{fmt, marker::PhantomData, ops::Range};
use vsr_replica::internal::HandleInternals;

/// The first byte of operations and replies.
const FORMAT: u8 = 1;

/// The length of the part of a reply that replicas compare.
const COMPARED_BYTES: usize = 6;

/// A command whose message the group's actor types can decode.
pub(in crate::actors) struct CheckedCommand {
    pub(in crate::actors) command: Command,
    pub(in crate::actors) bytes: Bytes,
    pub(in crate::actors) message: Option<AnyMessage>,
    /// The version that the message needs.
    pub(in crate::actors) introduced_in: u32,
    pub(in crate::actors) caller: Caller,
}

impl CheckedCommand {
    pub(in crate::actors) fn new(
        command: Command,
        bytes: Bytes,
        find: Find,
    ) -> Result<Self, Failure> {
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
    pub(in crate::actors) fn trusted(command: Command, bytes: Bytes, introduced_in: u32) -> Self {
        Self { command, bytes, message: None, introduced_in, caller: Caller::Older }
    }

    /// Tells the primary which fields of a call it may ignore.
    pub(in crate::actors) fn sent_by(
        mut self,
        caller: Caller,
        find: Find,
    ) -> Result<Self, Failure> {
        let Command::Call { to, .. } = &self.command else { return Ok(self) };
        if caller == Caller::Newer {
            let mut bytes = self.bytes.to_vec();
            (find(&to.type_name)?.mark_message)(&mut bytes);
            self.bytes = bytes.into();
        }
        Ok(Self { caller, ..self })
    }
}

/// Returns the command that calls an actor, and its encoded message.
#[inline]
pub(in crate::actors) fn encode_call<A: Actor>(
    to: ActorId,
    idempotency_key: Option<&SmolStr>,
    message: &A::Message,
) -> Result<(Command, Bytes), Failure> {
    check_key(to.key())?;
    let mut bytes = Vec::with_capacity(64);
    encode_checked(message, &mut bytes)?;

    let idempotency = match idempotency_key {
        Some(key) => {
            check_idempotency_key(key)?;
            Some(Idempotency { key: key.clone(), hash: Summary::of(message)?.hash })
        }
        None => None,
    };
    Ok((Command::Call { to, idempotency }, bytes.into()))
}

/// Returns the command of an encoded operation, and its message.
pub(in crate::actors) fn split_request(bytes: &[u8]) -> Result<(Command, &[u8]), PayloadError> {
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
pub(in crate::actors) fn split_receiver(bytes: &[u8]) -> Option<(&[u8], &str, &[u8])> {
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

/// The operation of [`Actors`](crate::actors::Actors). An [`ActorSystem`](crate::actors::ActorSystem) creates it.
pub struct ActorOperation<T>(pub(in crate::actors) CheckedCommand, PhantomData<fn(T)>);

impl<T: ActorTypes> ActorOperation<T> {
    /// Creates a call of one actor, for [`Handle::try_submit_to`] of `replica`.
    ///
    /// Pass an [idempotency key](crate::actors::ActorRef::with_idempotency_key) if your client may
    /// send the request again. A repeat then receives the first reply.
    ///
    /// # Errors
    /// If `A` is not among the types `T`, a key is invalid, or the message cannot be encoded.
    pub fn call<A: Actor>(
        replica: &Handle<impl StateMachine<Operation = Self>>,
        key: &str,
        message: &A::Message,
        idempotency_key: Option<&str>,
    ) -> Result<Self, Failure> {
        let idempotency_key = idempotency_key.map(SmolStr::from);
        let (command, bytes) =
            encode_call::<A>(ActorId::of::<A>(key), idempotency_key.as_ref(), message)?;

        let (binary, active) = replica.versions();
        let checked = CheckedCommand::new(command, bytes, find::<T>)?;
        Ok(checked.sent_by(Caller::with(binary, Some(active)), find::<T>)?.into())
    }
}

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
        let (command, message) =
            split_request(&body[part.clone()]).map_err(|error| invalid::<Self>(error.why))?;
        let message = body.slice(part.end - message.len()..part.end);
        let Command::Call { to, .. } = &command else {
            return CheckedCommand::new(command, message, find::<T>)
                .map(Self::from)
                .map_err(invalid::<Self>);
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
pub(in crate::actors) type ReplyBytes = smallvec::SmallVec<[u8; 24]>;

/// The result of an operation.
#[derive(Debug)]
pub(in crate::actors) struct CommandResult {
    /// Stands for the result when replicas compare their replies.
    hash: u32,
    pub(in crate::actors) result: Result<ReplyBytes, Failure>,
}

impl CommandResult {
    pub(in crate::actors) fn replied(reply: &[u8], hash: u32) -> Self {
        Self { hash, result: Ok(ReplyBytes::from_slice(reply)) }
    }

    pub(in crate::actors) fn failed(failure: Failure) -> Self {
        Self { hash: 2, result: Err(failure) }
    }
}

/// The reply of [`Actors`](crate::actors::Actors). An [`ActorSystem`](crate::actors::ActorSystem) decodes it.
pub struct ActorReply<T, const VERSION: u32>(
    pub(in crate::actors) CommandResult,
    pub(in crate::actors) PhantomData<fn(T)>,
);

impl<T, const VERSION: u32> ActorReply<T, VERSION> {
    /// Decodes the reply to a [call](ActorOperation::call) of an actor of the type `A`, for
    /// [`Replies::send_reply`](crate::Replies::send_reply).
    ///
    /// # Errors
    /// [`Failed`](ActorError::Failed) if the message had no effect, and
    /// [`Unreadable`](ActorError::Unreadable) if the reply is no `A::Reply`.
    pub fn into_result<A: Actor>(self) -> Result<A::Reply, ActorError> {
        Ok(decode_received(&self.0.result?, A::MIGRATION)?)
    }
}

impl<T: ActorTypes, const VERSION: u32> Payload for ActorReply<T, VERSION> {
    fn encode(&self, into: &mut Vec<u8>) {
        into.push(FORMAT);
        into.extend_from_slice(&self.0.hash.to_le_bytes());
        into.push(self.0.result.is_err().into());
        match &self.0.result {
            Ok(reply) => into.extend_from_slice(reply),
            Err(failure) => {
                crate::codec::encode_unmarked(failure, into).expect("it can always be encoded")
            }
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
