//! Storages that stall for any length of time, as on a full disk (rule C18).

use crate::common::{Ask, Journal, add, read};
use std::time::Duration;
use tokio::time::sleep;
use vsr_replica::{Handle, ReplicaBuilder, ReplicaId};
use vsr_test_support::{Disk, ReplicaNetwork};

/// Three replicas in one process, and their disks.
struct ReplicasWithDisks {
    replicas: Vec<Handle<Journal>>,
    disks: Vec<Disk>,
    _network: ReplicaNetwork,
}

impl ReplicasWithDisks {
    async fn start() -> Self {
        let mut network = ReplicaNetwork::default();
        let ids = [0, 1, 2].map(ReplicaId);
        let disks = vec![Disk::default(), Disk::default(), Disk::default()];

        let mut replicas = Vec::new();
        for (id, disk) in ids.into_iter().zip(&disks) {
            let builder = ReplicaBuilder::new(id, ids, Journal::default()).storage(disk.clone());
            replicas.push(network.start(id, builder).await);
        }
        Self { replicas, disks, _network: network }
    }

    fn primary(&self) -> usize {
        let leads = |replica: &Handle<Journal>| replica.status().protocol.is_primary;
        self.replicas.iter().position(leads).expect("a primary")
    }
}

#[tokio::test(start_paused = true)]
async fn reads_continue_while_all_disks_are_full() {
    let group = ReplicasWithDisks::start().await;
    let writer = group.replicas[0].client().with_deadline(Duration::from_secs(1000));
    assert_eq!(add(&writer, 1).await, Ok(1));
    let primary = group.primary();
    group.disks.iter().for_each(Disk::fill);
    let late = writer.submit(Ask::Add(2)).await.expect("the window has room");
    for _ in 0..4 {
        sleep(Duration::from_secs(30)).await;
        for replica in &group.replicas {
            let seen = replica.client().read_linearizable(|journal| journal.items().to_vec()).await;
            assert_eq!(seen, Ok(vec![1]));
        }
    }
    assert_eq!(group.primary(), primary, "nobody could do better");
    group.disks.iter().for_each(Disk::make_room);
    assert_eq!(late.await, Ok(vec![2]));
    assert_eq!(read(&writer).await, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_primary_whose_disk_alone_is_full_is_replaced() {
    let group = ReplicasWithDisks::start().await;
    let writer = group.replicas[0].client().with_deadline(Duration::from_secs(30));
    assert_eq!(add(&writer, 1).await, Ok(1));
    let full = group.primary();
    group.disks[full].fill();
    let other = group.replicas[(full + 1) % 3].client().with_deadline(Duration::from_secs(30));
    for item in 2..10 {
        assert_eq!(add(&other, item).await, Ok(item));
        sleep(Duration::from_secs(1)).await;
    }
    assert_ne!(group.primary(), full);
    group.disks[full].make_room();
    assert_eq!(add(&writer, 10).await, Ok(10));
}
