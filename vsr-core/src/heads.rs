//! The heads of a run, in one of two forms that behave and are written alike: listed one by one, or as the batch of one session.
//!
//! A listed head fills a cache line, of which a batch repeats all but twelve bytes. The log keeps that, and every replica reads it.

use crate::{
    hint::{seldom, unlikely},
    id::{RequestNumber, SessionId},
    run::Origin,
};
use alloc::{boxed::Box, vec::Vec};
use core::{
    fmt,
    hash::{Hash, Hasher},
    ops::Range,
};
use once_cell::race::OnceBox;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Origin of one operation of a run, and where its bytes end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Head {
    /// Where the operation comes from.
    pub origin: Origin,
    /// End of its bytes in the run's body; they begin where those of the operation before it end.
    pub end: u32,
}

/// The heads of requests that one session sends together. A [`Run`](crate::Run) of them takes less memory than one of listed [`Head`]s, and is equal to it.
///
/// ```
/// use vsr_core::{Batch, OpNumber, Origin, RequestNumber, Run, SessionId, checksum};
///
/// let session = SessionId { slot: 0, number: OpNumber(1) };
/// let mut batch = Batch::new(session, RequestNumber(7), RequestNumber(5), 2);
/// batch.push(checksum(b"one"), 3);
/// batch.push(checksum(b"two"), 6);
/// let run = Run::from_batch(batch, "onetwo".into()).expect("the ends divide the body");
/// assert!(matches!(run.origin(1), Origin::Request { request: RequestNumber(8), .. }));
/// assert_eq!(run.operation(1), "two");
/// ```
#[derive(Clone, Debug)]
pub struct Batch {
    session: SessionId,
    first: RequestNumber,
    acked_below: RequestNumber,
    parts: Vec<Part>,
    /// Made for whoever asks for [`Run::heads`](crate::Run::heads). Nothing in this project does.
    listed: OnceBox<Vec<Head>>,
}

/// What differs between the heads of a batch.
#[derive(Clone, Copy, Debug)]
#[repr(C, packed(4))]
struct Part {
    checksum: u64,
    end: u32,
}

impl Batch {
    /// An empty one with room for `capacity` requests, whose numbers will count from `first`.
    #[must_use]
    pub fn new(
        session: SessionId,
        first: RequestNumber,
        acked_below: RequestNumber,
        capacity: usize,
    ) -> Self {
        Self { session, first, acked_below, parts: Vec::with_capacity(capacity), listed: OnceBox::new() }
    }

    /// Adds the next request: the [`checksum`](crate::checksum) of its operation, and where that ends in the body.
    #[inline]
    pub fn push(&mut self, checksum: u64, end: u32) {
        self.parts.push(Part { checksum, end });
    }

    #[inline(always)]
    fn head(&self, index: usize) -> Head {
        let Part { checksum, end } = self.parts[index];
        // See `Heads::of_batch`.
        let request = RequestNumber(self.first.0.wrapping_add(index as u64));
        let Self { session, acked_below, .. } = *self;
        Head { origin: Origin::Request { session, request, acked_below, checksum }, end }
    }
}

/// Requests of one session whose numbers follow each other: see [`Run::consecutive`](crate::Run::consecutive).
#[derive(Clone, Copy, Debug)]
pub struct Consecutive<'a> {
    /// Whose they are.
    pub session: SessionId,
    /// The number of the first.
    pub first: RequestNumber,
    /// The most that any of them acknowledges, where none can acknowledge itself or a later one.
    pub(crate) acked_below: RequestNumber,
    heads: Slice<'a>,
}

