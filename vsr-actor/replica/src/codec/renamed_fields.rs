//! Finds a stored value that a type has replaced with a default.
//!
//! Decoding and encoding again makes some fields vanish and others appear. An alias does both, but the type reads its
//! value. A field that appears without such a source is a default, and may be the new name of one that was not read.

use super::{
    defaults::is_empty_default,
    field_paths::{Field, Path, fields_of, parent, shown_path},
    lost_fields::{Rewrite, TRIALS_MAX, is_empty, parse},
    nesting::with_stack_for,
    removals::{declares, is_removed},
    unread_fields::{has_value, is_unread},
};
use rmpv::ValueRef;
use std::collections::{BTreeMap, BTreeSet, HashMap};

type Fields<'v, 'b> = BTreeMap<Path<'b>, Vec<Field<'v, 'b>>>;

/// Where a default counts as the replacement of an unread field.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Reach {
    /// In the struct of that field, which is enough for a reader.
    SameStruct,
    /// Anywhere, because the field may also have moved.
    WholeValue,
}

/// Returns the path of an unread field that is set, not `removed`, and within `reach` of a default. `rewritten` is what
/// the type makes of `stored`.
pub fn renamed_field(
    removed: &[&str],
    reach: Reach,
    stored: &[u8],
    rewritten: &[u8],
    rewrite: Rewrite,
) -> Option<String> {
    with_stack_for(stored.len().max(rewritten.len()), || {
        let before = parse(stored)?;
        let after = parse(rewritten)?;
        let old = fields_of(&before, stored, &|_| true);
        let new = fields_of(&after, rewritten, &|_| true);

        // A newer writer may leave out a field whose removal this reader expects.
        let expected = if reach == Reach::SameStruct { removed } else { &[] };
        let appeared: Vec<_> =
            missing_from(&old, &new).filter(|path| !is_removed(expected, path)).collect();
        if appeared.is_empty() {
            return None;
        }

        let is_set = |field: &&Field<'_, '_>| has_value(field) && !is_empty_default(field, stored);
        let mut vanished = undeclared(removed, missing_from(&new, &old).collect(), &new);

        // The trials are limited, so they go to the outermost fields that are set, and not to the equal entries of a map.
        let mut seen = BTreeSet::new();
        vanished.sort_by_cached_key(|path| {
            let is_repeat = !seen.insert((path.last().copied(), plain_value(&old, path)));
            (is_repeat, old[*path].iter().find(is_set).is_none(), path.len())
        });
        let unread = take_unread(&mut vanished, |path| {
            let fields = &old[path];
            is_unread(fields.iter().find(is_set).unwrap_or(&fields[0]), stored, rewritten, rewrite)
        });
        let defaults = without_aliases(appeared, &new, &vanished, &old);

        let is_replaced = |path: &&Path<'_>| {
            // Only its own struct can cast doubt on a field whose name is declared.
            let looks_everywhere = reach == Reach::WholeValue && !is_removed(removed, path);
            let is_near = |default: &Path<'_>| {
                let depth = path.len();
                default.starts_with(parent(path))
                    && default.get(..depth).is_some_and(|sibling| !old.contains_key(sibling))
            };
            defaults.iter().filter(|default| looks_everywhere || is_near(default)).any(|default| {
                old[*path]
                    .iter()
                    .filter(is_set)
                    .any(|field| differs(field.value, new[*default][0].value))
            })
        };
        unread.into_iter().find(is_replaced).map(|path| shown_path(path))
    })
}

fn missing_from<'f, 'b>(
    other: &Fields<'_, 'b>,
    fields: &'f Fields<'_, 'b>,
) -> impl Iterator<Item = &'f Path<'b>> {
    fields.keys().filter(|path| !other.contains_key(*path))
}

/// Returns the paths within this one.
fn within<'f, 'b>(
    fields: &'f Fields<'_, 'b>,
    outer: &[&'b [u8]],
) -> impl Iterator<Item = &'f Path<'b>> {
    let following = fields.range(outer.to_vec()..).map(|(path, _)| path);
    following
        .take_while(move |path| path.starts_with(outer))
        .filter(move |path| path.len() > outer.len())
}

/// A declaration stands for the outermost structs that it matches, and for others with the same fields. So `note` does not
/// hide a renamed `lines.note`.
fn undeclared<'p, 'b>(
    removed: &[&str],
    mut vanished: Vec<&'p Path<'b>>,
    new: &Fields<'_, 'b>,
) -> Vec<&'p Path<'b>> {
    let siblings = |path: &Path<'b>| -> Vec<_> {
        let direct = within(new, parent(path)).filter(|other| other.len() == path.len());
        direct.map(|other| other[path.len() - 1]).collect()
    };

    let mut declared = BTreeSet::new();
    for declaration in removed {
        let matches = vanished.iter().copied().filter(|path| declares(declaration, path));
        let depth = matches.clone().map(Vec::len).min();
        let structs: BTreeSet<_> =
            matches.clone().filter(|path| Some(path.len()) == depth).map(siblings).collect();
        declared
            .extend(matches.filter(|path| structs.contains(&siblings(path))).map(Vec::as_slice));
    }

    vanished.retain(|path| !(1..=path.len()).any(|end| declared.contains(&path[..end])));
    vanished
}

