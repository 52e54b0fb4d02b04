//! Recognises a value by its content, because a set or a map has another order each time that it is encoded.

use super::message_pack::{encoded, field_names, text_of};
use crate::util::mix;
use rmpv::ValueRef;
use std::collections::{HashMap, HashSet, VecDeque};

/// Returns the stored element that each known one was decoded from, judged by the fields that both lists have.
pub(super) fn originals_by_content<'v, 'a>(
    stored: &'v [ValueRef<'a>],
    known: &[ValueRef<'a>],
) -> Option<Vec<&'v ValueRef<'a>>> {
    let [stored_names, known_names] = [stored, known].map(|elements| {
        let mut names = HashSet::new();
        elements.iter().for_each(|element| field_names(element, &mut names));
        names
    });
    let left_out = &stored_names ^ &known_names;

    let mut left: HashMap<_, VecDeque<_>> = HashMap::new();
    for element in stored {
        left.entry(content_without(element, &left_out)).or_default().push_back(element);
    }
    known
        .iter()
        .map(|element| left.get_mut(&content_without(element, &left_out))?.pop_front())
        .collect()
}

/// Returns a hash that ignores the order of fields and elements.
pub(super) fn content(value: &ValueRef<'_>) -> u64 {
    content_without(value, &HashSet::new())
}

fn content_without(value: &ValueRef<'_>, left_out: &HashSet<&str>) -> u64 {
    let content = |part| content_without(part, left_out);
    match value {
        ValueRef::Array(elements) => mix(elements.iter().map(content).fold(1, u64::wrapping_add)),
        ValueRef::Map(fields) => {
            let counted = fields
                .iter()
                .filter(|(name, _)| text_of(name).is_none_or(|name| !left_out.contains(name)));
            let hashes = counted.map(|(name, value)| mix(mix(content(name)) ^ content(value)));
            mix(hashes.fold(2, u64::wrapping_add))
        }
        leaf => vsr_core::checksum(&encoded(leaf)),
    }
}
