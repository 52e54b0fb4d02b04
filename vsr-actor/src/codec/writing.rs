//! A serializer in front of another one: it sees how a type writes itself.

use super::{
    Doubts,
    known::{Known, number_of},
    layout::Kind,
    nesting,
    reading::Notes,
};
use serde::ser::{
    Error as _, Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant,
    SerializeTuple, SerializeTupleStruct, SerializeTupleVariant, Serializer,
};
use std::{
    cell::{Cell, RefCell},
    fmt::Display,
};

/// Who wants to know how a type writes itself. What is not overridden costs nothing.
pub(super) trait Watch {
    /// The fields of one struct that were written.
    type Fields: Default;

    /// A value of the type with the number `of` takes one of several forms.
    #[inline]
    fn form(&self, _of: fn() -> u64, _form: u64) {}

    /// A value that is not made of others.
    #[inline]
    fn leaf(&self, _kind: Kind) {}

    #[inline]
    fn variant(&self, _of: &'static str, _index: u32, _variant: &'static str) {}

    #[inline]
    fn field(&self, _fields: &mut Self::Fields, _field: &'static str) {}

    /// All fields of a struct, or of a variant of the enum `of`, are written.
    #[inline]
    fn fields(&self, _of: &'static str, _fields: Self::Fields) {}

    /// A field of a value of the type with the number `of` is left out.
    fn skipped(&self, of: fn() -> u64, field: &'static str);

    /// What an `Option` holds is about to be written.
    #[inline]
    fn some_begins(&self) -> usize {
        0
    }

    /// It was written; `begun` is what [`some_begins`](Self::some_begins) gave.
    #[inline]
    fn some_ends(&self, _begun: usize) {}
}

/// Watches nothing, so only the nesting is limited. For replies, which cannot be refused any more.
pub(super) struct Readable;

impl Watch for Readable {
    type Fields = ();

    fn skipped(&self, _: fn() -> u64, _: &'static str) {}
}

/// Looks out for forms that were not seen to be read back. Runs with every operation.
pub(super) struct Scout {
    form: u64,
    news: RefCell<Vec<Known>>,
    skipped: Cell<Option<&'static str>>,
}

impl Scout {
    #[inline]
    pub(super) fn new(form: u64) -> Self {
        Self { form, news: RefCell::new(Vec::new()), skipped: Cell::new(None) }
    }

    /// A value of this type is about to be written.
    #[inline]
    pub(super) fn begin<T: ?Sized>(&self) {
        self.form(number_of::<T>, WHOLE);
    }

    #[inline]
    pub(super) fn doubts(self) -> Doubts {
        Doubts { forms: self.news.into_inner(), skipped: self.skipped.get() }
    }

    #[cold]
    fn note(&self, known: Known) {
        let mut news = self.news.borrow_mut();
        if !news.contains(&known) {
            news.push(known);
        }
    }
}

impl Watch for Scout {
    type Fields = ();

    #[inline]
    fn form(&self, of: fn() -> u64, form: u64) {
        let known = Known::new(of() ^ self.form, form);
        if !known.is_remembered() {
            self.note(known);
        }
    }

    #[cold]
    fn skipped(&self, _: fn() -> u64, field: &'static str) {
        self.skipped.set(Some(field));
    }
}

/// Compares how a type writes itself with how it read itself before.
pub(super) struct Comparison<'n> {
    read: &'n Notes,
    written: Notes,
    differs: Cell<bool>,
    /// The last fields of a struct were written that nobody reads.
    is_cut: Cell<bool>,
    pub(super) skipped: Cell<bool>,
}

/// Whether a type reads itself in the way it writes itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Agreement {
    /// All values come back, whatever they are.
    Whole,
    /// As far as it is read. Something is written behind that, and nothing follows it.
    Cut,
    None,
}

impl<'n> Comparison<'n> {
    pub(super) fn with(read: &'n Notes) -> Self {
        let (differs, is_cut, skipped) = Default::default();
        Self { read, written: Notes::default(), differs, is_cut, skipped }
    }

    pub(super) fn agreement(&self) -> Agreement {
        let (read, written) = (self.read.leaves(), self.written.leaves());
        if self.differs.get() {
            Agreement::None
        } else if !self.is_cut.get() {
            if read == written { Agreement::Whole } else { Agreement::None }
        } else if read.iter().zip(&written).all(|(read, written)| read <= written) {
            Agreement::Cut
        } else {
            Agreement::None
        }
    }
}

impl Watch for Comparison<'_> {
    type Fields = Vec<&'static str>;

    fn leaf(&self, kind: Kind) {
        self.written.leaf(kind);
        if self.is_cut.get() {
            self.differs.set(true);
        }
    }

    fn variant(&self, of: &'static str, index: u32, variant: &'static str) {
        if !self.read.knows_variant(of, index, variant) {
            self.differs.set(true);
        }
    }

    fn field(&self, fields: &mut Self::Fields, field: &'static str) {
        fields.push(field);
    }

    fn fields(&self, of: &'static str, fields: Self::Fields) {
        match self.read.known_fields(of, &fields) {
            known if known == fields.len() => {}
            0 => self.differs.set(true),
            _ => self.is_cut.set(true),
        }
    }

    fn skipped(&self, _: fn() -> u64, _: &'static str) {
        self.skipped.set(true);
    }
}

/// Looks for a field that a type writes, and would not read if there were names.
pub(super) struct Unread<'n> {
    read: &'n Notes,
    pub(super) field: Cell<Option<&'static str>>,
}

