//! Lists the fields of an encoded value by their paths.

use super::message_pack::{parse, shown, text_of};
use rmpv::ValueRef;
use std::{
    collections::{BTreeMap, HashSet},
    ops::Range,
};

/// The names that lead to a field. All elements of a collection have the same path.
pub(super) type Path<'b> = Vec<&'b [u8]>;

pub(super) fn parent<'p, 'b>(path: &'p [&'b [u8]]) -> &'p [&'b [u8]] {
    &path[..path.len() - 1]
}

pub(super) struct Field<'v, 'b> {
    pub(super) name: Range<usize>,
    pub(super) value: &'v ValueRef<'b>,
}

pub(super) fn paths_of(bytes: &[u8]) -> HashSet<Path<'_>> {
    let paths = parse(bytes).map(|value| fields_of(&value, bytes, &|_| true).into_keys().collect());
    paths.unwrap_or_default()
}

/// `value` must be parsed from `bytes`.
pub(super) fn fields_of<'v, 'b>(
    value: &'v ValueRef<'b>,
    bytes: &'b [u8],
    is_name: &dyn Fn(&str) -> bool,
) -> BTreeMap<Path<'b>, Vec<Field<'v, 'b>>> {
    let mut found: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let mut open = vec![(Path::new(), value)];
    while let Some((path, value)) = open.pop() {
        let entries = match value {
            ValueRef::Map(entries) => entries,
            ValueRef::Array(elements) => {
                let nested = elements
                    .iter()
                    .filter(|element| matches!(element, ValueRef::Map(_) | ValueRef::Array(_)));
                open.extend(nested.map(|element| (path.clone(), element)));
                continue;
            }
            _ => continue,
        };

        for (key, value) in entries {
            let mut path = path.clone();
            if let Some(name) = place_of(key, bytes).filter(|_| text_of(key).is_some_and(is_name)) {
                path.push(&bytes[name.clone()]);
                found.entry(path.clone()).or_default().push(Field { name, value });
            }
            open.push((path, value));
        }
    }
    found
}

/// Returns where the text of a key is, if that can have a mark.
pub(super) fn place_of(key: &ValueRef<'_>, bytes: &[u8]) -> Option<Range<usize>> {
    let name = text_of(key).filter(|name| (1..=u8::MAX.into()).contains(&name.len()))?;
    let start = name.as_ptr().addr() - bytes.as_ptr().addr();
    Some(start..start + name.len())
}

pub(super) fn shown_path(path: &[&[u8]]) -> String {
    shown(&String::from_utf8_lossy(&path.join(&b'.')))
}
