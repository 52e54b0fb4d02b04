//! An observer that records the times of a replica's snapshot events.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use vsr_actor::{
    Observer, Record, ReplicaId,
    observe::{Definition, Event},
};

/// The events of the latest snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seen {
    /// The number of snapshots that were started.
    pub(super) begun: u64,
    /// The last one that was stored, and behind which the log was trimmed.
    pub(super) kept: u64,
    /// The time to write and fsync the last one, and its size.
    pub(super) taken: Option<(Duration, u64)>,
    /// When the first chunk arrived, and when the whole snapshot was stored, with its size.
    pub(super) first_piece: Option<Instant>,
    pub(super) whole: Option<(Instant, u64)>,
    /// How long the state machine took to restore it.
    pub(super) restored: Option<Duration>,
}

/// Observes one replica.
#[derive(Clone)]
pub(super) struct Watch {
    of: ReplicaId,
    seen: Arc<Mutex<Seen>>,
}

impl Watch {
    pub(super) fn new(of: ReplicaId) -> Self {
        Self { of, seen: Arc::default() }
    }

    pub(super) fn seen(&self) -> MutexGuard<'_, Seen> {
        // Every update is a single assignment, so a panic leaves no partial state.
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Observer for Watch {
    fn observe(&self, record: &Record<'_>) {
        if record.common.node_id != self.of {
            return;
        }
        let mut seen = self.seen();
        match record.event {
            Event::SnapshotBegun { .. } => seen.begun += 1,
            Event::Trimmed { .. } => seen.kept = seen.begun,
            Event::SnapshotTaken { bytes, duration: Some(duration), .. } => {
                seen.taken = Some((*duration, *bytes));
            }
            Event::PieceReceived { held, bytes, .. } => {
                let now = Instant::now();
                seen.first_piece.get_or_insert(now);
                if held == bytes {
                    seen.whole = Some((now, *bytes));
                }
            }
            Event::CallbackSlow { callback: "restore", duration, .. } => {
                seen.restored = Some(*duration)
            }
            _ => {}
        }
    }

    fn wants(&self, definition: &'static Definition) -> bool {
        [
            "vsr.snapshot.begun",
            "vsr.snapshot.log_trimmed",
            "vsr.snapshot.taken",
            "vsr.state_transfer.snapshot_received",
            "vsr.callback.slow",
        ]
        .contains(&definition.name)
    }
}
