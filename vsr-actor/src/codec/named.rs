//! The form that names fields and variants, for types that change: MessagePack. Of the well-kept formats with names it writes the fewest bytes, about
//! twice as many as bincode, and takes two to three times as long.
//!
//! Each value begins with a mark. What has none was written before its state machine wanted names, by bincode.

use super::{
    Form, UnreadableState, WrittenState, decode, examine, nesting, reading, restore, writing, wrong,
};
use crate::PayloadError;
use serde::{
    Serialize,
    de::{DeserializeOwned, DeserializeSeed, IgnoredAny},
};
use std::{
    any::type_name,
    cell::Cell,
    io::{self, Cursor, Read, Write},
    marker::PhantomData,
};

/// Nothing of bincode begins like this that begins with a variant, a length, a text or, in a state, a number of more than a byte. Another operation may by
/// chance, so one that is not MessagePack is read without names.
const MARK: [u8; MARK_BYTES] = [0xff, 0xc1, 0xc1, 0xff];

pub(crate) const MARK_BYTES: usize = 4;

/// Whether a value was written with names.
pub(crate) fn is_named(bytes: &[u8]) -> bool {
    bytes.starts_with(&MARK)
}

/// What MessagePack writes where there is nothing.
const NIL: u8 = 0xc0;

const REMEDY: &str = "Give fields that are not always written `#[serde(default)]`, write all that is read, and keep \
     no `Option` in an `Option`; or give the type a form of its own";

pub(super) struct Named;

impl Form for Named {
    const NAME: u64 = 0x27d4_eb2f_1656_67c5;

    fn write(value: &impl Serialize, into: &mut Vec<u8>) -> Result<(), String> {
        write_named(value, into)
    }

    fn read<T: DeserializeOwned>(from: &[u8], notes: &reading::Notes) -> Result<T, String> {
        let mut decoder = rmp_serde::Deserializer::new(Cursor::new(from));
        decoder.set_max_depth(nesting::READ_MAX as usize);
        let seed = reading::Noted::new(PhantomData::<T>, notes);
        let value = seed.deserialize(&mut decoder).map_err(|error| error.to_string())?;
        match from.len() as u64 - decoder.position() {
            0 => Ok(value),
            more => Err(format!("{more} bytes follow it")),
        }
    }
}

fn write_named(value: &impl Serialize, into: &mut impl Write) -> Result<(), String> {
    rmp_serde::encode::write_named(into, value).map_err(|error| error.to_string())
}

/// Shows the watcher how much is written, and how it ends.
struct Seen<'a, W> {
    into: &'a mut W,
    written: &'a Cell<(usize, u8)>,
}

impl<W: Write> Write for Seen<'_, W> {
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

/// Looks out for what `super::writing::Scout` does, and for an `Option` that holds nothing: that is read as `None`.
struct NamedScout<'a> {
    scout: writing::Scout,
    written: &'a Cell<(usize, u8)>,
    holds_nothing: Cell<bool>,
}

impl writing::Watch for NamedScout<'_> {
    type Fields = ();

    fn form(&self, of: fn() -> u64, form: u64) {
        self.scout.form(of, form);
    }

    fn some_begins(&self) -> usize {
        self.written.get().0
    }

    fn some_ends(&self, begun: usize) {
        if self.written.get() == (begun + 1, NIL) {
            self.holds_nothing.set(true);
        }
    }

    /// Whether it may be left out is a matter of its type.
    fn skipped(&self, of: fn() -> u64, field: &'static str) {
        let field = field.bytes().fold(0, |hash: u64, byte| hash.rotate_left(5) ^ u64::from(byte));
        self.scout.form(of, field | 1 << 63);
    }
}

/// Appends a value, mark first, and what is not known yet about its type.
fn write<T: Serialize>(value: &T, into: &mut Vec<u8>) -> Result<super::Doubts, String> {
    into.extend_from_slice(&MARK);
    let written = Cell::new((0, 0));
    let holds_nothing = Cell::new(false);
    let scout = NamedScout { scout: writing::Scout::new(Named::NAME), written: &written, holds_nothing };
    scout.scout.begin::<T>();
    super::write_nested(nesting::NAMED_MAX, into, |levels, into| {
        write_named(
            &writing::Watched::new(value, &scout).within(levels),
            &mut Seen { into, written: &written },
        )
    })?;
    if scout.holds_nothing.get() {
        return Err(
            "an `Option` in it holds nothing, as `Some(None)` does, and would be read as `None`".into()
        );
    }
    Ok(scout.scout.doubts())
}

