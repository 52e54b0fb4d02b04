//! Decodes MessagePack from a slice, with the same results as `rmp_serde`.
//!
//! That library checks every name for UTF-8, which is most of the work for a structured actor, and has no way to skip that.
//! This decoder first compares a name with those that the type has declared.
//!
//! The generic functions here are compiled for every visitor of every stored type, so they leave all that they can to
//! [`tokens`]. They also avoid `?`, which costs an unoptimised build two more functions for each type of result.

mod parts;
#[cfg(test)]
mod tests;
mod tokens;

use super::{nesting::READ_MAX, read_observer::Names, read_trace::ReadTrace};
use parts::{Extension, Parts, Variant};
use rmp::Marker;
use rmp_serde::decode::Error as Reason;
use serde::de::{self, Deserializer, Visitor, value::SeqDeserializer};
use std::fmt::Display;
use tokens::{EMPTY_LIST, NIL, Scalar, Token};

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

pub(super) struct Decoder<'de> {
    pub(super) rest: &'de [u8],
    levels_left: u32,
    /// Present in a round trip.
    trace: Option<&'de ReadTrace>,
}

impl<'de> Decoder<'de> {
    /// With a `trace`, the decoder records the fields that each struct reads. It then also lends no text or bytes, so
    /// that a type which borrows them fails, as it would when it is restored from a stream.
    #[inline]
    pub(super) fn new(bytes: &'de [u8], trace: Option<&'de ReadTrace>) -> Self {
        Self { rest: bytes, levels_left: READ_MAX, trace }
    }

    #[inline]
    fn lends(&self) -> bool {
        self.trace.is_none()
    }

    /// Returns the fields to compare with. A name that is found among them is lent, so a round trip has none.
    #[inline]
    fn declare_fields(&self, of: &'static str, fields: Names) -> Names {
        let Some(trace) = self.trace else { return fields };
        trace.add_fields(of, fields);
        &[]
    }

    #[inline(never)]
    fn visit_scalar<V: Visitor<'de>>(&mut self, marker: u8, visitor: V) -> Result<V::Value> {
        match self.scalar(marker) {
            Ok(Scalar::Nil) => visitor.visit_unit(),
            Ok(Scalar::Bool(value)) => visitor.visit_bool(value),
            Ok(Scalar::U8(number)) => visitor.visit_u8(number),
            Ok(Scalar::U16(number)) => visitor.visit_u16(number),
            Ok(Scalar::U32(number)) => visitor.visit_u32(number),
            Ok(Scalar::U64(number)) => visitor.visit_u64(number),
            Ok(Scalar::I8(number)) => visitor.visit_i8(number),
            Ok(Scalar::I16(number)) => visitor.visit_i16(number),
            Ok(Scalar::I32(number)) => visitor.visit_i32(number),
            Ok(Scalar::I64(number)) => visitor.visit_i64(number),
            Ok(Scalar::F32(number)) => visitor.visit_f32(number),
            Ok(Scalar::F64(number)) => visitor.visit_f64(number),
            Err(error) => Err(error),
        }
    }

    /// `fields` is `Some` for a type that has parts, which then gets bytes one by one.
    #[inline]
    fn visit_value<V: Visitor<'de>>(
        &mut self,
        fields: Option<Names>,
        visitor: V,
    ) -> Result<V::Value> {
        let lends = self.lends();
        match self.token() {
            Ok(Token::Scalar(marker)) => self.visit_scalar(marker, visitor),
            Ok(Token::Text(bytes)) => match str::from_utf8(bytes) {
                Ok(text) if lends => visitor.visit_borrowed_str(text),
                Ok(text) => visitor.visit_str(text),
                Err(why) => match visit_bytes(bytes, lends, visitor) {
                    Ok(value) => Ok(value),
                    Err(_) => Err(error(why.into())),
                },
            },
            Ok(Token::Bytes(bytes)) if fields.is_none() => visit_bytes(bytes, lends, visitor),
            Ok(Token::Bytes(bytes)) => {
                visitor.visit_seq(SeqDeserializer::new(bytes.iter().copied()))
            }
            Ok(Token::List(count)) => match Parts::begin(self, count, &[]) {
                Ok(mut parts) => {
                    let value = visitor.visit_seq(&mut parts);
                    parts.end(count, value)
                }
                Err(error) => Err(error),
            },
            Ok(Token::Map(count)) => match Parts::begin(self, count, fields.unwrap_or_default()) {
                Ok(mut parts) => {
                    let value = visitor.visit_map(&mut parts);
                    parts.end(count, value)
                }
                Err(error) => Err(error),
            },
            Ok(Token::Extension(tag, data)) => {
                visitor.visit_newtype_struct(Extension::Whole { tag, data, lends })
            }
            Err(error) => Err(error),
        }
    }
}

#[inline]
fn visit_bytes<'de, V: Visitor<'de>>(
    bytes: &'de [u8],
    lends: bool,
    visitor: V,
) -> Result<V::Value> {
    if lends { visitor.visit_borrowed_bytes(bytes) } else { visitor.visit_bytes(bytes) }
}

macro_rules! scalars {
    ($($method:ident)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            // Only this much is inlined into every field.
            match self.marker() {
                Ok(marker @ ..=0x7f) => visitor.visit_u8(marker),
                Ok(marker @ (0xc2 | 0xc3)) => visitor.visit_bool(marker == 0xc3),
                Ok(marker) => self.visit_scalar(marker, visitor),
                Err(error) => Err(error),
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
        self.visit_value(None, visitor)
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
        if self.skips(EMPTY_LIST) { visitor.visit_unit() } else { self.visit_value(None, visitor) }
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
        let lends = self.lends();
        match self.extension() {
            Ok((tag, data)) => visitor.visit_newtype_struct(Extension::Whole { tag, data, lends }),
            Err(error) => Err(error),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.visit_value(Some(&[]), visitor)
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
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let fields = self.declare_fields(name, fields);
        self.visit_value(Some(fields), visitor)
    }

    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value> {
        match Variant::begin(self, name, variants) {
            Ok(variant) => visitor.visit_enum(variant),
            Err(error) => Err(error),
        }
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}
