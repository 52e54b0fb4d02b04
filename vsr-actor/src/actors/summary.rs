//! Computes a value's size and hash from its content rather than its encoding.
//!
//! Replicas hold different bytes for the same value while two binaries run, and whenever it contains a
//! `HashMap`. Neither the order of a map nor an added field that is empty changes a summary.

use super::Failure;
use crate::util::random::mix;
use serde::{Serialize, Serializer, de::value::Error, ser};
use vsr_core::checksum;

const ELEMENT_SIZE: u64 = 8;

/// Every element takes at least one byte when it is encoded.
pub(super) const SIZE_PER_BYTE_MAX: u64 = ELEMENT_SIZE;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Summary {
    /// See [`ActorLimits`](super::ActorLimits).
    pub(super) size: u64,
    /// Zero for `0`, `false`, `None`, an empty collection, and a struct of those.
    pub(super) hash: u64,
    is_byte: bool,
}

impl Summary {
    pub(super) fn of<T: Serialize>(value: &T) -> Result<Self, Failure> {
        value.serialize(Summarize).map_err(|error| Failure::unencodable::<T>(error.to_string()))
    }

    fn number(hash: u64) -> Result<Self, Error> {
        Ok(Self { hash, ..Self::default() })
    }

    /// Marks the summary with a variant's name, which makes it non-empty.
    fn tagged(self, name: &str) -> Self {
        Self { size: self.size, hash: mix(self.hash ^ checksum(name.as_bytes())), is_byte: false }
    }
}

fn nested<T: Serialize + ?Sized>(value: &T) -> Result<Summary, Error> {
    stacker::maybe_grow(64 << 10, 1 << 20, || value.serialize(Summarize))
}

struct Summarize;

/// The parts of a collection, a tuple or a struct.
#[derive(Default)]
struct Parts {
    total: Summary,
    variant: Option<&'static str>,
    /// The key of the current map entry.
    key: Summary,
    /// serde writes a struct with a flattened field as a map of unknown length.
    is_struct: bool,
    is_set: bool,
}

impl Parts {
    fn of(variant: &'static str) -> Result<Self, Error> {
        Ok(Self { variant: Some(variant), ..Self::default() })
    }

    fn in_order(&mut self, part: Summary) {
        self.total.size += part.size;
        self.total.hash = mix(self.total.hash.wrapping_add(1)) ^ part.hash;
    }

    fn in_any_order(&mut self, name: u64, part: Summary) {
        self.total.size += part.size;
        self.total.hash = self.total.hash.wrapping_add(mix(mix(name.wrapping_add(1)) ^ part.hash));
    }

    fn field(&mut self, name: u64, part: Summary) {
        if part.hash != 0 || part.size != 0 {
            self.in_any_order(name, part);
        }
    }

    fn finish(self) -> Result<Summary, Error> {
        Ok(self.variant.map_or(self.total, |variant| self.total.tagged(variant)))
    }
}

macro_rules! integers {
    ($($method:ident($type:ty)),*) => {$(
        fn $method(self, value: $type) -> Result<Summary, Error> {
            let value = value as i128;
            Summary::number(value as u64 ^ ((value >> 64) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15))
        }
    )*};
}

impl Serializer for Summarize {
    type Ok = Summary;
    type Error = Error;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Parts;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    integers!(serialize_bool(bool), serialize_char(char), serialize_i8(i8), serialize_i16(i16));
    integers!(serialize_i32(i32), serialize_i64(i64), serialize_i128(i128), serialize_u16(u16));
    integers!(serialize_u32(u32), serialize_u64(u64), serialize_u128(u128));

    fn serialize_u8(self, value: u8) -> Result<Summary, Error> {
        Ok(Summary { size: 0, hash: value.into(), is_byte: true })
    }

    fn serialize_f32(self, value: f32) -> Result<Summary, Error> {
        self.serialize_f64(value.into())
    }

    fn serialize_f64(self, value: f64) -> Result<Summary, Error> {
        // The bits of a NaN depend on the processor.
        Summary::number(if value.is_nan() { u64::MAX } else { value.to_bits() })
    }

