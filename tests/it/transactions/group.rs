//! Real replicas that can crash, change their version and be restored. Each runs its effects and its own clients.

use crate::{
    actors::{Cell, Tally, run_errand},
    contents::Contents,
    disk::Disk,
    judge::{Verdict, violation},
    model::OUTPUTS_MAX,
    observations::Observation,
    payouts::{Payout, run_payout},
    script::Place,
    stage::Stage,
    workflows::{Trip, run_trip},
};
use futures_util::{FutureExt, future::BoxFuture};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{task::JoinSet, time::sleep};
use vsr_actor::{
    Backup, Config, FileLog, Handle, LogStorage, MemoryStorage, Persisted, ReplicaBuilder,
    ReplicaId, Status,
    actors::{
        ActorError, ActorLimits, EffectStatus, PausedCode, Stats, inject, prelude::*,
        workflows::Run,
    },
};
use vsr_core::{ClusterId, Write, WriteId};
use vsr_test_support::ReplicaNetwork;

pub(crate) type Types = (Cell, Tally, Run<Trip>, Run<Payout>);

/// How often a condition is polled before the group counts as stuck.
const POLLS_MAX: u32 = 3000;

/// What stays the same throughout a history.
pub(crate) struct Options {
    pub(crate) seed: u64,
    pub(crate) replicas: usize,
    pub(crate) config: Config,
    pub(crate) effects_max: Option<usize>,
    /// The method that is paused at the start.
    pub(crate) paused: Option<PausedCode>,
}

impl Options {
    pub(crate) fn initial_state<const VERSION: u32>(&self) -> Actors<Types, VERSION> {
        let mut actors = Actors::default();
        if let Some(code) = &self.paused {
            inject::pause(&mut actors, code.clone());
        }
        actors
    }
}

/// A replica of either version.
pub(crate) trait Replica {
    fn status(&self) -> Status;
    /// Returns the error with which it has stopped, if it has.
    fn failure(&self) -> Option<String>;
    fn read_contents(&self) -> BoxFuture<'static, Option<Observation>>;
    fn back_up(&self, file: PathBuf) -> BoxFuture<'static, Option<Observation>>;
}

impl<const VERSION: u32> Replica for Handle<Actors<Types, VERSION>> {
    fn status(&self) -> Status {
        self.status()
    }

    fn failure(&self) -> Option<String> {
        self.join().now_or_never().map(|ended| format!("{ended:?}"))
    }

    fn read_contents(&self) -> BoxFuture<'static, Option<Observation>> {
        let client = self.client();
        Box::pin(async move {
            let read = client.read_stale(|actors| {
                Observation::Replica(place_of(actors), Contents::of_replica(actors))
            });
            Some(read.await.ok()?.value)
        })
    }

    fn back_up(&self, file: PathBuf) -> BoxFuture<'static, Option<Observation>> {
        let replica = self.clone();
        Box::pin(async move {
            replica.backup(&file, |_| ()).await.ok()?;
            let (_, actors) =
                Backup::load(file, Actors::<Types, 1>::default()).expect("the backup is intact");
            Some(Observation::Backup(place_of(&actors), Contents::of_replica(&actors)))
        })
    }
}

fn place_of<const VERSION: u32>(actors: &Actors<Types, VERSION>) -> Place {
    actors.stats().position.into()
}

/// A replica with the tasks that end when it crashes.
pub(crate) struct Process {
    pub(crate) replica: Box<dyn Replica>,
    pub(crate) system: ActorSystem,
    pub(crate) tasks: JoinSet<()>,
}

#[derive(Default)]
pub(crate) struct Host {
    storage: MemoryStorage,
    /// Whether its next process has version 1.
    pub(crate) is_upgraded: bool,
    pub(crate) process: Option<Process>,
}

pub(crate) struct Group {
    stage: Arc<Stage>,
    pub(crate) options: Options,
    network: ReplicaNetwork,
    pub(crate) hosts: Vec<Host>,
    starts: u64,
}

