//! The effects of a crash on writes that were not flushed.

use super::{Disk, Pending, StorageMode, StorageMutation, journal::FrameState, slots::Slot};
use crate::prng::Prng;
use std::mem;

/// What a crash does to the writes that were not flushed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// All writes are lost.
    Lost,
    /// All writes survive.
    Kept,
    /// The first write is truncated and has no end mark. The others are lost.
    Torn,
    /// The first write is corrupted but has its end mark. The others are lost.
    Mangled,
    /// The first write is lost, and the others survive.
    Reordered,
    /// The fate of each write is chosen at random.
    Drawn {
        /// The seed for the random choices.
        seed: u64,
        /// Whether the crash may cost durable data, by leaving a damaged frame that looks flushed, or by
        /// tearing the last good copy of the record.
        may_mangle: bool,
    },
}

/// The fates of the writes of one crash, one after the other.
#[derive(Debug)]
struct Luck {
    fate: Fate,
    prng: Prng,
    /// A frame before is not whole: no flush behind it has come back.
    unflushed: bool,
}

impl Luck {
    fn new(fate: Fate) -> Self {
        let seed = if let Fate::Drawn { seed, .. } = fate { seed } else { 0 };
        Self { fate, prng: Prng::new(seed), unflushed: false }
    }

    /// What will be found where the write at `index` of those not flushed should be.
    fn write(&mut self, index: usize) -> FrameState {
        match self.fate {
            Fate::Kept => FrameState::Whole,
            Fate::Torn if index == 0 => FrameState::Torn,
            Fate::Mangled if index == 0 => FrameState::Corrupt,
            Fate::Reordered if index > 0 => FrameState::Whole,
            Fate::Lost | Fate::Torn | Fate::Mangled | Fate::Reordered => FrameState::Missing,
            Fate::Drawn { may_mangle, .. } => match self.prng.below(16) {
                0..8 => FrameState::Whole,
                8..12 => FrameState::Missing,
                12 if may_mangle => FrameState::Corrupt,
                _ => FrameState::Torn,
            },
        }
    }

    /// Whether the crash may tear the only good copy of the record.
    fn may_tear_the_last(&self) -> bool {
        !matches!(self.fate, Fate::Drawn { may_mangle: false, .. })
    }

    /// Whether the engine came as far as the step behind a flush.
    fn goes_on(&mut self) -> bool {
        match self.fate {
            Fate::Kept => true,
            Fate::Lost | Fate::Torn | Fate::Mangled | Fate::Reordered => false,
            Fate::Drawn { .. } => self.prng.chance(700),
        }
    }
}

impl Disk {
    /// Simulates a crash that loses all unflushed writes.
    pub fn crash(&mut self) {
        self.crash_with(Fate::Lost);
    }

    /// Simulates a crash in which `fate` decides which unflushed writes survive, in whole or in part.
    pub fn crash_with(&mut self, fate: Fate) {
        for frame in self.journal.frames.iter_mut().filter(|frame| frame.forgotten) {
            (frame.state, frame.forgotten) = (FrameState::Missing, false);
        }
        self.end(fate);
    }

    /// The process ends, and the machine goes on: whatever a flush has failed for can still be read.
    pub(crate) fn end(&mut self, fate: Fate) {
        let mut luck = Luck::new(fate);
        self.open = false;
        if self.mode == StorageMode::ViewDurable {
            self.journal.frames.clear();
            self.snapshot_files.0.clear();
        }
        self.snapshot_files.0.retain(|file| file.flushed || luck.goes_on());
        let pending = mem::take(&mut self.pending);
        for (index, pending) in pending.into_iter().enumerate() {
            if !self.leave(index, pending, &mut luck) {
                break;
            }
        }
        self.look();
    }

    /// What is left of a write. False if the next one was not begun.
    fn leave(&mut self, index: usize, pending: Pending, luck: &mut Luck) -> bool {
        let record = pending.write.record.as_deref().cloned();
        let in_journal = self.mode == StorageMode::Durable && (!self.lost || pending.write.reset);
        if in_journal {
            let snapshot = pending.write.snapshot.is_some();
            // An unfinished file is not named by anything, and is deleted.
            if snapshot && !luck.goes_on() {
                return false;
            }
            let state = luck.write(index);
            // A new journal takes the place of the old one when its first frame is whole.
            if pending.write.reset && state != FrameState::Whole {
                return false;
            }
            self.word.log_excused |= state == FrameState::Corrupt;
            // A new journal is flushed for itself; else a flush is one of all that was written before.
            luck.unflushed = state != FrameState::Whole || luck.unflushed && !pending.write.reset;
            self.append(pending, state);
            if record.is_some() && (luck.unflushed || !luck.goes_on()) {
                return false;
            }
        } else {
            self.sequence += 1;
        }
        record.is_none_or(|record| {
            (0..self.copies()).all(|copy| {
                match luck.write(0) {
                    FrameState::Missing => return false,
                    FrameState::Torn | FrameState::Corrupt => {
                        self.tear_slot(copy, luck);
                        return false;
                    }
                    FrameState::Whole => {
                        self.slots.0[copy] =
                            Slot::Valid { sequence: self.sequence, record: record.clone() };
                    }
                }
                luck.goes_on()
            })
        })
    }

    /// A crash in the middle of a copy. That costs the record only if the other one had rotted, and nobody
    /// had noticed: two faults.
    fn tear_slot(&mut self, copy: usize, luck: &Luck) {
        let last = matches!(self.slots.0[1 - copy], Slot::Rotten);
        if last && !luck.may_tear_the_last() {
            return;
        }
        self.slots.0[copy] = Slot::Torn;
        self.word.record_excused |= last;
    }

    /// In how many places the record is kept.
    pub(super) fn copies(&self) -> usize {
        if self.mutations.contains(StorageMutation::OneSlotCopy) { 1 } else { 2 }
    }
}
