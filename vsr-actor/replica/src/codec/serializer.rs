//! Wraps a serializer to limit nesting, and to report what a type writes.

use super::{
    bulk::{Bulk, Written},
    layout::Kind,
    nesting,
    type_number::number_of,
};
use serde::ser::{
    Error as _, Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant,
    SerializeTuple, SerializeTupleStruct, SerializeTupleVariant, Serializer,
};
use std::{cell::Cell, fmt::Display};

/// Receives what a type writes. `()` observes nothing and costs nothing.
pub(super) trait WriteObserver {
    /// Collects the fields of one struct.
    type Fields: Default;

    /// The types that are written at once. The observer sees only their cases.
    const BULK: Bulk = Bulk::Nothing;

    /// Whether hash maps and hash sets are written in the order of their keys' bytes.
    const SORTS: bool = false;

    /// Reports which case of its type a value is, such as [`SOME`].
    fn case(&self, _type_number: fn() -> u64, _case: u64) {}

    /// Reports a value that has bytes of its own, which structs and tuples do not.
    fn value(&self, _kind: Kind) {}

    fn variant(&self, _of: &'static str, _index: u32, _variant: &'static str) {}

    fn field(&self, _fields: &mut Self::Fields, _field: &'static str) {}

    /// Reports the end of the struct `of`, or of a variant of the enum `of`.
    fn fields(&self, _of: &'static str, _fields: Self::Fields) {}

    /// Reports a field that is left out.
    fn skipped(&self, _type_number: fn() -> u64, _field: &'static str) {}

    /// Reports that the next value is the content of a `Some`.
    fn some(&self) {}

    /// Reports a `None` or a `()`.
    fn nil(&self) {}

    /// Reports the start of a value that has parts, other than a `Some` or a newtype.
    fn opens(&self, _has_length: bool) {}

    /// Reports the end of that value.
    fn closes(&self) {}
}

impl WriteObserver for () {
    type Fields = ();
}

/// The case that stands for the parts that every value of a type has.
pub(super) const WHOLE: u64 = 0;
const NONE: u64 = 1;
const SOME: u64 = 2;
/// A list or a map that is not empty.
const FILLED: u64 = 3;
/// The first variant of an enum. The others follow.
const VARIANTS: u64 = 4;

/// A wrapped value, serializer or compound serializer. Each wraps the next, so the observer sees every level.
pub(super) struct Observed<'w, X, W: WriteObserver> {
    inner: X,
    /// Returns the number of the value's type. A function, because it is needed for few values.
    type_number: fn() -> u64,
    /// The name of the type, if it is a struct or an enum.
    name: &'static str,
    fields: W::Fields,
    /// Twice the number of levels around this value, plus one directly inside a `Some` or a newtype, which
    /// therefore add a level only when they are directly nested.
    depth: u32,
    /// Set if the value is too deep. An error alone would not show that, because a type may catch errors.
    exceeded: Option<&'w Cell<bool>>,
    observer: &'w W,
}

impl<'w, X, W: WriteObserver> Observed<'w, X, W> {
    #[inline]
    pub(super) fn new(inner: X, observer: &'w W) -> Self {
        Self {
            inner,
            type_number: || 0,
            name: "",
            fields: W::Fields::default(),
            depth: 0,
            exceeded: None,
            observer,
        }
    }

    /// Allows only this many levels, by starting that far below the highest limit.
    #[inline]
    pub(super) fn within(self, levels: u32, exceeded: &'w Cell<bool>) -> Self {
        Self { depth: 2 * (nesting::UNNAMED_MAX - levels), exceeded: Some(exceeded), ..self }
    }

    #[inline]
    fn part<'a, T: ?Sized>(&self, value: &'a T) -> Observed<'w, &'a T, W> {
        Observed {
            depth: (self.depth | 1) + 1,
            exceeded: self.exceeded,
            ..Observed::new(value, self.observer)
        }
    }

    /// Like [`part`](Self::part), for the content of a `Some` or a newtype.
    #[inline]
    fn content<'a, T: ?Sized>(&self, value: &'a T) -> Observed<'w, &'a T, W> {
        Observed {
            depth: self.depth + 1,
            exceeded: self.exceeded,
            ..Observed::new(value, self.observer)
        }
    }
}

impl<T: Serialize + ?Sized, W: WriteObserver> Serialize for Observed<'_, &T, W> {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // A value smaller than a pointer cannot recurse. Exempting it keeps loops over arrays fast.
        if size_of_val(self.inner) >= size_of::<usize>() && self.depth / 2 > nesting::UNNAMED_MAX {
            self.exceeded.inspect(|exceeded| exceeded.set(true));
            return Err(S::Error::custom(nesting::too_deep(nesting::UNNAMED_MAX)));
        }
        if const { !matches!(W::BULK, Bulk::Nothing) }
            // At the last level, the elements of a vector are too deep.
            && self.depth / 2 < nesting::UNNAMED_MAX
            && let Some(bytes) = W::BULK.select(self.inner)
        {
            if matches!(bytes, Written::Vector([_, ..])) {
                self.observer.case(number_of::<T>, FILLED);
            }
            return bytes.serialize(serializer);
        }
        let serializer = Observed {
            type_number: number_of::<T>,
            depth: self.depth,
            exceeded: self.exceeded,
            ..Observed::new(serializer, self.observer)
        };
        self.inner.serialize(serializer)
    }
}

