//! The serialized state of a state machine. It may be larger than memory, so it is identified by its digest
//! and read in chunks.

use alloc::{string::String, sync::Arc, vec::Vec};
use bytes::Bytes;
use core::{
    any::Any,
    fmt,
    hash::{Hash, Hasher},
};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

/// Immutable bytes that need not be in memory, typically a file.
///
/// Reading may block on a disk, so it never happens on a replica's task. The host reads a blob when it
/// encodes a message, or writes or restores a snapshot. An implementation may free the underlying storage
/// when it is dropped, and may be slow unless it is read in order.
pub trait Blob: Any + fmt::Debug + Send + Sync {
    /// Returns the length in bytes.
    fn len(&self) -> u64;

    /// Returns whether the blob is empty.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Reads `bytes_max` bytes at `offset`, or fewer at the end of the blob.
    ///
    /// # Errors
    /// Returns an error if the bytes cannot be read.
    fn read(&self, offset: u64, bytes_max: usize) -> Result<Bytes, BlobError>;

    /// Announces that another replica has begun to fetch the snapshot, and will soon read this blob from its
    /// start. It must not block.
    fn will_be_read(&self) {}
}

/// An error from reading or storing a [`Blob`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BlobError(String);

impl BlobError {
    /// Creates an error with the given message.
    pub fn new(what: impl Into<String>) -> Self {
        Self(what.into())
    }

    /// Returns the message.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// An in-memory blob. Reads return slices, not copies.
impl Blob for Bytes {
    fn len(&self) -> u64 {
        self.as_ref().len() as u64
    }

    fn read(&self, offset: u64, bytes_max: usize) -> Result<Bytes, BlobError> {
        Ok(slice(self, offset, bytes_max))
    }
}

/// Returns up to `bytes_max` bytes at `offset`.
pub(crate) fn slice(bytes: &Bytes, offset: u64, bytes_max: usize) -> Bytes {
    let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
    let end = start.saturating_add(bytes_max).min(bytes.len());
    bytes.slice(start..end)
}

/// The serialized state of a state machine, with its digest. States with the same length and digest are
/// equal.
#[derive(Clone, Debug)]
pub struct State {
    blob: Arc<dyn Blob>,
    digest: u128,
}

/// Computes the digest of a [`State`] incrementally.
///
/// It is the xxh3 hash of the bytes, except for a stream of records, which is how actors on disk travel. That
/// has the sum of its records' hashes, which its writer knows without reading them all.
///
/// ```
/// use std::sync::Arc;
/// use vsr_core::{State, StateDigest};
///
/// let bytes = bytes::Bytes::from_static(b"the state");
/// let mut digest = StateDigest::new();
/// bytes.chunks(4).for_each(|chunk| digest.update(chunk));
/// let state = State::new(Arc::new(bytes.clone()), digest.finish());
/// assert_eq!(state, State::from(bytes));
/// ```
#[derive(Clone, Default)]
pub struct StateDigest {
    /// Hashes all bytes, or in a stream of records the unfinished frame.
    hasher: Xxh3,
    phase: Phase,
}

#[derive(Clone, Copy)]
enum Phase {
    /// The bytes so far are this many of the magic of a stream of records.
    Start(usize),
    Plain,
    /// Each frame is its length in four bytes, and its contents.
    Frames {
        sum: u128,
        length: u64,
        length_bytes: u32,
    },
}

impl Default for Phase {
    fn default() -> Self {
        Self::Start(0)
    }
}

impl StateDigest {
    /// The start of a stream of records, including the number of its format.
    #[doc(hidden)]
    pub const RECORDS_MAGIC: [u8; 12] = *b"vsr-records\x01";

    /// Creates a digest of no bytes.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds `bytes` to the digest.
    pub fn update(&mut self, mut bytes: &[u8]) {
        if let Phase::Start(seen) = self.phase {
            let rest = &Self::RECORDS_MAGIC[seen..];
            if let Some(frames) = bytes.strip_prefix(rest) {
                self.phase = Phase::Frames { sum: 0, length: 0, length_bytes: 0 };
                bytes = frames;
                self.hasher.reset();
            } else {
                self.phase = if rest.starts_with(bytes) {
                    Phase::Start(seen + bytes.len())
                } else {
                    Phase::Plain
                };
            }
        }

        let Phase::Frames { sum, length, length_bytes } = &mut self.phase else {
            return self.hasher.update(bytes);
        };

        loop {
            while *length_bytes < 4 {
                let Some((byte, rest)) = bytes.split_first() else { return };
                *length |= u64::from(*byte) << (8 * *length_bytes);
                *length_bytes += 1;
                bytes = rest;
            }

            let Some((end, rest)) =
                usize::try_from(*length).ok().and_then(|length| bytes.split_at_checked(length))
            else {
                // A `length_bytes` of 5 marks a frame that the hasher has begun. `length` is then
                // what is left of it.
                *length -= bytes.len() as u64;
                *length_bytes = 5;
                return self.hasher.update(bytes);
            };

            let hash = if *length_bytes == 4 {
                xxh3_128(end)
            } else {
                self.hasher.update(end);
                core::mem::take(&mut self.hasher).digest128()
            };
            *sum = sum.wrapping_add(hash);
            *length = 0;
            *length_bytes = 0;
            bytes = rest;
        }
    }

