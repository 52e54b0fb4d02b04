//! Replicas with their writers, which a test starts, stops and replaces one by one.

use super::{
    Bucket, CommittedLog, HOUR, Listing, MINUTE, Note, Receiver, SECOND, Subject, Weather,
    customers::Customers,
    disks::Disk,
    network::{Network, deliver},
    weather::Access,
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{sync::watch, task::JoinSet, time::sleep};
use vsr_actor::{
    Change, Config, Handle, Membership, ReplicaBuilder, ReplicaId,
    archive::{Archive, Keys, Report, Watch, Writer, WriterConfig},
};
use vsr_test_support::{Random, ReplicaNetwork, Wait};

const FOUNDERS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];

const POLL: Wait = Wait::every(Duration::from_millis(100));

/// What a replica gets at its next start.
#[derive(Clone)]
pub(crate) struct Settings {
    pub(crate) config: Config,
    pub(crate) writer: WriterConfig,
    pub(crate) keys: Keys,
}

impl Default for Settings {
    /// Those of production, with fewer heartbeats, which take most of a test's time.
    fn default() -> Self {
        let mut config = Config::default();
        config.hold_version = true;
        config.heartbeat_interval = SECOND / 4;
        config.heartbeat_timeout = SECOND;
        config.idle_heartbeat_interval = Some(MINUTE);

        let writer = WriterConfig::new(7 * 24 * HOUR, false, config.actor_memory_bytes);
        Self { config, writer, keys: Keys::default() }
    }
}

pub(crate) struct ArchivedGroup<S: Subject> {
    pub(crate) settings: Settings,
    pub(crate) bucket: Bucket,
    pub(crate) weather: watch::Sender<Weather>,
    pub(crate) network: Network,
    pub(crate) customers: Customers,
    pub(crate) receiver: Receiver,
    disks: BTreeMap<ReplicaId, Disk>,
    /// Includes those that were replaced.
    all_disks: Vec<Disk>,
    /// The replicas whose disks were added after the founding.
    newcomers: Vec<ReplicaId>,
    processes: BTreeMap<ReplicaId, Process<S>>,
    random: Random,
}

/// Dropping it is a crash.
struct Process<S: Subject> {
    replica: Handle<S>,
    watch: Watch,
    writer: JoinSet<()>,
    _tasks: JoinSet<()>,
}

impl<S: Subject> ArchivedGroup<S> {
    /// Returns three replicas that have not started yet.
    pub(crate) fn new(settings: Settings, bucket: Bucket, random: Random) -> Self {
        let disks = BTreeMap::from(FOUNDERS.map(|id| (id, Disk::default())));
        Self {
            settings,
            receiver: Receiver::watching(&bucket),
            bucket,
            weather: watch::Sender::default(),
            network: Network::default(),
            customers: Customers::default(),
            all_disks: disks.values().cloned().collect(),
            disks,
            newcomers: Vec::new(),
            processes: BTreeMap::new(),
            random,
        }
    }

    /// Founds a group with a new bucket, and waits for its first base.
    pub(crate) async fn found(settings: Settings) -> Self {
        let mut group = Self::new(settings, Bucket::default(), Random(1));
        group.start_all().await;
        group.archived().await;
        group
    }

    /// Leaves on the disks a group of version 0, which has had no archive. Otherwise it begins at the last version.
    pub(crate) async fn found_in_earlier_release(&mut self) {
        let mut network = ReplicaNetwork::default();
        let mut replicas = Vec::new();
        for (id, disk) in self.disks.clone() {
            let builder = ReplicaBuilder::new(id, FOUNDERS, S::Earlier::default());
            let builder = builder.config(self.config()).storage(disk);
            replicas.push(network.start(id, builder).await);
        }

        assert!(S::Earlier::call(replicas[0].client(), self.customers.next_number()).await);
        for replica in replicas {
            replica.shutdown().await.unwrap();
        }
    }

