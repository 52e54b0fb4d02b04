//! Gives a visitor the parts of a list, a map, a variant or an extension.

use super::{Decoder, Error, NIL, Names, Reason, Result, Token, error, mismatch, visit_bytes};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer, MapAccess, SeqAccess,
    Unexpected, VariantAccess, Visitor,
    value::{BorrowedStrDeserializer, SeqDeserializer},
};

pub(super) struct Parts<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    left: u32,
    /// The fields behind the last one that was found. They are usually stored in this order.
    fields: Names,
}

impl<'a, 'de> Parts<'a, 'de> {
    #[inline]
    pub(super) fn begin(decoder: &'a mut Decoder<'de>, count: u32, fields: Names) -> Result<Self> {
        decoder.levels_left =
            decoder.levels_left.checked_sub(1).ok_or_else(|| error(Reason::DepthLimitExceeded))?;
        Ok(Self { decoder, left: count, fields })
    }

    /// Passes on what the visitor has made of the `count` parts, unless it has left some of them.
    #[inline]
    pub(super) fn end<T>(self, count: u32, value: Result<T>) -> Result<T> {
        if value.is_ok() {
            self.decoder.levels_left += 1;
            if self.left > 0 {
                return Err(error(Reason::LengthMismatch(count - self.left)));
            }
        }
        value
    }
}

impl<'de> SeqAccess<'de> for Parts<'_, 'de> {
    type Error = Error;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(&mut *self.decoder).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left as usize)
    }
}

impl<'de> MapAccess<'de> for Parts<'_, 'de> {
    type Error = Error;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;

        let Some(index) = self.decoder.declared_name(self.fields) else {
            return seed.deserialize(&mut *self.decoder).map(Some);
        };
        let name = self.fields[index];
        self.fields = &self.fields[index + 1..];
        seed.deserialize(Name(name)).map(Some)
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(&mut *self.decoder)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left as usize)
    }
}

/// A name that its type has declared. A hand-written visitor may read it as any type that a text can be.
struct Name(&'static str);

impl<'de> Deserializer<'de> for Name {
    type Error = Error;

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map struct identifier ignored_any
    }

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_str(self.0)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: Names, visitor: V) -> Result<V::Value> {
        visitor.visit_enum(BorrowedStrDeserializer::new(self.0))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// A variant is its name alone, or a map from its name to its content.
pub(super) struct Variant<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    /// The name of the enum.
    of: &'static str,
    names: Names,
    has_content: bool,
}

impl<'a, 'de> Variant<'a, 'de> {
    #[inline]
    pub(super) fn begin(
        decoder: &'a mut Decoder<'de>,
        of: &'static str,
        names: Names,
    ) -> Result<Self> {
        let start = decoder.rest;
        let has_content = match decoder.token()? {
            Token::Map(1) => true,
            Token::Map(count) => return Err(error(Reason::LengthMismatch(count))),
            _ => {
                decoder.rest = start;
                false
            }
        };

        // A declared name would be lent.
        let names = if decoder.lends() { names } else { &[] };
        Ok(Self { decoder, of, names, has_content })
    }

    #[inline]
    fn content(self, expected: &str) -> Result<&'a mut Decoder<'de>> {
        if self.has_content {
            Ok(self.decoder)
        } else {
            Err(Error::invalid_type(Unexpected::UnitVariant, &expected))
        }
    }
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    #[inline]
    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let which = match self.decoder.declared_name(self.names) {
            Some(index) => seed.deserialize(Name(self.names[index])),
            None => seed.deserialize(&mut *self.decoder),
        };
        Ok((which?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Error;

    #[inline]
    fn unit_variant(self) -> Result<()> {
        if !self.has_content || self.decoder.skips(NIL) {
            Ok(())
        } else {
            Err(mismatch(self.decoder.marker()?))
        }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.content("newtype variant")?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.content("tuple variant")?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value> {
        let fields = self.decoder.declare_fields(self.of, fields);
        match self.content("struct variant") {
            Ok(decoder) => decoder.visit_value(Some(fields), visitor),
            Err(error) => Err(error),
        }
    }
}

/// An extension reads as a pair of its tag and its data.
pub(super) enum Extension<'de> {
    Whole { tag: i8, data: &'de [u8], lends: bool },
    Tag(i8),
    Data { data: &'de [u8], lends: bool },
}

impl<'de> Deserializer<'de> for Extension<'de> {
    type Error = Error;

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct
        seq tuple tuple_struct map struct enum identifier ignored_any
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self {
            Self::Whole { tag, data, lends } => visitor.visit_seq(SeqDeserializer::new(
                [Self::Tag(tag), Self::Data { data, lends }].into_iter(),
            )),
            Self::Tag(tag) => visitor.visit_i8(tag),
            Self::Data { data, lends } => visit_bytes(data, lends, visitor),
        }
    }
}

impl<'de> IntoDeserializer<'de, Error> for Extension<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
