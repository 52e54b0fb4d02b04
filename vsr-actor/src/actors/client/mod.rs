//! The client of a group's actors.

pub(super) mod actor_ref;
pub(super) mod connection;
pub(super) mod next_event;
pub(super) mod watch;

use super::{
    handler::type_list::ActorTypes,
    machine::Actors,
    model::{
        Actor, ActorError, ActorId, ActorLimits, DiskLimits, Failure, Position, Publish,
        command::Command, limits::check_key, value::decode,
    },
    state::{
        DeadLetter, effects::PendingEffect, events::Filter, history::awaits_jump,
        idempotency::scoped,
    },
    wire::{
        overview::{ActorOverview, StoredActor},
        read::{Read, ReadAnswer},
        stats::Stats,
    },
    workflow_data::maintenance::parking_message,
};
use crate::{Client, RemoteClient, TraceContext};
use actor_ref::ActorRef;
use bytes::Bytes;
use connection::{GroupClient, wrong_answer};
use next_event::NextEvents;
use std::{
    fmt,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};
use watch::{Watch, feed::Feed};

/// Calls, reads and watches the actors of one group. Clones share one session.
///
/// It works the same with a local and a remote client, and its type does not depend on the actor types.
///
/// ```
/// use std::time::Duration;
/// use vsr_actor::actors::{PAGE_MAX, doc_example::*, prelude::*};
/// use vsr_actor::{ClientSecurity, RemoteClient, TraceContext};
///
/// type Bank = Actors<Account>;
///
/// async fn in_another_process(security: ClientSecurity, trace: TraceContext) -> Option<ActorSystem> {
///     let client = RemoteClient::<Bank>::connect(["bank-0:7500", "bank-1:7500"], security).await.ok()?;
///     Some(ActorSystem::remote(client).with_deadline(Duration::from_secs(2)).with_trace(trace))
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Cluster::in_process(3, Bank::default).await?;
/// let system = ActorSystem::new(cluster.client());
/// system.actor::<Account>("ada").request(Message::Deposit(5)).await?;
///
/// let page = system.list::<Account>(None).await?;
/// assert!(page == ["ada"] && page.len() <= PAGE_MAX);
/// assert!(system.list::<Account>(Some("ada")).await?.is_empty());
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
#[derive(Clone)]
pub struct ActorSystem {
    pub(super) connection: Arc<dyn GroupClient>,
    pub(super) feed: Arc<Feed>,
    pub(super) next_events: Arc<NextEvents>,
    /// Whether the group is known to have a format in which workflows queue their updates.
    pub(super) queues_updates: Arc<AtomicBool>,
}

/// Runs a read, and extracts the answer of its kind.
macro_rules! read {
    ($system:expr, $read:expr, $answer:pat => $value:expr) => {
        match $system.connection.read($read).await? {
            $answer => Ok($value),
            _ => Err(wrong_answer()),
        }
    };
}

impl ActorSystem {
    /// Creates a system for a group that has a replica in this process.
    #[must_use]
    pub fn new<T: ActorTypes, const VERSION: u32>(client: Client<Actors<T, VERSION>>) -> Self {
        Self::over(Arc::new(client))
    }

    /// Creates a system for a group in other processes. `T` needs only the types that this process calls.
    #[must_use]
    pub fn remote<T: ActorTypes, const VERSION: u32>(
        client: RemoteClient<Actors<T, VERSION>>,
    ) -> Self {
        Self::over(Arc::new(client))
    }

    fn over(connection: Arc<dyn GroupClient>) -> Self {
        Self {
            feed: Arc::new(Feed::new(connection.clone())),
            next_events: Arc::new(NextEvents::new(connection.clone())),
            connection,
            queues_updates: Arc::default(),
        }
    }

