//! The three binary formats. Logs and snapshots contain them, so none may ever change.

use super::{
    bulk::Bulk,
    deserializer::Guarded,
    ignored::IgnoredParts,
    in_place::Decoder,
    nesting::{DepthLimit, READ_MAX},
    read_observer::ReadObserver,
    read_trace::ReadTrace,
    strings::{Borrowed, Forwarded, Stream, TRUNCATED, describe_io},
};
use bincode::{
    config::{self, Config},
    enc::write::Writer,
    error::{DecodeError, EncodeError},
    serde::{DecodeError as SerdeDecodeError, EncodeError as SerdeEncodeError, OwnedSerdeDecoder},
};
use serde::{
    Serialize,
    de::{DeserializeOwned, DeserializeSeed},
};
use std::{
    cell::RefCell,
    io::{BufReader, Read},
};

/// A binary format. Its errors are texts that describe the cause.
pub(super) trait Format {
    /// Separates the verified cases of this format from those of others. Any number far from theirs will do.
    const ID: u64;

    const BULK: Bulk;

    /// Appends a value. After an error, a part of it may remain.
    fn write(value: &impl Serialize, into: &mut Vec<u8>) -> Result<(), String>;

    fn read<T: DeserializeOwned>(
        from: &[u8],
        depth: DepthLimit<'_>,
        observer: impl ReadObserver,
    ) -> Result<T, String>;
}

/// Operations and replies: bincode with integers of fixed width. Trailing bytes are an error.
pub(super) struct Operation;

/// States: bincode with integers of variable width, read from a stream.
pub(super) struct State;

/// Values with field and variant names: MessagePack.
pub(super) struct Named;

pub(super) const OPERATION_BYTES_MAX: usize = 64 << 20;

impl Operation {
    pub(super) fn config() -> impl Config {
        config::standard().with_fixed_int_encoding()
    }

    /// Returns the value at the start of `from`, and its length in bytes.
    #[inline]
    pub(super) fn read_prefix<T: DeserializeOwned>(
        from: &[u8],
        depth: DepthLimit<'_>,
        observer: impl ReadObserver,
    ) -> Result<(T, usize), DecodeError> {
        // bincode's own limit is checked at every byte, which makes byte arrays five times slower.
        let allowed = &from[..from.len().min(OPERATION_BYTES_MAX)];
        let seed = Guarded::seed(depth, Borrowed, observer);
        bincode::serde::seed_decode_from_slice(seed, allowed, Self::config()).map_err(|error| {
            match error {
                DecodeError::UnexpectedEnd { .. } if allowed.len() < from.len() => {
                    DecodeError::LimitExceeded
                }
                error => error,
            }
        })
    }
}

impl Format for Operation {
    const ID: u64 = 0x5bd1_e995_9d1f_4a3b;
    const BULK: Bulk = Bulk::VectorsAndArrays;

    #[inline]
    fn write(value: &impl Serialize, into: &mut Vec<u8>) -> Result<(), String> {
        write_bincode(value, into, Self::config()).map_err(describe_encode)
    }

    #[inline]
    fn read<T: DeserializeOwned>(
        from: &[u8],
        depth: DepthLimit<'_>,
        observer: impl ReadObserver,
    ) -> Result<T, String> {
        let (value, length) = Self::read_prefix(from, depth, observer).map_err(describe_decode)?;
        refuse_trailing(from.len() - length).map(|()| value)
    }
}

impl State {
    /// Reads one value, and no byte after it.
    pub(super) fn read_stream<T: DeserializeOwned>(
        from: &mut dyn Read,
        depth: DepthLimit<'_>,
        observer: impl ReadObserver,
    ) -> Result<T, String> {
        let stream = Stream(&RefCell::new(from));
        let mut decoder = OwnedSerdeDecoder::from_reader(stream, config::standard());
        Guarded::seed(depth, stream, observer)
            .deserialize(decoder.as_deserializer())
            .map_err(describe_decode)
    }
}

impl Format for State {
    const ID: u64 = 0xc2b2_ae3d_27d4_eb4f;
    const BULK: Bulk = Bulk::Vectors;

    fn write(value: &impl Serialize, into: &mut Vec<u8>) -> Result<(), String> {
        write_bincode(value, into, config::standard()).map_err(describe_encode)
    }

    fn read<T: DeserializeOwned>(
        mut from: &[u8],
        depth: DepthLimit<'_>,
        observer: impl ReadObserver,
    ) -> Result<T, String> {
        Self::read_stream(&mut from, depth, observer)
    }
}

