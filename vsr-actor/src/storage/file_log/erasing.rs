//! Removes all files that a log has at some moment, so that none keeps what was deleted before.
//!
//! The next frame starts a new segment. Once two newer snapshots cover the earlier segments, those are removed without
//! the usual tail for lagging replicas. The replica still has that tail in memory.

use super::engine::{Engine, Fault, Journal};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::SeqCst},
};
use vsr_core::OpNumber;

/// Counts the erasures, for the replica's task and the log's writer.
#[derive(Debug, Default)]
pub(super) struct Erasures {
    requested: AtomicU64,
    finished: AtomicU64,
}

impl Erasures {
    pub(super) fn request(&self) {
        self.requested.fetch_add(1, SeqCst);
    }

    pub(super) fn are_pending(&self) -> bool {
        self.finished.load(SeqCst) < self.requested.load(SeqCst)
    }
}

#[derive(Debug, Default)]
pub(super) struct Erasing {
    pub(super) counts: Arc<Erasures>,
    current: Option<Erasure>,
}

/// The newest files that must go.
#[derive(Clone, Copy, Debug)]
struct Erasure {
    number: u64,
    segment: u64,
    snapshot: OpNumber,
}

impl Erasing {
    pub(super) fn includes(&self, segment: u64) -> bool {
        self.current.is_some_and(|erasure| segment <= erasure.segment)
    }
}

impl Engine {
    pub(super) fn begin_erasure(&mut self) {
        let Journal::Open(tail) = &self.journal else { return };
        // A segment that has no frame yet cannot be left behind.
        if self.erasing.current.is_some() || !self.erasing.counts.are_pending() || self.begins {
            return;
        }

        let number = self.erasing.counts.requested.load(SeqCst);
        self.erasing.current =
            Some(Erasure { number, segment: tail.segment.number, snapshot: self.now.snapshot.op });
        self.next_bytes = self.next_bytes.min(tail.segment.bytes);
    }

    /// Returns how far to trim the log, once the snapshots allow the erasure to end.
    pub(super) fn trim_for_erasure(&self) -> Option<OpNumber> {
        let erasure = self.erasing.current?;
        let Journal::Open(tail) = &self.journal else { return None };

        let covered = self.snapshots.older();
        let is_covered = tail.older.iter().all(|(segment, op)| *segment > erasure.segment || *op <= covered);
        (is_covered && covered > erasure.snapshot && tail.segment.number > erasure.segment).then_some(covered)
    }

    pub(super) fn finish_erasure(&mut self) -> Result<(), Fault> {
        if self.trim_for_erasure().is_none_or(|op| op > self.now.trim) {
            return Ok(());
        }
        self.remove_unused_segments()?;

        if let Some(erasure) = self.erasing.current.take() {
            self.erasing.counts.finished.store(erasure.number, SeqCst);
        }
        Ok(())
    }
}
