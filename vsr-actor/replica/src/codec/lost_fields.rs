//! Finds the values that a type drops when it decodes MessagePack that another type has written.
//!
//! It compares the stored bytes with what the type writes after reading them, so it needs no knowledge of the
//! type. Nil, zero, `false` and empty values do not count, because a missing field usually means those. A
//! struct counts whatever it contains, because it looks like a map or a variant, whose names are data.

use super::{
    Ignored,
    nesting::{READ_MAX, with_stack_for},
    removals::is_removed,
};
use rmpv::{ValueRef, decode::read_value_ref_with_max_depth, encode::write_value_ref};
use std::{
    collections::{HashMap, HashSet},
    fmt::Write,
};

/// Decodes a value as some type, and encodes it again.
pub type Rewrite = fn(&[u8]) -> Option<Vec<u8>>;

/// The most names of one value that are changed on trial. Each trial decodes the whole value.
pub(super) const TRIALS_MAX: usize = 32;

/// `[[nil], true, ""]`, which a type either refuses or writes back.
const NONSENSE: [u8; 5] = [0x93, 0x91, 0xc0, 0xc3, 0xa0];

/// The leaf that a list has for each of its elements.
const ELEMENT: [u8; 1] = [0x90];

/// A value without parts: its path, in which all elements of a list are `[]`, and its encoding.
type Leaf = (String, Vec<u8>);

/// Returns the path of a value in `stored` that `rewritten` lacks. A value that has only moved to a new name,
/// as with a serde `alias`, is not lost. If the type has skipped something, an equal value may be the default
/// of another field, so nothing counts as moved.
pub fn lost_field(stored: &[u8], rewritten: &[u8], ignored: Ignored) -> Option<String> {
    lost_field_except(&[], stored, rewritten, ignored)
}

/// Like [`lost_field`], apart from the fields with these names and all within them.
pub fn lost_field_except(
    names: &[&str],
    stored: &[u8],
    rewritten: &[u8],
    ignored: Ignored,
) -> Option<String> {
    if are_permutations(stored, rewritten) {
        return None;
    }
    with_stack_for(stored.len().max(rewritten.len()), || {
        let (before, after) = (leaves(stored)?, leaves(rewritten)?);
        let (old_paths, new_paths) = (paths(&before), paths(&after));
        let moved = after.iter().filter(|(path, _)| {
            ignored != Ignored::Something && !old_paths.contains(path.as_str())
        });
        let moved: HashSet<_> = moved.map(|(_, value)| value).collect();
        let is_lost = |(path, value): &&Leaf| {
            !value.is_empty() && !new_paths.contains(path.as_str()) && !moved.contains(value)
        };
        let counts = |(path, _): &&Leaf| !is_within(names, path);
        before.iter().filter(is_lost).find(counts).map(|(path, _)| shown(path))
    })
}

fn is_within(removed: &[&str], path: &str) -> bool {
    let names = path.split('.').map(|name| name.trim_end_matches("[]").as_bytes());
    is_removed(removed, &Vec::from_iter(names))
}

/// Returns the path of a number in `stored` that `rewritten` has rounded, or of a list that has lost elements, unless it
/// is within one of the `removed`.
pub fn narrowed_field(removed: &[&str], stored: &[u8], rewritten: &[u8]) -> Option<String> {
    let [before, after] = [stored, rewritten]
        .map(|bytes| with_stack_for(bytes.len(), || leaves(bytes)).unwrap_or_default());
    let old_lengths = list_lengths(&before);
    let new_lengths = list_lengths(&after);
    let kept: HashSet<_> = after.iter().collect();

    let is_narrowed = |leaf: &&Leaf| {
        let (path, value) = leaf;
        if *value == ELEMENT {
            return new_lengths.get(path).is_some_and(|length| *length < old_lengths[path]);
        }
        !kept.contains(leaf)
            && roundings(value).any(|rounded| kept.contains(&(path.clone(), rounded)))
    };
    let mut paths = before.iter().filter(is_narrowed).map(|(path, _)| path);
    paths.find(|path| !is_within(removed, path)).map(|path| shown(path))
}

