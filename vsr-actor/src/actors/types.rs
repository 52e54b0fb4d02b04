//! The list of a group's actor types, and the code that is specific to each type.

use super::{
    Actor, Encoded, Failure,
    execution::{handler, repeats},
    format_1,
    state::record::Record,
    value::{decode, encode},
};
use crate::{Payload, PayloadError, util::panics::caught};
use std::any::Any;

/// The actor types of a group: one [`Actor`], or a tuple of up to twelve. Tuples can be nested.
///
/// Their order has no meaning, and may change between versions.
///
/// ```
/// use vsr_actor::actors::{ActorOperation, ActorReply, ActorTypes, Actors};
///
/// /// The client that an `ActorSystem` wraps, for any list of types.
/// async fn call<T: ActorTypes>(client: vsr_actor::Client<Actors<T>>, operation: ActorOperation<T>) {
///     let _reply: Result<ActorReply<T, 0>, _> = client.request(operation).await;
/// }
/// ```
pub trait ActorTypes: 'static {
    #[doc(hidden)]
    fn find_by(is_wanted: &mut impl FnMut(&ActorType) -> bool) -> Option<&'static ActorType>;

    #[doc(hidden)]
    fn visit(_visitor: &mut impl VisitActor) {}
}

/// Code that needs the Rust type of each actor, such as the server's for JSON.
#[doc(hidden)]
pub trait VisitActor {
    fn visit<A: Actor>(&mut self);
}

impl<A: Actor> ActorTypes for A {
    #[inline]
    fn find_by(is_wanted: &mut impl FnMut(&ActorType) -> bool) -> Option<&'static ActorType> {
        let this = const {
            &ActorType {
                name: A::NAME,
                since: A::SINCE,
                decode_message: decode_message::<A>,
                check_state: |state| decode::<A>(state).map(drop),
                current_state: current_state::<A>,
                handle: handler::handle::<A>,
                compare: repeats::compare::<A::Message>,
                handle_format_1: format_1::handle::<A>,
                reply_schema: <A::Reply as Payload>::named_schema,
            }
        };
        is_wanted(this).then_some(this)
    }

    fn visit(visitor: &mut impl VisitActor) {
        visitor.visit::<A>();
    }
}

macro_rules! tuples {
    () => {};
    ($first:ident $($rest:ident)*) => {
        impl<$first: ActorTypes, $($rest: ActorTypes),*> ActorTypes for ($first, $($rest,)*) {
            #[inline]
            fn find_by(is_wanted: &mut impl FnMut(&ActorType) -> bool) -> Option<&'static ActorType> {
                $first::find_by(is_wanted)$(.or_else(|| $rest::find_by(is_wanted)))*
            }

            fn visit(visitor: &mut impl VisitActor) {
                $first::visit(visitor);
                $($rest::visit(visitor);)*
            }
        }
        tuples!($($rest)*);
    };
}

tuples!(A B C D E F G H I J K L);

/// Looks up a type by its name.
pub(super) type Find = fn(&str) -> Result<&'static ActorType, Failure>;

pub(super) fn find<T: ActorTypes>(name: &str) -> Result<&'static ActorType, Failure> {
    let unknown = || Failure::UnknownType { name: name.chars().take(100).collect() };
    T::find_by(&mut |it| it.name == name).ok_or_else(unknown)
}

pub(super) fn for_each<T: ActorTypes>(mut visit: impl FnMut(&ActorType)) {
    T::find_by(&mut |it| {
        visit(it);
        false
    });
}

/// The functions of one actor type.
#[doc(hidden)]
#[derive(Debug)]
pub struct ActorType {
    pub(super) name: &'static str,
    pub(super) since: u32,
    pub(super) decode_message: fn(&[u8]) -> Result<AnyMessage, Failure>,
    pub(super) check_state: fn(&[u8]) -> Result<(), PayloadError>,
    /// Returns the state as of the given version.
    pub(super) current_state: fn(&Record<'_>, u32) -> Result<Encoded, Failure>,
    pub(super) handle: handler::Handle,
    pub(super) compare: repeats::Compare,
    pub(super) handle_format_1: format_1::Handle,
    pub(super) reply_schema: fn() -> u64,
}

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
    pub(super) panic: Option<String>,
}

impl Failed {
    pub(super) fn panicked(text: String) -> Self {
        Self { failure: Failure::Panicked, panic: Some(text) }
    }

    /// Returns the text for a dead letter.
    pub(super) fn reason(&self) -> String {
        self.panic.as_ref().map_or_else(|| self.failure.to_string(), |text| format!("panic: {text}"))
    }
}

impl From<Failure> for Failed {
    fn from(failure: Failure) -> Self {
        Self { failure, panic: None }
    }
}

pub(super) fn check_active(needed: u32, active: u32) -> Result<(), Failure> {
    if needed > active { Err(Failure::NotActive { needed, active }) } else { Ok(()) }
}

fn decode_message<A: Actor>(bytes: &[u8]) -> Result<AnyMessage, Failure> {
    let message = decode(bytes).map_err(|error| Failure::unencodable::<A::Message>(error.why))?;
    Ok(AnyMessage { introduced_in: A::introduced_in(&message).max(A::SINCE), message: Box::new(message) })
}

/// Decodes a stored actor, which was checked when it was written or restored.
///
/// # Panics
/// If it cannot be decoded anyway, because a higher version has written it.
pub(super) fn stored<A: Actor>(record: &Record<'_>) -> A {
    decode(record.state).unwrap_or_else(|error| panic!("a stored actor {:?} is unreadable: {error}", A::NAME))
}

pub(super) fn upgraded<A: Actor>(mut actor: A, from: u32, to: u32) -> A {
    if from < to {
        actor.upgrade(from + 1..=to);
    }
    actor
}

/// Returns a stored actor as of `version`.
pub(super) fn load<A: Actor>(record: &Record<'_>, version: u32) -> A {
    upgraded(stored(record), record.version, version)
}

fn current_state<A: Actor>(record: &Record<'_>, version: u32) -> Result<Encoded, Failure> {
    if record.version == version {
        return Ok(Encoded(record.state.into()));
    }
    let mut bytes = Vec::new();
    caught(|| encode(&load::<A>(record, version), &mut bytes)).map_err(|_| Failure::Panicked)??;
    Ok(Encoded(bytes.into()))
}
