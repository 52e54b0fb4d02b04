//! Wraps a deserializer to limit nesting and allocation, and to report what a type reads.

use super::{
    bulk,
    ignored::VariantName,
    layout::Kind,
    nesting::DepthLimit,
    read_observer::{Names, ReadObserver},
    strings::StringReader,
};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};
use std::{fmt, marker::PhantomData};

/// A wrapped seed, deserializer, visitor or accessor. Each wraps the next, so the guards reach every level.
pub(super) struct Guarded<'a, X, R, O> {
    inner: X,
    depth: DepthLimit<'a>,
    strings: R,
    observer: O,
}

impl<'a, T, R, O> Guarded<'a, PhantomData<T>, R, O> {
    /// Returns a seed that decodes a `T`.
    pub(super) fn seed(depth: DepthLimit<'a>, strings: R, observer: O) -> Self {
        Self { inner: PhantomData, depth, strings, observer }
    }
}

impl<'a, X, R: StringReader, O: ReadObserver> Guarded<'a, X, R, O> {
    #[inline]
    fn wrap<Y>(&self, inner: Y, observer: O) -> Guarded<'a, Y, R, O> {
        Guarded { inner, depth: self.depth, strings: self.strings, observer }
    }

    /// Wraps the deserializer or accessor for the content of a value, which is one level deeper.
    #[inline]
    fn descend<Y, E: Error>(&self, inner: Y) -> Result<Guarded<'a, Y, R, O>, E> {
        Ok(Guarded { depth: self.depth.descend::<E>()?, ..self.wrap(inner, self.observer) })
    }

    /// Reports a value without parts.
    #[inline]
    fn leaf(&self, kind: Kind) {
        self.observer.enter::<()>(kind, 0, &[]);
    }
}

impl<'de, S: DeserializeSeed<'de>, R: StringReader, O: ReadObserver> DeserializeSeed<'de>
    for Guarded<'_, S, R, O>
{
    type Value = S::Value;

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        if const { R::ALLOWS_BULK && O::ALLOWS_BULK && bulk::may_be_read::<S::Value>() }
            && bulk::is_read::<S>()
        {
            // If reading all bytes at once fails, the whole value is read a second time, byte by byte.
            if !self.depth.is_first_attempt() {
                return self.read_bytewise(deserializer);
            }
            // A type may catch the error and read on, from the position where serde would have stopped.
            return bulk::read::<S, D>(deserializer)
                .inspect_err(|_| self.depth.ask_for_second_attempt());
        }
        let deserializer = self.wrap(deserializer, self.observer);
        self.inner.deserialize(deserializer)
    }
}

impl<'de, S: DeserializeSeed<'de>, R: StringReader, O: ReadObserver> Guarded<'_, S, R, O> {
    /// A separate function, so that the fast path stays small enough to be inlined.
    #[cold]
    #[inline(never)]
    fn read_bytewise<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        let deserializer = self.wrap(deserializer, self.observer);
        self.inner.deserialize(deserializer)
    }
}

macro_rules! scalars {
    ($($method:ident $kind:ident),* $(,)?) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
            self.leaf(Kind::$kind);
            self.inner.$method(visitor)
        }
    )*};
}

