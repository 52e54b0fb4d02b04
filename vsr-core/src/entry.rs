//! A log entry: a batch of operations that is appended, acknowledged, hashed and transferred as a unit (rule
//! P18).

use crate::{
    codec::decode_value,
    heads::{Head, Origin},
    id::{Hash, OpNumber, ViewNumber},
    membership::Membership,
    run::Run,
    trace_context::TraceContext,
};
use alloc::sync::Arc;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

/// A log entry: a batch of operations, linked to the previous entry by its hash. Cloning only increments a
/// reference count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Entry(Arc<Link>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Link {
    first: OpNumber,
    view: ViewNumber,
    timestamp: u64,
    parent: Hash,
    hash: Hash,
    run: Run,
    #[serde(skip)]
    proven: Proven,
}

/// Whether this process built the entry, so that its run and hash need no check. The flag is not encoded, and
/// comparisons ignore it.
#[derive(Clone, Copy, Debug, Default)]
struct Proven(bool);

impl PartialEq for Proven {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Proven {}

impl Entry {
    /// Links `run` to the entry whose hash is `parent`. Operation i of the run has op-number `first + i` and
    /// time `timestamp + i`.
    pub(crate) fn new(
        first: OpNumber,
        view: ViewNumber,
        timestamp: u64,
        parent: Hash,
        run: Run,
    ) -> Self {
        let hash = Hash::default();
        let proven = Proven(run.is_well_formed());
        let mut link = Link { first, view, timestamp, parent, hash, run, proven };
        link.hash = link.compute_hash();
        Self(Arc::new(link))
    }

    /// Returns the op-number of the first operation.
    #[must_use]
    pub fn first(&self) -> OpNumber {
        self.0.first
    }

    /// Returns the op-number of the last operation.
    #[must_use]
    #[inline]
    pub fn last(&self) -> OpNumber {
        OpNumber(self.0.first.0 + self.0.run.len() as u64 - 1)
    }

    /// Returns the view in which the entry was proposed. It stays the same when later views inherit the entry
    /// (rule P13).
    #[must_use]
    pub fn view(&self) -> ViewNumber {
        self.0.view
    }

    /// Returns the [replicated time](crate::ReplicatedTime) of the last operation, in nanoseconds since 1970.
    #[must_use]
    #[inline]
    pub fn last_timestamp(&self) -> u64 {
        self.timestamp(self.len() - 1)
    }

    /// Returns the replicated time of the operation at `index`.
    #[must_use]
    pub fn timestamp(&self, index: usize) -> u64 {
        self.0.timestamp.saturating_add(index as u64)
    }

    /// Returns the hash of the previous entry.
    #[must_use]
    pub fn parent(&self) -> Hash {
        self.0.parent
    }

    /// Returns the hash of this entry, which also covers all earlier entries.
    #[must_use]
    pub fn hash(&self) -> Hash {
        self.0.hash
    }

    /// Returns the number of operations, which is at least one.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "an entry is never empty")]
    pub fn len(&self) -> usize {
        self.0.run.len()
    }

    /// Whether this is the last clone.
    #[cfg(test)]
    pub(crate) fn is_unshared(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    /// Returns the total size of the operations, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.0.run.body().len()
    }

    /// Returns the approximate memory used by the heads and traces.
    pub(crate) fn heads_bytes(&self) -> usize {
        let run = &self.0.run;
        run.len() * size_of::<Head>() + size_of_val(run.traces())
    }

    /// Returns the op-number of the operation at `index`.
    #[must_use]
    #[inline]
    pub fn op(&self, index: usize) -> OpNumber {
        OpNumber(self.0.first.0 + index as u64)
    }

    /// Returns the origin of the operation at `index`.
    #[must_use]
    #[inline]
    pub fn origin(&self, index: usize) -> Origin {
        self.0.run.origin(index)
    }

    /// Returns the bytes of the operation at `index`.
    #[must_use]
    pub fn operation(&self, index: usize) -> Bytes {
        self.0.run.operation(index)
    }

    /// Returns the trace context of the operation at `index`. It is meant for observers, and must not affect
    /// the state machine.
    #[must_use]
    pub fn trace(&self, index: usize) -> Option<TraceContext> {
        self.0.run.trace(index)
    }

    /// Returns whether this is a reconfiguration entry, which ends an epoch (rule R1).
    #[must_use]
    #[inline]
    pub fn is_boundary(&self) -> bool {
        self.len() == 1 && matches!(self.origin(0), Origin::Change)
    }

    /// Returns the next membership if this is a reconfiguration entry.
    #[must_use]
    pub fn decides(&self) -> Option<Membership> {
        let next: Membership =
            self.is_boundary().then(|| decode_value(&self.operation(0)).ok())??;
        Some(Membership { since: self.last(), since_hash: self.hash(), ..next })
    }

    /// Returns the operations.
    #[must_use]
    pub fn run(&self) -> &Run {
        &self.0.run
    }

    /// Returns whether the entry is well formed and matches its hash. Every received or restored entry is
    /// checked this way. An entry that this process built is not hashed again.
    #[must_use]
    pub fn is_intact(&self) -> bool {
        let link = &*self.0;
        (link.proven.0 || link.run.is_well_formed())
            && link.first.0 > 0
            && link.first.0.checked_add(link.run.len() as u64).is_some()
            && (link.proven.0 || link.hash == link.compute_hash())
    }

    pub(crate) fn trailing_len(&self) -> usize {
        self.0.run.trailing_len()
    }

