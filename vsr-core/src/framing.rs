//! The byte layout of messages, entries and records.
//!
//! A message is a header, the encoded message, and then its payloads as raw bytes. Entries and records have
//! no version or checksum, because the files that store them have their own.

use crate::{
    codec::{
        DecodeError, FORMAT_VERSION, FORMAT_VERSION_OF_CHANGES, FORMAT_VERSION_OF_HISTORIES,
        decode_value, encode_value, put_value,
    },
    entry::Entry,
    id::EpochNumber,
    membership::Record,
    message::{Body, Message, Part},
    run::checksum,
    suffix::Suffix,
    trailing::Trailing,
};
use alloc::{string::ToString, vec::Vec};
use bytes::{Buf, Bytes};

/// Version, length of the encoded message, checksum of all that follows.
const HEADER_BYTES: usize = 1 + size_of::<u32>() + size_of::<u64>();

impl Entry {
    /// Appends the entry to `out` for storage: the length of its heads as four bytes, the heads, and the
    /// operations. The layout is stable, because storages depend on it.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.reserve(size_hint(self.len(), self.bytes()));
        let start = out.len();
        out.extend_from_slice(&[0; 4]);
        let heads_len = put_value(out, self);
        out[start..start + 4].copy_from_slice(&heads_len.to_le_bytes());
        out.extend_from_slice(self.run().body());
    }

    /// Decodes and consumes one entry at the start of `bytes`. Its operations are slices of `bytes`, not
    /// copies. This does not check that the entry [is intact](Self::is_intact).
    ///
    /// # Errors
    /// Returns an error if the bytes are malformed. No input causes a panic or an unbounded allocation.
    pub fn decode(bytes: &mut Bytes) -> Result<Self, DecodeError> {
        let mut length = take(bytes, 4)?;
        let heads = take(bytes, length.get_u32_le().into())?;
        let mut entry: Self = decode_value(&heads)?;

        if entry.run().is_empty() {
            return Err(DecodeError::Malformed("an entry without operations".to_string()));
        }
        // `Entry::last` would overflow.
        if entry.first().0.checked_add(entry.len() as u64).is_none() {
            return Err(DecodeError::Malformed(
                "the op-numbers of an entry exceed 64 bits".to_string(),
            ));
        }

        entry.attach(take(bytes, entry.trailing_len() as u64)?);
        Ok(entry)
    }
}

impl Record {
    /// Encodes the record for storage. The layout is stable, because storages depend on it.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode_value(self)
    }

    /// Decodes a record. `bytes` must contain nothing else.
    ///
    /// # Errors
    /// Returns an error if the bytes are malformed. No input causes a panic or an unbounded allocation.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_value(bytes)
    }
}

impl Message {
    /// Encodes the message for a transport. A message that is not [loaded](Self::is_loaded) is loaded first.
    /// If its snapshot chunk cannot be read, the chunk is left empty: the receiver rejects it and asks again.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        self.encode_behind(&mut bytes);
        bytes.into()
    }

    /// Appends the result of [`encode`](Self::encode) to `out`.
    pub fn encode_behind(&self, out: &mut Vec<u8>) {
        if self.is_loaded() {
            return self.encode_loaded(out);
        }

        let mut message = self.clone();
        if message.load().is_err()
            && let Some(piece) = message.body.piece_mut()
        {
            piece.bytes = Trailing::default();
        }
        message.encode_loaded(out);
    }

    fn encode_loaded(&self, out: &mut Vec<u8>) {
        out.reserve(self.size_hint());
        let start = out.len();
        out.extend_from_slice(&[0; HEADER_BYTES]);
        let meta_len = put_value(out, self);
        self.body.each_payload(&mut |_, payload| out.extend_from_slice(payload));

        let (header, rest) = out[start..].split_at_mut(HEADER_BYTES);
        header[0] = self.format();
        header[1..5].copy_from_slice(&meta_len.to_le_bytes());
        header[5..].copy_from_slice(&checksum(rest).to_le_bytes());
    }

    fn format(&self) -> u8 {
        // Use the lowest version that can express the message, so that older releases can read it.
        if let Body::Bootstrap(body) = &self.body
            && body.membership.as_ref().is_some_and(|membership| membership.history().is_some())
        {
            return FORMAT_VERSION_OF_HISTORIES;
        }

        let has_boundary = |suffix: &Suffix| suffix.entries.iter().any(Entry::is_boundary);
        let is_later = self.epoch > EpochNumber(0)
            || match &self.body {
                Body::Bootstrap(body) => body
                    .membership
                    .as_ref()
                    .is_some_and(|membership| membership.epoch > EpochNumber(0)),
                Body::Prepare { entry, .. } => entry.is_boundary(),
                Body::DoViewChange(body) => has_boundary(&body.suffix),
                Body::StartView(body) => has_boundary(&body.suffix),
                Body::NewState(body) => {
                    matches!(&body.part, Part::Entries(suffix) if has_boundary(suffix))
                }
                _ => false,
            };
        if is_later { FORMAT_VERSION_OF_CHANGES } else { FORMAT_VERSION }
    }

    /// Estimates the encoded size without encoding the message, for example to bound a queue.
    #[must_use]
    pub fn size_hint(&self) -> usize {
        let mut bytes = size_hint(0, 0);
        self.body
            .each_payload(&mut |operations, payload| bytes += size_hint(operations, payload.len()));
        bytes
    }

    /// Decodes a message. Its payloads are slices of `frame`, not copies.
    ///
    /// # Errors
    /// Returns an error if the bytes are malformed. No input causes a panic or an unbounded allocation.
    pub fn decode(mut frame: Bytes) -> Result<Self, DecodeError> {
        if frame.len() < HEADER_BYTES {
            return Err(DecodeError::Short { missing: (HEADER_BYTES - frame.len()) as u64 });
        }

        let version = frame.get_u8();
        if !(FORMAT_VERSION..=FORMAT_VERSION_OF_HISTORIES).contains(&version) {
            return Err(DecodeError::Version { found: version });
        }

        let meta_len = frame.get_u32_le();
        let sum = frame.get_u64_le();
        if sum != checksum(&frame) {
            return Err(DecodeError::Damaged);
        }

        let meta = take(&mut frame, meta_len.into())?;
        let mut message: Self = decode_value(&meta)?;
        message.body.attach_payloads(&mut |len| take(&mut frame, len))?;
        match frame.len() {
            0 => Ok(message),
            extra => Err(DecodeError::Long { extra }),
        }
    }
}

