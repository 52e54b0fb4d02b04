//! Storages that stall for any length of time, as on a full disk (rule C18).

use crate::common::{Ask, Journal, add, read};
use std::time::Duration;
use tokio::{task::JoinSet, time::sleep};
use vsr_actor::{Handle, InProcessNetwork, ReplicaBuilder, ReplicaId};
use vsr_test_support::Disk;

/// Three replicas in one process, and their disks.
struct Group {
    replicas: Vec<Handle<Journal>>,
    disks: Vec<Disk>,
    _pumps: JoinSet<()>,
}

impl Group {
    async fn start() -> Self {
        let (network, ids, mut pumps) =
            (InProcessNetwork::default(), [0, 1, 2].map(ReplicaId), JoinSet::new());
        let (mut replicas, disks) =
            (Vec::new(), vec![Disk::default(), Disk::default(), Disk::default()]);
        for (id, disk) in ids.into_iter().zip(&disks) {
            let (transport, mut arrived) = network.connect(id, 1024);
            let builder = ReplicaBuilder::new(id, ids, Journal::default())
                .transport(transport)
                .storage(disk.clone());
            let replica = builder.start().await.expect("it is new");
            replicas.push(replica.clone());
            pumps.spawn(async move {
                while let Some(message) = arrived.recv().await {
                    replica.deliver(message);
                }
            });
        }
        Self { replicas, disks, _pumps: pumps }
    }

    fn primary(&self) -> usize {
        let leads = |it: &Handle<Journal>| it.status().protocol.is_primary;
        self.replicas.iter().position(leads).expect("a primary")
    }
}

#[tokio::test(start_paused = true)]
async fn reads_continue_while_all_disks_are_full() {
    let group = Group::start().await;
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
    let group = Group::start().await;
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
