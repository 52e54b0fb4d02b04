//! Effects on the world outside the group.

mod clock;
mod completions;
mod config;
mod early_result;
pub(super) mod function;
mod gate;
mod job;
mod lane;
mod runner;
pub(super) mod scheduler;
mod shape;
pub(super) mod shared;
mod threads;
mod trial;

pub use config::{EffectConfig, Retry};

use super::{
    handler::type_list::ActorTypes,
    machine::Actors,
    model::{Actor, ActorId, Effect, command::EARLY_RESULT, workflow::TURN},
    spans::attempt::{AttemptSpan, Subject},
    state::effects::Kind,
    workflow_data::error::WorkflowError,
    workflows::{Code, MissingCode, Workflow, WorkflowContext, WorkflowFunction},
};
use crate::{Cluster, Handle, Status, TraceContext, util::after};
use early_result::EarlyResult;
use function::{Function, Typed};
use runner::Runner;
use shape::EffectFunction;
use std::{
    collections::BTreeMap, error::Error, fmt, future::pending, marker::PhantomData, sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use vsr_replica::internal::{HandleInternals as _, HasEffects, primary_stopped};

/// The error of an attempt at an effect. Any error converts into it with `?`, and a [`Retry`] decides when the
/// next attempt follows.
pub type EffectError = Box<dyn Error + Send + Sync>;

/// Describes one attempt at an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Attempt {
    /// Pass this to the receiver as an idempotency key. It is the same in every attempt at one effect, and
    /// is never used for another effect, even after a restore.
    pub key: String,
    /// The actor that requested the effect.
    pub actor: ActorId,
    /// One more than the attempts that have failed. A crash repeats the number of the attempt that it cuts off.
    pub number: u32,
    /// The trace of the call that has led to the effect. Its text is the value of the header `traceparent`.
    /// If the attempt is exported to OpenTelemetry, it names the attempt's own span.
    pub trace: Option<TraceContext>,
    /// In an undo action or a void of a saga, the key of the step that it takes back.
    pub undoes: Option<String>,
}

impl Attempt {
    /// Begins the span of this attempt, and makes it the parent of the receiver's span.
    pub(super) fn begin_span(&mut self, subject: Subject<'_>) -> AttemptSpan {
        let span = AttemptSpan::begin(subject, &self.actor, &self.key, self.number, self.trace);
        self.trace = span.trace().or(self.trace);
        span
    }

    /// Creates a first attempt without a trace, for a test of an effect function. The actor of type `A` with the key
    /// `actor` has requested it.
    pub fn new<A: Actor>(actor: impl AsRef<str>, key: impl Into<String>) -> Self {
        Self {
            key: key.into(),
            actor: ActorId::of::<A>(actor.as_ref()),
            number: 1,
            trace: None,
            undoes: None,
        }
    }
}

