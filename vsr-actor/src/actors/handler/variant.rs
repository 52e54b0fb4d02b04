//! Names the variant of an encoded message without decoding it, because that may be what hangs.

use crate::{actors::model::value::encode, util::caught};
use serde::de::{DeserializeOwned, Deserializer, Error as _, Visitor, value::Error};

/// Starts a variant with data, which MessagePack has as a map with one entry.
const ONE_ENTRY: u8 = 0x81;

type Names = &'static [&'static str];

/// Returns `None` unless `M` is an enum with serde's default tags.
pub(in crate::actors) fn variant_of<M: DeserializeOwned>(message: &[u8]) -> Option<&'static str> {
    let mut variants: Names = &[];
    _ = caught(|| M::deserialize(VariantNames(&mut variants)).map(drop));

    let tag = message.strip_prefix(&[ONE_ENTRY]).unwrap_or(message);
    let mut encoded = Vec::new();
    variants
        .iter()
        .copied()
        .find(|name| encode(name, &mut encoded).is_ok() && tag.starts_with(&encoded))
}

struct VariantNames<'a>(&'a mut Names);

impl<'de> Deserializer<'de> for VariantNames<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("only the names are wanted"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        *self.0 = variants;
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}