fn list_lengths(leaves: &[Leaf]) -> HashMap<&String, usize> {
    let mut lengths = HashMap::new();
    for (path, _) in leaves.iter().filter(|(_, value)| *value == ELEMENT) {
        *lengths.entry(path).or_default() += 1;
    }
    lengths
}

/// Encodes a number as each type of float that cannot hold it.
fn roundings(value: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let of_integer = |number: i128| {
        let single = Some(number as f32).filter(|float| *float as i128 != number);
        (single, Some(number as f64).filter(|float| *float as i128 != number))
    };
    let (single, double) = match parse(value) {
        Some(ValueRef::F64(number)) if !number.is_nan() => {
            (Some(number as f32).filter(|float| f64::from(*float) != number), None)
        }
        Some(ValueRef::Integer(number)) => {
            let wide = number.as_i64().map(i128::from).or(number.as_u64().map(i128::from));
            wide.map(of_integer).unwrap_or_default()
        }
        _ => (None, None),
    };

    let floats = [single.map(ValueRef::F32), double.map(ValueRef::F64)];
    floats.into_iter().flatten().map(|float| encoded(&float))
}

/// Returns the name of a field in `rewritten` that occurs nowhere in `stored`, even if it is empty.
pub(crate) fn missing_field(stored: &[u8], rewritten: &[u8]) -> Option<String> {
    with_stack_for(stored.len().max(rewritten.len()), || {
        let (stored, rewritten) = (parse(stored)?, parse(rewritten)?);
        let (mut before, mut after) = (HashSet::new(), HashSet::new());
        field_names(&stored, &mut before);
        field_names(&rewritten, &mut after);
        after.difference(&before).min().map(|name| shown(name))
    })
}

/// Splits an encoded struct or map into its encoded keys and values.
pub fn map_entries(bytes: &[u8]) -> Option<Vec<(&[u8], &[u8])>> {
    // The three forms of a map differ in the size of their length.
    let mut rest = match bytes {
        [0x80..=0x8f, rest @ ..] | [0xde, _, _, rest @ ..] | [0xdf, _, _, _, _, rest @ ..] => rest,
        _ => return None,
    };
    let mut next_value = || {
        let start = rest;
        read_value_ref_with_max_depth(&mut rest, READ_MAX as usize).ok()?;
        Some(&start[..start.len() - rest.len()])
    };
    Some(with_stack_for(bytes.len(), || {
        std::iter::from_fn(|| next_value().zip(next_value())).collect()
    }))
}

pub(super) fn field_names<'a>(value: &'a ValueRef<'_>, found: &mut HashSet<&'a str>) {
    visit_fields(value, &mut |name, _| found.extend(text_of(name)));
}

fn visit_fields<'a, 'b>(
    value: &'a ValueRef<'b>,
    visit: &mut impl FnMut(&'a ValueRef<'b>, &'a ValueRef<'b>),
) {
    match value {
        ValueRef::Array(elements) => {
            elements.iter().for_each(|element| visit_fields(element, visit))
        }
        ValueRef::Map(entries) => entries.iter().for_each(|(key, value)| {
            visit(key, value);
            visit_fields(value, visit);
        }),
        _ => {}
    }
}

pub(super) fn text_of<'a>(value: &'a ValueRef<'_>) -> Option<&'a str> {
    if let ValueRef::String(text) = value { text.as_str() } else { None }
}

/// Returns the path of a value in `stored` that `rewritten` has replaced with another.
pub fn changed_field(stored: &[u8], rewritten: &[u8]) -> Option<String> {
    changed_leaves(stored, rewritten).first().map(|(path, _)| shown(path))
}

