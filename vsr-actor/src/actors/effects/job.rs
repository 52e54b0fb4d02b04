//! Does one job of the scheduler, and commits what came of it.

use super::{
    Attempt,
    config::Advice,
    function::{Function, Outcome, Unfinished, outcome_failed},
    scheduler::{Job, Setback, Work},
    shared::Shared,
    threads::runtime_for,
};
use crate::{
    ErrorChain,
    actors::{
        client::connection::{GroupClient, RETRY_DELAY, is_temporary},
        handler::{failed::guarded, sites, types::Find},
        model::{
            Failure, GaveUp, Position, bugs::Bug, command::Command, limits::nanoseconds,
            value::decode,
        },
        spans::{self, attempt::Subject},
        state::{effects::PendingEffect, resident::shortened},
        wire::operation::CheckedCommand,
    },
    guard::{Code, Fault, Guard, Site, Stopped},
    telemetry::effect_span,
    util::Boxed,
};
use bytes::Bytes;
use std::{sync::Arc, time::Duration};
use tokio::{
    select,
    sync::{oneshot, watch},
    time::{sleep, timeout},
};
use tracing::{Instrument, Span};

const NO_FUNCTION: &str =
    "no function is registered for it: add one with `Effects::on` or `Effects::workflow`";

const SET_ASIDE: &str = "it is set aside, because the primary has crashed several times in a row during its attempts, \
    which may be the cause: look for a stack overflow or a lack of memory, and then retry it";

const NO_RETRY: &str =
    "a retry skips it, so tell its actor with `actors send`, and run `effects delete`";

const CUT_OFF: &str =
    "its only attempt was cut off, so it may or may not have reached its receiver";

const UNARCHIVED: &str = "it has not begun, because it waits for the archive";

/// How long an announcement stands while the archive lacks it.
const ANNOUNCED_TIME_MAX: Duration = Duration::from_secs(15);

pub(super) struct Worker {
    pub(super) job: Arc<Job>,
    pub(super) function: Option<Arc<dyn Function>>,
    /// The version of this binary, or `None` if the group has format 1.
    pub(super) version: Option<u32>,
    /// The [`batch_version`](super::scheduler::Pending::batch_version) when the job began.
    pub(super) active_version: Option<u32>,
    pub(super) shared: Arc<Shared>,
    pub(super) guard: Arc<Guard>,
    /// Identifies the runner in its term. It is 0 before format 7.
    pub(super) claim: u64,
    /// Earlier crashes cause no pause.
    pub(super) pauses_cleared_at: u64,
    /// Whether it still counts towards the concurrency of its kind.
    pub(super) has_place: bool,
    /// A graceful stop waits for the jobs that have one.
    pub(super) _delays_stop: Option<watch::Receiver<bool>>,
}

/// A setback with its reason, if the effect needs another job.
pub(super) type Ending = Option<(Setback, String)>;

/// How far a job has got by itself.
pub(super) enum Reached {
    /// The runner must commit this message.
    Success(Message),
    End(Ending),
}

/// The message for an effect's actor, which that can decode. It is empty if there is none.
#[derive(Default)]
pub(super) struct Message {
    pub(super) bytes: Bytes,
    pub(super) introduced_in: u32,
}

impl Message {
    pub(super) fn of_library(bytes: Bytes) -> Self {
        Self { bytes, introduced_in: 0 }
    }

    /// Runs the application's code.
    fn checked(outcome: Outcome, effect: &PendingEffect, find: Find) -> Result<Self, String> {
        let Some(bytes) = outcome? else { return Ok(Self::default()) };
        let decode = || Ok((find(&effect.actor.type_name)?.decode_message)(&bytes)?.introduced_in);
        let introduced_in = guarded(sites::of_effect(Code::Outcome, effect), decode)
            .map_err(|failed| failed.reason())?;
        Ok(Self { bytes, introduced_in })
    }
}

/// An attempt that has succeeded may still have no message.
type Attempted = Result<Result<Message, String>, Problem>;

/// Why a job has no outcome.
enum Problem {
    Failed(String, Option<Advice>),
    /// This binary cannot do the job, which does not count as an attempt.
    Unable(String),
    Aborted,
    /// See [`Unfinished::Rejected`].
    Rejected(Bytes),
    /// Its function has ended processes.
    Crashes,
}

/// Returns the attribute `error.type` of an attempt that has failed.
fn error_type(attempted: &Option<Attempted>) -> Option<&'static str> {
    match attempted {
        Some(Ok(_)) => None,
        Some(Err(_)) => Some("failed"),
        None => Some("interrupted"),
    }
}

