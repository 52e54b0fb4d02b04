//! Wraps a deserializer to observe how a type reads itself, and to limit the nesting.

use super::{
    known::number_of,
    layout::{Kind, Layout, Slot},
    nesting,
};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, IntoDeserializer, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    fmt,
};

const KINDS: usize = Kind::Enum as usize + 1;

/// Names as a type knows them, in their order.
type Names = &'static [&'static str];

/// How a type was read: what it asked for, by the names of structs and enums.
#[derive(Default)]
pub(super) struct Notes {
    leaves: [Cell<u64>; KINDS],
    fields: RefCell<BTreeSet<(&'static str, Names)>>,
    variants: RefCell<BTreeSet<(&'static str, Names)>>,
    /// Whether the leaves and names above are left empty.
    is_off: bool,
    /// Whether the stack only allows shallow values, and whether a deeper one was found.
    has_small_stack: Cell<bool>,
    is_too_deep: Cell<bool>,
    layout: Option<RefCell<Layout>>,
}

impl Notes {
    /// Returns notes that stay empty.
    #[inline]
    pub(super) fn off() -> Self {
        Self { is_off: true, ..Self::default() }
    }

    /// Calls `read` on the present stack, and again on a large one if the value is deep.
    #[inline]
    pub(super) fn at_any_depth<T>(&self, read: impl Fn() -> T) -> T {
        self.has_small_stack.set(true);
        let value = read();
        self.has_small_stack.set(false);
        if self.is_too_deep.get() { nesting::on_large_stack(read) } else { value }
    }

    /// Calls `read`, and adds what it reads to `layout`.
    pub(super) fn recording<T>(layout: &mut Layout, read: impl FnOnce(&Self) -> T) -> T {
        let notes = Self { layout: Some(RefCell::new(std::mem::take(layout))), ..Self::off() };
        let read = read(&notes);
        *layout = notes.layout.map(RefCell::into_inner).unwrap_or_default();
        read
    }

    #[inline]
    pub(super) fn leaf(&self, kind: Kind) {
        if !self.is_off {
            self.leaves[kind as usize].update(|count| count + 1);
        }
    }

    /// How many there were of each kind: their order is that of maps, which may be any.
    pub(super) fn leaves(&self) -> [u64; KINDS] {
        self.leaves.each_ref().map(Cell::get)
    }

    /// How many of the fields that a struct writes it reads in their place. Aliases may be among those that it knows.
    pub(super) fn known_fields(&self, of: &'static str, written: &[&'static str]) -> usize {
        let known = |read: Names| {
            let mut rest = read.iter();
            let in_place = |field: &&&'static str| rest.any(|known| known == *field);
            let count = written.iter().take_while(in_place).count();
            // What comes behind the last one that it knows takes nobody's place. Otherwise all that follow are read as others.
            if count == written.len() || read.last() == written[..count].last() { count } else { 0 }
        };
        let fields = self.fields.borrow();
        let of_that_name = fields.iter().filter(|(name, _)| *name == of);
        of_that_name.map(|(_, read)| known(read)).max().unwrap_or(0)
    }

    /// Whether a struct, or one of an enum's variants, reads a field of this name. One that says nothing of its fields may.
    pub(super) fn may_read(&self, of: &'static str, field: &str) -> bool {
        let fields = self.fields.borrow();
        let mut of_that_name = fields.iter().filter(|(name, _)| *name == of).peekable();
        of_that_name.peek().is_none() || of_that_name.any(|(_, read)| read.contains(&field))
    }

    /// Whether an enum reads this variant where it writes it. Aliases push it further back, nothing brings it forward.
    pub(super) fn knows_variant(&self, of: &'static str, index: u32, variant: &'static str) -> bool {
        let matches = |read: Names| {
            read.iter().position(|known| *known == variant).is_some_and(|at| at >= index as usize)
        };
        self.variants.borrow().iter().any(|(name, read)| *name == of && matches(read))
    }
}

/// A deserializer, visitor, seed or accessor that takes notes.
pub(super) struct Noted<'n, X> {
    inner: X,
    /// The enum whose variant is read.
    of: &'static str,
    /// The position in the layout of the value that is read next. `None` where no layout is recorded.
    slot: Option<Slot>,
    /// Whether the parts have a position each, as fields do, or share one, as the elements of a list do.
    has_fields: bool,
    /// How many values enclose the one that is read next.
    depth: u32,
    notes: &'n Notes,
}

impl<'n, X> Noted<'n, X> {
    pub(super) fn new(inner: X, notes: &'n Notes) -> Self {
        Self {
            inner,
            of: "",
            slot: notes.layout.as_ref().map(|_| Slot::ROOT),
            has_fields: false,
            depth: 0,
            notes,
        }
    }

