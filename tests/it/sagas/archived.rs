//! A group in virtual time that writes an archive, and is restored from it.

#[allow(dead_code, reason = "the tests of the archive use the rest")]
#[path = "../archive/world/bucket.rs"]
mod bucket;

use crate::group::{DEADLINE, SECOND, config};
use bucket::Bucket;
use std::{mem, path::Path, sync::Arc, time::Duration};
use tokio::{task::JoinSet, time::sleep};
use vsr_actor::{
    Config, Durability, FileLog, Handle, MemoryStorage, ReplicaBuilder, ReplicaId,
    actors::{ActorLimits, ActorTypes, LastRestore, prelude::*},
    archive::{Archive, Catalog, Cut, Keys, Provenance, Restore, Watch, Writer, WriterConfig},
    vsr_core::ClusterId,
};
use vsr_test_support::{Directory, ReplicaNetwork, Wait};

const FIRST: ReplicaId = ReplicaId(0);
const POLL: Wait = Wait::every(Duration::from_millis(100));

/// Enough for all tasks that are ready to run.
const MOMENT: Duration = Duration::from_millis(1);

/// The setting `archive-before-effects`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Order {
    ArchiveFirst,
    EffectsFirst,
}

pub(crate) struct ArchivedGroup<T: ActorTypes, const VERSION: u32 = 0> {
    /// A client of the primary.
    pub(crate) system: ActorSystem,
    pub(crate) site: Site<T, VERSION>,
    /// The moment of the first bucket at which that had a base and an operation of the actors.
    founded_at: usize,
}

/// The replicas, and all that outlasts them.
pub(crate) struct Site<T: ActorTypes, const VERSION: u32> {
    /// Each restored group gets a new one, so it has only one line.
    pub(crate) bucket: Bucket,
    pub(crate) config: Config,
    /// Whether a restore reads on behind its cut.
    pub(crate) records_losses: bool,
    order: Order,
    effects: Effects,
    network: ReplicaNetwork,
    processes: Vec<Process<T, VERSION>>,
    disks: Disks,
}

enum Disks {
    Founded(Vec<MemoryStorage>),
    Restored(Directory),
}

/// Dropping it is a crash.
struct Process<T: ActorTypes, const VERSION: u32> {
    replica: Handle<Actors<T, VERSION>>,
    watch: Watch,
    runner: JoinSet<()>,
    writer: JoinSet<()>,
    _deliveries: JoinSet<()>,
}

impl<T: ActorTypes, const VERSION: u32> ArchivedGroup<T, VERSION> {
    pub(crate) async fn new(replicas: usize, effects: Effects, order: Order) -> Self {
        let mut site = Site {
            bucket: Bucket::default(),
            config: config(),
            records_losses: true,
            order,
            effects,
            network: ReplicaNetwork::default(),
            processes: Vec::new(),
            disks: Disks::Founded((0..replicas).map(|_| MemoryStorage::default()).collect()),
        };
        let system = site.start().await;

        // Only a state that has applied an operation can tell that it was restored.
        system.set_limits(ActorLimits::default()).await.unwrap();
        let mut group = Self { system, site, founded_at: 0 };
        group.archived().await;
        group.founded_at = group.site.bucket.moment();
        group
    }

    /// Returns the last operation, to which the group can be rewound later.
    pub(crate) async fn moment(&self) -> u64 {
        sleep(MOMENT).await;
        self.site.primary().await.replica.status().protocol.commit.0
    }

    /// Like [`moment`](Self::moment), but waits until the archive has it.
    pub(crate) async fn archived(&self) -> u64 {
        let op = self.moment().await;
        let watch = &self.site.primary().await.watch;
        let has_it = async || watch.report().restorable.is_some_and(|point| point.op >= op);
        POLL.until("the archive has caught up", has_it).await;
        op
    }

    /// Returns the replicated time.
    pub(crate) async fn time(&self) -> u64 {
        self.site.primary().await.replica.replicated_time()
    }

    pub(crate) async fn backup(&self) -> Directory {
        let directory = Directory::default();
        let primary = &self.site.primary().await.replica;
        primary.backup(directory.join("backup"), |_| ()).await.unwrap();
        directory
    }

    /// Replaces the runners, with their attempts and their futures.
    pub(crate) fn deploy(&mut self, effects: Effects) {
        for process in &mut self.site.processes {
            process.runner = JoinSet::from_iter([effects.clone().run(process.replica.clone())]);
        }
        self.site.effects = effects;
    }

    /// Gives a stopped group the binary of another version.
    pub(crate) fn install<const OTHER: u32>(self, effects: Effects) -> ArchivedGroup<T, OTHER> {
        let Site { bucket, config, records_losses, order, network, disks, .. } = self.site;
        let processes = Vec::new();
        let site =
            Site { bucket, config, records_losses, order, effects, network, processes, disks };
        ArchivedGroup { system: self.system, site, founded_at: self.founded_at }
    }

    /// Crashes the primary, and starts it again.
    pub(crate) async fn fail_over(&mut self) {
        let id = self.site.primary().await.replica.id();
        self.site.processes.retain(|process| process.replica.id() != id);
        sleep(MOMENT).await;
        self.start().await;
    }

    /// Starts the replicas that are down.
    pub(crate) async fn start(&mut self) {
        self.system = self.site.start().await;
    }

    /// Stops all replicas gracefully, so that the archive has their whole log.
    pub(crate) async fn stop(&mut self) {
        self.site.processes.iter_mut().for_each(|process| process.runner.abort_all());
        self.archived().await;

        for mut process in mem::take(&mut self.site.processes) {
            process.replica.shutdown().await.unwrap();
            process.writer.join_next().await.unwrap().unwrap();
        }
    }

