//! Removes all files that a log has at some moment, so that none keeps what was deleted before.
//!
//! The next frame starts a new segment. Once two newer snapshots cover the earlier segments, those are removed without
//! the usual tail for lagging replicas. The replica still has that tail in memory.

mod steps;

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
