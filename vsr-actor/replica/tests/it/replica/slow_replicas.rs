//! Failovers, reads and handovers while a replica is behind, or has a slow link. All settings are the defaults.

use super::slow_links::{
    DocumentCluster, Documents, FAR, MILLISECOND, NEAR, PRIMARY, SECOND, link,
};
use bytes::Bytes;
use futures_util::future::join_all;
use std::time::Duration;
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep},
};
use vsr_replica::{
    Client, HandOverError, LinkSpeed, ReplicaId, RequestError, Verdict,
    observe::{Event, Record},
    prelude::*,
    vsr_core::Body,
};

const FIVE_TIMEOUTS: Duration = Duration::from_millis(2500);

impl DocumentCluster {
    async fn of(replicas: usize, speed: LinkSpeed) -> Self {
        let cluster = Cluster::builder(replicas, Documents::default).seed(7).start().await.unwrap();
        cluster.client().request(document(1)).await.unwrap();
        cluster.set_links(speed);
        Self(cluster)
    }

    fn at(&self, replica: ReplicaId) -> Client<Documents> {
        self.0.handle(replica).unwrap().client()
    }

    fn set_links_of(&self, replica: ReplicaId, speed: LinkSpeed) {
        for other in self.0.ids().iter().filter(|other| **other != replica) {
            self.0.set_link(replica, *other, speed).unwrap();
            self.0.set_link(*other, replica, speed).unwrap();
        }
    }

    /// Writes documents as fast as the links allow, with 3.2 MB in flight, until the result is dropped.
    fn import(&self) -> JoinSet<()> {
        let write = async |client: Client<Documents>| loop {
            _ = client.request(document(50_000)).await;
        };
        (0..64).map(|_| write(self.at(PRIMARY))).collect()
    }

    /// Writes 30 Mbit/s whether or not calls are answered, until the result is dropped.
    fn overload(&self) -> JoinSet<()> {
        let write = async |client: Client<Documents>, index: u32| {
            sleep(SECOND * index / 75).await;
            _ = client.request(document(50_000)).await;
        };
        (0..75 * 60).map(|index| write(self.at(PRIMARY), index)).collect()
    }

    /// Makes replicas miss 20 MB, for which their links then need 8 s.
    async fn leave_behind(&self, replicas: &[ReplicaId]) {
        for replica in replicas {
            self.0.crash(*replica).await.unwrap();
        }
        self.store(20).await;

        self.0.set_links(link(20, 2));
        for replica in replicas {
            self.0.restart(*replica).await.unwrap();
        }
        sleep(SECOND).await;
    }

    async fn stall_the_primary(&self) {
        self.0.pause(PRIMARY).unwrap();
        sleep(800 * MILLISECOND).await;
        self.0.resume(PRIMARY).unwrap();
    }

    async fn restart_the_primary(&self) {
        self.0.crash(PRIMARY).await.unwrap();
        sleep(SECOND).await;
        self.0.restart(PRIMARY).await.unwrap();
    }

    async fn hand_over(&self, to: ReplicaId) -> Result<ReplicaId, HandOverError> {
        self.0.handle(PRIMARY).unwrap().hand_over(Some(to)).await
    }
}

fn document(bytes: usize) -> Bytes {
    vec![0; bytes].into()
}

