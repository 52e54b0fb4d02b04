//! No caller waits for a timeout when replicas stop on purpose. Messages and writes take virtual time here.

use crate::SECOND;
use async_trait::async_trait;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::{Instant, sleep, sleep_until};
use vsr_actor::{
    Appended, HandOverError, Handle, LogStorage, MemoryStorage, Message, Persisted, ReplicaBuilder,
    ReplicaId, Status, StorageError, Transport,
    actors::prelude::*,
    vsr_core::{Restored, Write},
};

const MILLISECOND: Duration = Duration::from_millis(1);
const LINK_TIME: Duration = MILLISECOND;
const WRITE_TIME: Duration = Duration::from_millis(2);

#[derive(Default, Serialize, Deserialize)]
struct Tally(u64);

impl Actor for Tally {
    const NAME: &str = "tally";
    type Message = ();
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, (): ()) {
        self.0 += 1;
    }
}

/// Completes its writes in order, each after some virtual time.
#[derive(Clone)]
struct Disk {
    stored: MemoryStorage,
    snapshot_time: Duration,
    persisted: Arc<Mutex<Persisted>>,
    free_at: Instant,
}

#[async_trait]
impl LogStorage for Disk {
    async fn open(&mut self, persisted: Persisted) -> Result<Restored, StorageError> {
        *self.persisted.lock().unwrap() = persisted.clone();
        self.stored.open(persisted).await
    }

    fn append(&mut self, write: Write) -> Result<Appended, StorageError> {
        let time = if write.snapshot.is_some() { self.snapshot_time } else { WRITE_TIME };
        self.free_at = self.free_at.max(Instant::now() + time);

        let done_at = self.free_at;
        let id = write.id;
        let persisted = self.persisted.lock().unwrap().clone();
        tokio::spawn(async move {
            sleep_until(done_at).await;
            persisted.advance(id);
        });
        self.stored.append(write).map(|_| Appended::Pending)
    }
}

#[derive(Clone)]
enum Replica {
    Old(Handle<Actors<Tally, 1>>),
    New(Handle<Actors<Tally, 2>>),
}

macro_rules! with_handle {
    ($replica:expr, $handle:ident => $body:expr) => {
        match $replica {
            Replica::Old($handle) => $body,
            Replica::New($handle) => $body,
        }
    };
}

impl Replica {
    fn status(&self) -> Status {
        with_handle!(self, handle => handle.status())
    }
}

/// The running replicas, each with a client.
#[derive(Clone, Default)]
struct Network(Arc<Mutex<BTreeMap<ReplicaId, (Replica, ActorSystem)>>>);

impl Network {
    fn replica(&self, id: ReplicaId) -> Option<Replica> {
        self.0.lock().unwrap().get(&id).map(|(replica, _)| replica.clone())
    }
}

impl Transport for Network {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        let network = self.clone();
        tokio::spawn(async move {
            sleep(LINK_TIME).await;
            if let Some(replica) = network.replica(to) {
                with_handle!(replica, handle => handle.deliver(message));
            }
        });
    }
}

/// When each call began, and when it ended with success.
type Calls = Arc<Mutex<Vec<(Instant, Option<Instant>)>>>;

/// A group in which each ready replica gets a call every 20 ms.
struct BusyGroup {
    network: Network,
    disks: Vec<Disk>,
    calls: Calls,
    callers: tokio::task::JoinSet<()>,
}

impl BusyGroup {
    async fn start(snapshot_time: Duration) -> Self {
        let disk = |_| Disk {
            stored: MemoryStorage::default(),
            snapshot_time,
            persisted: Arc::default(),
            free_at: Instant::now(),
        };
        let mut group = Self {
            network: Network::default(),
            disks: (0..3).map(disk).collect(),
            calls: Arc::default(),
            callers: tokio::task::JoinSet::new(),
        };

        for id in 0..3 {
            group.launch(id, false).await;
        }
        sleep(3 * SECOND).await;

        group.callers.spawn(call_forever(group.network.clone(), group.calls.clone()));
        sleep(SECOND).await;
        group
    }

    async fn launch(&self, id: u32, is_new: bool) {
        macro_rules! start {
            () => {
                ReplicaBuilder::new(ReplicaId(id), (0..3).map(ReplicaId), Actors::default())
                    .storage(self.disks[id as usize].clone())
                    .transport(self.network.clone())
                    .start()
                    .await
                    .unwrap()
            };
        }

        let replica = if is_new { Replica::New(start!()) } else { Replica::Old(start!()) };
        let system = with_handle!(&replica, handle => ActorSystem::new(handle.client()));
        self.network.0.lock().unwrap().insert(ReplicaId(id), (replica, system));
    }

    fn replica(&self, id: u32) -> Replica {
        self.network.replica(ReplicaId(id)).expect("it runs")
    }

    fn primary(&self) -> u32 {
        (0..3).find(|id| self.replica(*id).status().protocol.is_primary).expect("one leads")
    }

