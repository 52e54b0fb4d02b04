//! Follows the table of effects, and starts the jobs that the scheduler plans.

use super::{
    EffectConfig, Effects,
    clock::ReplicatedClock,
    completions::{Completions, commit_batch},
    job::{Ending, Message, Reached, Worker, commit},
    scheduler::{Pending, Plan, Scheduler},
    shared::Shared,
};
use crate::{
    Client, RequestError,
    actors::{
        client::connection::{Commits, RETRY_DELAY},
        handler::type_list::ActorTypes,
        machine::{Actors, listeners::Seen},
        model::{Position, command::Command, workflow::TURN},
        state::effects::Kind,
    },
    guard::Guard,
    telemetry::AttemptCounters,
    util::after,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::{
    select,
    sync::{
        oneshot::{self, error::TryRecvError},
        watch,
    },
    task::{JoinError, JoinSet},
    time::{Instant, sleep, sleep_until, timeout},
};
use vsr_replica::internal::{Tail, announce_runner};

/// A replica wakes the runners that have read from it. If it is cut off, a commit at another one does, but not
/// more often than this.
const FALLBACK_INTERVAL: Duration = Duration::from_millis(50);

/// The failures of one kind are logged at most this often.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// How long a stop waits to report the attempts that it has cut off.
const REPORT_TIME: Duration = Duration::from_secs(1);

/// How long a stop waits for the attempts that began during it. No workflow moves meanwhile.
const DRAIN_TIME: Duration = Duration::from_secs(2);

/// While the next reading is on its way, the last one serves for this long.
const READING_AGE_MAX: Duration = Duration::from_millis(10);

/// What a runner has read from a replica.
struct Reading {
    pending: Pending,
    guard: Arc<Guard>,
    read_at: Instant,
    /// Closed once an operator or an actor has held, cancelled or otherwise changed an effect.
    commands: oneshot::Receiver<()>,
}

impl Reading {
    fn still_holds(&mut self) -> bool {
        self.commands.try_recv() == Err(TryRecvError::Empty)
            && self.read_at.elapsed() < READING_AGE_MAX
    }
}

/// The output of one of the runner's tasks.
enum Report {
    Job(Worker, Reached),
    Batch(Vec<(Worker, Ending)>),
}

/// Dropping it cancels the attempts in flight.
pub(super) struct Runner<T: ActorTypes, const VERSION: u32> {
    client: Client<Actors<T, VERSION>>,
    pub(super) jobs: Jobs,
}

/// The part of a runner that does not depend on the actor types.
pub(super) struct Jobs {
    effects: Effects,
    shared: Arc<Shared>,
    scheduler: Scheduler,
    /// See [`Worker::claim`].
    claim: u64,
    origin: Instant,
    tasks: JoinSet<Report>,
    completions: Completions,
    /// The jobs whose end the scheduler does not know yet.
    ended: Vec<(Worker, Ending)>,
    /// See [`Pending::batch_version`].
    batch_version: Option<u32>,
    /// Dropping a sender aborts that effect's attempt.
    aborts: foldhash::HashMap<Position, oneshot::Sender<()>>,
    /// When a failure of each kind was last logged, and how many have followed.
    logged: BTreeMap<Kind, (Instant, u64)>,
    /// The steps that have settings, but have not run here yet.
    unused_settings: BTreeSet<Kind>,
    /// Whether a graceful stop has begun. Each job from before that holds a receiver.
    pub(super) is_stopping: watch::Sender<bool>,
}

impl<T: ActorTypes, const VERSION: u32> Runner<T, VERSION> {
    pub(super) fn new(
        effects: Effects,
        client: Client<Actors<T, VERSION>>,
        archive: Option<Arc<Tail>>,
    ) -> Self {
        announce_runner(&client);

        let shared = Arc::new(Shared {
            connection: Arc::new(client.clone()),
            replays: crate::actors::workflows::Replays::new(VERSION),
            clock: ReplicatedClock::new(),
            are_turns_held: false.into(),
            has_sagas: false.into(),
            restored_op: 0.into(),
            archive,
            counters: AttemptCounters::register(),
            find: Actors::<T, VERSION>::BINARY.find,
        });

        let scheduler = Scheduler::new(effects.functions.iter().map(|(kind, registered)| {
            (kind.clone(), registered.config.consistent(registered.name))
        }));
        let is_step = |(actor_type, name): &&Kind| {
            name != TURN && effects.workflows.contains_key(actor_type.as_str())
        };
        let unused_settings = effects.functions.keys().filter(is_step).cloned().collect();

        Self {
            client,
            jobs: Jobs {
                effects,
                shared,
                scheduler,
                claim: 0,
                origin: Instant::now(),
                tasks: JoinSet::new(),
                completions: Completions::default(),
                ended: Vec::new(),
                batch_version: None,
                aborts: foldhash::HashMap::default(),
                logged: BTreeMap::new(),
                unused_settings,
                is_stopping: watch::Sender::new(false),
            },
        }
    }

    /// Starts jobs until the client has stopped. Those in flight continue if this future is dropped.
    pub(super) async fn lead(&mut self) {
        let Self { client, jobs } = self;
        // A replica that is replaying its log still has effects whose results follow later. The reads below are
        // at or after the claim, which is also the operation that detects a restore.
        let Ok(claim) = commit(&*jobs.shared.connection, Command::Claim, Message::default()).await
        else {
            return;
        };
        jobs.claim = claim;
        jobs.scheduler.begin_term();

        let mut commits = Commits::new(jobs.shared.connection.clone());
        let read = |actors: &Actors<T, VERSION>| {
            let guard = actors.guard.clone().expect("a client reads the actors of a replica");
            let table = &actors.state.head.effects;
            let commands = actors.listeners.listen(Seen::Revision(table.revision));
            let reading = Reading {
                pending: Pending::of(&actors.state),
                guard,
                read_at: Instant::now(),
                commands,
            };
            (reading, actors.listeners.listen(Seen::News(table.news())))
        };

        let mut last = None;
        loop {
            let ended_before_read = jobs.ended.len();
            let answer = select! {
                biased;
                answer = client.read_after(client.token(), read) => answer,
                never = jobs.keep_busy(last.take(), VERSION) => match never {},
            };

            match answer {
                Ok((reading, news)) => {
                    if jobs.shared.archive.is_some() {
                        jobs.scheduler.gate.read = client.token().op().0;
                    }
                    jobs.end_jobs(ended_before_read);
                    jobs.start(&reading, VERSION);
                    // While it is kept, the replica must copy the parts of the table that it changes.
                    last = jobs.scheduler.has_backlog().then_some(reading);
                    jobs.wait(news, &mut commits).await;
                }
                Err(RequestError::Stopped { .. }) => return,
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }
}

impl Jobs {
    /// Fills the places that become free. A busy replica answers a read only between two batches of calls, and those would
    /// otherwise request more effects than the runner can start.
    async fn keep_busy(&mut self, mut last: Option<Reading>, version: u32) -> ! {
        while let Some(report) = self.tasks.join_next().await {
            self.take_reports(Some(report));
            last.take_if(|reading| !reading.still_holds());
            if let Some(reading) = &last {
                self.start(reading, version);
            }
        }
        std::future::pending().await
    }

    fn start(&mut self, Reading { pending, guard, .. }: &Reading, version: u32) {
        let is_stopping = *self.is_stopping.borrow();
        self.scheduler.stopping =
            is_stopping.then(|| self.effects.workflows.keys().copied().collect());

        self.batch_version = pending.batch_version;
        self.shared.clock.observe(pending.time);
        self.shared.are_turns_held.store(pending.table.is_held(TURN), Relaxed);
        self.shared.has_sagas.store(pending.format.has_sagas(), Relaxed);
        self.shared.restored_op.store(pending.restored_op, Relaxed);

        let plan = self.plan(pending);
        for id in &plan.aborts {
            self.aborts.remove(id);
        }
        for job in plan.jobs {
            let (sender, abort) = oneshot::channel();
            self.aborts.insert(job.effect.id, sender);
            let kind = job.effect.kind();
            self.unused_settings.remove(&kind);

            let worker = Worker {
                job: Arc::new(job),
                function: self.effects.function_for(kind),
                version: pending.format.logs_results().then_some(version),
                active_version: pending.batch_version,
                shared: self.shared.clone(),
                guard: guard.clone(),
                claim: self.claim,
                pauses_cleared_at: pending.pauses.cleared_at,
                has_place: true,
                _delays_stop: (!is_stopping).then(|| self.is_stopping.subscribe()),
            };
            self.tasks.spawn(async move {
                let reached = worker.run(abort).await;
                Report::Job(worker, reached)
            });
        }
    }

    fn plan(&mut self, pending: &Pending) -> Plan {
        let now = self.origin.elapsed();
        let Some(archive) = &self.shared.archive else { return self.scheduler.plan(pending, now) };

        self.scheduler.gate.restorable = archive.restorable();
        let plan = self.scheduler.plan(pending, now);
        if let Some(op) = self.scheduler.gate.last_awaited() {
            archive.hurry_through(op);
        }
        plan
    }

    /// Waits until there may be something to start.
    async fn wait(&mut self, news: oneshot::Receiver<()>, commits: &mut Commits) {
        let now = Instant::now();
        let due = after(self.origin, self.scheduler.next_due().unwrap_or(Duration::MAX));
        let fallback = async {
            sleep(FALLBACK_INTERVAL).await;
            commits.next().await;
        };
        let archived = async {
            match self.shared.archive.as_ref().zip(self.scheduler.gate.first_awaited()) {
                Some((archive, op)) => archive.archived(op).await,
                None => std::future::pending().await,
            }
        };

        let first = select! {
            biased;
            Some(ended) = self.tasks.join_next() => Some(ended),
            _ = news => None,
            () = async {}, if due <= now || !self.ended.is_empty() => None,
            () = sleep_until(due) => None,
            () = fallback => None,
            () = archived => None,
        };
        self.take_reports(first);
    }

    /// Takes one report and all others that are ready, and commits their results together.
    fn take_reports(&mut self, mut first: Option<Result<Report, JoinError>>) {
        let now = self.origin.elapsed();
        while let Some(report) = first.take().or_else(|| self.tasks.try_join_next()) {
            match report {
                Ok(Report::Job(worker, Reached::Success(message))) => {
                    self.complete(worker, message, now)
                }
                Ok(Report::Job(worker, Reached::End(ending))) => {
                    self.note_ended([(worker, ending)])
                }
                Ok(Report::Batch(ended)) => {
                    self.completions.end_batch();
                    self.note_ended(ended);
                }
                // A job contains the application's panics, so its task fails only when the runtime shuts down.
                Err(_) => {}
            }
        }

        while let Some(batch) = self.completions.next_batch() {
            self.tasks.spawn(async { Report::Batch(commit_batch(batch).await) });
        }
    }

    fn note_ended(&mut self, ended: impl IntoIterator<Item = (Worker, Ending)>) {
        for (mut worker, ending) in ended {
            worker._delays_stop = None;
            self.ended.push((worker, ending));
        }
    }

    /// Tells the scheduler of the first `count` ended jobs. From then on it may plan only with
    /// readings that began after their end: an earlier one would show their effects as due again.
    fn end_jobs(&mut self, count: usize) {
        let now = self.origin.elapsed();
        let mut ended = std::mem::take(&mut self.ended);
        for (worker, ending) in ended.drain(..count) {
            self.end(&worker, ending, now);
        }
        self.ended = ended;
    }

    fn complete(&mut self, mut worker: Worker, message: Message, now: Duration) {
        // A message that is ahead of its version needs another command.
        let is_due = self.batch_version.is_some_and(|active| message.introduced_in <= active);
        if !is_due || !Completions::accepts(&message) {
            self.tasks.spawn(async move {
                let ending = worker.commit_alone(message).await;
                Report::Job(worker, Reached::End(ending))
            });
            return;
        }

        // Otherwise each commit would end fewer effects than callers request with it. A lowered concurrency may be meant
        // to limit what a crash repeats.
        if worker.job.config.concurrency >= EffectConfig::new().concurrency
            && self.completions.has_room()
        {
            self.scheduler.free_place(&worker.job, false, now);
            worker.has_place = false;
        }
        self.completions.push(worker, message);
    }

    fn end(&mut self, worker: &Worker, setback: Ending, now: Duration) {
        let job = &worker.job;
        let was_aborted = self.aborts.remove(&job.effect.id).is_none();
        if worker.has_place {
            self.scheduler.free_place(job, setback.is_some(), now);
        }
        self.scheduler.end_job(job, setback.as_ref().map(|(setback, _)| *setback), now);

        if let Some((_, reason)) = setback
            && !was_aborted
        {
            self.log_failure(worker, &reason);
        }
    }

    /// Logs a failed job, or only counts it if another of its kind was logged recently.
    fn log_failure(&mut self, worker: &Worker, reason: &str) {
        let job = &worker.job;
        let effect = &job.effect;
        let kind = effect.kind();
        let now = Instant::now();
        self.warn_of_unused_settings(&kind);

        if let Some((logged_at, unlogged)) = self.logged.get_mut(&kind)
            && now < *logged_at + LOG_INTERVAL
        {
            *unlogged += 1;
            return;
        }

        let unlogged = self.logged.insert(kind, (now, 0)).map_or(0, |(_, count)| count);
        tracing::warn!(
            target: "vsr::actors",
            name = effect.name(), key = %worker.key(), id = %effect.id, actor = %effect.actor,
            attempt = job.attempt, reason, unlogged, "an effect failed"
        );
    }

    /// A step that fails with the default settings may be the one that a misspelt name was meant for.
    fn warn_of_unused_settings(&mut self, failed: &Kind) {
        if self.effects.functions.contains_key(failed) {
            return;
        }

        let (workflow, step) = failed;
        self.unused_settings.retain(|(actor_type, unused)| {
            if actor_type == workflow {
                tracing::warn!(
                    target: "vsr::actors", %workflow, step = %step.escape_debug(), %unused,
                    "a step is retried with the default settings, and no step has used those of another name yet: check \
                     the name in `step_config`"
                );
            }
            actor_type != workflow
        });
    }

    /// Waits for the jobs in flight, and starts none. Cancel safe.
    pub(super) async fn finish(&mut self) {
        // Without readings, this runner would not learn of a hold.
        self.shared.are_turns_held.store(true, Relaxed);

        self.end_jobs(self.ended.len());
        while let Some(ended) = self.tasks.join_next().await {
            self.take_reports(Some(ended));
            self.end_jobs(self.ended.len());
        }
    }

    /// Gives the last attempts a moment, but no time beyond `deadline`, and then cuts them off.
    pub(super) async fn stop(&mut self, deadline: Instant) {
        if timeout(DRAIN_TIME.min(deadline - Instant::now()), self.finish()).await.is_err() {
            let count = std::mem::take(&mut self.aborts).len();
            tracing::warn!(target: "vsr::actors", count, "the shutdown cuts off attempts, which the next primary repeats");
            let _ = timeout(REPORT_TIME, self.finish()).await;
        }
    }
}
