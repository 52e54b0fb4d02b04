//! A replica says at its start when its storage leaves the memory of actors unbounded.

use crate::{Machine, common::Directory};
use std::{path::PathBuf, sync::mpsc};
use vsr_actor::{
    Appended, FileLog, LogStorage, MemoryStorage, Persisted, ReplicaBuilder, ReplicaId,
    StorageError,
    actors::ActorSystem,
    observe::Record,
    vsr_core::{Restored, Write},
};

/// A custom storage, which has no place for records.
struct Wrapper(FileLog);

#[async_trait::async_trait]
impl LogStorage for Wrapper {
    async fn open(&mut self, persisted: Persisted) -> Result<Restored, StorageError> {
        self.0.open(persisted).await
    }

    fn append(&mut self, write: Write) -> Result<Appended, StorageError> {
        self.0.append(write)
    }

    fn types_file(&self) -> Option<PathBuf> {
        self.0.types_file()
    }
}

async fn warns_of_memory(storage: impl LogStorage) -> bool {
    let id = ReplicaId(0);
    let (sender, events) = mpsc::channel();
    let replica = ReplicaBuilder::new(id, [id], Machine::default())
        .storage(storage)
        .observer(move |record: &Record| _ = sender.send(format!("{:?}", record.event)))
        .start()
        .await
        .unwrap();

    ActorSystem::new(replica.client()).stats().await.unwrap();
    replica.shutdown().await.unwrap();
    events.try_iter().any(|event| event.contains("all actors stay in memory"))
}

#[tokio::test]
async fn only_a_durable_storage_without_records_warns_of_memory() {
    let directory = Directory::new();

    assert!(warns_of_memory(Wrapper(FileLog::new(directory.0.join("custom")))).await);
    assert!(!warns_of_memory(FileLog::new(directory.0.join("usual"))).await);
    assert!(!warns_of_memory(MemoryStorage::default()).await);
}
