//! The steps by which the engine carries out an erasure.

use super::Erasure;
use crate::storage::file_log::engine::{Engine, Fault, Journal};
use std::sync::atomic::Ordering::SeqCst;
use vsr_core::OpNumber;

impl Engine {
    pub(in crate::storage::file_log) fn begin_erasure(&mut self) {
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
    pub(in crate::storage::file_log) fn trim_for_erasure(&self) -> Option<OpNumber> {
        let erasure = self.erasing.current?;
        let Journal::Open(tail) = &self.journal else { return None };

        let covered = self.snapshots.older();
        let is_covered =
            tail.older.iter().all(|(segment, op)| *segment > erasure.segment || *op <= covered);
        (is_covered && covered > erasure.snapshot && tail.segment.number > erasure.segment)
            .then_some(covered)
    }

    pub(in crate::storage::file_log) fn finish_erasure(&mut self) -> Result<(), Fault> {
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