    /// Attaches the body to a freshly decoded entry.
    pub(crate) fn attach(&mut self, body: Bytes) {
        let link = Arc::make_mut(&mut self.0);
        link.run.attach(body);
        link.proven = Proven(false);
    }
}

/// The entry's hash already covers all its contents.
impl core::hash::Hash for Entry {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.0.hash.hash(state);
    }
}

impl Link {
    fn compute_hash(&self) -> Hash {
        let mut fields = FieldHasher::new();
        fields.put(&self.parent.0.to_le_bytes());
        fields.put(&self.first.0.to_le_bytes());
        fields.put(&self.view.0.to_le_bytes());
        fields.put(&self.timestamp.to_le_bytes());
        for head in self.run.heads() {
            fields.put(&head_fields(head));
        }

        for (place, trace) in self.run.traces() {
            let mut trace_fields = [0u8; 32];
            trace_fields[0] = 4;
            trace_fields[1] = trace.flags();
            trace_fields[4..8].copy_from_slice(&place.to_le_bytes());
            trace_fields[8..24].copy_from_slice(&trace.trace_id().to_le_bytes());
            trace_fields[24..32].copy_from_slice(&trace.span_id().to_le_bytes());
            fields.put(&trace_fields);
        }

        Hash(fields.finish(self.run.body()))
    }
}

fn head_fields(head: &Head) -> [u8; 44] {
    let mut fields = [0u8; 44];
    match head.origin {
        Origin::Register { client } => {
            fields[0] = 1;
            fields[8..24].copy_from_slice(&client.0.to_le_bytes());
        }
        Origin::Request { session, request, acked_below, checksum } => {
            fields[0] = 2;
            fields[4..8].copy_from_slice(&session.slot.to_le_bytes());
            fields[8..16].copy_from_slice(&session.number.0.to_le_bytes());
            fields[16..24].copy_from_slice(&request.0.to_le_bytes());
            fields[24..32].copy_from_slice(&acked_below.0.to_le_bytes());
            fields[32..40].copy_from_slice(&checksum.to_le_bytes());
        }
        Origin::Tick => fields[0] = 3,
        // The tag 4 marks a trace context.
        Origin::Change => fields[0] = 5,
    }
    fields[40..].copy_from_slice(&head.end.to_le_bytes());
    fields
}

/// Hashes many small fields as one byte string. It buffers them, because the hasher is faster on large
/// inputs. An input that fits the buffer is hashed in one call, without a streaming hasher.
struct FieldHasher {
    hasher: Option<Xxh3>,
    bytes: [u8; Self::BYTES],
    len: usize,
}

impl FieldHasher {
    const BYTES: usize = 1024;

    fn new() -> Self {
        Self { hasher: None, bytes: [0; Self::BYTES], len: 0 }
    }

    #[inline]
    fn put<const N: usize>(&mut self, field: &[u8; N]) {
        if self.len + N > Self::BYTES {
            self.flush();
        }
        self.bytes[self.len..self.len + N].copy_from_slice(field);
        self.len += N;
    }

    fn flush(&mut self) {
        self.hasher.get_or_insert_with(Xxh3::new).update(&self.bytes[..self.len]);
        self.len = 0;
    }

    /// Returns the hash of all fields followed by `body`.
    fn finish(&mut self, body: &[u8]) -> u128 {
        if self.hasher.is_none()
            && let Some(rest) = self.bytes[self.len..].get_mut(..body.len())
        {
            rest.copy_from_slice(body);
            return xxh3_128(&self.bytes[..self.len + body.len()]);
        }

        self.flush();
        let hasher = self.hasher.get_or_insert_with(Xxh3::new);
        hasher.update(body);
        hasher.digest128()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::{Request, RunBuilder};

    fn entry(ops: u64, bytes: usize) -> Entry {
        let mut run = RunBuilder::default();
        for n in 0..ops {
            let origin = Origin::Register { client: crate::ClientId(n.into()) };
            run.push(&Request::new(origin, alloc::vec![n as u8; bytes].into()));
        }
        Entry::new(OpNumber(3), ViewNumber(1), 7, Hash(5), run.finish())
    }

    /// The hash is part of the format, so it must depend only on the bytes and their order.
    #[test]
    fn the_hash_does_not_depend_on_how_its_input_is_chunked() {
        for (ops, bytes) in
            [(1, 0), (1, 80), (1, 939), (1, 940), (1, 941), (22, 1), (23, 0), (100, 80)]
        {
            let entry = entry(ops, bytes);
            let mut text = alloc::vec::Vec::new();
            text.extend_from_slice(&5u128.to_le_bytes());
            [3u64, 1, 7].iter().for_each(|field| text.extend_from_slice(&field.to_le_bytes()));
            for head in entry.run().heads() {
                text.extend_from_slice(&head_fields(head));
            }
            text.extend_from_slice(entry.run().body());
            assert_eq!(entry.hash(), Hash(xxh3_128(&text)), "{ops} operations of {bytes} bytes");
        }
    }

    #[test]
    fn is_intact_checks_the_hash_of_a_decoded_entry_or_an_attached_body() {
        let mut own = entry(2, 8);
        assert!(own.is_intact());
        own.attach(Bytes::from_static(b"sixteen bytes!!!"));
        assert!(!own.is_intact(), "another body");

        let mut bytes = alloc::vec::Vec::new();
        entry(2, 8).encode(&mut bytes);
        assert!(Entry::decode(&mut bytes.clone().into()).is_ok_and(|decoded| decoded.is_intact()));
        *bytes.last_mut().expect("there are some") ^= 1;
        assert!(Entry::decode(&mut bytes.into()).is_ok_and(|decoded| !decoded.is_intact()));
    }
}
