//! Lets a check follow what a type reads while it is decoded.

use super::layout::Kind;

/// The names of a type's fields or variants, in their order.
pub(super) type Names = &'static [&'static str];

/// Receives what a type asks the decoder for. An observer stands for one position in the value, and returns
/// observers for other positions. `()` observes nothing and costs nothing.
pub(super) trait ReadObserver: Copy {
    /// Whether bytes may be read at once, without being reported.
    const ALLOWS_BULK: bool = false;

    /// Whether [`variant`](Self::variant) must be called.
    const READS_VARIANTS: bool = false;

    /// Reports the variant that the data has for the enum which was entered last.
    fn variant(self, _name: &str) {}

    /// Reports the name of the struct or enum at this position.
    fn named(self, _name: &'static str) -> Self {
        self
    }

    /// Reports that a visitor of type `V` reads a value with `len` parts. Moves to the first part.
    fn enter<V>(self, _kind: Kind, _len: usize, _names: Names) -> Self {
        self
    }

    /// Like [`enter`](Self::enter), for a struct or a variant with named fields.
    fn enter_struct<V>(self, _fields: Names) -> Self {
        self
    }

    /// Moves to another part of the same value.
    fn at(self, _index: usize) -> Self {
        self
    }

    /// Moves to the next field or element.
    fn next(self) -> Self {
        self
    }

    /// Reports that a seed of type `S` reads this position.
    fn seed<S>(self) -> Self {
        self
    }

    /// Reports that the last field or element was read.
    fn end(self) {}

    /// Reports that the type lets the data say what it is. It may then ignore that data, or keep it in a
    /// buffer and decode it from there, which no observer sees.
    fn untyped(self) {}

    /// Reports that the type skips a value.
    fn ignored(self) {
        self.untyped();
    }

    /// Returns whether [`at`](Self::at) must be called with the index of an enum's variant. Only the unnamed
    /// formats have one.
    fn needs_variant_index(self) -> bool {
        false
    }
}

impl ReadObserver for () {
    const ALLOWS_BULK: bool = true;
}
