//! A simulated storage engine and disk, including what survives a crash.
//!
//! Each write is one frame of the journal. A snapshot is a file, which is flushed before the frame that
//! refers to it is written. A record is first written in its frame and, once that is flushed, to two slots in
//! turn. Data is durable only after a flush.
//!
//! `vsr-core` documents the contract: writes become durable atomically and in order. This module and [`Fate`]
//! define the disk faults, and [`Disk::check_word`] checks that the engine meets the contract despite them.

mod content;
mod crash;
mod faults;
mod journal;
mod mutation;
mod open;
mod slots;
mod snapshot_files;
mod word;

pub use crash::Fate;
pub use faults::{Failure, Rot};
pub use mutation::{StorageMutation, StorageMutations, Switches};
pub use open::Finding;

use content::Content;
use journal::{Frame, FrameState, Journal};
use slots::{Slot, Slots};
use snapshot_files::{File, SnapshotFiles};
use std::collections::VecDeque;
use vsr_core::{Entry, Hash, OpNumber, Record, ViewNumber, Write, WriteId};
use word::Word;

/// The data that a storage keeps on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StorageMode {
    /// The record, the log and snapshots are on disk.
    #[default]
    Durable,
    /// Only the record is on disk, and the log is in memory.
    ViewDurable,
}

/// A write that was accepted and not flushed.
#[derive(Clone, Debug)]
struct Pending {
    write: Write,
    /// The last frame that was flushed when it came.
    flushed: u64,
}

/// The storage of one replica.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    mode: StorageMode,
    mutations: StorageMutations,
    journal: Journal,
    slots: Slots,
    snapshot_files: SnapshotFiles,
    pending: VecDeque<Pending>,
    /// The number of the last write that was flushed.
    sequence: u64,
    /// What the engine knows while it runs; what it would find while it does not.
    content: Content,
    /// Whether the engine runs.
    open: bool,
    /// Everything but the record is gone, until a new log is installed.
    lost: bool,
    /// Not even the record can be read.
    unreadable: bool,
    /// There is no room for another write.
    pub(crate) full: bool,
    /// Whether the state of a snapshot lies in records beside it, whose damage leaves the log intact (rule F14).
    pub(crate) has_records: bool,
    are_records_damaged: bool,
    word: Word,
}

impl Disk {
    /// Creates an empty storage.
    #[must_use]
    pub fn new(mode: StorageMode, mutations: StorageMutations) -> Self {
        Self { mode, mutations, ..Self::default() }
    }

    /// An empty one in the place of this one.
    pub(crate) fn wipe(&mut self) {
        *self = Self { has_records: self.has_records, ..Self::new(self.mode, self.mutations) };
    }

    /// Whether an engine runs on it.
    pub(crate) fn is_open(&self) -> bool {
        self.open
    }

    /// Accepts a write, without making it durable.
    pub fn submit(&mut self, write: Write) {
        self.pending.push_back(Pending { write, flushed: self.sequence });
        if self.says_too_early() {
            self.word.give(self.sequence + self.pending.len() as u64, None);
        }
    }

    /// Whether it says that a write is done when it has it, as a careless engine does.
    pub(crate) fn says_too_early(&self) -> bool {
        self.mutations.contains(StorageMutation::IgnoreFlush)
    }

    /// Returns the number of writes that are not durable yet.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Returns the oldest write that is not durable yet.
    #[must_use]
    pub fn first_pending(&self) -> Option<WriteId> {
        self.pending.front().map(|pending| pending.write.id)
    }

    /// Returns the newest write that is not durable yet.
    #[must_use]
    pub fn last_pending(&self) -> Option<WriteId> {
        self.pending.back().map(|pending| pending.write.id)
    }

    /// Whether a write waits to become durable.
    pub(crate) fn is_pending(&self, id: WriteId) -> bool {
        self.pending
            .front()
            .is_some_and(|p| p.write.id.boot == id.boot && p.write.id.sequence <= id.sequence)
    }

    /// Makes the oldest pending write durable.
    pub fn complete_one(&mut self) -> Option<WriteId> {
        let pending = self.pending.pop_front()?;
        let id = pending.write.id;
        self.flush(pending, FrameState::Whole);
        Some(id)
    }

    /// Makes all writes up to `id` durable, and returns whether there were any. An id from an earlier boot
    /// has no effect.
    pub fn complete(&mut self, id: WriteId) -> bool {
        let any = self.is_pending(id);
        while self.is_pending(id) {
            self.complete_one();
        }
        any
    }

