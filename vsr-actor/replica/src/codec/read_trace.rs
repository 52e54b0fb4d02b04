//! Records what a type asks the decoder for: for a round trip, or to fill in its [`Layout`].

use super::{
    layout::{Kind, Layout, Slot},
    read_observer::{Names, ReadObserver},
    type_number::number_of,
};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
};

/// Counts values by kind. It ignores their order, because maps may have any.
#[derive(Default)]
pub(super) struct KindCounts([Cell<u64>; Kind::Enum as usize + 1]);

impl KindCounts {
    /// Counts a value. Structs and tuples have no bytes of their own, and are ignored.
    pub(super) fn add(&self, kind: Kind) {
        if let Some(count) = self.0.get(kind as usize) {
            count.update(|count| count + 1);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = u64> {
        self.0.iter().map(Cell::get)
    }
}

/// What a type has asked for while one value was decoded.
#[derive(Default)]
pub(super) struct ReadTrace {
    pub(super) counts: KindCounts,
    pub(super) has_untyped: Cell<bool>,
    /// The field names, by the name of their struct or enum.
    pub(super) fields: RefCell<BTreeSet<(&'static str, Names)>>,
    /// The variant names, by the name of their enum.
    variants: RefCell<BTreeSet<(&'static str, Names)>>,
    /// If present, it is filled in instead of the names.
    layout: Option<RefCell<Layout>>,
}

impl ReadTrace {
    /// Returns the observer for the outermost value.
    pub(super) fn recorder(&self) -> Recorder<'_> {
        Recorder {
            trace: self,
            name: "",
            slot: self.layout.as_ref().map(|_| Slot::ROOT),
            has_fields: false,
        }
    }

    /// Calls `read`, and adds what it reads to `layout`.
    pub(super) fn fill_layout<T>(layout: &mut Layout, read: impl FnOnce(Recorder<'_>) -> T) -> T {
        let trace = Self { layout: Some(RefCell::new(std::mem::take(layout))), ..Self::default() };
        let read = read(trace.recorder());
        *layout = trace.layout.map(RefCell::into_inner).unwrap_or_default();
        read
    }

    /// Records that a struct, or a variant of an enum, reads these fields.
    #[cold]
    pub(super) fn add_fields(&self, of: &'static str, fields: Names) {
        self.fields.borrow_mut().insert((of, fields));
    }

    /// Returns how many of the `written` fields of a struct are read at the right position. serde lists
    /// aliases among the names that are read.
    pub(super) fn known_fields(&self, of: &'static str, written: &[&'static str]) -> usize {
        let known = |read: Names| {
            let mut rest = read.iter();
            let in_place = |field: &&&'static str| rest.any(|known| known == *field);
            let count = written.iter().take_while(in_place).count();
            // An unknown field shifts all later fields, unless it comes after the last one that is read.
            if count == written.len() || read.last() == written[..count].last() { count } else { 0 }
        };
        let fields = self.fields.borrow();
        let of_that_name = fields.iter().filter(|(name, _)| *name == of);
        of_that_name.map(|(_, read)| known(read)).max().unwrap_or(0)
    }

    /// Returns whether a struct or an enum reads a field of this name. True if it does not list its fields.
    pub(super) fn may_read(&self, of: &'static str, field: &str) -> bool {
        let fields = self.fields.borrow();
        let mut of_that_name = fields.iter().filter(|(name, _)| *name == of).peekable();
        of_that_name.peek().is_none() || of_that_name.any(|(_, read)| read.contains(&field))
    }

    /// Returns whether an enum reads this variant at `index`. Aliases can move its name to a later position.
    pub(super) fn knows_variant(
        &self,
        of: &'static str,
        index: u32,
        variant: &'static str,
    ) -> bool {
        let matches = |read: Names| {
            read.iter().position(|known| *known == variant).is_some_and(|at| at >= index as usize)
        };
        self.variants.borrow().iter().any(|(name, read)| *name == of && matches(read))
    }
}

/// Records one position of a value in a [`ReadTrace`].
#[derive(Clone, Copy)]
pub(super) struct Recorder<'t> {
    trace: &'t ReadTrace,
    /// The name of the innermost struct or enum.
    name: &'static str,
    /// The position in the layout of the value that is read next. `None` where no layout is recorded.
    slot: Option<Slot>,
    /// Whether the parts have a position each, as fields do, or share one, as the elements of a list do.
    has_fields: bool,
}

impl Recorder<'_> {
    fn in_layout<T>(self, change: impl FnOnce(&mut Layout, Slot) -> T) -> Option<T> {
        Some(change(&mut self.trace.layout.as_ref()?.borrow_mut(), self.slot?))
    }

    fn add_names(self, to: &RefCell<BTreeSet<(&'static str, Names)>>, names: Names) {
        if self.trace.layout.is_none() {
            to.borrow_mut().insert((self.name, names));
        }
    }
}

impl ReadObserver for Recorder<'_> {
    fn named(self, name: &'static str) -> Self {
        self.in_layout(|layout, slot| layout.record_type_name(slot, name));
        Self { name, ..self }
    }

    fn enter<V>(self, kind: Kind, len: usize, names: Names) -> Self {
        self.trace.counts.add(kind);
        if kind == Kind::Enum {
            self.add_names(&self.trace.variants, names);
        }
        let node = self
            .in_layout(|layout, slot| layout.record(slot, (number_of::<V>(), kind, len), names));
        if let Some(Some(node)) =
            node.filter(|_| kind == Kind::Fields && len > 1 && is_hand_written::<V>())
        {
            self.in_layout(|layout, _| layout.record_dynamic_rest(node));
        }
        let slot = node.flatten().map(|node| Slot { node, index: 0 });
        Self { slot, has_fields: kind == Kind::Fields, ..self }
    }

    fn enter_struct<V>(self, fields: Names) -> Self {
        self.add_names(&self.trace.fields, fields);
        self.enter::<V>(Kind::Fields, fields.len(), fields)
    }

    fn at(self, index: usize) -> Self {
        Self { slot: self.slot.map(|slot| Slot { index, ..slot }), ..self }
    }

    fn next(self) -> Self {
        self.slot.map_or(self, |slot| self.at(slot.index + usize::from(self.has_fields)))
    }

    fn seed<S>(self) -> Self {
        if size_of::<S>() > 0 {
            // A seed with state selects the type at run time.
            self.in_layout(Layout::record_dynamic);
        }
        self
    }

    fn end(self) {
        if self.has_fields {
            self.in_layout(|layout, slot| layout.record_end(slot.node));
        }
    }

    fn untyped(self) {
        self.trace.has_untyped.set(true);
    }

    fn needs_variant_index(self) -> bool {
        self.slot.is_some()
    }
}

/// Returns whether a visitor is neither derived nor one of serde's own. It may then choose the type of a
/// field by an earlier one, so one value says nothing about the next. If the compiler changes how it names
/// types, the result is a warning instead of a comparison.
fn is_hand_written<V>() -> bool {
    let name = std::any::type_name::<V>();
    !name.starts_with("serde") && !name.contains("::__Visitor")
}
