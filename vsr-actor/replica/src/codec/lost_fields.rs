//! Finds the values that a type drops when it decodes MessagePack that another type has written.
//!
//! It compares the stored bytes with what the type writes after reading them, so it needs no knowledge of the
//! type. Nil, zero, `false` and empty values do not count, because a missing field usually means those. A
//! struct counts whatever it contains, because it looks like a map or a variant, whose names are data.

use super::{
    Ignored,
    message_pack::{Leaf, are_permutations, field_names, leaves, parse, paths, shown},
    nesting::with_stack_for,
};
use std::collections::HashSet;

/// Returns the path of a value in `stored` that `rewritten` lacks. A value that has only moved to a new name,
/// as with a serde `alias`, is not lost. If the type has skipped something, an equal value may be the default
/// of another field, so nothing counts as moved.
pub fn lost_field(stored: &[u8], rewritten: &[u8], ignored: Ignored) -> Option<String> {
    lost_field_where(stored, rewritten, ignored, &|_| true)
}

/// Like [`lost_field`], among the values whose path `counts`.
pub fn lost_field_where(
    stored: &[u8],
    rewritten: &[u8],
    ignored: Ignored,
    counts: &dyn Fn(&str) -> bool,
) -> Option<String> {
    if are_permutations(stored, rewritten) {
        return None;
    }
    with_stack_for(stored.len().max(rewritten.len()), || {
        let before = leaves(stored)?;
        let after = leaves(rewritten)?;
        let old_paths = paths(&before);
        let new_paths = paths(&after);

        let moved = after.iter().filter(|(path, _)| {
            ignored != Ignored::Something && !old_paths.contains(path.as_str())
        });
        let moved: HashSet<_> = moved.map(|(_, value)| value).collect();
        let is_lost = |(path, value): &&Leaf| {
            !value.is_empty() && !new_paths.contains(path.as_str()) && !moved.contains(value)
        };
        before.iter().filter(is_lost).find(|(path, _)| counts(path)).map(|(path, _)| shown(path))
    })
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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use vsr_test_support::message_pack as bytes;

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
