//! Decodes MessagePack from a slice, with the same results as `rmp_serde`.
//!
//! That library checks every name for UTF-8, which is most of the work for a structured actor, and has no way to skip that.
//! This decoder first compares a name with those that the type has declared.

mod parts;
#[cfg(test)]
mod tests;

use super::{nesting::READ_MAX, read_observer::Names};
use parts::{Extension, Parts, Variant};
use rmp::Marker;
use rmp_serde::decode::Error as Reason;
use serde::de::{self, Deserializer, Visitor, value::SeqDeserializer};
use std::{fmt::Display, io::ErrorKind::UnexpectedEof};

/// It is boxed, because every field passes a result up.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(super) struct Error(Box<Reason>);

impl de::Error for Error {
    #[cold]
    fn custom<T: Display>(message: T) -> Self {
        error(Reason::custom(message))
    }
}

#[cold]
fn error(reason: Reason) -> Error {
    Error(Box::new(reason))
}

#[cold]
fn mismatch(marker: u8) -> Error {
    error(Reason::TypeMismatch(Marker::from_u8(marker)))
}

type Result<T> = std::result::Result<T, Error>;

const NIL: u8 = 0xc0;
const EMPTY_LIST: u8 = 0x90;
/// A text of up to 31 bytes adds its length to this marker.
const SHORT_TEXT: u8 = 0xa0;

/// The start of a value that is no scalar.
enum Opening<'de> {
    Text(&'de [u8]),
    Bytes(&'de [u8]),
    List(u32),
    Map(u32),
    Extension(i8, &'de [u8]),
}

pub(super) struct Decoder<'de> {
    pub(super) rest: &'de [u8],
    levels_left: u32,
}

impl<'de> Decoder<'de> {
    #[inline]
    pub(super) fn new(bytes: &'de [u8]) -> Self {
        Self { rest: bytes, levels_left: READ_MAX }
    }

    #[inline]
    fn marker(&mut self) -> Result<u8> {
        self.rest
            .split_off_first()
            .copied()
            .ok_or_else(|| error(Reason::InvalidMarkerRead(UnexpectedEof.into())))
    }

    #[inline]
    fn skips(&mut self, marker: u8) -> bool {
        self.rest.first() == Some(&marker) && self.rest.split_off_first().is_some()
    }

    #[inline]
    fn bytes(&mut self, count: u32) -> Result<&'de [u8]> {
        self.rest
            .split_off(..count as usize)
            .ok_or_else(|| error(Reason::InvalidDataRead(UnexpectedEof.into())))
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(self.bytes(N as u32)?.try_into().expect("it has that length"))
    }

    /// Reads a length of 1, 2 or 4 bytes, which are the sizes 0, 1 and 2.
    fn length(&mut self, size: u8) -> Result<u32> {
        Ok(self.bytes(1 << size)?.iter().fold(0, |length, byte| length << 8 | u32::from(*byte)))
    }

    /// Moves past the next value if that is one of the names, and returns its index.
    #[inline]
    fn declared_name(&mut self, names: Names) -> Option<usize> {
        let (marker, rest) = self.rest.split_first()?;
        let length = Some(marker.wrapping_sub(SHORT_TEXT)).filter(|length| *length < 32)?;
        let (found, rest) = rest.split_at_checked(length.into())?;
        let index = names.iter().position(|name| is_same(name.as_bytes(), found))?;
        self.rest = rest;
        Some(index)
    }

    /// Returns `None` for a scalar.
    #[inline(always)]
    fn opening(&mut self, marker: u8) -> Result<Option<Opening<'de>>> {
        Ok(Some(match marker {
            0x80..=0x8f => Opening::Map((marker & 0xf).into()),
            0x90..=0x9f => Opening::List((marker & 0xf).into()),
            0xa0..=0xbf => Opening::Text(self.bytes((marker - SHORT_TEXT).into())?),
            _ => return self.long_opening(marker),
        }))
    }

    fn long_opening(&mut self, marker: u8) -> Result<Option<Opening<'de>>> {
        let length = match marker {
            0xc4..=0xc6 => self.length(marker - 0xc4)?,
            0xc7..=0xc9 => self.length(marker - 0xc7)?,
            0xd4..=0xd8 => 1 << (marker - 0xd4),
            0xd9..=0xdb => self.length(marker - 0xd9)?,
            0xdc..=0xdf => self.length(1 + (marker & 1))?,
            _ => return Ok(None),
        };
        Ok(Some(match Marker::from_u8(marker) {
            Marker::Bin8 | Marker::Bin16 | Marker::Bin32 => Opening::Bytes(self.bytes(length)?),
            Marker::Str8 | Marker::Str16 | Marker::Str32 => Opening::Text(self.bytes(length)?),
            Marker::Array16 | Marker::Array32 => Opening::List(length),
            Marker::Map16 | Marker::Map32 => Opening::Map(length),
            _ => Opening::Extension(i8::from_be_bytes(self.array()?), self.bytes(length)?),
        }))
    }

    #[inline(never)]
    fn scalar<V: Visitor<'de>>(&mut self, marker: u8, visitor: V) -> Result<V::Value> {
        match marker {
            ..=0x7f => visitor.visit_u8(marker),
            NIL => visitor.visit_unit(),
            0xc2 | 0xc3 => visitor.visit_bool(marker == 0xc3),
            0xca => visitor.visit_f32(f32::from_be_bytes(self.array()?)),
            0xcb => visitor.visit_f64(f64::from_be_bytes(self.array()?)),
            0xcc => visitor.visit_u8(u8::from_be_bytes(self.array()?)),
            0xcd => visitor.visit_u16(u16::from_be_bytes(self.array()?)),
            0xce => visitor.visit_u32(u32::from_be_bytes(self.array()?)),
            0xcf => visitor.visit_u64(u64::from_be_bytes(self.array()?)),
            0xd0 => visitor.visit_i8(i8::from_be_bytes(self.array()?)),
            0xd1 => visitor.visit_i16(i16::from_be_bytes(self.array()?)),
            0xd2 => visitor.visit_i32(i32::from_be_bytes(self.array()?)),
            0xd3 => visitor.visit_i64(i64::from_be_bytes(self.array()?)),
            0xe0.. => visitor.visit_i8(marker.cast_signed()),
            _ => Err(mismatch(marker)),
        }
    }

    /// `fields` is `Some` for a type that has parts, which then gets bytes one by one.
    #[inline]
    fn value<V: Visitor<'de>>(&mut self, fields: Option<Names>, visitor: V) -> Result<V::Value> {
        let marker = self.marker()?;
        match self.opening(marker)? {
            None => self.scalar(marker, visitor),
            Some(Opening::Text(bytes)) => match str::from_utf8(bytes) {
                Ok(text) => visitor.visit_borrowed_str(text),
                Err(why) => {
                    visitor.visit_borrowed_bytes::<Error>(bytes).map_err(|_| error(why.into()))
                }
            },
            Some(Opening::Bytes(bytes)) if fields.is_none() => visitor.visit_borrowed_bytes(bytes),
            Some(Opening::Bytes(bytes)) => {
                visitor.visit_seq(SeqDeserializer::new(bytes.iter().copied()))
            }
            Some(Opening::List(count)) => {
                let mut parts = Parts::begin(self, count, &[])?;
                let value = visitor.visit_seq(&mut parts)?;
                parts.end(count).map(|()| value)
            }
            Some(Opening::Map(count)) => {
                let mut parts = Parts::begin(self, count, fields.unwrap_or_default())?;
                let value = visitor.visit_map(&mut parts)?;
                parts.end(count).map(|()| value)
            }
            Some(Opening::Extension(tag, data)) => {
                visitor.visit_newtype_struct(Extension::Whole(tag, data))
            }
        }
    }

    fn wide_number(&mut self) -> Result<i128> {
        de::Deserialize::deserialize(&mut rmp_serde::Deserializer::new(&mut self.rest))
            .map_err(error)
    }
}

