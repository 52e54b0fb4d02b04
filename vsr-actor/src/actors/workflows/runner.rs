//! Runs the turns and the steps of workflows, as effects.

use super::{
    WorkflowError,
    journal::{Attempts, MILLISECOND, Outcome},
    maintenance::parking_message,
    messages::{Control, Decision, Lookahead, NextTurn, Obstacle, Step, Turn, Waiter},
    replay::{Code, Replay},
    stored::Stored,
};
use crate::{
    ErrorChain,
    actors::{
        client::connection::wrong_answer,
        effects::{
            Attempt, Retry,
            function::{self, Function, Unfinished},
            scheduler::Job,
            shared::Shared,
        },
        handler::sites,
        model::{ActorError, ActorId, Encoded, GaveUp, limits::at_most, workflow::TURN},
        state::{
            effects::{EffectStatus, PendingEffect},
            resident::shortened,
        },
        wire::read::{Read, ReadAnswer},
    },
    guard,
};
use async_trait::async_trait;
use bytes::Bytes;
use foldhash::HashMap;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, atomic::Ordering::Relaxed},
};

/// The memory for the futures of one runner. Each counts as `FUTURE_BYTES`, and a multiple of its journal.
const CACHE_BYTES: usize = 64 << 20;
const FUTURE_BYTES: usize = 4096;
const JOURNAL_FACTOR: usize = 4;

/// The characters that a journal keeps of the error of an attempt that was repeated.
const ERROR_CHARS: usize = 150;

/// A larger result gets a message of its own, because a decision can fill one.
const AHEAD_BYTES_MAX: usize = 2048;

const NO_SECOND_RUN: &str = "it may run only once, and may have had its attempt. Ask its receiver, and then cancel \
    the workflow to give the step up, or delete the workflow";

pub(super) const NO_CODE: &str = "it has no code: register that with `Effects::workflow`";

type SharedReplay = Arc<tokio::sync::Mutex<Replay>>;

/// The futures that were used last. Any other is made again from its journal.
pub(in crate::actors) struct Replays {
    cache: Mutex<Cache>,
    /// The version of this binary.
    deployed: u32,
}

#[derive(Default)]
struct Cache {
    /// Each has the number of its last use, and its size.
    by_run: HashMap<u64, (u64, usize, SharedReplay)>,
    by_use: BTreeMap<u64, u64>,
    bytes: usize,
}

impl Cache {
    fn remove(&mut self, run: u64) -> Option<(usize, SharedReplay)> {
        let (used, bytes, replay) = self.by_run.remove(&run)?;
        self.by_use.remove(&used);
        self.bytes -= bytes;
        Some((bytes, replay))
    }
}

impl Replays {
    pub(in crate::actors) fn new(deployed: u32) -> Self {
        Self { cache: Mutex::default(), deployed }
    }

