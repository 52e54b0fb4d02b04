//! Does one job of the scheduler, and commits what came of it.

use super::{
    Attempt,
    config::Advice,
    function::{Function, Outcome, Unfinished},
    scheduler::{Job, Setback, Work},
    threads::runtime_for,
};
use crate::{
    ErrorChain,
    actors::{
        ActorError, Failure, GaveUp,
        connection::{GroupClient, RETRY_DELAY, is_temporary},
        limits::nanoseconds,
        operation::Command,
        state::head::shortened,
        value::decode,
        workflows::Replays,
    },
    observe::{AttemptCounters, effect_span},
    util::panics::{self, caught_future},
};
use bytes::Bytes;
use std::{sync::Arc, time::Duration};
use tokio::{
    select,
    sync::oneshot,
    task::JoinSet,
    time::{sleep, timeout},
};
use tracing::{Instrument, instrument::WithSubscriber};

const NO_FUNCTION: &str =
    "no function is registered for it: add one with `Effects::on` or `Effects::workflow`";

const SET_ASIDE: &str = "it is set aside, because the primary has crashed several times in a row during its attempts, \
    which may be the cause: look for a stack overflow or a lack of memory, and then retry it";

const CUT_OFF: &str = "its only attempt was cut off, so it may or may not have reached its receiver";

/// What the jobs of one runner share.
pub(in crate::actors) struct Shared {
    pub(in crate::actors) connection: Arc<dyn GroupClient>,
    pub(in crate::actors) replays: Replays,
    pub(super) counters: AttemptCounters,
}

pub(super) struct Worker {
    pub(super) job: Job,
    pub(super) function: Option<Arc<dyn Function>>,
    /// The version of this binary, or `None` if the group has format 1.
    pub(super) version: Option<u32>,
    pub(super) shared: Arc<Shared>,
}

/// Why a job has no outcome.
enum Problem {
    Failed(String, Option<Advice>),
    /// This binary cannot do the job, which does not count as an attempt.
    Unable(String),
    Aborted,
}

impl Worker {
    /// Returns a setback with its reason if the effect needs another job. `abort` ends the attempt, but no commit.
    pub(super) async fn run(&self, abort: oneshot::Receiver<()>) -> Option<(Setback, String)> {
        let Job { work, attempt, backoff, .. } = self.job;
        let done = match work {
            Work::Notify if self.job.is_withdrawn() => self.withdraw().await,
            Work::Attempt | Work::AnnouncedAttempt => self.attempt_and_finish(abort).await,
            Work::Notify => self.notify().await,
            Work::SetAside => self.fail(SET_ASIDE).await,
        };
        let uncounted = |delay| Setback { attempts: attempt - 1, delay };
        // The log gets no delay for a job that this binary cannot do, so that the next binary starts it at once.
        let (setback, reported, error) = match done.err()? {
            Problem::Failed(error, advice) => {
                let delay = if let Some(Advice::After(delay)) = advice { delay } else { backoff };
                (Setback { attempts: attempt, delay }, delay, error)
            }
            // A report would erase the announcement of the only attempt.
            Problem::Unable(error) if self.job.has_used_only_attempt() => {
                return Some((uncounted(backoff), error));
            }
            Problem::Unable(error) => (uncounted(backoff), Duration::ZERO, error),
            Problem::Aborted if self.job.config.at_most_once => {
                (Setback { attempts: attempt, delay: Duration::ZERO }, Duration::ZERO, CUT_OFF.into())
            }
            Problem::Aborted => (uncounted(Duration::ZERO), Duration::ZERO, "the attempt was cut off".into()),
        };
        self.report(setback.attempts, &error, reported).await;
        Some((setback, error))
    }

    async fn attempt_and_finish(&self, abort: oneshot::Receiver<()>) -> Result<(), Problem> {
        let function = self.function()?;
        if self.job.config.at_most_once && self.version.is_none() {
            return Err(Problem::Unable(Failure::needs_format_2("at_most_once").to_string()));
        }

        let attempted = if self.job.has_used_only_attempt() {
            Err(Problem::Failed(CUT_OFF.into(), None))
        } else if self.job.work == Work::AnnouncedAttempt && !self.announce().await? {
            // The next reading shows what has become of the effect.
            return Ok(());
        } else {
            select! {
                biased;
                attempted = self.attempt(function.clone()) => attempted,
                _ = abort => Err(Problem::Aborted),
            }
        };

        match attempted {
            Ok(outcome) => match self.finish(outcome).await {
                Ok(()) => Ok(()),
                Err(error) => {
                    self.fail(&format!("it has succeeded, but its result cannot be committed: {error}")).await
                }
            },
            Err(Problem::Failed(error, advice)) if self.job.is_last() || advice == Some(Advice::Never) => {
                let reason = match self.give_up(&error).await {
                    Ok(None) => error,
                    outcome => match self.finish(outcome).await {
                        Ok(()) => return Ok(()),
                        Err(why) => format!("its actor cannot be told ({why}) that it was given up: {error}"),
                    },
                };
                self.report(self.job.attempt, &reason, Duration::ZERO).await;
                self.fail(&reason).await
            }
            Err(problem) => Err(problem),
        }
    }

    /// Returns whether the attempt may begin.
    async fn announce(&self) -> Result<bool, Problem> {
        let effect = &self.job.effect;
        let announce = Command::AnnounceAttempt { id: effect.id, unreported: effect.progress.unreported + 1 };
        let outdated =
            commit(&*self.shared.connection, announce, Bytes::new()).await.map_err(Problem::Unable)?;
        Ok(outdated == 0)
    }

