//! Finds the layout of a type before any value of it is stored, by deserializing generated values.
//!
//! Each round follows the route to one unknown part and fills the rest with the smallest values. A type that
//! validates its input, such as `Url`, rejects the generated value and ends the round. Struct fields and map
//! values behind it are then reached out of order. Tuple elements behind it cannot be, so they stay unknown
//! until a real value is read.

use super::{Kind, Layout, Part, Slot};
use crate::{codec::type_number::number_of, util::panics::caught};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer,
    MapAccess, SeqAccess, VariantAccess, Visitor, value::Error,
};
use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
};

/// The number of values that all rounds together may generate.
const STEPS_MAX: usize = 1_000_000;

/// Ends a round in which the first variant of an enum contains that enum.
const DEPTH_MAX: usize = 48;

/// The layout of a type, as far as generated values reach.
pub(in crate::codec) struct Probed {
    pub(in crate::codec) layout: Layout,
    /// The path of a part that needs a self-describing encoding, with a leading dot.
    pub(in crate::codec) needs_names: Option<String>,
}

#[derive(Default)]
struct Probe {
    layout: RefCell<Layout>,
    /// For each enum, a variant for which a generated value was accepted.
    accepted_variants: RefCell<HashMap<usize, usize>>,
    /// Whether this round skips the struct fields and map keys that precede its route.
    skips: Cell<bool>,
    needs_names: Cell<Option<Slot>>,
    steps: Cell<usize>,
    /// Whether numbers are zero and strings empty.
    zeros: bool,
}

/// Probes a type. `accept` receives each generated value that the type accepts.
pub(in crate::codec) fn probe<T: DeserializeOwned>(mut accept: impl FnMut(T)) -> Probed {
    Probe::default().run(&mut |root| T::deserialize(root).map(&mut accept))
}

/// Passes generated values to `accept`, first with ones and then with zeros, so that most
/// `skip_serializing_if` conditions hold for some.
pub(in crate::codec) fn samples<T: DeserializeOwned>(mut accept: impl FnMut(T)) {
    for zeros in [false, true] {
        Probe { zeros, ..Probe::default() }.run(&mut |root| T::deserialize(root).map(&mut accept));
    }
}

impl Probe {
    fn run(self, round: &mut dyn FnMut(Generator<'_>) -> Result<(), Error>) -> Probed {
        let progress = || (self.layout.borrow().revision, self.accepted_variants.borrow().len());
        let mut before = None;
        while before.replace(progress()) != Some(progress()) {
            let counts: Vec<_> =
                self.layout.borrow().nodes.iter().map(|node| node.parts.len()).collect();
            let slots = |(node, count)| (0..count).map(move |index| Slot { node, index });
            for slot in counts.into_iter().enumerate().flat_map(slots) {
                for skips in [false, true] {
                    if self.layout.borrow().part(slot) == Part::Unknown
                        && self.steps.get() < STEPS_MAX
                    {
                        self.skips.set(skips);
                        let route: Vec<_> =
                            self.route_to(slot).iter().map(|slot| slot.index).collect();
                        let root =
                            Generator { probe: &self, slot: Slot::ROOT, route: &route, depth: 0 };
                        // User code may panic on a value that it does not expect.
                        drop(caught(|| round(root)));
                    }
                }
            }
        }
        let name = |slot| format!(".{}", self.layout.borrow().name(slot));
        let needs_names =
            self.needs_names.get().map(|slot| self.route_to(slot).into_iter().map(name).collect());
        Probed { layout: self.layout.into_inner(), needs_names }
    }

    /// Returns the parts that lead from the whole value to `slot`.
    fn route_to(&self, slot: Slot) -> Vec<Slot> {
        let layout = self.layout.borrow();
        let parent = |slot: &Slot| layout.nodes[slot.node].origin.map(|(_, parent)| parent);
        let mut route: Vec<_> = std::iter::successors(Some(slot), parent).collect();
        route.pop();
        route.reverse();
        route
    }
}

/// A deserializer that generates the value at `slot`.
#[derive(Clone, Copy)]
struct Generator<'p> {
    probe: &'p Probe,
    slot: Slot,
    /// The parts to enter from here. It is empty for a value that only fills a place.
    route: &'p [usize],
    /// The number of levels since the route was left.
    depth: usize,
}

fn stop() -> Error {
    Error::custom("no value can be generated here")
}

impl Generator<'_> {
    fn record<V>(&self, kind: Kind, len: usize, names: &[&str]) -> Result<usize, Error> {
        let steps = self.probe.steps.get() + 1;
        self.probe.steps.set(steps);
        // The visitor of a collection is named after it.
        if kind == Kind::List
            && ["::HashMap<", "::HashSet<"]
                .iter()
                .any(|name| std::any::type_name::<V>().contains(name))
        {
            self.probe.layout.borrow_mut().has_hash_table = true;
        }
        let node =
            self.probe.layout.borrow_mut().record(self.slot, (number_of::<V>(), kind, len), names);
        node.filter(|_| self.depth < DEPTH_MAX && steps < STEPS_MAX).ok_or_else(stop)
    }

    fn part(&self, node: usize, index: usize) -> Self {
        let slot = Slot { node, index };
        match self.route {
            [first, route @ ..] if *first == index => Self { slot, route, ..*self },
            _ => Self { slot, route: &[], depth: self.depth + 1, ..*self },
        }
    }

    fn generate<'de, S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        if size_of::<S>() > 0 {
            // A seed with state selects the type at run time.
            self.probe.layout.borrow_mut().record_dynamic(self.slot);
        }
        seed.deserialize(self)
    }

    fn fields<'de, V: Visitor<'de>>(
        self,
        len: usize,
        names: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let node = self.record::<V>(Kind::Fields, len, names)?;
        if let [index @ (1..), ..] = self.route
            && self.probe.skips.get()
            && !names.is_empty()
        {
            return visitor.visit_map(OneField { value: self.part(node, *index), is_done: false });
        }
        let value = visitor.visit_seq(Parts { of: self, node, left: 0..len })?;
        self.probe.layout.borrow_mut().record_end(node);
        Ok(value)
    }
}