/// Returns the path of a variant in `stored` that the type reads as its `#[serde(other)]`. Unlike for an alias or a text
/// that the type corrects, any other name leads to the same value.
pub fn lost_variant(stored: &[u8], rewritten: &[u8], rewrite: Rewrite) -> Option<String> {
    let reads_alike =
        |bytes: &[u8]| rewrite(bytes).is_some_and(|again| are_permutations(&again, rewritten));
    let is_ignored = |(_, value): &&Leaf| {
        let Some(ValueRef::String(name)) = parse(value) else { return false };
        let mut places =
            (0..stored.len()).filter(|start| stored[*start..].starts_with(value)).take(TRIALS_MAX);
        places.any(|start| {
            let end = start + value.len();
            let mut renamed = stored.to_vec();
            renamed[end - name.as_bytes().len()..end].fill(b'?');

            // An alias of a field with its default may have any name too, but its value is then no longer read.
            let skips_value = |bytes: &[u8]| {
                with_nonsense_at(bytes, end).is_some_and(|spoilt| reads_alike(&spoilt))
            };
            reads_alike(&renamed) && (skips_value(stored) || !skips_value(&renamed))
        })
    };
    // A variant can also be the key of a map.
    let candidates = [
        changed_leaves(stored, rewritten),
        missing_keys(stored, rewritten, |value| !is_empty(value)).unwrap_or_default(),
    ]
    .concat();
    candidates.iter().take(TRIALS_MAX).find(is_ignored).map(|(path, _)| shown(path))
}

/// Returns the name of a field in `stored` that occurs nowhere in `rewritten`, and that may be empty but is not nil.
pub fn unknown_field(stored: &[u8], rewritten: &[u8]) -> Option<String> {
    missing_keys(stored, rewritten, |value| *value != ValueRef::Nil)?
        .first()
        .map(|(name, _)| shown(name))
}

/// Returns the keys in `stored` whose value `counts`, and that `rewritten` lacks.
fn missing_keys(
    stored: &[u8],
    rewritten: &[u8],
    counts: fn(&ValueRef<'_>) -> bool,
) -> Option<Vec<Leaf>> {
    with_stack_for(stored.len().max(rewritten.len()), || {
        let stored = parse(stored)?;
        let rewritten = parse(rewritten)?;
        let mut seen = HashSet::new();
        field_names(&rewritten, &mut seen);

        let mut missing = Vec::new();
        visit_fields(&stored, &mut |key, value| {
            let name = text_of(key).filter(|name| counts(value) && seen.insert(name));
            missing.extend(name.map(|name| (name.to_owned(), encoded(key))));
        });
        Some(missing)
    })
}

fn changed_leaves(stored: &[u8], rewritten: &[u8]) -> Vec<Leaf> {
    let [mut before, after] = [stored, rewritten]
        .map(|bytes| with_stack_for(bytes.len(), || leaves(bytes)).unwrap_or_default());
    let kept_paths = paths(&after);
    let kept: HashSet<_> = after.iter().collect();

    let is_collection = |value: &[u8]| matches!(value, [] | [0x80 | 0x90]);
    before.retain(|leaf| {
        !is_collection(&leaf.1) && kept_paths.contains(leaf.0.as_str()) && !kept.contains(leaf)
    });
    before.sort_unstable();
    before.dedup();
    before
}

pub(super) fn with_nonsense_at(bytes: &[u8], start: usize) -> Option<Vec<u8>> {
    let (before, mut after) = bytes.split_at(start);
    read_value_ref_with_max_depth(&mut after, READ_MAX as usize).ok()?;
    Some([before, &NONSENSE, after].concat())
}

pub(super) fn parse(mut bytes: &[u8]) -> Option<ValueRef<'_>> {
    read_value_ref_with_max_depth(&mut bytes, READ_MAX as usize).ok()
}

pub(super) fn encoded(value: &ValueRef<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_value_ref(&mut bytes, value).expect("a vector takes all bytes");
    bytes
}

pub(super) fn is_empty(value: &ValueRef<'_>) -> bool {
    match value {
        ValueRef::Array(elements) => elements.is_empty(),
        ValueRef::Map(fields) => fields.is_empty(),
        value => !is_set(value),
    }
}

fn is_set(value: &ValueRef<'_>) -> bool {
    match value {
        ValueRef::Nil | ValueRef::Boolean(false) => false,
        ValueRef::Integer(number) => number.as_u64() != Some(0),
        ValueRef::F32(number) => *number != 0.0,
        ValueRef::F64(number) => *number != 0.0,
        ValueRef::String(text) => !text.as_bytes().is_empty(),
        // This is also how a 128-bit number is written.
        ValueRef::Binary(bytes) => bytes.iter().any(|byte| *byte != 0),
        _ => true,
    }
}

