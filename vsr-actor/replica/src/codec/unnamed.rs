//! Encodes and decodes operations, replies and states without field and variant names.

use super::{
    bulk::Bulk,
    error::{PayloadError, UnreadableState, invalid_snapshot},
    formats::{Format, Operation, State},
    nesting::{DepthLimit, UNNAMED_MAX, on_large_stack, read_nested, with_remedy, write_nested},
    round_trip::check_unnamed,
    serializer::{Observed, WriteObserver},
    stored_type::StoredType,
    verified::Unverified,
};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    io::{self, Read},
    marker::PhantomData,
};

/// Lists every attribute that can be the cause, because the codec cannot see which one a type has.
pub(super) const REMEDY: &str = "Remove the serde attributes `tag`, `untagged`, `flatten`, `skip` on a \
     variant, `skip_serializing`, `skip_serializing_if` and `skip_deserializing`, and fields that need a \
     self-describing format (`serde_json::Value`); or enable named encoding (`StateMachine::NAMED_SINCE`); \
     or give the type a custom encoding";

/// Appends an operation or a reply without a round trip. Appends nothing if the value cannot be encoded.
#[inline]
pub(crate) fn encode(value: &impl Serialize, into: &mut Vec<u8>) {
    let _ = write::<Operation>(value, &(), into);
}

/// Appends an operation, and verifies that it can be decoded. If only that fails, the bytes remain.
#[inline]
pub(crate) fn encode_checked<T: Serialize + DeserializeOwned>(
    value: &T,
    into: &mut Vec<u8>,
) -> Result<(), PayloadError> {
    let (before, unverified) = (into.len(), Unverified::new::<T>(Operation::ID));
    write::<Operation>(value, &unverified, into)
        .and_then(|()| {
            unverified.verify(|skipped| check_unnamed::<Operation, T>(&into[before..], skipped))
        })
        .map_err(|why| PayloadError::of::<T>(with_remedy(&why, REMEDY)))
}

/// Decodes an operation or a reply.
#[inline]
pub(crate) fn decode<T: DeserializeOwned>(from: &[u8]) -> Result<T, PayloadError> {
    read_nested(|depth| Operation::read(from, depth, ())).map_err(PayloadError::of::<T>)
}

/// Decodes a stored reply, and verifies that it is the value that was encoded.
pub(crate) fn decode_checked<T: Serialize + DeserializeOwned>(
    from: &[u8],
) -> Result<T, PayloadError> {
    let value = decode(from)?;
    check_unnamed::<Operation, T>(from, None).map_err(PayloadError::of::<T>)?;
    Ok(value)
}

/// An encoded state that has not been verified yet.
pub(crate) struct WrittenState {
    pub(super) bytes: Vec<u8>,
    pub(super) unverified: Unverified,
}

impl WrittenState {
    /// Encodes a state. The slower round trip is left to [`into_bytes`](Self::into_bytes), which can run on
    /// another thread.
    pub(crate) fn of<T: Serialize>(state: &T) -> Result<Self, UnreadableState> {
        let (mut bytes, unverified) = (Vec::new(), Unverified::new::<T>(State::ID));
        write::<State>(state, &unverified, &mut bytes)
            .map_err(|why| UnreadableState::of::<T>(why, REMEDY))?;
        Ok(Self { bytes, unverified })
    }

    /// Returns the bytes if the state can be restored from them.
    pub(crate) fn into_bytes<T: Serialize + DeserializeOwned>(
        self,
    ) -> Result<Vec<u8>, UnreadableState> {
        let verified =
            self.unverified.verify(|skipped| check_unnamed::<State, T>(&self.bytes, skipped));
        verified.map(|()| self.bytes).map_err(|why| UnreadableState::of::<T>(why, REMEDY))
    }
}

/// Decodes a state from a stream.
pub(crate) fn restore<T: DeserializeOwned + 'static>(from: &mut dyn Read) -> io::Result<T> {
    let mut counted = from.take(u64::MAX);
    // A stream cannot be read twice, so there is no first attempt on the current stack.
    let state = on_large_stack(|| State::read_stream(&mut counted, DepthLimit::LARGE_STACK, ()));
    let state = state.map_err(invalid_snapshot::<T>)?;
    StoredType::state::<T>().was_restored(u64::MAX - counted.limit());
    Ok(state)
}

/// Lets a format write bytes at once, and passes on the cases of all other values.
struct UnnamedObserver<'a, F, W>(&'a W, PhantomData<F>);

impl<F: Format, W: WriteObserver<Fields = ()>> WriteObserver for UnnamedObserver<'_, F, W> {
    type Fields = ();

    const BULK: Bulk = F::BULK;

    #[inline]
    fn case(&self, type_number: fn() -> u64, case: u64) {
        self.0.case(type_number, case);
    }

    fn skipped(&self, type_number: fn() -> u64, field: &'static str) {
        self.0.skipped(type_number, field);
    }
}

/// Appends a value, or nothing after an error.
#[inline]
pub(super) fn write<F: Format>(
    value: &impl Serialize,
    unverified: &impl WriteObserver<Fields = ()>,
    into: &mut Vec<u8>,
) -> Result<(), String> {
    let (before, observer) = (into.len(), UnnamedObserver(unverified, PhantomData::<F>));
    let write = |levels, exceeded: &_, into: &mut _| {
        F::write(&Observed::new(value, &observer).within(levels, exceeded), into)
    };
    write_nested(UNNAMED_MAX, into, write).inspect_err(|_| into.truncate(before))
}
