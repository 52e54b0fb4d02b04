//! Follows the table of effects, and starts the jobs that the scheduler plans.

use super::{
    Effects,
    job::{Message, Shared, Worker, commit},
    scheduler::{Job, Pending, Scheduler, Setback},
};
use crate::{
    Client, RequestError,
    actors::{
        ActorTypes, Actors, Position,
        connection::{Commits, RETRY_DELAY},
        operation::Command,
        state::effects::{EffectTable, Kind},
        workflows::TURN,
    },
    guard::Guard,
    observe::AttemptCounters,
    util::timers::after,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::{
    select,
    sync::{oneshot, watch},
    task::{JoinError, JoinSet},
    time::{Instant, sleep, sleep_until, timeout},
};

/// A replica wakes the runners that have read from it. If it is cut off, a commit at another one does, but not
/// more often than this.
const FALLBACK_INTERVAL: Duration = Duration::from_millis(50);

/// The failures of one kind are logged at most this often.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// How long a stop waits to report the attempts that it has cut off.
const REPORT_TIME: Duration = Duration::from_secs(1);

/// How long a stop waits for the attempts that began during it. No workflow moves meanwhile.
const DRAIN_TIME: Duration = Duration::from_secs(2);

/// The runners that wait for news in one replica's table.
#[derive(Default)]
pub(in crate::actors) struct Listeners(Mutex<Vec<Listener>>);

type Listener = ((u64, Option<Position>), oneshot::Sender<()>);

impl Listeners {
    fn listen(&self, table: &EffectTable) -> oneshot::Receiver<()> {
        let (sender, news) = oneshot::channel();
        let mut listeners = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        listeners.retain(|(_, sender)| !sender.is_closed());
        listeners.push((table.news(), sender));
        news
    }

    /// Wakes the runners by dropping their senders, if the table has news.
    #[inline]
    pub(in crate::actors) fn wake(&mut self, table: &EffectTable) {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner).retain(|(seen, _)| *seen == table.news());
    }
}

type Ended = (Job, Option<(Setback, String)>);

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
    origin: Instant,
    tasks: JoinSet<Ended>,
    /// Dropping a sender aborts that effect's attempt.
    aborts: BTreeMap<Position, oneshot::Sender<()>>,
    /// When a failure of each kind was last logged, and how many have followed.
    logged: BTreeMap<Kind, (Instant, u64)>,
    /// The steps that have settings, but have not run here yet.
    unused_settings: BTreeSet<Kind>,
    /// Whether a graceful stop has begun. Each job from before that holds a receiver.
    pub(super) is_stopping: watch::Sender<bool>,
}

