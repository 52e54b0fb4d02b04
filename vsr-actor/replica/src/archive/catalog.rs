//! What a listing says about one line: which operations can be restored, and from which objects.

use super::{
    error::{ArchiveError, Result},
    names::{Base, Chunk, LOG, Line, Point, chunk_prefix, exact_time},
    objects::Archive,
    store::Listed,
};
use std::{fmt, ops::ControlFlow};

/// The last operation that a restore includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// This operation.
    Op(u64),
    /// The last operation up to this replicated time, in nanoseconds since 1970.
    Time(u64),
}

impl Cut {
    /// Returns whether the operation with this number and time is at or before the cut.
    #[must_use]
    pub fn includes(self, op: u64, time: u64) -> bool {
        match self {
            Self::Op(cut) => op <= cut,
            Self::Time(cut) => time <= cut,
        }
    }

    /// Returns whether the cut is at or after `point`.
    #[must_use]
    pub fn follows(self, point: Point) -> bool {
        self.includes(point.op, point.time)
    }

    /// Returns whether a log that ends at `point` has all operations up to the cut.
    #[must_use]
    pub fn is_reached_at(self, point: Point) -> bool {
        match self {
            Self::Op(cut) => point.op >= cut,
            Self::Time(cut) => point.time >= cut,
        }
    }
}

impl fmt::Display for Cut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Op(op) => write!(f, "operation {op}"),
            Self::Time(time) => exact_time(time).fmt(f),
        }
    }
}

/// Operations that can all be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    /// The first, which is the end of a base.
    pub start: Point,
    /// The last.
    pub end: Point,
}

/// The listing of one line. Only [`verify`](super::verify) shows that its objects are intact.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Catalog {
    /// The line.
    pub line: Line,
    /// Oldest first.
    pub bases: Vec<Base>,
    /// By their ends. They may overlap.
    pub chunks: Vec<Chunk>,
    /// The replicated time at which a replica has last read the newest base and its log back.
    pub proved_at: Option<u64>,
}

impl Catalog {
    /// Lists a whole line.
    ///
    /// # Errors
    /// The store fails.
    pub async fn read(archive: &Archive, line: Line) -> Result<Self> {
        Self::read_from(archive, line, |_| 0).await
    }

    /// Leaves out the bases before the index that `first` returns, and their log.
    pub(super) async fn read_from(
        archive: &Archive,
        line: Line,
        first: impl FnOnce(&[Base]) -> usize,
    ) -> Result<Self> {
        let proved_at = archive.proofs(line).await?.pop();
        let mut bases = archive.bases(line).await?;
        bases.drain(..first(&bases));

        let mut chunks = Vec::new();
        let visit = |listed: &Listed| {
            chunks.extend(Chunk::parse(listed));
            (archive.progress)("listing the log", chunks.len() as u64, 0);
            ControlFlow::Continue(())
        };
        let start = bases.first().map_or(0, |base| base.end.op);
        archive.list(&line.folder(LOG), chunk_prefix(start), visit).await?;
        Ok(Self { line, bases, chunks, proved_at })
    }

    /// Lists what a restore needs: the two last bases before its cut, and all behind them.
    ///
    /// # Errors
    /// The store fails.
    pub async fn read_around(archive: &Archive, line: Line, cut: Option<Cut>) -> Result<Self> {
        let is_before = |base: &Base| cut.is_none_or(|cut| cut.follows(base.end));
        Self::read_from(archive, line, |bases| bases.partition_point(is_before).saturating_sub(2))
            .await
    }

    /// Returns the ranges, oldest first. There is a gap between each two.
    #[must_use]
    pub fn ranges(&self) -> Vec<Range> {
        let mut ranges: Vec<Range> = Vec::new();
        for base in &self.bases {
            if ranges.last().is_none_or(|last| last.end.op < base.end.op) {
                ranges.push(Range { start: base.end, end: self.reach(base.end) });
            }
        }
        ranges
    }