    /// Returns a group that has not started yet, with a copy of each disk and the same bucket.
    pub(crate) fn on_copied_disks(&self) -> Self {
        let disks = self.disks.iter().map(|(id, disk)| (*id, disk.copy())).collect();
        Self { disks, ..Self::new(self.settings.clone(), self.bucket.clone(), Random(2)) }
    }

    pub(crate) fn replaced_disks(&self) -> usize {
        self.all_disks.len() - self.disks.len()
    }

    pub(crate) fn ids(&self) -> Vec<ReplicaId> {
        self.disks.keys().copied().collect()
    }

    pub(crate) fn running(&self) -> Vec<ReplicaId> {
        self.processes.keys().copied().collect()
    }

    pub(crate) fn report(&self, id: ReplicaId) -> Report {
        self.processes[&id].watch.report()
    }

    pub(crate) fn reports(&self) -> Vec<Report> {
        self.processes.values().map(|process| process.watch.report()).collect()
    }

    /// Starts the replicas that are down.
    pub(crate) async fn start_all(&mut self) {
        for id in self.ids() {
            if !self.processes.contains_key(&id) {
                self.start(id).await;
            }
        }
    }

    pub(crate) async fn start(&mut self, id: ReplicaId) {
        let writer = self.writer(id);
        let (cable, arrived) = self.network.connect(id, self.random.fork());
        let replica = writer.attach(self.builder(id)).transport(cable).start().await.unwrap();

        let mut tasks = JoinSet::new();
        tasks.spawn(deliver(arrived, replica.clone()));
        tasks.spawn(self.customers.clone().visit(replica.client(), self.random.fork()));

        let watch = writer.watch();
        let writer = JoinSet::from_iter([writer.run(&replica)]);
        self.processes.insert(id, Process { replica, watch, writer, _tasks: tasks });
    }

    fn writer(&mut self, replica: ReplicaId) -> Writer {
        let access = Access {
            bucket: self.bucket.clone(),
            replica,
            weather: self.weather.subscribe(),
            random: Arc::new(Mutex::new(self.random.fork())),
        };
        let archive = Archive::new(Arc::new(access), self.settings.keys.clone());
        Writer::new(archive, self.settings.writer)
    }

    fn builder(&mut self, id: ReplicaId) -> ReplicaBuilder<S> {
        let builder = if self.newcomers.contains(&id) {
            let others = self.ids().into_iter().filter(|other| *other != id);
            ReplicaBuilder::join(id, others, S::default())
        } else {
            ReplicaBuilder::new(id, FOUNDERS, S::default())
        };

        S::equip(builder.config(self.config()).storage(self.disks[&id].clone()), &self.receiver)
    }

    fn config(&mut self) -> Config {
        let mut config = self.settings.config.clone();
        config.seed = Some(self.random.below(u64::MAX));
        config
    }

    pub(crate) async fn crash(&mut self, id: ReplicaId) {
        self.processes.remove(&id);
        // The clock advances only once its tasks and threads have left the disk.
        sleep(Duration::from_millis(1)).await;
    }

    /// Stops a replica gracefully, if it runs.
    pub(crate) async fn stop(&mut self, id: ReplicaId) {
        if let Some(process) = self.processes.get_mut(&id) {
            process.replica.shutdown().await.unwrap();
            process.writer.join_next().await.unwrap().unwrap();
        }
        self.crash(id).await;
    }

    /// Restarts the running replicas one by one, with the present settings.
    pub(crate) async fn roll(&mut self) {
        for id in self.running() {
            self.stop(id).await;
            self.start(id).await;
            sleep(SECOND).await;
        }
    }

    /// Starts a replica on an empty disk. It is no member before a [change](Self::change).
    pub(crate) async fn start_newcomer(&mut self, id: ReplicaId) {
        self.crash(id).await;

        let disk = Disk::default();
        self.all_disks.push(disk.clone());
        self.disks.insert(id, disk);
        self.newcomers.push(id);
        self.start(id).await;
    }

