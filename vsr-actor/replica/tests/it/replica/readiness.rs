//! A replica reports that it is ready exactly when it can serve. `/readyz` relies on this.

use crate::common::{Journal, add, cluster_with};
use std::time::Duration;
use tokio::time::timeout;
use vsr_replica::{Config, Handle, Health, NotReady, ReplicaBuilder, ReplicaId, vsr_core::Unready};

/// Waits until the replica says this of itself.
async fn until(replica: &Handle<Journal>, unready: Option<Unready>) {
    let mut watch = replica.watch_status();
    let mut status = watch.latest();
    while status.protocol.unready != unready {
        let next = timeout(Duration::from_secs(10), watch.next()).await;
        status = next.unwrap_or_else(|_| panic!("{status:?}")).expect("it runs");
    }
}

/// Asks this replica alone, for a read and for a write.
async fn serves(replica: &Handle<Journal>) -> bool {
    let client = replica.client();
    let read = client.read_linearizable(|journal| journal.items().len()).await;
    let written = add(&client, 1).await;
    assert_eq!(read.is_ok(), written.is_ok());
    read.is_ok()
}

#[tokio::test(start_paused = true)]
async fn a_replica_is_ready_exactly_when_it_can_serve_requests() {
    let mut config = Config::default();
    config.client.deadline = Duration::from_secs(1);
    let cluster = cluster_with(3, config).await;
    let [first, second, third] = [0, 1, 2].map(ReplicaId);
    let handle = |id| cluster.handle(id).expect("it runs");
    for id in [first, second, third] {
        until(&handle(id), None).await;
        assert!(handle(id).status().is_ready() && serves(&handle(id)).await);
    }
    assert_eq!(cluster.primary().await.expect("there is one"), first);

    // A primary without backups, and one of them alone.
    cluster.partition(&[&[first], &[second], &[third]]);
    until(&handle(first), Some(Unready::Abdicated)).await;
    until(&handle(third), Some(Unready::PrimarySilent)).await;
    assert!(!serves(&handle(first)).await && !serves(&handle(third)).await);
    assert!(!handle(first).status().protocol.is_primary, "it has given up its view");
    cluster.heal();
    for id in [first, second, third] {
        until(&handle(id), None).await;
        assert!(serves(&handle(id)).await);
    }

    // One that comes back and has heard nobody yet.
    cluster.crash(third).await.expect("it runs");
    cluster.isolate(third).expect("it is there");
    cluster.restart(third).await.expect("its storage is whole");
    let again = handle(third);
    assert!(
        again.status().health.is_running() && !again.status().is_ready() && !serves(&again).await
    );
    cluster.heal();
    until(&again, None).await;
    assert!(serves(&again).await);

    again.shutdown().await.expect("nothing failed");
    assert!(matches!(again.status().readiness(), Err(NotReady::Stopped)));
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_forming_its_group_runs_and_is_not_ready() {
    let (id, members) = (ReplicaId(0), (0..3).map(ReplicaId));
    let replica =
        ReplicaBuilder::new(id, members, Journal::default()).start().await.expect("it is new");
    let status = replica.status();
    assert!(matches!(status.health, Health::Running));
    assert!(matches!(status.readiness(), Err(NotReady::Protocol(Unready::Forming))), "{status}");

    let alone = ReplicaBuilder::new(id, [id], Journal::default()).start().await.expect("it is new");
    until(&alone, None).await;
    assert!(serves(&alone).await, "a group of one has its quorum");
}
