//! Keeps the fields that a type does not know, when a value is decoded, changed and encoded again.
//!
//! It merges three values: the `stored` one, what the type has `known` of it, and what that was `changed` to.

mod moves;

use super::{
    contents::{content, originals_by_content},
    message_pack::{encoded, is_empty, parse},
    with_stack_for,
};
use rmpv::ValueRef;
use std::{
    cell::RefCell,
    collections::{HashMap, HashSet, VecDeque},
};

type Fields<'a> = [(ValueRef<'a>, ValueRef<'a>)];

#[derive(Clone, Copy)]
struct Rules<'r> {
    is_newer: bool,
    keeps_nil: bool,
    /// The addresses of the stored structs whose place is found.
    placed: &'r RefCell<HashSet<usize>>,
}

impl Rules<'_> {
    fn keep(self, value: &ValueRef<'_>) -> bool {
        self.keeps_nil || *value != ValueRef::Nil
    }
}

/// Returns `changed` with the fields of `stored` that `known` lacks, or `None` if their place is not clear.
///
/// If the stored value `is_newer`, an unknown field may be the new name of one that it lacks. The result never has both,
/// because a type with an alias could not decode that.
pub(crate) fn with_unknown_fields(
    changed: &[u8],
    stored: &[u8],
    known: &[u8],
    is_newer: bool,
    is_valid: &dyn Fn(&[u8]) -> bool,
) -> Option<Vec<u8>> {
    with_stack_for(changed.len().max(stored.len()).max(known.len()), || {
        // A nil nearly always means the same as a missing field, so it is dropped if it is in the way.
        [true, false].into_iter().find_map(|keeps_nil| {
            let mut merged = parse(changed)?;
            let stored = parse(stored)?;
            let known = parse(known)?;
            let rules = Rules { is_newer, keeps_nil, placed: &RefCell::default() };

            merge(&mut merged, &stored, &known, rules)?;
            moves::follow(&mut merged, &stored, &known, rules)?;
            Some(encoded(&merged)).filter(|merged| is_valid(merged))
        })
    })
}

fn merge<'a>(
    changed: &mut ValueRef<'a>,
    stored: &ValueRef<'a>,
    known: &ValueRef<'a>,
    rules: Rules<'_>,
) -> Option<()> {
    match (changed, stored, known) {
        (ValueRef::Map(changed), ValueRef::Map(stored), ValueRef::Map(known)) => {
            merge_fields(changed, stored, known, rules)?
        }
        (ValueRef::Array(changed), ValueRef::Array(elements), ValueRef::Array(known_elements))
            if content(stored) != content(known) =>
        {
            merge_elements(changed, elements, known_elements, rules)?;
        }
        (changed, ..) if changed == known => *changed = stored.clone(),
        _ => {}
    }
    Some(())
}

fn merge_fields<'a>(
    changed: &mut Vec<(ValueRef<'a>, ValueRef<'a>)>,
    stored: &Fields<'a>,
    known: &Fields<'a>,
    rules: Rules<'_>,
) -> Option<()> {
    rules.placed.borrow_mut().insert(stored.as_ptr().addr());
    let stored_values = by_name(stored);
    let known_values = by_name(known);
    let mut changed_names = HashSet::new();
    for (name, value) in changed.iter_mut() {
        let name = encoded(name);
        if let Some((stored, known)) = stored_values.get(&name).zip(known_values.get(&name)) {
            merge(value, stored, known, rules)?;
        }
        changed_names.insert(name);
    }

    let is_unknown =
        |name: Vec<u8>| !known_values.contains_key(&name) && !changed_names.contains(&name);
    let unknown: Vec<_> = stored
        .iter()
        .filter(|(name, value)| rules.keep(value) && is_unknown(encoded(name)))
        .collect();
    if rules.is_newer && !unknown.is_empty() {
        for default in known.iter().filter(|(name, _)| !stored_values.contains_key(&encoded(name)))
        {
            changed.remove(changed.iter().position(|field| field == default)?);
        }
    }
    changed.extend(unknown.into_iter().cloned());
    Some(())
}

