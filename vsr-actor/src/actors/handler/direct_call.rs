//! Rolls back a transaction that was called as a plain method, such as `self.pay(…)`. Only `#[actor]` uses this.

use super::{context::ActorContext, transaction::Transaction};
use crate::actors::model::{
    Actor, Failure,
    returned::TransactionResult,
    value::{decode, encoded_checked},
};

/// Runs a method, and after an `Err` gives the actor its earlier state. An actor need not be `Clone`, so the copy
/// is its encoding.
pub fn restoring_state<A: Actor, R: TransactionResult>(
    actor: &mut A,
    method: impl FnOnce(&mut A) -> R,
) -> R {
    let saved = encoded_checked(actor);
    let result = method(actor);
    if result.is_refusal() {
        let earlier = saved.and_then(|saved| decode(&saved).map_err(Failure::undecodable));
        *actor = earlier.unwrap_or_else(|failure| {
            panic!("cannot roll back a transaction to the state in which it was called: {failure}")
        });
    }
    result
}

/// Runs a method, and after an `Err` drops what it has emitted and invoked.
pub fn restoring_outputs<'a, C: AnyContext<'a>, R: TransactionResult>(
    context: &mut C,
    method: impl FnOnce(&mut C) -> R,
) -> R {
    let savepoint = context.plain().call.begin_transaction();
    let result = method(context);
    if result.is_refusal() {
        context.plain().call.roll_back(savepoint);
    }
    result
}

/// Either context that a transaction may take.
pub trait AnyContext<'a> {
    type Actor;

    fn plain(&mut self) -> &mut ActorContext<'a, Self::Actor>;
}

impl<'a, A> AnyContext<'a> for ActorContext<'a, A> {
    type Actor = A;

    fn plain(&mut self) -> &mut Self {
        self
    }
}

impl<'a, A> AnyContext<'a> for Transaction<'_, 'a, A> {
    type Actor = A;

    fn plain(&mut self) -> &mut ActorContext<'a, A> {
        self
    }
}
