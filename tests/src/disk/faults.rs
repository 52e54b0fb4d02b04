//! Disk faults: flipped bits, failed flushes and a full disk.

use super::{
    Disk, StorageMode, StorageMutation,
    journal::FrameState,
    slots::{Slot, Unreadable},
};
use std::{fmt, mem};
use vsr_core::{Entry, Write};

/// A fatal storage error, which ends the replica's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// A flush failed. The state of the data is unknown, and a second flush would not reveal it (rule F6).
    FlushFailed,
    /// The disk is full. Nothing is lost, and the replica can restart once there is space.
    DiskFull,
    /// Both copies of the record are damaged, so the replica's promises are unknown (rule F7).
    Unreadable,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::FlushFailed => "a flush of the storage failed: restart the replica, which will then check its storage",
            Self::DiskFull => "the disk is full: free some space and restart the replica; no data is lost",
            Self::Unreadable => {
                "both copies of the record are damaged, so this replica's promises are unknown: restore its storage, or replace it with a replica that has a new id"
            }
        })
    }
}

impl std::error::Error for Failure {}

/// The part of a storage that is corrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rot {
    /// A frame of the journal. Only a frame that a later frame confirms may be zeroed. Any other frame keeps
    /// its end mark, because the engine cannot detect a disk that loses its whole last write.
    Frame {
        /// The position of the frame in the journal.
        index: usize,
        /// Whether the frame reads as zeros.
        zeroed: bool,
    },
    /// Copy 0 or copy 1 of the record.
    Slot(usize),
    /// The current snapshot, or only its records if the disk keeps those apart.
    Snapshot,
}

impl Disk {
    /// Corrupts flushed data, which is detected when the storage is next opened. Returns `false` if the
    /// target does not exist.
    pub fn rot(&mut self, rot: Rot) -> bool {
        match rot {
            Rot::Frame { index, zeroed } => {
                if index >= self.frames() {
                    return false;
                }
                let zeroed = zeroed && self.journal.is_witnessed(index);
                self.journal.frames[index].state =
                    if zeroed { FrameState::Missing } else { FrameState::Corrupt };
                self.word.log_excused = true;
            }
            Rot::Slot(copy) => {
                if matches!(self.slots.0[copy], Slot::Blank) {
                    return false;
                }
                self.slots.0[copy] = Slot::Rotten;
                self.word.record_excused |= self.slots.newest() == Err(Unreadable);
            }
            Rot::Snapshot if self.has_records => {
                if self.snapshot_op().0 == 0 {
                    return false;
                }
                self.are_records_damaged = true;
            }
            Rot::Snapshot => {
                let Some(file) = self.snapshot_files.0.last_mut() else { return false };
                file.whole = false;
                self.word.log_excused = true;
            }
        }
        if !self.open {
            self.look();
        }
        true
    }

    /// Returns the number of frames in the journal.
    #[must_use]
    pub fn frames(&self) -> usize {
        self.journal.frames.len()
    }

    /// Returns whether the given copy of the record is readable.
    #[must_use]
    pub fn has_copy(&self, copy: usize) -> bool {
        matches!(self.slots.0[copy], Slot::Valid { .. })
    }

    /// Returns the position of the frame that contains `operation`.
    #[must_use]
    pub fn frame_of(&self, operation: &str) -> Option<usize> {
        let holds =
            |entry: &Entry| (0..entry.len()).any(|index| entry.operation(index) == operation);
        self.journal.frames.iter().position(|frame| frame.write.entries.iter().any(holds))
    }

    /// Returns whether the log or the record is lost, or will be found lost at the next start. The routine
    /// loss of the log in VIEW-DURABLE mode does not count.
    #[must_use]
    pub fn is_doomed(&self) -> bool {
        let log = self.mode == StorageMode::Durable && self.journal_is_bad();
        self.lost || log || self.slots.newest().is_err()
    }

    /// Whether the engine repeats a flush that failed, and believes the second answer.
    pub(crate) fn retries_failed_flush(&self) -> bool {
        self.mutations.contains(StorageMutation::RetryFailedFlush)
    }

    /// A flush failed, and the process ends. The kernel shows what it could not write, and will not try
    /// again.
    pub(crate) fn fail_flush(&mut self) {
        for pending in mem::take(&mut self.pending) {
            // A new journal takes the place of the old one when its first frame is flushed; without one there
            // are only records.
            if pending.write.reset || self.lost || self.mode == StorageMode::ViewDurable {
                return;
            }
            self.append(pending, FrameState::Whole);
            self.journal.frames.back_mut().expect("one was added").forgotten = true;
        }
    }

    /// The flush failed and was repeated: the kernel has forgotten what it could not write, and says that all
    /// is well (rule F6).
    pub(crate) fn forget_pending(&mut self) {
        for pending in mem::take(&mut self.pending) {
            self.flush(pending, FrameState::Missing);
        }
    }

    /// Whether a write is durable when it is accepted: it is held in memory, and nothing before it waits.
    pub(crate) fn is_instant(&self, write: &Write) -> bool {
        self.mode == StorageMode::ViewDurable && self.pending.is_empty() && write.record.is_none()
    }
}