    fn with<Y>(&self, inner: Y) -> Noted<'n, Y> {
        Noted {
            inner,
            of: self.of,
            slot: self.slot,
            has_fields: self.has_fields,
            depth: self.depth,
            notes: self.notes,
        }
    }

    /// Calls `read` with the inner seed or visitor, and with `deserializer` one level deeper.
    fn descend<D, T, E: Error>(
        self,
        deserializer: D,
        read: impl FnOnce(X, Noted<'n, D>) -> Result<T, E>,
    ) -> Result<T, E> {
        let deserializer = Noted { depth: self.depth + 1, ..self.with(deserializer) };
        if self.depth > nesting::SHALLOW
            && (self.notes.has_small_stack.get() || self.depth > nesting::READ_MAX)
        {
            self.notes.is_too_deep.set(true);
            return Err(E::custom(nesting::too_deep(nesting::READ_MAX)));
        }
        read(self.inner, deserializer)
    }

    fn in_layout<T>(&self, change: impl FnOnce(&mut Layout, Slot) -> T) -> Option<T> {
        Some(change(&mut self.notes.layout.as_ref()?.borrow_mut(), self.slot?))
    }

    /// Records the value that `visitor` reads, and returns the visitor, positioned at the first part of that value.
    fn enter<V>(&self, kind: Kind, len: usize, names: Names, visitor: V) -> Noted<'n, V> {
        let node = self.in_layout(|layout, slot| layout.record(slot, (number_of::<V>(), kind, len), names));
        if let Some(Some(node)) = node.filter(|_| kind == Kind::Fields && len > 1 && is_hand_written::<V>()) {
            self.in_layout(|layout, _| layout.record_dynamic_rest(node));
        }
        let slot = node.flatten().map(|node| Slot { node, index: 0 });
        Noted { slot, has_fields: kind == Kind::Fields, ..self.with(visitor) }
    }

    fn named(&self, name: &str) -> &Self {
        self.in_layout(|layout, slot| layout.record_type_name(slot, name));
        self
    }

    fn enter_struct<V>(&self, name: &'static str, fields: Names, visitor: V) -> Noted<'n, V> {
        if !self.notes.is_off {
            self.notes.fields.borrow_mut().insert((name, fields));
        }
        self.enter(Kind::Fields, fields.len(), fields, visitor)
    }

    /// Wraps the seed for the part at `index`.
    fn part<S>(&self, index: Option<usize>, seed: S) -> Noted<'n, S> {
        let slot = self.slot.map(|slot| Slot { index: index.unwrap_or(slot.index), ..slot });
        let part = Noted { slot, ..self.with(seed) };
        if size_of::<S>() > 0 {
            // A seed with state selects the type at run time.
            part.in_layout(Layout::record_dynamic);
        }
        part
    }
}

/// Returns whether a visitor is neither derived nor one of serde's own. It may then choose the type of a field by an earlier one, so one
/// value says nothing about the next. If type names change their form, the result is a warning instead of a comparison.
fn is_hand_written<V>() -> bool {
    let name = std::any::type_name::<V>();
    !name.starts_with("serde") && !name.contains("::__Visitor")
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Noted<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        self.descend(deserializer, S::deserialize)
    }
}

macro_rules! leaves {
    ($($method:ident $kind:ident),* $(,)?) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
            self.notes.leaf(Kind::$kind);
            self.enter(Kind::$kind, 0, &[], ());
            self.inner.$method(visitor)
        }
    )*};
}

