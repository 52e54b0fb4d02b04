//! A session is evicted while its requests are in flight.

use crate::common::{Ask, Journal, add, cluster_with, read};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::Instant;
use vsr_actor::{Cluster, Config, Record, ReplicaId, Verdict, observe::Event, vsr_core::Body};

const BACKUP: ReplicaId = ReplicaId(2);

fn with_sessions(count: u32) -> Config {
    let mut config = Config::default();
    config.replicated.sessions_max = count;
    config
}

/// Submits three items at a backup, and evicts their session before they reach the primary, which drops them.
/// Returns how long their replies took.
async fn evict_while_forwarding(cluster: &Cluster<Journal>) -> Duration {
    assert_ne!(cluster.primary().await.expect("a primary"), BACKUP);
    let client = cluster.client_at(BACKUP).expect("it exists");
    assert_eq!(add(&client, 1).await, Ok(1));

    let _slow_forwarding = cluster.rule(|_, _, message| match message.body {
        Body::Request(_) => Verdict::Delay(Duration::from_millis(2)),
        _ => Verdict::Deliver,
    });
    let began = Instant::now();
    let tickets = [2, 3, 4].map(|item| client.try_submit(Ask::Add(item)).expect("there is room"));
    for _ in 0..2 {
        assert_eq!(read(&cluster.client()).await, [1], "the items are still on their way");
    }

    for (ticket, count) in tickets.into_iter().zip(2..) {
        assert_eq!(ticket.await, Ok(vec![count]));
    }
    let waited = began.elapsed();

    assert_eq!(read(&client).await, [1, 2, 3, 4]);
    waited
}

#[tokio::test(start_paused = true)]
async fn a_backup_reports_an_eviction_without_waiting_for_a_retry() {
    let config = with_sessions(2);
    let cluster = cluster_with(3, config.clone()).await;

    let waited = evict_while_forwarding(&cluster).await;
    assert!(waited < config.client.retry_min / 2, "the replies took {waited:?}");
}

#[tokio::test(start_paused = true)]
async fn observers_learn_of_each_request_that_an_eviction_ends() {
    let failures = Arc::new(Mutex::new(Vec::new()));
    let recorded = failures.clone();
    let observer = move |record: &Record<'_>| {
        if let Event::RequestFailed { request, reason, .. } = record.event {
            recorded.lock().unwrap().push((request.0, *reason));
        }
    };
    let builder = Cluster::builder(3, Journal::default).config(with_sessions(2)).seed(7);
    let cluster = builder.observer(observer).start().await.expect("the configuration is valid");

    evict_while_forwarding(&cluster).await;
    assert_eq!(*failures.lock().unwrap(), [(2, "Evicted"), (3, "Evicted"), (4, "Evicted")]);
}

/// The protocol reports the eviction before it hands over the operations that precede it in their entry.
#[tokio::test(start_paused = true)]
async fn a_request_in_one_entry_with_its_eviction_is_executed_once() {
    for replicas in [1, 3] {
        let cluster = cluster_with(replicas, with_sessions(1)).await;
        let client = cluster.client();
        assert_eq!(add(&client, 1).await, Ok(1));

        let newcomer = cluster.client();
        let before_eviction = client.try_submit(Ask::Add(2)).expect("there is room");
        let after_eviction = newcomer.try_submit(Ask::Add(3)).expect("there is room");

        assert_eq!(before_eviction.await, Ok(vec![2]));
        assert_eq!(after_eviction.await, Ok(vec![3]));
        assert_eq!(read(&newcomer).await, [1, 2, 3]);
    }
}
