//! The committed entries that a replica keeps until its archive has them, and how far that archive reaches.
#![cfg_attr(not(feature = "archive"), allow(dead_code, reason = "only the writer reads a tail"))]

use crate::{free_aside, util::bugs::Bug};
use parking_lot::Mutex;
use std::{
    collections::VecDeque,
    mem,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};
use vsr_core::{Entry, Hash, Replica};

/// The age of an operation is known to about this precision.
const ARRIVAL_INTERVAL: Duration = Duration::from_secs(1);

/// Bounds the memory for those ages during an outage of days.
const ARRIVALS_MAX: usize = 1 << 16;

/// Connects a replica's task, the writer of its archive, and its effects.
///
/// It never delays the replica: beyond its limit it drops the oldest entries, which leaves a gap in the archive.
#[derive(Debug)]
pub struct Tail {
    kept: Mutex<Kept>,
    bytes_max: u64,
    holds_effects: bool,
    /// The last operation to which the archive can be restored.
    restorable: watch::Sender<u64>,
    /// The last operation that an effect waits for.
    awaited: AtomicU64,
    /// Tells the writer not to wait for its next round.
    pub(crate) urgency: Notify,
}

// `Handle` contains this, and programs may rely on these traits, which a lock of `parking_lot` lacks.
impl std::panic::UnwindSafe for Tail {}
impl std::panic::RefUnwindSafe for Tail {}

/// One chain of entries.
#[derive(Debug, Default)]
struct Kept {
    entries: VecDeque<Entry>,
    extent: Extent,
    /// The hash at `extent.start`.
    start_hash: Hash,
    bytes: u64,
    /// Some of the operations that are not restorable yet, and when they were committed here.
    arrivals: VecDeque<(u64, Instant)>,
}

/// What a tail holds at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Extent {
    /// The operation before the first entry.
    pub(crate) start: u64,
    /// The last committed operation.
    pub(crate) end: u64,
    /// The size of all entries that have passed through.
    pub(crate) total_bytes: u64,
    pub(crate) is_primary: bool,
}

/// How a point of some log relates to this replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    /// It precedes the tail, so it cannot be compared.
    Earlier,
    Same,
    Different,
    /// This replica has not committed that far.
    Later,
}

/// Returns about the memory of an entry, which is more than its encoding takes.
fn size(entry: &Entry) -> u64 {
    (192 + entry.bytes() + 80 * entry.len()) as u64
}

impl Tail {
    pub(crate) fn new(bytes_max: u64, holds_effects: bool) -> Self {
        Self {
            kept: Mutex::default(),
            bytes_max,
            holds_effects,
            restorable: watch::Sender::new(0),
            awaited: AtomicU64::new(0),
            urgency: Notify::new(),
        }
    }

    /// Returns whether effects must wait for the archive.
    pub fn holds_effects(&self) -> bool {
        self.holds_effects
    }

    /// Returns the last operation to which the archive can be restored, or 0.
    pub fn restorable(&self) -> u64 {
        *self.restorable.borrow()
    }

    /// Makes the writer hurry until the archive has `op`.
    pub fn hurry_through(&self, op: u64) {
        if self.awaited.fetch_max(op, Relaxed) < op {
            self.urgency.notify_one();
        }
    }

    /// Waits until the archive can be restored to `op`.
    pub async fn archived(&self, op: u64) {
        self.hurry_through(op);
        _ = self.restorable.subscribe().wait_for(|restorable| *restorable >= op).await;
    }

    /// Adds what was committed since the last turn.
    pub(crate) fn collect(&self, core: &Replica) {
        let kept = &mut *self.kept.lock();

        let (log_start, hash) = core.log_start();
        if kept.extent.end < log_start.0 {
            kept.restart(log_start.0, hash);
        }

        let entries = core.log_after(vsr_core::OpNumber(kept.extent.end));
        let is_wanted = |is_committed| is_committed || Bug::ArchiveUncommitted.is_planted();
        for (entry, _) in entries.take_while(|(_, is_committed)| is_wanted(*is_committed)) {
            kept.push(entry.clone());
        }
        while kept.bytes > self.bytes_max {
            kept.pop();
        }

        let was_primary = mem::replace(&mut kept.extent.is_primary, core.is_primary());
        if core.is_primary() && !was_primary {
            self.urgency.notify_one();
        }
    }

