//! Messages as bytes: a version, the encoded message, and behind it the payloads, raw. And what a storage keeps: entries and records,
//! without a version and a checksum, for the file they are in has its own.
//!
//! `Message::encode` and `Message::decode` are here, not in vsr-actor, because every transport of a user's own calls them, and only the crate of
//! `Message` can give it methods.
//!
//! The format is bincode 2.0.1, pinned: version 3.0.0 is empty, and all are unmaintained (RUSTSEC-2025-0141, no known vulnerability). Payloads do
//! not go through it here, it decodes with a limit, and tests compare its bytes with stored ones. Only this module, `codec` of vsr-actor and
//! the handshake of its TCP transport use it. Their types have serde's traits, so another format (postcard is the nearest) can replace it.
//! That changes [`FORMAT_VERSION`], the version of the handshake, and what storages hold.

use crate::{
    entry::Entry,
    id::EpochNumber,
    membership::Record,
    message::{Body, Message, Part, Suffix},
    run::checksum,
    trailing::Trailing,
};
use alloc::{
    string::{String, ToString},
    vec::Vec,
};
use bincode::{
    Decode, config,
    de::Decoder,
    enc::write::Writer,
    error::{DecodeError as BincodeError, EncodeError},
    serde::Compat,
};
use bytes::{Buf, Bytes};
use serde::{Serialize, de::DeserializeOwned};

/// The version of the format; it changes when the meaning of any byte does. Replicas with different versions do not understand each other.
///
/// Messages that a version before changes of the members could not read are of the one behind it, [`FORMAT_VERSION_OF_CHANGES`]. There are none
/// before the first change, and a change is proposed when everybody who is heard reads them.
pub const FORMAT_VERSION: u8 = 4;

/// The version of messages that hold a later membership than the first, or a boundary.
pub const FORMAT_VERSION_OF_CHANGES: u8 = 5;

/// The version of messages that announce a membership with a [`History`](crate::History). Only seeded, restored and forced groups send them, and
/// a replica cannot join such a group without reading one.
pub const FORMAT_VERSION_OF_HISTORIES: u8 = 6;

/// Version, length of the encoded message, checksum of all that follows.
const HEADER_BYTES: usize = 1 + size_of::<u32>() + size_of::<u64>();

/// Why bytes are not a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// Written by another version.
    #[error(
        "format version {found}, but only {FORMAT_VERSION} to {FORMAT_VERSION_OF_HISTORIES} are understood here"
    )]
    Version {
        /// The version found.
        found: u8,
    },
    /// Its checksum does not fit.
    #[error("the message was damaged on its way")]
    Damaged,
    /// Shorter than what it announces.
    #[error("the message ends in the middle: {missing} bytes are missing")]
    Short {
        /// How many.
        missing: u64,
    },
    /// Longer than what it announces.
    #[error("{extra} bytes follow the message")]
    Long {
        /// How many.
        extra: usize,
    },
    /// Not a message.
    #[error("not a message: {0}")]
    Malformed(String),
}

/// The largest encoded value, without its payloads.
const META_BYTES_MAX: usize = 512 << 20;

fn format() -> impl config::Config {
    config::standard().with_fixed_int_encoding().with_limit::<META_BYTES_MAX>()
}

/// A value that is not a message, for what is kept rather than sent.
pub(crate) fn encode_value<T: Serialize>(value: &T) -> Bytes {
    let mut bytes = Vec::new();
    put_value(&mut bytes, value);
    bytes.into()
}

/// Adds what [`encode_value`] writes to `out`. How many bytes that was.
fn put_value<T: Serialize>(out: &mut Vec<u8>, value: &T) -> u32 {
    let start = out.len();
    bincode::serde::encode_into_writer(value, Behind(out), format())
        .expect("memory takes it, and its types can be written");
    (out.len() - start) as u32
}

/// Writes behind what is there.
struct Behind<'a>(&'a mut Vec<u8>);

impl Writer for Behind<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

/// The value that [`encode_value`] wrote, and nothing behind it.
pub(crate) fn decode_value<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let (Bounded(value), read) =
        bincode::decode_from_slice_with_context(bytes, format(), bytes.len()).map_err(malformed)?;
    match bytes.len() - read {
        0 => Ok(value),
        extra => Err(DecodeError::Long { extra }),
    }
}

fn malformed(error: BincodeError) -> DecodeError {
    DecodeError::Malformed(match error {
        BincodeError::LimitExceeded => "a field is longer than the rest of the input".to_string(),
        other => other.to_string(),
    })
}

/// Decodes a value with the length of the input, which is the context, as the limit.
///
/// Bincode allocates a string at its announced length before it reads it, and only the limit stops that. The limit is a constant, so the part of it
/// that exceeds the input is used up first.
struct Bounded<T>(T);

