//! Groups with the default settings on links of a limited rate.

use bytes::Bytes;
use std::time::Duration;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use vsr_replica::{Config, LinkSpeed, Message, ReplicaId, Transport, prelude::*, vsr_core::Body};
use vsr_test_support::Wait;

pub(super) const MILLISECOND: Duration = Duration::from_millis(1);
pub(super) const SECOND: Duration = Duration::from_secs(1);

pub(super) const PRIMARY: ReplicaId = ReplicaId(0);
pub(super) const NEAR: ReplicaId = ReplicaId(1);
pub(super) const FAR: ReplicaId = ReplicaId(2);

/// Keeps only the documents that begin with 1, so that a load need not grow the state.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Documents(Vec<Bytes>);

impl StateMachine for Documents {
    type Operation = Bytes;
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, document: Bytes) {
        if document[0] == 1 {
            self.0.push(document);
        }
    }
}

pub(super) struct DocumentCluster(pub(super) Cluster<Documents>);

pub(super) fn link(megabits: u32, round_trip_ms: u32) -> LinkSpeed {
    LinkSpeed::megabits(megabits).delay(MILLISECOND * round_trip_ms / 2)
}

impl DocumentCluster {
    async fn start(megabits: u32) -> Self {
        let cluster = Cluster::builder(3, Documents::default).seed(7).start().await.unwrap();
        cluster.set_links(link(megabits, 2));
        Self(cluster)
    }

    fn set_far_links(&self, speed: LinkSpeed) {
        for other in [PRIMARY, NEAR] {
            self.0.set_link(other, FAR, speed).unwrap();
            self.0.set_link(FAR, other, speed).unwrap();
        }
    }

    /// Spreads requests evenly over some seconds. Each task returns the latency of its request.
    fn load(&self, via: ReplicaId, count: u32, bytes: usize, seconds: u32) -> JoinSet<Duration> {
        let client = self.0.handle(via).unwrap().client();
        let document = Bytes::from(vec![0; bytes]);

        let mut requests = JoinSet::new();
        for index in 0..count {
            let client = client.clone();
            let document = document.clone();
            requests.spawn(async move {
                sleep(SECOND * seconds * index / count).await;
                let start = Instant::now();
                client.request(document).await.unwrap();
                start.elapsed()
            });
        }
        requests
    }

    pub(super) async fn store(&self, megabytes: usize) {
        let client = self.0.client();
        for _ in 0..5 * megabytes {
            client.request(vec![1; 200_000].into()).await.unwrap();
        }
    }

    async fn lose_far_log(&self) {
        self.0.crash(FAR).await.unwrap();
        self.0.lose_log(FAR).unwrap();
        self.0.restart(FAR).await.unwrap();
    }

    /// Waits until the far replica is at most this many operations behind.
    async fn assert_catches_up(&self, behind: u64, within: Duration) {
        let applied = |id| self.0.handle(id).unwrap().status().protocol.applied.0;
        let has_caught_up = async || (applied(FAR) + behind >= applied(PRIMARY)).then_some(());
        let waited =
            Wait::every(10 * MILLISECOND).at_most(within).try_until_some(has_caught_up).await;
        assert!(waited.is_some(), "{} of {}", applied(FAR), applied(PRIMARY));
    }

    pub(super) fn assert_no_failover(&self) {
        assert_eq!(self.0.handle(NEAR).unwrap().status().protocol.view.0, 0);
    }
}

async fn assert_answered(load: JoinSet<Duration>, within: Duration) {
    let slowest = load.join_all().await.into_iter().max().unwrap();
    assert!(slowest <= within, "a request has taken {slowest:?}");
}

#[tokio::test(start_paused = true)]
async fn a_stall_delays_requests_little_more_than_it_lasts() {
    for (stall, latency_max) in [(400 * MILLISECOND, 500 * MILLISECOND), (SECOND, 2 * SECOND)] {
        let group = DocumentCluster::start(100).await;
        let load = group.load(PRIMARY, 720, 50_000, 6);
        sleep(2 * SECOND).await;

        group.0.set_links(LinkSpeed::megabits(0));
        sleep(stall).await;
        group.0.set_links(link(100, 2));
        assert_answered(load, latency_max).await;
    }
}

#[tokio::test(start_paused = true)]
async fn two_replicas_survive_an_import_through_the_backup() {
    let group = DocumentCluster::start(100).await;
    group.0.isolate(FAR).unwrap();

    assert_answered(group.load(NEAR, 160, 50_000, 0), 1300 * MILLISECOND).await;
    group.assert_no_failover();
}

