//! Runs the turns and the steps of workflows, as effects.

mod attempt;
mod cache;
mod catching_up;
mod lookahead;
mod saga;

use super::{
    WorkflowError,
    replay::{Code, Replay},
    reports::{given_up, marked},
};
use crate::{
    actors::{
        effects::{
            Attempt, Retry,
            function::{self, Function, Unfinished},
            scheduler::Job,
            shared::Shared,
        },
        handler::sites,
        model::{ActorId, GaveUp, workflow::TURN},
        state::{effects::PendingEffect, resident::shortened},
        workflow_data::{
            control::{Control, Decision, NextTurn, Obstacle, Step, Turn},
            journal::Attempts,
            maintenance::parking_message,
        },
    },
    guard,
};
use async_trait::async_trait;
use attempt::attempt_step;
use bytes::Bytes;
use cache::{Cache, SharedReplay};
use catching_up::{catch_up, follow};
use lookahead::take_next_turn;
use parking_lot::{Mutex, MutexGuard};
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// The memory for the futures of one runner. Each counts as `FUTURE_BYTES`, and a multiple of its journal.
const CACHE_BYTES: usize = 64 << 20;
const FUTURE_BYTES: usize = 4096;
const JOURNAL_FACTOR: usize = 4;

/// The characters that a journal keeps of the error of an attempt that was repeated.
const ERROR_CHARS: usize = 150;

const NO_SECOND_RUN: &str = "it may run only once, and may have had its attempt. Ask its receiver. If it has not \
    acted, cancel the workflow to give the step up";

pub(super) const NO_CODE: &str = "it has no code: register that with `Effects::workflow`";

/// The futures that were used last. Any other is made again from its journal.
pub(in crate::actors) struct Replays {
    cache: Mutex<Cache>,
    /// The version of this binary.
    deployed: u32,
}

impl Replays {
    pub(in crate::actors) fn new(deployed: u32) -> Self {
        Self { cache: Mutex::default(), deployed }
    }

    fn lock(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock()
    }

    fn forget(&self, run: u64) {
        let replay = self.lock().remove(run);
        // The application's destructors may block, so they run after the lock is released.
        drop(replay);
    }

    /// Returns the cached replay of a run, or a new one. `length` is the size of its journal.
    fn get(&self, code: &Code, actor: &ActorId, run: u64, length: usize) -> SharedReplay {
        // Declared first, so that the application's destructors run after the lock is released.
        let mut evicted = Vec::new();
        let mut cache = self.lock();
        #[cfg(feature = "inject")]
        if super::simulated::EVICTS.get() {
            evicted.push(cache.remove(run));
        }

        let mut bytes = FUTURE_BYTES + JOURNAL_FACTOR * length;
        let replay = match cache.remove(run) {
            Some(cached) => {
                bytes = bytes.max(cached.bytes);
                cached.replay
            }
            None => Arc::new(Replay::new(code, self.deployed, actor, run).into()),
        };

        while cache.bytes > CACHE_BYTES
            && let Some((_, &oldest)) = cache.by_use.first_key_value()
        {
            evicted.push(cache.remove(oldest));
        }
        cache.insert(run, bytes, replay.clone());
        replay
    }
}

/// The function of the turns and steps of one type of workflow.
pub(in crate::actors) struct WorkflowFunction {
    pub(in crate::actors) code: Code,
    pub(in crate::actors) at_most_once: bool,
}

impl WorkflowFunction {
    /// Returns `None` if the workflow has ended.
    async fn turn(
        &self,
        shared: &Shared,
        effect: &PendingEffect,
        turn: Turn,
    ) -> Result<Option<Control>, Unfinished> {
        let actor = &effect.actor;
        let length = turn.from as usize + turn.entries.len();
        let cached = shared.replays.get(&self.code, actor, turn.run, length);
        let mut replay = cached.lock().await;
        replay.log_from(turn.seen, effect.progress.trace);
        let fed = follow(shared, actor, turn.run, &mut replay, turn.from, &turn.entries).await?;
        let Some(fed) = fed else { return Ok(None) };

        #[cfg(feature = "inject")]
        super::simulated::note_turn(actor, turn.run, &replay);

        let has_sagas = shared.has_sagas.load(Relaxed);
        let decision =
            fed.and_then(|()| run_code(actor, || replay.decision(&turn).for_format(has_sagas)));
        if decision.as_ref().map_or(true, Decision::ends) {
            shared.replays.forget(turn.run);
        }
        Ok(Some(turn.decided(decision)))
    }

