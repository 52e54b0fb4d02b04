//! The in-memory log: a hash chain of entries without gaps, from `base` to `op`.

use crate::{
    entry::Entry,
    heads::Head,
    id::{Hash, OpNumber},
    suffix::Suffix,
};
use alloc::collections::VecDeque;
use core::hash::{self, Hasher};

/// A point of the log: between two entries, or at one of its ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Point {
    pub(crate) op: OpNumber,
    pub(crate) hash: Hash,
    /// Time of the operation at `op`.
    pub(crate) timestamp: u64,
}

impl Point {
    pub(crate) fn end_of(entry: &Entry) -> Self {
        Self { op: entry.last(), hash: entry.hash(), timestamp: entry.last_timestamp() }
    }
}

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Log {
    base: Point,
    /// The end of the last entry, or `base`. It is cached because each turn reads it many times.
    end: Point,
    entries: VecDeque<Entry>,
    bytes: u64,
    discarded: PendingDrop,
}

/// Entries that were removed from the log but not freed yet. Freeing a million at once would block the
/// primary for longer than a heartbeat timeout.
#[derive(Clone, Debug, Default)]
struct PendingDrop(VecDeque<Entry>);

/// These entries do not affect the replica's behaviour.
impl hash::Hash for PendingDrop {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// The number of removed entries that are freed per turn.
const FREED_PER_TURN: usize = 4096;
/// Up to this many trimmed entries are freed immediately.
const FEW: usize = 64;
/// Acknowledgements and commits nearly always refer to one of this many latest entries.
const RECENT: usize = 4;

/// The approximate memory of an entry without its operations, with the overhead of its allocations.
pub(crate) const ENTRY_BYTES: u64 = 192;

/// Estimates the memory of `entries` entries that hold `ops` operations of `bytes` bytes in all.
#[inline]
pub(crate) fn memory_of(entries: u64, ops: u64, bytes: u64) -> u64 {
    entries * ENTRY_BYTES + ops * size_of::<Head>() as u64 + bytes
}

impl Log {
    pub(crate) fn starting_at(base: Point) -> Self {
        Self {
            base,
            end: base,
            entries: VecDeque::new(),
            bytes: 0,
            discarded: PendingDrop::default(),
        }
    }

    /// Empties the log and restarts it at `base`.
    pub(crate) fn restart(&mut self, base: Point) {
        let Self { entries, mut discarded, .. } = core::mem::take(self);
        discarded.0.extend(entries);
        *self = Self { discarded, ..Self::starting_at(base) };
    }

    /// Frees some of the removed entries. Called once per turn.
    pub(crate) fn free_some(&mut self) {
        let PendingDrop(entries) = &mut self.discarded;
        if entries.is_empty() {
            return;
        }
        entries.drain(..entries.len().min(FREED_PER_TURN));
        if entries.is_empty() {
            *entries = VecDeque::new();
        }
    }

    /// Returns the entries above `base`, without checking that they follow it.
    #[cfg(feature = "inject")]
    pub(crate) fn rebased(mut self, base: Point) -> Self {
        self.trim_through(base.op);
        self.base = base;
        self.find_end();
        self
    }

    /// Bytes of all operations held.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Estimates the memory of the entries.
    #[inline]
    pub(crate) fn memory(&self) -> u64 {
        memory_of(self.entries.len() as u64, self.end.op.0 - self.base.op.0, self.bytes)
    }

    /// The op before the first entry.
    pub(crate) fn base(&self) -> OpNumber {
        self.base.op
    }

    /// Where the log ends.
    pub(crate) fn end(&self) -> Point {
        self.end
    }

    /// The paper's op-number.
    pub(crate) fn op(&self) -> OpNumber {
        self.end().op
    }

    /// The point at `op`, if an entry ends there and is still held.
    pub(crate) fn point_at(&self, op: OpNumber) -> Option<Point> {
        if op == self.end.op {
            return Some(self.end);
        }
        if op == self.base.op {
            return Some(self.base);
        }
        let entry = self.entries.get(self.index_of(op)?)?;
        (entry.last() == op).then(|| Point::end_of(entry))
    }

    /// Whether an entry ends at `op`, or the log begins there. The commit-number is usually the end
    /// of the second-last entry, so that is checked first.
    pub(crate) fn ends_at(&self, op: OpNumber) -> bool {
        self.entries.back().is_some_and(|last| last.first() == op.next())
            || self.point_at(op).is_some()
    }

