//! Frees replaced snapshots on a background thread, because their state and replies may be large.

use super::job::Job;
use std::sync::Arc;
use vsr_core::Snapshot;

/// The snapshots that are in use, or were until recently.
#[derive(Default)]
pub(crate) struct Replaced(Vec<Arc<Snapshot>>);

impl Replaced {
    /// Keeps a reference to a snapshot, so that the protocol or the storage never drops the last one.
    pub(crate) fn watch(&mut self, snapshot: &Arc<Snapshot>) {
        if !self.0.iter().any(|known| Arc::ptr_eq(known, snapshot)) {
            self.0.push(snapshot.clone());
        }
    }

    /// Frees the snapshots that are no longer in use.
    pub(crate) fn free(&mut self) {
        let unused: Vec<_> =
            self.0.extract_if(.., |snapshot| Arc::strong_count(snapshot) == 1).collect();
        if !unused.is_empty() {
            drop(Job::start(move || drop(unused)));
        }
    }
}