impl<'n> Unread<'n> {
    pub(super) fn with(read: &'n Notes) -> Self {
        Self { read, field: Cell::new(None) }
    }
}

impl Watch for Unread<'_> {
    type Fields = Vec<&'static str>;

    fn field(&self, fields: &mut Self::Fields, field: &'static str) {
        fields.push(field);
    }

    fn fields(&self, of: &'static str, fields: Self::Fields) {
        let unread = fields.into_iter().find(|field| !self.read.may_read(of, field));
        self.field.set(self.field.get().or(unread));
    }

    fn skipped(&self, _: fn() -> u64, _: &'static str) {}
}

// Forms that a value can take. Variants of enums come after them.
const WHOLE: u64 = 0;
const NONE: u64 = 1;
const SOME: u64 = 2;
const FILLED: u64 = 3;
const VARIANTS: u64 = 4;

/// A value to be written under the eyes of `watch`; also the serializer that it is written with, and what that one is made of.
pub(super) struct Watched<'w, X, W: Watch> {
    inner: X,
    /// Gives the number of the type that is written. Of most values nobody asks for it.
    of: fn() -> u64,
    /// Its name, if it is a struct or an enum.
    name: &'static str,
    fields: W::Fields,
    /// Twice the number of levels around this value, plus one directly inside a `Some` or a newtype. So these count only in a row.
    depth: u32,
    watch: &'w W,
}

impl<'w, X, W: Watch> Watched<'w, X, W> {
    #[inline]
    pub(super) fn new(inner: X, watch: &'w W) -> Self {
        Self { inner, of: || 0, name: "", fields: W::Fields::default(), depth: 0, watch }
    }

    /// Allows only this many levels, by starting that far below the highest limit.
    #[inline]
    pub(super) fn within(self, levels: u32) -> Self {
        Self { depth: 2 * (nesting::UNNAMED_MAX - levels), ..self }
    }

    #[inline]
    fn part<'a, T: ?Sized>(&self, value: &'a T) -> Watched<'w, &'a T, W> {
        Watched { depth: (self.depth | 1) + 1, ..Watched::new(value, self.watch) }
    }

    /// Like [`part`](Self::part), for the content of a `Some` or a newtype.
    #[inline]
    fn content<'a, T: ?Sized>(&self, value: &'a T) -> Watched<'w, &'a T, W> {
        Watched { depth: self.depth + 1, ..Watched::new(value, self.watch) }
    }
}

impl<T: Serialize + ?Sized, W: Watch> Serialize for Watched<'_, &T, W> {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // A value without room for a pointer cannot recurse. Leaving it out keeps loops over bytes simple.
        if size_of_val(self.inner) >= size_of::<usize>() && self.depth / 2 > nesting::UNNAMED_MAX {
            return Err(S::Error::custom(nesting::too_deep(nesting::UNNAMED_MAX)));
        }
        let serializer =
            Watched { of: number_of::<T>, depth: self.depth, ..Watched::new(serializer, self.watch) };
        self.inner.serialize(serializer)
    }
}

macro_rules! leaves {
    ($($method:ident $kind:ident $type:ty),* $(,)?) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<S::Ok, S::Error> {
            self.watch.leaf(Kind::$kind);
            self.inner.$method(value)
        }
    )*};
}

