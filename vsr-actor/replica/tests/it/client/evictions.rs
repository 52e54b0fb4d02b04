//! A session is evicted while its requests wait at a backup.

use crate::common::{Ask, Journal, add, cluster_with, read};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{sync::mpsc, time::sleep};
use vsr_replica::{Cluster, Config, Record, ReplicaId, Verdict, observe::Event, vsr_core::Body};

const PRIMARY: ReplicaId = ReplicaId(0);
const BACKUP: ReplicaId = ReplicaId(1);
const NEXT_BACKUP: ReplicaId = ReplicaId(2);

fn two_sessions() -> Config {
    let mut config = Config::default();
    config.replicated.sessions_max = 2;
    config
}

/// Evicts all sessions, before any item but the first has reached the primary.
async fn evict(cluster: &Cluster<Journal>) {
    assert_eq!(cluster.primary().await.expect("a primary"), PRIMARY);
    for _ in 0..2 {
        assert_eq!(read(&cluster.client()).await, [1]);
    }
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
    let builder = Cluster::builder(3, Journal::default).config(two_sessions()).seed(7);
    let cluster = builder.observer(observer).start().await.expect("the configuration is valid");
    let client = cluster.client_at(BACKUP).expect("it exists");
    assert_eq!(add(&client, 1).await, Ok(1));

    let _slow_forwarding = cluster.rule(|_, _, message| match message.body {
        Body::Request(_) => Verdict::Delay(Duration::from_millis(2)),
        _ => Verdict::Deliver,
    });
    let tickets = [2, 3, 4].map(|item| client.try_submit(Ask::Add(item)).expect("there is room"));
    evict(&cluster).await;

    for (ticket, count) in tickets.into_iter().zip(2..) {
        assert_eq!(ticket.await, Ok(vec![count]));
    }
    assert_eq!(*failures.lock().unwrap(), [(2, "Evicted"), (3, "Evicted"), (4, "Evicted")]);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_was_resent_to_the_same_backup_survives_an_eviction() {
    let cluster = cluster_with(3, two_sessions()).await;
    let client = cluster.handle(BACKUP).expect("it runs").client();
    assert_eq!(add(&client, 1).await, Ok(1));

    let (forwarded, mut forwards) = mpsc::unbounded_channel();
    let lost_forwarding = cluster.rule(move |_, _, message| match message.body {
        Body::Request(_) => {
            forwarded.send(()).expect("the test listens");
            Verdict::Drop
        }
        _ => Verdict::Deliver,
    });
    let ticket = client.try_submit(Ask::Add(2)).expect("there is room");
    for _ in 0..2 {
        forwards.recv().await;
    }

    evict(&cluster).await;
    drop(lost_forwarding);
    assert_eq!(ticket.await, Ok(vec![2]));
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_the_client_has_left_does_not_end_its_session() {
    let cluster = cluster_with(3, two_sessions()).await;
    let client = cluster.client_at(BACKUP).expect("it exists");
    assert_eq!(add(&client, 1).await, Ok(1));

    // The client's first backup cannot forward, and learns of the eviction before the next one.
    let (forwarded, mut forwards) = mpsc::unbounded_channel();
    let _links = cluster.rule(move |from, to, message| match message.body {
        Body::Request(_) if from == BACKUP => Verdict::Drop,
        Body::Request(_) => {
            forwarded.send(()).expect("the test listens");
            Verdict::Delay(Duration::from_millis(8))
        }
        _ if to == NEXT_BACKUP => Verdict::Delay(Duration::from_millis(1)),
        _ => Verdict::Deliver,
    });
    let _at_both = client.try_submit(Ask::Add(2)).expect("there is room");
    forwards.recv().await;
    let at_the_next = client.try_submit(Ask::Add(3)).expect("there is room");
    forwards.recv().await;

    // A later call reveals the eviction, at the one backup that can vouch for the request before it.
    evict(&cluster).await;
    sleep(Duration::from_millis(30)).await;
    let later = client.try_submit(Ask::Add(4)).expect("there is room");

    assert_eq!(at_the_next.await, Ok(vec![2]));
    assert_eq!(later.await, Ok(vec![3]));
}