/// The async functions that run a group's [effects](Effect).
///
/// An effect runs at least once, in no particular order. After a failover it may run again, even while its
/// first attempt is still in flight, so the receiver must honour the [key](Attempt::key). Only the first
/// result reaches the actor. After a restore or a force, no effect runs until an operator
/// [resumes](super::ActorSystem::resume_effects) them.
///
/// Each type of effect has its own threads and tokio runtime. An attempt that blocks times out, and stalls neither the
/// replica nor other effects. Under a paused clock, attempts run on the caller's runtime.
///
/// ```
/// use vsr_actor::actors::{Attempt, EffectConfig, EffectError, doc_example::{Account, Mail, Message}, prelude::*};
///
/// async fn send_mail(mail: Mail, attempt: Attempt) -> Result<(), EffectError> {
///     println!("To: {}\nMessage-ID: {}", mail.to, attempt.key);
///     Ok(())
/// }
///
/// async fn beside_each_replica(replica: vsr_actor::Handle<Actors<Account>>) {
///     Effects::new().register(EffectConfig::new().attempts_max(10), send_mail).run(replica).await
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Cluster::in_process(3, Actors::<Account>::default).await?;
/// tokio::spawn(Effects::new().on(send_mail).run_in(&cluster));
/// ActorSystem::new(cluster.client()).actor::<Account>("ada").request(Message::Remind).await?;
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
///
/// # Starting the effects
///
/// | the group runs in | start the effects with |
/// |---|---|
/// | a server of `vsr-server` | `Server::with_actors(name, effects)`. To build them from flags, use `Server::with_effects_from`. |
/// | a [`Cluster`], as in a test | [`run_in`](Self::run_in), once |
/// | a replica that you build yourself | [`ReplicaBuilder::effects`](crate::ReplicaBuilder::effects), at every replica. That also records the actors' metrics. |
///
/// Without this step, the effects are stored but never run, and the primary logs a warning after
/// 10 s.
///
/// # Shutdowns, failovers and restores
///
/// At a [graceful shutdown](Self::run_until), attempts in flight get [10 s](Self::shutdown_timeout)
/// to finish, so that the next primary need not repeat them. No new effect starts. Workflows
/// continue meanwhile, except for steps with a limit on their attempts, and the last attempts that
/// they start get 2 s.
///
/// The group commits each failed attempt, so the count, the last error and the delay survive a
/// failover.
///
/// The hold after a restore or a force also covers new effects. An effect from the backup keeps its
/// idempotency key, and a new effect never gets one that the original group has used.
///
/// # A result that cannot be stored
///
/// If a result cannot be stored, for example because [`Effect::into_message`] panics, the effect
/// becomes [failed](crate::actors::EffectStatus::Failed), and is not repeated by itself. Under
/// [`at_most_once`](EffectConfig::at_most_once()), even `effects retry` skips it. Then tell the
/// actor the result with `actors send`, and remove the effect with `effects delete`.
///
/// # A function that ends the process
///
/// The next primary repeats the effect, until it is [set aside](crate::actors::Failure::Panicked)
/// as failed. If the crash is in a task that the function has spawned, that takes five crashes in a
/// row, and the effects that were in flight beside it are first tried one by one. A workflow's step
/// gets a second such series automatically.
#[derive(Clone)]
#[must_use = "no effect runs before `run` or `run_in`"]
pub struct Effects {
    functions: BTreeMap<Kind, Registered>,
    pub(super) workflows: BTreeMap<&'static str, Code>,
    shutdown_timeout: Duration,
}

#[derive(Clone)]
struct Registered {
    name: &'static str,
    config: EffectConfig,
    function: Arc<dyn Function>,
}

impl Default for Effects {
    fn default() -> Self {
        Self {
            functions: BTreeMap::new(),
            workflows: BTreeMap::new(),
            shutdown_timeout: Duration::from_secs(10),
        }
    }
}

impl Effects {
    /// Creates an empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Registers the function for one type of effect. An attempt is repeated if it returns an error, panics
    /// or times out, unless the error is [final](Retry::never). A rejection that the actor expects, such as a
    /// declined card, belongs into the output.
    ///
    /// # Panics
    /// If the actor type already has a function for an effect with this name.
    pub fn on<E, F>(
        self,
        run: impl Fn(E, Attempt) -> F + EffectFunction<E, EffectError> + Send + Sync + 'static,
    ) -> Self
    where
        E: Effect,
        F: Future<Output = Result<E::Output, EffectError>> + Send + 'static,
    {
        self.on_with(EffectConfig::default(), run)
    }

    /// Like [`on`](Self::on), with other timeouts and limits.
    ///
    /// # Panics
    /// If the actor type already has a function for an effect with this name.
    pub fn on_with<E, F>(
        self,
        config: EffectConfig,
        run: impl Fn(E, Attempt) -> F + EffectFunction<E, EffectError> + Send + Sync + 'static,
    ) -> Self
    where
        E: Effect,
        F: Future<Output = Result<E::Output, EffectError>> + Send + 'static,
    {
        self.register::<E, F, EffectError>(config, run)
    }