    async fn hand_over(&self, from: u32, to: Option<u32>) -> Result<ReplicaId, HandOverError> {
        with_handle!(self.replica(from), handle => handle.hand_over(to.map(ReplicaId)).await)
    }

    fn crash(&self, id: u32) {
        self.disks[id as usize].persisted.lock().unwrap().fail(StorageError::new("a crash"));
        self.network.0.lock().unwrap().remove(&ReplicaId(id));
    }

    async fn stop(&self, id: u32) {
        with_handle!(self.replica(id), handle => handle.shutdown().await.unwrap());
        self.network.0.lock().unwrap().remove(&ReplicaId(id));
    }

    async fn end_calls(&mut self) {
        self.callers.shutdown().await;
        sleep(20 * SECOND).await;
    }

    /// Replaces a replica's binary, and goes on as soon as it is ready.
    async fn upgrade(&self, id: u32, downtime: Duration) {
        self.stop(id).await;
        sleep(downtime).await;

        self.launch(id, true).await;
        let is_ready = async || self.replica(id).status().is_ready();
        vsr_test_support::Wait::every(MILLISECOND).until("it is ready", is_ready).await;
    }

    /// Ends the calls, and returns the longest wait. A call that has failed waits until a later one succeeds.
    async fn longest_wait(mut self) -> Duration {
        self.end_calls().await;

        let calls = self.calls.lock().unwrap();
        let wait_of = |(index, (began, _)): (usize, &(Instant, _))| {
            let ended = calls[index..].iter().find_map(|(_, ended)| *ended);
            ended.expect("the group answers in the end") - *began
        };
        calls.iter().enumerate().map(wait_of).max().expect("there were calls")
    }
}

async fn call_forever(network: Network, calls: Calls) {
    loop {
        for (replica, system) in network.0.lock().unwrap().values() {
            if !replica.status().is_ready() {
                continue;
            }

            let tally = system.actor::<Tally>("calls");
            let calls = calls.clone();
            tokio::spawn(async move {
                let index = {
                    let mut calls = calls.lock().unwrap();
                    calls.push((Instant::now(), None));
                    calls.len() - 1
                };
                let outcome = tally.request(()).await;
                calls.lock().unwrap()[index].1 = outcome.ok().map(|()| Instant::now());
            });
        }
        sleep(20 * MILLISECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_caller_waits_100_ms_in_24_deploys_that_raise_the_version() {
    const ORDERS: [[u32; 3]; 6] =
        [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];

    for order in ORDERS {
        for snapshot_time in [WRITE_TIME, 30 * MILLISECOND] {
            for downtime in [50 * MILLISECOND, 2 * SECOND] {
                let group = BusyGroup::start(snapshot_time).await;
                for id in order {
                    group.upgrade(id, downtime).await;
                }
                sleep(3 * SECOND).await;
                assert_eq!(group.replica(0).status().protocol.version, 2);

                let wait = group.longest_wait().await;
                let case = format!("{order:?}, {snapshot_time:?} per snapshot, {downtime:?} down");
                assert!(wait < 100 * MILLISECOND, "{case}: a caller has waited {wait:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn handovers_that_succeeded_do_not_slow_the_next_view_change() {
    let group = BusyGroup::start(10 * MILLISECOND).await;
    for _ in 0..3 {
        group.hand_over(group.primary(), None).await.unwrap();
        sleep(800 * MILLISECOND).await;
    }

    let primary = group.primary();
    let successor = (primary + 1) % 3;
    group.crash(successor);
    group.hand_over(primary, Some(successor)).await.unwrap_err();
    sleep(6 * SECOND).await;

    let wait = group.longest_wait().await;
    assert!(wait < 2500 * MILLISECOND, "a caller has waited {wait:?}");
}

#[tokio::test(start_paused = true)]
async fn a_handover_that_an_older_binary_would_undo_is_refused() {
    let group = BusyGroup::start(10 * MILLISECOND).await;
    group.upgrade(0, SECOND).await;
    group.upgrade(1, SECOND).await;
    sleep(SECOND).await;

    let refusal = HandOverError::OlderBinary { id: ReplicaId(0), older: ReplicaId(2) };
    assert_eq!(group.hand_over(2, Some(0)).await, Err(refusal));
    assert_eq!(group.primary(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_whole_group_stops_without_a_timeout() {
    for is_at_once in [true, false] {
        let mut group = BusyGroup::start(10 * MILLISECOND).await;
        group.end_calls().await;

        let began = Instant::now();
        if is_at_once {
            tokio::join!(group.stop(0), group.stop(1), group.stop(2));
        } else {
            for id in 0..3 {
                group.stop(id).await;
            }
        }

        let time = began.elapsed();
        assert!(time < 300 * MILLISECOND, "at once: {is_at_once}. The stop took {time:?}");
    }
}
