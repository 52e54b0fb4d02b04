//! Passes on a result that was stored before its version was active.

use super::{
    Attempt,
    function::{Function, Outcome, Unfinished},
    scheduler::Job,
    shared::Shared,
};
use crate::actors::{model::GaveUp, state::effects::PendingEffect};
use async_trait::async_trait;
use bytes::Bytes;

/// The function of each [`EARLY_RESULT`](crate::actors::model::command::EARLY_RESULT).
pub(super) struct EarlyResult;

#[async_trait]
impl Function for EarlyResult {
    async fn run(&self, _: &Shared, job: &Job, _: u32, _: Attempt) -> Result<Outcome, Unfinished> {
        Ok(stored_outcome(&job.effect))
    }

    /// A discard cannot change what has already happened.
    fn give_up(&self, effect: &PendingEffect, _: u32, _: GaveUp) -> Outcome {
        stored_outcome(effect)
    }
}

fn stored_outcome(effect: &PendingEffect) -> Outcome {
    Ok(Some(Bytes::copy_from_slice(&effect.effect)))
}