impl Group {
    pub(crate) async fn new(stage: Arc<Stage>, options: Options) -> Verdict<Self> {
        let mut limits = ActorLimits::default();
        limits.outputs_max = OUTPUTS_MAX as u64;
        limits.effects_max = options.effects_max.map_or(limits.effects_max, |max| max as u64);
        limits.deliveries_per_request = [16, 16, 1, 0][options.seed as usize % 4];

        let hosts = (0..options.replicas).map(|_| Host::default()).collect();
        let mut group =
            Self { stage, options, network: ReplicaNetwork::default(), hosts, starts: 0 };
        group.start_all().await?;
        group.until("the limits", async |system| system.set_limits(limits).await.ok()).await?;

        // Deletions take positions only once their type has a feed.
        let has_feed =
            async |system: ActorSystem| system.feed::<Cell>(Default::default()).next().await.ok();
        group.until("a feed", has_feed).await?;
        Ok(group)
    }

    pub(crate) async fn start_all(&mut self) -> Verdict {
        for host in 0..self.hosts.len() {
            self.start(host).await?;
        }
        Ok(())
    }

    /// Starts the process of a host, unless it runs.
    pub(crate) async fn start(&mut self, host: usize) -> Verdict {
        let process = match self.hosts[host] {
            Host { process: Some(_), .. } => return Ok(()),
            Host { is_upgraded: false, .. } => self.launch::<0>(host).await?,
            Host { is_upgraded: true, .. } => self.launch::<1>(host).await?,
        };
        self.hosts[host].process = Some(process);
        Ok(())
    }

    async fn launch<const VERSION: u32>(&mut self, host: usize) -> Verdict<Process> {
        self.stage.notes().full_measurements = (self.hosts.len() == 1).then_some(0);
        self.starts += 1;
        let mut config = self.options.config.clone();
        config.seed = Some(self.options.seed << 16 | self.starts);

        let id_of = |host: usize| ReplicaId(host.try_into().expect("the group is small"));
        let members = (0..self.hosts.len()).map(id_of);
        let builder =
            ReplicaBuilder::new(id_of(host), members, self.options.initial_state::<VERSION>())
                .config(config)
                .storage(Disk::new(self.hosts[host].storage.clone(), self.stage.clone()));

        let mut tasks = JoinSet::new();
        let started = self.network.try_start_in(&mut tasks, id_of(host), builder).await;
        let replica =
            started.map_err(|error| violation("replica stopped", format!("{error:?}")))?;
        let effects = Effects::new().on(run_errand).workflow(run_trip).saga(run_payout);
        tasks.spawn(effects.run(replica.clone()).map(drop));
        Ok(Process {
            system: ActorSystem::new(replica.client()),
            replica: Box::new(replica),
            tasks,
        })
    }

    pub(crate) async fn crash(&mut self, hosts: impl IntoIterator<Item = usize>) -> Verdict {
        self.check_replicas()?;
        for host in hosts {
            self.hosts[host].process = None;
        }

        // The aborted tasks must have ended before their storage is opened again.
        sleep(Duration::from_millis(1)).await;
        Ok(())
    }

    fn processes(&self) -> impl Iterator<Item = &Process> {
        self.hosts.iter().filter_map(|host| host.process.as_ref())
    }

    fn check_replicas(&self) -> Verdict {
        let failure = self.processes().find_map(|process| process.replica.failure());
        failure.map_or(Ok(()), |failure| Err(violation("replica stopped", failure)))
    }

    /// Returns the host of a primary, or the first if there is none.
    pub(crate) fn primary(&self) -> usize {
        let leads = |process: &Process| process.replica.status().protocol.is_primary;
        self.hosts.iter().position(|host| host.process.as_ref().is_some_and(leads)).unwrap_or(0)
    }