#[derive(Clone, Copy, Debug)]
enum Slice<'a> {
    Listed(&'a [Head]),
    Batch(&'a [Part]),
}

impl<'a> Consecutive<'a> {
    /// How many they are; at least one.
    #[must_use]
    #[inline]
    #[expect(clippy::len_without_is_empty, reason = "it is never empty")]
    pub fn len(&self) -> usize {
        match self.heads {
            Slice::Listed(heads) => heads.len(),
            Slice::Batch(parts) => parts.len(),
        }
    }

    /// Their checksums.
    #[inline]
    pub fn checksums(&self) -> impl Iterator<Item = u64> + use<'a> {
        // One of the two is empty. Whoever collects them gets a plain loop for each.
        let (listed, parts): (&[Head], &[Part]) = match self.heads {
            Slice::Listed(heads) => (heads, &[]),
            Slice::Batch(parts) => (&[], parts),
        };
        let listed = listed.iter().map(|head| match head.origin {
            Origin::Request { checksum, .. } => checksum,
            _ => unreachable!("only requests are consecutive"),
        });
        listed.chain(parts.iter().map(|part| part.checksum))
    }
}

#[derive(Clone)]
pub(crate) enum Heads {
    Listed(Vec<Head>),
    /// With its length, which then lies where that of a list does: it is asked for all the time, and takes no branch.
    Batch(Box<Batch>, usize),
}

impl Heads {
    /// Nothing if its numbers would pass the highest there is.
    pub(crate) fn of_batch(batch: Batch) -> Option<Self> {
        let len = batch.parts.len();
        batch.first.0.checked_add((len as u64).saturating_sub(1))?;
        Some(Self::Batch(Box::new(batch), len))
    }

    #[inline(always)]
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Listed(heads) => heads.len(),
            Self::Batch(_, len) => *len,
        }
    }

    #[inline(always)]
    pub(crate) fn get(&self, index: usize) -> Head {
        match self {
            Self::Listed(heads) => heads[index],
            Self::Batch(batch, _) => {
                unlikely();
                batch.head(index)
            }
        }
    }

    #[inline(always)]
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = Head> {
        (0..self.len()).map(|index| self.get(index))
    }

    /// Whether no operation ends before it begins.
    #[inline(always)]
    pub(crate) fn are_in_order(&self) -> bool {
        match self {
            Self::Listed(heads) => heads.is_sorted_by_key(|head| head.end),
            Self::Batch(batch, _) => seldom(|| batch.parts.is_sorted_by_key(|part| part.end)),
        }
    }

    pub(crate) fn listed(&self) -> &[Head] {
        match self {
            Self::Listed(heads) => heads,
            Self::Batch(batch, _) => batch.listed.get_or_init(|| Box::new(self.iter().collect())),
        }
    }

    #[inline]
    pub(crate) fn consecutive(&self, range: Range<usize>) -> Option<Consecutive<'_>> {
        let Origin::Request { session, request: first, acked_below, .. } =
            self.get(range.clone().next()?).origin
        else {
            return None;
        };
        let (acked_below, heads) = match self {
            Self::Batch(batch, _) => {
                let parts = &batch.parts[range];
                (acked_below.min(RequestNumber(first.0 + (parts.len() as u64 - 1))), Slice::Batch(parts))
            }
            Self::Listed(heads) => {
                let (heads, mut count, mut most) = (&heads[range], 0, RequestNumber(0));
                for (head, next) in heads.iter().zip(first.0..=u64::MAX) {
                    match head.origin {
                        Origin::Request { session: of, request, acked_below, .. }
                            if of == session && request.0 == next =>
                        {
                            most = most.max(acked_below.min(request));
                            count += 1;
                        }
                        _ => break,
                    }
                }
                (most, Slice::Listed(&heads[..count]))
            }
        };
        Some(Consecutive { session, first, acked_below, heads })
    }
}

impl Default for Heads {
    fn default() -> Self {
        Self::Listed(Vec::new())
    }
}

impl PartialEq for Heads {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Heads {}

impl Hash for Heads {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len().hash(state);
        self.iter().for_each(|head| head.hash(state));
    }
}

