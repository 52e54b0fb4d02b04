//! Notices while a value is decoded whether its type may have ignored a part of it.

use super::{layout::Kind, read_observer::ReadObserver};
use serde::de::{DeserializeSeed, Deserializer, Error, IntoDeserializer, Visitor};
use std::{cell::Cell, fmt};

/// What a type has ignored of the data that it has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ignored {
    /// It has read everything.
    #[default]
    Nothing,
    /// It has read something untyped, or a variant that it does not list.
    Unknown,
    /// It has skipped a value.
    Something,
}

#[derive(Default)]
pub(super) struct IgnoredParts {
    pub(super) ignored: Cell<Ignored>,
    /// Whether a part was read [untyped](ReadObserver::untyped).
    pub(super) has_untyped: Cell<bool>,
    variants: Cell<&'static [&'static str]>,
}

impl IgnoredParts {
    fn raise_to(&self, ignored: Ignored) {
        self.ignored.set(self.ignored.get().max(ignored));
    }
}

impl ReadObserver for &IgnoredParts {
    const READS_VARIANTS: bool = true;

    #[inline]
    fn enter<V>(self, kind: Kind, _: usize, names: &'static [&'static str]) -> Self {
        if matches!(kind, Kind::Enum) {
            self.variants.set(names);
        }
        self
    }

    /// `#[serde(other)]` accepts any name.
    #[inline]
    fn variant(self, name: &str) {
        // The decoder usually passes the declared name itself, and addresses are faster to compare.
        let variants = self.variants.get();
        let is_declared = variants.iter().any(|declared| std::ptr::eq(*declared, name));
        if !is_declared && !variants.contains(&name) {
            self.raise_to(Ignored::Unknown);
        }
    }

    fn untyped(self) {
        self.has_untyped.set(true);
        self.raise_to(Ignored::Unknown);
    }

    fn ignored(self) {
        self.has_untyped.set(true);
        self.raise_to(Ignored::Something);
    }
}

/// Shows the name of a variant to an observer, and then to the enum's own seed.
pub(super) struct VariantName<S, O> {
    pub(super) seed: S,
    pub(super) observer: O,
}

impl<'de, S: DeserializeSeed<'de>, O: ReadObserver> DeserializeSeed<'de> for VariantName<S, O> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl<'de, S: DeserializeSeed<'de>, O: ReadObserver> Visitor<'de> for VariantName<S, O> {
    type Value = S::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("variant identifier")
    }

    fn visit_borrowed_str<E: Error>(self, name: &'de str) -> Result<S::Value, E> {
        self.observer.variant(name);
        self.seed.deserialize(serde::de::value::BorrowedStrDeserializer::new(name))
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<S::Value, E> {
        self.observer.variant(name);
        self.seed.deserialize(name.into_deserializer())
    }

    fn visit_u64<E: Error>(self, index: u64) -> Result<S::Value, E> {
        self.seed.deserialize(index.into_deserializer())
    }
}