    /// Repeats an attempt until it returns a value.
    pub(crate) async fn until<T>(
        &self,
        goal: &str,
        attempt: impl AsyncFn(ActorSystem) -> Option<T>,
    ) -> Verdict<T> {
        let system = &self.processes().next().expect("a replica runs").system;
        for _ in 0..POLLS_MAX {
            self.check_replicas()?;
            if let Some(value) = attempt(system.clone()).await {
                return Ok(value);
            }
            sleep(self.stage.timeout / 50).await;
        }

        let stats = system.stats().await;
        let effects = system.failing_effects(None).await;
        Err(violation("progress", format!("waited in vain for {goal}: {stats:?}\n{effects:?}")))
    }

    /// Waits until all work is done, and acts as the operator for work that needs one.
    pub(crate) async fn settle(&self) -> Verdict {
        self.until("the end of all work", async |system| {
            let stats = system.stats().await.ok()?;
            if stats.waiting_actors > 0 && !stats.paused_code.is_empty() {
                system.end_pauses().await.ok()?;
            }
            if stats.failed_effects > 0 {
                self.retry_effects_set_aside(&system).await.ok()?;
            }
            is_idle(&stats).then_some(())
        })
        .await
    }

    /// An effect is set aside if four primaries in a row end during its attempts. No effect may fail for another reason.
    async fn retry_effects_set_aside(&self, system: &ActorSystem) -> Result<(), ActorError> {
        for effect in system.failing_effects(None).await? {
            if let EffectStatus::Failed(reason) = &effect.status
                && reason.starts_with("it is set aside")
            {
                self.stage.count("effect set aside");
                system.retry_effects(Some(effect.id)).await?;
            }
        }
        Ok(())
    }

    /// Waits until the stage has the log up to now. A storage learns of a commit only with a later write.
    pub(crate) async fn complete_log(&self) -> Verdict {
        let position = self.until("a read", async |system| system.position().await.ok()).await?;
        self.until("the log", async |system| {
            system.resume_effects().await.ok()?;
            (self.stage.committed() > Place::from(position).op).then_some(())
        })
        .await
    }

    /// Replaces the group with one replica that continues from a backup.
    pub(crate) async fn restore(&mut self, file: &Path) -> Verdict {
        self.crash(0..self.hosts.len()).await?;
        let backup = Backup::verify(file).expect("the backup is intact");
        self.stage.notes().log.retain(|first, _| *first <= backup.op.0);
        self.stage.notes().observations.clear();

        self.options.config.cluster = ClusterId(9);
        let mut log = FileLog::new(file.with_extension("data"));
        let machine = Actors::<Types, 1>::default();
        log.force_from(file, ReplicaId(0), ClusterId(9), machine)
            .await
            .expect("the backup is intact");

        // It continues in memory, where it meets the same faults as before.
        let restored = log.open(Persisted::default()).await.expect("the log is intact");
        let mut storage = MemoryStorage::default();
        let write = Write {
            record: restored.record.map(Box::new),
            snapshot: restored.snapshot,
            commit: restored.commit,
            id: WriteId::default(),
            reset: false,
            truncate_above: None,
            entries: restored.entries.into(),
            trim_through: None,
        };
        storage.append(write).expect("memory takes every write");
        log.close().await;

        let is_upgraded = self.hosts.iter().any(|host| host.is_upgraded);
        self.hosts = vec![Host { storage, is_upgraded, process: None }];
        self.start_all().await?;
        self.until("the effects", async |system| system.resume_effects().await.ok()).await?;
        self.until("the sagas", async |system| system.release_sagas().await.ok().map(drop)).await
    }
}

fn is_idle(stats: &Stats) -> bool {
    // A trip that has ended keeps one timer for its expiry, unless it is a possible loss. Payouts expire soon.
    let losses = stats.possible_losses.get("trip").unwrap_or(&0);
    stats.timers + losses <= stats.actors["trip"]
        && stats.workflows["trip"].running == 0
        && stats.queued_messages + stats.waiting_actors + stats.pending_effects == 0
}
