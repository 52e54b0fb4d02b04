//! A run: a batch of operations, stored as one head for each and a single buffer with all their bytes.

use crate::{
    heads::{Consecutive, Head, Origin},
    trace_context::TraceContext,
};
use alloc::{boxed::Box, string::String, sync::Arc, vec::Vec};
use bytes::Bytes;
use core::{fmt::Write as _, ops::Range};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// Returns the checksum of an operation, which detects a request number that is reused for another operation.
#[must_use]
pub fn checksum(operation: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(operation)
}

/// An operation that is submitted to the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Request {
    /// Where the operation comes from.
    pub origin: Origin,
    /// The bytes to pass to the state machine.
    pub operation: Bytes,
    /// The caller's trace context, if any. It is behind a pointer because most requests have none.
    pub trace: Option<Arc<TraceContext>>,
}

impl Request {
    /// Creates a request without a trace context.
    #[must_use]
    pub fn new(origin: Origin, operation: Bytes) -> Self {
        Self { origin, operation, trace: None }
    }
}

/// A batch of operations. In a message, their bytes follow the encoded fields and bypass the codec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Run {
    heads: Vec<Head>,
    /// The trace contexts. Most runs have none, which takes one byte to encode.
    traces: Option<Box<Traces>>,
    body: Bytes,
}

/// The trace contexts of a run, each with the index of its operation, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
struct Traces(Vec<(u32, TraceContext)>);

impl Traces {
    fn is_well_formed(&self, len: usize) -> bool {
        let in_order = self.0.windows(2).all(|pair| pair[0].0 < pair[1].0);
        in_order && self.0.last().is_some_and(|(place, _)| (*place as usize) < len)
    }
}

impl Run {
    /// Creates a run from the concatenated operations in `body`, and the origin, length and trace of each.
    pub(crate) fn new(
        body: Bytes,
        operations: impl Iterator<Item = (Origin, usize, Option<TraceContext>)>,
    ) -> Self {
        // No spare capacity: a run is kept as long as its entry.
        let mut heads = Vec::with_capacity(operations.size_hint().0);
        let mut traces = None::<Box<Traces>>;
        let mut end = 0;
        heads.extend(operations.enumerate().map(|(place, (origin, bytes, trace))| {
            if let Some(trace) = trace {
                traces.get_or_insert_default().0.push((place as u32, trace));
            }
            end += bytes as u32;
            Head { origin, end }
        }));
        Self { heads, traces, body }
    }

    /// Copies `requests`, whose operations have `bytes` bytes in total, into a new run.
    pub(crate) fn from_requests(requests: &[Request], bytes: usize) -> Self {
        let mut body = Vec::with_capacity(bytes);
        requests.iter().for_each(|request| body.extend_from_slice(&request.operation));
        let operations = requests.iter().map(|request| {
            (request.origin, request.operation.len(), request.trace.as_deref().copied())
        });
        Self::new(body.into(), operations)
    }

    /// Creates a run without trace contexts. Returns `None` if `heads` is empty, or if its offsets do not
    /// partition `body`.
    #[must_use]
    pub fn from_parts(heads: Vec<Head>, body: Bytes) -> Option<Self> {
        Some(Self { heads, traces: None, body }).filter(Self::is_well_formed)
    }

    /// Returns the number of operations.
    #[must_use]
    #[inline]
    pub fn len(&self) -> usize {
        self.heads.len()
    }

    /// Returns whether the run has no operations.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns all heads, in order.
    #[must_use]
    pub fn heads(&self) -> &[Head] {
        &self.heads
    }

    /// Returns the origin of the operation at `index`.
    #[must_use]
    #[inline]
    pub fn origin(&self, index: usize) -> Origin {
        self.heads[index].origin
    }

    /// Returns the longest prefix of `range` that consists of consecutive requests of one session. Returns
    /// `None` if `range` does not start with a request.
    ///
    /// # Panics
    /// Panics if `range` is out of bounds.
    #[must_use]
    #[inline]
    pub fn consecutive(&self, range: Range<usize>) -> Option<Consecutive<'_>> {
        Consecutive::prefix_of(&self.heads[range])
    }

    /// Returns the concatenated bytes of all operations.
    #[must_use]
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Returns the bytes of the operation at `index`, without copying them.
    #[must_use]
    pub fn operation(&self, index: usize) -> Bytes {
        self.body.slice(self.part(index))
    }

    /// Returns the byte range of the operation at `index` within the body.
    #[must_use]
    #[inline]
    pub fn part(&self, index: usize) -> Range<usize> {
        let start = if index == 0 { 0 } else { self.heads[index - 1].end as usize };
        start..self.heads[index].end as usize
    }

    /// Returns the trace context of the operation at `index`.
    #[must_use]
    pub fn trace(&self, index: usize) -> Option<TraceContext> {
        let traces = self.traces();
        let found = traces.binary_search_by_key(&index, |(place, _)| *place as usize);
        found.ok().map(|found| traces[found].1)
    }

    /// Returns all trace contexts, each with the index of its operation.
    #[must_use]
    pub fn traces(&self) -> &[(u32, TraceContext)] {
        self.traces.as_ref().map_or(&[], |traces| &traces.0)
    }

    /// Returns the operations as requests, in order.
    pub fn requests(&self) -> impl Iterator<Item = Request> + '_ {
        (0..self.len()).map(|index| Request {
            origin: self.origin(index),
            operation: self.operation(index),
            trace: self.trace(index).map(Arc::new),
        })
    }

    /// Returns whether the heads match the body. Every received run is checked before use.
    pub(crate) fn is_well_formed(&self) -> bool {
        !self.is_empty()
            && self.heads.is_sorted_by_key(|head| head.end)
            && self.trailing_len() == self.body.len()
            && self.traces.as_ref().is_none_or(|traces| traces.is_well_formed(self.len()))
    }

    /// Returns the length of the body that follows the encoded message.
    pub(crate) fn trailing_len(&self) -> usize {
        self.heads.last().map_or(0, |last| last.end as usize)
    }

    pub(crate) fn attach(&mut self, body: Bytes) {
        self.body = body;
    }
}

