//! Reads a state from a stream, in bincode's encoding with integers of variable width.
//!
//! bincode's own decoder allocates a string at its announced length before it reads it. When a snapshot of another type is restored, any number
//! can be taken for that length, and the failed allocation aborts the process. This decoder leaves numbers to bincode, and reads strings in steps.

use super::reading::{Noted, Notes};
use bincode::{Decode, config, error::DecodeError, serde::DecodeError as SerdeError};
use serde::{
    Deserializer,
    de::{
        DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess, SeqAccess, VariantAccess,
        Visitor,
    },
};
use std::{io::Read, marker::PhantomData};

/// The most memory that is allocated for a string before any of it is read.
const FIRST_STEP_BYTES: usize = 1 << 20;

/// Reads one value, and no byte after it.
pub(super) fn read<T: DeserializeOwned>(from: &mut dyn Read, notes: &Notes) -> Result<T, DecodeError> {
    Noted::new(PhantomData, notes).deserialize(&mut Reader(from))
}

struct Reader<'a>(&'a mut dyn Read);

impl Reader<'_> {
    #[inline]
    fn scalar<T: Decode<()>>(&mut self) -> Result<T, DecodeError> {
        bincode::decode_from_std_read(&mut self.0, config::standard())
    }

    /// Reads a length and that many bytes. Each step at most doubles the memory.
    fn bytes(&mut self) -> Result<Vec<u8>, DecodeError> {
        let (length, mut bytes) = (self.scalar::<usize>()?, Vec::new());
        while bytes.len() < length {
            let (start, additional) = (bytes.len(), length - bytes.len());
            let step = additional.min(start.max(FIRST_STEP_BYTES));
            bytes.reserve_exact(step);
            bytes.resize(start + step, 0);
            self.0.read_exact(&mut bytes[start..]).map_err(|inner| DecodeError::Io { inner, additional })?;
        }
        Ok(bytes)
    }

    fn string(&mut self) -> Result<String, DecodeError> {
        String::from_utf8(self.bytes()?).map_err(|error| DecodeError::Utf8 { inner: error.utf8_error() })
    }
}

macro_rules! values {
    ($($deserialize:ident $visit:ident $read:ident;)+) => {$(
        #[inline]
        fn $deserialize<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
            visitor.$visit(self.$read()?)
        }
    )+};
}

impl<'de> Deserializer<'de> for &mut Reader<'_> {
    type Error = DecodeError;

    values! {
        deserialize_bool visit_bool scalar;
        deserialize_u8 visit_u8 scalar;
        deserialize_u16 visit_u16 scalar;
        deserialize_u32 visit_u32 scalar;
        deserialize_u64 visit_u64 scalar;
        deserialize_u128 visit_u128 scalar;
        deserialize_i8 visit_i8 scalar;
        deserialize_i16 visit_i16 scalar;
        deserialize_i32 visit_i32 scalar;
        deserialize_i64 visit_i64 scalar;
        deserialize_i128 visit_i128 scalar;
        deserialize_f32 visit_f32 scalar;
        deserialize_f64 visit_f64 scalar;
        deserialize_char visit_char scalar;
        deserialize_str visit_string string;
        deserialize_string visit_string string;
        deserialize_bytes visit_byte_buf bytes;
        deserialize_byte_buf visit_byte_buf bytes;
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.scalar::<Option<()>>()? {
            Some(()) => visitor.visit_some(self),
            None => visitor.visit_none(),
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let left = self.scalar()?;
        self.deserialize_tuple(left, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, left: usize, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_seq(Parts { reader: self, left })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        left: usize,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.deserialize_tuple(left, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let left = self.scalar()?;
        visitor.visit_map(Parts { reader: self, left })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.deserialize_tuple(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_enum(self)
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, DecodeError> {
        Err(SerdeError::AnyNotSupported.into())
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, _: V) -> Result<V::Value, DecodeError> {
        Err(SerdeError::IdentifierNotSupported.into())
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, DecodeError> {
        Err(SerdeError::IgnoredAnyNotSupported.into())
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl<'de> EnumAccess<'de> for &mut Reader<'_> {
    type Error = DecodeError;
    type Variant = Self;

    fn variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<(T::Value, Self), DecodeError> {
        let index = IntoDeserializer::<DecodeError>::into_deserializer(self.scalar::<u32>()?);
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Reader<'_> {
    type Error = DecodeError;

    fn unit_variant(self) -> Result<(), DecodeError> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, DecodeError> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, left: usize, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_tuple(left, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.deserialize_tuple(fields.len(), visitor)
    }
}

/// The elements of a sequence, or the entries of a map.
struct Parts<'a, 'b> {
    reader: &'a mut Reader<'b>,
    left: usize,
}

impl<'de> SeqAccess<'de> for Parts<'_, '_> {
    type Error = DecodeError;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, DecodeError> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> MapAccess<'de> for Parts<'_, '_> {
    type Error = DecodeError;

    fn next_key_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, DecodeError> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, DecodeError> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}
