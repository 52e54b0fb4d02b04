//! Describes the operations of a saga. Nothing runs before a role takes them.

use super::{
    answer::{Answer, Done, StepAnswer},
    work::{Action, Decisive, Receiver, Work},
};
use crate::actors::{
    effects::{Attempt, EffectError},
    handler::repeats::compare,
    model::{Actor, ActorId, ActorMethod, summary::content_hash, value::encoded_checked},
    workflow_data::journal::Kind,
    workflows::{
        Run, Workflow,
        describing::{erased, message_signature, milliseconds, rehash, step_signature},
        pending::{decoded, decoded_from},
        replay::MessageType,
        run::start_for,
    },
};
use serde::{Serialize, de::DeserializeOwned};
use std::time::Duration;

/// A step, a call or a child whose answer says whether it was done.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an operation that fits here",
    label = "pass `step(…)`, `invoke(…)`, `call(…)` or `child(…)`. Only `undoable` takes a step with a void"
)]
pub trait Operation {
    /// Its value if it was done.
    type Value: Serialize + DeserializeOwned + Send + 'static;

    #[doc(hidden)]
    fn into_work(self) -> Decisive<Self::Value>;
}

/// What [`step`] describes.
#[derive(Debug)]
#[must_use = "this only describes an operation: pass it to `undoable`, `irreversible` or `independent`"]
#[non_exhaustive]
pub struct Step<A>(Work<A>);

/// What [`invoke`] and [`call`] describe.
#[derive(Debug)]
#[must_use = "this only describes an operation: pass it to `undoable`, `irreversible` or `independent`"]
#[non_exhaustive]
pub struct Call<A>(Work<A>);

/// What [`child`] describes.
#[derive(Debug)]
#[must_use = "this only describes an operation: pass it to `undoable`, `irreversible` or `independent`"]
#[non_exhaustive]
pub struct Child<T>(Work<T>);

/// A step with a [void](Step::void).
#[derive(Debug)]
#[must_use = "this only describes an operation: pass it to `undoable`"]
#[non_exhaustive]
pub struct Voidable<A> {
    pub(super) step: Step<A>,
    pub(super) void: Action<String>,
}

/// Describes I/O. `code` is retried after an error, and must pass [`Attempt::key`] to its receiver.
///
/// It returns `Ok(Err(reason))` only for the receiver's lasting verdict on that key, such as a declined card. A timeout,
/// a 401 or a 500 is an error, and not an answer.
///
/// The input is part of the key, as for [`step_with`](crate::actors::workflows::WorkflowContext::step_with). Use only
/// values that a restore cannot change, and let the closure capture a fetched price. Capture it exactly as a step has
/// returned it, because a replay cannot notice that a deploy has changed a captured value.
///
/// # Panics
/// If the name is `workflow-turn`.
pub fn step<I, A, F>(
    name: &'static str,
    input: I,
    code: impl FnOnce(I, Attempt) -> F + Clone + Send + Sync + 'static,
) -> Step<A>
where
    I: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
    A: Serialize + DeserializeOwned + 'static,
    F: Future<Output = Result<A, EffectError>> + Send + 'static,
{
    let signature = step_signature(name, content_hash(&input));
    let encoded = encoded_checked(&input);
    let receiver = Receiver::Step(erased(move |attempt| code(input, attempt)), rehash::<I>);
    Step(Work::new(signature, receiver, encoded, Box::new(decoded)))
}

/// Describes a call of an actor's method. It reaches the actor exactly once, and is not done if the handler fails.
pub fn invoke<M: ActorMethod>(key: impl AsRef<str>, method: M) -> Call<M::Reply> {
    call_as::<M::Actor, _>(key.as_ref(), &method.into())
}

/// Like [`invoke`], for a hand-written actor.
pub fn call<A: Actor>(key: impl AsRef<str>, message: A::Message) -> Call<A::Reply> {
    call_as::<A, _>(key.as_ref(), &message)
}

fn call_as<A: Actor, R: Serialize + DeserializeOwned + 'static>(
    key: &str,
    message: &A::Message,
) -> Call<R> {
    let to = ActorId::of::<A>(key);
    let signature = message_signature(Kind::Call, &to, content_hash(message));
    let receiver = Receiver::Actor(to, message_type::<A::Message>());
    Call(Work::new(signature, receiver, encoded_checked(message), Box::new(decoded_from::<A, R>)))
}