    /// Snapshot, frame, slots, in this order.
    fn flush(&mut self, pending: Pending, state: FrameState) {
        let record = pending.write.record.as_deref().cloned();
        self.snapshot_files.0.iter_mut().for_each(|file| file.flushed = true);
        if self.lost && !pending.write.reset {
            // There is no journal to write to, and nothing to write to it: a replica without a log has only
            // promises.
            self.sequence += 1;
            self.content.record.clone_from(&record);
        } else {
            self.append(pending, state);
        }
        if let Some(record) = record {
            let copies = self.copies();
            self.slots.0[..copies].fill(Slot::Valid { sequence: self.sequence, record });
        }
        self.journal.trim(self.content.first());
        self.snapshot_files.keep(self.content.snapshot_op);
        self.word.give(self.sequence, Some(&self.content));
    }

    /// Adds a frame, and before it the snapshot that it names.
    fn append(&mut self, pending: Pending, state: FrameState) {
        let Pending { mut write, flushed } = pending;
        if write.reset {
            self.journal = Journal::default();
            self.content = Content { record: self.content.record.take(), ..Content::default() };
            self.lost = false;
            self.are_records_damaged = false;
        }
        if let Some(snapshot) = write.snapshot.take() {
            let flushed = !self.mutations.contains(StorageMutation::SnapshotPointerFirst);
            self.content.snapshot = Some(snapshot.clone());
            self.are_records_damaged &= state != FrameState::Whole;
            self.snapshot_files.put(File { snapshot, whole: true, flushed });
        }
        self.sequence += 1;
        let snapshot_op =
            self.content.snapshot.as_ref().map_or(OpNumber(0), |snapshot| snapshot.op());
        let frame =
            Frame { sequence: self.sequence, flushed, snapshot_op, write, state, forgotten: false };
        self.content.apply(&frame);
        self.journal.frames.push_back(frame);
    }

    /// Returns the durable record.
    #[must_use]
    pub fn record(&self) -> Option<&Record> {
        self.content.record.as_ref()
    }

    /// Returns whether the log is lost, according to the engine or to the record (rule F13). The replica
    /// cannot vote until it has recovered the group's log.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.lost
            || self.record().is_some_and(|record| record.formed && record.start_op > self.op())
    }

    /// Whether the replica would start with its log, but without a state.
    pub(crate) fn lacks_state(&self) -> bool {
        self.are_records_damaged && !self.is_lost()
    }

    /// Returns the operation before the first durable entry.
    pub(crate) fn log_start(&self) -> OpNumber {
        self.entries().next().map_or(self.snapshot_op(), |entry| OpNumber(entry.first().0 - 1))
    }

    /// Returns whether every crash loses the log.
    #[must_use]
    pub fn forgets(&self) -> bool {
        self.mode == StorageMode::ViewDurable
    }

    /// Returns whether even the record is unreadable.
    #[must_use]
    pub fn is_unreadable(&self) -> bool {
        self.unreadable
    }

    /// Returns whether the durable record belongs to a formed group.
    #[must_use]
    pub fn is_formed(&self) -> bool {
        self.record().is_some_and(|record| record.formed)
    }

    /// Returns the durable view, which is 0 initially.
    #[must_use]
    pub fn view(&self) -> ViewNumber {
        self.record().map_or(ViewNumber(0), |record| record.view)
    }

    /// Returns the durable log view, or 0 if the log is lost.
    #[must_use]
    pub fn log_view(&self) -> ViewNumber {
        self.record().filter(|_| !self.is_lost()).map_or(ViewNumber(0), |record| record.log_view)
    }

    /// Returns the durable commit-number.
    #[must_use]
    pub fn commit(&self) -> OpNumber {
        self.content.commit
    }

    /// Returns the op-number of the durable snapshot.
    #[must_use]
    pub fn snapshot_op(&self) -> OpNumber {
        self.content.snapshot_op
    }

    /// Returns the last durable op-number.
    #[must_use]
    pub fn op(&self) -> OpNumber {
        self.content.op()
    }

    /// Returns the durable hash at `op`, if an entry or the snapshot ends there.
    #[must_use]
    pub fn hash_at(&self, op: OpNumber) -> Option<Hash> {
        self.content.hash_at(op)
    }

    /// Returns the durable entries.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &Entry> {
        self.content.entries.iter()
    }
}
