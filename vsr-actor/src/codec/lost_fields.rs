//! Finds the values that a type drops when it decodes MessagePack that another type has written.
//!
//! It compares the stored bytes with what the type writes after reading them, so it needs no knowledge of the
//! type. Nil, zero, `false` and empty values do not count, because a missing field usually means those. A
//! struct counts whatever it contains, because it looks like a map or a variant, whose names are data.

use super::{
    Ignored,
    nesting::{READ_MAX, on_large_stack},
};
use rmpv::{ValueRef, decode::read_value_ref_with_max_depth, encode::write_value_ref};
use std::{collections::HashSet, fmt::Write};

/// A value without parts: its path, in which all elements of a list are `[]`, and its encoding.
type Leaf = (String, Vec<u8>);

/// Returns the path of a value in `stored` that `rewritten` lacks. A value that has only moved to a new name,
/// as with a serde `alias`, is not lost. If the type has skipped something, an equal value may be the default
/// of another field, so nothing counts as moved.
pub(crate) fn lost_field(stored: &[u8], rewritten: &[u8], ignored: Ignored) -> Option<String> {
    if are_permutations(stored, rewritten) {
        return None;
    }
    on_large_stack(|| {
        let (before, after) = (leaves(stored)?, leaves(rewritten)?);
        let (old_paths, new_paths) = (paths(&before), paths(&after));
        let moved = after
            .iter()
            .filter(|(path, _)| ignored != Ignored::Something && !old_paths.contains(path.as_str()));
        let moved: HashSet<_> = moved.map(|(_, value)| value).collect();
        let is_lost = |(path, value): &&Leaf| {
            !value.is_empty() && !new_paths.contains(path.as_str()) && !moved.contains(value)
        };
        before.iter().find(is_lost).map(|(path, _)| shown(path))
    })
}

/// Returns the name of a field in `rewritten` that occurs nowhere in `stored`, even if it is empty.
pub(crate) fn missing_field(stored: &[u8], rewritten: &[u8]) -> Option<String> {
    fn names<'a>(value: &'a ValueRef<'_>, found: &mut HashSet<&'a str>) {
        match value {
            ValueRef::Array(elements) => elements.iter().for_each(|element| names(element, found)),
            ValueRef::Map(entries) => entries.iter().for_each(|(key, value)| {
                found.extend(if let ValueRef::String(name) = key { name.as_str() } else { None });
                names(value, found);
            }),
            _ => {}
        }
    }
    on_large_stack(|| {
        let (stored, rewritten) = (parse(stored)?, parse(rewritten)?);
        let (mut before, mut after) = (HashSet::new(), HashSet::new());
        names(&stored, &mut before);
        names(&rewritten, &mut after);
        after.difference(&before).min().map(|name| shown(name))
    })
}

/// Returns the struct `changed` with the fields of `stored` that `known` lacks, or `None` if one of the three
/// is no struct.
pub(crate) fn with_unknown_fields(changed: &[u8], stored: &[u8], known: &[u8]) -> Option<Vec<u8>> {
    on_large_stack(|| {
        let [Some(ValueRef::Map(mut fields)), Some(ValueRef::Map(stored)), Some(ValueRef::Map(known))] =
            [changed, stored, known].map(parse)
        else {
            return None;
        };
        let names: HashSet<_> = known.iter().chain(&fields).map(|(name, _)| encoded(name)).collect();
        fields.extend(stored.into_iter().filter(|(name, _)| !names.contains(&encoded(name))));
        Some(encoded(&ValueRef::Map(fields)))
    })
}

fn parse(mut bytes: &[u8]) -> Option<ValueRef<'_>> {
    read_value_ref_with_max_depth(&mut bytes, READ_MAX as usize).ok()
}

fn encoded(value: &ValueRef<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_value_ref(&mut bytes, value).expect("a vector takes all bytes");
    bytes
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
                if !elements.is_empty() {
                    all.push((path.clone(), vec![0x90]));
                }
                path.push_str("[]");
                elements.iter().for_each(|element| visit(element, path, all));
            }
            ValueRef::Map(entries) => {
                // An empty one has only its path, so that a struct is not lost with its last empty field.
                all.push((path.clone(), if entries.is_empty() { vec![] } else { vec![0x80] }));
                for (key, value) in entries {
                    path.truncate(length);
                    let _ = match key {
                        ValueRef::String(name) => write!(path, ".{}", name.as_str().unwrap_or_default()),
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
fn shown(path: &str) -> String {
    path.trim_start_matches('.').chars().take(200).collect()
}

/// Returns whether two encodings consist of the same bytes, in any order.
pub(super) fn are_permutations(one: &[u8], other: &[u8]) -> bool {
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
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn bytes(value: &Value) -> Vec<u8> {
        fn convert(value: &Value) -> ValueRef<'_> {
            match value {
                Value::Null => ValueRef::Nil,
                Value::Bool(value) => ValueRef::Boolean(*value),
                Value::Number(number) => number.as_u64().expect("it is whole").into(),
                Value::String(text) => text.as_str().into(),
                Value::Array(all) => ValueRef::Array(all.iter().map(convert).collect()),
                Value::Object(all) => {
                    ValueRef::Map(all.iter().map(|(name, it)| (name.as_str().into(), convert(it))).collect())
                }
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
        assert_eq!(lost(nested, json!({"items": [{"id": 2}, {"id": 1}]})).as_deref(), Some("items[].note"));

        assert_eq!(lost(json!({"a": 1, "b": null, "c": 0, "d": {}, "e": []}), json!({"a": 1})), None);
        assert_eq!(lost(json!({"a": {"b": false}}), json!({})).as_deref(), Some("a"));
        assert_eq!(lost(json!({"a": {"b": false}}), json!({"a": {}})), None);
        assert_eq!(lost(json!({"old": "x"}), json!({"newer": "x"})), None);
        assert_eq!(lost(json!({"a": 1}), json!({"a": 1, "added": 5})), None);
    }

    #[test]
    fn unknown_fields_are_carried_over() {
        let [changed, stored, known] = [json!({"a": 2}), json!({"a": 1, "b": "x"}), json!({"a": 1})];
        let carried = with_unknown_fields(&bytes(&changed), &bytes(&stored), &bytes(&known));
        assert_eq!(carried, Some(bytes(&json!({"a": 2, "b": "x"}))));
        assert_eq!(with_unknown_fields(&bytes(&json!([2])), &bytes(&stored), &bytes(&known)), None);
    }
}
