//! How requests become proposals.

use crate::common::{Ask, Journal};
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    task::yield_now,
    time::{Instant, advance},
};
use vsr_replica::{
    Cluster, LogStorage, MemoryStorage, Message, ReplicaBuilder, ReplicaId, Transport,
    vsr_core::{Body, OpNumber},
};
use vsr_test_support::{Disk, Fault, ReplicaNetwork};

/// What a group sends.
#[derive(Clone, Default)]
struct Sent {
    /// First operation and length of each proposal.
    proposals: Arc<Mutex<Vec<(OpNumber, usize)>>>,
    /// No acknowledgement gets through.
    cut: Arc<AtomicBool>,
}

impl Sent {
    /// How many operations the proposals have. Each goes to two backups.
    fn lengths(&self) -> Vec<usize> {
        let mut proposals = self.proposals.lock().expect("nobody panics").clone();
        proposals.dedup();
        proposals.iter().map(|(_, ops)| *ops).collect()
    }
}

/// The way from one replica to the others.
struct Watched {
    way: Box<dyn Transport>,
    sent: Sent,
}

impl Transport for Watched {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        match &message.body {
            Body::PrepareOk { .. } if self.sent.cut.load(Ordering::Relaxed) => return,
            Body::Prepare { entry, .. } => {
                self.sent
                    .proposals
                    .lock()
                    .expect("nobody panics")
                    .push((entry.first(), entry.len()));
            }
            _ => {}
        }
        self.way.send_vsr(to, message);
    }
}

/// How many operations the proposals have while no acknowledgement arrives: as long as time stands still, and
/// a little later. Twelve requests come one by one.
async fn proposals<S: LogStorage>(storage: fn() -> S) -> [Vec<usize>; 2] {
    let mut network = ReplicaNetwork::default();
    let sent = Sent::default();
    let ids = [0, 1, 2].map(ReplicaId);

    let mut replicas = Vec::new();
    for id in ids {
        let builder = ReplicaBuilder::new(id, ids, Journal::default()).storage(storage());
        let watch = |way| Watched { way, sent: sent.clone() };
        replicas.push(network.start_wrapped(id, builder, watch).await);
    }

    let client = replicas[0].client();
    client.request(Ask::Read).await.expect("the session is open");
    assert!(replicas[0].status().protocol.is_primary);
    sent.cut.store(true, Ordering::Relaxed);
    sent.proposals.lock().expect("nobody panics").clear();
    let began = Instant::now();
    let mut tickets = Vec::new();
    for item in 0..12 {
        tickets.push(client.try_submit(Ask::Add(item)).expect("the window has room"));
        // Time stands still as long as somebody is busy.
        for _ in 0..20 {
            yield_now().await;
        }
    }
    assert_eq!(began.elapsed(), Duration::ZERO);
    let at_once = sent.lengths();
    advance(Duration::from_millis(5)).await;
    for _ in 0..100 {
        yield_now().await;
    }
    [at_once, sent.lengths()]
}

/// Requests that come while two proposals are under way become one more, although none of the two gets any
/// further. They do not wait for that: the group would be as slow as its network is far.
#[tokio::test(start_paused = true)]
async fn requests_that_arrive_while_two_proposals_are_in_flight_form_a_third() {
    assert_eq!(proposals(MemoryStorage::default).await, [vec![1, 1], vec![1, 1, 10]]);
}

/// What it has not begun to write when the next proposal comes is flushed together with that.
#[tokio::test(start_paused = true)]
async fn a_log_on_a_disk_is_not_kept_waiting() {
    let each = vec![1; 12];
    assert_eq!(proposals(|| Disk::with(Fault::Asynchronous)).await, [each.clone(), each]);
}

/// Two replicas are a quorum, and do not wait for a third one. When that goes on, it takes what waits for it
/// in few turns, and acknowledges what it took together.
#[tokio::test(start_paused = true)]
async fn a_backup_that_is_behind_takes_several_proposals_a_turn() {
    const REQUESTS: usize = 100;
    let acknowledgements: Arc<[AtomicUsize; 3]> = Arc::default();
    let count = acknowledgements.clone();
    let start = Cluster::builder(3, Journal::default)
        .transport(move |id, way| Box::new(Counting { way, id, count: count.clone() }))
        .start();
    let cluster = start.await.expect("a valid configuration");
    let primary = cluster.primary().await.expect("a primary");
    let late = ReplicaId((primary.0 + 1) % 3);
    let client = cluster.client();
    client.request(Ask::Read).await.expect("the group is healthy");
    cluster.pause(late).expect("it runs");
    let before = acknowledgements[late.0 as usize].load(Ordering::Relaxed);
    for _ in 0..REQUESTS {
        client.request(Ask::Read).await.expect("two of three are there");
    }
    cluster.resume(late).expect("it runs");
    cluster.await_convergence().await.expect("all are there");
    let sent = acknowledgements[late.0 as usize].load(Ordering::Relaxed) - before;
    assert!((1..=REQUESTS / 10).contains(&sent), "{sent} for {REQUESTS}");
}

/// Counts what a replica acknowledges.
struct Counting {
    way: Box<dyn Transport>,
    id: ReplicaId,
    count: Arc<[AtomicUsize; 3]>,
}

impl Transport for Counting {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        if matches!(message.body, Body::PrepareOk { .. }) {
            self.count[self.id.0 as usize].fetch_add(1, Ordering::Relaxed);
        }
        self.way.send_vsr(to, message);
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_that_is_larger_than_the_queue_does_not_wait_for_a_retry() {
    let mut config = vsr_replica::Config::default();
    config.limits.operation_bytes_max = 1 << 10;
    (config.limits.queue_bytes_max, config.limits.forward_bytes_max) = (16 << 10, 16 << 10);
    let retry = config.client.retry_min;
    let cluster = crate::common::cluster_with(3, config).await;
    let client = cluster.client();
    client.request(Ask::Read).await.expect("the group is healthy");
    let began = Instant::now();
    let submit =
        |_| client.try_submit(Ask::Pad(vec![0; 1000])).expect("the window has a free place");
    for ticket in (0..40).map(submit).collect::<Vec<_>>() {
        ticket.await.expect("the group is healthy");
    }
    assert!(began.elapsed() < retry / 2, "{:?}", began.elapsed());
}