    pub(crate) fn extent(&self) -> Extent {
        self.kept.lock().extent
    }

    /// Returns the last operation that an effect has waited for.
    pub(crate) fn awaited(&self) -> u64 {
        self.awaited.load(Relaxed)
    }

    pub(crate) fn compare(&self, op: u64, hash: Hash) -> Relation {
        let kept = self.kept.lock();
        if op < kept.extent.start {
            return Relation::Earlier;
        }
        if op > kept.extent.end {
            return Relation::Later;
        }

        let own = if op == kept.extent.start {
            (op, kept.start_hash)
        } else {
            let entry = &kept.entries[kept.index_after(op - 1)];
            (entry.last().0, entry.hash())
        };
        if own == (op, hash) { Relation::Same } else { Relation::Different }
    }

    /// Returns the entries after `after` that end by `through`, until they have reached `bytes_max`.
    pub(crate) fn entries(&self, after: u64, through: u64, bytes_max: u64) -> Vec<Entry> {
        let kept = self.kept.lock();
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let has_room = bytes < bytes_max;
            bytes += size(entry);
            has_room && entry.last().0 <= through
        };
        kept.entries.range(kept.index_after(after)..).take_while(fits).cloned().collect()
    }

    /// Drops the entries that end by `op`.
    pub(crate) fn release(&self, op: u64) {
        // Declared first, so that the entries are freed after the lock is released.
        let mut released = Vec::new();
        let mut kept = self.kept.lock();
        for _ in 0..kept.index_after(op) {
            released.push(kept.pop());
        }
    }

    pub(crate) fn set_restorable(&self, op: u64) {
        self.restorable.send_if_modified(|restorable| mem::replace(restorable, op) != op);

        // The last of these stays, as the age of the operations between it and the next.
        let kept = &mut *self.kept.lock();
        let passed = kept.arrivals.partition_point(|(first, _)| *first <= op + 1);
        let obsolete = if op >= kept.extent.end { passed } else { passed.saturating_sub(1) };
        kept.arrivals.drain(..obsolete);
    }

    /// Returns the age of the oldest operation that cannot be restored.
    pub(crate) fn lag(&self) -> Duration {
        let oldest = self.kept.lock().arrivals.front().copied();
        oldest.map_or(Duration::ZERO, |(_, arrived)| arrived.elapsed())
    }
}

impl Kept {
    /// Continues behind a snapshot.
    fn restart(&mut self, start: u64, hash: Hash) {
        self.note_arrival();
        free_aside(mem::take(&mut self.entries));
        self.bytes = 0;
        self.extent.start = start;
        self.extent.end = start;
        self.start_hash = hash;
    }

    fn push(&mut self, entry: Entry) {
        self.note_arrival();
        self.extent.end = entry.last().0;
        self.extent.total_bytes += size(&entry);
        self.bytes += size(&entry);
        self.entries.push_back(entry);
    }

    fn pop(&mut self) -> Entry {
        let entry = self.entries.pop_front().expect("only entries that are kept are dropped");
        self.bytes -= size(&entry);
        self.extent.start = entry.last().0;
        self.start_hash = entry.hash();
        entry
    }

    /// Notes the time at which the operation behind the end is committed.
    fn note_arrival(&mut self) {
        let now = Instant::now();
        let is_due = self.arrivals.back().is_none_or(|(_, last)| now - *last >= ARRIVAL_INTERVAL);
        if is_due && self.arrivals.len() < ARRIVALS_MAX {
            self.arrivals.push_back((self.extent.end + 1, now));
        }
    }

    /// Returns the index of the first entry that ends after `op`.
    fn index_after(&self, op: u64) -> usize {
        self.entries.partition_point(|entry| entry.last().0 <= op)
    }
}
