//! Finds a stored field that a type does not read, by giving it another value. Comparing values would miss a zero, and
//! mistake an equal default for an alias.

use super::{
    lost_fields::{Rewrite, TRIALS_MAX, are_permutations, parse, shown, text_of, with_nonsense_at},
    nesting::with_stack_for,
};
use rmpv::ValueRef;
use std::collections::BTreeMap;

/// Returns the path of such a field, unless it is nil or within one of the `exempt`. `rewritten` is what the type makes of `stored`.
pub fn unread_field(
    exempt: &[&str],
    stored: &[u8],
    rewritten: &[u8],
    rewrite: Rewrite,
) -> Option<String> {
    with_stack_for(stored.len().max(rewritten.len()), || {
        let kept = value_starts(rewritten, exempt);
        let mut missing = Vec::from_iter(value_starts(stored, exempt));
        missing.retain(|(path, _)| !kept.contains_key(path));
        // The many keys of a map under an alias must not use up the trials.
        missing.sort_by_key(|(path, _)| path.matches('.').count());

        let is_unread = |(_, start): &&(String, usize)| {
            let again = with_nonsense_at(stored, *start).and_then(|spoilt| rewrite(&spoilt));
            again.is_some_and(|again| are_permutations(&again, rewritten))
        };
        missing.iter().take(TRIALS_MAX).find(is_unread).map(|(path, _)| shown(path))
    })
}

/// Returns the offset of one value for each path.
fn value_starts(bytes: &[u8], exempt: &[&str]) -> BTreeMap<String, usize> {
    let mut starts = BTreeMap::new();
    let mut open = Vec::from_iter(parse(bytes).map(|value| (String::new(), value)));
    while let Some((path, value)) = open.pop() {
        let fields = match value {
            ValueRef::Map(fields) => fields,
            ValueRef::Array(elements) => {
                open.extend(elements.into_iter().map(|element| (format!("{path}[]"), element)));
                continue;
            }
            _ => continue,
        };

        for (key, value) in fields {
            match text_of(&key) {
                None => open.push((format!("{path}[]"), value)),
                Some(name) if value == ValueRef::Nil || exempt.contains(&name) => {}
                Some(name) => {
                    let path = format!("{path}.{name}");
                    starts.insert(
                        path.clone(),
                        name.as_ptr().addr() + name.len() - bytes.as_ptr().addr(),
                    );
                    open.push((path, value));
                }
            }
        }
    }
    starts
}
