//! Effects on the world outside the group.

mod runner;
pub(super) mod scheduler;

use super::{
    Actor, ActorId, ActorTypes, Actors, Effect, Encoded, Failure, GaveUp, PendingEffect,
    value::{Loss, decode_whole, encode_checked},
};
use crate::{Cluster, Handle, Status, util::panics::caught};
use async_trait::async_trait;
use bytes::Bytes;
use scheduler::Kind;
use std::{collections::BTreeMap, error::Error, fmt, marker::PhantomData, sync::Arc, time::Duration};

/// The error of an attempt at an effect. Any error converts into it with `?`.
pub type EffectError = Box<dyn Error + Send + Sync>;

/// How the effects of one type are run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EffectConfig {
    /// An attempt that takes longer is cancelled, and counts as failed. The default is 30 s.
    pub timeout: Duration,
    /// The delay after the first failure. It doubles with each further one, and is shortened at random by up
    /// to a quarter. The default is 200 ms.
    pub backoff_min: Duration,
    /// The longest delay between attempts. The default is 60 s.
    pub backoff_max: Duration,
    /// The effect is [given up](GaveUp) after this many attempts. The count starts again after a failover. By
    /// default there is no limit.
    pub attempts_max: Option<u32>,
    /// The most attempts in flight. The default is 64.
    pub concurrency: usize,
}

impl Default for EffectConfig {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(30),
            backoff_min: Duration::from_millis(200),
            backoff_max: Duration::from_secs(60),
            attempts_max: None,
            concurrency: 64,
        }
    }
}

/// Describes one attempt at an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Attempt {
    /// Pass this to the receiver as an idempotency key. It is the same in every attempt at one effect, and
    /// is never used for another effect, even after a restore.
    pub key: String,
    /// The actor that requested the effect.
    pub actor: ActorId,
    /// Counts the attempts of this runner, from 1.
    pub number: u32,
}

/// The async functions that run a group's [effects](Effect).
///
/// An effect runs at least once, in no particular order. After a failover it may run again, even while its
/// first attempt is still in flight, so the receiver must honour the [key](Attempt::key). Only the first
/// result reaches the actor. After a restore or a force, no effect runs until an operator
/// [resumes](super::ActorSystem::resume_effects) them.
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
///     let mut config = EffectConfig::default();
///     config.attempts_max = Some(10);
///     Effects::new().on_with(config, send_mail).run(replica).await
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
#[derive(Clone, Default)]
#[must_use = "no effect runs before `run` or `run_in`"]
pub struct Effects {
    handlers: BTreeMap<Kind, (EffectConfig, Arc<dyn Handler>)>,
}

impl Effects {
    /// Creates an empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Registers the function for one type of effect. An attempt is repeated if it returns an error, panics
    /// or times out. To report a final rejection, such as a declined card, return it in the output.
    ///
    /// # Panics
    /// If the actor type already has a function for an effect with this name.
    pub fn on<E, F>(self, run: impl Fn(E, Attempt) -> F + Send + Sync + 'static) -> Self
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
        mut self,
        config: EffectConfig,
        run: impl Fn(E, Attempt) -> F + Send + Sync + 'static,
    ) -> Self
    where
        E: Effect,
        F: Future<Output = Result<E::Output, EffectError>> + Send + 'static,
    {
        let (actor, name) = (<E::Actor>::NAME, E::NAME);
        let replaced =
            self.handlers.insert((actor.into(), name.into()), (config, Arc::new(Typed(run, PhantomData))));
        assert!(
            replaced.is_none(),
            "the actor type {actor:?} has two effects named {name:?}: change one `NAME`"
        );
        self
    }

    /// Runs effects whenever `replica` is the primary, until the replica stops. Spawn this beside every
    /// replica. It also keeps the replica's [actor metrics](crate::observe::ACTOR_METRICS) up to date.
    pub async fn run<T: ActorTypes, const VERSION: u32>(self, replica: Handle<Actors<T, VERSION>>) {
        tokio::select! {
            biased;
            () = self.run_while_primary(&replica) => {}
            never = super::metrics::record(&replica) => match never {},
        }
    }

    async fn run_while_primary<T: ActorTypes, const VERSION: u32>(
        self,
        replica: &Handle<Actors<T, VERSION>>,
    ) {
        // The log of a primary that was replaced in between may be far behind, so each view needs a claim.
        // The first operation of a new group ends its view, which would cancel the first attempts.
        let view = |Status { health, protocol, .. }: Status| {
            (health.is_running() && protocol.is_primary && protocol.commit.0 > 0).then_some(protocol.view)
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
                    runner::run(&self, replica.client()).await;
                }
                std::future::pending().await
            };
            let next = tokio::select! { next = changed => next, never = running => never };
            let Some(next) = next else { return };
            current = next;
        }
    }

    /// Returns a future that runs the effects of an in-process cluster until the cluster is shut down. Spawn
    /// it once.
    pub fn run_in<T: ActorTypes, const VERSION: u32>(
        self,
        cluster: &Cluster<Actors<T, VERSION>>,
    ) -> impl Future<Output = ()> + Send + use<T, VERSION> {
        let client = cluster.client();
        async move { runner::run(&self, client).await }
    }
}

/// The status changes with every commit, but only the role matters here.
const STATUS_INTERVAL: Duration = Duration::from_millis(10);

impl fmt::Debug for Effects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.handlers.keys()).finish()
    }
}

/// The function for one type of effect. Both methods return the encoded message for the actor, if any.
#[async_trait]
trait Handler: Send + Sync {
    /// `version` is that of this binary.
    async fn run(
        &self,
        effect: &PendingEffect,
        version: u32,
        attempt: Attempt,
    ) -> Result<Option<Bytes>, EffectError>;

    fn give_up(&self, effect: &Encoded, gave_up: GaveUp) -> Option<Bytes>;
}

/// An effect waits for a binary that knows all of it, as after a rollback. It is not given up meanwhile.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct ForAnotherBinary(Failure);

struct Typed<E, R>(R, PhantomData<fn(E)>);

#[async_trait]
impl<E, R, F> Handler for Typed<E, R>
where
    E: Effect,
    R: Fn(E, Attempt) -> F + Send + Sync,
    F: Future<Output = Result<E::Output, EffectError>> + Send,
{
    async fn run(
        &self,
        effect: &PendingEffect,
        version: u32,
        attempt: Attempt,
    ) -> Result<Option<Bytes>, EffectError> {
        let (writer, effect) = (effect.writer, &effect.effect);
        let running = match decode_whole(effect) {
            Ok((_, Some(Loss { field, .. }))) if writer >= version => {
                return Err(ForAnotherBinary(Failure::unknown_field::<E>(&field, writer)).into());
            }
            Err(failure) if writer > version => return Err(ForAnotherBinary(failure).into()),
            decoded => (self.0)(decoded?.0, attempt),
        };
        let output = running.await?;
        Ok(message_for::<E>(effect.decode()?, Ok(output))?)
    }

    fn give_up(&self, effect: &Encoded, gave_up: GaveUp) -> Option<Bytes> {
        caught(|| message_for::<E>(effect.decode().ok()?, Err(gave_up)).ok()?).ok()?
    }
}

pub(super) fn message_for<E: Effect>(
    effect: E,
    result: Result<E::Output, GaveUp>,
) -> Result<Option<Bytes>, Failure> {
    let Some(message) = effect.into_message(result) else { return Ok(None) };
    let mut bytes = Vec::new();
    encode_checked(&message, &mut bytes)?;
    Ok(Some(bytes.into()))
}
