//! Encodes and decodes values with field and variant names, for types that change between versions.
//!
//! The format is MessagePack, which takes about twice the bytes of bincode and two to three times as long.
//! Each value starts with a mark. A value without it was written by bincode, before names were enabled.

use super::{
    error::{PayloadError, UnreadableState, invalid_snapshot},
    formats::{Format, Named},
    ignored::{Ignored, IgnoredParts},
    layout::{Kind, probe::samples},
    nesting::{DepthLimit, NAMED_MAX, on_large_stack, read_nested, with_remedy, write_nested},
    read_trace::ReadTrace,
    round_trip::check_named,
    serializer::{Observed, WriteObserver},
    unnamed::{WrittenState, decode, restore},
    verified::Unverified,
};
use crate::util::random::mix;
use serde::{
    Serialize,
    de::{DeserializeOwned, IgnoredAny},
};
use std::{
    cell::Cell,
    io::{self, Read},
};

/// In bincode, no variant, length or string starts with these bytes, nor does a multi-byte number in a state.
/// Other operations may by chance, so one that is not valid MessagePack is decoded without names.
pub const MARK: [u8; MARK_BYTES] = [0xff, 0xc1, 0xc1, 0xff];

pub(crate) const MARK_BYTES: usize = 4;

/// Returns whether a value was written with names.
pub(crate) fn is_named(bytes: &[u8]) -> bool {
    bytes.starts_with(&MARK)
}

const REMEDY: &str = "Add `#[serde(default)]` to fields that may be skipped, serialize every field that is \
     deserialized, and do not nest `Option`s; or give the type a custom encoding";

/// Collects unverified cases, and detects a `Some` whose content is nil, which would be decoded as `None`.
#[derive(Default)]
struct NamedObserver {
    unverified: Option<Unverified>,
    is_in_some: Cell<bool>,
    /// How many values are open, counted from the outermost one of unknown length.
    levels_without_length: Cell<u32>,
    has_nil_in_some: Cell<bool>,
    /// Ignores a nil in a `Some` inside a value of unknown length, such as a struct with `flatten`.
    is_lenient: bool,
}

impl WriteObserver for NamedObserver {
    type Fields = ();

    fn case(&self, type_number: fn() -> u64, case: u64) {
        self.unverified.iter().for_each(|unverified| unverified.case(type_number, case));
    }

    fn value(&self, _: Kind) {
        self.is_in_some.set(false);
    }

    /// The tags of all adjacently tagged enums have one type, so only the names tell their cases apart.
    fn variant(&self, of: &'static str, _: u32, variant: &'static str) {
        self.case(|| 0, mix(of.as_ptr().addr() as u64) ^ variant.as_ptr().addr() as u64);
    }

    fn some(&self) {
        self.is_in_some.set(true);
    }

    fn nil(&self) {
        if self.is_in_some.take() && !(self.is_lenient && self.levels_without_length.get() > 0) {
            self.has_nil_in_some.set(true);
        }
    }

    fn opens(&self, has_length: bool) {
        self.is_in_some.set(false);
        if !has_length {
            // A flattened map is decoded from a buffer only if it has entries.
            self.unverified.iter().for_each(Unverified::add_unique);
        }
        self.levels_without_length.update(|levels| levels + u32::from(levels > 0 || !has_length));
    }