macro_rules! strings {
    ($($method:ident $read:ident),* $(,)?) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
            self.leaf(Kind::Text);
            self.strings.$read(self.inner, visitor)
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

impl<'de, D: Deserializer<'de>, R: StringReader, O: ReadObserver> Deserializer<'de>
    for Guarded<'_, D, R, O>
{
    type Error = D::Error;

    scalars! {
        deserialize_bool Bool, deserialize_char Char, deserialize_unit Fields,
        deserialize_i8 I8, deserialize_i16 I16, deserialize_i32 I32, deserialize_i64 I64,
        deserialize_u8 U8, deserialize_u16 U16, deserialize_u32 U32, deserialize_u64 U64,
        deserialize_i128 I128, deserialize_u128 U128, deserialize_f32 F32, deserialize_f64 F64,
    }

    strings! {
        deserialize_str str, deserialize_string string, deserialize_bytes bytes, deserialize_byte_buf buffer,
    }

    #[inline]
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.inner.deserialize_identifier(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.observer.untyped();
        let visitor = self.wrap(visitor, self.observer);
        self.inner.deserialize_any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.observer.ignored();
        let visitor = self.wrap(visitor, self.observer);
        self.inner.deserialize_ignored_any(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        let visitor = self.wrap(visitor, self.observer.enter::<V>(Kind::Option, 1, &[]));
        self.inner.deserialize_option(visitor)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.leaf(Kind::Fields);
        self.inner.deserialize_unit_struct(name, visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let visitor = self.wrap(visitor, self.observer.named(name));
        self.inner.deserialize_newtype_struct(name, visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        let visitor = self.wrap(visitor, self.observer.enter::<V>(Kind::List, 1, &[]));
        self.inner.deserialize_seq(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let visitor = self.wrap(visitor, self.observer.enter::<V>(Kind::Fields, len, &[]));
        self.inner.deserialize_tuple(len, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let visitor =
            self.wrap(visitor, self.observer.named(name).enter::<V>(Kind::Fields, len, &[]));
        self.inner.deserialize_tuple_struct(name, len, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        // A map is encoded as a list of pairs.
        let pair = self.observer.enter::<V>(Kind::List, 1, &[]).enter::<V>(Kind::Fields, 2, &[]);
        let visitor = self.wrap(visitor, pair);
        self.inner.deserialize_map(visitor)
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let visitor = self.wrap(visitor, self.observer.named(name).enter_struct::<V>(fields));
        self.inner.deserialize_struct(name, fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let observer = self.observer.named(name).enter::<V>(Kind::Enum, variants.len(), variants);
        let visitor = self.wrap(visitor, observer);
        self.inner.deserialize_enum(name, variants, visitor)
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

impl<'de, V: Visitor<'de>, R: StringReader, O: ReadObserver> Visitor<'de> for Guarded<'_, V, R, O> {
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
        let deserializer = self.descend::<_, D::Error>(deserializer)?;
        self.inner.visit_some(deserializer)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(
        self,
        deserializer: D,
    ) -> Result<V::Value, D::Error> {
        let deserializer = self.descend::<_, D::Error>(deserializer)?;
        self.inner.visit_newtype_struct(deserializer)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, parts: A) -> Result<V::Value, A::Error> {
        let parts = self.descend::<_, A::Error>(parts)?;
        self.inner.visit_seq(parts).inspect(|_| self.observer.end())
    }

    #[inline]
    fn visit_map<A: MapAccess<'de>>(self, parts: A) -> Result<V::Value, A::Error> {
        let parts = self.descend::<_, A::Error>(parts)?;
        self.inner.visit_map(parts)
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        let variant = self.descend::<_, A::Error>(variant)?;
        self.inner.visit_enum(variant)
    }
}

impl<'de, A: SeqAccess<'de>, R: StringReader, O: ReadObserver> SeqAccess<'de>
    for Guarded<'_, A, R, O>
{
    type Error = A::Error;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        let seed = self.wrap(seed, self.observer.seed::<S>());
        self.observer = self.observer.next();
        self.inner.next_element_seed(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'de, A: MapAccess<'de>, R: StringReader, O: ReadObserver> MapAccess<'de>
    for Guarded<'_, A, R, O>
{
    type Error = A::Error;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        let seed = self.wrap(seed, self.observer.at(0).seed::<S>());
        self.inner.next_key_seed(seed)
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        let seed = self.wrap(seed, self.observer.at(1).seed::<S>());
        self.inner.next_value_seed(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'de, 'a, A: EnumAccess<'de>, R: StringReader, O: ReadObserver> EnumAccess<'de>
    for Guarded<'a, A, R, O>
{
    type Error = A::Error;
    type Variant = Guarded<'a, A::Variant, R, O>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), A::Error> {
        let Self { inner, depth, strings, observer } = self;
        if O::READS_VARIANTS {
            let (which, inner) = inner.variant_seed(VariantName { seed, observer })?;
            return Ok((which, Guarded { inner, depth, strings, observer }));
        }
        if !observer.needs_variant_index() {
            let (which, inner) = inner.variant_seed(seed)?;
            return Ok((which, Guarded { inner, depth, strings, observer }));
        }
        let (index, inner) = inner.variant::<u32>()?;
        let which = seed.deserialize(IntoDeserializer::<A::Error>::into_deserializer(index))?;
        Ok((which, Guarded { inner, depth, strings, observer: observer.at(index as usize) }))
    }
}

impl<'de, A: VariantAccess<'de>, R: StringReader, O: ReadObserver> VariantAccess<'de>
    for Guarded<'_, A, R, O>
{
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.leaf(Kind::Fields);
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        let seed = self.wrap(seed, self.observer.seed::<S>());
        self.inner.newtype_variant_seed(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, A::Error> {
        let visitor = self.wrap(visitor, self.observer.enter::<V>(Kind::Fields, len, &[]));
        self.inner.tuple_variant(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        let visitor = self.wrap(visitor, self.observer.enter_struct::<V>(fields));
        self.inner.struct_variant(fields, visitor)
    }
}
