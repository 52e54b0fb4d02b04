//! Computes a value's hash from its content rather than its encoding, and its size for format 1.
//!
//! Equal values have different bytes in different binaries, and whenever they contain a `HashMap`. Neither
//! the order of a map nor an added field that is empty changes a summary. Under the default [`Rules`], a
//! summary must never change, because replicas of format 1 compare it.

use super::error::Failure;
use crate::util::mix;
use serde::{Serialize, Serializer, de::value::Error, ser};
use std::{any::type_name, cell::RefCell, collections::BTreeSet};
use vsr_core::checksum;

const ELEMENT_SIZE: u64 = 8;

/// Every element takes at least one byte when it is encoded.
pub(in crate::actors) const SIZE_PER_BYTE_MAX: u64 = ELEMENT_SIZE;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::actors) struct Summary {
    /// The length of the strings, plus 8 for each element of a collection (1 for a `u8`).
    pub(in crate::actors) size: u64,
    /// Zero for `0`, `false`, `None`, an empty collection, and a struct of those.
    pub(in crate::actors) hash: u64,
    /// A hash of the names of all fields, including empty ones.
    pub(in crate::actors) names: u16,
    is_byte: bool,
}

/// How a value is summarised.
#[derive(Clone, Copy, Default)]
pub(in crate::actors) struct Rules<'a> {
    /// Whether the entries of a flattened map count even if they are empty, unlike fields.
    pub(in crate::actors) is_exact: bool,
    /// Whether all lists are taken for sets.
    pub(in crate::actors) any_order: bool,
    /// The fields that do not count. Here and below, a name is its [`checksum`].
    pub(in crate::actors) ignored: &'a [u64],
    pub(in crate::actors) seen: Option<&'a RefCell<Names>>,
}

/// The names that occur in a value.
#[derive(Default)]
pub(in crate::actors) struct Names {
    fields: BTreeSet<u64>,
    /// The fields that are not empty.
    pub(in crate::actors) set_fields: BTreeSet<u64>,
    /// The variants that have content.
    variants: BTreeSet<u64>,
}

impl Names {
    pub(in crate::actors) fn of(value: &impl Serialize) -> Result<Self, Failure> {
        let seen = RefCell::default();
        Summary::with(value, Rules { is_exact: true, seen: Some(&seen), ..Rules::default() })?;
        Ok(seen.into_inner())
    }

    pub(in crate::actors) fn contains(&self, name: &str) -> bool {
        let name = checksum(name.as_bytes());
        self.fields.contains(&name) || self.variants.contains(&name)
    }

    #[cold]
    fn add_field(&mut self, name: u64, is_empty: bool) {
        self.fields.insert(name);
        if !is_empty {
            self.set_fields.insert(name);
        }
    }
}

impl Summary {
    pub(in crate::actors) fn of<T: Serialize>(value: &T) -> Result<Self, Failure> {
        Self::with(value, Rules::default())
    }

    pub(in crate::actors) fn with<T: Serialize>(
        value: &T,
        rules: Rules<'_>,
    ) -> Result<Self, Failure> {
        value.serialize(rules).map_err(|error| Failure::unencodable::<T>(error.to_string()))
    }

    fn number(hash: u64) -> Result<Self, Error> {
        Ok(Self { hash, ..Self::default() })
    }

    /// Marks the summary with a variant's name, which makes it non-empty.
    fn tagged(self, name: &str) -> Self {
        Self { hash: mix(self.hash ^ checksum(name.as_bytes())), is_byte: false, ..self }
    }
}

/// Returns a hash that equal values have in every binary. Journals store it, so it must never change.
pub(in crate::actors) fn content_hash(value: &impl Serialize) -> Option<u64> {
    Summary::with(value, Rules { is_exact: true, ..Rules::default() })
        .ok()
        .map(|summary| summary.hash)
}

impl<'a> Rules<'a> {
    fn nested<T: Serialize + ?Sized>(self, value: &T) -> Result<Summary, Error> {
        stacker::maybe_grow(64 << 10, 1 << 20, || value.serialize(self))
    }

    fn note_variant(self, variant: Option<&str>) {
        if let Some((seen, name)) = self.seen.zip(variant) {
            seen.borrow_mut().variants.insert(checksum(name.as_bytes()));
        }
    }

    fn parts(self, variant: Option<&'static str>) -> Parts<'a> {
        self.note_variant(variant);
        Parts { rules: self, variant, is_set: self.any_order, ..Parts::default() }
    }
}

/// The parts of a collection, a tuple or a struct.
#[derive(Default)]
pub(in crate::actors) struct Parts<'a> {
    rules: Rules<'a>,
    total: Summary,
    variant: Option<&'static str>,
    /// The key of the current map entry.
    key: Summary,
    /// serde writes a struct with a flattened field as a map of unknown length.
    is_struct: bool,
    /// Whether the last part was a `str`. Only the name of a field is: a map owns its keys.
    is_str: bool,
    is_field: bool,
    is_set: bool,
}