#[tokio::test(start_paused = true)]
async fn a_view_starts_within_five_timeouts_whichever_backups_catch_up() {
    let cases: [(usize, &[u32]); 8] = [
        (3, &[1]),
        (3, &[2]),
        (5, &[1]),
        (5, &[2]),
        (5, &[3]),
        (5, &[4]),
        (5, &[1, 2]),
        (5, &[1, 3]),
    ];

    for ((replicas, behind), restarts) in
        cases.into_iter().flat_map(|case| [(case, false), (case, true)])
    {
        let behind: Vec<_> = behind.iter().copied().map(ReplicaId).collect();
        let group = DocumentCluster::of(replicas, link(10_000, 2)).await;
        group.leave_behind(&behind).await;

        let start = Instant::now();
        if restarts {
            group.restart_the_primary().await
        } else {
            group.stall_the_primary().await
        }
        let healthy = group.0.ids().iter().rfind(|id| !behind.contains(id)).unwrap();
        group.at(*healthy).request(document(1)).await.unwrap();

        let outage = start.elapsed();
        assert!(
            outage <= FIVE_TIMEOUTS,
            "{behind:?} of {replicas}, restart {restarts}: {outage:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_view_does_not_wait_for_large_logs_on_the_slow_link_of_the_next_primary() {
    for replicas in [3, 5] {
        let group = DocumentCluster::of(replicas, link(1000, 30)).await;
        group.set_links_of(NEAR, link(5, 30));
        let import = group.import();
        sleep(SECOND).await;

        let start = Instant::now();
        drop(import);
        group.stall_the_primary().await;
        group.at(FAR).request(document(1)).await.unwrap();
        assert!(start.elapsed() <= FIVE_TIMEOUTS, "{replicas}: {:?}", start.elapsed());
    }
}

/// Each log takes 8 s, which is twice the longest timeout of a view change.
#[tokio::test(start_paused = true)]
async fn a_view_starts_although_all_links_are_too_slow_for_the_logs() {
    let group = DocumentCluster::of(5, link(1000, 2)).await;
    let loss = group.0.rule(|_, _, message| match message.body {
        Body::PrepareOk { .. } => Verdict::Drop,
        _ => Verdict::Deliver,
    });
    let client = group.at(FAR).with_deadline(60 * SECOND);
    let write = tokio::spawn(async move { client.request(document(2_000_000)).await });
    sleep(200 * MILLISECOND).await;

    group.0.crash(PRIMARY).await.unwrap();
    group.0.set_links(link(2, 2));
    drop(loss);
    write.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_distant_backup_answers_reads_during_an_import() {
    let group = DocumentCluster::of(3, link(20, 150)).await;
    let _import = group.import();
    sleep(4 * SECOND).await;

    let client = group.at(NEAR).with_deadline(2 * SECOND);
    let read = async |index: u32| {
        sleep(index * 130 * MILLISECOND).await;
        client.read_linearizable(|_| ()).await
    };
    assert_eq!(join_all((0..20).map(read)).await, vec![Ok(()); 20]);
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_stays_behind_answers_a_read_as_it_does_a_write() {
    let group = DocumentCluster::of(3, link(1000, 2)).await;
    group.set_links_of(FAR, link(20, 2));
    let _load = group.overload();
    sleep(4 * SECOND).await;

    let client = group.at(FAR);
    let hurried = client.clone().with_deadline(SECOND);
    let (written, read, cut_short) = tokio::join!(
        client.request(document(1)),
        client.read_linearizable(|_| ()),
        hurried.read_linearizable(|_| ()),
    );
    assert_eq!((written, read), (Ok(()), Ok(())));
    assert!(matches!(cut_short, Err(RequestError::Behind { .. })), "{cut_short:?}");
}

#[tokio::test(start_paused = true)]
async fn an_operator_can_move_the_primary_during_an_import() {
    let group = DocumentCluster::of(3, link(20, 2)).await;
    let _import = group.import();
    sleep(3 * SECOND).await;

    assert_eq!(group.hand_over(NEAR).await, Ok(NEAR));
}

#[tokio::test(start_paused = true)]
async fn a_primary_with_a_slow_link_raises_the_alert_and_can_be_replaced() {
    /// The first expression of `VsrCommitsSlow`, over ten seconds.
    async fn are_commits_slow(group: &DocumentCluster) -> bool {
        let status = || group.0.handle(PRIMARY).unwrap().status().protocol;
        let before = status();
        sleep(10 * SECOND).await;

        let now = status();
        now.is_primary && now.op.0 - now.commit.0 > (now.commit.0 - before.commit.0) / 10
    }

    for megabits in [1, 3, 5] {
        let group = DocumentCluster::of(3, link(1000, 2)).await;
        let _load = group.overload();
        assert!(!are_commits_slow(&group).await);

        group.set_links_of(PRIMARY, link(megabits, 2));
        assert!(are_commits_slow(&group).await, "{megabits} Mbit/s");

        assert_eq!(group.hand_over(FAR).await, Ok(FAR), "{megabits} Mbit/s");
        group.at(NEAR).with_deadline(SECOND).request(document(50_000)).await.unwrap();
    }
}

/// The second expression of `VsrCommitsSlow` needs that.
#[tokio::test(start_paused = true)]
async fn the_duration_of_a_forwarded_request_includes_its_retries() {
    let (sender, mut durations) = mpsc::unbounded_channel();
    let observer = move |record: &Record<'_>| {
        if let Event::RequestStopped { duration, .. } = record.event {
            _ = sender.send(*duration);
        }
    };
    let builder = Cluster::builder(3, Documents::default).observer(observer);
    let group = DocumentCluster(builder.seed(7).start().await.unwrap());
    group.0.primary().await.unwrap();

    group.set_links_of(PRIMARY, link(2, 2));
    group.at(NEAR).request(document(500_000)).await.unwrap();
    let duration = durations.recv().await.unwrap();
    assert!(duration >= 4 * SECOND, "{duration:?}");
}

#[tokio::test(start_paused = true)]
async fn a_handover_does_not_wait_for_the_writes_in_flight_whatever_happens_to_the_third_replica() {
    for third in ["is down", "recovers", "crashes meanwhile"] {
        let group = DocumentCluster::of(3, link(10_000, 2)).await;
        group.store(20).await;
        group.0.set_links(link(5, 2));
        if third != "crashes meanwhile" {
            group.0.crash(FAR).await.unwrap();
        }
        if third == "recovers" {
            group.0.lose_log(FAR).unwrap();
            group.0.restart(FAR).await.unwrap();
        }
        let _import = group.import();
        sleep(SECOND).await;

        let start = Instant::now();
        let crash = async {
            sleep(300 * MILLISECOND).await;
            if third == "crashes meanwhile" {
                group.0.crash(FAR).await.unwrap();
            }
        };
        assert_eq!(tokio::join!(group.hand_over(NEAR), crash).0, Ok(NEAR), "{third}");
        assert!(start.elapsed() <= FIVE_TIMEOUTS, "{third}: {:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_handover_to_a_replica_that_has_just_crashed_calls_it_unreachable() {
    let group = DocumentCluster::of(3, link(1000, 2)).await;
    sleep(SECOND).await;
    group.0.crash(NEAR).await.unwrap();

    assert_eq!(group.hand_over(NEAR).await, Err(HandOverError::NotHere { id: NEAR }));
}

#[tokio::test(start_paused = true)]
async fn a_successor_that_falls_behind_during_the_handover_does_not_get_the_role() {
    let group = DocumentCluster::of(3, link(40, 2)).await;
    group.set_links_of(NEAR, link(5, 2));
    let _import = group.import();
    sleep(10 * MILLISECOND).await;

    assert_eq!(group.hand_over(NEAR).await, Err(HandOverError::Behind { id: NEAR }));
    group.assert_no_failover();
}

#[tokio::test(start_paused = true)]
async fn a_handover_to_a_backup_that_is_behind_says_so_and_leaves_the_primary_in_place() {
    let group = DocumentCluster::of(3, link(10_000, 2)).await;
    group.leave_behind(&[NEAR]).await;

    let behind = Err(HandOverError::Behind { id: NEAR });
    assert_eq!(group.hand_over(NEAR).await, behind);
    assert_eq!(group.0.handle(NEAR).unwrap().hand_over(Some(NEAR)).await, behind);

    group.at(PRIMARY).request(document(1)).await.unwrap();
    group.assert_no_failover();
}