macro_rules! leaves {
    ($($method:ident $kind:ident $type:ty),* $(,)?) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<S::Ok, S::Error> {
            self.observer.value(Kind::$kind);
            self.inner.$method(value)
        }
    )*};
}

impl<'w, S: Serializer, W: WriteObserver> Serializer for Observed<'w, S, W> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeSeq = Observed<'w, S::SerializeSeq, W>;
    type SerializeTuple = Observed<'w, S::SerializeTuple, W>;
    type SerializeTupleStruct = Observed<'w, S::SerializeTupleStruct, W>;
    type SerializeTupleVariant = Observed<'w, S::SerializeTupleVariant, W>;
    type SerializeMap = Observed<'w, S::SerializeMap, W>;
    type SerializeStruct = Observed<'w, S::SerializeStruct, W>;
    type SerializeStructVariant = Observed<'w, S::SerializeStructVariant, W>;

    leaves! {
        serialize_bool Bool bool,
        serialize_i8 I8 i8, serialize_i16 I16 i16, serialize_i32 I32 i32, serialize_i64 I64 i64,
        serialize_u8 U8 u8, serialize_u16 U16 u16, serialize_u32 U32 u32, serialize_u64 U64 u64,
        serialize_i128 I128 i128, serialize_u128 U128 u128, serialize_f32 F32 f32, serialize_f64 F64 f64,
        serialize_char Char char, serialize_str Text &str, serialize_bytes Text &[u8],
    }

    #[inline]
    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.observer.value(Kind::Text);
        self.inner.collect_str(value)
    }

    #[inline]
    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.observer.nil();
        self.observer.value(Kind::Option);
        self.observer.case(self.type_number, NONE);
        self.inner.serialize_none()
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.observer.value(Kind::Option);
        self.observer.case(self.type_number, SOME);
        let value = self.content(value);
        self.observer.some();
        self.inner.serialize_some(&value)
    }

    #[inline]
    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        self.observer.nil();
        self.inner.serialize_unit()
    }

    #[inline]
    fn serialize_unit_struct(self, name: &'static str) -> Result<S::Ok, S::Error> {
        // MessagePack has an empty list for it.
        self.observer.opens(true);
        self.observer.closes();
        self.inner.serialize_unit_struct(name)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        let value = self.content(value);
        self.inner.serialize_newtype_struct(name, &value)
    }

    #[inline]
    fn serialize_unit_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
    ) -> Result<S::Ok, S::Error> {
        self.variant(name, index, variant);
        self.inner.serialize_unit_variant(name, index, variant)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.variant(name, index, variant);
        let value = self.part(value);
        self.inner.serialize_newtype_variant(name, index, variant, &value)
    }

    #[inline]
    fn serialize_seq(self, len: Option<usize>) -> Result<Self::SerializeSeq, S::Error> {
        self.list(len);
        self.compound("", len.is_some(), |inner| inner.serialize_seq(len))
    }

    #[inline]
    fn serialize_tuple(self, len: usize) -> Result<Self::SerializeTuple, S::Error> {
        self.compound("", true, |inner| inner.serialize_tuple(len))
    }

    #[inline]
    fn serialize_tuple_struct(
        self,
        name: &'static str,
        len: usize,
    ) -> Result<Self::SerializeTupleStruct, S::Error> {
        self.compound("", true, |inner| inner.serialize_tuple_struct(name, len))
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Self::SerializeTupleVariant, S::Error> {
        self.variant(name, index, variant);
        self.compound("", true, |inner| inner.serialize_tuple_variant(name, index, variant, len))
    }

    #[inline]
    fn serialize_map(self, len: Option<usize>) -> Result<Self::SerializeMap, S::Error> {
        self.list(len);
        self.compound("", len.is_some(), |inner| inner.serialize_map(len))
    }

    #[inline]
    fn serialize_struct(
        self,
        name: &'static str,
        len: usize,
    ) -> Result<Self::SerializeStruct, S::Error> {
        self.compound(name, true, |inner| inner.serialize_struct(name, len))
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Self::SerializeStructVariant, S::Error> {
        self.variant(name, index, variant);
        self.compound(name, true, |inner| inner.serialize_struct_variant(name, index, variant, len))
    }

    #[inline]
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<S::Ok, S::Error> {
        if const { W::SORTS } && is_hashed::<I>() {
            let mut items = Vec::from_iter(items);
            items.sort_by_cached_key(sort_key);
            return self.write_seq(items.into_iter());
        }
        self.write_seq(items.into_iter())
    }

    #[inline]
    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(
        self,
        entries: I,
    ) -> Result<S::Ok, S::Error> {
        if const { W::SORTS } && is_hashed::<I>() {
            let mut entries = Vec::from_iter(entries);
            entries.sort_by_cached_key(|(key, _)| sort_key(key));
            return self.write_map(entries.into_iter());
        }
        self.write_map(entries.into_iter())
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

impl<S: Serializer, W: WriteObserver> Observed<'_, S, W> {
    #[inline]
    fn write_seq(self, mut items: impl Iterator<Item: Serialize>) -> Result<S::Ok, S::Error> {
        let mut list = self.serialize_seq(exact_length(items.size_hint()))?;
        items.try_for_each(|item| SerializeSeq::serialize_element(&mut list, &item))?;
        SerializeSeq::end(list)
    }

    #[inline]
    fn write_map(
        self,
        mut entries: impl Iterator<Item = (impl Serialize, impl Serialize)>,
    ) -> Result<S::Ok, S::Error> {
        let mut map = self.serialize_map(exact_length(entries.size_hint()))?;
        entries.try_for_each(|(key, value)| map.serialize_entry(&key, &value))?;
        SerializeMap::end(map)
    }
}

#[inline]
fn exact_length((least, most): (usize, Option<usize>)) -> Option<usize> {
    most.filter(|most| *most == least)
}

impl<'w, S, W: WriteObserver> Observed<'w, S, W> {
    /// Starts a value that has parts, and wraps the serializer for them.
    #[inline]
    fn compound<C, E>(
        self,
        name: &'static str,
        has_length: bool,
        start: impl FnOnce(S) -> Result<C, E>,
    ) -> Result<Observed<'w, C, W>, E> {
        let Self { inner, type_number, fields, depth, exceeded, observer, .. } = self;
        observer.opens(has_length);
        Ok(Observed { inner: start(inner)?, type_number, name, fields, depth, exceeded, observer })
    }

    #[inline]
    fn variant(&self, name: &'static str, index: u32, variant: &'static str) {
        self.observer.value(Kind::Enum);
        self.observer.variant(name, index, variant);
        self.observer.case(self.type_number, VARIANTS + u64::from(index));
    }

    #[inline]
    fn list(&self, len: Option<usize>) {
        self.observer.value(Kind::List);
        if len != Some(0) {
            self.observer.case(self.type_number, FILLED);
        }
    }
}

macro_rules! parts {
    ($($trait:ident $method:ident),* $(,)?) => {$(
        impl<C: $trait, W: WriteObserver> $trait for Observed<'_, C, W> {
            type Ok = C::Ok;
            type Error = C::Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), C::Error> {
                let value = self.part(value);
                self.inner.$method(&value)
            }

            #[inline]
            fn end(self) -> Result<C::Ok, C::Error> {
                self.observer.closes();
                self.inner.end()
            }
        }
    )*};
}

