//! Finds the structs with unknown fields that a change has moved to another field or key.

use super::{Rules, by_name, content, merge, originals};
use crate::codec::message_pack::{encoded, is_empty};
use rmpv::ValueRef;
use std::collections::{HashMap, HashSet};

/// A stored struct that has left its place, and what the type has known of it.
struct Orphan<'v, 'a> {
    stored: &'v ValueRef<'a>,
    known: &'v ValueRef<'a>,
    has_value: bool,
}

#[derive(Default)]
struct Search<'v, 'a> {
    /// By the content of their known part.
    orphans: HashMap<u64, Vec<Orphan<'v, 'a>>>,
    /// How many structs with each content have kept their place.
    stayed: HashMap<u64, usize>,
    /// The [`shape`] of each struct that is new or changed, and is no orphan.
    other_shapes: HashSet<u64>,
}

/// Gives the moved structs in `merged` their unknown fields. Returns `None` if one may have been edited as well.
pub(super) fn follow<'a>(
    merged: &mut ValueRef<'a>,
    stored: &ValueRef<'a>,
    known: &ValueRef<'a>,
    rules: Rules<'_>,
) -> Option<()> {
    let mut search = Search::default();
    search.collect(stored, known, rules);
    if search.orphans.is_empty() {
        return Some(());
    }
    search.adopt(merged, rules)?;

    let mut left = search
        .orphans
        .values()
        .flatten()
        .filter(|orphan| orphan.has_value && !is_placed(orphan.stored, rules));
    left.all(|orphan| !search.other_shapes.contains(&shape(orphan.known))).then_some(())
}

impl<'v, 'a> Search<'v, 'a> {
    fn collect(&mut self, stored: &'v ValueRef<'a>, known: &'v ValueRef<'a>, rules: Rules<'_>) {
        match (stored, known) {
            (ValueRef::Array(stored), ValueRef::Array(known)) => {
                for (stored, known) in originals(stored, known).into_iter().flatten().zip(known) {
                    self.collect(stored, known, rules);
                }
            }
            (ValueRef::Map(fields), ValueRef::Map(known_fields)) => {
                let known_values = by_name(known_fields);
                let mut unknown = Vec::new();
                for (name, value) in fields {
                    match known_values.get(&encoded(name)) {
                        Some(known) => self.collect(value, known, rules),
                        None => unknown.extend(rules.keep(value).then_some(value)),
                    }
                }

                if unknown.is_empty() || is_placed(stored, rules) {
                    *self.stayed.entry(content(stored)).or_default() += 1;
                } else {
                    let has_value = unknown.iter().any(|value| !is_empty(value));
                    self.orphans.entry(content(known)).or_default().push(Orphan {
                        stored,
                        known,
                        has_value,
                    });
                }
            }
            _ => {}
        }
    }

    fn adopt(&mut self, value: &mut ValueRef<'a>, rules: Rules<'_>) -> Option<()> {
        if let ValueRef::Map(_) = value {
            let own = content(value);
            if let Some(count @ 1..) = self.stayed.get_mut(&own) {
                *count -= 1;
            } else if let Some(orphan) = self.orphans.get_mut(&own).and_then(Vec::pop) {
                let is_clear = self.orphans[&own].iter().all(|other| other.stored == orphan.stored);
                return merge(value, orphan.stored, orphan.known, rules).filter(|()| is_clear);
            } else {
                self.other_shapes.insert(shape(value));
            }
        }

        match value {
            ValueRef::Array(elements) => {
                elements.iter_mut().try_for_each(|element| self.adopt(element, rules))
            }
            ValueRef::Map(fields) => {
                fields.iter_mut().try_for_each(|(_, value)| self.adopt(value, rules))
            }
            _ => Some(()),
        }
    }
}

fn is_placed(stored: &ValueRef<'_>, rules: Rules<'_>) -> bool {
    matches!(stored, ValueRef::Map(fields) if rules.placed.borrow().contains(&fields.as_ptr().addr()))
}

/// Returns a hash of the names of a struct's fields.
fn shape(value: &ValueRef<'_>) -> u64 {
    let ValueRef::Map(fields) = value else { return 0 };
    fields.iter().map(|(name, _)| content(name)).fold(0, u64::wrapping_add)
}
