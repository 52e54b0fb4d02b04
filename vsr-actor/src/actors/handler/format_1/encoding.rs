//! Encodes and measures values under the rules of format 1, which may never change.

use crate::{
    actors::{
        handler::types::Call,
        model::{
            Encoded, Failure,
            bugs::Bug,
            limits::at_most,
            summary::{SIZE_PER_BYTE_MAX, Summary},
            value::decode,
        },
    },
    codec,
};
use serde::{Serialize, de::DeserializeOwned};

/// Replaces the contents of `into` with the encoding of `value`.
pub(in crate::actors) fn encode<T: Serialize>(
    value: &T,
    into: &mut Vec<u8>,
) -> Result<(), Failure> {
    into.clear();
    codec::encode_unmarked_leniently(value, into).map_err(Failure::unencodable::<T>)
}

/// Like [`encode`], and checks that the bytes can be decoded. The codec's usual check remembers the shapes
/// that it has seen in this process, so its result could differ between replicas.
pub(super) fn encode_checked<T: Serialize + DeserializeOwned>(
    value: &T,
    into: &mut Vec<u8>,
) -> Result<(), Failure> {
    encode(value, into)?;
    decode::<T>(into).map(drop).map_err(|error| Failure::unencodable::<T>(error.why))
}

/// Encodes a message, an effect or an event, whose bytes must pass `check`.
pub(in crate::actors) fn encode_output<T: Serialize>(
    call: &mut Call<'_>,
    value: &T,
    check: impl FnOnce(&[u8]) -> Result<(), Failure>,
) -> Result<Encoded, Failure> {
    let bytes = &mut call.outputs.bytes;
    encode(value, bytes)?;
    check(bytes)?;
    check_size(value, bytes.len(), 0, "message_bytes_max", call.limits.message_bytes_max)?;
    Ok(Encoded(bytes.as_slice().into()))
}

/// Checks the size of a value whose encoding has `bytes` bytes, together with `more`.
pub(super) fn check_size<T: Serialize>(
    value: &T,
    bytes: usize,
    more: u64,
    limit: &str,
    max: u64,
) -> Result<(), Failure> {
    if Bug::LimitEncodedBytes.is_planted() {
        return at_most(limit, bytes as u64 + more, max);
    }
    // Most values are too small to need measuring.
    if bytes as u64 * SIZE_PER_BYTE_MAX + more <= max {
        return Ok(());
    }
    at_most(limit, Summary::of(value)?.size + more, max)
}
