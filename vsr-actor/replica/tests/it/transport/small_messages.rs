//! A transport that states a small size gets no larger message, whatever the group has to send.

use crate::common::{Ask, Journal, add, cluster_with};
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep};
use vsr_replica::{
    ChangeError, Cluster, Config, Message, Record, ReplicaBuilder, ReplicaId, RequestError,
    TraceContext, Transport, Verdict,
};
use vsr_test_support::Random;

const SECOND: Duration = Duration::from_secs(1);
const ONLY: ReplicaId = ReplicaId(0);

/// Notes the size of the largest message.
struct Datagrams {
    inner: Option<Box<dyn Transport>>,
    bytes_max: usize,
    largest: Arc<AtomicUsize>,
}

impl Datagrams {
    fn unconnected(bytes_max: usize) -> Self {
        Self { inner: None, bytes_max, largest: Arc::default() }
    }
}

impl Transport for Datagrams {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        self.largest.fetch_max(message.encode().len(), Relaxed);
        if let Some(inner) = &mut self.inner {
            inner.send_vsr(to, message);
        }
    }

    fn frame_bytes_max(&self) -> Option<usize> {
        Some(self.bytes_max)
    }
}

fn alone() -> ReplicaBuilder<Journal> {
    ReplicaBuilder::new(ONLY, [ONLY], Journal::default())
}

/// Submits a burst of traced operations through one replica, some of them as large as they may be.
async fn burst(cluster: &Cluster<Journal>, at: ReplicaId, bytes_max: usize, random: &mut Random) {
    let trace: TraceContext =
        "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01".parse().unwrap();
    let client = cluster.handle(at).unwrap().client().with_trace(trace).with_deadline(60 * SECOND);

    let mut tickets = Vec::new();
    for item in 0..600 {
        let ask = match random.below(60) {
            0 => Ask::Pad(vec![7; bytes_max - 450]),
            _ => Ask::Add(u64::MAX - item),
        };
        tickets.push(client.submit(ask).await.unwrap());
    }
    for ticket in tickets {
        ticket.await.unwrap();
    }
}

async fn play(seed: u64, bytes_max: usize) {
    let mut random = Random(seed);
    let mut config = Config::default();
    config.limits.snapshot_interval_ops = 200;
    config.limits.log_keep_ops = random.pick(&[10, 150]);

    let largest = Arc::<AtomicUsize>::default();
    let has_installed = Arc::<AtomicBool>::default();
    let (shared, installed) = (largest.clone(), has_installed.clone());
    let builder = Cluster::builder(3, Journal::default)
        .config(config)
        .seed(seed)
        .transport(move |_, inner| {
            Box::new(Datagrams { inner: Some(inner), bytes_max, largest: shared.clone() })
        })
        .observer(move |record: &Record<'_>| {
            installed.fetch_or(record.name() == "vsr.state_transfer.snapshot_installed", Relaxed);
        });
    let cluster = builder.start().await.unwrap();

    let luck = Mutex::new(random.fork());
    let _network = cluster.rule(move |_, _, _| match luck.lock().unwrap().below(50) {
        0 => Verdict::Drop,
        _ => Verdict::Delay(Duration::from_millis(1)),
    });

    for _ in 0..3 {
        // The primary crashes with a full pipeline, and misses the rest of the burst.
        let primary = cluster.primary().await.unwrap();
        let backup = ReplicaId((primary.0 + 1 + random.below(2) as u32) % 3);
        let delay = random.millis(12);
        let crash = async {
            sleep(delay).await;
            cluster.crash(primary).await.unwrap();
        };
        tokio::join!(burst(&cluster, backup, bytes_max, &mut random), crash);
        burst(&cluster, backup, bytes_max, &mut random).await;

        cluster.restart(primary).await.unwrap();
        cluster.await_convergence().await.unwrap();
    }
    cluster.add().await.unwrap();

    let largest = largest.load(Relaxed);
    assert!((bytes_max / 2..=bytes_max).contains(&largest), "seed {seed}: {largest} bytes");
    assert!(has_installed.load(Relaxed), "seed {seed}");
    cluster.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn no_message_is_larger_in_bursts_failovers_transfers_and_joins() {
    for (seed, bytes_max) in (1..).zip([1200, 1200, 1472, 9000, 65_507, 65_507]) {
        play(seed, bytes_max).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_operation_that_cannot_fit_is_refused_at_once() {
    let mut config = Config::default();
    config.limits.frame_bytes_max = 65_000;

    for builder in [alone().transport(Datagrams::unconnected(65_000)), alone().config(config)] {
        let replica = builder.start().await.unwrap();
        let client = replica.client();
        client.request(Ask::Pad(vec![7; 64_000])).await.unwrap();

        let began = Instant::now();
        let error = client.request(Ask::Pad(vec![7; 70_000])).await.unwrap_err();
        assert!(matches!(error, RequestError::TooLarge { bytes_max: 64_584, .. }), "{error}");
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn the_client_of_a_cluster_refuses_it_even_without_a_primary() {
    let builder = Cluster::builder(3, Journal::default);
    let cluster = builder.transport(|_, _| Box::new(Datagrams::unconnected(1200))).start().await;
    let cluster = cluster.unwrap();

    let error = cluster.client().request(Ask::Pad(vec![7; 2000])).await.unwrap_err();
    assert!(matches!(error, RequestError::TooLarge { bytes_max: 784, .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_list_of_members_that_cannot_fit_is_refused() {
    let replica = alone().transport(Datagrams::unconnected(1200)).start().await.unwrap();
    add(&replica.client(), 1).await.unwrap();
    let move_to = async |length| {
        replica.change(replica.members().now.change().at(ONLY, "x".repeat(length))).await
    };

    move_to(500).await.unwrap();
    let error = move_to(1100).await.unwrap_err();
    assert!(matches!(error, ChangeError::TooLarge { bytes_max: 1200, .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn limits_that_were_lowered_by_hand_are_kept() {
    let mut config = Config::default();
    let limits = &mut config.limits;
    limits.frame_bytes_max = 65_000;
    limits.pipeline_ops_max = 1;
    limits.pipeline_bytes_max = 64_800;
    limits.entry_ops_max = 1;
    limits.entry_bytes_max = 1000;
    limits.operation_bytes_max = 64_800;
    limits.transfer_bytes_max = 30_000;
    limits.retransmit_bytes_max = 30_000;

    let cluster = cluster_with(3, config).await;
    let client = cluster.client();
    client.request(Ask::Pad(vec![7; 64_700])).await.unwrap();
    assert_eq!(add(&client, 1).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_size_below_that_of_a_datagram_is_refused() {
    let error = alone().transport(Datagrams::unconnected(1199)).start().await.unwrap_err();
    assert!(error.to_string().contains("(1200) must be at most frame_bytes_max (1199)"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn types_whose_description_does_not_fit_are_refused() {
    #[derive(Default, serde::Serialize, serde::Deserialize)]
    struct Settings(Config);

    impl vsr_replica::StateMachine for Settings {
        type Operation = Message;
        type Reply = ();

        fn handle_commit(&mut self, _: &vsr_replica::Commit, _: Message) {}
    }

    let builder = ReplicaBuilder::new(ONLY, [ONLY], Settings::default());
    let error = builder.transport(Datagrams::unconnected(1200)).start().await.unwrap_err();
    assert!(error.to_string().contains("describes the state machine's types"), "{error}");
}
