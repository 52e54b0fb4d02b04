//! Encodes and decodes values with field and variant names, for types that change between versions.
//!
//! The format is MessagePack, which takes about twice the bytes of bincode and two to three times as long.
//! Each value starts with a mark. A value without it was written by bincode, before names were enabled.

use super::{
    error::{PayloadError, UnreadableState, invalid_snapshot},
    formats::{Format, Named},
    layout::probe::samples,
    nesting::{DepthLimit, NAMED_MAX, on_large_stack, read_nested, with_remedy, write_nested},
    round_trip::check_named,
    serializer::{Observed, WriteObserver},
    unnamed::{WrittenState, decode, restore},
    verified::Unverified,
};
use serde::{
    Serialize,
    de::{DeserializeOwned, IgnoredAny},
};
use std::{
    cell::Cell,
    io::{self, Read, Write},
};

/// In bincode, no variant, length or string starts with these bytes, nor does a multi-byte number in a state.
/// Other operations may by chance, so one that is not valid MessagePack is decoded without names.
const MARK: [u8; MARK_BYTES] = [0xff, 0xc1, 0xc1, 0xff];

pub(crate) const MARK_BYTES: usize = 4;

/// Returns whether a value was written with names.
pub(crate) fn is_named(bytes: &[u8]) -> bool {
    bytes.starts_with(&MARK)
}

/// MessagePack's encoding of `None` and `()`.
const NIL: u8 = 0xc0;

const REMEDY: &str = "Add `#[serde(default)]` to fields that may be skipped, serialize every field that is \
     deserialized, and do not nest `Option`s; or give the type a custom encoding";

/// Tracks the number of bytes written, and the last of them.
struct TrackingWriter<'a, W> {
    into: &'a mut W,
    written: &'a Cell<(usize, u8)>,
}

impl<W: Write> Write for TrackingWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.into.write(bytes)?;
        if let Some(last) = bytes[..count].last() {
            self.written.set((self.written.get().0 + count, *last));
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.into.flush()
    }
}

/// Collects unverified cases, and detects a `Some` whose content is nil, which would be decoded as `None`.
struct NamedObserver {
    unverified: Option<Unverified>,
    written: Cell<(usize, u8)>,
    has_nil_in_some: Cell<bool>,
}

impl WriteObserver for NamedObserver {
    type Fields = ();

    fn case(&self, type_number: fn() -> u64, case: u64) {
        self.unverified.iter().for_each(|unverified| unverified.case(type_number, case));
    }

    fn some_begins(&self) -> usize {
        self.written.get().0
    }

    fn some_ends(&self, begun: usize) {
        if self.written.get() == (begun + 1, NIL) {
            self.has_nil_in_some.set(true);
        }
    }

    /// With names, only the type decides whether a field may be missing, so this is a case like any other.
    fn skipped(&self, type_number: fn() -> u64, field: &'static str) {
        let field = field.bytes().fold(0, |hash: u64, byte| hash.rotate_left(5) ^ u64::from(byte));
        self.case(type_number, field | 1 << 63);
    }
}

/// Appends the mark and a value, and returns the value's unverified cases.
fn write<T: Serialize>(value: &T, into: &mut Vec<u8>) -> Result<Unverified, String> {
    into.extend_from_slice(&MARK);
    let unverified = write_unmarked(value, Some(Unverified::new::<T>(Named::ID)), into)?;
    Ok(unverified.expect("it is passed through"))
}

#[inline]
fn write_unmarked<T: Serialize>(
    value: &T,
    unverified: Option<Unverified>,
    into: &mut Vec<u8>,
) -> Result<Option<Unverified>, String> {
    let observer = NamedObserver { unverified, written: Cell::default(), has_nil_in_some: Cell::new(false) };
    write_nested(NAMED_MAX, into, |levels, into| {
        let mut into = TrackingWriter { into, written: &observer.written };
        Named::write_stream(&Observed::new(value, &observer).within(levels), &mut into)
    })?;
    if observer.has_nil_in_some.get() {
        return Err(
            "it contains a `Some` with empty content, such as `Some(None)`, which would be decoded as \
             `None`"
                .into(),
        );
    }
    Ok(observer.unverified)
}