    /// Makes one attempt at a step. Returns `None` if the workflow no longer has that step.
    async fn step(
        &self,
        shared: &Shared,
        job: &Job,
        step: Step,
        attempt: Attempt,
    ) -> Result<Option<Control>, Unfinished> {
        let effect = &job.effect;
        let name = effect.name();
        let operation = step.operation;
        let runs_once = self.at_most_once && step.is_format_2;
        if let Some(control) = saga::instead_of_attempt(shared, job, &step) {
            return Ok(Some(control));
        }
        if runs_once && step.is_repeat {
            return Ok(Some(Control::Blocked(operation, Obstacle::NoEffect(NO_SECOND_RUN.into()))));
        }

        // Only the workflow's future has the step's closure, so the replay must reach the step.
        let length = step.next.as_ref().map_or(0, |next| next.journal_length() as usize);
        let cached = shared.replays.get(&self.code, &effect.actor, operation.run, length);
        let mut replay = cached.lock().await;
        let fed = match &step.next {
            // These entries may be outdated, so they only continue a future that is in memory.
            Some(NextTurn(from, entries, _)) if replay.length() > 0 => {
                follow(shared, &effect.actor, operation.run, &mut replay, *from, entries).await?
            }
            _ if replay.step(operation.id, name).is_some() => Some(Ok(())),
            _ => catch_up(shared, &effect.actor, operation.run, &mut replay).await?,
        };
        if let Some(Err(reason)) = fed {
            return Ok(Some(self.stuck_at(&step, job, &reason)));
        }

        let Some(code) = replay.step(operation.id, name) else { return Ok(None) };
        drop(replay);
        // A slow step must not keep the future from being evicted.
        let if_still_cached = Arc::downgrade(&cached);
        drop(cached);

        let last_error = effect.progress.last_error.as_ref();
        let error = last_error.map(|error| error.chars().take(ERROR_CHARS).collect());
        let attempts = Attempts { count: attempt.number, error };
        let attempt = Attempt { key: step.key.clone(), undoes: step.undoes.clone(), ..attempt };
        let outcome = match attempt_step(&code, &step, name, attempt).await {
            Ok(outcome) => outcome,
            Err(error) => match Retry::rejection_in(&*error) {
                Some(rejection) if step.expiry.is_some() => {
                    return saga::rejected(job, &step, rejection, attempts).map(Some);
                }
                Some(rejection) if step.is_format_2 => Err(rejection),
                _ => return Err(Unfinished::Failed(error)),
            },
        };

        let done = step.done(outcome, attempts);
        if let Control::Done(_, Ok(value), _) = &done
            && job.is_ordinary()
            && !shared.are_turns_held.load(Relaxed)
            && let Some(ahead) = take_next_turn(shared, job, &step, value, &if_still_cached)
        {
            return Ok(Some(ahead));
        }
        Ok(Some(marked(done, runs_once)))
    }

    fn stuck_at(&self, step: &Step, job: &Job, reason: &str) -> Control {
        let is_untried =
            step.is_format_2 && (self.at_most_once || (!step.is_repeat && job.is_untried));
        let stuck = if is_untried { Control::UntriedStepStuck } else { Control::StepStuck };
        stuck(step.operation, shortened(reason).into())
    }
}

/// Runs a workflow's own code. A fault makes that workflow stuck.
fn run_code<T>(actor: &ActorId, code: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    guard::run(sites::of_actor(guard::Code::Workflow, actor), code)
        .map_err(|fault| fault.to_string())?
}

fn bytes_of(control: Control) -> Bytes {
    control.into_bytes().into()
}

#[async_trait]
impl Function for WorkflowFunction {
    async fn run(
        &self,
        shared: &Shared,
        job: &Job,
        _: u32,
        attempt: Attempt,
    ) -> Result<function::Outcome, Unfinished> {
        let effect = &job.effect;
        let unreadable = |error: crate::PayloadError| Unfinished::Unable(error.to_string());
        let control = if effect.name() == TURN {
            self.turn(shared, effect, effect.effect.decode().map_err(unreadable)?).await?
        } else {
            self.step(shared, job, effect.effect.decode().map_err(unreadable)?, attempt).await?
        };
        Ok(Ok(control.map(bytes_of)))
    }

