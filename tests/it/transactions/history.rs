//! Plays the history of one seed in virtual time. No action waits for an earlier one, so work and faults overlap.

use crate::{
    actors::Cell,
    clients::{self, Database},
    draw::{Author, KEYS},
    group::{Group, Options, Process},
    judge::{Verdict, judge},
    lookups::look_up,
    observations::Observation,
    script::{Key, Place, ScriptId},
    stage::{Situations, Stage},
    workflows::Trip,
};
use futures_util::{FutureExt, future::BoxFuture};
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::{task::yield_now, time::sleep};
use vsr_actor::{
    Config,
    actors::{
        ActorSystem,
        inject::{self, Bug, actor_id, method_of},
        workflows::WorkflowStatus,
    },
};
use vsr_test_support::{Directory, Random};

const ACTIONS: usize = 160;
const ACTIONS_AFTER_RESTORE: usize = 40;

/// Within this time, all replicas notice that the disks have room again.
const MEASURING_TIME: Duration = Duration::from_secs(10);

pub(crate) fn play(seed: u64, bug: Option<Bug>) -> Verdict<Situations> {
    inject::plant(bug);
    let stage = Stage::new(bug, Config::default().handler_timeout);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    runtime.block_on(async { History::new(stage.clone(), seed).await?.play().await })?;
    Ok(stage.notes().situations.clone())
}

fn draw_options(seed: u64, random: &mut Random) -> Options {
    let mut config = Config::default();
    config.limits.operation_bytes_max = random.pick(&[1500, 1500, 64_000]);
    config.limits.snapshot_interval_ops = random.pick(&[10, 40]);
    config.actor_memory_bytes = random.pick(&[30_000, 1 << 24]);

    let method = method_of(actor_id::<Cell>(random.pick(&KEYS)), random.pick(&["Transact", "Act"]));
    Options {
        seed,
        replicas: random.pick(&[1, 3, 3]),
        config,
        effects_max: random.pick(&[None, None, Some(2)]),
        paused: random.pick(&[true, false]).then_some(method),
    }
}

struct History {
    stage: Arc<Stage>,
    author: Author,
    group: Group,
    database: Database,
    /// The calls that have an idempotency key.
    repeatable: Vec<(Key, ScriptId)>,
    trips: Vec<(String, Trip)>,
    directory: Directory,
    backups: Vec<PathBuf>,
}

impl History {
    async fn new(stage: Arc<Stage>, seed: u64) -> Verdict<Self> {
        let mut random = Random(seed);
        Ok(Self {
            group: Group::new(stage.clone(), draw_options(seed, &mut random)).await?,
            author: Author::new(stage.clone(), random),
            stage,
            database: Database::at(Default::default()),
            repeatable: Vec::new(),
            trips: Vec::new(),
            directory: Directory::default(),
            backups: Vec::new(),
        })
    }

    async fn play(mut self) -> Verdict {
        self.play_and_judge(ACTIONS).await?;

        if self.author.one_in(2)
            && let Some(backup) = self.backups.iter().find(|file| file.exists())
        {
            self.group.restore(backup).await?;
            self.stage.count("restore");
            self.play_and_judge(ACTIONS_AFTER_RESTORE).await?;
        }
        Ok(())
    }

    async fn play_and_judge(&mut self, actions: usize) -> Verdict {
        for _ in 0..actions {
            match self.author.random.below(20) {
                0..=10 => self.add_work(),
                11..=16 => self.read(),
                17 => self.operate(),
                _ => self.disturb().await?,
            }
            self.let_time_pass().await;
        }

        self.group.start_all().await?;
        self.free_disks();
        sleep(MEASURING_TIME).await;
        self.group.settle().await?;
        self.observe_the_end().await?;
        judge(&self.stage, &self.group.options)
    }

    /// Messages take no time, so only a few turns of the runtime stop in the middle of a commit.
    async fn let_time_pass(&mut self) {
        if self.author.one_in(3) {
            sleep(self.author.random.millis(200)).await;
        } else {
            for _ in 0..self.author.random.below(6) {
                yield_now().await;
            }
        }
    }

    /// Starts a client in one of the running processes.
    fn spawn(
        &mut self,
        client: impl FnOnce(&Process, ActorSystem) -> BoxFuture<'static, Option<Observation>>,
    ) {
        let mut running: Vec<_> =
            self.group.hosts.iter_mut().filter_map(|host| host.process.as_mut()).collect();
        let process = running.swap_remove(self.author.random.below(running.len() as u64) as usize);

        let stage = self.stage.clone();
        let observed = client(process, process.system.clone());
        process
            .tasks
            .spawn(observed.map(move |observed| stage.notes().observations.extend(observed)));
    }

    fn add_work(&mut self) {
        let key = self.author.random.pick(&KEYS);
        // In small parts, a flood would take most of a history's time.
        let has_large_parts = self.group.options.config.limits.operation_bytes_max > 10_000;
        let script = match self.author.random.below(60) {
            0..=7 => return self.start_trip(),
            8..=19 if !self.repeatable.is_empty() => return self.repeat_call(),
            20..=22 if has_large_parts => self.author.flood(key),
            _ => self.author.outer(key, 3),
        };

        if self.author.one_in(2) {
            self.stage.notes().keyed.insert(script);
            self.repeatable.push((key, script));
        }
        self.call(key, script);
    }

