//! Checks that encoded bytes decode to the same value, by decoding them and encoding the result again.
//!
//! Equal bytes are not required. A map may be written in any order, and a type may normalize what it reads,
//! for example by trimming a name. Such a type changes its value once, and not again in a second round trip.

use super::{
    Ignored,
    formats::{Format, Named},
    layout::Kind,
    lost_fields::lost_field,
    message_pack::are_permutations,
    nesting::{DepthLimit, is_shallow, on_large_stack},
    read_trace::{KindCounts, ReadTrace},
    serializer::{Observed, WriteObserver},
};
use crate::util::panics::caught;
use serde::{Serialize, de::DeserializeOwned};
use std::cell::Cell;

const MISREAD: &str = "it is decoded as a different value";

/// Checks an unnamed value, in which the field `skipped` was left out. Returns whether the result also holds
/// for all other values with the same cases.
pub(super) fn check_unnamed<F: Format, T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    skipped: Option<&'static str>,
) -> Result<bool, String> {
    let decodes: Decodes<'_> = &|bytes, depth| F::read::<T>(bytes, depth, ()).is_ok();
    isolated(bytes, decodes, &|| {
        let first = round_trip::<F, T>(bytes);
        if let Some(field) = skipped {
            // Skipping is harmless for a field without bytes, which is then skipped again.
            let harmless =
                first.is_ok_and(|first| first.skipped && are_permutations(bytes, &first.bytes));
            return if harmless {
                Ok(false)
            } else {
                Err(format!(
                    "its field `{field}` is skipped when encoding, but required when decoding"
                ))
            };
        }
        let first = first?;
        let agrees = first.agreement != Agreement::None;
        if bytes == first.bytes
            || (are_permutations(bytes, &first.bytes)
                && (agrees || shuffles::<F, T>(bytes, &first.bytes)))
        {
            return Ok(first.agreement == Agreement::Whole);
        }
        let second = round_trip::<F, T>(&first.bytes).map_err(|_| MISREAD)?;
        if second.agreement != Agreement::None && are_permutations(&first.bytes, &second.bytes) {
            return Ok(second.agreement == Agreement::Whole);
        }
        // The bytes prove nothing if the type encodes the same value differently each time.
        let again = write::<F>(&first.value)?;
        let varies = first.agreement == Agreement::Whole && !are_permutations(&first.bytes, &again);
        if varies { Ok(false) } else { Err(MISREAD.into()) }
    })
}

/// Decodes a named value, and records what its type reads. It must refuse a type that borrows a string, which cannot be
/// restored from a stream. It should use the decoder that the type needs anyway, because each other one compiles its
/// `Deserialize` again.
pub(super) type TracedRead<T> = fn(&[u8], DepthLimit<'_>, &ReadTrace) -> Result<T, String>;

/// Like [`check_unnamed`], for a named value: fields may have any order, and be missing if the type allows
/// it.
pub(super) fn check_named<T: Serialize>(bytes: &[u8], read: TracedRead<T>) -> Result<bool, String> {
    let decodes =
        |bytes: &[u8], depth: DepthLimit<'_>| read(bytes, depth, &ReadTrace::default()).is_ok();
    let decode = |bytes: &[u8], trace: &ReadTrace| -> Result<Decoded<'_>, String> {
        let value = read(bytes, DepthLimit::LARGE_STACK, trace)?;
        Ok(Box::new(move |unread| write::<Named>(&Observed::new(&value, unread))))
    };
    isolated(bytes, &decodes, &|| compare_named(bytes, &decode))
}

/// A decoded value without its type, as the function that encodes it.
type Decoded<'a> = Box<dyn Fn(&UnreadField<'_>) -> Result<Vec<u8>, String> + 'a>;

type Decode<'a> = dyn Fn(&[u8], &ReadTrace) -> Result<Decoded<'a>, String> + 'a;

/// The part of [`check_named`] that does not depend on the type.
fn compare_named(bytes: &[u8], decode: &Decode<'_>) -> Result<bool, String> {
    let never_decoded = |field: &str| format!("its field `{field}` is encoded but never decoded");
    let round_trip = |bytes: &[u8], trace: &ReadTrace| {
        let value = decode(bytes, trace)?;
        let unread = UnreadField { trace, field: Cell::new(None) };
        let written = value(&unread)?;
        unread.field.get().map_or(Ok((value, written)), |field| Err(never_decoded(field)))
    };

    // serde decodes tagged, untagged and flattened values from a buffer. Neither their cases nor their
    // fields are seen, so the result holds for this value alone.
    let trace = ReadTrace::default();
    let (value, first) = round_trip(bytes, &trace)?;
    let has_untyped = trace.has_untyped.get();
    if are_permutations(bytes, &first) {
        return Ok(!has_untyped);
    }
    if has_untyped && let Some(field) = lost_field(bytes, &first, Ignored::Unknown) {
        return Err(never_decoded(&field));
    }

    let (_, second) = round_trip(&first, &ReadTrace::default())?;
    if are_permutations(&first, &second) {
        return Ok(!has_untyped);
    }

    // The bytes prove nothing if the type encodes the same value differently each time.
    let again = value(&UnreadField { trace: &trace, field: Cell::new(None) })?;
    if are_permutations(&first, &again) { Err(MISREAD.into()) } else { Ok(false) }
}