impl<T: DeserializeOwned> Decode<usize> for Bounded<T> {
    #[inline]
    fn decode<D: Decoder<Context = usize>>(decoder: &mut D) -> Result<Self, BincodeError> {
        let excess = META_BYTES_MAX.saturating_sub(*decoder.context());
        decoder.claim_bytes_read(excess)?;
        Compat::decode(decoder).map(|Compat(value)| Self(value))
    }
}

impl Entry {
    /// Adds the entry to `out`, for a storage: the length of its heads as four bytes, the heads, the operations. The form is fixed:
    /// another one would be another version of every storage that uses it.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.reserve(size_hint(self.len(), self.bytes()));
        let start = out.len();
        out.extend_from_slice(&[0; 4]);
        let heads_len = put_value(out, self);
        out[start..start + 4].copy_from_slice(&heads_len.to_le_bytes());
        out.extend_from_slice(self.run().body());
    }

    /// The entry that [`encode`](Self::encode) wrote at the beginning of `bytes`, which is taken off. Its operations are slices of
    /// `bytes`, not copies. Whether the entry [is intact](Self::is_intact) is another question.
    ///
    /// # Errors
    /// What is wrong with the bytes. Any bytes may be given; none makes it panic or allocate without bound.
    pub fn decode(bytes: &mut Bytes) -> Result<Self, DecodeError> {
        let mut length = take(bytes, 4)?;
        let heads = take(bytes, length.get_u32_le().into())?;
        let mut entry: Self = decode_value(&heads)?;
        if entry.run().is_empty() {
            return Err(DecodeError::Malformed("an entry without operations".to_string()));
        }
        if entry.first().0.checked_add(entry.len() as u64).is_none() {
            return Err(DecodeError::Malformed("the op-numbers of an entry exceed 64 bits".to_string()));
        }
        entry.attach(take(bytes, entry.trailing_len() as u64)?);
        Ok(entry)
    }
}

impl Record {
    /// The record as bytes, for a storage. The form is fixed: another one would be another version of every storage that uses it.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        encode_value(self)
    }

    /// The record that [`encode`](Self::encode) wrote, and nothing behind it.
    ///
    /// # Errors
    /// What is wrong with the bytes. Any bytes may be given; none makes it panic or allocate without bound.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_value(bytes)
    }
}

impl Message {
    /// The message as bytes, for a transport that carries bytes. One that is not [loaded](Self::is_loaded) is read first, and if its
    /// piece of a snapshot cannot be read, it goes without: nobody takes that, and the protocol asks again.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        self.encode_behind(&mut bytes);
        bytes.into()
    }

    /// Adds what [`encode`](Self::encode) writes to `out`.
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
        if let Body::Bootstrap(body) = &self.body
            && body.membership.as_ref().is_some_and(|it| it.history().is_some())
        {
            return FORMAT_VERSION_OF_HISTORIES;
        }
        let has_boundary = |suffix: &Suffix| suffix.entries.iter().any(Entry::is_boundary);
        let is_later = self.epoch > EpochNumber(0)
            || match &self.body {
                Body::Bootstrap(body) => body.membership.as_ref().is_some_and(|it| it.epoch > EpochNumber(0)),
                Body::Prepare { entry, .. } => entry.is_boundary(),
                Body::DoViewChange(body) => has_boundary(&body.suffix),
                Body::StartView(body) => has_boundary(&body.suffix),
                Body::NewState(body) => matches!(&body.part, Part::Entries(suffix) if has_boundary(suffix)),
                _ => false,
            };
        if is_later { FORMAT_VERSION_OF_CHANGES } else { FORMAT_VERSION }
    }

    /// About how many bytes [`encode`](Self::encode) writes, without writing them: for bounds of queues.
    #[must_use]
    pub fn size_hint(&self) -> usize {
        let mut bytes = size_hint(0, 0);
        self.body.each_payload(&mut |operations, payload| bytes += size_hint(operations, payload.len()));
        bytes
    }

    /// The message that [`encode`](Self::encode) wrote. Payloads are slices of `frame`, not copies.
    ///
    /// # Errors
    /// What is wrong with the bytes. Any bytes may be given; none makes it panic or allocate without bound.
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

/// About how many bytes operations take that have so many together: with what is around each, and around all.
fn size_hint(operations: usize, bytes: usize) -> usize {
    128 + 48 * operations + bytes
}

fn take(frame: &mut Bytes, len: u64) -> Result<Bytes, DecodeError> {
    match usize::try_from(len).ok().filter(|len| *len <= frame.len()) {
        Some(len) => Ok(frame.split_to(len)),
        None => Err(DecodeError::Short { missing: len - frame.len() as u64 }),
    }
}

/// Gives out the next payload of a given length.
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