fn leaves(bytes: &[u8]) -> Option<Vec<Leaf>> {
    fn visit(value: &ValueRef<'_>, path: &mut String, all: &mut Vec<Leaf>) {
        let length = path.len();
        match value {
            ValueRef::Array(elements) => {
                // The length of a list is a value too: `[0]` is not empty.
                all.extend(elements.iter().map(|_| (path.clone(), ELEMENT.to_vec())));
                path.push_str("[]");
                elements.iter().for_each(|element| visit(element, path, all));
            }
            ValueRef::Map(entries) => {
                // An empty one has only its path, so that a struct is not lost with its last empty field.
                all.push((path.clone(), if entries.is_empty() { vec![] } else { vec![0x80] }));
                for (key, value) in entries {
                    path.truncate(length);
                    let _ = match key {
                        ValueRef::String(name) => {
                            write!(path, ".{}", name.as_str().unwrap_or_default())
                        }
                        key => write!(path, ".{key}"),
                    };
                    visit(value, path, all);
                }
            }
            leaf if is_set(leaf) => all.push((path.clone(), encoded(leaf))),
            _ => {}
        }
        path.truncate(length);
    }
    let mut all = Vec::new();
    visit(&parse(bytes)?, &mut String::new(), &mut all);
    Some(all)
}

fn paths(leaves: &[Leaf]) -> HashSet<&str> {
    leaves.iter().map(|(path, _)| path.as_str()).collect()
}

/// A path can contain the keys of maps, which may be long.
pub(super) fn shown(path: &str) -> String {
    path.trim_start_matches('.').chars().take(200).collect()
}

/// Returns whether two encodings consist of the same bytes, in any order.
pub fn are_permutations(one: &[u8], other: &[u8]) -> bool {
    one == other || (one.len() == other.len() && histogram(one) == histogram(other))
}

fn histogram(bytes: &[u8]) -> [usize; 256] {
    let mut counts = [0; 256];
    for byte in bytes {
        counts[usize::from(*byte)] += 1;
    }
    counts
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use serde_json::{Value, json};

    pub(in crate::codec) fn bytes(value: &Value) -> Vec<u8> {
        fn convert(value: &Value) -> ValueRef<'_> {
            match value {
                Value::Null => ValueRef::Nil,
                Value::Bool(value) => ValueRef::Boolean(*value),
                Value::Number(number) => number.as_u64().expect("it is whole").into(),
                Value::String(text) => text.as_str().into(),
                Value::Array(all) => ValueRef::Array(all.iter().map(convert).collect()),
                Value::Object(all) => ValueRef::Map(
                    all.iter().map(|(name, it)| (name.as_str().into(), convert(it))).collect(),
                ),
            }
        }
        encoded(&convert(value))
    }

    fn lost(stored: Value, rewritten: Value) -> Option<String> {
        lost_field(&bytes(&stored), &bytes(&rewritten), Ignored::Unknown)
    }

    #[test]
    fn a_value_is_lost_unless_it_is_empty_or_has_moved() {
        assert_eq!(lost(json!({"a": 1, "b": "x"}), json!({"a": 1})).as_deref(), Some("b"));
        assert_eq!(lost(json!({"a": 1, "b": 1}), json!({"a": 1, "c": 0})).as_deref(), Some("b"));
        assert_eq!(lost(json!({"a": 1, "b": [0]}), json!({"a": 1})).as_deref(), Some("b"));
        let nested = json!({"items": [{"id": 1, "note": ""}, {"id": 2, "note": "x"}]});
        assert_eq!(
            lost(nested, json!({"items": [{"id": 2}, {"id": 1}]})).as_deref(),
            Some("items[].note")
        );

        assert_eq!(
            lost(json!({"a": 1, "b": null, "c": 0, "d": {}, "e": []}), json!({"a": 1})),
            None
        );
        assert_eq!(lost(json!({"a": {"b": false}}), json!({})).as_deref(), Some("a"));
        assert_eq!(lost(json!({"a": {"b": false}}), json!({"a": {}})), None);
        assert_eq!(lost(json!({"old": "x"}), json!({"newer": "x"})), None);
        assert_eq!(lost(json!({"a": 1}), json!({"a": 1, "added": 5})), None);
    }
}
