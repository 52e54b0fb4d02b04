//! A client that is the only one runs the replicas that its request wakes, and need not wait for them.

use crate::common::{Ask, Journal, add, cluster, is_pending};
use std::{
    pin::pin,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};
use tokio::task::JoinSet;
use vsr_actor::{
    Client, Cluster, Commit, Config, Health, Record, ReplicaError, ReplicaId, RequestError, StateMachine,
    observe::Event,
};

/// So many requests have to come one by one before a client is taken to be alone.
const ONE_BY_ONE: u64 = 4;

async fn alone() -> (Cluster<Journal>, Client<Journal>) {
    let cluster = cluster(3).await;
    let client = cluster.client();
    for item in 1..=ONE_BY_ONE {
        assert_eq!(add(&client, item).await, Ok(item));
    }
    (cluster, client)
}

/// Whether somebody has to wait for the reply. It comes in any case.
async fn waits(client: &Client<Journal>) -> bool {
    let mut request = pin!(add(client, 0));
    let waits = is_pending(request.as_mut()).await;
    if waits {
        assert!(request.await.is_ok());
    }
    waits
}

#[tokio::test(start_paused = true)]
async fn a_client_that_is_alone_has_its_reply_without_waiting() {
    let (cluster, client) = alone().await;
    assert!(!waits(&client).await && !waits(&client).await);
    let other = cluster.client();
    assert!(waits(&other).await, "the replicas do not know it yet");
    assert!(!waits(&client).await, "and the first one has not heard of it");
    assert!(waits(&client).await);
    for _ in 0..ONE_BY_ONE {
        waits(&client).await;
    }
    assert!(!waits(&client).await, "alone again");
    cluster.shutdown().await.expect("all are well");
}

/// Callers that took turns at being alone would each keep the worker for a hundred requests.
#[tokio::test(start_paused = true)]
async fn a_caller_is_not_alone_while_another_one_waits_for_the_worker() {
    let (_cluster, client) = alone().await;
    let other = loop {
        let mut request = Box::pin(add(&client, 0));
        if is_pending(request.as_mut()).await {
            break request;
        }
    };
    assert_eq!(answered_at_once(&client).await, 0);
    drop(other);
    assert!(answered_at_once(&client).await > 0);
}

/// With hundreds of groups each would wait for a hundred requests of every other one.
#[tokio::test(start_paused = true)]
async fn lone_clients_of_several_groups_take_short_turns() {
    let (order, mut tasks) = (Arc::new(Mutex::new(Vec::new())), JoinSet::new());
    for (number, (cluster, client)) in [alone().await, alone().await].into_iter().enumerate() {
        let order = order.clone();
        tasks.spawn(async move {
            for _ in 0..400 {
                add(&client, 0).await.expect("all are well");
                order.lock().expect("nobody panics").push(number);
            }
            drop(cluster);
        });
    }
    tasks.join_all().await;
    let order = order.lock().expect("nobody has panicked");
    assert_eq!(order[..600].chunk_by(usize::eq).map(<[_]>::len).max(), Some(32));
}

/// Of ten requests.
async fn answered_at_once(client: &Client<Journal>) -> usize {
    let mut count = 0;
    for _ in 0..10 {
        count += usize::from(!waits(client).await);
    }
    count
}

#[tokio::test(start_paused = true)]
async fn code_of_replicas_does_not_run_in_the_span_of_a_caller() {
    let (_cluster, client) = alone().await;
    let _subscriber = tracing::subscriber::set_default(tracing_subscriber::registry());
    let entered = tracing::info_span!("caller").entered();
    assert!(waits(&client).await);
    drop(entered);
    assert!(!waits(&client).await);
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_the_state_machine_is_not_the_callers() {
    let (cluster, client) = alone().await;
    let primary = cluster.primary().await.expect("all are well");
    let Err(error) = client.request(Ask::Panic).await else { panic!("nobody could apply it") };
    assert!(matches!(error, RequestError::ReplicaFailed { .. }), "{error}");
    let health = cluster.handle(primary).expect("it was started").status().health;
    assert!(matches!(health, Health::Failed(ReplicaError::Poisoned { .. })), "{health:?}");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_the_client_has_left_before_its_next_turn_can_be_paused() {
    const ONLY: ReplicaId = ReplicaId(0);
    let cluster = cluster(1).await;
    let (client, handle) = (cluster.client(), cluster.handle(ONLY).expect("it runs"));
    for item in 1..=ONE_BY_ONE {
        assert_eq!(add(&client, item).await, Ok(item));
    }
    // More orders than one turn takes.
    for _ in 0..40 {
        assert!(is_pending(pin!(handle.dump())).await);
    }
    assert!(!waits(&client).await);
    cluster.pause(ONLY).expect("it runs");
    let ticket = client.try_submit(Ask::Panic).expect("the window has room");
    assert!(tokio::time::timeout(Duration::from_secs(1), ticket).await.is_err());
    assert!(matches!(handle.status().health, Health::Running));
}

/// Keeps its replica busy for as long as an operation says.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Busy;

impl StateMachine for Busy {
    type Operation = Duration;
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, time: Duration) {
        let began = Instant::now();
        while began.elapsed() < time {
            std::hint::spin_loop();
        }
    }
}

/// Longer than a client may wait for a replica on its own thread.
const LONG: Duration = Duration::from_millis(1);

async fn waits_for_busy_ones() -> bool {
    let cluster = Cluster::builder(3, Busy::default).start().await.expect("in memory nothing is in the way");
    let client = cluster.client();
    for _ in 0..ONE_BY_ONE {
        assert!(client.request(LONG).await.is_ok());
    }
    is_pending(pin!(client.request(LONG))).await
}

/// Quick callbacks are timed by a coarse clock.
#[tokio::test]
async fn one_slow_operation_after_many_quick_ones_is_reported() {
    let (tell, told) = std::sync::mpsc::channel();
    let observer = move |record: &Record<'_>| {
        if let Event::CallbackSlow { callback: "handle_commit", duration, .. } = record.event {
            tell.send(*duration).expect("the test listens");
        }
    };
    let cluster = Cluster::builder(1, Busy::default).observer(observer).start().await.expect("it starts");
    let (client, slow) = (cluster.client(), Config::default().slow_callback + LONG);
    for time in [Duration::ZERO; 200].into_iter().chain([slow, Duration::ZERO]) {
        client.request(time).await.expect("all is well");
    }
    assert!(told.try_iter().any(|duration| duration >= slow));
}

#[tokio::test]
async fn a_client_does_not_run_replicas_that_take_long() {
    assert!(waits_for_busy_ones().await);
}

#[tokio::test(start_paused = true)]
async fn a_slow_machine_makes_no_other_run_of_a_test() {
    assert!(!waits_for_busy_ones().await);
    let mut failovers = Vec::new();
    for time in [Duration::ZERO, Config::default().heartbeat_interval * 3 / 2] {
        let cluster = Cluster::builder(3, Busy::default)
            .seed(1)
            .start()
            .await
            .expect("in memory nothing is in the way");
        cluster.client().request(time).await.expect("all are well");
        cluster.await_convergence().await.expect("all are well");
        let primary = cluster.primary().await.expect("all are well");
        cluster.crash(primary).await.expect("it runs");
        let crashed = tokio::time::Instant::now();
        cluster.primary().await.expect("the others take over");
        failovers.push(crashed.elapsed());
    }
    assert_eq!(failovers[0], failovers[1]);
}
