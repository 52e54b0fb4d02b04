//! Tells an older binary which empty fields of a message it may not ignore.
//!
//! A field that is nil, zero, `false` or empty usually means the same as a missing one, but `Some(0)` does not. Only a binary
//! that has the field can tell. It marks the field by writing the length of its name in two bytes, which every decoder
//! of MessagePack reads as usual.

use super::{
    lost_fields::{Rewrite, TRIALS_MAX, are_permutations, is_empty, parse, shown, text_of},
    nesting::with_stack_for,
};
use rmpv::ValueRef;
use std::{collections::BTreeMap, ops::Range};

/// Starts a string whose length has two bytes.
const STR_16: u8 = 0xda;

const NIL: u8 = 0xc0;

/// A shorter string has its length in its first byte.
const STR_8_MIN: usize = 32;

/// Marks the empty fields that differ from their defaults.
pub(crate) fn mark_zeros(bytes: &mut Vec<u8>, rewrite: Rewrite) {
    let fields = empty_fields(bytes);
    let Some(whole) = (!fields.is_empty()).then(|| rewrite(bytes)).flatten() else { return };
    let matters = |names: &Vec<Range<usize>>| {
        let mut without = bytes.clone();
        names.iter().for_each(|name| without[name.clone()].fill(b'?'));
        rewrite(&without).is_some_and(|rewritten| !are_permutations(&rewritten, &whole))
    };

    // The keys of a map count as fields here, and lie deeper. What is not tried is assumed to matter.
    let mut fields = Vec::from_iter(fields);
    fields.sort_by_key(|(path, _)| path.matches('.').count());
    let mut fields = fields.into_iter().map(|(_, names)| names);
    let mut names: Vec<_> = fields.by_ref().take(TRIALS_MAX).filter(matters).flatten().collect();
    names.extend(fields.flatten().filter(|name| bytes[name.end] != NIL));
    names.sort_unstable_by_key(|name| name.start);

    let mut marked = Vec::new();
    let mut copied = 0;
    for name in names {
        let header_bytes = if name.len() < STR_8_MIN { 1 } else { 2 };
        marked.extend(&bytes[copied..name.start - header_bytes]);
        marked.extend(mark_of(&name));
        copied = name.start;
    }
    bytes.splice(..copied, marked);
}

/// Returns the path of a marked field in `stored` that `rewritten` lacks.
pub(crate) fn lost_zero(stored: &[u8], rewritten: &[u8]) -> Option<String> {
    if !stored.contains(&STR_16) {
        return None;
    }
    let kept = empty_fields(rewritten);
    let is_marked = |name: &Range<usize>| stored[..name.start].ends_with(&mark_of(name));
    let mut fields = empty_fields(stored).into_iter();
    fields
        .find(|(path, names)| names.iter().any(is_marked) && !kept.contains_key(path))
        .map(|(path, _)| shown(&path))
}

fn mark_of(name: &Range<usize>) -> [u8; 3] {
    [STR_16, 0, name.len() as u8]
}

/// The places of the names of fields, by their path.
type Places = BTreeMap<String, Vec<Range<usize>>>;

fn empty_fields(bytes: &[u8]) -> Places {
    fn visit(value: &ValueRef<'_>, path: &str, bytes: &[u8], found: &mut Places) {
        let fields = match value {
            ValueRef::Array(elements) => {
                return elements.iter().for_each(|element| visit(element, path, bytes, found));
            }
            ValueRef::Map(fields) => fields,
            _ => return,
        };
        for (key, value) in fields {
            let name = text_of(key).unwrap_or_default();
            let path = format!("{path}.{name}");
            visit(value, &path, bytes, found);
            if (1..=u8::MAX.into()).contains(&name.len()) && is_empty(value) {
                let start = name.as_ptr().addr() - bytes.as_ptr().addr();
                found.entry(path).or_default().push(start..start + name.len());
            }
        }
    }

    let mut found = Places::new();
    with_stack_for(bytes.len(), || parse(bytes).map(|value| visit(&value, "", bytes, &mut found)));
    found
}