impl Parts<'_> {
    fn in_order(&mut self, part: Summary) {
        self.total.size += part.size;
        self.total.hash = mix(self.total.hash.wrapping_add(1)) ^ part.hash;
    }

    fn in_any_order(&mut self, name: u64, part: Summary) {
        self.total.size += part.size;
        self.total.hash = self.total.hash.wrapping_add(mix(mix(name.wrapping_add(1)) ^ part.hash));
    }

    fn field(&mut self, name: u64, part: Summary) {
        self.total.names = self.total.names.wrapping_add(name as u16);

        let is_empty = part.hash == 0 && part.size == 0;
        if let Some(seen) = self.rules.seen {
            seen.borrow_mut().add_field(name, is_empty);
        }
        if !is_empty && !self.rules.ignored.contains(&name) {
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

impl<'a> Serializer for Rules<'a> {
    type Ok = Summary;
    type Error = Error;
    type SerializeSeq = Parts<'a>;
    type SerializeTuple = Parts<'a>;
    type SerializeTupleStruct = Parts<'a>;
    type SerializeTupleVariant = Parts<'a>;
    type SerializeMap = Parts<'a>;
    type SerializeStruct = Parts<'a>;
    type SerializeStructVariant = Parts<'a>;

    integers!(serialize_bool(bool), serialize_char(char), serialize_i8(i8), serialize_i16(i16));
    integers!(serialize_i32(i32), serialize_i64(i64), serialize_i128(i128), serialize_u16(u16));
    integers!(serialize_u32(u32), serialize_u64(u64), serialize_u128(u128));

    fn serialize_u8(self, value: u8) -> Result<Summary, Error> {
        Ok(Summary { size: 0, hash: value.into(), is_byte: true, names: 0 })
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
        Ok(Summary { size: value.len() as u64, hash, ..Summary::default() })
    }

    fn serialize_none(self) -> Result<Summary, Error> {
        Summary::number(0)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Summary, Error> {
        Ok(self.nested(value)?.tagged("Some"))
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
        self.nested(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<Summary, Error> {
        self.note_variant(Some(variant));
        Ok(self.nested(value)?.tagged(variant))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts<'a>, Error> {
        Ok(self.parts(None))
    }

    /// serde writes a set like a list, so only the type's name shows that its order has no meaning.
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<Summary, Error> {
        let is_set = type_name::<I>().split('<').next().is_some_and(|name| name.ends_with("Set"));
        let mut parts = Parts { is_set: is_set || self.any_order, ..self.parts(None) };
        for item in items {
            ser::SerializeSeq::serialize_element(&mut parts, &item)?;
        }
        parts.finish()
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts<'a>, Error> {
        Ok(self.parts(None))
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Parts<'a>, Error> {
        Ok(self.parts(None))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts<'a>, Error> {
        Ok(self.parts(Some(variant)))
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Parts<'a>, Error> {
        Ok(Parts { is_struct: length.is_none(), ..self.parts(None) })
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Parts<'a>, Error> {
        Ok(self.parts(None))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts<'a>, Error> {
        Ok(self.parts(Some(variant)))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements one of serde's traits for compound values.
macro_rules! parts {
    ($trait:ident: $(fn $method:ident($this:ident, $part:ident $(, $name:ident)?) $body:block)*) => {
        impl ser::$trait for Parts<'_> {
            type Ok = Summary;
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<(), Error> {
                let $part = self.rules.nested(value)?;
                self.total.names = self.total.names.wrapping_add($part.names);
                self.is_str = type_name::<T>() == "str";
                let $this = self;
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
    fn serialize_key(parts, key) {
        parts.key = key;
        parts.is_field = parts.is_struct && (parts.is_str || !parts.rules.is_exact);
    }
    fn serialize_value(parts, part) {
        if parts.is_field {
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
        let sizes = [
            of(7),
            of("four"),
            of(vec![0_u8; 5]),
            of(vec![0_u32; 5]),
            of(map),
            of((1, Some("xy"))),
        ];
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
        let old = of(Old { name: "Ada", cents: 5 });
        let new = of(new);
        assert_eq!((old.hash, old.size), (new.hash, new.size));
    }

    #[test]
    fn the_order_of_a_hash_map_or_set_changes_nothing() {
        let both =
            || ((0..50).collect::<HashSet<_>>(), (0..50).zip(1..).collect::<HashMap<_, u8>>());
        assert_eq!(of(both()), of(both()));
    }

    #[test]
    fn different_values_have_different_hashes() {
        let lists =
            [vec![], vec![0], vec![0, 0], vec![1, 2], vec![2, 1], vec![-1], vec![i64::MAX]].map(of);
        let others =
            [of(Some(0)), of(Ok::<u8, u8>(1)), of(Err::<u8, u8>(1)), of("a"), of(-1), of(u64::MAX)];
        let maps =
            [[(1, 2), (3, 4)], [(1, 4), (3, 2)], [(2, 1), (4, 3)]].map(HashMap::from).map(of);
        let hashes: HashSet<_> =
            lists.iter().chain(&others).chain(&maps).map(|summary| summary.hash).collect();
        assert_eq!(hashes.len(), 16);
    }
}
