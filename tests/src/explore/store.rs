//! The storage of an explored replica: its durable contents, and the pending writes that a crash may lose.

use std::{
    collections::VecDeque,
    hash::{Hash, Hasher},
    sync::Arc,
};
use vsr_core::{
    Entry, Hash as LogHash, LogState, OpNumber, Record, Restored, Snapshot, ViewNumber, Write,
    WriteId,
};

/// Writes are done in order, each whole or not at all.
#[derive(Clone, Debug, Default)]
pub(super) struct Store {
    record: Option<Record>,
    snapshot: Option<Arc<Snapshot>>,
    /// The state of the snapshot cannot be read.
    is_damaged: bool,
    entries: Vec<Entry>,
    commit: OpNumber,
    /// There is a record, and no log.
    lost: bool,
    pending: VecDeque<Write>,
}

impl Store {
    pub(super) fn submit(&mut self, write: Write) {
        assert!(write.trim_through.is_none(), "no search gets as far as trimming a log");
        self.pending.push_back(write);
    }

    pub(super) fn pending(&self) -> usize {
        self.pending.len()
    }

    /// The oldest pending write becomes durable.
    pub(super) fn complete_one(&mut self) -> Option<WriteId> {
        let write = self.pending.pop_front()?;
        if write.reset {
            (self.entries, self.commit, self.lost) = (Vec::new(), OpNumber(0), false);
        }
        if let Some(record) = write.record {
            self.record = Some(*record);
        }
        if write.snapshot.is_some() {
            self.snapshot = write.snapshot;
            self.is_damaged = false;
        }
        if let Some(above) = write.truncate_above {
            self.entries.retain(|entry| entry.last() <= above);
        }
        self.entries.extend(write.entries);
        self.commit = self.commit.max(write.commit);
        Some(write.id)
    }

    /// A crash that comes when so many of the pending writes are done, whether that was reported or not.
    pub(super) fn crash(&mut self, done: usize) {
        for _ in 0..done {
            self.complete_one();
        }
        self.pending.clear();
    }

    /// What is found of the log is none (rule F5).
    pub(super) fn lose_log(&mut self) {
        (self.entries, self.commit, self.lost) = (Vec::new(), OpNumber(0), true);
        self.snapshot = None;
        self.is_damaged = false;
    }

    /// Damages the state (rule F14). Returns `false` if there is none, or it is damaged already.
    pub(super) fn damage_state(&mut self) -> bool {
        self.snapshot.is_some() && !std::mem::replace(&mut self.is_damaged, true)
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    pub(super) fn is_removed(&self) -> bool {
        self.record.as_ref().is_some_and(Record::is_removed)
    }

    pub(super) fn is_lost(&self) -> bool {
        self.lost
    }

    pub(super) fn restored(&self) -> Restored {
        let log = if self.lost { LogState::Lost } else { LogState::default() };
        Restored {
            log,
            record: self.record.clone(),
            entries: self.entries.clone(),
            commit: self.commit,
            snapshot: self.snapshot.clone(),
        }
    }

    pub(super) fn view(&self) -> ViewNumber {
        self.record.as_ref().map_or(ViewNumber(0), |record| record.view)
    }

    pub(super) fn log_view(&self) -> ViewNumber {
        self.record.as_ref().map_or(ViewNumber(0), |record| record.log_view)
    }

    pub(super) fn commit(&self) -> OpNumber {
        self.commit
    }

    pub(super) fn op(&self) -> OpNumber {
        let snapshot = self.snapshot.as_ref().map_or(OpNumber(0), |snapshot| snapshot.op());
        self.entries.last().map_or(snapshot, Entry::last)
    }

    /// The durable hash at `op`, if an entry ends there.
    pub(super) fn hash_at(&self, op: OpNumber) -> Option<LogHash> {
        if op == OpNumber(0) {
            return Some(LogHash::default());
        }
        let snapshot = self.snapshot.as_ref().filter(|snapshot| snapshot.op() == op);
        let entry = self.entries.iter().find(|entry| entry.last() == op);
        entry.map(Entry::hash).or(snapshot.map(|snapshot| Snapshot::hash(snapshot)))
    }
}

/// Names of writes are left out, as in the fingerprint of the replica.
impl Hash for Store {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Self { record, snapshot, is_damaged, entries, commit, lost, pending } = self;
        (record, snapshot, is_damaged, entries, commit, lost).hash(hasher);
        for Write {
            id: _,
            record,
            snapshot,
            truncate_above,
            entries,
            trim_through,
            commit,
            reset,
        } in pending
        {
            (record, snapshot, truncate_above, entries, trim_through, commit, reset).hash(hasher);
        }
    }
}