/// Collects operations into a run.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct RunBuilder {
    heads: Vec<Head>,
    traces: Option<Box<Traces>>,
    body: Vec<u8>,
}

impl RunBuilder {
    pub(crate) fn push(&mut self, request: &Request) {
        if let Some(trace) = &request.trace {
            self.traces.get_or_insert_default().0.push((self.heads.len() as u32, **trace));
        }
        self.body.extend_from_slice(&request.operation);
        self.heads.push(Head { origin: request.origin, end: self.body.len() as u32 });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.heads.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.body.len()
    }

    /// Returns the collected run, and resets the builder.
    pub(crate) fn finish(&mut self) -> Run {
        let Self { heads, traces, body } = core::mem::take(self);
        Run { heads, traces, body: body.into() }
    }
}

/// Binary formats omit the body, which follows the message as raw bytes. Text formats encode it as
/// hexadecimal.
impl Serialize for Run {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            (&self.heads, &self.traces, to_hex(&self.body)).serialize(serializer)
        } else {
            (&self.heads, &self.traces).serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Run {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let (heads, traces, text) =
                <(Vec<Head>, Option<Box<Traces>>, String)>::deserialize(deserializer)?;
            let body =
                from_hex(&text).ok_or_else(|| D::Error::custom("the body is not hexadecimal"))?;
            Ok(Self { heads, traces, body })
        } else {
            let (heads, traces) = Deserialize::deserialize(deserializer)?;
            Ok(Self { heads, traces, body: Bytes::new() })
        }
    }
}

pub(crate) fn to_hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 2);
    for byte in bytes {
        let _ = write!(text, "{byte:02x}");
    }
    text
}

pub(crate) fn from_hex(text: &str) -> Option<Bytes> {
    let digits = text.as_bytes();
    let value = |digit: u8| char::from(digit).to_digit(16).map(|d| d as u8);
    if !digits.len().is_multiple_of(2) {
        return None;
    }
    digits
        .chunks(2)
        .map(|pair| Some(value(pair[0])? << 4 | value(pair[1])?))
        .collect::<Option<Vec<u8>>>()
        .map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Entry, Hash, OpNumber, ViewNumber, codec};

    fn run(traced: &[u128]) -> Run {
        let mut run = RunBuilder::default();
        for trace in traced {
            let trace = TraceContext::new(*trace, 7, 1).map(Arc::new);
            run.push(&Request { trace, ..Request::new(Origin::Tick, Bytes::new()) });
        }
        run.finish()
    }

    fn hash(run: Run) -> Hash {
        Entry::new(OpNumber(1), ViewNumber(0), 0, Hash(0), run).hash()
    }

    #[test]
    fn traces_are_found_by_index_and_round_trip_through_the_codec() {
        let run = run(&[0, 5, 0, 6]);
        let found: Vec<_> =
            (0..5).map(|index| run.trace(index).map(TraceContext::trace_id)).collect();
        assert_eq!(found, [None, Some(5), None, Some(6), None]);
        assert_eq!(codec::decode_value::<Run>(&codec::encode_value(&run)), Ok(run.clone()));
        let requests: Vec<_> =
            run.requests().map(|request| request.trace.map(|trace| *trace)).collect();
        assert_eq!(requests, [None, run.trace(1), None, run.trace(3)]);
    }

    #[test]
    fn no_trace_costs_a_byte_and_no_allocation() {
        let run = run(&[0, 0]);
        assert!(run.traces.is_none());
        assert_eq!(codec::encode_value(&run).len(), codec::encode_value(&run.heads).len() + 1);
    }

    #[test]
    fn traces_are_part_of_the_hash() {
        let hashes = [run(&[0, 5]), run(&[5, 0]), run(&[0, 6]), run(&[0, 0])].map(hash);
        let distinct: alloc::collections::BTreeSet<_> = hashes.iter().collect();
        assert_eq!(distinct.len(), hashes.len());
    }

    #[test]
    fn traces_out_of_place_are_refused() {
        let trace = run(&[5]).trace(0).expect("it was given one");
        for places in [&[][..], &[2], &[1, 1], &[1, 0]] {
            let traces =
                Some(Box::new(Traces(places.iter().map(|place| (*place, trace)).collect())));
            assert!(!Run { traces, ..run(&[0, 0]) }.is_well_formed(), "{places:?}");
        }
    }
}