parts! {
    SerializeSeq serialize_element,
    SerializeTuple serialize_element,
    SerializeTupleStruct serialize_field,
    SerializeTupleVariant serialize_field,
}

impl<C: SerializeMap, W: WriteObserver> SerializeMap for Observed<'_, C, W> {
    type Ok = C::Ok;
    type Error = C::Error;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), C::Error> {
        let key = self.part(key);
        self.inner.serialize_key(&key)
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), C::Error> {
        let value = self.part(value);
        self.inner.serialize_value(&value)
    }

    #[inline]
    fn end(self) -> Result<C::Ok, C::Error> {
        self.observer.closes();
        self.inner.end()
    }
}

macro_rules! fields {
    ($($trait:ident),*) => {$(
        impl<C: $trait, W: WriteObserver> $trait for Observed<'_, C, W> {
            type Ok = C::Ok;
            type Error = C::Error;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, field: &'static str, value: &T) -> Result<(), C::Error> {
                self.observer.field(&mut self.fields, field);
                let value = self.part(value);
                self.inner.serialize_field(field, &value)
            }

            #[inline]
            fn skip_field(&mut self, field: &'static str) -> Result<(), C::Error> {
                self.observer.skipped(self.type_number, field);
                self.inner.skip_field(field)
            }

            #[inline]
            fn end(self) -> Result<C::Ok, C::Error> {
                self.observer.fields(self.name, self.fields);
                self.observer.closes();
                self.inner.end()
            }
        }
    )*};
}

fields!(SerializeStruct, SerializeStructVariant);

/// Any other collection keeps its order, which may have a meaning.
fn is_hashed<Collection>() -> bool {
    let name = std::any::type_name::<Collection>().split('<').next().unwrap_or_default();
    name.ends_with("::HashMap") || name.ends_with("::HashSet")
}

fn sort_key<K: Serialize>(key: &K) -> Vec<u8> {
    // The same error follows when the key is written.
    rmp_serde::to_vec_named(key).unwrap_or_default()
}
