//! Tasks that share a client are served fairly.

use crate::common::{add, cluster_with};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{runtime::Builder, sync::Barrier, task::JoinSet};
use vsr_replica::Config;

/// More tasks than a worker's queue holds: the others wait in the runtime's global queue.
const TASKS: usize = 1024;
const REQUESTS: u64 = 60;

/// When the first one is through, none is far behind.
#[test]
fn a_thousand_tasks_on_one_worker_get_on_alike() {
    // By default, tokio chooses this interval by measuring time. This is the longest that it chooses.
    let runtime = Builder::new_multi_thread()
        .worker_threads(1)
        .global_queue_interval(127)
        .enable_time()
        .build();
    runtime.expect("a thread starts").block_on(race());
}

async fn race() {
    // The replica waits for callers for a part of the heartbeat interval, which a busy machine must not use up.
    let mut config = Config::default();
    (config.heartbeat_interval, config.heartbeat_timeout) =
        (Duration::from_secs(100), Duration::from_secs(500));
    let cluster = cluster_with(3, config).await;
    let client = cluster.client();
    let answered: Arc<Vec<AtomicU64>> = Arc::new((0..TASKS).map(|_| AtomicU64::new(0)).collect());
    // Nobody begins before all are there: they are spawned from another thread.
    let all_there = Arc::new(Barrier::new(TASKS));
    let mut tasks = JoinSet::new();
    for task in 0..TASKS {
        let (client, answered, all_there) = (client.clone(), answered.clone(), all_there.clone());
        tasks.spawn(async move {
            all_there.wait().await;
            for _ in 0..REQUESTS {
                add(&client, task as u64).await.expect("the group is healthy");
                answered[task].fetch_add(1, Ordering::Relaxed);
            }
            answered.iter().map(|answered| answered.load(Ordering::Relaxed)).min()
        });
    }
    let slowest = tasks.join_next().await.expect("there are tasks").expect("it does not panic");
    assert!(slowest > Some(REQUESTS / 10), "one has {REQUESTS} replies, another one {slowest:?}");
    tasks.shutdown().await;
    cluster.shutdown().await.expect("nothing went wrong");
}
