//! A replica whose committed log differs from its group's is detected, and reports it (P13).

use crate::common::{Journal, add, read};
use std::time::Duration;
use tokio::time::timeout;
use vsr_replica::{
    Appended, Handle, Health, LogStorage, MemoryStorage, Persisted, ReplicaBuilder, ReplicaError,
    ReplicaId, StorageError,
    vsr_core::{OpNumber, Restored, StopReason, Write},
};
use vsr_test_support::ReplicaNetwork;

/// A storage into which somebody may have copied the log of another group: its record stays its own.
struct Disk {
    own: MemoryStorage,
    foreign: Option<MemoryStorage>,
}

#[async_trait::async_trait]
impl LogStorage for Disk {
    async fn open(&mut self, persisted: Persisted) -> Result<Restored, StorageError> {
        let own = self.own.open(persisted.clone()).await?;
        match &mut self.foreign {
            None => Ok(own),
            Some(foreign) => Ok(Restored { record: own.record, ..foreign.open(persisted).await? }),
        }
    }

    fn append(&mut self, write: Write) -> Result<Appended, StorageError> {
        self.own.append(write)
    }
}

/// What another group has committed: a session, and one operation.
async fn foreign_log() -> MemoryStorage {
    let (id, kept) = (ReplicaId(0), MemoryStorage::default());
    let builder = ReplicaBuilder::new(id, [id], Journal::default()).storage(kept.clone());
    let replica = builder.start().await.expect("it is new");
    assert_eq!(add(&replica.client(), 99).await, Ok(1));
    replica.shutdown().await.expect("nothing failed");
    kept
}

async fn start(network: &mut ReplicaNetwork, id: ReplicaId, storage: Disk) -> Handle<Journal> {
    let builder = ReplicaBuilder::new(id, [0, 1, 2].map(ReplicaId), Journal::default());
    network.start(id, builder.storage(storage)).await
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_log_was_changed_stops_and_the_others_continue() {
    let mut network = ReplicaNetwork::default();
    let kept = [(); 3].map(|()| MemoryStorage::default());
    let ids = [0, 1, 2].map(ReplicaId);
    let own = |id: ReplicaId| Disk { own: kept[id.0 as usize].clone(), foreign: None };
    let mut replicas = Vec::new();
    for id in ids {
        replicas.push(start(&mut network, id, own(id)).await);
    }
    let client = replicas[1].client();
    for item in 1..=3 {
        assert_eq!(add(&client, item).await, Ok(item));
    }
    replicas.pop().expect("three").shutdown().await.expect("nothing failed");
    let foreign = Some(foreign_log().await);
    let changed = start(&mut network, ids[2], Disk { foreign, ..own(ids[2]) }).await;
    // What it hears does not follow its log, and its primary knows that it had more: it asks for the group's,
    // and compares.
    assert_eq!(add(&client, 4).await, Ok(4));
    let ended = timeout(Duration::from_secs(60), changed.join()).await.expect("it stops");
    let Err(ReplicaError::Fenced(StopReason::Divergence { op })) = ended else {
        panic!("{:?}", changed.status())
    };
    assert_eq!(op, OpNumber(2), "the end of what is committed there");
    let Health::Failed(error) = changed.status().health else { panic!("{:?}", changed.status()) };
    let text = error.to_string();
    assert!(text.contains("this replica's storage was changed"), "{error}");
    assert_eq!(add(&client, 5).await, Ok(5));
    assert_eq!(read(&client).await, [1, 2, 3, 4, 5]);
}