impl<T: ActorTypes, const VERSION: u32> Runner<T, VERSION> {
    pub(super) fn new(effects: Effects, client: Client<Actors<T, VERSION>>) -> Self {
        let shared = Arc::new(Shared {
            connection: Arc::new(client.clone()),
            replays: crate::actors::workflows::Replays::new(VERSION),
            counters: AttemptCounters::new(),
            find: Actors::<T, VERSION>::BINARY.find,
        });
        let scheduler = Scheduler::new(
            effects
                .functions
                .iter()
                .map(|(kind, registered)| (kind.clone(), registered.config.consistent(registered.name))),
        );
        let is_step =
            |(actor_type, name): &&Kind| name != TURN && effects.workflows.contains_key(actor_type.as_str());
        let unused_settings = effects.functions.keys().filter(is_step).cloned().collect();
        let (tasks, aborts, logged) = Default::default();
        Self {
            client,
            jobs: Jobs {
                effects,
                shared,
                scheduler,
                origin: Instant::now(),
                tasks,
                aborts,
                logged,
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
        if commit(&*jobs.shared.connection, Command::Claim, Message::default()).await.is_err() {
            return;
        }
        jobs.scheduler.begin_term();
        let mut commits = Commits::new(jobs.shared.connection.clone());
        let read = |actors: &Actors<T, VERSION>| {
            let guard = actors.guard.clone().expect("a client reads the actors of a replica");
            (Pending::of(&actors.state), guard, actors.listeners.listen(&actors.state.head.effects))
        };
        loop {
            match client.read_after(client.token(), read).await {
                Ok((pending, guard, news)) => {
                    jobs.start(pending, &guard, VERSION);
                    jobs.wait(news, &mut commits).await;
                }
                Err(RequestError::Stopped { .. }) => return,
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }
}

impl Jobs {
    /// Consumes the reading, so that the replica need not copy the parts of the table that it changes next.
    fn start(&mut self, pending: Pending, guard: &Arc<Guard>, version: u32) {
        let is_stopping = *self.is_stopping.borrow();
        self.scheduler.stopping = is_stopping.then(|| self.effects.workflows.keys().copied().collect());

        let plan = self.scheduler.plan(&pending, self.origin.elapsed());
        plan.aborts.iter().for_each(|id| _ = self.aborts.remove(id));
        for job in plan.jobs {
            let (sender, abort) = oneshot::channel();
            self.aborts.insert(job.effect.id, sender);
            let function = self.effects.function_for(job.effect.kind());
            let version = pending.has_results.then_some(version);
            let worker = Worker { job, function, version, shared: self.shared.clone(), guard: guard.clone() };
            self.unused_settings.remove(&worker.job.effect.kind());
            let delays_stop = (!is_stopping).then(|| self.is_stopping.subscribe());
            self.tasks.spawn(async move {
                let setback = worker.run(abort).await;
                drop(delays_stop);
                (worker.job, setback)
            });
        }
    }

    /// Waits until there may be something to start.
    async fn wait(&mut self, news: oneshot::Receiver<()>, commits: &mut Commits) {
        let now = Instant::now();
        let due = after(self.origin, self.scheduler.next_due().unwrap_or(Duration::MAX));
        let fallback = async {
            sleep(FALLBACK_INTERVAL).await;
            commits.next().await;
        };
        let mut ended = select! {
            biased;
            Some(ended) = self.tasks.join_next() => Some(ended),
            _ = news => None,
            () = async {}, if due <= now => None,
            () = sleep_until(due) => None,
            () = fallback => None,
        };
        while let Some(result) = ended.take().or_else(|| self.tasks.try_join_next()) {
            self.end(result);
        }
    }

    fn end(&mut self, ended: Result<Ended, JoinError>) {
        // A job contains the application's panics, so its task fails only when the runtime shuts down.
        let Ok((job, setback)) = ended else { return };
        let was_aborted = self.aborts.remove(&job.effect.id).is_none();
        self.scheduler.end_job(&job, setback.as_ref().map(|(setback, _)| *setback), self.origin.elapsed());
        let Some((_, reason)) = setback.filter(|_| !was_aborted) else { return };
        let (effect, now) = (&job.effect, Instant::now());
        self.warn_of_unused_settings(&effect.kind());
        match self.logged.get_mut(&effect.kind()).filter(|(at, _)| now < *at + LOG_INTERVAL) {
            Some((_, unlogged)) => *unlogged += 1,
            None => {
                let unlogged = self.logged.insert(effect.kind(), (now, 0)).map_or(0, |(_, count)| count);
                let (name, key, actor, attempt) = (effect.name(), effect.id, &effect.actor, job.attempt);
                tracing::warn!(target: "vsr::actors", name, %key, %actor, attempt, reason, unlogged, "an effect failed");
            }
        }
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
                    target: "vsr::actors", %workflow, %step, %unused,
                    "a step is retried with the default settings, and no step has used those of another name yet: check \
                     the name in `step_config`"
                );
            }
            actor_type != workflow
        });
    }

    /// Waits for the jobs in flight, and starts none. Cancel safe.
    pub(super) async fn finish(&mut self) {
        while let Some(ended) = self.tasks.join_next().await {
            self.end(ended);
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
