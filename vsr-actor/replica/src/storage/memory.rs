//! A storage that survives a restart of the replica's task, but not of the process.

use super::{Appended, LogStorage, Persisted};
use crate::StorageError;
use parking_lot::{Mutex, MutexGuard};
use std::{collections::VecDeque, fmt, sync::Arc};
use vsr_core::{Entry, LogState, OpNumber, Record, Restored, Snapshot, Write};
use vsr_disk::{EngineSet, MemoryEngineSet};

/// A [`LogStorage`] that keeps everything in memory. Clones share their contents: give one to the replica,
/// and keep another to restart the replica after a crash.
///
/// A replica that starts on an empty `MemoryStorage` is a new incarnation. Its former group does not accept
/// it until it is added again.
///
/// ```
/// use vsr_replica::{ReplicaBuilder, MemoryStorage, ReplicaId, prelude::*};
///
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let (id, kept) = (ReplicaId(0), MemoryStorage::default());
/// let start = || ReplicaBuilder::new(id, [id], Counter::default()).storage(kept.clone()).start();
/// let first = start().await?;
/// assert_eq!(first.client().request(5).await?, 5);
/// first.shutdown().await?;
/// let second = start().await?;
/// assert_eq!(second.client().request(7).await?, 12);
/// second.shutdown().await?;
/// kept.lose_log(); // keeps the record, so other replicas could restore the log
/// kept.wipe(); // removes everything
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
pub struct MemoryStorage(Arc<Mutex<Stored>>);

// Programs may rely on these traits, which a lock of `parking_lot` lacks.
impl std::panic::UnwindSafe for MemoryStorage {}
impl std::panic::RefUnwindSafe for MemoryStorage {}

#[derive(Default)]
struct Stored {
    record: Option<Record>,
    snapshot: Option<Arc<Snapshot>>,
    entries: VecDeque<Entry>,
    commit: OpNumber,
    log: LogState,
    engine_set: Arc<MemoryEngineSet>,
}

impl Stored {
    /// Applies the parts of a write that precede its entries.
    fn replace(
        &mut self,
        reset: bool,
        record: Option<Box<Record>>,
        snapshot: Option<Arc<Snapshot>>,
        truncate_above: Option<OpNumber>,
    ) {
        if reset {
            *self = Self {
                record: self.record.take(),
                engine_set: self.engine_set.clone(),
                ..Self::default()
            };
        }
        if let Some(record) = record {
            self.record = Some(*record);
        }
        if let Some(snapshot) = snapshot {
            self.snapshot = Some(snapshot);
        }
        if let Some(above) = truncate_above {
            while self.entries.back().is_some_and(|entry| entry.last() > above) {
                self.entries.pop_back();
            }
        }
    }

    fn trim(&mut self, through: OpNumber) {
        let count = self.entries.partition_point(|entry| entry.last() <= through);
        self.entries.drain(..count);
    }
}

impl MemoryStorage {
    /// Removes all contents. The replica that uses this storage must be stopped.
    pub fn wipe(&self) {
        *self.stored() = Stored::default();
    }

    /// Removes the log and the snapshot, but keeps the record. At its next start the replica recovers its log
    /// from the other replicas. The replica must be stopped.
    pub fn lose_log(&self) {
        let mut stored = self.stored();
        *stored = Stored { record: stored.record.take(), log: LogState::Lost, ..Stored::default() };
    }

    fn stored(&self) -> MutexGuard<'_, Stored> {
        // Every step of a write leaves the contents consistent, so they are valid after a panic.
        self.0.lock()
    }
}

#[async_trait::async_trait]
impl LogStorage for MemoryStorage {
    async fn open(&mut self, _persisted: Persisted) -> Result<Restored, StorageError> {
        let stored = self.stored();
        Ok(Restored {
            record: stored.record.clone(),
            snapshot: stored.snapshot.clone(),
            entries: stored.entries.iter().cloned().collect(),
            commit: stored.commit,
            log: stored.log,
        })
    }

    fn append(&mut self, write: Write) -> Result<Appended, StorageError> {
        let mut stored = self.stored();
        let Write {
            reset, record, snapshot, truncate_above, entries, trim_through, commit, ..
        } = write;
        if reset || record.is_some() || snapshot.is_some() || truncate_above.is_some() {
            stored.replace(reset, record, snapshot, truncate_above);
        }
        for entry in entries {
            stored.entries.push_back(entry);
        }
        if let Some(through) = trim_through {
            stored.trim(through);
        }
        stored.commit = stored.commit.max(commit);
        Ok(Appended::Done)
    }

    fn writes_at_once(&self) -> bool {
        true
    }

    fn engine_set(&self) -> Option<Arc<dyn EngineSet>> {
        Some(self.stored().engine_set.clone())
    }
}

impl fmt::Debug for MemoryStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stored = self.stored();
        f.debug_struct("MemoryStorage")
            .field("record", &stored.record)
            .field("snapshot", &stored.snapshot.as_ref().map(|snapshot| snapshot.op()))
            .field("entries", &stored.entries.len())
            .field("commit", &stored.commit)
            .finish()
    }
}