    /// Returns a clone whose calls and reads have another [deadline](Client::with_deadline). Watches keep the
    /// deadline of the original client.
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        Self { connection: self.connection.with_deadline(deadline), ..self.clone() }
    }

    /// Returns a clone whose calls belong to a [trace](Client::with_trace).
    #[must_use]
    pub fn with_trace(&self, trace: TraceContext) -> Self {
        Self { connection: self.connection.with_trace(trace), ..self.clone() }
    }

    /// Returns a reference to the actor with this key, which need not exist yet.
    #[must_use]
    pub fn actor<A: Actor>(&self, key: impl AsRef<str>) -> ActorRef<A> {
        ActorRef::new(self.clone(), ActorId::of::<A>(key.as_ref()))
    }

    /// Returns the next page of the keys of one type, which is empty at the end.
    ///
    /// A page has up to 1000 actor keys, in hash order. Pass the last one as `after`. Each page is
    /// a linearizable read of its own, and an actor that exists during the whole listing appears
    /// exactly once.
    ///
    /// # Errors
    /// The errors of a linearizable read.
    pub async fn list<A: Actor>(&self, after: Option<&str>) -> Result<Vec<String>, ActorError> {
        self.list_by_name(A::NAME, after).await
    }

    /// Returns the events of all actors of one type after `position`.
    #[must_use]
    pub fn watch<A: Publish>(&self, position: Position) -> Watch<A::Event> {
        Watch::new::<A>(self.feed.clone(), Filter::Type(A::NAME.into()), position)
    }

    /// Returns the latest position, for a watch that starts now.
    ///
    /// # Errors
    /// The errors of a linearizable read.
    pub async fn position(&self) -> Result<Position, ActorError> {
        Ok(self.stats().await?.position)
    }

    pub(super) async fn read_actor(
        &self,
        actor: ActorId,
    ) -> Result<(Option<StoredActor>, Position), ActorError> {
        check_key(actor.key())?;
        read!(self, Read::Actor(actor), ReadAnswer::Actor(actor, position) => (actor, position))
    }
}

/// The methods for operators. They fail with the errors of a request or of a linearizable read.
impl ActorSystem {
    /// Returns the numbers of actors, messages, timers and effects, and the limits.
    pub async fn stats(&self) -> Result<Stats, ActorError> {
        let read = async || read!(self, Read::Stats, ReadAnswer::Stats(stats) => *stats);
        let stats = read().await?;
        if !awaits_jump(stats.position, self.connection.seen()) {
            return Ok(stats);
        }

        // A restored group shows its holds only once it has committed something. One that cannot write still has stats.
        _ = self.execute(Command::Claim).await;
        read().await
    }

    /// Like [`list`](Self::list), for the type with this name.
    pub async fn list_by_name(
        &self,
        type_name: &str,
        after: Option<&str>,
    ) -> Result<Vec<String>, ActorError> {
        let keys = Read::Keys { type_name: type_name.into(), after: after.map(Into::into) };
        read!(self, keys, ReadAnswer::Keys(keys) => keys)
    }

    /// Returns an actor of any type with its timers, or `None` if it does not exist.
    pub async fn inspect(
        &self,
        type_name: &str,
        key: &str,
    ) -> Result<Option<StoredActor>, ActorError> {
        let id = ActorId { key: key.into(), type_name: type_name.into() };
        let (actor, _position) = self.read_actor(id).await?;
        Ok(actor)
    }

    /// Returns an actor of any type with its timers, messages, dead letters, effects and latest events. It scans
    /// the shared tables, so it is meant for operators, and not for each request of an application.
    pub async fn overview(&self, type_name: &str, key: &str) -> Result<ActorOverview, ActorError> {
        check_key(key)?;
        let actor = ActorId { key: key.into(), type_name: type_name.into() };
        read!(self, Read::Overview(actor), ReadAnswer::Overview(overview) => *overview)
    }

    /// For `vsr-server`: whether a call with this idempotency key would only get its first reply again.
    #[doc(hidden)]
    pub async fn has_stored_reply(
        &self,
        type_name: &str,
        key: &str,
        idempotency_key: &str,
    ) -> Result<bool, ActorError> {
        let actor = ActorId { key: key.into(), type_name: type_name.into() };
        let read = Read::Reply(scoped(&actor, idempotency_key));
        read!(self, read, ReadAnswer::Reply(reply) => reply.is_some_and(|reply| reply.is_ok()))
    }

    /// Returns the next page of dead letters behind the one with the id `after`. It is empty at the end.
    pub async fn dead_letters(&self, after: Option<u64>) -> Result<Vec<DeadLetter>, ActorError> {
        read!(self, Read::DeadLetters { after }, ReadAnswer::DeadLetters(letters) => letters)
    }

    /// Lets all [paused code](Stats::paused_code) run again, and returns the number of pauses. Dead letters stay.
    pub async fn end_pauses(&self) -> Result<u64, ActorError> {
        if !self.stats().await?.format().pauses_code() {
            return Ok(0);
        }
        self.execute(Command::EndPauses).await
    }

