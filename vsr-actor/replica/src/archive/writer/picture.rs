//! What a writer knows of its line, from listings and from its own writes. It does no I/O.

use crate::{
    archive::{
        error::{ArchiveError, Result},
        names::{Base, Chunk, Point},
    },
    replica::tail::{Relation, Tail},
};
use std::{collections::BTreeMap, mem};

/// Only objects that agree with the replica's log count, so another group's never let an effect begin.
#[derive(Default)]
pub(super) struct Picture {
    /// The stretches of the log that the archive has: the operation before each, and its end. They do not touch.
    stretches: BTreeMap<u64, Point>,
    /// Oldest first.
    bases: Vec<Base>,
    /// The objects that end behind the replica's log, and cannot be compared yet.
    later_chunks: Vec<Chunk>,
    later_bases: Vec<Base>,
    /// Where the archive differs from the replica's log. It stays, because the tail may lose the evidence.
    fork: Option<u64>,
}

impl Picture {
    pub(super) fn set_bases(&mut self, bases: Vec<Base>) {
        self.bases.clear();
        self.later_bases = bases;
    }

    pub(super) fn add_base(&mut self, base: Base) {
        self.later_bases.push(base);
    }

    /// Takes a listing, which has again all chunks that could not be compared.
    pub(super) fn set_chunks(&mut self, chunks: Vec<Chunk>) {
        self.later_chunks = chunks;
    }

    /// Keeps only the bases.
    pub(super) fn forget_log(&mut self) {
        self.stretches.clear();
        self.later_chunks.clear();
    }

    /// Compares the new objects with the tail.
    ///
    /// # Errors
    /// Another group has written this line.
    pub(super) fn compare_with(&mut self, tail: &Tail) -> Result<()> {
        for base in mem::take(&mut self.later_bases) {
            match tail.compare(base.end.op, base.end.hash) {
                Relation::Earlier | Relation::Same => self.bases.push(base),
                Relation::Later => self.later_bases.push(base),
                Relation::Different => _ = self.fork.get_or_insert(base.end.op),
            }
        }
        self.bases.sort_by_key(|base| (base.end.op, base.id));
        self.bases.dedup();

        for chunk in mem::take(&mut self.later_chunks) {
            match tail.compare(chunk.end.op, chunk.end.hash) {
                Relation::Earlier | Relation::Same => self.cover(&chunk),
                Relation::Later => self.later_chunks.push(chunk),
                Relation::Different => _ = self.fork.get_or_insert(chunk.end.op),
            }
        }

        self.fork.map_or(Ok(()), |op| {
            Err(ArchiveError::refused(format!(
                "the archive has another operation {op} than this group, so this replica writes nothing. One of two \
                 groups runs on a copy of the other's disks, or this one has lost committed writes: give this group \
                 a new path in --archive, and restart it"
            )))
        })
    }

    pub(super) fn cover(&mut self, chunk: &Chunk) {
        let mut start = chunk.since;
        let mut end = chunk.end;
        while let Some((&other_start, &other_end)) = self.stretches.range(..=end.op).next_back()
            && other_end.op >= start
        {
            self.stretches.remove(&other_start);
            start = start.min(other_start);
            end = if other_end.op > end.op { other_end } else { end };
        }
        self.stretches.insert(start, end);
    }

    /// Returns the stretch that includes `op`, or begins right behind it.
    fn stretch_at(&self, op: u64) -> Option<(u64, Point)> {
        let (start, end) = self.stretches.range(..=op).next_back()?;
        (end.op >= op).then_some((*start, *end))
    }

    /// Returns how far the archive's log continues behind `op`.
    pub(super) fn reach(&self, op: u64) -> u64 {
        self.stretch_at(op).map_or(op, |(_, end)| end.op)
    }

    /// Returns how far back the archive's log goes from `op`.
    pub(super) fn since(&self, op: u64) -> u64 {
        self.stretch_at(op).map_or(op, |(start, _)| start)
    }

    /// Returns the operation behind which the next stretch after `op` begins.
    pub(super) fn next_stretch(&self, op: u64) -> Option<u64> {
        self.stretches.range(op + 1..).next().map(|(start, _)| *start)
    }

