//! A group on disk in which each replica can run another binary.

use crate::SECOND;
use futures_util::future::LocalBoxFuture;
use std::collections::BTreeMap;
use tokio::{task::JoinSet, time::sleep};
use vsr_actor::{
    Change, Config, ErrorChain, Handle, Health, Members, ReplicaBuilder, ReplicaError, ReplicaId,
    StateMachine, Status, WatchStatus,
    actors::{ActorRef, ActorTypes, prelude::*},
};
use vsr_test_support::{Directory, ReplicaNetwork, Wait};

pub(crate) const FOUNDERS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];

/// An `Actors<..>` without its types.
#[derive(Clone, Copy)]
pub(crate) struct Binary {
    start: fn(&MixedGroup, ReplicaId) -> LocalBoxFuture<'_, Result<Replica, ReplicaError>>,
}

impl Binary {
    pub(crate) const fn of<T: ActorTypes, const VERSION: u32>() -> Self {
        Self { start: |group, id| Box::pin(Replica::start::<T, VERSION>(group, id)) }
    }
}

/// The methods of a `Handle` that the tests need.
trait AnyHandle {
    fn system(&self) -> ActorSystem;
    fn members(&self) -> Members;
    fn watch_status(&self) -> WatchStatus;
    fn run_effects(&self, effects: Effects, tasks: &mut JoinSet<()>);
    fn try_change(&self, change: Change) -> LocalBoxFuture<'_, bool>;
    fn try_hand_over(&self, to: ReplicaId) -> LocalBoxFuture<'_, bool>;
    fn shutdown(&self) -> LocalBoxFuture<'_, Result<(), ReplicaError>>;
}

impl<T: ActorTypes, const VERSION: u32> AnyHandle for Handle<Actors<T, VERSION>> {
    fn system(&self) -> ActorSystem {
        ActorSystem::new(self.client())
    }

    fn members(&self) -> Members {
        self.members()
    }

    fn watch_status(&self) -> WatchStatus {
        self.watch_status()
    }

    fn run_effects(&self, effects: Effects, tasks: &mut JoinSet<()>) {
        tasks.spawn(effects.run(self.clone()));
    }

    fn try_change(&self, change: Change) -> LocalBoxFuture<'_, bool> {
        Box::pin(async move { self.change(change).await.is_ok() })
    }

    fn try_hand_over(&self, to: ReplicaId) -> LocalBoxFuture<'_, bool> {
        Box::pin(async move { self.hand_over(Some(to)).await.is_ok() })
    }

    fn shutdown(&self) -> LocalBoxFuture<'_, Result<(), ReplicaError>> {
        Box::pin(self.shutdown())
    }
}

struct Replica {
    handle: Box<dyn AnyHandle>,
    version: u32,
    was_ready: bool,
    /// These tasks own the other clones of the handle, so dropping a `Replica` is a crash.
    tasks: JoinSet<()>,
}

impl Replica {
    async fn start<T: ActorTypes, const VERSION: u32>(
        group: &MixedGroup,
        id: ReplicaId,
    ) -> Result<Self, ReplicaError> {
        let mut tasks = JoinSet::new();
        let handle = group.launch::<Actors<T, VERSION>>(id, &mut tasks).await?;
        Ok(Self { handle: Box::new(handle), version: VERSION, was_ready: false, tasks })
    }

    fn status(&self) -> Status {
        self.handle.watch_status().latest()
    }