fn message_type<M: Serialize + DeserializeOwned>() -> MessageType {
    MessageType { rehash: rehash::<M>, compare: compare::<M> }
}

/// Describes another workflow. A saga that fails is not done, and the failure of a plain workflow is unknown.
///
/// Only an independent child may exist already, or have other parents. A child that this saga has started, and that has
/// failed or was undone, runs again with new keys.
pub fn child<C: Workflow>(key: impl AsRef<str>, input: C) -> Child<C::Output> {
    let to = ActorId::of::<Run<C>>(key.as_ref());
    let signature = message_signature(Kind::Child, &to, None);
    Child(Work::new(
        signature,
        Receiver::Child(to, start_for::<C>, message_type::<C>()),
        encoded_checked(&input),
        Box::new(decoded_from::<Run<C>, _>),
    ))
}

impl<A: 'static> Step<A> {
    /// Ends the retries after this time. The attempt in flight is awaited, so the step may still succeed.
    ///
    /// An outage that outlasts it leaves the outcome unknown. So give a payment a deadline only together with a
    /// [void](Self::void), or if late work does harm.
    pub fn deadline(mut self, after: Duration) -> Self {
        self.0.deadline = Some(milliseconds(after));
        self
    }

    /// Says how long the receiver remembers a key. After that, neither the library nor an operator repeats an attempt.
    /// The default is 23 hours, and it counts from the start of the step.
    pub fn key_lifetime(mut self, lifetime: Duration) -> Self {
        self.0.key_lifetime = milliseconds(lifetime);
        self
    }

    /// Says what the step's value means, as in `.answer(|seat| seat.ok_or(SoldOut))`.
    pub fn answer<B: StepAnswer>(self, read: impl Fn(A) -> B + Send + Sync + 'static) -> Step<B> {
        Step(self.0.map(read))
    }

    /// Says that any value means done.
    pub fn done(mut self) -> Step<Done<A>> {
        self.0.is_always_done = true;
        Step(self.0.map(Done))
    }

    /// Lets an undoable step with an unknown outcome fail instead of asking. `void` receives its key, and runs at the
    /// saga's end, even after `Ok`.
    ///
    /// A void must take back what has happened, if anything, and block a late request. A plain refund does not.
    pub fn void<O: Operation>(
        self,
        void: impl FnOnce(String) -> O + Send + 'static,
    ) -> Voidable<A> {
        Voidable { step: self, void: Action::new(void) }
    }
}

impl<A: 'static> Voidable<A> {
    /// See [`Step::deadline`].
    pub fn deadline(self, after: Duration) -> Self {
        Self { step: self.step.deadline(after), ..self }
    }

    /// See [`Step::key_lifetime`].
    pub fn key_lifetime(self, lifetime: Duration) -> Self {
        Self { step: self.step.key_lifetime(lifetime), ..self }
    }
}

impl<A: 'static> Call<A> {
    /// Says what the reply means, as in `.answer(|seat| seat.ok_or("taken"))`.
    pub fn answer<B: Answer>(self, read: impl Fn(A) -> B + Send + Sync + 'static) -> Call<B> {
        Call(self.0.map(read))
    }

    /// Says that any reply means done.
    pub fn done(self) -> Call<Done<A>> {
        Call(self.0.map(Done))
    }
}

impl<T> Child<T> {
    /// Cancels the child after this time. Its result is awaited, so it may still complete. A child that another has
    /// started or awaits is not cancelled.
    pub fn deadline(mut self, after: Duration) -> Self {
        self.0.deadline = Some(milliseconds(after));
        self
    }
}

impl<A: StepAnswer> Operation for Step<A> {
    type Value = A::Value;

    fn into_work(self) -> Decisive<A::Value> {
        self.0.map(A::into_result)
    }
}

impl<A: Answer> Operation for Call<A> {
    type Value = A::Value;

    fn into_work(self) -> Decisive<A::Value> {
        self.0.map(A::into_result)
    }
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Operation for Child<T> {
    type Value = T;

    fn into_work(self) -> Decisive<T> {
        self.0.map(Ok)
    }
}

impl<T> Action<T> {
    pub(super) fn new<O: Operation>(describe: impl FnOnce(T) -> O + Send + 'static) -> Self {
        Self(Box::new(move |argument| describe(argument).into_work().without_value()))
    }
}