    fn call(&mut self, key: Key, script: ScriptId) {
        let stage = self.stage.clone();
        self.spawn(|_, system| clients::call(stage, system, key, script).boxed());
    }

    /// The latest calls may still be in flight.
    fn repeat_call(&mut self) {
        let latest = self.author.random.pick(&[2, usize::MAX]);
        let first = self.repeatable.len().saturating_sub(latest);
        let (key, script) = self.author.random.pick(&self.repeatable[first..]);
        self.call(key, script);
    }

    fn start_trip(&mut self) {
        let trip = self.author.trip();
        let key = format!("{}-{}", if trip.is_saga { "saga" } else { "plain" }, self.trips.len());
        self.trips.push((key.clone(), trip.clone()));
        self.spawn(|_, system| {
            async move { system.workflow(key).start(trip).await }.map(|_| None).boxed()
        });
    }

    fn read(&mut self) {
        let key = self.author.random.pick(&KEYS);
        let database = self.database.clone();
        let payout = self.author.earlier_number();
        let kind = self.author.random.below(6);
        self.spawn(|process, system| match kind {
            0 => clients::read_state(system, key).boxed(),
            1 => clients::read_listing(system).boxed(),
            2 => clients::read_index(system).boxed(),
            3 => database.read_batch(system).boxed(),
            4 => look_up(system, payout).boxed(),
            _ => process.replica.read_contents(),
        });
    }

    fn operate(&mut self) {
        let command = self.author.random.below(8);
        if command < 2 {
            let file = self.directory.join(format!("backup-{}", self.backups.len()));
            self.backups.push(file.clone());
            return self.spawn(|process, _| process.replica.back_up(file));
        }

        self.spawn(|_, system| {
            Box::pin(async move {
                _ = match command {
                    2 => system.end_pauses().await,
                    3..=5 => system.retry_dead_letters(None).await,
                    _ => system.discard_dead_letters(None).await,
                };
                None
            })
        });
    }

    async fn disturb(&mut self) -> Verdict {
        let primary = self.group.primary();
        match self.author.random.below(16) {
            0 => self.fill_disks(),
            1..=4 => self.free_disks(),
            5..=7 => self.stage.notes().failing_reads = self.author.random.pick(&[1, 4, 8]),
            8 | 9 => self.fail_over(primary).await?,
            10 => self.lose_results(primary).await?,
            11..=13 => self.deploy().await?,
            _ => self.group.start_all().await?,
        }
        Ok(())
    }

    fn fill_disks(&mut self) {
        let key = self.author.random.pick(&KEYS);
        let script = self.author.later_growth(key);
        self.call(key, script);

        let op = self.stage.committed();
        let mut notes = self.stage.notes();
        notes.is_disk_full = true;
        notes.first_full_op.get_or_insert(op);
    }

    fn free_disks(&self) {
        self.stage.notes().is_disk_full = false;
    }

    /// The old primary stays down for a while, if the group can do without it.
    async fn fail_over(&mut self, primary: usize) -> Verdict {
        self.stage.count("failover");
        self.group.start_all().await?;
        self.group.crash([primary]).await?;
        if self.group.hosts.len() == 1 { self.group.start_all().await } else { Ok(()) }
    }

    /// Lets the primary execute work that no backup receives, and then lets the backups continue without it.
    async fn lose_results(&mut self, primary: usize) -> Verdict {
        let backups: Vec<_> = (0..self.group.hosts.len()).filter(|host| *host != primary).collect();
        self.group.start(primary).await?;
        self.group.crash(backups.clone()).await?;
        for _ in 0..3 {
            self.add_work();
            self.read();
            self.let_time_pass().await;
        }

        self.group.crash([primary]).await?;
        for backup in backups {
            self.group.start(backup).await?;
        }
        sleep(3 * self.group.options.config.heartbeat_timeout).await;
        self.group.start(primary).await
    }

    /// Gives the next host version 1, which becomes active once all have it.
    async fn deploy(&mut self) -> Verdict {
        let Some(host) = self.group.hosts.iter().position(|host| !host.is_upgraded) else {
            return Ok(());
        };
        self.group.hosts[host].is_upgraded = true;
        self.group.crash([host]).await?;
        self.group.start_all().await
    }

    /// Reads how the workflows have ended, and all events that the feed has not returned yet.
    async fn observe_the_end(&self) -> Verdict {
        for (key, trip) in &self.trips {
            let read = async |system: ActorSystem| system.workflow::<Trip>(key).status().await.ok();
            if let Some(info) = self.group.until("a workflow's status", read).await? {
                self.stage.observe(Observation::TripEnded(
                    trip.clone(),
                    info.status == WorkflowStatus::Completed,
                ));
            }
        }

        for number in 0..self.author.payouts {
            let read = async |system| look_up(system, number).await;
            self.stage.observe(self.group.until("a payout's status", read).await?);
        }

        let end = self.group.until("a read", async |system| system.position().await.ok()).await?;
        while self.database.place() < Place::from(end) {
            let read = async |system| self.database.clone().read_batch(system).await;
            self.stage.observe(self.group.until("the feed", read).await?);
        }
        self.group.complete_log().await
    }
}
