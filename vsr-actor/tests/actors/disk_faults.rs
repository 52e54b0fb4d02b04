//! Actors whose engine fails, fills up, hangs or is slow.

use super::{disk::pass_checkpoints, *};
use std::{
    io,
    path::Path,
    sync::{
        Condvar, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use tokio::task::JoinSet;
use vsr_actor::{
    Appended, Handle, LogStorage, MemoryStorage, Persisted, ReplicaBuilder, ReplicaId,
    StorageError,
    vsr_core::{Restored, Write},
};
use vsr_disk::{Bytes, Change, Engine, EngineError, EngineSet, Expired, Scan};
use vsr_test_support::ReplicaNetwork;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Fault {
    #[default]
    None,
    Unreadable,
    Full,
    ReadsHang,
    /// Each read takes a millisecond.
    Slow,
    NoCompaction,
}

#[derive(Debug, Default)]
struct Control {
    fault: Mutex<Fault>,
    changed: Condvar,
    scanned: AtomicU64,
    /// The reads in flight, and the most so far.
    reads: Mutex<(u64, u64)>,
}

impl Control {
    fn set(&self, fault: Fault) {
        *self.fault.lock().unwrap() = fault;
        self.changed.notify_all();
    }
}

/// A storage, an engine set or an engine with faults.
#[derive(Debug)]
struct Faulty<T>(T, Arc<Control>);

#[async_trait::async_trait]
impl LogStorage for Faulty<MemoryStorage> {
    async fn open(&mut self, persisted: Persisted) -> Result<Restored, StorageError> {
        self.0.open(persisted).await
    }

    fn append(&mut self, write: Write) -> Result<Appended, StorageError> {
        self.0.append(write)
    }

    fn engine_set(&self) -> Option<Arc<dyn EngineSet>> {
        Some(Arc::new(Faulty(self.0.engine_set()?, self.1.clone())))
    }
}

impl EngineSet for Faulty<Arc<dyn EngineSet>> {
    fn create(&self, name: u64, cache_bytes: u64) -> Result<Arc<dyn Engine>, EngineError> {
        Ok(Arc::new(Faulty(self.0.create(name, cache_bytes)?, self.1.clone())))
    }

    fn open(&self, name: u64, cache_bytes: u64) -> Result<Arc<dyn Engine>, EngineError> {
        Ok(Arc::new(Faulty(self.0.open(name, cache_bytes)?, self.1.clone())))
    }

    fn remove_others(&self, kept: &[u64]) {
        self.0.remove_others(kept);
    }

    fn mark_damaged(&self, name: u64) {
        self.0.mark_damaged(name);
    }

    fn is_damaged(&self, name: u64) -> bool {
        self.0.is_damaged(name)
    }

    fn directory(&self) -> Option<&Path> {
        None
    }
}

impl Engine for Faulty<Arc<dyn Engine>> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let Control { fault, changed, reads, .. } = &*self.1;
        let fault =
            *changed.wait_while(fault.lock().unwrap(), |fault| *fault == Fault::ReadsHang).unwrap();
        if fault == Fault::Slow {
            let count = |change: fn(u64) -> u64| {
                let (now, most) = &mut *reads.lock().unwrap();
                (*now, *most) = (change(*now), change(*now).max(*most));
            };
            count(|now| now + 1);
            std::thread::sleep(Duration::from_millis(1));
            count(|now| now - 1);
        }
        let failed = || EngineError::Io {
            directory: "memory".into(),
            source: io::Error::other("bad sector"),
        };
        if fault == Fault::Unreadable { Err(failed()) } else { self.0.get(key) }
    }

    fn scan(&self, from: &[u8], end: Option<&[u8]>) -> Scan {
        let control = self.1.clone();
        Box::new(self.0.scan(from, end).inspect(move |_| _ = control.scanned.fetch_add(1, Relaxed)))
    }

    fn commit(&self, changes: &mut dyn Iterator<Item = Change>) -> Result<(), EngineError> {
        let is_full = *self.1.fault.lock().unwrap() == Fault::Full;
        if is_full {
            Err(EngineError::Full { directory: "memory".into() })
        } else {
            self.0.commit(changes)
        }
    }

    fn compact(&self, expired: &Expired) -> Result<bool, EngineError> {
        if *self.1.fault.lock().unwrap() == Fault::NoCompaction {
            Ok(false)
        } else {
            self.0.compact(expired)
        }
    }
}

/// The first replica is the primary, and the system calls the last.
struct FaultyReplicas {
    replicas: Vec<Handle<Machine>>,
    disks: Vec<Arc<Control>>,
    system: ActorSystem,
    _network: ReplicaNetwork,
}

