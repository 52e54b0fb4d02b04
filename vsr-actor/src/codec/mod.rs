//! The binary form of types that only have serde's traits, and the proof that it is read back.
//!
//! bincode writes values without names. What it wrote is read back only if `Serialize` and `Deserialize` of a type agree on every field and
//! every variant. Several attributes of serde break that: some always, some for certain values, some without any error.
//!
//! So a value goes through a round of reading and writing before anything depends on its bytes. That costs several times as much as
//! writing, and is done once for each form that a type takes ([`known`]): the writer notices a form that is new ([`writing`]).
//!
//! Types that change have a form [with names](named). Why bincode otherwise, and how to replace it: see the codec of vsr-core.

mod decoder;
mod encoder;
mod examine;
mod known;
mod layout;
mod named;
mod nesting;
mod reading;
mod state_decoder;
mod stored_type;
mod unfit;
mod writing;

use crate::PayloadError;
use bincode::{
    config::{self, Config},
    error::{DecodeError, EncodeError},
    serde::{DecodeError as SerdeError, EncodeError as SerdeEncodeError},
};
use examine::examine;
use known::Known;
pub(crate) use layout::Layout;
pub(crate) use named::{MARK_BYTES, decode_named, encode_named, is_named, named_schema, restore_named};
use nesting::{on_large_stack, with_remedy};
use reading::{Noted, Notes};
use serde::{Serialize, de::DeserializeOwned};
use std::{any::type_name, error::Error, fmt, io, marker::PhantomData};
pub use stored_type::StoredType;
pub(crate) use unfit::{unfit_operation, unfit_state};
use writing::{Readable, Scout, Watched};

/// A binary form. Logs and snapshots are full of them: none may ever change.
trait Form {
    /// Tells apart what is known of types in this form: any number, far from those of other forms.
    const NAME: u64;

    fn write(value: &impl Serialize, into: &mut Vec<u8>) -> Result<(), String>;

    /// Reads a value, and takes notes of how its type does that.
    fn read<T: DeserializeOwned>(from: &[u8], notes: &Notes) -> Result<T, String>;
}

/// Operations and replies: integers of fixed width, and nothing behind the value.
struct Operation;

/// States: short integers, read from a stream.
struct State;

const DECODED_BYTES_MAX: usize = 64 << 20;

impl Operation {
    fn format() -> impl Config {
        config::standard().with_fixed_int_encoding().with_limit::<DECODED_BYTES_MAX>()
    }
}

impl Form for Operation {
    const NAME: u64 = 0x5bd1_e995_9d1f_4a3b;

    #[inline]
    fn write(value: &impl Serialize, into: &mut Vec<u8>) -> Result<(), String> {
        encoder::write(value, into, Self::format()).map_err(|error| cannot_write(&error))
    }

    fn read<T: DeserializeOwned>(from: &[u8], notes: &Notes) -> Result<T, String> {
        let seed = Noted::new(PhantomData::<T>, notes);
        let read = bincode::serde::seed_decode_from_slice(seed, from, Self::format());
        whole(read, from)
    }
}

impl Form for State {
    const NAME: u64 = 0xc2b2_ae3d_27d4_eb4f;

    #[inline]
    fn write(value: &impl Serialize, into: &mut Vec<u8>) -> Result<(), String> {
        encoder::write(value, into, config::standard()).map_err(|error| cannot_write(&error))
    }

    fn read<T: DeserializeOwned>(mut from: &[u8], notes: &Notes) -> Result<T, String> {
        state_decoder::read(&mut from, notes).map_err(|error| cannot_read(&error))
    }
}

/// Appends an operation or a reply. What serde cannot write at all leaves nothing, which cannot be read as a value either.
#[inline]
pub(crate) fn encode(value: &impl Serialize, into: &mut Vec<u8>) {
    let before = into.len();
    let write = |levels, into: &mut _| Operation::write(&Watched::new(value, &Readable).within(levels), into);
    if write_nested(nesting::UNNAMED_MAX, into, write).is_err() {
        into.truncate(before);
    }
}