impl fmt::Debug for Heads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Serialize for Heads {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl<'de> Deserialize<'de> for Heads {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer).map(Self::Listed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Entry, OpNumber, Run, ViewNumber, codec};
    use alloc::{format, vec};
    use bytes::Bytes;
    use xxhash_rust::xxh3::Xxh3;

    const SESSION: SessionId = SessionId { slot: 3, number: OpNumber(9) };

    fn head(request: u64, acked_below: u64, end: u32) -> Head {
        let [request, acked_below] = [request, acked_below].map(RequestNumber);
        Head {
            origin: Origin::Request { session: SESSION, request, acked_below, checksum: !u64::from(end) },
            end,
        }
    }

    fn batch(first: u64, acked_below: u64, ends: &[u32], body: &'static str) -> Option<Run> {
        let mut batch = Batch::new(SESSION, RequestNumber(first), RequestNumber(acked_below), 0);
        ends.iter().for_each(|end| batch.push(!u64::from(*end), *end));
        Run::from_batch(batch, body.into())
    }

    fn consecutive(run: &Run, range: Range<usize>) -> Option<(u64, u64, Vec<u64>)> {
        let found = run.consecutive(range)?;
        assert_eq!((found.session, found.len()), (SESSION, found.checksums().count()));
        Some((found.first.0, found.acked_below.0, found.checksums().collect()))
    }

    #[test]
    fn a_batch_is_not_to_be_told_from_its_listed_heads() {
        let seen = |run: &Run| {
            let mut hasher = Xxh3::new();
            run.hash(&mut hasher);
            let entry = Entry::new(OpNumber(1), ViewNumber(0), 0, crate::Hash(0), run.clone());
            let ranges = (0..4).flat_map(|start| (start..=4).map(move |end| start..end));
            (
                (
                    format!("{run:?}"),
                    hasher.finish(),
                    codec::encode_value(run),
                    entry.hash(),
                    entry.heads_bytes(),
                ),
                run.requests().collect::<Vec<_>>(),
                ranges.map(|range| consecutive(run, range)).collect::<Vec<_>>(),
            )
        };
        let ends = [1, 1, 4, 6];
        for (first, acked_below) in [(7, 5), (7, 9), (u64::MAX - 3, 1)] {
            let heads: Vec<_> = (0..4).map(|at| head(first + at, acked_below, ends[at as usize])).collect();
            let listed = Run::from_parts(heads.clone(), "abcdef".into()).expect("the ends divide the body");
            let batch = batch(first, acked_below, &ends, "abcdef").expect("the ends divide the body");
            assert_eq!((&batch, seen(&batch)), (&listed, seen(&listed)));
            assert_eq!(batch.heads(), heads);
        }
        assert_ne!(batch(7, 5, &ends, "abcdef"), batch(7, 6, &ends, "abcdef"));
    }

    #[test]
    fn a_batch_must_divide_its_body_and_have_numbers() {
        assert!(batch(u64::MAX - 1, 1, &[1, 2], "ab").is_some());
        for (first, ends, body) in
            [(1, &[][..], ""), (1, &[2, 1, 2], "ab"), (1, &[1], "ab"), (u64::MAX, &[1, 2], "ab")]
        {
            assert_eq!(batch(first, 1, ends, body), None, "{first}, {ends:?}");
        }
    }

    #[test]
    fn consecutive_requests_end_at_a_gap_at_another_session_and_at_what_is_no_request() {
        let mut other = head(9, 1, 0);
        if let Origin::Request { session, .. } = &mut other.origin {
            session.slot += 1;
        }
        for last in [head(10, 1, 0), head(8, 1, 0), other, Head { origin: Origin::Tick, end: 0 }] {
            let run = Run::from_parts(vec![head(7, 6, 0), head(8, 5, 0), last], Bytes::new())
                .expect("all are empty");
            assert_eq!(consecutive(&run, 0..3), Some((7, 6, vec![!0, !0])), "{last:?}");
            assert_eq!(run.consecutive(2..3).is_none(), last.origin == Origin::Tick);
        }
    }
}