    /// The hash at `op`, if an entry ends there and is still held.
    pub(crate) fn hash_at(&self, op: OpNumber) -> Option<Hash> {
        self.point_at(op).map(|point| point.hash)
    }

    /// The entry that holds `op`.
    pub(crate) fn entry_with(&self, op: OpNumber) -> Option<&Entry> {
        self.entries.get(self.index_of(op)?)
    }

    /// Whether the last entry is a reconfiguration entry (rule R1).
    pub(crate) fn ends_with_boundary(&self) -> bool {
        self.entries.back().is_some_and(Entry::is_boundary)
    }

    /// The entries, from the newest.
    pub(crate) fn newest(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().rev()
    }

    /// The entries above the point at `after`.
    pub(crate) fn entries_after(&self, after: OpNumber) -> impl Iterator<Item = &Entry> {
        assert!(after >= self.base.op, "entries that were trimmed are not asked for");
        let is_at_end = after >= self.end.op;
        let start = if is_at_end { None } else { self.index_of(after.next()) }
            .unwrap_or(self.entries.len());
        self.entries.range(start..)
    }

    /// The entries above the point at `after`, while they end at or below `until` and fit in `bytes_max` (one
    /// always does).
    pub(crate) fn suffix(&self, after: Point, until: OpNumber, bytes_max: usize) -> Suffix {
        let mut bytes = 0;
        let entries = self.entries_after(after.op).take_while(|entry| {
            let is_first = bytes == 0;
            bytes += entry.bytes() + entry.heads_bytes();
            entry.last() <= until && (is_first || bytes <= bytes_max)
        });
        Suffix { base: after.op, base_hash: after.hash, entries: entries.cloned().collect() }
    }

    pub(crate) fn append(&mut self, entry: Entry) {
        let end = self.end();
        assert_eq!(entry.first(), end.op.next(), "the log has no gaps");
        assert_eq!(entry.parent(), end.hash, "the log is a chain");

        self.bytes += entry.bytes() as u64;
        self.end = Point::end_of(&entry);
        self.entries.push_back(entry);
    }

    pub(crate) fn truncate_above(&mut self, op: OpNumber) {
        assert!(op >= self.base.op, "what was trimmed is committed");
        while let Some(entry) = self.entries.back().filter(|entry| entry.last() > op) {
            self.bytes -= entry.bytes() as u64;
            self.entries.pop_back();
        }
        self.find_end();
        assert_eq!(self.op(), op, "the log is cut between entries");
    }

    pub(crate) fn trim_through(&mut self, op: OpNumber) {
        let count = self.entries.partition_point(|entry| entry.last() <= op);
        let Some(last) = count.checked_sub(1) else { return };
        self.base = Point::end_of(&self.entries[last]);

        // Sums the shorter part, because reading an old entry is a cache miss.
        let bytes = |part| self.entries.range(part).map(|entry| entry.bytes() as u64).sum::<u64>();
        let all = self.entries.len();
        self.bytes =
            if count <= all / 2 { self.bytes - bytes(0..count) } else { bytes(count..all) };

        let trimmed = self.entries.drain(..count);
        if count > FEW {
            self.discarded.0.extend(trimmed);
        }
    }

    fn find_end(&mut self) {
        self.end = self.entries.back().map_or(self.base, Point::end_of);
    }

    /// Returns the highest trim point that keeps up to `ops` operations and `bytes` bytes below `op`.
    pub(crate) fn trim_point(&self, op: OpNumber, ops: u64, bytes: u64) -> OpNumber {
        let mut kept_bytes = 0;
        let Some(end) = self.index_of(op) else { return self.base.op };
        for entry in self.entries.range(..=end).rev() {
            let kept_ops = op.0 - (entry.first().0 - 1);
            kept_bytes += entry.bytes() as u64;
            if kept_ops > ops || kept_bytes > bytes {
                return entry.last();
            }
        }
        self.base.op
    }