/// An element is recognised by its content if that is unchanged, and otherwise by its order among the changed ones.
fn merge_elements<'a>(
    changed: &mut [ValueRef<'a>],
    stored: &[ValueRef<'a>],
    known: &[ValueRef<'a>],
    rules: Rules<'_>,
) -> Option<()> {
    let originals = originals(stored, known)?;
    let mut places: HashMap<_, VecDeque<_>> = HashMap::new();
    let mut moved = Vec::new();
    for (place, element) in known.iter().enumerate() {
        match changed.get_mut(place) {
            Some(same) if same == element => merge(same, originals[place], element, rules)?,
            other => {
                moved.extend(other.map(|_| place));
                places.entry(content(element)).or_default().push_back(place);
            }
        }
    }

    let mut edited = Vec::new();
    for place in moved.into_iter().chain(known.len()..changed.len()) {
        match places.get_mut(&content(&changed[place])).and_then(VecDeque::pop_front) {
            Some(from) => merge(&mut changed[place], originals[from], &known[from], rules)?,
            None => edited.push(place),
        }
    }

    let mut gone: Vec<_> = places.into_values().flatten().collect();
    gone.sort_unstable();
    let any_has = |counts: &dyn Fn(&ValueRef<'_>) -> bool| {
        gone.iter().any(|from| has_unknown(originals[*from], &known[*from], counts))
    };
    // Of two elements that differ only in unknown fields, nothing tells which one has stayed.
    let gone_originals: HashMap<_, _> =
        gone.iter().map(|from| (content(&known[*from]), *from)).collect();
    let is_mistakable = |place: usize| {
        gone_originals.get(&content(&known[place])).is_some_and(|from| {
            let has_value =
                |at: usize| has_unknown(originals[at], &known[at], &|value| rules.keep(value));
            content(originals[*from]) != content(originals[place])
                && (has_value(*from) || has_value(place))
        })
    };
    let stayed: HashSet<_> = (0..known.len())
        .filter(|place| gone.binary_search(place).is_err())
        .map(|place| content(&known[place]))
        .collect();
    if (0..known.len())
        .any(|place| stayed.contains(&content(&known[place])) && is_mistakable(place))
    {
        return None;
    }

    if edited.is_empty() || !any_has(&|value| rules.keep(value)) {
        return Some(());
    }
    // An edited element looks like a new one in the place of a removed one, which must not inherit a value.
    if edited.len() != gone.len() || any_has(&|value| !is_empty(value)) {
        return None;
    }
    edited.into_iter().zip(gone).try_for_each(|(place, from)| {
        merge(&mut changed[place], originals[from], &known[from], rules)
    })
}

/// Returns the stored element that each known one was decoded from. A set has them in another order.
fn originals<'v, 'a>(
    stored: &'v [ValueRef<'a>],
    known: &[ValueRef<'a>],
) -> Option<Vec<&'v ValueRef<'a>>> {
    if stored.len() != known.len() {
        return None;
    }
    if stored.iter().zip(known).all(|(stored, known)| agree(stored, known)) {
        return Some(stored.iter().collect());
    }
    originals_by_content(stored, known)
}

/// Whether two values are equal in all fields that both have.
fn agree(stored: &ValueRef<'_>, known: &ValueRef<'_>) -> bool {
    match (stored, known) {
        (ValueRef::Map(stored), ValueRef::Map(known)) => {
            let known = by_name(known);
            stored.iter().all(|(name, value)| {
                known.get(&encoded(name)).is_none_or(|known| agree(value, known))
            })
        }
        (ValueRef::Array(stored), ValueRef::Array(known)) => originals(stored, known).is_some(),
        _ => stored == known,
    }
}

fn has_unknown(
    stored: &ValueRef<'_>,
    known: &ValueRef<'_>,
    counts: &dyn Fn(&ValueRef<'_>) -> bool,
) -> bool {
    match (stored, known) {
        (ValueRef::Map(stored), ValueRef::Map(known)) => {
            let known = by_name(known);
            stored.iter().any(|(name, value)| match known.get(&encoded(name)) {
                Some(known) => has_unknown(value, known, counts),
                None => counts(value),
            })
        }
        (ValueRef::Array(stored), ValueRef::Array(known)) => {
            stored.iter().zip(known).any(|(stored, known)| has_unknown(stored, known, counts))
        }
        _ => false,
    }
}

fn by_name<'v, 'a>(fields: &'v Fields<'a>) -> HashMap<Vec<u8>, &'v ValueRef<'a>> {
    fields.iter().map(|(name, value)| (encoded(name), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use vsr_test_support::message_pack as bytes;

    #[track_caller]
    fn check(stored: &Value, known: &Value, changed: Value, expected: Option<Value>) {
        let carried =
            with_unknown_fields(&bytes(&changed), &bytes(stored), &bytes(known), true, &|_| true);
        assert_eq!(carried, expected.as_ref().map(bytes));
    }

    #[test]
    fn unknown_fields_stay_with_their_struct() {
        let stored = json!({"a": {"b": 1, "c": 0}, "d": "x"});
        let known = json!({"a": {"b": 1}});

        check(
            &stored,
            &known,
            json!({"a": {"b": 2}}),
            Some(json!({"a": {"b": 2, "c": 0}, "d": "x"})),
        );
        check(&stored, &known, json!({"a": null}), Some(json!({"a": null, "d": "x"})));
    }

    #[test]
    fn a_field_that_may_be_renamed_is_never_written_under_both_names() {
        let stored = json!({"holder": ""});
        let known = json!({"owner": null});

        check(&stored, &known, known.clone(), Some(stored.clone()));
        check(&stored, &known, json!({"owner": "Ada"}), None);
    }

    #[test]
    fn unknown_fields_follow_a_struct_to_another_field_unless_it_is_also_edited() {
        let stored = json!({"cart": [{"id": 1, "note": "x"}], "paid": []});
        let known = json!({"cart": [{"id": 1}], "paid": []});

        let moved = json!({"cart": [], "paid": [{"id": 1, "note": "x"}]});
        check(&stored, &known, json!({"cart": [], "paid": [{"id": 1}]}), Some(moved));
        check(&stored, &known, json!({"cart": [], "paid": [{"id": 2}]}), None);
    }

    #[test]
    fn one_of_two_elements_that_look_equal_cannot_be_removed() {
        let stored = json!([{"id": 1, "note": "x"}, {"id": 1, "note": "y"}]);
        let known = json!([{"id": 1}, {"id": 1}]);

        check(&stored, &known, json!([{"id": 1}]), None);
        check(&stored, &known, json!([]), Some(json!([])));
    }

    #[test]
    fn unknown_fields_follow_the_elements_of_a_list() {
        let stored = json!([{"id": 1, "note": "x"}, {"id": 2, "note": ""}]);
        let known = json!([{"id": 2}, {"id": 1}]);

        check(&stored, &known, json!([{"id": 1}]), Some(json!([{"id": 1, "note": "x"}])));
        let edited = json!([{"id": 3, "note": ""}, {"id": 1, "note": "x"}]);
        check(&stored, &known, json!([{"id": 3}, {"id": 1}]), Some(edited));
        check(&stored, &known, json!([{"id": 2}, {"id": 3}]), None);
    }
}