impl Worker {
    /// `abort` ends the attempt, but no commit. The rare paths are boxed, to keep the task of every job small.
    pub(super) async fn run(&self, abort: oneshot::Receiver<()>) -> Reached {
        let done = match self.function.as_ref().filter(|_| self.job.is_ordinary()) {
            _ if self.keeps_crashing() => Box::pin(self.pause()).await,
            Some(function) => match self.attempt_until(function, abort).await {
                Ok(Ok(message)) => return Reached::Success(message),
                attempted => Box::pin(self.conclude(attempted)).await,
            },
            None => Box::pin(self.work(abort)).await,
        };
        Reached::End(Box::pin(self.end(done)).await)
    }

    fn keeps_crashing(&self) -> bool {
        let culprits = &self.guard.culprits;
        let may_pause = self.claim > 0 && self.job.work != Work::Notify && culprits.is_alert();
        let crashes_in = |code| {
            culprits.keeps_crashing(
                sites::of_effect(code, &self.job.effect).class,
                self.pauses_cleared_at,
            )
        };
        may_pause && (crashes_in(Code::Effect) || crashes_in(Code::Outcome))
    }

    /// Pauses all effects of this kind. This one stays as it is.
    async fn pause(&self) -> Result<(), Problem> {
        let (type_name, name) = self.job.effect.kind();
        self.commit(Command::PauseEffect { type_name, name }, Message::default())
            .await
            .map_err(Problem::Unable)
    }

    pub(super) async fn commit_alone(&self, message: Message) -> Ending {
        let done = self.conclude(Ok(Ok(message))).await;
        self.end(done).await
    }

    async fn work(&self, abort: oneshot::Receiver<()>) -> Result<(), Problem> {
        match self.job.work {
            Work::Notify if self.job.is_withdrawn() => self.withdraw().await,
            Work::Attempt | Work::AnnouncedAttempt => self.attempt_and_finish(abort).await,
            Work::Notify => self.notify().await,
            // The effect was only in flight beside the cause of the crashes.
            Work::SetAside if self.guard.culprits.explains_crashes() => {
                self.attempt_and_finish(abort).await
            }
            Work::SetAside => self.set_aside().await,
        }
    }

    /// A count of interrupted attempts proves little, because the process may have been killed from outside.
    async fn set_aside(&self) -> Result<(), Problem> {
        let function = self.function.as_ref();
        match function.and_then(|function| function.postponed(&self.job.effect, SET_ASIDE)) {
            Some(message) => {
                self.finish(Ok(Message::of_library(message))).await.map_err(Problem::Unable)
            }
            None => self.fail(SET_ASIDE).await,
        }
    }

    /// Tells the group about a setback.
    async fn end(&self, done: Result<(), Problem>) -> Ending {
        let Job { attempt, backoff, .. } = *self.job;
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
            Problem::Rejected(message) => {
                let error = self.finish_untried(message).await.err()?;
                (uncounted(backoff), backoff, error)
            }
            Problem::Unable(error) => (uncounted(backoff), Duration::ZERO, error),
            Problem::Crashes => (uncounted(backoff), backoff, SET_ASIDE.into()),
            Problem::Aborted if self.job.config.at_most_once => (
                Setback { attempts: attempt, delay: Duration::ZERO },
                Duration::ZERO,
                CUT_OFF.into(),
            ),
            Problem::Aborted => {
                (uncounted(Duration::ZERO), Duration::ZERO, "the attempt was cut off".into())
            }
        };

