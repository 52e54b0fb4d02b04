//! Tells an older binary which of the fields that it does not know have their defaults.
//!
//! Only a binary that has a field knows its default. It records that in the header of the field's name, by writing the
//! length in more bytes than needed. Every decoder of MessagePack reads such a name as usual. A field without a mark
//! counts as unset if it is nil, zero, `false` or empty, because released data has no marks for those.

use super::{
    changed_values::Rewrite,
    field_paths::{Field, Path, fields_of, parent, paths_of, place_of, shown_path},
    message_pack::{are_permutations, encoded, is_empty, parse},
    removals::is_removed,
    with_stack_for,
};
use rmpv::ValueRef;
use std::{collections::HashSet, ops::Range};

/// The most fields of one value whose defaults are looked up. Each lookup decodes the whole value.
const LOOKUPS_MAX: usize = 128;

/// A shorter string has its length in its first byte.
const STR_8_MIN: usize = 32;

#[derive(Clone, Copy)]
enum Mark {
    Default,
    /// The field is empty, but its default is something else, as for `Some(0)`.
    Set,
}

impl Mark {
    /// Returns what precedes the last byte of the length: the start of a `str 32` or a `str 16`.
    fn prefix(self) -> &'static [u8] {
        match self {
            Self::Default => &[0xdb, 0, 0, 0],
            Self::Set => &[0xda, 0],
        }
    }

    fn may_be_in(self, bytes: &[u8]) -> bool {
        bytes.contains(&self.prefix()[0])
    }

    fn is_on(self, name: &Range<usize>, bytes: &[u8]) -> bool {
        let header = bytes[..name.start].strip_suffix(&[name.len() as u8]);
        header.is_some_and(|header| header.ends_with(self.prefix()))
    }
}

/// What the marks need to know about the type that has written a value.
pub(crate) struct Marker<'a> {
    /// Decodes a value with that type, and encodes it again.
    pub(crate) rewrite: Rewrite,
    /// Tells the names of fields and variants from the keys of maps, which are encoded alike.
    pub(crate) is_name: &'a dyn Fn(&str) -> bool,
}

impl Marker<'_> {
    /// Marks the fields that a reader would misjudge by whether they are empty.
    pub(crate) fn mark_message(&self, bytes: &[u8]) -> Vec<u8> {
        self.mark(bytes, &[], |has_default, value| match (has_default, is_empty(value)) {
            (true, false) => Some(Mark::Default),
            (false, true) => Some(Mark::Set),
            _ => None,
        })
    }

    /// Marks the new fields that have their defaults, so that a reader need not carry them along.
    pub(crate) fn mark_state(&self, bytes: &[u8], previous: &[u8]) -> Vec<u8> {
        self.mark(bytes, previous, |has_default, _| has_default.then_some(Mark::Default))
    }

    fn mark(
        &self,
        bytes: &[u8],
        previous: &[u8],
        choose: fn(bool, &ValueRef<'_>) -> Option<Mark>,
    ) -> Vec<u8> {
        let marks = with_stack_for(bytes.len().max(previous.len()), || {
            let value = parse(bytes)?;
            let whole = (self.rewrite)(bytes)?;

            // A field that had no mark and has not changed is old, or still set.
            let previous_value = parse(previous).unwrap_or(ValueRef::Nil);
            let mut unmarked = fields_of(&previous_value, previous, self.is_name);
            unmarked.retain(|_, fields| !Mark::Default.is_on(&fields[0].name, previous));

            let mut open = Vec::from_iter(fields_of(&value, bytes, self.is_name));
            open.retain(|(path, fields)| {
                unmarked.get(path).is_none_or(|before| !have_same_values(before, fields))
            });
            open.sort_by_key(|(path, _)| path.len());

            let mut marks = Vec::new();
            for (number, (path, fields)) in open.iter().enumerate() {
                let has_default = if number < LOOKUPS_MAX {
                    self.has_default(path, fields, bytes, &whole)
                } else {
                    fields.iter().any(|field| *field.value != ValueRef::Nil).then_some(false)
                };
                let mark_of = |field: &Field<'_, '_>| {
                    Some((field.name.clone(), choose(has_default?, field.value)?))
                };
                marks.extend(fields.iter().filter_map(mark_of));
            }
            Some(marks)
        });
        with_marks(bytes, marks.unwrap_or_default())
    }

    /// Returns whether the type fills in the same values if these fields are missing, or `None` if it requires them.
    fn has_default(
        &self,
        path: &Path<'_>,
        fields: &[Field<'_, '_>],
        bytes: &[u8],
        whole: &[u8],
    ) -> Option<bool> {
        let mut without = bytes.to_vec();
        for field in fields {
            without[field.name.clone()].fill(b'?');
        }

        // The sets and maps around the fields may have changed their order.
        let filled = (self.rewrite)(&without)?;
        if !are_permutations(&filled, whole) {
            return Some(false);
        }

        let value = parse(&filled)?;
        let defaults = fields_of(&value, &filled, self.is_name).remove(path).unwrap_or_default();
        Some(have_same_values(&defaults, fields))
    }
}

