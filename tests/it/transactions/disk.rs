//! The storage of one replica. It copies the committed log for the judge, fills up, and fails to read callees.

use crate::stage::Stage;
use std::{cell::Cell, collections::VecDeque, fmt, io, path::Path, sync::Arc};
use vsr_actor::{Appended, LogStorage, MemoryStorage, Persisted, StorageError};
use vsr_core::{Entry, Restored, Write};
use vsr_disk::{Bytes, Change, Engine, EngineError, EngineSet, Expired, Scan, Space};

const VOLUME_BYTES: u64 = 1 << 40;

/// Only an engine with a directory is measured. Nothing is written there.
const DIRECTORY: &str = "simulated";

thread_local! {
    static HAS_FAULTS: Cell<bool> = const { Cell::new(false) };
}

/// Lets the reads in `code` fail or be slow. This spends all such faults on callees.
pub(crate) fn with_faults<T>(code: impl FnOnce() -> T) -> T {
    struct Reset(bool);

    impl Drop for Reset {
        fn drop(&mut self) {
            HAS_FAULTS.set(self.0);
        }
    }

    let _reset = Reset(HAS_FAULTS.replace(true));
    code()
}

pub(crate) struct Disk {
    kept: MemoryStorage,
    stage: Arc<Stage>,
    uncommitted: VecDeque<Entry>,
}

impl Disk {
    pub(crate) fn new(kept: MemoryStorage, stage: Arc<Stage>) -> Self {
        Self { kept, stage, uncommitted: VecDeque::new() }
    }

    fn copy_committed(&mut self, write: &Write) {
        if write.reset {
            self.uncommitted.clear();
        }
        if let Some(above) = write.truncate_above {
            while self.uncommitted.back().is_some_and(|entry| entry.last() > above) {
                self.uncommitted.pop_back();
                self.stage.count("result lost in a failover");
            }
        }
        self.uncommitted.extend(write.entries.iter().cloned());

        let count = self.uncommitted.partition_point(|entry| entry.last() <= write.commit);
        let committed = self.uncommitted.drain(..count);
        self.stage.notes().log.extend(committed.map(|entry| (entry.first().0, entry)));
    }
}

#[async_trait::async_trait]
impl LogStorage for Disk {
    async fn open(&mut self, persisted: Persisted) -> Result<Restored, StorageError> {
        let restored = self.kept.open(persisted).await?;
        self.uncommitted = restored.entries.iter().cloned().collect();
        if restored.snapshot.is_some() {
            self.stage.count("restart from a checkpoint");
        }
        Ok(restored)
    }

    fn append(&mut self, write: Write) -> Result<Appended, StorageError> {
        self.copy_committed(&write);
        self.kept.append(write)
    }

    fn engine_set(&self) -> Option<Arc<dyn EngineSet>> {
        Some(Arc::new(Volume { inner: self.kept.engine_set()?, stage: self.stage.clone() }))
    }
}

struct Volume {
    inner: Arc<dyn EngineSet>,
    stage: Arc<Stage>,
}

impl Volume {
    fn wrap(&self, inner: Arc<dyn Engine>) -> Arc<dyn Engine> {
        Arc::new(FaultyEngine { inner, stage: self.stage.clone() })
    }
}

impl EngineSet for Volume {
    fn create(&self, name: u64, cache_bytes: u64) -> Result<Arc<dyn Engine>, EngineError> {
        Ok(self.wrap(self.inner.create(name, cache_bytes)?))
    }

    fn open(&self, name: u64, cache_bytes: u64) -> Result<Arc<dyn Engine>, EngineError> {
        Ok(self.wrap(self.inner.open(name, cache_bytes)?))
    }

    fn remove_others(&self, kept: &[u64]) {
        self.inner.remove_others(kept);
    }

    fn space(&self) -> io::Result<Space> {
        let mut notes = self.stage.notes();
        let is_full = notes.is_disk_full;
        notes.full_measurements =
            notes.full_measurements.map(|count| if is_full { count + 1 } else { 0 });

        let free = if is_full { 1 << 20 } else { VOLUME_BYTES };
        Ok(Space { engines: 0, files: 0, free, volume: VOLUME_BYTES })
    }

    fn mark_damaged(&self, name: u64) {
        self.inner.mark_damaged(name);
    }

    fn is_damaged(&self, name: u64) -> bool {
        self.inner.is_damaged(name)
    }

    fn directory(&self) -> Option<&Path> {
        Some(Path::new(DIRECTORY))
    }
}

impl fmt::Debug for Volume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

struct FaultyEngine {
    inner: Arc<dyn Engine>,
    stage: Arc<Stage>,
}

impl FaultyEngine {
    fn disturb_read(&self) -> Result<(), EngineError> {
        let stage = &self.stage;
        if std::mem::take(&mut stage.notes().is_next_read_slow) {
            stage.count("slow read of a callee");
            stage.block_for(3 * stage.timeout);
        }

        let Some(left) = stage.notes().failing_reads.checked_sub(1) else { return Ok(()) };
        stage.notes().failing_reads = left;
        stage.count("failed read of a callee");
        Err(EngineError::Io { directory: DIRECTORY.into(), source: io::Error::other("simulated") })
    }
}

impl Engine for FaultyEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        if HAS_FAULTS.get() {
            self.disturb_read()?;
        }
        self.inner.get(key)
    }

    fn scan(&self, from: &[u8], end: Option<&[u8]>) -> Scan {
        self.inner.scan(from, end)
    }

    fn commit(&self, changes: &mut dyn Iterator<Item = Change>) -> Result<(), EngineError> {
        self.inner.commit(changes)
    }

    fn compact(&self, expired: &Expired) -> Result<bool, EngineError> {
        self.inner.compact(expired)
    }
}