impl FaultyReplicas {
    async fn start(count: u32, config: Config) -> Self {
        let mut network = ReplicaNetwork::default();
        let ids = || (0..count).map(ReplicaId);
        let disks: Vec<Arc<Control>> = ids().map(|_| Arc::default()).collect();

        let mut replicas = Vec::new();
        for (id, disk) in ids().zip(&disks) {
            let builder = ReplicaBuilder::new(id, ids(), Machine::default())
                .config(config.clone())
                .storage(Faulty(MemoryStorage::default(), disk.clone()));
            replicas.push(network.start(id, builder).await);
        }

        let system = ActorSystem::new(replicas.last().unwrap().client());
        system.run("ada", [Grow(1000), Note(1)]).await;
        pass_checkpoints(&system).await;
        assert!(replicas[0].status().protocol.is_primary);
        Self { replicas, disks, system, _network: network }
    }
}

impl Drop for FaultyReplicas {
    fn drop(&mut self) {
        self.disks.iter().for_each(|disk| disk.set(Fault::None));
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_cannot_be_read_is_neither_new_nor_a_dead_letter() {
    for through_message in [false, true] {
        let FaultyReplicas { replicas, disks, system, .. } =
            &FaultyReplicas::start(3, disk::cold()).await;
        system
            .run(
                "bob",
                [timer("t", 5000, [send("ada", [Note(2)])])]
                    .into_iter()
                    .filter(|_| through_message)
                    .collect::<Vec<_>>(),
            )
            .await;
        disks[0].set(Fault::Unreadable);
        if through_message {
            sleep(10 * SECOND).await;
        } else {
            assert_eq!(system.run("ada", [Note(2)]).await, 2);
        }
        let stall = replicas[0].status().readiness().unwrap_err().to_string();
        assert!(
            stall.contains("cannot read the actors on disk") && stall.contains("bad sector"),
            "{stall}"
        );

        disks[0].set(Fault::None);
        sleep(2 * SECOND).await;
        assert!(replicas[0].status().is_ready());
        assert_eq!(
            (system.notes("ada").await, system.stats().await.unwrap().failures_total),
            (vec![1, 2], 0)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_that_fails_is_an_error_and_not_a_missing_actor() {
    let FaultyReplicas { disks, system, .. } = &FaultyReplicas::start(1, disk::cold()).await;
    disks[0].set(Fault::Unreadable);
    assert!(matches!(system.probe("ada").state().await, Err(ActorError::Request(_))));
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_stalls_writes_says_so_and_resumes() {
    let FaultyReplicas { replicas, disks, system, .. } =
        &FaultyReplicas::start(1, disk::cold()).await;
    disks[0].set(Fault::Full);
    let mut written = 0;
    while system.probe(&written.to_string()).request(vec![Grow(100)]).await.is_ok() {
        written += 1;
        assert!(written < 100, "the changes in memory have no bound");
    }
    let stalled = replicas[0].status().storage_stalled.expect("it says so");
    assert!(vsr_actor::ErrorChain(&stalled).to_string().contains("no space left"), "{stalled}");
    let notes = |actors: &Machine| actors.get::<Probe>("ada").unwrap().notes;
    assert_eq!(replicas[0].client().read_stale(notes).await.unwrap().value, [1]);

    disks[0].set(Fault::None);
    pass_checkpoints(system).await;
    assert!(replicas[0].status().storage_stalled.is_none());
    assert_eq!(system.list::<Probe>(None).await.unwrap().len(), 1 + written + 1);
}

#[tokio::test(start_paused = true)]
async fn a_primary_with_a_full_disk_hands_over_and_stores_only_a_bounded_log() {
    let mut config = disk::cold();
    config.limits.log_ops_max = 100;
    let FaultyReplicas { replicas, disks, system, .. } = &FaultyReplicas::start(3, config).await;
    disks[0].set(Fault::Full);
    for number in 0..400 {
        system.run(&number.to_string(), [Grow(100)]).await;
    }
    let status = replicas[0].status().protocol;
    assert!(!status.is_primary && status.op.0 - status.applied.0 <= 200, "{status:?}");
    disks[0].set(Fault::None);
    sleep(30 * SECOND).await;
    assert_eq!(replicas[0].status().protocol.applied, replicas[1].status().protocol.applied);
}

#[tokio::test]
async fn a_primary_whose_reads_hang_hands_over_and_blames_no_handler() {
    let mut config = disk::cold();
    (config.handler_timeout, config.idle_heartbeat_interval, config.client.deadline) =
        (SECOND / 2, None, 60 * SECOND);
    config.heartbeat_timeout = 20 * SECOND;
    let FaultyReplicas { replicas, disks, system, .. } = &FaultyReplicas::start(3, config).await;
    disks[0].set(Fault::ReadsHang);
    assert_eq!(system.run("ada", [Note(2)]).await, 2);
    assert!(!replicas[0].status().protocol.is_primary && replicas[0].status().health.is_running());
}

#[tokio::test]
async fn the_actors_of_waiting_calls_are_read_in_parallel_from_a_slow_disk() {
    let mut config = Config::default();
    config.limits.snapshot_interval_ops = 32;
    let FaultyReplicas { disks, system, .. } = &FaultyReplicas::start(1, config).await;
    // A call that changes nothing makes no checkpoint read, so all reads are for calls.
    disks[0].set(Fault::Slow);
    let call = |number: u64| {
        let probe = system.probe(&number.to_string());
        async move { probe.request(vec![Delete]).await.unwrap() }
    };
    (0..300).map(call).collect::<JoinSet<_>>().join_all().await;
    assert!(disks[0].reads.lock().unwrap().1 > 2, "{:?}", disks[0].reads);
}

#[tokio::test(start_paused = true)]
async fn timers_that_are_due_together_are_read_about_once() {
    const TIMERS: u64 = 300;
    let FaultyReplicas { disks, system, .. } = &FaultyReplicas::start(1, config()).await;
    system.limit(|it| it.deliveries_per_tick = 10).await;
    system.run("clock", [NoteTime]).await;
    let due = system.notes("clock").await[0] + 60_000;
    for number in 0..TIMERS {
        system.run(&number.to_string(), [SetTimerAt("t".into(), due, vec![Note(1)])]).await;
    }
    pass_checkpoints(system).await;
    disks[0].scanned.store(0, Relaxed);
    sleep(61 * SECOND).await;
    assert_eq!(system.stats().await.unwrap().timers, 0);
    assert!(
        (TIMERS..3 * TIMERS).contains(&disks[0].scanned.load(Relaxed)),
        "{:?}",
        disks[0].scanned
    );
}

#[tokio::test(start_paused = true)]
async fn the_view_of_an_actor_that_was_busy_long_ago_reads_few_of_its_events() {
    let FaultyReplicas { disks, system, .. } = &FaultyReplicas::start(1, config()).await;
    for _ in 0..1000 {
        system.run("busy", vec![Publish(0); 10]).await;
    }
    for _ in 0..2000 {
        system.run("other", [Publish(0)]).await;
    }
    pass_checkpoints(system).await;
    disks[0].scanned.store(0, Relaxed);
    assert!(!system.overview("probe", "busy").await.unwrap().events.is_empty());
    assert!(disks[0].scanned.load(Relaxed) < 3000, "{:?}", disks[0].scanned);
}

/// A feed's copy reads such pages, and a pass lists its actors in the same way.
#[tokio::test(start_paused = true)]
async fn a_page_of_large_actors_scans_few_more_than_it_returns() {
    let FaultyReplicas { disks, system, .. } = &FaultyReplicas::start(1, config()).await;
    for number in 0..100 {
        system.run(&number.to_string(), [Grow(200_000)]).await;
    }
    pass_checkpoints(system).await;
    disks[0].scanned.store(0, Relaxed);
    let page = system.find_all::<Probe>().limit(1000).states().await.unwrap();
    let (rows, scanned) = (page.rows.len() as u64, disks[0].scanned.load(Relaxed));
    assert!(
        page.next.is_some() && scanned <= 3 * rows,
        "{scanned} records were scanned for {rows} rows"
    );
}

/// The keys of an import expire together, and a quiet group may not compact them for a long time.
#[tokio::test(start_paused = true)]
async fn timers_and_listings_do_not_read_the_expired_records_behind_their_own() {
    let FaultyReplicas { disks, system, .. } = &FaultyReplicas::start(1, config()).await;
    disks[0].set(Fault::NoCompaction);
    system.limit(|it| it.idempotency_retention = 10 * SECOND).await;
    for number in 0..1000 {
        system.probe("ada").with_idempotency_key(number.to_string()).request(vec![]).await.unwrap();
    }
    system.run("bob", [timer("t", 120_000, [Note(1)])]).await;
    sleep(60 * SECOND).await;
    pass_checkpoints(system).await;
    disks[0].scanned.store(0, Relaxed);
    sleep(61 * SECOND).await;
    pass_checkpoints(system).await;
    assert_eq!(system.notes("bob").await, [1]);
    assert_eq!(system.list::<Probe>(None).await.unwrap().len(), 2);
    assert!(disks[0].scanned.load(Relaxed) < 20, "{:?}", disks[0].scanned);
}