#[tokio::test(start_paused = true)]
async fn an_import_through_a_backup_is_not_paced_by_retries() {
    let group = DocumentCluster::start(10_000).await;
    assert_answered(group.load(NEAR, 1000, 100_000, 0), 300 * MILLISECOND).await;
}

#[tokio::test(start_paused = true)]
async fn an_operation_may_take_longer_on_the_link_than_the_timeout() {
    let group = DocumentCluster::start(20).await;
    let start = Instant::now();

    assert_answered(group.load(PRIMARY, 1, 4_000_000, 0), 1700 * MILLISECOND).await;
    assert!(start.elapsed() >= 1600 * MILLISECOND, "the link is too fast");
    group.assert_no_failover();
}

#[tokio::test(start_paused = true)]
async fn the_group_serves_after_its_primary_dies_during_an_import() {
    let group = DocumentCluster::start(100).await;
    let _import = group.load(PRIMARY, 256, 50_000, 0);
    sleep(384 * MILLISECOND).await;

    group.0.isolate(PRIMARY).unwrap();
    assert_answered(group.load(NEAR, 1, 1, 0), SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_backup_delays_nobody_and_catches_up_at_the_rate_of_its_link() {
    let group = DocumentCluster::start(1000).await;
    group.set_far_links(link(20, 2));

    assert_answered(group.load(PRIMARY, 500, 100_000, 5), 20 * MILLISECOND).await;
    group.assert_catches_up(0, 16 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_recovers_its_log_while_clients_write() {
    let group = DocumentCluster::start(1000).await;
    group.store(110).await;
    group.set_far_links(link(100, 30));
    group.lose_far_log().await;

    let _load = group.load(PRIMARY, 3000, 50_000, 30);
    group.assert_catches_up(20, 17 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_recovers_its_log_at_ten_megabits() {
    let group = DocumentCluster::start(1000).await;
    group.store(5).await;
    group.set_far_links(link(10, 2));

    group.lose_far_log().await;
    group.assert_catches_up(0, 5 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn a_far_backup_catches_up_after_a_second_without_its_link() {
    let group = DocumentCluster::start(1000).await;
    group.set_far_links(link(1000, 80));
    let _load = group.load(PRIMARY, 900, 100_000, 6);
    sleep(2 * SECOND).await;

    group.0.isolate(FAR).unwrap();
    sleep(SECOND).await;
    group.0.heal();
    group.assert_catches_up(20, 2 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn a_duplicated_request_does_not_hide_a_lost_one() {
    /// Delivers the first large request twice, and loses the second.
    struct Unreliable {
        inner: Box<dyn Transport>,
        copies: Vec<usize>,
    }

    impl Transport for Unreliable {
        fn send_vsr(&mut self, to: ReplicaId, message: Message) {
            let is_large = matches!(&message.body, Body::Request(run) if run.body().len() > 3000);
            let copies = self.copies.pop_if(|_| is_large).unwrap_or(1);
            (0..copies).for_each(|_| self.inner.send_vsr(to, message.clone()));
        }
    }

    // The copy must not wait for a heartbeat either.
    let mut config = Config::default();
    config.heartbeat_interval = 2 * SECOND;
    config.heartbeat_timeout = 10 * SECOND;
    let builder = Cluster::builder(3, Documents::default)
        .config(config)
        .transport(|_, inner| Box::new(Unreliable { inner, copies: vec![0, 2] }));
    let group = DocumentCluster(builder.seed(7).start().await.unwrap());

    assert_answered(group.load(NEAR, 2, 4000, 1), SECOND).await;
}

/// A replica that has missed a few writes needs a snapshot.
fn short_log() -> Config {
    let mut config = Config::default();
    config.limits.snapshot_interval_bytes = 1 << 20;
    config.limits.log_keep_bytes = 200_000;
    config
}

#[tokio::test(start_paused = true)]
async fn a_restarted_backup_gets_its_snapshot_from_the_primary() {
    let builder = Cluster::builder(3, Documents::default).config(short_log());
    let group = DocumentCluster(builder.seed(7).start().await.unwrap());
    group.0.set_links(link(1000, 2));
    group.0.set_link(NEAR, FAR, link(5, 2)).unwrap();

    group.0.crash(FAR).await.unwrap();
    group.store(6).await;
    group.0.restart(FAR).await.unwrap();
    group.assert_catches_up(0, SECOND).await;
}