impl Suffix {
    /// Returns about how many bytes the entries add to a message.
    pub(crate) fn size_hint(&self) -> u64 {
        self.entries.iter().map(|entry| size_hint(entry.len(), entry.bytes()) as u64).sum()
    }
}

/// Estimates the encoded size of `operations` operations with `bytes` bytes of payload in total.
pub(crate) fn size_hint(operations: usize, bytes: usize) -> usize {
    128 + 48 * operations + bytes
}

fn take(frame: &mut Bytes, len: u64) -> Result<Bytes, DecodeError> {
    match usize::try_from(len).ok().filter(|len| *len <= frame.len()) {
        Some(len) => Ok(frame.split_to(len)),
        None => Err(DecodeError::Short { missing: len - frame.len() as u64 }),
    }
}

/// Returns the next payload of the given length.
type Take<'a> = &'a mut dyn FnMut(u64) -> Result<Bytes, DecodeError>;

/// The payloads of a message, in the order in which they follow it, each with the number of operations in it.
impl Body {
    fn each_payload(&self, visit: &mut dyn FnMut(usize, &[u8])) {
        match self {
            Self::Request(run) => visit(run.len(), run.body()),
            Self::Prepare { entry, .. } => visit(entry.len(), entry.run().body()),
            Self::DoViewChange(body) => body.suffix.each_payload(visit),
            Self::StartView(body) => body.suffix.each_payload(visit),
            Self::NewState(body) => match &body.part {
                Part::Snapshot(piece) => visit(0, piece.bytes.here()),
                Part::Entries(suffix) => suffix.each_payload(visit),
            },

            Self::Bootstrap(_)
            | Self::PrepareOk { .. }
            | Self::Commit { .. }
            | Self::StartViewChange
            | Self::GetState { .. }
            | Self::Digests(_)
            | Self::Recovery { .. }
            | Self::RecoveryResponse(_)
            | Self::Probe { .. }
            | Self::ProbeOk { .. }
            | Self::ReadIndex { .. }
            | Self::ReadIndexOk { .. }
            | Self::Wake => {}
        }
    }

    fn attach_payloads(&mut self, take: Take<'_>) -> Result<(), DecodeError> {
        match self {
            Self::Request(run) => run.attach(take(run.trailing_len() as u64)?),
            Self::Prepare { entry, .. } => entry.attach(take(entry.trailing_len() as u64)?),
            Self::DoViewChange(body) => body.suffix.attach_payloads(take)?,
            Self::StartView(body) => body.suffix.attach_payloads(take)?,
            Self::NewState(body) => match &mut body.part {
                Part::Snapshot(piece) => piece.bytes.attach(take(piece.bytes.len())?),
                Part::Entries(suffix) => suffix.attach_payloads(take)?,
            },

            Self::Bootstrap(_)
            | Self::PrepareOk { .. }
            | Self::Commit { .. }
            | Self::StartViewChange
            | Self::GetState { .. }
            | Self::Digests(_)
            | Self::Recovery { .. }
            | Self::RecoveryResponse(_)
            | Self::Probe { .. }
            | Self::ProbeOk { .. }
            | Self::ReadIndex { .. }
            | Self::ReadIndexOk { .. }
            | Self::Wake => {}
        }
        Ok(())
    }
}

impl Suffix {
    fn each_payload(&self, visit: &mut dyn FnMut(usize, &[u8])) {
        self.entries.iter().for_each(|entry| visit(entry.len(), entry.run().body()));
    }

    fn attach_payloads(&mut self, take: Take<'_>) -> Result<(), DecodeError> {
        self.entries.iter_mut().try_for_each(|entry| {
            entry.attach(take(entry.trailing_len() as u64)?);
            Ok(())
        })
    }
}