    fn lock(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn get(&self, code: &Code, actor: &ActorId, run: u64, length: usize) -> SharedReplay {
        // Declared first, so that the application's destructors run after the lock is released.
        let (mut evicted, mut cache) = (Vec::new(), self.lock());
        #[cfg(feature = "inject")]
        if super::simulated::EVICTS.get() {
            evicted.push(cache.remove(run));
        }
        let (bytes, replay) = cache
            .remove(run)
            .unwrap_or_else(|| (0, Arc::new(Replay::new(code, self.deployed, actor, run).into())));
        while let Some((_, &oldest)) =
            cache.by_use.first_key_value().filter(|_| cache.bytes > CACHE_BYTES)
        {
            evicted.push(cache.remove(oldest));
        }

        let used = cache.by_use.last_key_value().map_or(0, |(used, _)| used + 1);
        let bytes = bytes.max(FUTURE_BYTES + JOURNAL_FACTOR * length);
        cache.by_use.insert(used, run);
        cache.by_run.insert(run, (used, bytes, replay.clone()));
        cache.bytes += bytes;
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
        actor: &ActorId,
        turn: Turn,
    ) -> Result<Option<Control>, Unfinished> {
        let replay = shared.replays.get(
            &self.code,
            actor,
            turn.run,
            turn.from as usize + turn.entries.len(),
        );
        let mut replay = replay.lock().await;
        let Some(fed) =
            follow(shared, actor, turn.run, &mut replay, (turn.from, &turn.entries)).await?
        else {
            return Ok(None);
        };

        let decision = fed.and_then(|()| run_code(actor, || Ok(replay.decision(&turn))));
        if decision.as_ref().map_or(true, Decision::ends) {
            shared.replays.lock().remove(turn.run);
        }
        Ok(Some(turn.decided(decision)))
    }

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
        if runs_once && step.is_repeat {
            return Ok(Some(Control::Blocked(operation, Obstacle::NoEffect(NO_SECOND_RUN.into()))));
        }

        let length = step
            .next
            .as_ref()
            .map_or(0, |NextTurn(from, entries, _)| *from as usize + entries.len());
        let cached = shared.replays.get(&self.code, &effect.actor, operation.run, length);
        let mut replay = cached.lock().await;
        let fed = match &step.next {
            // These entries may be outdated, so they only continue a future that is in memory.
            Some(NextTurn(from, entries, _)) if replay.length() > 0 => {
                follow(shared, &effect.actor, operation.run, &mut replay, (*from, entries)).await?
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

        let error = effect
            .progress
            .last_error
            .as_ref()
            .map(|error| error.chars().take(ERROR_CHARS).collect());
        let attempts = Attempts { count: attempt.number, error };
        let outcome =
            code(Attempt { key: step.key.clone(), ..attempt }).await.or_else(|error| {
                let rejection = Retry::rejection_in(&*error).filter(|_| step.is_format_2);
                rejection.map(Err).ok_or(Unfinished::Failed(error))
            })?;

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
            step.is_format_2 && (self.at_most_once || !step.is_repeat && job.is_untried);
        let stuck = if is_untried { Control::UntriedStepStuck } else { Control::StepStuck };
        stuck(step.operation, shortened(reason).into())
    }
}

/// Shows the code a step's result before that is committed, which saves the commit of a turn. After any obstacle, it leaves
/// the work to an ordinary turn.
fn take_next_turn(
    shared: &Shared,
    job: &Job,
    step: &Step,
    value: &Encoded,
    replay: &Weak<tokio::sync::Mutex<Replay>>,
) -> Option<Control> {
    let &NextTurn(from, ref entries, limits) =
        step.next.as_ref().filter(|_| value.len() <= AHEAD_BYTES_MAX)?;
    let length = from + entries.len() as u64;
    let replay = replay.upgrade()?;
    let mut replay = replay
        .try_lock()
        .ok()
        .filter(|replay| replay.length() as u64 == length && !replay.has_guessed_wrong)?;

    // The step has succeeded, even if the code now hangs.
    _ = job.step_result.set(value.clone());

    let Waiter { run, id } = step.operation;
    let time = shared.clock.now() / MILLISECOND;
    let [batch, places, bytes_max] = limits;
    let turn = Turn {
        run,
        turn: 0,
        from,
        entries: entries.clone(),
        batch,
        places,
        bytes_max,
        is_format_2: true,
        lacks_room: false,
    };
    let decision = run_code(&job.effect.actor, || {
        replay.guess(id, value.clone(), time)?;
        Ok(replay.decision(&turn))
    });
    // The estimate lags, and `cx.now()` must not come before the end of the step.
    if replay.has_read_time() {
        return None;
    }
    if decision.as_ref().map_or(true, Decision::ends) {
        shared.replays.lock().remove(run);
    }

    let ahead = Lookahead(length, time, limits);
    Some(Control::DoneAhead(step.operation, value.clone(), ahead, Box::new(decision.ok()?)))
}

/// Runs a workflow's own code. A fault makes that workflow stuck.
fn run_code<T>(actor: &ActorId, code: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    guard::run(sites::of_actor(guard::Code::Workflow, actor), code)
        .map_err(|fault| fault.to_string())?
}

/// Tells the workflow if the step that has ended may not run again.
fn marked(control: Control, runs_once: bool) -> Control {
    match control {
        Control::Done(operation, outcome, attempts) if runs_once => {
            Control::DoneOnce(operation, outcome, attempts)
        }
        control => control,
    }
}

/// Feeds the entries that an effect carries, or else the stored journal. Returns `None` if the workflow has ended.
async fn follow(
    shared: &Shared,
    actor: &ActorId,
    run: u64,
    replay: &mut Replay,
    (from, entries): (u64, &[u8]),
) -> Result<Option<Result<(), String>>, Unfinished> {
    match run_code(actor, || replay.follow(from as usize, entries)) {
        Ok(false) => catch_up(shared, actor, run, replay).await,
        fed => Ok(Some(fed.map(drop))),
    }
}

/// Feeds the rest of the stored journal. Returns `None` if the workflow has ended.
async fn catch_up(
    shared: &Shared,
    actor: &ActorId,
    run: u64,
    replay: &mut Replay,
) -> Result<Option<Result<(), String>>, Unfinished> {
    let read = async {
        let ReadAnswer::Actor(stored, _) =
            shared.connection.read(Read::Actor(actor.clone())).await?
        else {
            return Err(wrong_answer());
        };
        Ok::<_, ActorError>(stored.map(|it| it.state.decode::<Stored>()).transpose()?)
    };
    let stored = read.await.map_err(|error| {
        Unfinished::Unable(format!("cannot read the journal: {}", ErrorChain(&error)))
    })?;
    let stored = stored.filter(|it| it.progress.run == run && it.progress.is_unfinished());
    Ok(stored.map(|stored| run_code(actor, || replay.follow(0, &stored.journal).map(drop))))
}

impl Turn {
    pub(super) fn decided(&self, decision: Result<Decision, String>) -> Control {
        Control::Decided {
            run: self.run,
            turn: self.turn,
            decision: decision.map(Box::new).map_err(|reason| shortened(&reason).into()),
        }
    }
}

impl Step {
    /// A result that cannot be stored blocks the step, or in format 1 becomes its error.
    pub(super) fn done(&self, outcome: Outcome, attempts: Attempts) -> Control {
        let size = outcome.as_ref().map_or(0, |value| value.len() as u64);
        let obstacle = match (at_most("message_bytes_max", size, self.bytes_max), outcome) {
            (Err(_), _) if self.is_format_2 => Obstacle::LargeResult(size),
            (_, Err(WorkflowError::Refused(failure))) if self.is_format_2 => {
                Obstacle::Unencodable(shortened(&failure.to_string()).into())
            }
            (fits, outcome) => {
                return Control::Done(
                    self.operation,
                    fits.map_err(Into::into).and(outcome),
                    attempts,
                );
            }
        };
        Control::Blocked(self.operation, obstacle)
    }
}

/// Returns the message for an effect of a workflow that is not tried again.
pub(super) fn given_up(
    effect: &PendingEffect,
    GaveUp { reason }: GaveUp,
) -> Result<Control, ActorError> {
    if effect.name() == TURN {
        return Ok(effect
            .effect
            .decode::<Turn>()?
            .decided(Err(format!("its turn was given up: {reason}"))));
    }
    let count = effect.progress.attempts + u32::from(effect.status == EffectStatus::Active);
    let error = WorkflowError::GaveUp { step: effect.name().into(), reason };
    Ok(effect.effect.decode::<Step>()?.done(Err(error), Attempts { count, error: None }))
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
            self.turn(shared, &effect.actor, effect.effect.decode().map_err(unreadable)?).await?
        } else {
            self.step(shared, job, effect.effect.decode().map_err(unreadable)?, attempt).await?
        };
        Ok(Ok(control.map(bytes_of)))
    }

