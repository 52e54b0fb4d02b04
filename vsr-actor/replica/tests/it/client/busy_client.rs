//! Hundreds of tasks share a client on real threads.

use crate::common::{Journal, add, cluster_with, is_pending, read};
use std::{pin::pin, time::Duration};
use tokio::{
    sync::mpsc,
    task::{JoinSet, yield_now},
};
use vsr_replica::{Client, Config, ReplicaId};

const TASKS: u64 = 600;
const LONG: Duration = Duration::from_secs(120);

/// Adds pairs of items, of which the second is asked for while the first is under way. Tells the place that
/// each has got.
async fn add_pairs(client: Client<Journal>, task: u64, places: mpsc::Sender<(u64, u64)>) {
    for item in (task << 32..).step_by(2).take(20) {
        let mut first = pin!(async {
            let place = add(&client, item).await;
            // It is not ready when it is first polled.
            yield_now().await;
            place
        });
        assert!(is_pending(first.as_mut()).await);
        // Perhaps to another thread.
        yield_now().await;
        let second = add(&client, item + 1).await.expect("a majority runs");
        let first = first.await.expect("a majority runs");
        assert!(first < second, "{item} came after the next one");
        for told in [(item, first), (item + 1, second)] {
            places.send(told).await.expect("the test listens");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn each_request_is_executed_once_and_in_order_while_primaries_crash() {
    let mut config = Config::default();
    config.replicated.window = 2 * TASKS as u32;
    config.client.deadline = LONG;
    let cluster = cluster_with(3, config).await;
    let clients = [cluster.client(), cluster.client_at(ReplicaId(2)).expect("it is a member")];
    let (tell, mut told) = mpsc::channel(2000);
    let tasks: JoinSet<_> = (0..TASKS)
        .map(|task| add_pairs(clients[usize::from(task % 4 == 0)].clone(), task, tell.clone()))
        .collect();
    drop(tell);
    let mut places = Vec::new();
    while let Some(place) = told.recv().await {
        places.push(place);
        if places.len() % 9000 == 0 {
            let primary = cluster.primary().await.expect("there is one");
            cluster.crash(primary).await.expect("it runs");
            cluster.restart(primary).await.expect("it has its log");
        }
    }
    tasks.join_all().await;
    places.sort_by_key(|(_, place)| *place);
    assert!(read(&clients[0]).await.into_iter().zip(1..).eq(places));
}