macro_rules! leaves {
    ($($method:ident $kind:ident $visit:ident $value:expr),* $(,)?) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.record::<V>(Kind::$kind, 0, &[])?;
            visitor.$visit(if self.probe.zeros { Default::default() } else { $value })
        }
    )*};
}

impl<'de> Deserializer<'de> for Generator<'_> {
    type Error = Error;

    leaves! {
        deserialize_bool Bool visit_bool true, deserialize_char Char visit_char '1',
        deserialize_i8 I8 visit_i8 1, deserialize_i16 I16 visit_i16 1, deserialize_i32 I32 visit_i32 1,
        deserialize_i64 I64 visit_i64 1, deserialize_i128 I128 visit_i128 1,
        deserialize_u8 U8 visit_u8 1, deserialize_u16 U16 visit_u16 1, deserialize_u32 U32 visit_u32 1,
        deserialize_u64 U64 visit_u64 1, deserialize_u128 U128 visit_u128 1,
        deserialize_f32 F32 visit_f32 1.0, deserialize_f64 F64 visit_f64 1.0,
        deserialize_str Text visit_str "1", deserialize_string Text visit_str "1",
        // Sixteen bytes, so that a UUID accepts them.
        deserialize_bytes Text visit_bytes &[b'1'; 16][..], deserialize_byte_buf Text visit_bytes &[b'1'; 16][..],
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        self.probe.layout.borrow_mut().record_dynamic(self.slot);
        // Behind a skipped field, no value may ever get here.
        if !self.probe.skips.get() {
            self.probe.needs_names.set(self.probe.needs_names.get().or(Some(self.slot)));
        }
        Err(stop())
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if !self.probe.skips.get() {
            return self.deserialize_any(visitor);
        }
        // A struct ignores a field number that it does not have.
        self.probe.layout.borrow_mut().record_absent(self.slot);
        Err(stop())
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.unit_variant()?;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.probe.layout.borrow_mut().record_type_name(self.slot, name);
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let node = self.record::<V>(Kind::Option, 1, &[])?;
        if self.route.is_empty() {
            visitor.visit_none()
        } else {
            visitor.visit_some(self.part(node, 0))
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let node = self.record::<V>(Kind::List, 1, &[])?;
        visitor.visit_seq(Parts { of: self, node, left: 0..self.route.len().min(1) })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let pair = self.part(self.record::<V>(Kind::List, 1, &[])?, 0);
        let node = pair.record::<V>(Kind::Fields, 2, &[])?;
        visitor.visit_map(Parts { of: pair, node, left: 0..2 * self.route.len().min(1) })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.fields(len, &[], visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.probe.layout.borrow_mut().record_type_name(self.slot, name);
        self.fields(len, &[], visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &str,
        names: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.probe.layout.borrow_mut().record_type_name(self.slot, name);
        self.fields(names.len(), names, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &str,
        names: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.probe.layout.borrow_mut().record_type_name(self.slot, name);
        let node = self.record::<V>(Kind::Enum, names.len(), names)?;
        let accepted = self.probe.accepted_variants.borrow().get(&node).copied();
        let index = self.route.first().copied().or(accepted).unwrap_or(0);
        let value = visitor.visit_enum(self.part(node, index))?;
        self.probe.accepted_variants.borrow_mut().entry(node).or_insert(index);
        Ok(value)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl<'de> EnumAccess<'de> for Generator<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        let variant = seed.deserialize((self.slot.index as u32).into_deserializer());
        let absent = |_: &Error| self.probe.layout.borrow_mut().record_absent(self.slot);
        Ok((variant.inspect_err(absent)?, self))
    }
}

impl<'de> VariantAccess<'de> for Generator<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.record::<()>(Kind::Fields, 0, &[]).map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        self.generate(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.fields(len, &[], visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        names: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.fields(names.len(), names, visitor)
    }
}

/// The parts of a struct, a tuple, a list or a map entry, in order.
struct Parts<'p> {
    of: Generator<'p>,
    node: usize,
    left: std::ops::Range<usize>,
}

impl<'de> SeqAccess<'de> for Parts<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.left.next().map(|index| self.of.part(self.node, index).generate(seed)).transpose()
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left.len())
    }
}

impl<'de> MapAccess<'de> for Parts<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.next_element_seed(seed)?.ok_or_else(stop)
    }

    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: V,
    ) -> Result<Option<(K::Value, V::Value)>, Error> {
        if self.probe_skips_key() {
            return self.of.part(self.node, 1).generate(value).and(Err(stop()));
        }
        let Some(key) = self.next_key_seed(key)? else { return Ok(None) };
        Ok(Some((key, self.next_value_seed(value)?)))
    }
}

impl Parts<'_> {
    fn probe_skips_key(&self) -> bool {
        self.of.probe.skips.get() && self.of.route.first() == Some(&1)
    }
}

/// Presents a struct as a map with one field, identified by its number.
struct OneField<'p> {
    value: Generator<'p>,
    is_done: bool,
}

impl<'de> MapAccess<'de> for OneField<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        // An error, so that the incomplete struct is not accepted with defaults.
        if std::mem::replace(&mut self.is_done, true) {
            return Err(stop());
        }
        seed.deserialize((self.value.slot.index as u64).into_deserializer()).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.value.generate(seed)
    }
}
