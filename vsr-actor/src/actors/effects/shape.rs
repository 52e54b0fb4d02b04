//! Explains an effect function of the wrong shape. The other bounds of `Effects::on` imply these traits, so they
//! only add a message.

use super::Attempt;
use crate::actors::model::Effect;

#[diagnostic::on_unimplemented(
    message = "this function cannot run the effect `{E}`",
    label = "it has the wrong shape",
    note = "write `async fn run(effect: MyEffect, attempt: Attempt) -> Result<Output, EffectError>`, where `Output` is the type in `impl Effect for MyEffect`",
    note = "for another error type than `EffectError`, use `Effects::register`"
)]
pub trait EffectFunction<E, X> {}

#[diagnostic::do_not_recommend]
impl<E: Effect, X, R, F> EffectFunction<E, X> for R
where
    R: Fn(E, Attempt) -> F,
    F: Future<Output: ResultOf<E::Output, X>>,
{
}

/// A bound instead of an equality, because the compiler shows the message above only for an unmet bound.
pub trait ResultOf<T, X> {}

impl<T, X> ResultOf<T, X> for Result<T, X> {}
