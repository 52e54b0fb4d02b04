//! Finds the values that a type changes or drops when it decodes MessagePack that another type has written.
//!
//! It compares the stored bytes with what the type writes after reading them, so it needs no knowledge of the type.

use super::{
    Ignored, lost_field_where,
    message_pack::{
        ELEMENT, Leaf, are_permutations, encoded, field_names, is_empty, leaves, parse, paths,
        shown, take_value, text_of, visit_fields,
    },
    removals::is_removed,
    with_stack_for,
};
use rmpv::ValueRef;
use std::collections::{HashMap, HashSet};

/// Decodes a value as some type, and encodes it again.
pub(crate) type Rewrite = fn(&[u8]) -> Option<Vec<u8>>;

/// The most names of one value that are changed on trial. Each trial decodes the whole value.
pub(super) const TRIALS_MAX: usize = 32;

/// `[[nil], true, ""]`, which a type either refuses or writes back.
const NONSENSE: [u8; 5] = [0x93, 0x91, 0xc0, 0xc3, 0xa0];

/// Like [`lost_field`](super::lost_field), apart from the fields with these names and all within them.
pub(crate) fn lost_field_except(
    names: &[&str],
    stored: &[u8],
    rewritten: &[u8],
    ignored: Ignored,
) -> Option<String> {
    lost_field_where(stored, rewritten, ignored, &|path| !is_within(names, path))
}

fn is_within(removed: &[&str], path: &str) -> bool {
    let names = path.split('.').map(|name| name.trim_end_matches("[]").as_bytes());
    is_removed(removed, &Vec::from_iter(names))
}

/// Returns the path of a number in `stored` that `rewritten` has rounded, or of a list that has lost elements, unless it
/// is within one of the `removed`.
pub(crate) fn narrowed_field(removed: &[&str], stored: &[u8], rewritten: &[u8]) -> Option<String> {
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

/// Splits an encoded struct or map into its encoded keys and values.
pub(crate) fn map_entries(bytes: &[u8]) -> Option<Vec<(&[u8], &[u8])>> {
    // The three forms of a map differ in the size of their length.
    let mut rest = match bytes {
        [0x80..=0x8f, rest @ ..] | [0xde, _, _, rest @ ..] | [0xdf, _, _, _, _, rest @ ..] => rest,
        _ => return None,
    };
    let mut next_value = || take_value(&mut rest);
    Some(with_stack_for(bytes.len(), || {
        std::iter::from_fn(|| next_value().zip(next_value())).collect()
    }))
}

/// Returns the path of a value in `stored` that `rewritten` has replaced with another.
pub(crate) fn changed_field(stored: &[u8], rewritten: &[u8]) -> Option<String> {
    changed_leaves(stored, rewritten).first().map(|(path, _)| shown(path))
}

/// Returns the path of a variant in `stored` that the type reads as its `#[serde(other)]`. Unlike for an alias or a text
/// that the type corrects, any other name leads to the same value.
pub(crate) fn lost_variant(stored: &[u8], rewritten: &[u8], rewrite: Rewrite) -> Option<String> {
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
pub(crate) fn unknown_field(stored: &[u8], rewritten: &[u8]) -> Option<String> {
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
    take_value(&mut after)?;
    Some([before, &NONSENSE, after].concat())
}