    fn serialize_str(self, value: &str) -> Result<Summary, Error> {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<Summary, Error> {
        let hash = if value.is_empty() { 0 } else { checksum(value) };
        Ok(Summary { size: value.len() as u64, hash, is_byte: false })
    }

    fn serialize_none(self) -> Result<Summary, Error> {
        Summary::number(0)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Summary, Error> {
        Ok(nested(value)?.tagged("Some"))
    }

    fn serialize_unit(self) -> Result<Summary, Error> {
        Summary::number(0)
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<Summary, Error> {
        Summary::number(0)
    }

    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<Summary, Error> {
        Ok(Summary::default().tagged(variant))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<Summary, Error> {
        nested(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<Summary, Error> {
        Ok(nested(value)?.tagged(variant))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts, Error> {
        Ok(Parts::default())
    }

    /// serde writes a set like a list, so only the type's name shows that its order has no meaning.
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<Summary, Error> {
        let is_set = std::any::type_name::<I>().split('<').next().is_some_and(|name| name.ends_with("Set"));
        let mut parts = Parts { is_set, ..Parts::default() };
        items.into_iter().try_for_each(|item| ser::SerializeSeq::serialize_element(&mut parts, &item))?;
        parts.finish()
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts, Error> {
        Ok(Parts::default())
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Parts, Error> {
        Ok(Parts::default())
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts, Error> {
        Parts::of(variant)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Parts, Error> {
        Ok(Parts { is_struct: length.is_none(), ..Parts::default() })
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Parts, Error> {
        Ok(Parts::default())
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts, Error> {
        Parts::of(variant)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements one of serde's traits for compound values.
macro_rules! parts {
    ($trait:ident: $(fn $method:ident($this:ident, $part:ident $(, $name:ident)?) $body:block)*) => {
        impl ser::$trait for Parts {
            type Ok = Summary;
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<(), Error> {
                let ($this, $part) = (self, nested(value)?);
                $body
                Ok(())
            })*

            fn end(self) -> Result<Summary, Error> {
                self.finish()
            }
        }
    };
}

parts!(SerializeSeq: fn serialize_element(parts, part) {
    parts.total.size += if part.is_byte { 1 } else { ELEMENT_SIZE };
    if parts.is_set { parts.in_any_order(0, part) } else { parts.in_order(part) }
});
parts!(SerializeTuple: fn serialize_element(parts, part) { parts.in_order(part) });
parts!(SerializeTupleStruct: fn serialize_field(parts, part) { parts.in_order(part) });
parts!(SerializeTupleVariant: fn serialize_field(parts, part) { parts.in_order(part) });
parts!(SerializeStruct: fn serialize_field(parts, part, name) { parts.field(checksum(name.as_bytes()), part) });
parts!(SerializeStructVariant: fn serialize_field(parts, part, name) {
    parts.field(checksum(name.as_bytes()), part)
});
parts!(SerializeMap:
    fn serialize_key(parts, key) { parts.key = key }
    fn serialize_value(parts, part) {
        if parts.is_struct {
            parts.field(parts.key.hash, part);
        } else {
            parts.total.size += ELEMENT_SIZE + parts.key.size;
            parts.in_any_order(parts.key.hash, part);
        }
    }
);

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::{HashMap, HashSet};

    fn of(value: impl Serialize) -> Summary {
        Summary::of(&value).expect("it can be encoded")
    }

    #[test]
    fn the_size_counts_strings_and_elements() {
        let map = HashMap::from([("ab", "cde")]);
        let sizes = [of(7), of("four"), of(vec![0_u8; 5]), of(vec![0_u32; 5]), of(map), of((1, Some("xy")))];
        assert_eq!(sizes.map(|summary| summary.size), [0, 4, 5, 40, 13, 2]);
    }

    #[test]
    fn an_empty_field_and_the_order_of_fields_change_nothing() {
        #[derive(Serialize)]
        struct Old {
            name: &'static str,
            cents: u32,
        }
        #[derive(Default, Serialize)]
        struct Added {
            note: Option<String>,
            tags: Vec<String>,
            count: u64,
        }
        #[derive(Serialize)]
        struct New {
            cents: u64,
            name: &'static str,
            nested: Added,
            #[serde(flatten)]
            flat: Added,
        }
        let new = New { cents: 5, name: "Ada", nested: Added::default(), flat: Added::default() };
        assert_eq!(of(Old { name: "Ada", cents: 5 }), of(new));
    }

    #[test]
    fn the_order_of_a_hash_map_or_set_changes_nothing() {
        let both = || ((0..50).collect::<HashSet<_>>(), (0..50).zip(1..).collect::<HashMap<_, u8>>());
        assert_eq!(of(both()), of(both()));
    }

    #[test]
    fn different_values_have_different_hashes() {
        let lists = [vec![], vec![0], vec![0, 0], vec![1, 2], vec![2, 1], vec![-1], vec![i64::MAX]].map(of);
        let others = [of(Some(0)), of(Ok::<u8, u8>(1)), of(Err::<u8, u8>(1)), of("a"), of(-1), of(u64::MAX)];
        let maps = [[(1, 2), (3, 4)], [(1, 4), (3, 2)], [(2, 1), (4, 3)]].map(HashMap::from).map(of);
        let hashes: HashSet<_> = lists.iter().chain(&others).chain(&maps).map(|it| it.hash).collect();
        assert_eq!(hashes.len(), 16);
    }
}