        self.report(setback.attempts, &error, reported).await;
        Some((setback, error))
    }

    async fn attempt_and_finish(&self, mut abort: oneshot::Receiver<()>) -> Result<(), Problem> {
        let function = self.function()?;
        if self.job.config.at_most_once && self.version.is_none() {
            return Err(Problem::Unable(Failure::needs_format_2("at_most_once").to_string()));
        }

        let attempted = if self.job.has_used_only_attempt() {
            Err(Problem::Failed(CUT_OFF.into(), None))
        } else if self.job.work != Work::Attempt && !self.announce(&mut abort).await? {
            // The next reading shows what has become of the effect.
            return Ok(());
        } else {
            self.attempt_until(function, abort).await
        };
        self.conclude(attempted).await
    }

    async fn attempt_until(
        &self,
        function: &Arc<dyn Function>,
        abort: oneshot::Receiver<()>,
    ) -> Attempted {
        select! {
            biased;
            attempted = self.attempt(function.clone()) => attempted,
            _ = abort => self.known_success().map(Ok).ok_or(Problem::Aborted),
        }
    }

    fn known_success(&self) -> Option<Message> {
        self.function.as_ref()?.succeeded(&self.shared, &self.job).map(Message::of_library)
    }

    /// Commits the result of an attempt, or gives the effect up if that was the last one.
    async fn conclude(&self, attempted: Attempted) -> Result<(), Problem> {
        match attempted {
            Ok(outcome) => {
                let Err(error) = self.finish(outcome).await else { return Ok(()) };
                let reason =
                    format!("it has succeeded, but its result cannot be committed: {error}");
                if self.job.config.at_most_once && self.claim > 0 {
                    self.fail_with(&reason, |id, reason| Command::FailAfterSuccess {
                        id,
                        reason: format!("{NO_RETRY}: {reason}"),
                    })
                    .await
                } else {
                    self.fail(&reason).await
                }
            }
            Err(Problem::Failed(error, advice))
                if self.job.is_last() || advice == Some(Advice::Never) =>
            {
                self.conclude_last_failure(error).await
            }
            Err(Problem::Crashes) => self.fail(SET_ASIDE).await,
            Err(problem) => Err(problem),
        }
    }

    /// Tells the actor that its effect is given up. Without a message for that, an operator decides.
    async fn conclude_last_failure(&self, error: String) -> Result<(), Problem> {
        let reason = match self.give_up(&error).await {
            Ok(message) if message.bytes.is_empty() => error,
            outcome => {
                let Err(why) = self.finish(outcome).await else { return Ok(()) };
                format!("its actor cannot be told ({why}) that it was given up: {error}")
            }
        };

        self.report(self.job.attempt, &reason, Duration::ZERO).await;
        self.fail(&reason).await
    }

    /// Returns whether the attempt may begin.
    async fn announce(&self, abort: &mut oneshot::Receiver<()>) -> Result<bool, Problem> {
        let id = self.job.effect.id;
        let unreported = self.job.effect.progress.unreported + 1;
        let announce = match self.claim {
            0 => Command::AnnounceAttempt { id, unreported },
            claim => Command::AnnounceAs { id, unreported, claim },
        };
        let outdated = commit(&*self.shared.connection, announce, Message::default())
            .await
            .map_err(Problem::Unable)?;
        if outdated != 0 {
            return Ok(false);
        }

        self.await_archive(abort).await?;
        Ok(true)
    }

    /// Waits until a restore would know of the announcement (rule A8). A job that gives up takes it back with its
    /// report, because after a crash it would count as an attempt.
    async fn await_archive(&self, abort: &mut oneshot::Receiver<()>) -> Result<(), Problem> {
        let is_wanted = |_: &_| !Bug::SkipWaitAfterAnnouncement.is_planted();
        let Some(archive) = self.shared.archive.as_ref().filter(is_wanted) else { return Ok(()) };

        let stopping = async {
            match self._delays_stop.clone() {
                Some(mut is_stopping) => _ = is_stopping.wait_for(|is_stopping| *is_stopping).await,
                None => std::future::pending().await,
            }
        };
        select! {
            biased;
            _ = abort => {}
            () = archive.archived(self.shared.connection.seen().0) => return Ok(()),
            () = stopping => {}
            () = sleep(ANNOUNCED_TIME_MAX) => {}
        }
        Err(Problem::Unable(UNARCHIVED.into()))
    }

    async fn withdraw(&self) -> Result<(), Problem> {
        let effect = &self.job.effect;
        let Some(message) = self.function.as_ref().and_then(|function| function.withdrawn(effect))
        else {
            return self.notify().await;
        };
        self.finish_untried(message).await.map_err(Problem::Unable)
    }

    async fn finish_untried(&self, message: Bytes) -> Result<(), String> {
        let effect = &self.job.effect;
        let finish =
            Command::FinishUntried { id: effect.id, type_name: effect.actor.type_name.clone() };
        self.commit(finish, Message::of_library(message)).await
    }

    async fn attempt(&self, function: Arc<dyn Function>) -> Attempted {
        // The next attempt may succeed while this one still blocks its thread.
        let site = Site {
            input: self.job.attempt.into(),
            ..sites::of_effect(Code::Effect, &self.job.effect)
        };
        let limit = self.job.config.timeout;
        let running = self.run_guarded(site, limit, self.timed_attempt(function));

        // The attempt's own timer stands still if the tasks that it has spawned block their runtime. This one is later than
        // the guard's, which can name the code that hangs.
        let last_resort = limit.saturating_add(self.guard.culprits.timeout).saturating_mul(2);
        let blocked = Stopped::At(Code::Effect, Fault::TimedOut(limit));
        let ended = timeout(last_resort, running).await.unwrap_or(Err(blocked));

        // A step has succeeded even if the workflow's code behind it was stopped.
        let ended = ended.or_else(|stopped| match self.known_success() {
            Some(message) => Ok(Some(Ok(Ok(message)))),
            None => Err(stopped),
        });
        self.classify(ended)
    }

    /// Returns what the end of the guarded code means for the attempt, and counts it in the metrics.
    fn classify(&self, ended: Result<Option<Attempted>, Stopped>) -> Attempted {
        let limit = self.job.config.timeout;
        let counters = &self.shared.counters;
        let failed = |error| Err(Problem::Failed(error, None));

        let (counter, attempted) = match ended {
            Ok(Some(Ok(message))) => (&counters.succeeded, Ok(message)),
            Ok(Some(Err(problem))) => (&counters.failed, Err(problem)),
            Ok(None) => (&counters.timed_out, failed(format!("no result within {limit:?}"))),
            Err(Stopped::At(Code::Outcome, fault)) => {
                (&counters.succeeded, Ok(Err(outcome_failed(fault))))
            }
            Err(Stopped::At(Code::Effect, Fault::Crashed)) => {
                (&counters.failed, Err(Problem::Crashes))
            }
            Err(Stopped::At(Code::Effect, _)) => (
                &counters.timed_out,
                failed(format!("no result within {limit:?}, and it blocks its thread")),
            ),
            Err(Stopped::At(_, fault)) => {
                let reason = fault.to_string();
                let attempted = match self.function()?.stuck(&self.shared, &self.job, &reason) {
                    Some(message) => Ok(Ok(Message::of_library(message))),
                    None => Err(Problem::Unable(reason)),
                };
                (&counters.timed_out, attempted)
            }
            Err(panic @ Stopped::Panicked(_)) => (&counters.panicked, failed(panic.to_string())),
            Err(Stopped::NoThread(reason)) => (&counters.failed, Err(Problem::Unable(reason))),
        };

        counter.take(1);
        attempted
    }

    /// Returns all of an attempt that runs the application's code. Its output is `None` after a timeout.
    fn timed_attempt(&self, function: Arc<dyn Function>) -> Boxed<'static, Option<Attempted>> {
        let job = self.job.clone();
        let effect = &self.job.effect;
        let trace = effect.progress.trace;
        let debug_span =
            trace.map(|trace| effect_span(trace, effect.name(), || self.key(), job.attempt));
        // This makes it the parent of the attempt's span, so that a log line shows both.
        let _entered = debug_span.as_ref().map(Span::enter);

        // A step has a key of its own, and a turn needs none.
        let key = if function.is_of_library() { String::new() } else { effect.id.text() };
        let mut attempt =
            Attempt { key, actor: effect.actor.clone(), number: job.attempt, trace, undoes: None };

        // The job of a step also runs its workflow, so it makes the span itself.
        let span = (spans::are_wanted() && !function.is_of_library())
            .then(|| attempt.begin_span(Subject::Effect(effect.name())));

        let version = self.binary_version();
        let shared = self.shared.clone();
        let run = async move {
            let running = function.run(&shared, &job, version, attempt);
            let attempted = match timeout(job.config.timeout, running).await.ok()? {
                Ok(Ok(Some(bytes))) if function.is_of_library() => {
                    Ok(Ok(Message::of_library(bytes)))
                }
                Ok(outcome) => Ok(Message::checked(outcome, &job.effect, shared.find)),
                Err(Unfinished::Rejected(message)) => Err(Problem::Rejected(message)),
                Err(Unfinished::Unable(reason)) => Err(Problem::Unable(reason)),
                Err(Unfinished::Failed(error)) => {
                    Err(Problem::Failed(ErrorChain(&*error).to_string(), Advice::of(&*error)))
                }
            };
            Some(attempted)
        };

        let run: Boxed<'static, _> = match span {
            Some(span) => Box::pin(span.around(run, error_type)),
            None => Box::pin(run),
        };
        match &debug_span {
            Some(span) => Box::pin(run.instrument(span.clone())),
            None => run,
        }
    }

    /// Returns the key that the receiver sees.
    pub(super) fn key(&self) -> String {
        let effect = &self.job.effect;
        let own = self.function.as_ref().and_then(|function| function.step_key(effect));
        own.unwrap_or_else(|| effect.id.text())
    }

    async fn run_guarded<T: Send + 'static>(
        &self,
        site: Site,
        limit: Duration,
        code: Boxed<'static, T>,
    ) -> Result<T, Stopped> {
        let runtime = runtime_for(self.job.effect.kind());
        let runtime = runtime
            .map_err(|error| Stopped::NoThread(format!("cannot start its threads: {error}")))?;
        let running = {
            let _context = runtime.enter();
            self.guard.spawn_at(site, limit, code)
        };
        running.await
    }

    /// Format 1 does not say who wrote an effect, so all count as older than this binary.
    fn binary_version(&self) -> u32 {
        self.version.unwrap_or(u32::MAX)
    }

    /// The effect stays until its actor has the message for a failure, because that may be a refund.
    async fn notify(&self) -> Result<(), Problem> {
        let outcome = self.give_up(self.job.why_discarded()).await;
        let told = self.finish(outcome).await;
        told.map_err(|why| {
            Problem::Unable(format!("its actor cannot be told that it is discarded: {why}"))
        })
    }

    async fn give_up(&self, reason: &str) -> Result<Message, String> {
        let function = self.function.clone().ok_or(NO_FUNCTION)?;
        let effect = self.job.effect.clone();
        let gave_up = GaveUp { reason: shortened(reason).into() };
        let version = self.binary_version();
        let find = self.shared.find;

        let site = sites::of_effect(Code::Outcome, &effect);
        let making = async move {
            Message::checked(function.give_up(&effect, version, gave_up), &effect, find)
        };
        let made = self.run_guarded(site, self.guard.culprits.timeout, Box::pin(making)).await;
        made.map_err(|stopped| stopped.to_string())?
    }

    fn function(&self) -> Result<&Arc<dyn Function>, Problem> {
        self.function.as_ref().ok_or_else(|| Problem::Unable(NO_FUNCTION.into()))
    }

    async fn finish(&self, message: Result<Message, String>) -> Result<(), String> {
        let message = message?;
        if self.finish_early(&message).await {
            return Ok(());
        }

        let effect = &self.job.effect;
        let finish =
            Command::FinishEffect { id: effect.id, type_name: effect.actor.type_name.clone() };
        self.commit(finish, message).await
    }

    /// Returns whether the group keeps the message until its version is active. If the primary refuses that, the
    /// ordinary commit waits for the version.
    async fn finish_early(&self, message: &Message) -> bool {
        let version = message.introduced_in;
        if self.active_version.is_none_or(|active| version <= active) {
            return false;
        }

        let finish = Command::FinishEarly { id: self.job.effect.id, version };
        self.commit(finish, Message::of_library(message.bytes.clone())).await.is_ok()
    }

    /// Leaves the effect to an operator.
    async fn fail(&self, reason: &str) -> Result<(), Problem> {
        self.fail_with(reason, |id, reason| Command::FailEffect { id, reason }).await
    }

    async fn fail_with(
        &self,
        reason: &str,
        command: fn(Position, String) -> Command,
    ) -> Result<(), Problem> {
        let effect = &self.job.effect;
        let reason = shortened(reason);

        // A workflow waits for the operator in the place of its effect.
        if let Some(function) = &self.function
            && let Some(message) = function.parked(effect, reason)
            && self.finish(Ok(Message::of_library(message))).await.is_ok()
        {
            return Ok(());
        }

        tracing::warn!(
            target: "vsr::actors",
            name = effect.name(), key = %self.key(), id = %effect.id, actor = %effect.actor, reason,
            "an effect waits for an operator"
        );
        let fail = command(effect.id, reason.into());
        self.commit(fail, Message::default()).await.map_err(Problem::Unable)
    }

    async fn report(&self, attempts: u32, error: &str, delay: Duration) {
        // Format 1 does not record attempts.
        if self.version.is_none() {
            return;
        }

        let report = Command::ReportAttempt {
            id: self.job.effect.id,
            attempts,
            error: shortened(error).into(),
            delay: nanoseconds(delay),
        };
        // The runner has its own count, so a lost report only delays what operators see.
        let _ = self.commit(report, Message::default()).await;
    }

    async fn commit(&self, command: Command, message: Message) -> Result<(), String> {
        commit(&*self.shared.connection, command, message).await.map(drop)
    }
}

/// Repeats a command until it is committed, and returns its count. Executing one of a runner's commands twice is
/// harmless.
pub(super) async fn commit(
    connection: &dyn GroupClient,
    command: Command,
    message: Message,
) -> Result<u64, String> {
    loop {
        let request =
            CheckedCommand::trusted(command.clone(), message.bytes.clone(), message.introduced_in);
        match connection.submit(request).await {
            Err(error) if is_temporary(&error) => sleep(RETRY_DELAY).await,
            result => {
                return result
                    .and_then(|count| Ok(decode(&count)?))
                    .map_err(|error| error.to_string());
            }
        }
    }
}
