//! Runs one handler. Limits count the [size](Summary::size) of a value, because its bytes differ between
//! replicas.

use crate::{
    actors::{
        Actor, ActorContext, Encoded, Failure,
        bugs::Bug,
        limits::at_most,
        state::record::ActorRecord,
        summary::{SIZE_PER_BYTE_MAX, Summary},
        types::{AnyMessage, Call, Failed, Format1Reply, stored, upgraded},
        value::decode,
    },
    codec,
    util::panics::caught,
};
use serde::{Serialize, de::DeserializeOwned};

pub(in crate::actors) fn handle<A: Actor>(
    call: Call<'_>,
    record: &mut ActorRecord<'_>,
    message: AnyMessage,
    reply: Option<&mut Format1Reply>,
) -> Result<(), Failed> {
    let message = message.into_inner::<A>();
    let stored = record.exists().then(|| stored::<A>(record));
    let (version, limits) = (call.commit.version, call.limits);
    let handled = caught(|| {
        let mut actor = stored.map_or_else(A::default, |actor| upgraded(actor, record.version, version));
        let mut cx = ActorContext::new(call);
        let replied = actor.handle_commit(&mut cx, message);
        #[cfg(feature = "inject")]
        crate::actors::inject::may_panic();
        let outputs = cx.call.outputs;
        outputs.failure.take().map_or(Ok(()), Err)?;
        if let Some(reply) = reply {
            encode(&replied, &mut reply.bytes)?;
            reply.summary = Summary::of(&replied)?;
            at_most("state_bytes_max", reply.summary.size, limits.state_bytes_max)?;
        }
        if outputs.deletes {
            return Ok(());
        }
        record.change_timers(&outputs.list);
        at_most("timers_max", record.timers.len() as u64, limits.timers_max)?;
        encode_checked(&actor, &mut outputs.bytes)?;
        let timers = record.timers.iter().map(|timer| timer.note + timer.name.len() as u64).sum();
        check_size(&actor, outputs.bytes.len(), timers, ("state_bytes_max", limits.state_bytes_max))
    });
    Ok(handled.map_err(Failed::panicked)??)
}

/// Replaces the contents of `into` with the encoding of `value`.
pub(in crate::actors) fn encode<T: Serialize>(value: &T, into: &mut Vec<u8>) -> Result<(), Failure> {
    into.clear();
    codec::encode_unmarked_leniently(value, into).map_err(Failure::unencodable::<T>)
}

/// Like [`encode`], and checks that the bytes can be decoded. The codec's usual check remembers the shapes
/// that it has seen in this process, so its result could differ between replicas.
fn encode_checked<T: Serialize + DeserializeOwned>(value: &T, into: &mut Vec<u8>) -> Result<(), Failure> {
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
    check_size(value, bytes.len(), 0, ("message_bytes_max", call.limits.message_bytes_max))?;
    Ok(Encoded(bytes.as_slice().into()))
}

/// Checks the size of a value whose encoding has `bytes` bytes, together with `more`.
fn check_size<T: Serialize>(
    value: &T,
    bytes: usize,
    more: u64,
    (limit, max): (&str, u64),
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