    fn give_up(&self, effect: &PendingEffect, _: u32, gave_up: GaveUp) -> function::Outcome {
        let runs_once =
            self.at_most_once && effect.effect.decode::<Step>().is_ok_and(|step| step.is_format_2);
        let control = given_up(effect, gave_up).map_err(|error| error.to_string())?;
        Ok(Some(bytes_of(marked(control, runs_once))))
    }

    fn is_of_library(&self) -> bool {
        true
    }

    fn step_key(&self, effect: &PendingEffect) -> Option<String> {
        effect.effect.decode::<Step>().ok().map(|step| step.key)
    }

    fn succeeded(&self, shared: &Shared, job: &Job) -> Option<Bytes> {
        let value = job.step_result.get()?.clone();
        let step: Step = job.effect.effect.decode().ok()?;
        // A lost thread keeps the future locked.
        shared.replays.forget(step.operation.run);
        Some(bytes_of(step.done(Ok(value), Attempts::FIRST)))
    }

    fn withdrawn(&self, effect: &PendingEffect) -> Option<Bytes> {
        let step: Step = effect.effect.decode().ok()?;
        if !step.is_format_2 || step.is_repeat {
            return None;
        }
        Some(bytes_of(step.done(Err(WorkflowError::Cancelled), Attempts::default())))
    }

    fn stuck(&self, shared: &Shared, job: &Job, reason: &str) -> Option<Bytes> {
        let (run, control) = if job.effect.name() == TURN {
            let turn: Turn = job.effect.effect.decode().ok()?;
            (turn.run, turn.decided(Err(reason.into())))
        } else {
            let step: Step = job.effect.effect.decode().ok()?;
            (step.operation.run, self.stuck_at(&step, job, reason))
        };
        // The lost thread keeps the future locked.
        shared.replays.forget(run);
        Some(bytes_of(control))
    }

    fn postponed(&self, effect: &PendingEffect, reason: &str) -> Option<Bytes> {
        if effect.name() == TURN || self.at_most_once {
            return None;
        }

        let step = effect
            .effect
            .decode::<Step>()
            .ok()
            .filter(|step| step.is_format_2 && !step.is_repeat)?;
        Some(bytes_of(Control::StepStuck(step.operation, reason.into())))
    }

    fn parked(&self, effect: &PendingEffect, reason: &str) -> Option<Bytes> {
        parking_message(effect, reason).map(|message| Bytes::from_owner(message.0))
    }
}

/// Takes the turns of a type of workflow whose code is not registered, and makes each of them stuck.
pub(in crate::actors) struct MissingCode;

#[async_trait]
impl Function for MissingCode {
    async fn run(
        &self,
        _: &Shared,
        job: &Job,
        version: u32,
        _: Attempt,
    ) -> Result<function::Outcome, Unfinished> {
        Ok(self.give_up(&job.effect, version, GaveUp::new(NO_CODE)))
    }

    fn give_up(
        &self,
        effect: &PendingEffect,
        _: u32,
        GaveUp { reason }: GaveUp,
    ) -> function::Outcome {
        let turn: Turn = effect.effect.decode().map_err(|error| error.to_string())?;
        Ok(Some(bytes_of(turn.decided(Err(reason)))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actors::workflows::{Run, messages::Untyped};

    #[test]
    fn the_future_that_was_used_longest_ago_makes_room() {
        let replays = Replays::new(0);
        let code = Code::new(async |_: Untyped, _| Ok(()));
        let actor = ActorId::of::<Run<Untyped>>("");
        let get = |run| replays.get(&code, &actor, run, CACHE_BYTES / JOURNAL_FACTOR / 10);

        let used = get(0);
        let unused = get(1);
        for run in 2..100 {
            get(run);
            assert!(Arc::ptr_eq(&get(0), &used) && replays.lock().by_run.len() <= 11);
        }
        assert!(!Arc::ptr_eq(&get(1), &unused));
    }
}
