//! The binary format of values, its versions and its errors. [`framing`](crate::framing) builds on it.
//!
//! The format is bincode 2.0.1. The version is pinned because 3.0.0 is empty, and all versions are
//! unmaintained (RUSTSEC-2025-0141, no known vulnerability). Payloads bypass bincode, decoding has a size
//! limit, and tests compare the bytes with stored fixtures. All types implement serde's traits, so another
//! format could replace it. That would change [`FORMAT_VERSION`], the TCP handshake and the files on disk.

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
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

/// The base version of the message format. A version changes whenever the meaning of any byte does.
///
/// Each message uses the lowest version that can express it, so older releases can read it if possible.
/// [`FORMAT_VERSION_OF_CHANGES`] only appears with the first membership change, which the primary proposes
/// only when all reachable members support it.
pub const FORMAT_VERSION: u8 = 4;

/// The version of messages that belong to an epoch after the first, or that contain a reconfiguration entry.
pub const FORMAT_VERSION_OF_CHANGES: u8 = 5;

/// The version of messages that announce a membership with a [`History`](crate::History). Only seeded,
/// restored and forced groups send them, and a replica cannot join such a group without reading one.
pub const FORMAT_VERSION_OF_HISTORIES: u8 = 6;

/// Why bytes could not be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The message has an unsupported format version.
    #[error(
        "unsupported format version {found}: this binary supports {FORMAT_VERSION} to {FORMAT_VERSION_OF_HISTORIES}"
    )]
    Version {
        /// The version found.
        found: u8,
    },
    /// The checksum does not match.
    #[error("the message was damaged in transit: its checksum does not match")]
    Damaged,
    /// The input is shorter than its announced length.
    #[error("the message is truncated: {missing} bytes are missing")]
    Short {
        /// The number of missing bytes.
        missing: u64,
    },
    /// The input is longer than its announced length.
    #[error("{extra} unexpected bytes follow the message")]
    Long {
        /// The number of extra bytes.
        extra: usize,
    },
    /// The input is not a valid encoding.
    #[error("malformed message: {0}")]
    Malformed(String),
}

/// The largest encoded value, without its payloads.
const META_BYTES_MAX: usize = 512 << 20;

fn format() -> impl config::Config {
    config::standard().with_fixed_int_encoding().with_limit::<META_BYTES_MAX>()
}

/// Encodes a value for storage, without a message header.
pub(crate) fn encode_value<T: Serialize>(value: &T) -> Bytes {
    let mut bytes = Vec::new();
    put_value(&mut bytes, value);
    bytes.into()
}

/// Appends the encoding of `value` to `out`, and returns its length.
pub(crate) fn put_value<T: Serialize>(out: &mut Vec<u8>, value: &T) -> u32 {
    let start = out.len();
    bincode::serde::encode_into_writer(value, VecWriter(out), format())
        .expect("memory takes it, and its types can be written");
    (out.len() - start) as u32
}

/// Appends to a vector.
struct VecWriter<'a>(&'a mut Vec<u8>);

impl Writer for VecWriter<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

/// Decodes a value written by [`encode_value`]. Trailing bytes are an error.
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
/// Bincode allocates a string at its announced length before it reads it, and only the limit stops that. The
/// limit is a constant, so the part of it that exceeds the input is used up first.
struct Bounded<T>(T);

impl<T: DeserializeOwned> Decode<usize> for Bounded<T> {
    #[inline]
    fn decode<D: Decoder<Context = usize>>(decoder: &mut D) -> Result<Self, BincodeError> {
        let excess = META_BYTES_MAX.saturating_sub(*decoder.context());
        decoder.claim_bytes_read(excess)?;
        Compat::decode(decoder).map(|Compat(value)| Self(value))
    }
}
