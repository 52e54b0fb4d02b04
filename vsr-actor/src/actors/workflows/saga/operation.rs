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
/// # The answer
/// `code` returns `Ok(Err(reason))` only for the receiver's final verdict on that step key, such as
/// a declined card. The reason is a `String`, or a
/// [`FailureReason`](crate::actors::workflows::FailureReason) that code can match. A timeout, a
/// 401, a 409 or a 500 is an error, and not an answer.
///
/// [`Retry::reject`](crate::actors::Retry::reject) says only that this attempt has not acted. The
/// step is not done if that was the first attempt. If an earlier attempt may have acted, as one
/// before a failover may, the outcome is unknown.
///
/// # The input
/// The input is part of the step key, as for
/// [`step_with`](crate::actors::workflows::WorkflowContext::step_with). Use only values that a
/// restore cannot change, and let the closure capture a fetched price. Capture it exactly as a step
/// has returned it, because a replay cannot notice that a deploy has changed a captured value.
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

/// Describes a call of an actor's method, which reaches the actor exactly once.
///
/// The outcome of a call is never unknown. If the handler fails, as by a panic, it is not done, and a saga that
/// then fails is a [possible loss](crate::actors::workflows::WorkflowInfo::possible_loss). So is a saga whose call has
/// changed something and then refused, which only a `#[message]` can do with `Err`.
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

/// Describes another workflow, which runs as a child of this saga.
///
/// # Outcomes
/// A child saga that completes is done. One that fails is not done, because it has undone its own
/// work. The outcome is unknown if the child is a plain workflow that fails or is deleted. If it is a saga that is
/// deleted, or any workflow that has expired without [keeping its result](Workflow::KEY_RETENTION), the parent asks an
/// operator even about an independent child.
///
/// # Cancellation
/// The child is cancelled at its [deadline](Child::deadline), when the saga aborts, and when the
/// code drops an independent child. That does not happen if another caller has started the child or
/// awaits it. The parent always awaits the child's result, so the child may still complete.
///
/// # A workflow key that is taken
/// Only an independent child may exist already, or have other parents. An undoable or irreversible
/// child belongs to one parent, and fails with [`ChildTaken`](crate::actors::Failure::ChildTaken)
/// if its workflow key is taken. So send its webhooks with `signal`: `signal_with_start` could
/// create the child before the parent does.
///
/// If the saga starts its own child again after that has failed or was undone, the child runs anew,
/// with new step keys. A child that is a possible loss fails again instead, until an
/// operator has [resolved](crate::actors::ActorSystem::resolve_workflow) that.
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

    /// Says how long the receiver remembers a step key.
    ///
    /// After that, neither the library nor an operator repeats an attempt. The default is 23 hours,
    /// also for undo actions, and it counts from the start of the step.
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

    /// Lets an undoable step with an unknown outcome fail instead of asking an operator.
    ///
    /// `void` receives the step key, and describes the operation that takes the step back. It must
    /// take back what has happened, if anything, and block a late request. A plain refund does not
    /// block one. The void may run days later, when the receiver has forgotten the step key.
    ///
    /// # When the void runs
    /// The void runs at the saga's end, even if the saga completes. The saga's result waits for it,
    /// and so for the receiver's return from an outage. To tell callers sooner, write the outcome
    /// to the [state](super::Saga::state).
    ///
    /// If the saga aborts, the void runs before the undo actions of earlier operations. After a
    /// debit and an unanswered charge, the charge is voided, and then the debit is undone.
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