fn with_marks(bytes: &[u8], mut marks: Vec<(Range<usize>, Mark)>) -> Vec<u8> {
    marks.sort_unstable_by_key(|(name, _)| name.start);
    marks.retain(|(name, _)| !Mark::Default.is_on(name, bytes) && !Mark::Set.is_on(name, bytes));

    let mut marked = Vec::with_capacity(bytes.len());
    let mut copied = 0;
    for (name, mark) in marks {
        let header_bytes = if name.len() < STR_8_MIN { 1 } else { 2 };
        marked.extend(&bytes[copied..name.start - header_bytes]);
        marked.extend(mark.prefix());
        marked.push(name.len() as u8);
        copied = name.start;
    }
    marked.extend(&bytes[copied..]);
    marked
}

/// Removes the fields that `known` lacks, and that their writer would fill in again. Returns `None` if there are none.
pub(crate) fn without_unknown_defaults(
    removed: &[&str],
    stored: &[u8],
    known: &[u8],
) -> Option<Vec<u8>> {
    if !Mark::Default.may_be_in(stored) {
        return None;
    }

    with_stack_for(stored.len().max(known.len()), || {
        let mut value = parse(stored)?;
        let stored_fields = fields_of(&value, stored, &|_| true);
        let known_paths = paths_of(known);

        // Where the reader misses a field, an unknown one may be its new name, with another default.
        let missed = known_paths.iter().filter(|path| !stored_fields.contains_key(*path));
        let incomplete: HashSet<_> = missed.map(|path| parent(path)).collect();
        let may_be_renamed =
            |path: &Path<'_>| incomplete.contains(parent(path)) && !is_removed(removed, path);

        let unknown = stored_fields
            .iter()
            .filter(|(path, _)| !known_paths.contains(*path) && !may_be_renamed(path));
        let names = unknown.flat_map(|(_, fields)| fields).map(|field| field.name.clone());
        let unset: HashSet<_> = names.filter(|name| Mark::Default.is_on(name, stored)).collect();
        if unset.is_empty() {
            return None;
        }

        remove_fields(&mut value, &|key| {
            place_of(key, stored).is_some_and(|name| unset.contains(&name))
        });
        Some(encoded(&value))
    })
}

fn remove_fields(value: &mut ValueRef<'_>, is_unwanted: &dyn Fn(&ValueRef<'_>) -> bool) {
    match value {
        ValueRef::Array(elements) => {
            elements.iter_mut().for_each(|element| remove_fields(element, is_unwanted))
        }
        ValueRef::Map(fields) => {
            fields.retain(|(key, _)| !is_unwanted(key));
            fields.iter_mut().for_each(|(_, value)| remove_fields(value, is_unwanted));
        }
        _ => {}
    }
}

/// Returns the path of an empty field in `stored` that is marked as set, and that `known` lacks.
pub(crate) fn lost_zero(stored: &[u8], known: &[u8]) -> Option<String> {
    if !Mark::Set.may_be_in(stored) {
        return None;
    }

    with_stack_for(stored.len().max(known.len()), || {
        let value = parse(stored)?;
        let fields = fields_of(&value, stored, &|_| true);
        let known_paths = paths_of(known);
        let is_unknown_with = |mark: Mark, path: &[&[u8]]| {
            let has_mark = |field: &Field<'_, '_>| mark.is_on(&field.name, stored);
            !known_paths.contains(path)
                && fields.get(path).is_some_and(|all| all.iter().any(has_mark))
        };

        let is_part_of_default = |path: &Path<'_>| {
            (1..path.len()).any(|end| is_unknown_with(Mark::Default, &path[..end]))
        };
        let lost = fields
            .keys()
            .find(|path| is_unknown_with(Mark::Set, path) && !is_part_of_default(path))?;
        Some(shown_path(lost))
    })
}

/// Whether the writer of a field has marked its value as the default.
pub(super) fn is_marked_default(field: &Field<'_, '_>, bytes: &[u8]) -> bool {
    Mark::Default.is_on(&field.name, bytes)
}

fn have_same_values(some: &[Field<'_, '_>], others: &[Field<'_, '_>]) -> bool {
    some.iter().map(|field| field.value).eq(others.iter().map(|field| field.value))
}