    /// Like [`on_with`](Self::on_with), for a function with any error type, such as `io::Error` or `anyhow::Error`.
    /// A closure must name that type.
    ///
    /// # Panics
    /// If the actor type already has a function for an effect with this name.
    pub fn register<E, F, X>(
        mut self,
        config: EffectConfig,
        run: impl Fn(E, Attempt) -> F + EffectFunction<E, X> + Send + Sync + 'static,
    ) -> Self
    where
        E: Effect,
        F: Future<Output = Result<E::Output, X>> + Send + 'static,
        X: Into<EffectError>,
    {
        let actor = <E::Actor>::NAME;
        let name = E::NAME;
        let registered = Registered { name, config, function: Arc::new(Typed(run, PhantomData)) };

        let replaced = self.functions.insert((actor.into(), name.into()), registered);
        assert!(
            replaced.is_none(),
            "the actor type {actor:?} has two effects named {name:?}: change one `NAME`"
        );
        self
    }

    /// Registers the code of one type of [workflow](super::workflows). To give it a client or settings, capture them in
    /// a closure: `move |order, cx| checkout(order, cx, client.clone())`.
    ///
    /// # Panics
    /// If a workflow with this name has code already.
    pub fn workflow<W: Workflow, F>(
        mut self,
        code: impl Fn(W, WorkflowContext<W>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<W::Output, WorkflowError>> + Send + 'static,
    {
        let replaced = self.workflows.insert(W::NAME, Code::new(code));
        assert!(replaced.is_none(), "two workflows are named {:?}: change one `NAME`", W::NAME);
        self.step_config::<W>(TURN, EffectConfig::new().concurrency(TURNS_MAX))
    }

    /// Sets the timeout, the retries and the limits of the [steps](WorkflowContext::step) with this name, in all
    /// workflows of type `W`. Other steps have the default settings.
    ///
    /// # Panics
    /// Unless [`workflow`](Self::workflow) has registered the code of `W`.
    pub fn step_config<W: Workflow>(mut self, name: &'static str, config: EffectConfig) -> Self {
        let Some(code) = self.workflows.get(W::NAME).cloned() else {
            panic!("the workflow {:?} has no code: call `Effects::workflow` first", W::NAME);
        };
        let function = Arc::new(WorkflowFunction { code, at_most_once: config.at_most_once });
        self.functions.insert((W::NAME.into(), name.into()), Registered { name, config, function });
        self
    }

    /// Steps without settings need no registration, and share the function of their workflow's turns.
    fn function_for(&self, kind: Kind) -> Option<Arc<dyn Function>> {
        let (actor, name) = &kind;
        let of_turns = || self.functions.get(&(actor.clone(), TURN.into()));
        match self.functions.get(&kind).or_else(of_turns) {
            Some(registered) => Some(registered.function.clone()),
            None if name == EARLY_RESULT => Some(Arc::new(EarlyResult)),
            None => (name == TURN).then(|| Arc::new(MissingCode) as _),
        }
    }

    /// Sets how long [`run_until`](Self::run_until) waits for the attempts in flight. The default is 10 s.
    pub fn shutdown_timeout(self, shutdown_timeout: Duration) -> Self {
        Self { shutdown_timeout, ..self }
    }

    /// Returns the [names](Effect::NAME) of the effects that have a function.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.functions.values().map(|registered| registered.name)
    }

    /// Runs effects whenever `replica` is the primary, until the replica stops. Every replica needs
    /// this, or [`ReplicaBuilder::effects`](crate::ReplicaBuilder::effects). It also keeps the replica's [actor metrics](crate::observe::ACTOR_METRICS) up to date.
    pub async fn run<T: ActorTypes, const VERSION: u32>(self, replica: Handle<Actors<T, VERSION>>) {
        self.run_until(replica, pending()).await;
    }

    /// Like [`run`](Self::run), with a graceful stop. Once `stop` completes, it returns when the attempts in flight
    /// have ended, or after the [timeout](Self::shutdown_timeout). Meanwhile only workflows continue, whose last attempts get
    /// two more seconds. Shut the replica down after that, so that the next primary need not repeat them.
    ///
    /// ```
    /// use std::time::Duration;
    /// use vsr_actor::{Handle, actors::{EffectConfig, doc_example::*, prelude::*}};
    ///
    /// async fn serve(replica: Handle<Actors<Account>>, stop: impl Future<Output = ()>) {
    ///     let effects = Effects::new().on_with(EffectConfig::new(), async |_: Mail, _| Ok(()));
    ///     assert!(effects.names().eq(["mail"]));
    ///     effects.shutdown_timeout(Duration::from_secs(20)).run_until(replica.clone(), stop).await;
    ///     let _ = replica.shutdown().await;
    /// }
    /// ```
    pub async fn run_until<T: ActorTypes, const VERSION: u32>(
        self,
        replica: Handle<Actors<T, VERSION>>,
        stop: impl Future<Output = ()>,
    ) {
        let names = self.names().chain([EARLY_RESULT]).collect();
        let shutdown_timeout = self.shutdown_timeout;
        let declaring = self.clone().declare_late(&replica);
        let archive = replica.tail().filter(|tail| tail.holds_effects()).cloned();
        let mut runner = Runner::new(self, replica.client(), archive);

        let is_stopping = runner.jobs.is_stopping.clone();
        let stopped = async {
            stop.await;
            is_stopping.send_replace(true);
            let deadline = after(Instant::now(), shutdown_timeout);
            _ = timeout_at(deadline, is_stopping.closed()).await;
            deadline
        };

        let deadline = tokio::select! {
            biased;
            deadline = stopped => deadline,
            never = declaring => match never {},
            () = lead_while_primary(&mut runner, &replica) => return,
            never = super::metrics::record(&replica, names) => match never {},
        };
        runner.jobs.stop(deadline).await;
    }

    /// Returns a future that runs the effects of an in-process cluster until the cluster is shut down. Spawn
    /// it once.
    ///
    /// It behaves like a part of the current primary. A [crash](Cluster::crash) of that replica cuts off all attempts and
    /// drops the futures of all workflows. The next primary repeats the attempts, and replays the workflows.
    pub fn run_in<T: ActorTypes, const VERSION: u32>(
        self,
        cluster: &Cluster<Actors<T, VERSION>>,
    ) -> impl Future<Output = ()> + Send + use<T, VERSION> {
        let client = cluster.client();
        async move {
            loop {
                let mut runner = Runner::new(self.clone(), client.clone(), None);
                tokio::select! {
                    biased;
                    () = primary_stopped(&client) => {}
                    () = runner.lead() => return,
                }
            }
        }
    }
}

impl<T: ActorTypes, const VERSION: u32> HasEffects for Actors<T, VERSION> {
    type Effects = Effects;