    /// Queues one dead letter again, or all for `None`, and returns their number. One that fails again gets a
    /// new id.
    pub async fn retry_dead_letters(&self, id: Option<u64>) -> Result<u64, ActorError> {
        self.execute(Command::RetryDeadLetters(id)).await
    }

    /// Deletes one dead letter, or all for `None`, and returns their number. One for which a workflow waits is delivered
    /// again instead, until that workflow is deleted.
    pub async fn discard_dead_letters(&self, id: Option<u64>) -> Result<u64, ActorError> {
        self.execute(Command::DiscardDeadLetters(id)).await
    }

    /// Returns the next page of pending effects behind the one with the id `after`. It is empty at the end.
    pub async fn effects(&self, after: Option<Position>) -> Result<Vec<PendingEffect>, ActorError> {
        read!(self, Read::Effects { after }, ReadAnswer::Effects(effects) => effects)
    }

    /// Like [`effects`](Self::effects), for those that are failed or whose last attempt has failed.
    pub async fn failing_effects(
        &self,
        after: Option<Position>,
    ) -> Result<Vec<PendingEffect>, ActorError> {
        read!(self, Read::FailingEffects { after }, ReadAnswer::Effects(effects) => effects)
    }

    /// Starts no more attempts at the effects with this [name](crate::actors::Effect::NAME), or at any for `None`, until
    /// they are resumed. Attempts in flight continue. The hold outlasts failovers and restarts.
    pub async fn hold_effects(&self, name: Option<&str>) -> Result<(), ActorError> {
        self.execute_hold(name, Command::HoldEffects(name.map(Into::into))).await
    }

    /// Ends all holds of effects, including that after a restore or a force.
    pub async fn resume_effects(&self) -> Result<(), ActorError> {
        self.execute(Command::ResumeEffects).await.map(drop)
    }

    /// Ends the hold of the effects with this name. They still wait while all effects are held.
    pub async fn resume_effect_type(&self, name: &str) -> Result<(), ActorError> {
        self.execute_hold(Some(name), Command::ResumeEffectType(name.into())).await
    }

    /// Runs one failed effect again, or all for `None`, and returns their number. With an id, it also ends the
    /// backoff of an effect that is still being tried.
    pub async fn retry_effects(&self, id: Option<Position>) -> Result<u64, ActorError> {
        self.execute(Command::RetryEffects(id)).await
    }

    /// Gives up one effect, or for `None` all that are failed or held after a restore or a force, and returns their
    /// number. Their actors receive the [message](crate::actors::Effect::into_message) for that. An effect stays until
    /// then, so one that has no function must be [deleted](Self::delete_effect).
    pub async fn discard_effects(&self, id: Option<Position>) -> Result<u64, ActorError> {
        self.execute(Command::DiscardEffects(id)).await
    }

    /// Removes an effect without a message to its actor. Returns whether it was still pending. A workflow that waits
    /// for the effect becomes stuck.
    pub async fn delete_effect(&self, id: Position) -> Result<bool, ActorError> {
        let page = self.effects(Some(id.previous())).await?;
        let Some(effect) = page.into_iter().find(|effect| effect.id == id) else {
            return Ok(false);
        };

        let reason = "an operator has deleted its effect. Retry the workflow to run it, or cancel the workflow to give it up";
        let message = parking_message(&effect, reason).map(|message| Bytes::from_owner(message.0));
        let finish = Command::FinishEffect { id, type_name: effect.actor.type_name };

        let reply = self.connection.execute(finish.clone(), message.unwrap_or_default()).await;
        let count = match reply {
            // No message can be checked for an unknown type, so the effect ends without one.
            Err(ActorError::Failed(Failure::UnknownType { .. })) => self.execute(finish).await?,
            reply => decode(&reply?)?,
        };
        Ok(count > 0)
    }

    /// Deletes an actor with its timers and dead letters, without running its code. Returns whether there were any.
    ///
    /// This is for an actor that can no longer be read. Its effects and queued messages stay, and a later message creates
    /// it again. For a workflow, it is the same as [`delete_workflow`](Self::delete_workflow).
    pub async fn delete_actor(&self, type_name: &str, key: &str) -> Result<bool, ActorError> {
        check_key(type_name).and(check_key(key))?;
        if self.stats_in_format_2("deleting an actor").await?.workflows.contains_key(type_name) {
            match self.delete_workflow(type_name, key).await {
                // A version has removed the type, so its runs have all ended.
                Err(ActorError::Failed(Failure::UnknownType { .. })) => {}
                deleted => return deleted.map(|()| true),
            }
        }

        let delete = Command::Delete { type_name: type_name.into(), key: Some(key.into()) };
        Ok(self.execute(delete).await? > 0)
    }