/// Returns whether the checked type can be decoded within a depth.
type Decodes<'a> = &'a dyn Fn(&[u8], DepthLimit<'_>) -> bool;

/// Runs the check of `bytes` on a stack that is large enough. Catches panics of the user's code, which would
/// otherwise stop the replica.
fn isolated(
    bytes: &[u8],
    decodes: Decodes<'_>,
    check: &dyn Fn() -> Result<bool, String>,
) -> Result<bool, String> {
    // Mapping a large stack costs far more than checking a small value, and every resent reply is checked.
    const SMALL_BYTES: usize = 4 << 10;
    let is_small = || bytes.len() <= SMALL_BYTES && is_shallow(|depth| decodes(bytes, depth));
    let checked = caught(|| if is_small() { check() } else { on_large_stack(check) });
    checked.map_err(|panic| format!("it panics when it is decoded: {panic}"))?
}

/// A decoded value, and its encoding.
struct RoundTrip<T> {
    value: T,
    bytes: Vec<u8>,
    agreement: Agreement,
    skipped: bool,
}

fn round_trip<F: Format, T: Serialize + DeserializeOwned>(
    bytes: &[u8],
) -> Result<RoundTrip<T>, String> {
    let trace = ReadTrace::default();
    let value: T = F::read(bytes, DepthLimit::LARGE_STACK, trace.recorder())?;
    let comparison = Comparison::new(&trace);
    let bytes = write::<F>(&Observed::new(&value, &comparison))?;
    Ok(RoundTrip {
        value,
        bytes,
        agreement: comparison.agreement(),
        skipped: comparison.skipped.get(),
    })
}

fn write<F: Format>(value: &impl Serialize) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    F::write(value, &mut bytes)?;
    Ok(bytes)
}

/// A small map may have the same order several times by chance.
const SHUFFLE_ATTEMPTS: usize = 16;

/// Returns whether a type changes its order each time it is decoded, as a `HashMap` does.
fn shuffles<F: Format, T: Serialize + DeserializeOwned>(bytes: &[u8], written: &[u8]) -> bool {
    (0..SHUFFLE_ATTEMPTS)
        .any(|_| round_trip::<F, T>(bytes).is_ok_and(|again| again.bytes != written))
}

/// Whether a type's `Serialize` and `Deserialize` agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Agreement {
    /// They agree on every part.
    Whole,
    /// They agree, except for fields at the very end that are written and not read.
    Prefix,
    None,
}

/// Compares what a type writes with what it has read.
struct Comparison<'t> {
    trace: &'t ReadTrace,
    written: KindCounts,
    differs: Cell<bool>,
    /// Whether a struct has ended with fields that are not read.
    has_unread_tail: Cell<bool>,
    skipped: Cell<bool>,
}

impl<'t> Comparison<'t> {
    fn new(trace: &'t ReadTrace) -> Self {
        let (written, differs, has_unread_tail, skipped) = Default::default();
        Self { trace, written, differs, has_unread_tail, skipped }
    }

    fn agreement(&self) -> Agreement {
        let mut counts = self.trace.counts.iter().zip(self.written.iter());
        match (self.differs.get(), self.has_unread_tail.get()) {
            (false, false) if counts.all(|(read, written)| read == written) => Agreement::Whole,
            (false, true) if counts.all(|(read, written)| read <= written) => Agreement::Prefix,
            _ => Agreement::None,
        }
    }
}

impl WriteObserver for Comparison<'_> {
    type Fields = Vec<&'static str>;

    fn value(&self, kind: Kind) {
        self.written.add(kind);
        if self.has_unread_tail.get() {
            self.differs.set(true);
        }
    }

    fn variant(&self, of: &'static str, index: u32, variant: &'static str) {
        if !self.trace.knows_variant(of, index, variant) {
            self.differs.set(true);
        }
    }

    fn field(&self, fields: &mut Self::Fields, field: &'static str) {
        fields.push(field);
    }

    fn fields(&self, of: &'static str, fields: Self::Fields) {
        match self.trace.known_fields(of, &fields) {
            known if known == fields.len() => {}
            0 => self.differs.set(true),
            _ => self.has_unread_tail.set(true),
        }
    }

    fn skipped(&self, _: fn() -> u64, _: &'static str) {
        self.skipped.set(true);
    }
}

/// Finds the first field that a type writes by name and does not read.
struct UnreadField<'t> {
    trace: &'t ReadTrace,
    field: Cell<Option<&'static str>>,
}

impl WriteObserver for UnreadField<'_> {
    type Fields = Vec<&'static str>;

    fn field(&self, fields: &mut Self::Fields, field: &'static str) {
        fields.push(field);
    }

    fn fields(&self, of: &'static str, fields: Self::Fields) {
        let unread = fields.into_iter().find(|field| !self.trace.may_read(of, field));
        self.field.set(self.field.get().or(unread));
    }
}