/// Appends plain MessagePack, without the mark and without a round trip.
pub(crate) fn encode_unmarked<T: Serialize>(value: &T, into: &mut Vec<u8>) -> Result<(), String> {
    write_unmarked(value, None, into).map(drop)
}

pub(crate) fn decode_unmarked<T: DeserializeOwned>(from: &[u8]) -> Result<T, PayloadError> {
    read_nested(|depth| Named::read_in_place(from, depth)).map_err(PayloadError::of::<T>)
}

fn verify<T: Serialize + DeserializeOwned>(unverified: Unverified, bytes: &[u8]) -> Result<(), String> {
    unverified.verify(|_| check_named::<T>(&bytes[MARK_BYTES..]))
}

/// Appends an operation or a reply if it can be decoded again.
pub(crate) fn encode_named<T: Serialize + DeserializeOwned>(
    value: &T,
    into: &mut Vec<u8>,
) -> Result<(), PayloadError> {
    let before = into.len();
    let written = write(value, into).and_then(|unverified| verify::<T>(unverified, &into[before..]));
    written.map_err(|why| {
        into.truncate(before);
        PayloadError::of::<T>(with_remedy(&why, REMEDY))
    })
}

/// Decodes an operation or a reply that was written with or without names.
pub(crate) fn decode_named<T: DeserializeOwned>(from: &[u8]) -> Result<T, PayloadError> {
    let Some(named) = from.strip_prefix(&MARK) else { return decode(from) };
    read_nested(|depth| Named::read(named, depth, ())).or_else(|why| {
        // An unnamed value may start with the mark by chance, but is then hardly valid MessagePack as well.
        let is_named = read_nested(|depth| Named::read::<IgnoredAny>(named, depth, ())).is_ok();
        let unnamed = if is_named { None } else { decode(from).ok() };
        unnamed.ok_or_else(|| PayloadError::of::<T>(why))
    })
}

/// Returns a checksum of how generated values of a type are encoded with names. It reveals attributes that
/// only affect encoding.
pub(crate) fn named_schema<T: Serialize + DeserializeOwned>() -> u64 {
    let (mut schema, mut bytes) = (0_u64, Vec::new());
    samples::<T>(|value| {
        bytes.clear();
        drop(Named::write(&value, &mut bytes));
        schema = crate::util::random::mix(schema ^ vsr_core::checksum(&bytes));
    });
    schema
}

impl WrittenState {
    /// Like [`of`](Self::of), with names.
    pub(crate) fn named<T: Serialize + DeserializeOwned>(state: &T) -> Result<Self, UnreadableState> {
        let mut bytes = Vec::new();
        let unverified = write(state, &mut bytes).map_err(|why| UnreadableState::of::<T>(why, REMEDY))?;
        Ok(Self { bytes, unverified })
    }

    /// Like [`into_bytes`](Self::into_bytes), with names.
    pub(crate) fn into_named_bytes<T: Serialize + DeserializeOwned>(
        self,
    ) -> Result<Vec<u8>, UnreadableState> {
        verify::<T>(self.unverified, &self.bytes).map_err(|why| UnreadableState::of::<T>(why, REMEDY))?;
        Ok(self.bytes)
    }
}

/// Decodes a state that was written with or without names.
pub(crate) fn restore_named<T: DeserializeOwned + 'static>(from: &mut dyn Read) -> io::Result<T> {
    let mut first = Vec::new();
    from.take(MARK_BYTES as u64).read_to_end(&mut first)?;
    if first != MARK {
        return restore(&mut first.as_slice().chain(from));
    }
    on_large_stack(|| Named::read_stream(from, DepthLimit::LARGE_STACK)).map_err(invalid_snapshot::<T>)
}
