//! Reads MessagePack without knowing its type. The actors' comparisons of values build on this too.

use super::nesting::READ_MAX;
use rmpv::{ValueRef, decode::read_value_ref_with_max_depth, encode::write_value_ref};
use std::{collections::HashSet, fmt::Write};

/// The leaf that a list has for each of its elements.
pub const ELEMENT: [u8; 1] = [0x90];

/// A value without parts: its path, in which all elements of a list are `[]`, and its encoding.
pub type Leaf = (String, Vec<u8>);

/// Parses the value at the start of `bytes`.
pub fn parse(mut bytes: &[u8]) -> Option<ValueRef<'_>> {
    read_value_ref_with_max_depth(&mut bytes, READ_MAX as usize).ok()
}

/// Returns the encoding of the value at the start of `rest`, and moves past it.
pub fn take_value<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let start = *rest;
    read_value_ref_with_max_depth(rest, READ_MAX as usize).ok()?;
    Some(&start[..start.len() - rest.len()])
}

/// Encodes a parsed value again.
pub fn encoded(value: &ValueRef<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_value_ref(&mut bytes, value).expect("a vector takes all bytes");
    bytes
}

/// Returns the text of a string, or `None` for any other value.
pub fn text_of<'a>(value: &'a ValueRef<'_>) -> Option<&'a str> {
    if let ValueRef::String(text) = value { text.as_str() } else { None }
}

/// Adds the names of all fields in a value, at any depth.
pub fn field_names<'a>(value: &'a ValueRef<'_>, found: &mut HashSet<&'a str>) {
    visit_fields(value, &mut |name, _| found.extend(text_of(name)));
}

/// Calls `visit` with the key and the value of each entry of a map, at any depth.
pub fn visit_fields<'a, 'b>(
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

/// Returns whether a value is nil, zero, `false` or empty, which is what a missing field usually means.
pub fn is_empty(value: &ValueRef<'_>) -> bool {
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

/// Lists the parts of a value that are not empty, and its lists and maps.
pub fn leaves(bytes: &[u8]) -> Option<Vec<Leaf>> {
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

/// Returns the distinct paths of these leaves.
pub fn paths(leaves: &[Leaf]) -> HashSet<&str> {
    leaves.iter().map(|(path, _)| path.as_str()).collect()
}

/// Shortens a path for an error message. It can contain the keys of maps, which may be long.
pub fn shown(path: &str) -> String {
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