macro_rules! visits {
    ($($method:ident $type:ty),* $(,)?) => {$(
        fn $method<E: Error>(self, value: $type) -> Result<V::Value, E> {
            self.inner.$method(value)
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Noted<'_, D> {
    type Error = D::Error;

    leaves! {
        deserialize_bool Bool,
        deserialize_i8 I8, deserialize_i16 I16, deserialize_i32 I32, deserialize_i64 I64, deserialize_i128 I128,
        deserialize_u8 U8, deserialize_u16 U16, deserialize_u32 U32, deserialize_u64 U64, deserialize_u128 U128,
        deserialize_f32 F32, deserialize_f64 F64, deserialize_char Char,
        deserialize_str Text, deserialize_string Text, deserialize_bytes Text, deserialize_byte_buf Text,
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.inner.deserialize_identifier(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        let visitor = self.with(visitor);
        self.inner.deserialize_any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        let visitor = self.with(visitor);
        self.inner.deserialize_ignored_any(visitor)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.enter(Kind::Fields, 0, &[], ());
        self.inner.deserialize_unit(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.notes.leaf(Kind::Option);
        let visitor = self.enter(Kind::Option, 1, &[], visitor);
        self.inner.deserialize_option(visitor)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.enter(Kind::Fields, 0, &[], ());
        self.inner.deserialize_unit_struct(name, visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let visitor = self.named(name).with(visitor);
        self.inner.deserialize_newtype_struct(name, visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.notes.leaf(Kind::List);
        let visitor = self.enter(Kind::List, 1, &[], visitor);
        self.inner.deserialize_seq(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, D::Error> {
        let visitor = self.enter(Kind::Fields, len, &[], visitor);
        self.inner.deserialize_tuple(len, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let visitor = self.named(name).enter(Kind::Fields, len, &[], visitor);
        self.inner.deserialize_tuple_struct(name, len, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.notes.leaf(Kind::List);
        // The entries are pairs.
        let Noted { inner: visitor, slot, .. } = self.enter(Kind::List, 1, &[], visitor);
        let visitor = Noted { slot, ..self.with(()) }.enter(Kind::Fields, 2, &[], visitor);
        self.inner.deserialize_map(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let visitor = self.named(name).enter_struct(name, fields, visitor);
        self.inner.deserialize_struct(name, fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.notes.leaf(Kind::Enum);
        if !self.notes.is_off {
            self.notes.variants.borrow_mut().insert((name, variants));
        }
        let visitor =
            Noted { of: name, ..self.named(name).enter(Kind::Enum, variants.len(), variants, visitor) };
        self.inner.deserialize_enum(name, variants, visitor)
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Noted<'_, V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(formatter)
    }

    visits! {
        visit_bool bool, visit_char char, visit_f32 f32, visit_f64 f64,
        visit_i8 i8, visit_i16 i16, visit_i32 i32, visit_i64 i64, visit_i128 i128,
        visit_u8 u8, visit_u16 u16, visit_u32 u32, visit_u64 u64, visit_u128 u128,
        visit_str &str, visit_borrowed_str &'de str, visit_string String,
        visit_bytes &[u8], visit_borrowed_bytes &'de [u8], visit_byte_buf Vec<u8>,
    }

    fn visit_unit<E: Error>(self) -> Result<V::Value, E> {
        self.inner.visit_unit()
    }

    fn visit_none<E: Error>(self) -> Result<V::Value, E> {
        self.inner.visit_none()
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<V::Value, D::Error> {
        self.descend(deserializer, V::visit_some)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<V::Value, D::Error> {
        self.descend(deserializer, V::visit_newtype_struct)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, parts: A) -> Result<V::Value, A::Error> {
        let (parts, end) = (self.with(parts), self.with(()));
        let value = self.inner.visit_seq(parts)?;
        if end.has_fields {
            end.in_layout(|layout, slot| layout.record_end(slot.node));
        }
        Ok(value)
    }

    fn visit_map<A: MapAccess<'de>>(self, parts: A) -> Result<V::Value, A::Error> {
        let parts = self.with(parts);
        self.inner.visit_map(parts)
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        let variant = self.with(variant);
        self.inner.visit_enum(variant)
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Noted<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        let seed = self.part(None, seed);
        if let Some(slot) = &mut self.slot {
            slot.index += usize::from(self.has_fields);
        }
        self.inner.next_element_seed(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Noted<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        let seed = self.part(Some(0), seed);
        self.inner.next_key_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        let seed = self.part(Some(1), seed);
        self.inner.next_value_seed(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'de, 'n, A: EnumAccess<'de>> EnumAccess<'de> for Noted<'n, A> {
    type Error = A::Error;
    type Variant = Noted<'n, A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self::Variant), A::Error> {
        let outer = self.with(());
        let Some(slot) = self.slot else {
            return self.inner.variant_seed(seed).map(|(which, variant)| (which, outer.with(variant)));
        };
        // Only the unnamed encoding has a layout, and it identifies a variant by its number.
        let (index, variant) = self.inner.variant::<u32>()?;
        let which = seed.deserialize(IntoDeserializer::<A::Error>::into_deserializer(index))?;
        Ok((which, Noted { slot: Some(Slot { index: index as usize, ..slot }), ..outer.with(variant) }))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Noted<'_, A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.enter(Kind::Fields, 0, &[], ());
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        let seed = self.part(None, seed);
        self.inner.newtype_variant_seed(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, A::Error> {
        let visitor = self.enter(Kind::Fields, len, &[], visitor);
        self.inner.tuple_variant(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, A::Error> {
        let visitor = self.enter_struct(self.of, fields, visitor);
        self.inner.struct_variant(fields, visitor)
    }
}