/// Appends an operation, and makes sure that it can be read back. If it cannot, what was written stays.
#[inline]
pub(crate) fn encode_checked<T: Serialize + DeserializeOwned>(
    value: &T,
    into: &mut Vec<u8>,
) -> Result<(), PayloadError> {
    let before = into.len();
    let doubts = write::<Operation, T>(value, into).map_err(|why| {
        into.truncate(before);
        unreadable::<T>(why)
    })?;
    doubts.settle::<Operation, T>(&into[before..]).map_err(unreadable::<T>)
}

/// Reads an operation or a reply.
pub(crate) fn decode<T: DeserializeOwned>(from: &[u8]) -> Result<T, PayloadError> {
    match decoder::read(from) {
        Ok((value, read)) if read == from.len() => Ok(value),
        Ok((_, read)) => Err(wrong::<T>(too_long(from, read))),
        Err(error) => Err(wrong::<T>(cannot_read(&error))),
    }
}

/// Reads a reply that was kept, and makes sure that it is the one that was written.
pub(crate) fn decode_checked<T: Serialize + DeserializeOwned>(from: &[u8]) -> Result<T, PayloadError> {
    let value = decode(from)?;
    examine::<Operation, T>(from, None).map_err(wrong::<T>)?;
    Ok(value)
}

/// A state as bytes, which may turn out not to be one.
pub(crate) struct WrittenState {
    bytes: Vec<u8>,
    doubts: Doubts,
}

/// A state that would be lost if the log made room for its snapshot.
#[derive(Debug)]
pub(crate) struct UnreadableState {
    state: &'static str,
    why: String,
    remedy: &'static str,
}

impl WrittenState {
    /// Encodes a state. Looking at the bytes is left to [`into_bytes`](Self::into_bytes), which takes longer.
    pub(crate) fn of<T: Serialize>(state: &T) -> Result<Self, UnreadableState> {
        let mut bytes = Vec::new();
        match write::<State, T>(state, &mut bytes) {
            Ok(doubts) => Ok(Self { bytes, doubts }),
            Err(why) => Err(UnreadableState { state: type_name::<T>(), why, remedy: REMEDY }),
        }
    }

    /// The bytes, if they can be read back.
    pub(crate) fn into_bytes<T: Serialize + DeserializeOwned>(self) -> Result<Vec<u8>, UnreadableState> {
        let settled = self.doubts.settle::<State, T>(&self.bytes);
        settled.map_err(|why| UnreadableState { state: type_name::<T>(), why, remedy: REMEDY })?;
        Ok(self.bytes)
    }
}

impl fmt::Display for UnreadableState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { state, why, remedy } = self;
        let why = with_remedy(why, remedy);
        write!(
            f,
            "no snapshot is taken of {state}, because it could not be restored, so the log is kept: {why}"
        )
    }
}

impl Error for UnreadableState {}

impl From<UnreadableState> for io::Error {
    fn from(error: UnreadableState) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Takes over a state.
pub(crate) fn restore<T: DeserializeOwned + 'static>(from: &mut dyn io::Read) -> io::Result<T> {
    let mut counted = io::Read::take(from, u64::MAX);
    let state = on_large_stack(|| state_decoder::read(&mut counted, &Notes::off()));
    state.inspect(|_| StoredType::state::<T>().was_restored(u64::MAX - counted.limit())).map_err(|error| {
        let why = format!("these bytes are no {}: {}", type_name::<T>(), cannot_read(&error));
        io::Error::new(io::ErrorKind::InvalidData, why)
    })
}

/// Why it is not known yet whether a value can be read back.
struct Doubts {
    /// Forms that its parts take, and that were not seen to be read back.
    forms: Vec<Known>,
    /// A field that was left out, as `skip_serializing_if` does.
    skipped: Option<&'static str>,
}