    /// Returns whether the replica is ready, or why it has refused to start. Panics if it fails after it was ready.
    fn probe(&mut self) -> Result<bool, String> {
        let status = self.status();
        if let Health::Failed(error) = &status.health {
            assert!(!self.was_ready, "a replica that was ready has stopped: {}", ErrorChain(error));
            return Err(ErrorChain(error).to_string());
        }

        self.was_ready |= status.is_ready();
        Ok(status.is_ready())
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Exit {
    /// Takes a checkpoint.
    Graceful,
    /// Leaves a log to replay.
    Crash,
}

pub(crate) struct MixedGroup {
    /// Applies to the replicas that start from now on.
    pub(crate) config: Config,
    pub(crate) voters: [ReplicaId; 3],
    replicas: BTreeMap<ReplicaId, Replica>,
    network: ReplicaNetwork,
    directory: Directory,
}

impl MixedGroup {
    pub(crate) fn new() -> Self {
        Self {
            config: Config::default(),
            voters: FOUNDERS,
            replicas: BTreeMap::new(),
            network: ReplicaNetwork::default(),
            directory: Directory::default(),
        }
    }

    pub(crate) async fn founded_by(binary: Binary) -> Self {
        let mut group = Self::new();
        group.deploy(binary).await.expect("a new group starts");
        group
    }

    /// Starts a replica that the caller owns.
    pub(crate) async fn launch<M: StateMachine + Default>(
        &self,
        id: ReplicaId,
        tasks: &mut JoinSet<()>,
    ) -> Result<Handle<M>, ReplicaError> {
        let create =
            if FOUNDERS.contains(&id) { ReplicaBuilder::new } else { ReplicaBuilder::join };
        let builder = create(id, FOUNDERS, M::default())
            .config(self.config.clone())
            .data_dir(self.directory.join(id.to_string()));
        self.network.try_start_in(tasks, id, builder).await
    }

    async fn start(&mut self, id: ReplicaId, binary: Binary) -> Result<(), String> {
        let replica =
            (binary.start)(self, id).await.map_err(|error| ErrorChain(&error).to_string())?;
        self.replicas.insert(id, replica);
        Ok(())
    }

    async fn stop(&mut self, id: ReplicaId, exit: Exit) {
        let Some(mut replica) = self.replicas.remove(&id) else { return };
        if replica.probe().is_ok() && exit == Exit::Graceful {
            let stopped = replica.handle.shutdown().await;
            assert!(stopped.is_ok() || !replica.was_ready, "the shutdown has failed: {stopped:?}");
        }

        // The directory is locked until the replica's task has ended.
        let mut status = replica.handle.watch_status();
        drop(replica);
        while status.next().await.is_some() {}
        sleep(SECOND / 100).await;
    }

    pub(crate) async fn stop_all(&mut self, exit: Exit) {
        for id in self.voters {
            self.stop(id, exit).await;
        }
    }

    /// Waits until all replicas are ready, or returns why one has refused to start.
    pub(crate) async fn until_ready(&mut self) -> Result<(), String> {
        let outcome = async || {
            let probes: Result<Vec<_>, _> =
                self.replicas.values_mut().map(Replica::probe).collect();
            probes.map(|ready| (!ready.contains(&false)).then_some(())).transpose()
        };
        let outcome = Wait::every(SECOND / 100).try_until_some(outcome).await;
        outcome
            .unwrap_or_else(|| panic!("a replica is not ready after a minute: {}", self.report()))
    }

    /// Takes one step of a rolling deploy.
    pub(crate) async fn restart(
        &mut self,
        id: ReplicaId,
        binary: Binary,
        exit: Exit,
    ) -> Result<(), String> {
        self.stop(id, exit).await;
        self.start(id, binary).await?;
        self.until_ready().await
    }

    /// Stops all replicas before it starts any.
    pub(crate) async fn restart_all(&mut self, binary: Binary, exit: Exit) -> Result<(), String> {
        self.stop_all(exit).await;
        for id in self.voters {
            self.start(id, binary).await?;
        }
        self.until_ready().await
    }

    /// Restarts all replicas, and leaves time for the version to become active and for deliveries.
    pub(crate) async fn deploy(&mut self, binary: Binary) -> Result<(), String> {
        // Lets the backups apply everything, so that their checkpoints have it.
        sleep(SECOND).await;
        self.restart_all(binary, Exit::Graceful).await?;

        sleep(5 * SECOND).await;
        self.until_ready().await
    }

    /// Deploys with `hold_version`, so that a rollback stays possible.
    pub(crate) async fn try_out(&mut self, binary: Binary) {
        self.config.hold_version = true;
        self.deploy(binary).await.expect("the trial starts");
        self.config.hold_version = false;
    }

    /// Replaces the last voter with a new replica, and makes that the primary.
    pub(crate) async fn admit_joiner(&mut self, binary: Binary) {
        let leaver = self.voters[2];
        let joiner = ReplicaId(leaver.0 + 1);
        self.start(joiner, binary).await.expect("the joiner starts");
        self.change(|change| change.learner(joiner, "")).await;
        self.change(|change| change.instead_of(leaver, joiner)).await;

        self.replicas.remove(&leaver);
        self.voters[2] = joiner;
        self.until_ready().await.expect("the joiner accepts the state");
        self.hand_over(joiner).await;
    }

    pub(crate) async fn change(&self, edit: impl Fn(Change) -> Change) {
        for Replica { handle, .. } in self.replicas.values().cycle().take(200) {
            if handle.try_change(edit(handle.members().now.change())).await {
                return sleep(SECOND).await;
            }
            sleep(SECOND / 10).await;
        }
        panic!("no replica accepts the reconfiguration: {}", self.report());
    }

    async fn hand_over(&self, to: ReplicaId) {
        for replica in self.replicas.values().cycle().take(200) {
            if self.replicas[&to].status().protocol.is_primary
                || replica.handle.try_hand_over(to).await
            {
                return;
            }
            sleep(SECOND / 10).await;
        }
        panic!("{to} does not become the primary: {}", self.report());
    }

    /// Runs effects on each replica until its next restart.
    pub(crate) fn run_effects(&mut self, effects: fn() -> Effects) {
        for replica in self.replicas.values_mut() {
            replica.handle.run_effects(effects(), &mut replica.tasks);
        }
    }

    pub(crate) fn through(&self, id: ReplicaId) -> ActorSystem {
        self.replicas[&id].handle.system()
    }

    pub(crate) fn system(&self) -> ActorSystem {
        self.through(FOUNDERS[0])
    }

    pub(crate) fn actor<A: Actor>(&self, key: &str) -> ActorRef<A> {
        self.system().actor(key)
    }

    pub(crate) async fn state<A: Actor>(&self, key: &str) -> A {
        self.actor::<A>(key).state().await.expect("the actor is readable").0
    }

    pub(crate) fn version_of(&self, id: ReplicaId) -> u32 {
        self.replicas[&id].version
    }

    /// Returns the members as each replica knows them.
    pub(crate) fn members(&self) -> impl Iterator<Item = Members> {
        self.replicas.values().map(|replica| replica.handle.members())
    }

    pub(crate) fn active_version(&self) -> u32 {
        self.members().map(|members| members.now.version).max().expect("a replica runs")
    }

    /// Returns the status and the members of each replica.
    pub(crate) fn report(&self) -> String {
        let reports =
            self.replicas.values().map(|replica| (replica.status(), replica.handle.members()));
        format!("{:?}", reports.collect::<Vec<_>>())
    }
}