/// Removes the unread fields with all that is within them, and returns them.
fn take_unread<'p, 'b>(
    vanished: &mut Vec<&'p Path<'b>>,
    is_unread: impl Fn(&Path<'b>) -> bool,
) -> Vec<&'p Path<'b>> {
    let mut unread: Vec<&Path<'_>> = Vec::new();
    let mut trials = 0..TRIALS_MAX;
    vanished.retain(|path| {
        if unread.iter().any(|outer| path.starts_with(outer)) {
            return false;
        }

        let is_lost = trials.next().is_some() && is_unread(path);
        unread.extend(is_lost.then_some(*path));
        !is_lost
    });
    unread
}

/// Returns the innermost fields that have appeared, except one for each equal value that was `read` under another name.
fn without_aliases<'p, 'b>(
    mut appeared: Vec<&'p Path<'b>>,
    new: &Fields<'_, 'b>,
    read: &[&Path<'b>],
    old: &Fields<'_, 'b>,
) -> Vec<&'p Path<'b>> {
    let mut sources: HashMap<_, Vec<_>> = HashMap::new();
    for path in read {
        sources.entry(plain_value(old, path)).or_default().push(path);
    }

    appeared.retain(|path| {
        let value = plain_value(new, path);
        value.is_some() && sources.get_mut(&value).and_then(Vec::pop).is_none()
    });
    appeared
}

/// Returns the value at a path as text, unless it has fields of its own.
fn plain_value<'b>(fields: &Fields<'_, 'b>, path: &Path<'b>) -> Option<String> {
    within(fields, path).next().is_none().then(|| fields[path][0].value.to_string())
}

/// Empty values count as equal, apart from nil, because `Some(0)` is not `None`.
fn differs(value: &ValueRef<'_>, default: &ValueRef<'_>) -> bool {
    let are_empty = is_empty(value) && is_empty(default) && *default != ValueRef::Nil;
    value != default && !are_empty
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode_unmarked, encode_unmarked};
    use serde::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize)]
    struct Refund {
        #[serde(alias = "cents")]
        amount: String,
        #[serde(alias = "details")]
        options: Options,
        parts: Vec<Refund>,
    }

    #[derive(Serialize, Deserialize)]
    struct Options {
        only: Option<String>,
    }

    fn rewrite<T: Serialize + serde::de::DeserializeOwned>(stored: &[u8]) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        encode_unmarked(&decode_unmarked::<T>(stored).ok()?.0, &mut bytes).ok()?;
        Some(bytes)
    }

    fn renamed(removed: &[&str], reach: Reach, json: &str) -> Option<String> {
        let mut stored = Vec::new();
        encode_unmarked(&serde_json::from_str::<serde_json::Value>(json).unwrap(), &mut stored)
            .unwrap();
        let rewrite = rewrite::<Refund>;
        renamed_field(removed, reach, &stored, &rewrite(&stored).unwrap(), rewrite)
    }

    #[test]
    fn a_field_that_has_moved_or_is_under_an_alias_is_found() {
        let moved = r#"{"amount": "9", "only": "5", "options": {}, "parts": []}"#;
        assert_eq!(renamed(&[], Reach::WholeValue, moved).unwrap(), "only");
        assert_eq!(renamed(&[], Reach::SameStruct, moved), None);

        let aliased = r#"{"amount": "9", "details": {"part": "5"}, "parts": []}"#;
        assert_eq!(renamed(&[], Reach::WholeValue, aliased).unwrap(), "details.part");
    }

    #[test]
    fn the_entries_of_a_map_that_equal_the_default_hide_no_other() {
        #[derive(Default, Serialize, Deserialize)]
        #[serde(default)]
        struct Item {
            quantity: u64,
        }

        let item = |number| (format!("item {number}"), BTreeMap::from([("count", number / 99)]));
        let mut stored = Vec::new();
        encode_unmarked(&(0..100_u64).map(item).collect::<BTreeMap<_, _>>(), &mut stored).unwrap();

        let rewrite = rewrite::<BTreeMap<String, Item>>;
        let found =
            renamed_field(&[], Reach::WholeValue, &stored, &rewrite(&stored).unwrap(), rewrite);
        assert_eq!(found.unwrap(), "item 99.count");
    }

    #[test]
    fn an_alias_is_no_missing_field() {
        let stored = r#"{"cents": "9", "fax": "1", "details": {"only": null}, "parts": []}"#;
        assert_eq!(renamed(&[], Reach::WholeValue, stored), None);
    }

    #[test]
    fn either_side_of_a_replacement_can_be_declared_for_all_depths() {
        let part = r#""amount": "9", "options": {"fax": "1"}"#;
        let stored = format!(r#"{{{part}, "parts": [{{{part}, "parts": []}}]}}"#);
        assert_eq!(renamed(&[], Reach::SameStruct, &stored).unwrap(), "options.fax");
        assert_eq!(renamed(&["fax"], Reach::WholeValue, &stored), None);
        assert_eq!(renamed(&["only"], Reach::SameStruct, &stored), None);
    }
}