/// Looks at what was written, if its type took forms that are new.
fn settle<T: Serialize + DeserializeOwned>(doubts: super::Doubts, bytes: &[u8]) -> Result<(), String> {
    if !doubts.forms.is_empty() && examine::by_name::<Named, T>(&bytes[MARK.len()..])? {
        doubts.forms.into_iter().for_each(super::Known::remember);
    }
    Ok(())
}

/// Appends an operation or a reply, if it can be read back.
pub(crate) fn encode_named<T: Serialize + DeserializeOwned>(
    value: &T,
    into: &mut Vec<u8>,
) -> Result<(), PayloadError> {
    let before = into.len();
    let written = write(value, into).and_then(|doubts| settle::<T>(doubts, &into[before..]));
    written.map_err(|why| {
        into.truncate(before);
        wrong::<T>(nesting::with_remedy(&why, REMEDY))
    })
}

/// Reads an operation or a reply, in whichever form it was written.
pub(crate) fn decode_named<T: DeserializeOwned>(from: &[u8]) -> Result<T, PayloadError> {
    let Some(named) = from.strip_prefix(&MARK) else { return decode(from) };
    let notes = reading::Notes::off();
    notes.at_any_depth(|| Named::read(named, &notes)).or_else(|why| {
        // An unnamed value may begin with the mark by chance, but is then hardly well-formed MessagePack as well.
        let is_named = nesting::on_large_stack(|| Named::read::<IgnoredAny>(named, &notes).is_ok());
        Some(from).filter(|_| !is_named).and_then(|from| decode(from).ok()).ok_or_else(|| wrong::<T>(why))
    })
}

/// Returns a checksum of how generated values of a type are encoded with names. It shows attributes that only affect writing.
pub(crate) fn named_schema<T: Serialize + DeserializeOwned>() -> u64 {
    let (mut schema, mut bytes) = (0_u64, Vec::new());
    super::layout::probe::samples::<T>(|value| {
        bytes.clear();
        drop(write_named(&value, &mut bytes));
        schema = crate::random::mix(schema ^ vsr_core::checksum(&bytes));
    });
    schema
}

impl WrittenState {
    /// The same with names.
    pub(crate) fn named<T: Serialize + DeserializeOwned>(state: &T) -> Result<Self, UnreadableState> {
        let mut bytes = Vec::new();
        match write(state, &mut bytes) {
            Ok(doubts) => Ok(Self { bytes, doubts }),
            Err(why) => Err(UnreadableState { state: type_name::<T>(), why, remedy: REMEDY }),
        }
    }

    /// The bytes of one with names, if they can be read back.
    pub(crate) fn into_named_bytes<T: Serialize + DeserializeOwned>(
        self,
    ) -> Result<Vec<u8>, UnreadableState> {
        let settled = settle::<T>(self.doubts, &self.bytes);
        settled.map_err(|why| UnreadableState { state: type_name::<T>(), why, remedy: REMEDY })?;
        Ok(self.bytes)
    }
}

/// Takes over a state, in whichever form it was written.
pub(crate) fn restore_named<T: DeserializeOwned + 'static>(from: &mut dyn Read) -> io::Result<T> {
    let mut first = Vec::new();
    from.take(MARK.len() as u64).read_to_end(&mut first)?;
    if first != MARK {
        return restore(&mut first.as_slice().chain(from));
    }
    let mut decoder = rmp_serde::Deserializer::new(io::BufReader::new(from));
    decoder.set_max_depth(nesting::READ_MAX as usize);
    let notes = reading::Notes::off();
    let seed = reading::Noted::new(PhantomData::<T>, &notes);
    nesting::on_large_stack(|| seed.deserialize(&mut decoder)).map_err(|error| {
        let why = format!("these bytes are no {}: {error}", type_name::<T>());
        io::Error::new(io::ErrorKind::InvalidData, why)
    })
}
