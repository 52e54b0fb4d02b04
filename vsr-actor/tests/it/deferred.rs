//! With several workers, a backup that a lone client runs only acknowledges; the runtime applies.

use crate::common::is_pending;
use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{runtime::Builder, time::timeout};
use vsr_actor::{Client, Cluster, Commit, Config, ReplicaId, StateMachine};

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
async fn ask(client: &Client<Tally>, goes_on: impl Fn(u64) -> bool + Send + 'static) -> u64 {
    let client = client.clone();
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

#[test]
fn backups_apply_everything_and_nothing_within_a_request() {
    for (replicas, down) in [(3, None), (3, Some(ReplicaId(2))), (5, None)] {
        // Threads that have seen no other client.
        let runtime = Builder::new_multi_thread().worker_threads(2).enable_time().build();
        runtime.expect("it needs threads").block_on(async {
            let cluster = cluster(replicas, Duration::from_millis(20)).await;
            if let Some(id) = down {
                cluster.crash(id).await.expect("it runs");
            }
            ask(&cluster.handle(PRIMARY).expect("it runs").client(), |reply| reply < 2000).await;
            cluster.await_convergence().await.expect("all are well");
            assert!(tally(&cluster, PRIMARY).await.1 > 0, "the client was alone");
            for id in (1..replicas as u32).map(ReplicaId).filter(|id| Some(*id) != down) {
                assert_eq!(tally(&cluster, id).await, (2000, 0), "{id} of {replicas}");
            }
        });
    }
}

/// No heartbeat comes within a test.
const NEVER: Duration = Duration::from_secs(100);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_does_not_defer_for_long_whether_the_client_goes_on_or_not() {
    let cluster = cluster(2, NEVER).await;
    let backup = cluster.handle(BACKUP).expect("it runs");
    let (mut status, client) = (backup.watch_status(), cluster.handle(PRIMARY).expect("it runs").client());
    let last = ask(&client, move |_| backup.status().protocol.applied.0 < 100).await;
    assert!(last < Config::default().limits.turn_ops_max, "only the protocol's limit has ended it");
    let last = ask(&client, move |reply| reply < last + 20).await;
    let op = cluster.handle(PRIMARY).expect("it runs").dump().await.expect("it runs").protocol.op;
    while status.latest().protocol.applied.next() < op {
        timeout(NEVER / 4, status.next()).await.expect("the backup applies what it knows to be committed");
    }
    assert_eq!(tally(&cluster, BACKUP).await, (last - 1, 0));
}

/// The timer for a client that has stopped would end it, too, but five times later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_goes_on_leaves_the_backup_to_the_runtime_after_four_milliseconds() {
    let cluster = cluster(2, NEVER).await;
    let [primary, backup] = [PRIMARY, BACKUP].map(|id| cluster.handle(id).expect("it runs"));
    let client = primary.client();
    let rounds = async move {
        let request = async || client.request(()).await.expect("all are well");
        for _ in 0..10 {
            request().await;
            let committed = primary.status().protocol.commit;
            // It tells the backup that.
            request().await;
            let told = Instant::now();
            while told.elapsed() < Duration::from_millis(4) {
                request().await;
            }
            // The backup notices, the runtime applies, and the turn after that begins.
            for _ in 0..3 {
                request().await;
            }
            assert!(backup.status().protocol.applied >= committed);
        }
    };
    tokio::spawn(rounds).await.expect("the backup kept up");
}

/// The read waits in the worker's slot from which nobody steals, so it is the caller's turn that finds it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_does_not_defer_in_a_turn_that_reads() {
    let cluster = cluster(2, NEVER).await;
    let [client, reader] = [PRIMARY, BACKUP].map(|id| cluster.handle(id).expect("it runs").client());
    let rounds = async move {
        for _ in 0..20 {
            let mut last = 0;
            for _ in 0..9 {
                last = client.request(()).await.expect("all are well");
            }
            let mut read = pin!(reader.read_stale(|it| it.applied));
            if is_pending(read.as_mut()).await {
                client.request(()).await.expect("all are well");
                let seen = read.await.expect("it runs").value;
                assert!(seen + 1 >= last, "{seen} of {last}");
            }
        }
    };
    tokio::spawn(rounds).await.expect("all reads are fresh");
}

/// Its only voter applies in the turn that proposes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_primary_with_a_learner_shows_what_it_has_applied() {
    let cluster = Cluster::in_process(1, Tally::default).await.expect("it starts");
    let primary = cluster.handle(PRIMARY).expect("it runs");
    cluster.join(BACKUP).await.expect("it starts");
    primary.change(primary.members().now.change().learner(BACKUP, "")).await.expect("nothing else changes");
    let (client, count) = (primary.client(), |it: &Tally| it.inline.clone());
    let inline = client.read_stale(count).await.expect("it runs").value;
    let requests = async move {
        while inline.load(Ordering::Relaxed) < 10 {
            let (before, applied) =
                (inline.load(Ordering::Relaxed), primary.dump().await.expect("it runs").protocol.applied);
            client.request(()).await.expect("it needs nobody");
            assert!(inline.load(Ordering::Relaxed) == before || primary.status().protocol.applied > applied);
        }
    };
    tokio::spawn(CALLER.scope((), requests)).await.expect("all was shown");
}