    /// Returns the last operation of any object, which may lie behind a gap.
    #[must_use]
    pub fn end(&self) -> Option<Point> {
        let of_log = self.chunks.last().map(|chunk| chunk.end);
        let of_bases = self.bases.last().map(|base| base.end);
        of_log.into_iter().chain(of_bases).max_by_key(|point| point.op)
    }

    /// Returns whether all replicas that have written the end of the log make effects wait for the archive (A8).
    #[must_use]
    pub fn has_held_effects(&self) -> bool {
        let end = self.chunks.last().map(|chunk| chunk.end);
        let mut last = self.chunks.iter().rev().take_while(|chunk| Some(chunk.end) == end);
        end.is_some() && last.all(|chunk| chunk.holds_effects)
    }

    /// Returns how far the log continues from `start`.
    pub(super) fn reach(&self, start: Point) -> Point {
        chain(&self.chunks, start).last().map_or(start, |chunk| chunk.end)
    }

    /// Returns whether the chunk behind the end of a range was written, and has been deleted since.
    #[must_use]
    pub fn has_lost_chunk_after(&self, end: Point) -> bool {
        self.chunks.iter().any(|chunk| chunk.since <= end.op && chunk.after > end.op)
    }

    /// Returns the cut, which is the end by default.
    ///
    /// # Errors
    /// No base and log reach it. The error names the nearest operations that can be restored (A6).
    pub fn resolve(&self, cut: Option<Cut>) -> Result<Cut> {
        let ranges = self.ranges();
        let Some(end) = self.end().filter(|_| !ranges.is_empty()) else {
            return Err(ArchiveError::refused(format!(
                "line {} has no base yet, so nothing can be restored. If its group still runs, the log of the \
                 primary says why",
                self.line
            )));
        };

        let cut = cut.unwrap_or(Cut::Op(end.op));
        let next = ranges.partition_point(|range| cut.follows(range.start));
        let before = ranges[..next].last().map(|range| range.end);
        let after = ranges.get(next).map(|range| range.start);

        let reason = match before {
            Some(before) if cut.is_reached_at(before) => return Ok(cut),
            Some(before) if before == end => {
                "the archive has no later operation, because the \
                group was idle or has written no more"
            }
            Some(before) if self.has_lost_chunk_after(before) => "an object of the log is missing",
            Some(_) => "the archive has a gap there",
            None => "the archive begins later",
        };
        let error = ArchiveError::refused(format!("cannot reach {cut}: {reason}"));
        Err(error.and(&nearest(before, after)))
    }

    /// Returns the bases from which the log reaches `cut`, newest first.
    pub(super) fn bases_for(&self, cut: Cut) -> impl Iterator<Item = &Base> {
        let earlier = self.bases.iter().rev().filter(move |base| cut.follows(base.end));
        earlier.take_while(move |base| cut.is_reached_at(self.reach(base.end)))
    }

    /// Returns the end of the first base after `op`.
    pub(super) fn base_after(&self, op: u64) -> Option<Point> {
        self.bases.iter().map(|base| base.end).find(|end| end.op > op)
    }
}

/// Returns those of the ordered `chunks` that continue a log which ends at `start`.
///
/// One that begins too late is useless, because a chunk that closes the hole ends no earlier than it.
pub(super) fn chain(chunks: &[Chunk], start: Point) -> impl Iterator<Item = &Chunk> {
    let mut end = start.op;
    let later = &chunks[chunks.partition_point(|chunk| chunk.end.op <= end)..];
    later.iter().filter(move |chunk| {
        let continues = chunk.after <= end && end < chunk.end.op;
        if continues {
            end = chunk.end.op;
        }
        continues
    })
}

/// Names the operations around one that cannot be restored.
pub(super) fn nearest(before: Option<Point>, after: Option<Point>) -> String {
    match (before, after) {
        (Some(before), Some(after)) => format!(
            "The nearest that can be restored are {before} and {after}: give one of these numbers"
        ),
        (Some(only), None) | (None, Some(only)) => {
            format!("The nearest that can be restored is {only}: give that number")
        }
        (None, None) => "`archive verify` shows what can be restored".into(),
    }
}