impl Doubts {
    #[inline]
    fn settle<F: Form, T: Serialize + DeserializeOwned>(self, bytes: &[u8]) -> Result<(), String> {
        if self.forms.is_empty() && self.skipped.is_none() {
            return Ok(());
        }
        self.look::<F, T>(bytes)
    }

    #[cold]
    fn look<F: Form, T: Serialize + DeserializeOwned>(self, bytes: &[u8]) -> Result<(), String> {
        if examine::<F, T>(bytes, self.skipped)? {
            self.forms.into_iter().for_each(Known::remember);
        }
        Ok(())
    }
}

#[inline]
fn write<F: Form, T: Serialize>(value: &T, into: &mut Vec<u8>) -> Result<Doubts, String> {
    let scout = Scout::new(F::NAME);
    scout.begin::<T>();
    write_nested(nesting::UNNAMED_MAX, into, |levels, into| {
        F::write(&Watched::new(value, &scout).within(levels), into)
    })?;
    Ok(scout.doubts())
}

/// Calls `write` with the number of levels that the present stack allows. If the value is deeper, it is written again, with up to `limit`.
#[inline]
fn write_nested(
    limit: u32,
    into: &mut Vec<u8>,
    write: impl Fn(u32, &mut Vec<u8>) -> Result<(), String>,
) -> Result<(), String> {
    let before = into.len();
    match write(nesting::SHALLOW, into) {
        Err(why) if nesting::is_too_deep(&why) => on_large_stack(|| {
            into.truncate(before);
            write(limit, into)
                .map_err(|why| if nesting::is_too_deep(&why) { nesting::too_deep(limit) } else { why })
        }),
        written => written,
    }
}

fn whole<T>(read: Result<(T, usize), DecodeError>, from: &[u8]) -> Result<T, String> {
    match read {
        Ok((value, read)) if read == from.len() => Ok(value),
        Ok((_, read)) => Err(too_long(from, read)),
        Err(error) => Err(cannot_read(&error)),
    }
}

#[cold]
fn too_long(from: &[u8], read: usize) -> String {
    format!("{} bytes follow it", from.len() - read)
}

fn wrong<T>(why: String) -> PayloadError {
    PayloadError { wanted: type_name::<T>(), why }
}

fn unreadable<T>(why: String) -> PayloadError {
    wrong::<T>(with_remedy(&why, REMEDY))
}

/// What every attribute that does harm has in common, for those who look for theirs.
const REMEDY: &str = "Write the type without the serde attributes `tag`, `untagged`, `flatten`, `skip` on a variant, \
     `skip_serializing`, `skip_serializing_if` and `skip_deserializing`, and without fields that only formats like JSON can hold \
     (`serde_json::Value`), or let its state machine write names (`StateMachine::NAMED_SINCE`), or give it a form of its own";

fn cannot_write(error: &EncodeError) -> String {
    match error {
        EncodeError::Serde(SerdeEncodeError::SequenceMustHaveLength) => {
            "a part of it does not say how long it is, as with `#[serde(flatten)]`".into()
        }
        EncodeError::OtherString(why) => why.clone(),
        EncodeError::Other(why) => (*why).into(),
        error => format!("{error:?}"),
    }
}

fn cannot_read(error: &DecodeError) -> String {
    match error {
        DecodeError::Serde(
            SerdeError::AnyNotSupported
            | SerdeError::IdentifierNotSupported
            | SerdeError::IgnoredAnyNotSupported,
        ) => "a part of it can only be read where names are written, too, as in JSON".into(),
        DecodeError::Io { inner, .. } if inner.kind() != io::ErrorKind::UnexpectedEof => inner.to_string(),
        DecodeError::Io { .. } | DecodeError::UnexpectedEnd { .. } => "the bytes end before it does".into(),
        DecodeError::OtherString(why) => why.clone(),
        DecodeError::Other(why) => (*why).into(),
        error => format!("{error:?}"),
    }
}
