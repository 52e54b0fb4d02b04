//! Summarises what a value contains, so that it can be compared with a JSON text and with another value.
//!
//! Its JSON would not do: that has no fixed order for a set, cannot tell `Some(None)` from `None`, and fails for many maps.

use crate::util::mix;
use foldhash::{HashMap, HashSet};
use serde::{Serialize, Serializer, ser};
use smol_str::{SmolStr, ToSmolStr};
use std::{any::type_name, fmt::Error};
use vsr_core::checksum;

/// The hash of any list, map or struct.
const COMPOUND: u64 = 1;

#[derive(Default)]
pub(super) struct Contents {
    /// By the hash of a path, in which all elements of a list have the same place.
    places: HashMap<u64, Place>,
    /// The hash of each field's value.
    fields: HashMap<Address, u64>,
    /// The hashes of the fields' names with their values, wherever they are.
    pairs: HashSet<u64>,
    /// The type that the text was parsed as, and its first value in the message.
    body_type: &'static str,
    body: Option<Address>,
    /// What that value writes, with the names and the numbers that its code has.
    pub(super) body_json: Option<String>,
    /// The first value with parts, which has the body's fields if a route has taken the body apart.
    outermost: Option<Address>,
    /// A field with a `Some` that has no content, which cannot be stored.
    pub(super) empty_some: Option<SmolStr>,
    /// The path of the last `Some`'s content.
    last_some: Option<u64>,
    /// The last scalar, which may be the key of a map.
    last_scalar: SmolStr,
}

#[derive(PartialEq)]
struct Place {
    /// The innermost field.
    name: SmolStr,
    /// The sum of the hashes of its values.
    values: u64,
}

/// The hash of the names and indices that lead to one value.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Address(u64);

impl Address {
    pub(super) fn field(self, name: &str) -> Self {
        Self(mix(self.0 ^ hash(name)))
    }

    pub(super) fn element(self, index: usize) -> Self {
        Self(mix(self.0 ^ !(index as u64)))
    }
}

/// Hashes a JSON value. A text counts like the number that it spells, and a compound only as being one.
fn value_hash(json: &str) -> u64 {
    match json.as_bytes().first() {
        Some(b'{' | b'[') => COMPOUND,
        Some(b'"') => hash(&serde_json::from_str::<SmolStr>(json).unwrap_or_default()),
        _ if json.contains('.') => hash(json.trim_end_matches('0').trim_end_matches('.')),
        _ => hash(json),
    }
}

fn hash(text: &str) -> u64 {
    checksum(text.as_bytes())
}

impl Contents {
    pub(super) fn of(value: &impl Serialize) -> Self {
        Self::with_body(value, "")
    }

    pub(super) fn with_body(value: &impl Serialize, body_type: &'static str) -> Self {
        let mut contents = Self { body_type, ..Self::default() };
        let writer = Writer {
            contents: &mut contents,
            path: 0,
            address: Address::default(),
            elements: 0,
            name: SmolStr::default(),
            is_field: false,
            key: SmolStr::default(),
        };

        // What comes before an error can still be compared.
        _ = writer.write(value);
        contents
    }

    /// Returns the counterpart of the whole text.
    pub(super) fn root(&self) -> Address {
        self.body.or(self.outermost).unwrap_or_default()
    }

    pub(super) fn has_at(&self, field: Address, json: &str) -> bool {
        self.fields.get(&field) == Some(&value_hash(json))
    }

    pub(super) fn has_anywhere(&self, name: &str, json: &str) -> bool {
        self.pairs.contains(&(mix(hash(name)) ^ value_hash(json)))
    }

    /// Names a field in which `other` differs. It leaves out those that also differ when these contents are made
    /// `again`, such as a default that reads the clock.
    pub(super) fn changed_field(
        &self,
        other: &Self,
        again: impl FnOnce() -> Option<Self>,
    ) -> Option<SmolStr> {
        if self.places == other.places {
            return None;
        }

        let again = again();
        let differs = |other: &Self, path| self.places.get(path) != other.places.get(path);
        let varies = |path| again.as_ref().is_some_and(|again| differs(again, path));
        let all = self.places.iter().chain(&other.places);
        all.filter(|(path, _)| differs(other, *path) && !varies(*path))
            .map(|(_, place)| &place.name)
            .max()
            .cloned()
    }
}

struct Writer<'a> {
    contents: &'a mut Contents,
    path: u64,
    address: Address,
    /// In a list, how many have been written.
    elements: usize,
    name: SmolStr,
    /// Whether the value belongs directly to that name, and is no element of a list.
    is_field: bool,
    /// In a map, the key whose value comes next.
    key: SmolStr,
}

