//! The application's function for one type of effect, without its types.

use super::{Attempt, EffectError, scheduler::Job, shared::Shared};
use crate::{
    actors::{
        handler::{catalog::TryEffect, sites},
        model::{
            Actor, Effect, Failure, GaveUp,
            losses::{check_written, decode_written},
            value::{decode_stored, encode_checked},
        },
        state::effects::PendingEffect,
    },
    guard::{self, Code, Fault},
};
use async_trait::async_trait;
use bytes::Bytes;
use std::marker::PhantomData;

/// The encoded message for the actor, if there is one, or why it cannot be made.
pub(in crate::actors) type Outcome = Result<Option<Bytes>, String>;

/// Why an attempt has no outcome.
pub(in crate::actors) enum Unfinished {
    Failed(EffectError),
    /// It does not count as an attempt. For example, the effect waits for a binary that knows all of it.
    Unable(String),
    /// This message ends the effect, unless another runner has begun an attempt.
    Rejected(Bytes),
}

#[async_trait]
pub(in crate::actors) trait Function: Send + Sync {
    /// `version` is that of this binary.
    async fn run(
        &self,
        shared: &Shared,
        job: &Job,
        version: u32,
        attempt: Attempt,
    ) -> Result<Outcome, Unfinished>;

    fn give_up(&self, effect: &PendingEffect, version: u32, gave_up: GaveUp) -> Outcome;

    /// Returns the check for the trial of a version, if its effects have a type of the application.
    fn trial(&self) -> Option<TryEffect> {
        None
    }

    /// Whether its messages have only the library's own types, which need no check.
    fn is_of_library(&self) -> bool {
        false
    }

    /// Returns the key of a step, which takes the place of its effect's id.
    fn step_key(&self, _: &PendingEffect) -> Option<String> {
        None
    }

    /// Returns the message for a step that has succeeded, although its job was cut off in the turn behind it.
    fn succeeded(&self, _: &Shared, _: &Job) -> Option<Bytes> {
        None
    }

    /// Returns the message for a step that was cancelled before its first attempt.
    fn withdrawn(&self, _: &PendingEffect) -> Option<Bytes> {
        None
    }

    /// Returns the message that makes a workflow stuck, because its own code has timed out.
    fn stuck(&self, _: &Shared, _: &Job, _reason: &str) -> Option<Bytes> {
        None
    }

    /// Returns a message if the actor can request its effect again after a while, and has not done so before.
    fn postponed(&self, _: &PendingEffect, _reason: &str) -> Option<Bytes> {
        None
    }

    /// Returns a message if the actor waits for an operator in the place of its effect.
    fn parked(&self, _: &PendingEffect, _reason: &str) -> Option<Bytes> {
        None
    }
}

pub(super) struct Typed<E, R>(pub(super) R, pub(super) PhantomData<fn(E)>);

#[async_trait]
impl<E, R, F, X> Function for Typed<E, R>
where
    E: Effect,
    R: Fn(E, Attempt) -> F + Send + Sync,
    F: Future<Output = Result<E::Output, X>> + Send,
    X: Into<EffectError>,
{
    async fn run(
        &self,
        _: &Shared,
        job: &Job,
        version: u32,
        attempt: Attempt,
    ) -> Result<Outcome, Unfinished> {
        let writer = job.effect.writer;
        let effect = &job.effect.effect;
        let running = match decode_stored::<E>(effect) {
            Ok(decoded) => {
                check_written(&decoded, effect, writer, version, E::Actor::MIGRATION)
                    .map_err(|failure| Unfinished::Unable(failure.to_string()))?;
                (self.0)(decoded.0, attempt)
            }
            Err(failure) if writer > version => {
                return Err(Unfinished::Unable(failure.to_string()));
            }
            Err(failure) => return Err(Unfinished::Failed(failure.into())),
        };

        let output = running.await.map_err(|error| Unfinished::Failed(error.into()))?;
        Ok(outcome::<E>(&job.effect, version, Ok(output)))
    }

    fn give_up(&self, effect: &PendingEffect, version: u32, gave_up: GaveUp) -> Outcome {
        outcome::<E>(effect, version, Err(gave_up))
    }

    fn trial(&self) -> Option<TryEffect> {
        Some(|effect, version| decode_effect::<E>(effect, version).map(drop))
    }
}

fn decode_effect<E: Effect>(effect: &PendingEffect, version: u32) -> Result<E, Failure> {
    Ok(decode_written(&effect.effect, effect.writer, version, E::Actor::MIGRATION)?.0)
}

fn outcome<E: Effect>(
    effect: &PendingEffect,
    version: u32,
    result: Result<E::Output, GaveUp>,
) -> Outcome {
    let encode = || -> Result<_, EffectError> {
        let effect = decode_effect::<E>(effect, version)?;
        let Some(message) = effect.into_message(result) else { return Ok(None) };
        let mut bytes = Vec::with_capacity(64);
        encode_checked(&message, &mut bytes)?;
        Ok(Some(bytes.into()))
    };

    let encoded =
        guard::run(sites::of_effect(Code::Outcome, effect), encode).map_err(outcome_failed)?;
    encoded.map_err(|error| error.to_string())
}

pub(super) fn outcome_failed(fault: Fault) -> String {
    match fault {
        Fault::Panicked(panic) => format!("`into_message` has panicked: {panic}"),
        fault => format!("`into_message` has failed: {fault}"),
    }
}
