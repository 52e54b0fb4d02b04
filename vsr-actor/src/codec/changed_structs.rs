//! Compares a stored value with what a type makes of it, struct by struct.
//!
//! Decoding and encoding again makes some fields vanish and others appear. An alias does both, but the type reads its
//! value. A field that appears without such a source is a default.

use super::{
    contents::{content, originals_by_content},
    field_paths::{Field, Path, place_of},
    message_pack::{encoded, is_empty, text_of},
};
use rmpv::ValueRef;
use std::{
    collections::{HashMap, VecDeque},
    mem::discriminant,
};

/// The most fields that are considered as the new name of one. A map whose keys the type rewrites can have thousands.
const CANDIDATES_MAX: usize = 64;

type Entry<'v> = (ValueRef<'v>, ValueRef<'v>);

/// Tells whether the type ignores the stored field at a path. It also gets the [shape](shape_of) of that field's struct.
pub(super) type IsUnread<'a, 'v> = &'a mut dyn FnMut(&Path<'v>, &Field<'v, 'v>, u64) -> bool;

/// A struct that has lost or gained a field.
pub(super) struct ChangedStruct<'v> {
    pub(super) unread: Vec<(Path<'v>, Field<'v, 'v>)>,
    pub(super) defaults: VecDeque<(Path<'v>, &'v ValueRef<'v>)>,
}

/// `before` must be parsed from `stored`, and `after` is what the type makes of it.
pub(super) fn changed_structs<'v>(
    stored: &'v [u8],
    before: &'v ValueRef<'v>,
    after: &'v ValueRef<'v>,
    is_unread: IsUnread<'_, 'v>,
) -> Vec<ChangedStruct<'v>> {
    let mut walk = Walk { stored, is_unread, found: Vec::new() };
    walk.compare(&Path::new(), before, after);
    walk.found
}

struct Walk<'a, 'v> {
    stored: &'v [u8],
    is_unread: IsUnread<'a, 'v>,
    found: Vec<ChangedStruct<'v>>,
}

impl<'v> Walk<'_, 'v> {
    fn compare(&mut self, path: &Path<'v>, before: &'v ValueRef<'v>, after: &'v ValueRef<'v>) {
        match (before, after) {
            (ValueRef::Map(old), ValueRef::Map(new)) => self.compare_fields(path, old, new),
            (ValueRef::Array(old), ValueRef::Array(new)) => self.compare_elements(path, old, new),
            _ => {}
        }
    }

    fn compare_elements(
        &mut self,
        path: &Path<'v>,
        old: &'v [ValueRef<'v>],
        new: &'v [ValueRef<'v>],
    ) {
        if !old.iter().any(|element| matches!(element, ValueRef::Map(_) | ValueRef::Array(_))) {
            return;
        }

        // If the type converts the values, only their places tell which belong together.
        let originals = originals_by_content(old, new).unwrap_or_else(|| old.iter().collect());
        for (old, new) in originals.into_iter().zip(new) {
            self.compare(path, old, new);
        }
    }

    fn compare_fields(&mut self, path: &Path<'v>, old: &'v [Entry<'v>], new: &'v [Entry<'v>]) {
        let mut unmatched: HashMap<_, _> =
            new.iter().map(|(key, value)| (encoded(key), value)).collect();
        let counterparts: Vec<_> =
            old.iter().map(|(key, _)| unmatched.remove(&encoded(key))).collect();
        let mut appeared: VecDeque<_> = new
            .iter()
            .filter(|(key, _)| text_of(key).is_some() && unmatched.contains_key(&encoded(key)))
            .map(|(key, value)| (extended(path, key), value))
            .collect();

        let shape = shape_of(old);
        let mut unread = Vec::new();
        for ((key, value), counterpart) in old.iter().zip(counterparts) {
            let path = extended(path, key);
            // A type that only writes a field leaves it nil.
            let is_kept = counterpart.is_some_and(|new| *new != ValueRef::Nil || new == value);

            if !is_kept && let Some(name) = place_of(key, self.stored) {
                let field = Field { name, value };
                if (self.is_unread)(&path, &field, shape) {
                    unread.push((path, field));
                    continue;
                }
            }
            if let Some(new) = counterpart.or_else(|| take_new_name(&mut appeared, value)) {
                self.compare(&path, value, new);
            }
        }

        if !unread.is_empty() || !appeared.is_empty() {
            self.found.push(ChangedStruct { unread, defaults: appeared });
        }
    }
}

/// Returns a hash of the names of the fields. Structs with one shape usually have one type.
fn shape_of(fields: &[Entry<'_>]) -> u64 {
    fields.iter().map(|(key, _)| content(key)).fold(0, u64::wrapping_add)
}

fn extended<'v>(path: &Path<'v>, key: &'v ValueRef<'v>) -> Path<'v> {
    path.iter().copied().chain(text_of(key).map(str::as_bytes)).collect()
}

/// Removes the field as which a `value` was read, and returns its value. The type may just leave an empty one out.
fn take_new_name<'v>(
    appeared: &mut VecDeque<(Path<'v>, &'v ValueRef<'v>)>,
    value: &ValueRef<'v>,
) -> Option<&'v ValueRef<'v>> {
    let is_alike = |new: &ValueRef<'_>| {
        is_empty(new) == is_empty(value) && (*new == ValueRef::Nil) == (*value == ValueRef::Nil)
    };
    let candidates = appeared.iter().map(|(_, new)| *new).take(CANDIDATES_MAX).enumerate();
    let (index, _) = candidates
        .filter(|(_, new)| is_alike(new))
        .min_by_key(|(_, new)| (*new != value, discriminant(*new) != discriminant(value)))?;
    appeared.remove(index).map(|(_, new)| new)
}