    fn index_of(&self, op: OpNumber) -> Option<usize> {
        let end = self.op();
        if op <= self.base.op || op > end {
            return None;
        }

        // Every entry has at least one operation. That narrows the range near the ends of the log, where most
        // lookups are.
        let mut low = self.entries.len().saturating_sub((end.0 - op.0) as usize + 1);
        let mut high = (self.entries.len() - 1).min((op.0 - self.base.op.0 - 1) as usize);

        // Large entries leave a wider range, so try the recent ones first to avoid cache misses.
        if let Some(recent) =
            high.checked_sub(RECENT).filter(|at| *at > low && self.entries[*at].last() < op)
        {
            low = recent + 1;
        }

        while low < high {
            let middle = low.midpoint(high);
            if self.entries[middle].last() < op {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Some(low)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        heads::Origin,
        id::ViewNumber,
        run::{Request, RunBuilder},
    };
    use alloc::vec::Vec;
    use bytes::Bytes;

    /// A log that begins at `base` with entries of the given lengths.
    fn log(base: u64, lengths: &[usize]) -> Log {
        let mut log = Log::starting_at(Point { op: OpNumber(base), hash: Hash(7), timestamp: 0 });
        for length in lengths {
            let mut run = RunBuilder::default();
            for _ in 0..*length {
                run.push(&Request::new(Origin::Tick, Bytes::from_static(b"0123456789")));
            }
            let end = log.end();
            log.append(Entry::new(end.op.next(), ViewNumber(0), 0, end.hash, run.finish()));
        }
        log
    }

    #[test]
    fn point_at_returns_none_for_an_op_inside_an_entry() {
        let log = log(0, &[2, 3]);
        assert!(log.point_at(OpNumber(2)).is_some() && log.point_at(OpNumber(5)).is_some());
        assert!(log.point_at(OpNumber(1)).is_none() && log.point_at(OpNumber(6)).is_none());
        assert_eq!(log.entry_with(OpNumber(3)).map(Entry::first), Some(OpNumber(3)));
    }

    #[test]
    fn trimming_keeps_what_the_limits_say() {
        let log = log(0, &[2, 2, 2, 2]);
        let at = |op, ops, bytes| log.trim_point(OpNumber(op), ops, bytes);
        assert_eq!(at(8, 4, 1000), OpNumber(4));
        assert_eq!(at(8, 3, 1000), OpNumber(6), "an entry is kept whole or not at all");
        assert_eq!(at(8, 100, 40), OpNumber(4), "bytes count as well");
        assert_eq!(at(4, 0, 1000), OpNumber(4));
        assert_eq!(at(8, 100, 1000), OpNumber(0));
    }

    #[test]
    fn nothing_is_trimmed_for_a_snapshot_at_or_below_the_base() {
        let log = log(100, &[1, 2, 3]);
        assert_eq!(log.trim_point(OpNumber(100), 0, 0), OpNumber(100));
        assert_eq!(log.trim_point(OpNumber(50), 0, 0), OpNumber(100));
    }

    #[test]
    fn bytes_are_those_of_what_stays_wherever_the_log_is_trimmed() {
        for (through, base) in [(0, 0), (1, 1), (2, 1), (3, 3), (6, 6), (9, 6), (10, 10)] {
            let mut log = log(0, &[1, 2, 3, 4]);
            log.trim_through(OpNumber(through));
            let bytes = log.newest().map(Entry::bytes).sum::<usize>() as u64;
            assert_eq!(
                (log.base().0, log.op().0, log.bytes()),
                (base, 10, bytes),
                "through {through}"
            );
        }
    }

    #[test]
    fn trimmed_entries_are_freed_a_bounded_number_per_turn() {
        let mut log = log(0, &[1; 3 * FREED_PER_TURN]);
        let held: Vec<Entry> = log.newest().cloned().collect();
        log.trim_through(log.op());
        assert_eq!((log.bytes(), log.newest().count()), (0, 0));
        log.restart(log.end());
        for turns in 0..4 {
            let freed = held.iter().filter(|entry| entry.is_unshared()).count();
            assert_eq!(freed, turns * FREED_PER_TURN);
            log.free_some();
        }
    }

    #[test]
    fn a_suffix_ends_where_it_must_and_has_at_least_one_entry() {
        let log = log(0, &[1, 1, 1]);
        let start = log.point_at(OpNumber(0)).expect("the base");
        assert_eq!(log.suffix(start, OpNumber(2), usize::MAX).op(), OpNumber(2));
        assert_eq!(log.suffix(start, OpNumber(3), 1).op(), OpNumber(1));
    }
}