impl Writer<'_> {
    fn write<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        if self.contents.body.is_none() && type_name::<T>() == self.contents.body_type {
            self.contents.body = Some(self.address);
            self.contents.body_json = serde_json::to_string(value).ok();
        }
        T::serialize(value, self)
    }

    fn note(&mut self, value: u64) {
        let empty = || Place { name: self.name.clone(), values: 0 };
        let place = self.contents.places.entry(self.path).or_insert_with(empty);
        place.values = place.values.wrapping_add(mix(value));

        if self.is_field {
            self.contents.fields.insert(self.address, value);
            self.contents.pairs.insert(mix(hash(&self.name)) ^ value);
        }
    }

    fn scalar(mut self, text: SmolStr) -> Result<(), Error> {
        self.note(hash(&text));
        self.contents.last_scalar = text;
        Ok(())
    }

    fn compound(mut self) -> Self {
        self.note(COMPOUND);
        self
    }

    fn part(&mut self) -> Writer<'_> {
        self.contents.outermost.get_or_insert(self.address);
        Writer {
            contents: self.contents,
            path: mix(self.path ^ COMPOUND),
            address: self.address,
            elements: 0,
            name: self.name.clone(),
            is_field: false,
            key: SmolStr::default(),
        }
    }

    fn element(&mut self) -> Writer<'_> {
        let address = self.address.element(self.elements);
        self.elements += 1;
        Writer { address, ..self.part() }
    }

    fn field(&mut self, name: Name) -> Writer<'_> {
        self.part().named(SmolStr::new_static(name))
    }

    fn named(self, name: SmolStr) -> Self {
        Self {
            path: mix(self.path ^ hash(&name)),
            address: self.address.field(&name),
            name,
            is_field: true,
            ..self
        }
    }

    fn variant(self, name: Name) -> Self {
        self.compound().named(SmolStr::new_static(name))
    }
}

type Name = &'static str;

macro_rules! scalars {
    ($($method:ident($type:ty)),*) => {$(
        fn $method(self, value: $type) -> Result<(), Error> {
            self.scalar(value.to_smolstr())
        }
    )*};
}

macro_rules! compounds {
    ($($method:ident($($argument:ty),*)),*) => {$(
        fn $method(self, $(_: $argument),*) -> Result<Self, Error> {
            Ok(self.compound())
        }
    )*};
}

impl Serializer for Writer<'_> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    scalars! { serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64), serialize_i128(i128) }
    scalars! { serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64), serialize_u128(u128) }
    scalars! { serialize_f32(f32), serialize_f64(f64), serialize_bool(bool), serialize_char(char), serialize_str(&str) }
    compounds! { serialize_seq(Option<usize>), serialize_map(Option<usize>), serialize_tuple(usize) }
    compounds! { serialize_tuple_struct(Name, usize), serialize_struct(Name, usize) }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<(), Error> {
        self.collect_seq(bytes)
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        let path = mix(!self.path);
        self.contents.last_some = Some(path);
        Self { path, ..self }.write(value)
    }

    fn serialize_unit(self) -> Result<(), Error> {
        if self.contents.last_some == Some(self.path) {
            self.contents.empty_some = Some(self.name.clone());
        }
        self.serialize_str("null")
    }

    fn serialize_unit_struct(self, _: Name) -> Result<(), Error> {
        self.serialize_unit()
    }

    fn serialize_unit_variant(self, _: Name, _: u32, variant: Name) -> Result<(), Error> {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: Name,
        value: &T,
    ) -> Result<(), Error> {
        self.write(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        variant: Name,
        value: &T,
    ) -> Result<(), Error> {
        self.variant(variant).write(value)
    }

    fn serialize_tuple_variant(
        self,
        _: Name,
        _: u32,
        variant: Name,
        _: usize,
    ) -> Result<Self, Error> {
        Ok(self.variant(variant).compound())
    }

    fn serialize_struct_variant(
        self,
        _: Name,
        _: u32,
        variant: Name,
        _: usize,
    ) -> Result<Self, Error> {
        Ok(self.variant(variant).compound())
    }
}

macro_rules! parts {
    ($trait:ident, $method:ident, $part:ident $(, $name:ident)?) => {
        impl ser::$trait for Writer<'_> {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: Name,)? value: &T) -> Result<(), Error> {
                self.$part($($name)?).write(value)
            }

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        }
    };
}

parts!(SerializeSeq, serialize_element, element);
parts!(SerializeTuple, serialize_element, element);
parts!(SerializeTupleStruct, serialize_field, element);
parts!(SerializeTupleVariant, serialize_field, element);
parts!(SerializeStruct, serialize_field, field, name);
parts!(SerializeStructVariant, serialize_field, field, name);

impl ser::SerializeMap for Writer<'_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.contents.last_scalar = SmolStr::default();
        key.serialize(self.part())?;
        self.key = std::mem::take(&mut self.contents.last_scalar);
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let key = std::mem::take(&mut self.key);
        self.part().named(key).write(value)
    }

    fn end(self) -> Result<(), Error> {
        Ok(())
    }
}