    pub(crate) async fn crash(&mut self) {
        self.site.processes.clear();
        sleep(MOMENT).await;
    }

    /// Takes the last writes out of the archive of a stopped group, as if those had failed. Those of the founding stay.
    pub(crate) fn forget_last(&mut self, time: Duration) {
        let changes = self.site.bucket.changes();
        let kept = changes.partition_point(|change| change.at.elapsed() >= time);
        self.site.bucket = self.site.bucket.as_of(kept.max(self.founded_at));
    }

    pub(crate) async fn rewind(&mut self, op: u64) {
        self.stop().await;
        self.restore(Some(op)).await;
    }

    /// Replaces the stopped group with a group of one, from this operation or from the end of the archive.
    pub(crate) async fn restore(&mut self, op: Option<u64>) {
        let (archive, catalog) = self.catalog().await;
        let (directory, cluster) = self.site.prepare_restore();
        let provenance =
            Provenance { location: "memory", has_later_line: false, has_given_up_waiting: false };

        let restore = Restore {
            archive: &archive,
            catalog: &catalog,
            cut: catalog.resolve(op.map(Cut::Op)).unwrap(),
            log: &log_in(&directory),
            replica: FIRST,
            cluster: &|_| cluster,
            memory_bytes: self.site.config.actor_memory_bytes,
            provenance: self.site.records_losses.then_some(provenance),
        };
        restore.run(Actors::<T, VERSION>::default()).await.unwrap();

        self.site.disks = Disks::Restored(directory);
        self.start().await;
    }

    /// Like [`restore`](Self::restore), from a backup file.
    pub(crate) async fn restore_backup(&mut self, file: impl AsRef<Path>) {
        let (directory, cluster) = self.site.prepare_restore();
        let log = log_in(&directory);
        log.force_from(file.as_ref(), FIRST, cluster, Actors::<T, VERSION>::default())
            .await
            .unwrap();

        self.site.disks = Disks::Restored(directory);
        self.start().await;
    }

    pub(crate) async fn catalog(&self) -> (Archive, Catalog) {
        let archive = self.site.archive();
        let [line] = archive.lines().await.unwrap()[..] else { panic!("a bucket has one line") };
        let catalog = Catalog::read(&archive, line).await.unwrap();
        (archive, catalog)
    }

    /// Returns what the command `recovery` prints.
    pub(crate) async fn summary(&self) -> LastRestore {
        self.system.stats().await.unwrap().last_restore.expect("the group was restored")
    }

    /// Does what `recovery continue` does.
    pub(crate) async fn end_holds(&self) {
        self.system.end_restore_holds().await.unwrap();
    }
}

impl<T: ActorTypes, const VERSION: u32> Site<T, VERSION> {
    fn archive(&self) -> Archive {
        Archive::new(Arc::new(self.bucket.clone()), Keys::default())
    }

    fn prepare_restore(&mut self) -> (Directory, ClusterId) {
        assert!(self.processes.is_empty(), "the lost group is off");
        self.bucket = Bucket::default();
        self.config.cluster.0 += 1;
        (Directory::default(), self.config.cluster)
    }

    fn ids(&self) -> Vec<ReplicaId> {
        match &self.disks {
            Disks::Founded(disks) => (0..).map(ReplicaId).take(disks.len()).collect(),
            Disks::Restored(_) => vec![FIRST],
        }
    }

    async fn start(&mut self) -> ActorSystem {
        for id in self.ids() {
            if self.processes.iter().all(|process| process.replica.id() != id) {
                let process = self.launch(id).await;
                self.processes.push(process);
            }
        }
        ActorSystem::new(self.primary().await.replica.client()).with_deadline(DEADLINE)
    }

    async fn launch(&self, id: ReplicaId) -> Process<T, VERSION> {
        let mut config = self.config.clone();
        config.seed = Some(1 + u64::from(id.0));
        let holds_effects = self.order == Order::ArchiveFirst;
        let settings =
            WriterConfig::new(1_000_000 * SECOND, holds_effects, config.actor_memory_bytes);
        let writer = Writer::new(self.archive(), settings);

        let builder = ReplicaBuilder::new(id, self.ids(), Actors::default()).config(config);
        let builder = writer.attach(match &self.disks {
            Disks::Founded(disks) => builder.storage(disks[id.0 as usize].clone()),
            Disks::Restored(directory) => builder.storage(log_in(directory)),
        });
        let mut deliveries = JoinSet::new();
        let replica = self.network.try_start_in(&mut deliveries, id, builder).await.unwrap();

        Process {
            watch: writer.watch(),
            runner: JoinSet::from_iter([self.effects.clone().run(replica.clone())]),
            writer: JoinSet::from_iter([writer.run(&replica)]),
            _deliveries: deliveries,
            replica,
        }
    }

    async fn primary(&self) -> &Process<T, VERSION> {
        let serving = async || {
            let leads =
                |process: &&Process<T, VERSION>| process.replica.status().protocol.is_primary;
            let primaries = self.processes.iter().filter(leads);
            let last = primaries.max_by_key(|process| process.replica.status().protocol.view)?;
            last.replica.client().read_linearizable(|_| ()).await.ok()?;
            Some(last).filter(leads)
        };
        POLL.until_some("a primary serves", serving).await
    }
}

fn log_in(directory: &Directory) -> FileLog {
    FileLog::new(directory.join("data")).durability(Durability::None)
}
