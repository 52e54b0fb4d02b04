//! Disks that remember every write, from which the committed log follows without the archive's help.

use async_trait::async_trait;
use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};
use vsr_actor::{Appended, LogStorage, MemoryStorage, Persisted, StorageError};
use vsr_core::{Entry, Restored, Write};
use vsr_disk::EngineSet;

/// Its clones are the same disk.
#[derive(Clone, Default)]
pub(super) struct Disk {
    storage: MemoryStorage,
    writes: Arc<Mutex<Vec<Write>>>,
}

impl Disk {
    /// Returns a separate disk with the same log. It lacks the records of actors.
    pub(super) fn copy(&self) -> Self {
        let mut copy = Self::default();
        for write in self.writes.lock().unwrap().iter() {
            copy.append(write.clone()).unwrap();
        }
        copy
    }

    /// Returns all entries that it has ever had, in the order of their writes.
    pub(super) fn entries(&self) -> Vec<Entry> {
        self.writes.lock().unwrap().iter().flat_map(|write| write.entries.clone()).collect()
    }
}

#[async_trait]
impl LogStorage for Disk {
    async fn open(&mut self, persisted: Persisted) -> Result<Restored, StorageError> {
        self.storage.open(persisted).await
    }

    fn append(&mut self, write: Write) -> Result<Appended, StorageError> {
        self.writes.lock().unwrap().push(write.clone());
        self.storage.append(write)
    }

    fn writes_at_once(&self) -> bool {
        true
    }

    fn engine_set(&self) -> Option<Arc<dyn EngineSet>> {
        self.storage.engine_set()
    }
}

/// All that a group has committed, from its first operation.
pub(crate) struct CommittedLog {
    pub(crate) entries: Vec<Entry>,
    /// The number of entries that were written to a disk, but never committed.
    pub(crate) dropped: usize,
}

impl CommittedLog {
    /// Follows the hashes back from a committed entry.
    pub(super) fn ending_with(last: Entry, disks: &[Disk]) -> Self {
        let written = disks.iter().flat_map(Disk::entries);
        let mut written: HashMap<_, _> = written.map(|entry| (entry.hash().0, entry)).collect();

        let mut entries = Vec::new();
        let mut hash = last.hash();
        while let Some(entry) = written.remove(&hash.0) {
            hash = entry.parent();
            entries.push(entry);
        }
        entries.reverse();

        assert_eq!(entries[0].first().0, 1, "some disk has had each committed entry");
        Self { entries, dropped: written.len() }
    }

    pub(crate) fn entry_with(&self, op: u64) -> Option<&Entry> {
        self.entries.get(self.entries.partition_point(|entry| entry.last().0 < op))
    }

    pub(crate) fn time_of(&self, op: u64) -> u64 {
        let entry = self.entry_with(op).unwrap();
        entry.timestamp((op - entry.first().0) as usize)
    }

    /// Returns each operation's entry, and its index in that.
    pub(crate) fn operations(&self) -> impl DoubleEndedIterator<Item = (&Entry, usize)> {
        self.entries.iter().flat_map(|entry| (0..entry.len()).map(move |index| (entry, index)))
    }

    /// Returns the last operation up to a replicated time, or 0.
    pub(crate) fn op_at(&self, time: u64) -> u64 {
        let last = self.operations().rfind(|(entry, index)| entry.timestamp(*index) <= time);
        last.map_or(0, |(entry, index)| entry.op(index).0)
    }

    /// Returns the version that is active after `op`.
    pub(crate) fn version_at(&self, op: u64) -> u32 {
        let earlier = self.entries.iter().filter(|entry| entry.last().0 <= op);
        earlier.rev().find_map(Entry::decides).map_or(0, |membership| membership.version)
    }

    /// Returns the first operation that has `text` among its bytes.
    pub(crate) fn first_mention(&self, text: &str) -> Option<u64> {
        let mentions = |(entry, index): &(&Entry, usize)| {
            String::from_utf8_lossy(&entry.operation(*index)).contains(text)
        };
        self.operations().find(mentions).map(|(entry, index)| entry.op(index).0)
    }
}