    pub(crate) async fn replace_disk(&mut self, id: ReplicaId) {
        let before = self.primary().await.members().now;
        let seat = before.everybody().find(|member| member.id == id).unwrap();

        self.start_newcomer(id).await;
        self.change(|change| change.instead_of(id, id), |now| !now.lists(seat)).await;
    }

    /// Takes away a replica that is no longer a member.
    pub(crate) async fn retire(&mut self, id: ReplicaId) {
        self.crash(id).await;
        self.disks.remove(&id);
    }

    /// Returns the primary of the latest view, which may be cut off.
    pub(crate) fn last_primary(&self) -> Option<&Handle<S>> {
        let replicas = self.processes.values().map(|process| &process.replica);
        let primaries = replicas.filter(|replica| replica.status().protocol.is_primary);
        primaries.max_by_key(|replica| replica.status().protocol.view)
    }

    /// Waits for a primary that serves. A crash takes effect only once this handle is dropped.
    pub(crate) async fn primary(&self) -> Handle<S> {
        let serving = async || {
            let primary = self.last_primary()?;
            primary.client().read_linearizable(|_| ()).await.ok()?;
            primary.status().protocol.is_primary.then(|| primary.clone())
        };
        POLL.until_some("a primary serves", serving).await
    }

    /// Repeats a change until `is_done`, and until all members are ready in the new epoch.
    pub(crate) async fn change(
        &self,
        change: impl Fn(Change) -> Change,
        is_done: impl Fn(&Membership) -> bool,
    ) {
        let mut refusal = None;
        let attempt = async || {
            let primary = self.primary().await;
            let now = primary.members().now;
            if !is_done(&now) {
                refusal = primary.change(change(now.change())).await.err();
                return None;
            }

            let mut members = now.everybody().map(|member| &self.processes[&member.id].replica);
            let is_ready = |replica: &Handle<S>| replica.status().is_ready();
            members.all(|replica| replica.members().now == now && is_ready(replica)).then_some(())
        };

        let is_done = POLL.try_until_some(attempt).await.is_some();
        let statuses = self.processes.values().map(|process| process.replica.status().readiness());
        assert!(is_done, "a change is stuck: {refusal:?}, {:?}", statuses.collect::<Vec<_>>());
    }

    /// Returns the last operation that a running replica knows to be committed.
    pub(crate) fn commit(&self) -> u64 {
        let commits =
            self.processes.values().map(|process| process.replica.status().protocol.commit);
        commits.max().unwrap().0
    }

    /// Calls until there is an answer, and returns the last committed operation.
    pub(crate) async fn call(&self) -> u64 {
        let call =
            async || S::call(self.primary().await.client(), self.customers.next_number()).await;
        POLL.until("a call is answered", call).await;
        self.commit()
    }

    pub(crate) async fn notes(&self) -> Vec<Note> {
        self.primary().await.client().read_linearizable(S::notes).await.unwrap()
    }

    pub(crate) async fn committed_log(&self) -> CommittedLog {
        let status = self.primary().await.status().protocol;
        let written = self.disks[&status.replica].entries();
        let last = written.into_iter().rfind(|entry| entry.last() == status.commit);
        CommittedLog::ending_with(last.unwrap(), &self.all_disks)
    }

    /// Lists a copy of the bucket.
    pub(crate) async fn listing(&self) -> Option<Listing> {
        Listing::of(self.bucket.copy(), self.settings.keys.clone()).await
    }

    /// Waits until all that is committed now can be restored, and lists a copy of the bucket.
    pub(crate) async fn archived(&self) -> Listing {
        drop(self.primary().await);
        let op = self.commit().max(1);

        let reaching = async || self.listing().await.filter(|listing| listing.end() >= op);
        POLL.until_some("the archive has caught up", reaching).await
    }
}