    fn declare_effects(&self, effects: &Effects) {
        effects.__declare_to(self);
    }

    fn run_effects(
        effects: Effects,
        replica: Handle<Self>,
        stop: CancellationToken,
    ) -> impl Future<Output = ()> + Send + 'static {
        effects.run_until(replica, stop.cancelled_owned())
    }
}

/// Returns when the replica has stopped. Attempts in flight outlast its time as the primary.
async fn lead_while_primary<T: ActorTypes, const VERSION: u32>(
    runner: &mut Runner<T, VERSION>,
    replica: &Handle<Actors<T, VERSION>>,
) {
    // The log of a primary that was replaced in between may be far behind, so each view needs a claim.
    // The first operation of a new group ends its view.
    let view = |Status { health, protocol, .. }: Status| {
        (health.is_running() && protocol.is_primary && protocol.commit.0 > 0)
            .then_some(protocol.view)
    };

    let mut statuses = replica.watch_status();
    let mut current = view(statuses.latest());
    loop {
        let changed = async {
            loop {
                match statuses.next().await.map(view) {
                    Some(next) if next == current => tokio::time::sleep(STATUS_INTERVAL).await,
                    next => return next,
                }
            }
        };
        let running = async {
            if current.is_some() {
                runner.lead().await;
            }
            runner.jobs.finish().await;
            pending().await
        };

        let next = tokio::select! {
            biased;
            next = changed => next,
            never = running => never,
        };
        let Some(next) = next else { return };
        current = next;
    }
}

/// The most turns of one type of workflow that are in flight. Each is short, but holds its place until it is committed.
const TURNS_MAX: usize = 1024;

/// The status changes with every commit, but only the role matters here.
const STATUS_INTERVAL: Duration = Duration::from_millis(10);

impl fmt::Debug for Effects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.functions.keys()).finish()
    }
}