    /// Deletes up to about a thousand actors of a type as [`delete_actor`](Self::delete_actor) does. Returns the number of
    /// those and of their dead letters. Repeat it until that is 0, and a new version can remove the type.
    ///
    /// It fails with [`UnfinishedWorkflows`](Failure::UnfinishedWorkflows) for a type of workflow that is still in use.
    pub async fn delete_actors(&self, type_name: &str) -> Result<u64, ActorError> {
        check_key(type_name)?;
        let stats = self.stats_in_format_2("deleting actors").await?;
        if let Some(count @ 1..) = stats.workflows.get(type_name).map(|counts| counts.unfinished())
        {
            return Err(Failure::UnfinishedWorkflows { count }.into());
        }
        self.execute(Command::Delete { type_name: type_name.into(), key: None }).await
    }

    /// Makes every replica remove from its data directory what was deleted or replaced so far, or has expired. They
    /// also do that once a week by themselves.
    ///
    /// It returns the replicated time of this erasure at once. A replica has finished when its
    /// [`erased_through`](crate::actors::DiskStatus::erased_through) has reached that. Events and stored replies keep their own
    /// retention, and backups are not changed.
    ///
    /// Each replica rewrites its records, and replaces its log and its checkpoints. A replica that
    /// is down does so when it returns. `docs/actors-on-disk.md` lists the data that an erasure
    /// does not reach.
    ///
    /// # Delays
    ///
    /// If an erasure takes more than a day, the alert `VsrErasureOverdue` names the replica. The
    /// command `actors erase` and [`DiskStatus::obstacle`](crate::actors::DiskStatus::obstacle)
    /// give the reason. An erasure can be delayed in these ways:
    ///
    /// - A force has left a directory `before-e…`, which you must remove.
    /// - The weekly erasure does not begin under
    ///   [`hold_deliveries`](crate::Config::hold_deliveries).
    /// - Each step of an erasure needs a new operation in the log. A server and
    ///   [`Effects::run`](crate::actors::Effects::run) provide those. Without either, an idle
    ///   replica that was down can take three more hours.
    pub async fn erase(&self) -> Result<u64, ActorError> {
        let feature = "an erasure";
        if !self.stats_in_format_2(feature).await?.format().erases() {
            return Err(Failure::NeedsFormat6 { feature: feature.into() }.into());
        }
        self.execute(Command::Erase).await
    }

    /// Changes the limits of the group. Nothing stored is dropped, except for old events and expired keys.
    pub async fn set_limits(&self, limits: ActorLimits) -> Result<(), ActorError> {
        self.execute(Command::SetLimits(Box::new(limits))).await.map(drop)
    }

    /// Changes the limits for actors on disk. The next checkpoint drops the events beyond them.
    pub async fn set_disk_limits(&self, limits: DiskLimits) -> Result<(), ActorError> {
        self.execute_in_format_2("a limit for the disk", Command::SetDiskLimits(limits)).await
    }

    async fn execute_hold(&self, name: Option<&str>, command: Command) -> Result<(), ActorError> {
        check_key(name.unwrap_or_default())?;
        self.execute_in_format_2("holding effects", command).await
    }

    /// Keeps a command from replicas that cannot decode it.
    async fn execute_in_format_2(&self, feature: &str, command: Command) -> Result<(), ActorError> {
        self.stats_in_format_2(feature).await?;
        self.execute(command).await.map(drop)
    }

    async fn stats_in_format_2(&self, feature: &str) -> Result<Stats, ActorError> {
        // A group shows its format only once it has committed something in it.
        self.execute(Command::Claim).await?;
        let stats = self.stats().await?;
        if stats.format().logs_results() {
            Ok(stats)
        } else {
            Err(Failure::needs_format_2(feature).into())
        }
    }

    pub(super) async fn execute(&self, command: Command) -> Result<u64, ActorError> {
        Ok(decode(&self.connection.execute(command, Bytes::new()).await?)?)
    }
}

impl fmt::Debug for ActorSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActorSystem").finish_non_exhaustive()
    }
}