impl Named {
    /// Reads one value, and possibly bytes after it.
    pub(super) fn read_stream<T: DeserializeOwned>(
        from: &mut dyn Read,
        depth: DepthLimit<'_>,
    ) -> Result<T, String> {
        Self::read_from(BufReader::new(from), depth, ())
    }

    /// Like [`Format::read`], but without copying each name and string into a buffer first.
    ///
    /// A round trip passes a `trace`. That is a value and not another observer, because each type of observer compiles
    /// `T`'s `Deserialize` again.
    pub(super) fn read_in_place<T: DeserializeOwned>(
        from: &[u8],
        depth: DepthLimit<'_>,
        parts: &IgnoredParts,
        trace: Option<&ReadTrace>,
    ) -> Result<T, String> {
        let mut decoder = Decoder::new(from, trace);
        match Guarded::seed(depth, Forwarded, parts).deserialize(&mut decoder) {
            Ok(value) if decoder.rest.is_empty() => Ok(value),
            Ok(_) => Err(describe_rest(decoder.rest.len(), trace)),
            Err(error) => Err(error.to_string()),
        }
    }

    fn read_from<T: DeserializeOwned>(
        from: impl Read,
        depth: DepthLimit<'_>,
        observer: impl ReadObserver,
    ) -> Result<T, String> {
        let mut decoder = rmp_serde::Deserializer::new(from);
        decoder.set_max_depth(READ_MAX as usize);
        Guarded::seed(depth, Forwarded, observer)
            .deserialize(&mut decoder)
            .map_err(|error| error.to_string())
    }
}

impl Format for Named {
    const ID: u64 = 0x27d4_eb2f_1656_67c5;
    const BULK: Bulk = Bulk::Nothing;

    fn write(value: &impl Serialize, into: &mut Vec<u8>) -> Result<(), String> {
        rmp_serde::encode::write_named(into, value).map_err(|error| error.to_string())
    }

    fn read<T: DeserializeOwned>(
        mut from: &[u8],
        depth: DepthLimit<'_>,
        observer: impl ReadObserver,
    ) -> Result<T, String> {
        let value = Self::read_from(&mut from, depth, observer)?;
        refuse_trailing(from.len()).map(|()| value)
    }
}

#[inline]
fn refuse_trailing(bytes: usize) -> Result<(), String> {
    if bytes == 0 { Ok(()) } else { Err(left_over(bytes)) }
}

fn left_over(bytes: usize) -> String {
    format!("{bytes} bytes are left over")
}

/// A round trip words this as the copying decoder does, so that all releases refuse a value with the same text.
#[cold]
fn describe_rest(bytes: usize, trace: Option<&ReadTrace>) -> String {
    if trace.is_some() { left_over(bytes) } else { "bytes are left over".into() }
}

/// Appends a value in bincode, without a round trip.
#[inline]
pub fn write_bincode(
    value: &impl Serialize,
    into: &mut Vec<u8>,
    config: impl Config,
) -> Result<(), EncodeError> {
    struct Append<'a>(&'a mut Vec<u8>);

    impl Writer for Append<'_> {
        #[inline]
        fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
            // serde writes a `Vec<u8>` byte by byte, and `push` is inlined in builds where the copy is not.
            match bytes {
                [byte] => self.0.push(*byte),
                _ => self.0.extend_from_slice(bytes),
            }
            Ok(())
        }
    }

    bincode::serde::encode_into_writer(value, Append(into), config)
}

fn describe_encode(error: EncodeError) -> String {
    match error {
        EncodeError::Serde(SerdeEncodeError::SequenceMustHaveLength) => {
            "it contains a map or sequence of unknown length, as with `#[serde(flatten)]`".into()
        }
        EncodeError::OtherString(why) => why,
        EncodeError::Other(why) => why.into(),
        error => format!("{error:?}"),
    }
}

fn describe_decode(error: DecodeError) -> String {
    match error {
        DecodeError::Serde(
            SerdeDecodeError::AnyNotSupported
            | SerdeDecodeError::IdentifierNotSupported
            | SerdeDecodeError::IgnoredAnyNotSupported,
        ) => "it contains a value that needs a self-describing format, such as JSON".into(),
        DecodeError::Io { inner, .. } => describe_io(&inner),
        DecodeError::UnexpectedEnd { .. } => TRUNCATED.into(),
        DecodeError::OtherString(why) => why,
        DecodeError::Other(why) => why.into(),
        error => format!("{error:?}"),
    }
}
