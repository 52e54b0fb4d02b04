//! Messages that know their actor and the type of their reply.

use super::{
    actor::Actor,
    error::Failure,
    value::{decode, encode_checked, mark_message},
};
use crate::PayloadError;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned, ser};
use std::fmt;

/// A call of one method of an actor. [`#[actor]`](macro@crate::actor) implements it for the struct of each
/// `#[message]` and `#[transaction]`. Timers, asks and effects take the actor's message, which is `method.into()`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not the struct of a `#[message]` or `#[transaction]` method",
    label = "write one such as `Deposit {{ cents }}`",
    note = "the struct of a `#[query]` goes to `query`, the input of a workflow to `start`, and the message of a hand-written actor to `request`, `call` or `send`",
    note = "in a transaction, call a query as a plain method: `tx.state::<Account>(key).balance()`"
)]
pub trait ActorMethod: Into<<Self::Actor as Actor>::Message> + Send + 'static {
    /// The name of its HTTP route.
    const METHOD: &'static str;

    #[doc(hidden)]
    const RETURNS_RESULT: bool = false;

    /// The actor that has the method.
    type Actor: Actor;

    /// What the method returns.
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    #[doc(hidden)]
    fn __is_refusal(_reply: &Self::Reply) -> bool {
        false
    }
}

/// The reply of any method of an [`#[actor]`](macro@crate::actor). It is stored as the bare value, without the
/// method's name.
///
/// `invoke` returns the method's own type instead. So you need this only for mocks and custom transports.
/// [Read](Self::read) it before you write it as JSON, because only its type knows that form.
#[must_use = "the reply may be a refusal: use `invoke`, which returns the method's own type"]
#[non_exhaustive]
pub struct MethodReply {
    value: Box<dyn AnyReply>,
    is_refusal: bool,
}

impl MethodReply {
    /// Wraps what the method `M` has returned.
    pub fn of<M: ActorMethod>(reply: M::Reply) -> Self {
        Self { is_refusal: M::__is_refusal(&reply), value: Box::new(reply) }
    }

    /// Returns the value, as the reply to the method `M`.
    ///
    /// # Errors
    /// If it has another type.
    pub fn read<M: ActorMethod>(&self) -> Result<M::Reply, PayloadError> {
        self.decode()
    }

    fn decode<T: DeserializeOwned>(&self) -> Result<T, PayloadError> {
        let mut bytes = Vec::new();
        self.value
            .encode(&mut bytes)
            .map_err(|failure| crate::codec::payload_error::<T>(failure.to_string()))?;
        decode(&bytes)
    }
}

/// A reply that is checked against its own type.
pub(in crate::actors) trait AnyReply: Send {
    fn encode(&self, into: &mut Vec<u8>) -> Result<(), Failure>;

    fn mark(&self, encoded: &mut Vec<u8>);
}

impl<T: Serialize + DeserializeOwned + Send> AnyReply for T {
    #[inline]
    fn encode(&self, into: &mut Vec<u8>) -> Result<(), Failure> {
        encode_checked(self, into)
    }

    fn mark(&self, encoded: &mut Vec<u8>) {
        mark_message::<T>(encoded);
    }
}

/// Returns the value in the reply of a method, or the reply of a hand-written actor.
#[inline]
pub(in crate::actors) fn value_of<A: Actor>(reply: &A::Reply) -> &dyn AnyReply {
    match castaway::cast!(reply, &MethodReply) {
        Ok(wrapped) => &*wrapped.value,
        Err(plain) => plain,
    }
}

/// Whether a method has returned `Err`.
#[inline]
pub(in crate::actors) fn is_refusal<A: Actor>(reply: &A::Reply) -> bool {
    castaway::cast!(reply, &MethodReply).is_ok_and(|wrapped| wrapped.is_refusal)
}

impl Serialize for MethodReply {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.decode::<rmpv::Value>().map_err(ser::Error::custom)?.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for MethodReply {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        rmpv::Value::deserialize(deserializer)
            .map(|value| Self { value: Box::new(value), is_refusal: false })
    }
}

impl fmt::Debug for MethodReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.decode::<rmpv::Value>() {
            Ok(value) => write!(f, "MethodReply({value})"),
            Err(error) => write!(f, "MethodReply(<{error}>)"),
        }
    }
}