    fn closes(&self) {
        self.levels_without_length.update(|levels| levels.saturating_sub(1));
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
    write_unverified(value, into)
}

fn write_unverified<T: Serialize>(value: &T, into: &mut Vec<u8>) -> Result<Unverified, String> {
    let observer =
        NamedObserver { unverified: Some(Unverified::new::<T>(Named::ID)), ..Default::default() };
    write_unmarked(value, &observer, into)?;
    Ok(observer.unverified.expect("it was set above"))
}

#[inline]
fn write_unmarked<T: Serialize>(
    value: &T,
    observer: &NamedObserver,
    into: &mut Vec<u8>,
) -> Result<(), String> {
    write_nested(NAMED_MAX, into, |levels, exceeded, into| {
        // An earlier attempt may have ended inside the value.
        observer.is_in_some.set(false);
        observer.levels_without_length.set(0);
        Named::write(&Observed::new(value, observer).within(levels, exceeded), into)
    })?;
    if observer.has_nil_in_some.get() {
        return Err(
            "it contains a `Some` with empty content, such as `Some(None)`, which would be decoded as \
             `None`"
                .into(),
        );
    }
    Ok(())
}

/// Appends plain MessagePack, without the mark and without a round trip.
pub fn encode_unmarked<T: Serialize>(value: &T, into: &mut Vec<u8>) -> Result<(), String> {
    write_unmarked(value, &NamedObserver::default(), into)
}

/// Like [`encode_unmarked`], but accepts `Some(None)` beside `flatten`, as format 1 of the actors must.
pub fn encode_unmarked_leniently<T: Serialize>(
    value: &T,
    into: &mut Vec<u8>,
) -> Result<(), String> {
    write_unmarked(value, &NamedObserver { is_lenient: true, ..Default::default() }, into)
}

/// Appends plain MessagePack, without the mark, if it can be decoded again.
pub fn encode_unmarked_checked<T: Serialize + DeserializeOwned>(
    value: &T,
    into: &mut Vec<u8>,
) -> Result<(), String> {
    let before = into.len();
    let unverified = write_unverified(value, into)?;
    unverified.verify(|_| {
        check_named::<T>(&into[before..], trace_in_place).map_err(|why| with_remedy(&why, REMEDY))
    })
}

/// Decodes a value of an actor for a round trip, and records in `trace` what its type reads.
pub(super) fn trace_in_place<T: DeserializeOwned>(
    from: &[u8],
    depth: DepthLimit<'_>,
    trace: &ReadTrace,
) -> Result<T, String> {
    let parts = IgnoredParts::default();
    let value = Named::read_in_place(from, depth, &parts, Some(trace));
    trace.has_untyped.set(parts.has_untyped.get());
    value
}

/// Like [`trace_in_place`], for a value of a state machine, which `rmp_serde` decodes.
pub(super) fn trace_copying<T: DeserializeOwned>(
    from: &[u8],
    depth: DepthLimit<'_>,
    trace: &ReadTrace,
) -> Result<T, String> {
    Named::read(from, depth, trace.recorder())
}

/// Decodes plain MessagePack.
pub fn decode_unmarked<T: DeserializeOwned>(from: &[u8]) -> Result<(T, Ignored), PayloadError> {
    let parts = IgnoredParts::default();
    let value = read_nested(|depth| Named::read_in_place(from, depth, &parts, None));
    Ok((value.map_err(PayloadError::of::<T>)?, parts.ignored.get()))
}

fn verify<T: Serialize + DeserializeOwned>(
    unverified: Unverified,
    bytes: &[u8],
) -> Result<(), String> {
    unverified.verify(|_| check_named::<T>(&bytes[MARK_BYTES..], trace_copying))
}

/// Appends an operation or a reply if it can be decoded again.
pub(crate) fn encode_named<T: Serialize + DeserializeOwned>(
    value: &T,
    into: &mut Vec<u8>,
) -> Result<(), PayloadError> {
    let before = into.len();
    let written =
        write(value, into).and_then(|unverified| verify::<T>(unverified, &into[before..]));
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
        schema = mix(schema ^ vsr_core::checksum(&bytes));
    });
    schema
}

/// Returns a generated value, if the type accepts one.
pub fn sample<T: DeserializeOwned>() -> Option<T> {
    let mut first = None;
    samples::<T>(|value| _ = first.get_or_insert(value));
    first
}

impl WrittenState {
    /// Like [`of`](Self::of), with names.
    pub(crate) fn named<T: Serialize + DeserializeOwned>(
        state: &T,
    ) -> Result<Self, UnreadableState> {
        let mut bytes = Vec::new();
        let unverified =
            write(state, &mut bytes).map_err(|why| UnreadableState::of::<T>(why, REMEDY))?;
        Ok(Self { bytes, unverified })
    }

    /// Like [`into_bytes`](Self::into_bytes), with names.
    pub(crate) fn into_named_bytes<T: Serialize + DeserializeOwned>(
        self,
    ) -> Result<Vec<u8>, UnreadableState> {
        verify::<T>(self.unverified, &self.bytes)
            .map_err(|why| UnreadableState::of::<T>(why, REMEDY))?;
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
    on_large_stack(|| Named::read_stream(from, DepthLimit::LARGE_STACK))
        .map_err(invalid_snapshot::<T>)
}