    /// Returns the digest of all bytes added so far.
    #[must_use]
    pub fn finish(&self) -> u128 {
        match self.phase {
            Phase::Frames { sum, length_bytes: 0, .. } => sum,
            Phase::Frames { sum, .. } => sum.wrapping_add(!self.hasher.digest128()),
            Phase::Start(_) | Phase::Plain => self.hasher.digest128(),
        }
    }
}

impl fmt::Debug for StateDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StateDigest({:032x})", self.finish())
    }
}

impl State {
    /// Creates a state from `blob`. `digest` must be the [`StateDigest`] of its bytes.
    #[must_use]
    pub fn new(blob: Arc<dyn Blob>, digest: u128) -> Self {
        Self { blob, digest }
    }

    /// Returns the length in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.blob.len()
    }

    /// Returns whether the state is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.blob.is_empty()
    }

    /// Returns the digest.
    #[must_use]
    pub fn digest(&self) -> u128 {
        self.digest
    }

    /// Returns the underlying blob. A storage can downcast it to recognize its own blobs.
    #[must_use]
    pub fn blob(&self) -> &Arc<dyn Blob> {
        &self.blob
    }

    /// Reads `bytes_max` bytes at `offset`, or fewer at the end. This may block on a disk.
    ///
    /// # Errors
    /// Returns an error if the bytes cannot be read, or if the blob returns the wrong number of bytes.
    pub fn read(&self, offset: u64, bytes_max: usize) -> Result<Bytes, BlobError> {
        let bytes = self.blob.read(offset, bytes_max)?;
        let expected = self.len().saturating_sub(offset).min(bytes_max as u64);
        if bytes.len() as u64 == expected {
            Ok(bytes)
        } else {
            let got = bytes.len();
            Err(BlobError(alloc::format!(
                "read {got} bytes at offset {offset}, but expected {expected}"
            )))
        }
    }
}

impl State {
    /// Like `read`, but never blocks. Returns `None` if the state is not in memory.
    pub(crate) fn in_memory(&self, offset: u64, bytes_max: usize) -> Option<Bytes> {
        let bytes = (&*self.blob as &dyn Any).downcast_ref::<Bytes>()?;
        Some(slice(bytes, offset, bytes_max))
    }
}

impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        (self.len(), self.digest) == (other.len(), other.digest)
    }
}

impl Eq for State {}

impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.len(), self.digest).hash(hasher);
    }
}

/// Creates an in-memory state. This hashes all bytes, so do not call it on the replica's task for a large
/// state.
impl From<Bytes> for State {
    fn from(bytes: Bytes) -> Self {
        let mut digest = StateDigest::new();
        digest.update(&bytes);
        Self { digest: digest.finish(), blob: Arc::new(bytes) }
    }
}

impl From<Vec<u8>> for State {
    fn from(bytes: Vec<u8>) -> Self {
        Bytes::from(bytes).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A blob that reports more bytes than it has.
    #[derive(Debug)]
    struct Shrunk;

    impl Blob for Shrunk {
        fn len(&self) -> u64 {
            10
        }

        fn read(&self, _offset: u64, _bytes_max: usize) -> Result<Bytes, BlobError> {
            Ok(Bytes::from_static(b"few"))
        }
    }

    #[test]
    fn a_state_in_memory_is_read_without_a_copy() {
        let bytes = Bytes::from_static(b"the state");
        let state = State::from(bytes.clone());
        assert_eq!(state.read(4, 100).as_deref(), Ok(&b"state"[..]));
        assert_eq!(state.read(4, 2).map(|read| read.as_ptr()), Ok(bytes[4..].as_ptr()));
        assert_eq!(state.read(u64::MAX, 2).as_deref(), Ok(&b""[..]));
    }

    fn digest(bytes: &[u8], chunk: usize) -> u128 {
        let mut digest = StateDigest::new();
        bytes.chunks(chunk).for_each(|chunk| digest.update(chunk));
        digest.finish()
    }

    #[test]
    fn a_stream_of_records_has_the_sum_of_its_frames_and_any_other_state_its_hash() {
        let frames: [&[u8]; 4] = [b"one", &[7; 300], b"three", b""];
        let mut stream = StateDigest::RECORDS_MAGIC.to_vec();
        for frame in frames {
            stream.extend((frame.len() as u32).to_le_bytes().iter().chain(frame));
        }
        let sum = frames.into_iter().map(xxh3_128).fold(0, u128::wrapping_add);

        for chunk in 1..=stream.len() {
            assert_eq!(digest(&stream, chunk), sum, "chunks of {chunk}");
            for plain in [&b"vsr-rec"[..], b"vsr-records\x02 and more", &stream[1..]] {
                assert_eq!(digest(plain, chunk), xxh3_128(plain));
            }
        }

        for at in 0..stream.len() {
            let mut flipped = stream.clone();
            flipped[at] ^= 1;
            assert!(digest(&flipped, 9) != sum && digest(&stream[..at], 9) != sum, "byte {at}");
        }
    }

    #[test]
    fn bytes_that_are_missing_are_an_error() {
        let state = State::new(Arc::new(Shrunk), 0);
        assert!(state.read(7, 3).is_ok() && state.read(0, 3).is_ok());
        assert!(state.read(0, 4).is_err() && state.read(8, 3).is_err());
    }
}