    fn give_up(&self, effect: &PendingEffect, _: u32, gave_up: GaveUp) -> function::Outcome {
        let runs_once =
            self.at_most_once && effect.effect.decode::<Step>().is_ok_and(|step| step.is_format_2);
        given_up(effect, gave_up)
            .map(|control| Some(bytes_of(marked(control, runs_once))))
            .map_err(|error| error.to_string())
    }

    fn is_of_library(&self) -> bool {
        true
    }

    fn succeeded(&self, shared: &Shared, job: &Job) -> Option<Bytes> {
        let value = job.step_result.get()?.clone();
        let step: Step = job.effect.effect.decode().ok()?;
        // A lost thread keeps the future locked.
        shared.replays.lock().remove(step.operation.run);
        Some(bytes_of(step.done(Ok(value), Attempts::FIRST)))
    }

    fn withdrawn(&self, effect: &PendingEffect) -> Option<Bytes> {
        let step = effect
            .effect
            .decode::<Step>()
            .ok()
            .filter(|step| step.is_format_2 && !step.is_repeat)?;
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
        shared.replays.lock().remove(run);
        Some(bytes_of(control))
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
        let (replays, code) = (Replays::new(0), Code::new(async |_: Untyped, _| Ok(())));
        let get = |run| {
            replays.get(
                &code,
                &ActorId::of::<Run<Untyped>>(""),
                run,
                CACHE_BYTES / JOURNAL_FACTOR / 10,
            )
        };
        let (used, unused) = (get(0), get(1));
        for run in 2..100 {
            get(run);
            assert!(Arc::ptr_eq(&get(0), &used) && replays.lock().by_run.len() <= 11);
        }
        assert!(!Arc::ptr_eq(&get(1), &unused));
    }
}
