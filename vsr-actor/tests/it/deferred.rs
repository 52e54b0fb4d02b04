//! With several workers, a backup that a lone client runs only acknowledges; the runtime applies.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use vsr_actor::{Cluster, Commit, Config, ReplicaId, StateMachine};

tokio::task_local! {
    static CALLER: ();
}

/// Counts operations, and those that it applies within a caller's request.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Tally {
    applied: u64,
    #[serde(skip)]
    inline: Arc<AtomicU64>,
}

impl StateMachine for Tally {
    type Operation = ();
    type Reply = u64;

    fn handle_commit(&mut self, _: &Commit, (): ()) -> u64 {
        self.inline.fetch_add(u64::from(CALLER.try_with(|()| ()).is_ok()), Ordering::Relaxed);
        self.applied += 1;
        self.applied
    }
}

const PRIMARY: ReplicaId = ReplicaId(0);
const BACKUP: ReplicaId = ReplicaId(1);

/// Its primary stays however busy the machine is.
async fn cluster(replicas: usize, heartbeat_interval: Duration) -> Cluster<Tally> {
    let mut config = Config::default();
    (config.heartbeat_interval, config.heartbeat_timeout) = (heartbeat_interval, Duration::from_secs(600));
    config.idle_heartbeat_interval = None;
    Cluster::builder(replicas, Tally::default).config(config).start().await.expect("it starts")
}

/// How many operations a replica has applied, and how many of them inline.
async fn tally(cluster: &Cluster<Tally>, id: ReplicaId) -> (u64, u64) {
    let look = |it: &Tally| (it.applied, it.inline.load(Ordering::Relaxed));
    cluster.handle(id).expect("it runs").client().read_stale(look).await.expect("it runs").value
}

/// Requests of one task of the runtime, one after the other, for as long as `goes_on` says of the last reply. The last reply.
async fn ask(cluster: &Cluster<Tally>, goes_on: impl Fn(u64) -> bool + Send + 'static) -> u64 {
    let client = cluster.handle(PRIMARY).expect("it runs").client();
    let requests = async move {
        loop {
            let reply = client.request(()).await.expect("a quorum is there");
            if !goes_on(reply) {
                return reply;
            }
        }
    };
    tokio::spawn(CALLER.scope((), requests)).await.expect("nobody panics")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_apply_elsewhere_and_the_rest_with_the_next_heartbeat() {
    for (replicas, down) in [(3, None), (3, Some(ReplicaId(2))), (5, None)] {
        let cluster = cluster(replicas, Duration::from_millis(20)).await;
        if let Some(id) = down {
            cluster.crash(id).await.expect("it runs");
        }
        ask(&cluster, |reply| reply < 2000).await;
        cluster.await_convergence().await.expect("all are well");
        assert!(tally(&cluster, PRIMARY).await.1 > 0, "the client was alone");
        for id in (1..replicas as u32).map(ReplicaId).filter(|id| Some(*id) != down) {
            assert_eq!(tally(&cluster, id).await, (2000, 0), "{id} of {replicas}");
        }
    }
}

/// No heartbeat comes here, and no other backup stands in.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_does_not_defer_for_long_nor_for_a_reader() {
    let cluster = cluster(2, Duration::from_secs(100)).await;
    let backup = cluster.handle(BACKUP).expect("it runs");
    let last = ask(&cluster, move |_| backup.status().protocol.applied.0 < 100).await;
    assert!(last < Config::default().limits.turn_ops_max, "only the protocol's limit has ended it");
    assert_eq!(tally(&cluster, BACKUP).await, (last - 1, 0));
}
