//! The functions of one actor type, without that type, and their arguments.

use super::{
    Actor, ActorId, ActorLimits, Encoded, Failure, Position,
    loading::Versions,
    operation::Caller,
    outputs::{Fired, Outputs},
    reads::catalog::{Declared, DeclaredIndex},
    state::record::ActorRecord,
    summary::Summary,
    value::decode,
};
use crate::{
    Commit, PayloadError,
    codec::Rewrite,
    guard::{self, Fault, Site},
};
use std::any::Any;

/// Looks up a type by its name.
pub(super) type Find = fn(&str) -> Result<&'static ActorType, Failure>;

/// The types and the version of this binary.
#[derive(Clone, Copy)]
pub(super) struct Binary {
    pub(super) find: Find,
    pub(super) version: u32,
}

/// The functions of one actor type.
#[doc(hidden)]
#[derive(Debug)]
pub struct ActorType {
    pub(super) name: &'static str,
    pub(super) since: u32,
    pub(super) is_workflow: bool,
    pub(super) retention: Option<super::workflows::Retention>,
    pub(super) decode_message: fn(&[u8]) -> Result<AnyMessage, Failure>,
    pub(super) rewrite_message: Rewrite,
    pub(super) check_reply: fn(&[u8]) -> Result<(), PayloadError>,
    pub(super) check_state: fn(&[u8]) -> Result<(), PayloadError>,
    pub(super) check_jump: fn(&ActorRecord<'_>, Versions) -> Result<(), Failure>,
    /// Returns the state as of the active version.
    pub(super) current_state: fn(&ActorRecord<'_>, Versions) -> Result<Encoded, Failure>,
    pub(super) load: Load,
    pub(super) migrate: Migrate,
    pub(super) reads: fn() -> Declared,
    pub(super) handle: Handle,
    pub(super) compare: Compare,
    pub(super) handle_format_1: HandleFormat1,
    pub(super) reply_schema: fn() -> u64,
}

impl ActorType {
    /// Whether a stored actor needs `upgrade`. The library itself evolves the state of a workflow.
    pub(super) fn is_outdated(&self, record: &ActorRecord<'_>, versions: Versions) -> bool {
        record.version < versions.active && !self.is_workflow
    }
}

/// Returns a stored actor as of the given version, which is the active one or that of this binary.
pub(super) type Load = fn(&ActorRecord<'_>, Versions, u32) -> Result<Box<dyn Any>, Failure>;

/// See [`migrate`](super::loading::migrate).
pub(super) type Migrate = fn(&mut ActorRecord<'_>, Versions, &mut Vec<u8>) -> Result<Option<String>, Failure>;

/// The part of a context that does not depend on the actor's type.
pub(super) struct Call<'a> {
    pub(super) commit: &'a Commit,
    pub(super) actor: &'a ActorId,
    pub(super) sender: Option<&'a ActorId>,
    pub(super) limits: &'a ActorLimits,
    /// `None` in a `TestActor`, which has no list of types.
    pub(super) find: Option<Find>,
    pub(super) seed: std::cell::Cell<u64>,
    /// The version of this binary, or `None` under the rules of format 1.
    pub(super) writer: Option<u32>,
    /// Whether the state has format 6, so that new workflows get journals of format 2.
    pub(super) has_format_6: bool,
    /// Whether an operator holds the turns of workflows.
    pub(super) are_turns_held: bool,
    /// The position of the last effect or event.
    pub(super) position: Position,
    /// `None` unless the message is that of a timer.
    pub(super) timer: Option<Fired>,
    pub(super) outputs: &'a mut Outputs,
}

/// Runs the handler, and updates the timers and the writer of the record. The new state is left in the call's
/// outputs.
pub(super) type Handle = fn(Call<'_>, &mut ActorRecord<'_>, Delivery<'_>) -> Result<(), Failed>;

/// A message for a handler.
pub(super) struct Delivery<'a> {
    pub(super) message: &'a [u8],
    pub(super) versions: Versions,
    pub(super) source: Source<'a>,
    pub(super) indexes: &'a [DeclaredIndex],
}

pub(super) enum Source<'a> {
    /// A caller, with the buffer for the reply.
    Caller(Caller, &'a mut Vec<u8>),
    /// A message that the binary with this version has stored.
    Stored(u32),
}

/// Runs the handler and updates the timers of the record. The new state is left in the call's outputs.
pub(super) type HandleFormat1 =
    fn(Call<'_>, &mut ActorRecord<'_>, AnyMessage, Option<&mut Format1Reply>) -> Result<(), Failed>;

/// The reply to a caller.
#[derive(Default)]
pub(super) struct Format1Reply {
    pub(super) bytes: Vec<u8>,
    pub(super) summary: Summary,
}

/// Returns the fingerprint of a message, and whether it repeats the one with the given fingerprint.
pub(super) type Compare = fn(&[u8], Option<u64>) -> Result<(u64, bool), Failure>;

/// A decoded message.
pub(super) struct AnyMessage {
    message: Box<dyn Any + Send>,
    /// The version that introduced the message and its actor type.
    pub(super) introduced_in: u32,
}

impl AnyMessage {
    pub(super) fn into_inner<A: Actor>(self) -> A::Message {
        *self.message.downcast().expect("the same type has decoded it")
    }
}

/// A failure, with the details that only operators may see.
pub(super) struct Failed {
    pub(super) failure: Failure,
    pub(super) fault: Option<Fault>,
}

impl Failed {
    pub(super) fn panicked(text: String) -> Self {
        Fault::Panicked(text).into()
    }

    /// Whether the code hangs or ends the process.
    pub(super) fn is_of_culprit(&self) -> bool {
        matches!(self.fault, Some(Fault::TimedOut(_) | Fault::Crashed))
    }

    /// Logs a fault that becomes no dead letter.
    pub(super) fn warn_of_fault(&self, actor: &ActorId) {
        match &self.fault {
            Some(Fault::Panicked(panic)) => {
                tracing::warn!(target: "vsr::actors", %actor, panic, "an actor panicked in a request");
            }
            Some(Fault::TimedOut(_)) => {
                tracing::error!(target: "vsr::actors", %actor, "a handler has timed out")
            }
            Some(reason) => tracing::error!(target: "vsr::actors", %actor, %reason, "a request was refused"),
            None => {}
        }
    }

    /// Returns the text for a dead letter.
    pub(super) fn reason(&self) -> String {
        self.fault.as_ref().map_or_else(|| self.failure.to_string(), Fault::to_string)
    }
}

impl From<Fault> for Failed {
    fn from(fault: Fault) -> Self {
        // Replicas and clients of earlier releases could not decode a new variant for a crash.
        let failure =
            if let Fault::TimedOut(after) = fault { Failure::TimedOut { after } } else { Failure::Panicked };
        Self { failure, fault: Some(fault) }
    }
}

/// Runs the application's code through the [guard](crate::guard).
#[inline]
pub(super) fn guarded<T>(site: Site, code: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failed> {
    Ok(guard::run(site, code)??)
}

impl From<Failure> for Failed {
    fn from(failure: Failure) -> Self {
        Self { failure, fault: None }
    }
}

pub(super) fn check_active(needed: u32, active: u32) -> Result<(), Failure> {
    if needed > active { Err(Failure::NotActive { needed, active }) } else { Ok(()) }
}

/// Decodes a stored actor, which was checked when it was written or restored.
///
/// # Panics
/// If it cannot be decoded anyway, because a higher version has written it.
pub(super) fn stored<A: Actor>(record: &ActorRecord<'_>) -> A {
    decode(record.state).unwrap_or_else(|error| panic!("a stored actor {:?} is unreadable: {error}", A::NAME))
}

pub(super) fn upgraded<A: Actor>(mut actor: A, from: u32, to: u32) -> A {
    if from < to {
        actor.upgrade(from + 1..=to);
    }
    actor
}

/// Returns a stored actor as of `version`.
pub(super) fn load<A: Actor>(record: &ActorRecord<'_>, version: u32) -> A {
    upgraded(stored(record), record.version, version)
}

pub(super) fn decode_message<A: Actor>(bytes: &[u8]) -> Result<AnyMessage, Failure> {
    let message = decode(bytes).map_err(|error| Failure::unencodable::<A::Message>(error.why))?;
    Ok(AnyMessage { introduced_in: A::introduced_in(&message).max(A::SINCE), message: Box::new(message) })
}