impl<'w, S: Serializer, W: Watch> Serializer for Watched<'w, S, W> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeSeq = Watched<'w, S::SerializeSeq, W>;
    type SerializeTuple = Watched<'w, S::SerializeTuple, W>;
    type SerializeTupleStruct = Watched<'w, S::SerializeTupleStruct, W>;
    type SerializeTupleVariant = Watched<'w, S::SerializeTupleVariant, W>;
    type SerializeMap = Watched<'w, S::SerializeMap, W>;
    type SerializeStruct = Watched<'w, S::SerializeStruct, W>;
    type SerializeStructVariant = Watched<'w, S::SerializeStructVariant, W>;

    leaves! {
        serialize_bool Bool bool,
        serialize_i8 I8 i8, serialize_i16 I16 i16, serialize_i32 I32 i32, serialize_i64 I64 i64, serialize_i128 I128 i128,
        serialize_u8 U8 u8, serialize_u16 U16 u16, serialize_u32 U32 u32, serialize_u64 U64 u64, serialize_u128 U128 u128,
        serialize_f32 F32 f32, serialize_f64 F64 f64, serialize_char Char char,
        serialize_str Text &str, serialize_bytes Text &[u8],
    }

    #[inline]
    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.watch.leaf(Kind::Text);
        self.inner.collect_str(value)
    }

    #[inline]
    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.watch.leaf(Kind::Option);
        self.watch.form(self.of, NONE);
        self.inner.serialize_none()
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.watch.leaf(Kind::Option);
        self.watch.form(self.of, SOME);
        let value = self.content(value);
        let begun = self.watch.some_begins();
        let written = self.inner.serialize_some(&value)?;
        self.watch.some_ends(begun);
        Ok(written)
    }

    #[inline]
    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        self.inner.serialize_unit()
    }

    #[inline]
    fn serialize_unit_struct(self, name: &'static str) -> Result<S::Ok, S::Error> {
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
        Ok(Watched { depth: self.depth, ..Watched::new(self.inner.serialize_seq(len)?, self.watch) })
    }

    #[inline]
    fn serialize_tuple(self, len: usize) -> Result<Self::SerializeTuple, S::Error> {
        Ok(Watched { depth: self.depth, ..Watched::new(self.inner.serialize_tuple(len)?, self.watch) })
    }

    #[inline]
    fn serialize_tuple_struct(
        self,
        name: &'static str,
        len: usize,
    ) -> Result<Self::SerializeTupleStruct, S::Error> {
        Ok(Watched {
            depth: self.depth,
            ..Watched::new(self.inner.serialize_tuple_struct(name, len)?, self.watch)
        })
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
        Ok(Watched {
            depth: self.depth,
            ..Watched::new(self.inner.serialize_tuple_variant(name, index, variant, len)?, self.watch)
        })
    }

    #[inline]
    fn serialize_map(self, len: Option<usize>) -> Result<Self::SerializeMap, S::Error> {
        self.list(len);
        Ok(Watched { depth: self.depth, ..Watched::new(self.inner.serialize_map(len)?, self.watch) })
    }

    #[inline]
    fn serialize_struct(self, name: &'static str, len: usize) -> Result<Self::SerializeStruct, S::Error> {
        let inner = self.inner.serialize_struct(name, len)?;
        Ok(Watched { of: self.of, name, depth: self.depth, ..Watched::new(inner, self.watch) })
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
        let inner = self.inner.serialize_struct_variant(name, index, variant, len)?;
        Ok(Watched { of: self.of, name, depth: self.depth, ..Watched::new(inner, self.watch) })
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

impl<S, W: Watch> Watched<'_, S, W> {
    #[inline]
    fn variant(&self, name: &'static str, index: u32, variant: &'static str) {
        self.watch.leaf(Kind::Enum);
        self.watch.variant(name, index, variant);
        self.watch.form(self.of, VARIANTS + u64::from(index));
    }

    #[inline]
    fn list(&self, len: Option<usize>) {
        self.watch.leaf(Kind::List);
        if len != Some(0) {
            self.watch.form(self.of, FILLED);
        }
    }
}

macro_rules! parts {
    ($($trait:ident $method:ident),* $(,)?) => {$(
        impl<C: $trait, W: Watch> $trait for Watched<'_, C, W> {
            type Ok = C::Ok;
            type Error = C::Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), C::Error> {
                let value = self.part(value);
                self.inner.$method(&value)
            }

            #[inline]
            fn end(self) -> Result<C::Ok, C::Error> {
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

impl<C: SerializeMap, W: Watch> SerializeMap for Watched<'_, C, W> {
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
        self.inner.end()
    }
}

macro_rules! fields {
    ($($trait:ident),*) => {$(
        impl<C: $trait, W: Watch> $trait for Watched<'_, C, W> {
            type Ok = C::Ok;
            type Error = C::Error;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, field: &'static str, value: &T) -> Result<(), C::Error> {
                self.watch.field(&mut self.fields, field);
                let value = self.part(value);
                self.inner.serialize_field(field, &value)
            }

            #[inline]
            fn skip_field(&mut self, field: &'static str) -> Result<(), C::Error> {
                self.watch.skipped(self.of, field);
                self.inner.skip_field(field)
            }

            #[inline]
            fn end(self) -> Result<C::Ok, C::Error> {
                self.watch.fields(self.name, self.fields);
                self.inner.end()
            }
        }
    )*};
}

fields!(SerializeStruct, SerializeStructVariant);
