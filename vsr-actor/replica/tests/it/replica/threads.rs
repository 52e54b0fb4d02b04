//! Multi-threaded runtimes: what may move between workers, and what runs in parallel.

use serde::{Deserialize, Serialize};
use std::{
    cell::Cell,
    sync::{Arc, RwLock},
    time::{Duration, Instant},
};
use vsr_replica::{
    Client, Cluster, Commit, Config, FileLog, Handle, Node, ReplicaBuilder, ReplicaId, RequestId,
    Restart, StateMachine, Supervisor, Verdict, vsr_core::Body,
};

fn any<T>() -> T {
    unreachable!("only types are checked")
}

/// A state machine, its operations and its replies are `Send`, and need not be `Sync`: no future may keep a
/// reference to one.
#[expect(dead_code, reason = "it is a test that this compiles")]
fn futures_are_send<M: StateMachine>(
    client: &Client<M>,
    handle: &Handle<M>,
    cluster: Cluster<M>,
    node: &Node,
) -> impl Send {
    async move {
        let _ = client.request(any()).await;
        if let Ok(ticket) = client.submit(any()).await {
            let _ = ticket.await;
        }
        let _ = client.resolve(any::<RequestId>()).await;
        let _ = client.read_linearizable(|_| Cell::new(0)).await;
        let _ = client.read_leased(|_| Cell::new(0)).await;
        let _ = client.read_after(any(), |_| Cell::new(0)).await;
        let _ = client.read_stale(|_| Cell::new(0)).await;
        let _ = any::<ReplicaBuilder<M>>().start().await;
        let _ = (handle.dump().await, handle.change(any()).await, handle.hand_over(None).await);
        let _ = (handle.join().await, handle.shutdown().await);
        let _ = (node.stop(any()).await, node.shutdown().await);
        let _ = node.start::<M>(any(), any()).await;
        let _ = node.reopen::<M>(|stored| stored.builder(any())).await;
        let _ = any::<Supervisor>()
            .start("", any::<Restart>(), || any::<ReplicaBuilder<M>>().start())
            .await;
        let _ = any::<FileLog>().force::<M>(any()).await;
        let _ = Cluster::<M>::in_process(3, any).await;
        let _ = (
            cluster.primary().await,
            cluster.await_convergence().await,
            cluster.crash(any()).await,
        );
        let _ = (cluster.restart(any()).await, cluster.running(any()).await, cluster.add().await);
        let _ = (cluster.remove(any()).await, cluster.replace(any()).await);
        let _ = cluster.shutdown().await;
    }
}

/// Applies nothing while its lock is held. An operation takes as long as it says.
#[derive(Default, Serialize, Deserialize)]
struct Held(#[serde(skip)] Arc<RwLock<()>>);

impl StateMachine for Held {
    type Operation = Duration;
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, time: Duration) {
        drop(self.0.read());
        let began = Instant::now();
        while began.elapsed() < time {
            std::hint::spin_loop();
        }
    }
}

const PRIMARY: ReplicaId = ReplicaId(0);

/// The primary answers one more request while the backup cannot apply the last entry that `before` has led
/// to.
#[expect(clippy::await_holding_lock, reason = "it holds the backup's worker")]
async fn answers_while_the_backup_applies(before: impl AsyncFnOnce(&Cluster<Held>, &Client<Held>)) {
    let mut config = Config::default();
    config.heartbeat_timeout = Duration::from_secs(600);
    let cluster = Cluster::builder(2, Held::default)
        .config(config)
        .start()
        .await
        .expect("a valid configuration");
    // The backup hears of a commit with the next proposal only.
    let _rule = cluster.rule(|_, _, message| {
        if matches!(message.body, Body::Commit { .. }) { Verdict::Drop } else { Verdict::Deliver }
    });
    let [client, backup] =
        [PRIMARY, ReplicaId(1)].map(|id| cluster.handle(id).expect("it runs").client());
    before(&cluster, &client).await;
    let lock = backup.read_stale(|held| held.0.clone()).await.expect("it runs").value;
    let _held = lock.write().expect("nobody panics");
    assert_eq!(client.request(Duration::ZERO).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_primary_answers_while_a_backup_applies_the_batch_before() {
    answers_while_the_backup_applies(async |cluster, client| {
        // No session is opened before both are there, so they become one entry.
        cluster.isolate(PRIMARY).expect("it runs");
        let batch =
            [Duration::ZERO; 2].map(|time| client.try_submit(time).expect("the window has room"));
        cluster.heal();
        for ticket in batch {
            assert_eq!(ticket.await, Ok(()));
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_primary_answers_while_a_backup_applies_a_slow_operation() {
    answers_while_the_backup_applies(async |_, client| {
        // With the second one the backup applies the first, and finds it slow.
        for _ in 0..2 {
            assert_eq!(client.request(Duration::from_millis(1)).await, Ok(()));
        }
    })
    .await;
}