    pub(super) fn oldest_base(&self) -> Option<&Base> {
        self.bases.first()
    }

    pub(super) fn newest_base(&self) -> Option<&Base> {
        self.bases.last()
    }

    pub(super) fn restorable(&self) -> Option<Point> {
        let base = self.newest_base()?.end;
        Some(self.stretch_at(base.op).map_or(base, |(_, end)| end))
    }

    /// Returns the last operation of the objects that cannot be compared yet.
    pub(super) fn ahead(&self) -> Option<u64> {
        let of_chunks = self.later_chunks.iter().map(|chunk| chunk.end.op);
        of_chunks.chain(self.later_bases.iter().map(|base| base.end.op)).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::KeyId;
    use vsr_core::Hash;

    fn point(op: u64) -> Point {
        Point { op, time: op, hash: Hash::default() }
    }

    fn chunk(after: u64, op: u64) -> Chunk {
        let key = KeyId::NONE;
        Chunk { end: point(op), after, since: after, holds_effects: false, key, bytes: 0 }
    }

    fn base(op: u64) -> Base {
        Base { end: point(op), id: 0, version: 0, parts: 1, bytes: 0, key: KeyId::NONE }
    }

    fn covering(chunks: &[(u64, u64)]) -> Picture {
        let mut picture = Picture::default();
        chunks.iter().for_each(|(after, op)| picture.cover(&chunk(*after, *op)));
        picture
    }

    fn stretches(picture: &Picture) -> Vec<(u64, u64)> {
        picture.stretches.iter().map(|(start, end)| (*start, end.op)).collect()
    }

    #[test]
    fn chunks_that_touch_or_overlap_form_one_stretch_in_any_order() {
        let mut chunks = [(0, 3), (3, 5), (4, 9), (6, 7), (10, 12), (20, 21), (12, 14)];
        for _ in 0..chunks.len() {
            chunks.rotate_left(1);
            assert_eq!(stretches(&covering(&chunks)), [(0, 9), (10, 14), (20, 21)]);
        }
    }

    #[test]
    fn a_chunk_vouches_for_the_log_that_its_writer_knew() {
        let mut picture = covering(&[(0, 3), (5, 6)]);
        picture.cover(&Chunk { since: 2, ..chunk(8, 9) });
        assert_eq!(stretches(&picture), [(0, 9)]);
    }

    #[test]
    fn a_hole_lies_between_the_reach_and_the_next_stretch() {
        let picture = covering(&[(2, 5), (8, 9)]);
        let around = |op| (picture.since(op), picture.reach(op), picture.next_stretch(op));

        assert_eq!(around(1), (1, 1, Some(2)));
        assert_eq!(around(2), (2, 5, Some(8)));
        assert_eq!(around(5), (2, 5, Some(8)));
        assert_eq!(around(6), (6, 6, Some(8)));
        assert_eq!(around(9), (8, 9, None));
    }

    #[test]
    fn only_the_log_that_continues_the_newest_base_is_restorable() {
        let mut picture = covering(&[(2, 5), (8, 9)]);
        assert_eq!(picture.restorable(), None);

        for (op, restorable) in [(1, 1), (3, 5), (7, 7), (8, 9)] {
            picture.bases.push(base(op));
            assert_eq!(picture.restorable(), Some(point(restorable)));
        }
    }

    #[test]
    fn objects_behind_the_replicas_log_do_not_count_yet() {
        let mut picture = Picture::default();
        picture.set_bases(vec![base(4)]);
        picture.set_chunks(vec![chunk(4, 6)]);

        assert_eq!(picture.compare_with(&Tail::new(1000, false)), Ok(()));
        assert_eq!((picture.restorable(), picture.reach(4), picture.ahead()), (None, 4, Some(6)));
    }

    #[test]
    fn a_fork_is_remembered_after_its_object_has_gone() {
        let tail = Tail::new(1000, false);
        let mut picture = Picture::default();
        picture.set_bases(vec![Base { end: Point { hash: Hash(1), ..point(0) }, ..base(0) }]);
        assert!(picture.compare_with(&tail).is_err());

        picture.set_bases(Vec::new());
        let error = picture.compare_with(&tail).unwrap_err();
        assert!(error.to_string().contains("has another operation 0"), "{error}");
    }
}