/// Most names have 4 to 16 bytes. Comparing both of their ends is cheaper than a call to `memcmp`.
#[inline]
fn is_same(left: &[u8], right: &[u8]) -> bool {
    #[inline]
    fn ends<const N: usize>(bytes: &[u8]) -> (Option<&[u8; N]>, Option<&[u8; N]>) {
        (bytes.first_chunk(), bytes.last_chunk())
    }

    left.len() == right.len()
        && match left.len() {
            4..8 => ends::<4>(left) == ends(right),
            8..=16 => ends::<8>(left) == ends(right),
            _ => left == right,
        }
}

macro_rules! scalars {
    ($($method:ident)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            let marker = self.marker()?;
            // Only this much is inlined into every field.
            match marker {
                ..=0x7f => visitor.visit_u8(marker),
                0xc2 | 0xc3 => visitor.visit_bool(marker == 0xc3),
                _ => self.scalar(marker, visitor),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = Error;

    scalars! {
        deserialize_bool deserialize_f32 deserialize_f64
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
    }

    serde::forward_to_deserialize_any!(char str string bytes byte_buf unit map identifier ignored_any);

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.value(None, visitor)
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_i128(self.wide_number()?)
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_u128(self.wide_number()?.cast_unsigned())
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.skips(NIL) { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        if self.skips(EMPTY_LIST) { visitor.visit_unit() } else { self.value(None, visitor) }
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &str,
        visitor: V,
    ) -> Result<V::Value> {
        if name != rmp_serde::MSGPACK_EXT_STRUCT_NAME {
            return visitor.visit_newtype_struct(self);
        }
        let marker = self.marker()?;
        match self.long_opening(marker)? {
            Some(Opening::Extension(tag, data)) => {
                visitor.visit_newtype_struct(Extension::Whole(tag, data))
            }
            _ => Err(mismatch(marker)),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.value(Some(&[]), visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_seq(visitor)
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value> {
        self.value(Some(fields), visitor)
    }

    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_enum(Variant::begin(self, variants)?)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}