    async fn withdraw(&self) -> Result<(), Problem> {
        let effect = &self.job.effect;
        let Some(message) = self.function.as_ref().and_then(|function| function.withdrawn(effect)) else {
            return self.notify().await;
        };
        let finish = Command::FinishUntried { id: effect.id, type_name: effect.actor.type_name.clone() };
        self.commit(finish, message).await.map_err(Problem::Unable)
    }

    /// Runs the function in a task of its own, which also catches a panic in a destructor after a timeout.
    async fn attempt(&self, function: Arc<dyn Function>) -> Result<Outcome, Problem> {
        let job = self.job.clone();
        let effect = &self.job.effect;
        let limit = job.config.timeout;
        let counters = &self.shared.counters;
        let (key, trace, number) = (effect.id.to_string(), effect.progress.trace, self.job.attempt);
        let span =
            trace.map_or_else(tracing::Span::none, |trace| effect_span(trace, effect.name(), &key, number));
        let attempt = Attempt { key, actor: effect.actor.clone(), number, trace };
        let runtime = runtime_for(effect.kind())
            .map_err(|error| Problem::Unable(format!("cannot start its threads: {error}")))?;
        // Format 1 does not say who wrote an effect, so all count as older than this binary.
        let (version, shared) = (self.version.unwrap_or(u32::MAX), self.shared.clone());
        let run = async move { timeout(limit, function.run(&shared, &job, version, attempt)).await };
        let mut task = JoinSet::new();
        task.spawn_on(run.instrument(span).with_current_subscriber(), &runtime);
        let failed = |error| Err(Problem::Failed(error, None));
        let (counter, attempted) = match task.join_next().await.expect("one task was spawned") {
            Ok(Ok(Ok(outcome))) => (&counters.succeeded, Ok(outcome)),
            Ok(Ok(Err(Unfinished::Unable(reason)))) => (&counters.failed, Err(Problem::Unable(reason))),
            Ok(Ok(Err(Unfinished::Failed(error)))) => {
                let problem = panics::caught(move || {
                    Problem::Failed(ErrorChain(&*error).to_string(), Advice::of(&*error))
                });
                (&counters.failed, problem.map_or_else(failed, Err))
            }
            Ok(Err(_)) => (&counters.timed_out, failed(format!("no result within {limit:?}"))),
            Err(error) => match error.try_into_panic() {
                Ok(panic) => (&counters.panicked, failed(format!("panic: {}", panics::message(panic)))),
                Err(_) => return Err(Problem::Aborted),
            },
        };
        counter.take(1);
        attempted
    }

    /// The effect stays until its actor has the message for a failure, because that may be a refund.
    async fn notify(&self) -> Result<(), Problem> {
        let outcome = self.give_up(self.job.why_discarded()).await;
        let told = self.finish(outcome).await;
        told.map_err(|why| Problem::Unable(format!("its actor cannot be told that it is discarded: {why}")))
    }

    /// Makes the actor's message on the effect's threads, because that runs code of the application.
    async fn give_up(&self, reason: &str) -> Outcome {
        let (function, effect) = (self.function.clone().ok_or(NO_FUNCTION)?, self.job.effect.clone());
        let runtime =
            runtime_for(effect.kind()).map_err(|error| format!("cannot start its threads: {error}"))?;
        let gave_up = GaveUp { reason: shortened(reason).into() };
        let making = runtime.spawn(async move { function.give_up(&effect, gave_up) });
        making.await.map_err(|error| error.to_string())?
    }

    fn function(&self) -> Result<&Arc<dyn Function>, Problem> {
        self.function.as_ref().ok_or_else(|| Problem::Unable(NO_FUNCTION.into()))
    }

    async fn finish(&self, outcome: Outcome) -> Result<(), String> {
        let effect = &self.job.effect;
        let finish = Command::FinishEffect { id: effect.id, type_name: effect.actor.type_name.clone() };
        self.commit(finish, outcome?.unwrap_or_default()).await
    }

    /// Leaves the effect to an operator.
    async fn fail(&self, reason: &str) -> Result<(), Problem> {
        let (effect, reason) = (&self.job.effect, shortened(reason));
        if let Some(message) = self.function.as_ref().and_then(|function| function.parked(effect, reason))
            && self.finish(Ok(Some(message))).await.is_ok()
        {
            return Ok(());
        }

        tracing::warn!(target: "vsr::actors", name = effect.name(), key = %effect.id, reason, "an effect waits for an operator");
        self.commit(Command::FailEffect { id: effect.id, reason: reason.into() }, Bytes::new())
            .await
            .map_err(Problem::Unable)
    }

    async fn report(&self, attempts: u32, error: &str, delay: Duration) {
        if self.version.is_some() {
            let (id, error, delay) = (self.job.effect.id, shortened(error).into(), nanoseconds(delay));
            // The runner has its own count, so a lost report only delays what operators see.
            let _ = self.commit(Command::ReportAttempt { id, attempts, error, delay }, Bytes::new()).await;
        }
    }

    async fn commit(&self, command: Command, message: Bytes) -> Result<(), String> {
        commit(&*self.shared.connection, command, message).await.map(drop)
    }
}

/// Repeats a command until it is committed, and returns its count. Executing one of a runner's commands twice is
/// harmless.
pub(super) async fn commit(
    connection: &dyn GroupClient,
    command: Command,
    message: Bytes,
) -> Result<u64, String> {
    loop {
        let result: Result<_, ActorError> =
            caught_future(connection.execute(command.clone(), message.clone())).await?;
        match result {
            Err(error) if is_temporary(&error) => sleep(RETRY_DELAY).await,
            result => return result.and_then(|count| Ok(decode(&count)?)).map_err(|error| error.to_string()),
        }
    }
}
