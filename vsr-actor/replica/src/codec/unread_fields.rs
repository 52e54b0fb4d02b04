//! Finds a stored field that a type does not read, by giving it another value. Comparing values would miss a zero, and
//! mistake an equal default for an alias.

use super::{
    defaults::is_empty_default,
    field_paths::{Field, Path, fields_of, parent, shown_path},
    lost_fields::{Rewrite, TRIALS_MAX, are_permutations, is_empty, parse, with_nonsense_at},
    nesting::with_stack_for,
    removals::{declares, is_removed},
};
use rmpv::ValueRef;
use std::collections::BTreeMap;

/// Returns the path of such a field, unless it is nil or within one of the `removed`. `rewritten` is what the type makes of `stored`.
pub fn unread_field(
    removed: &[&str],
    stored: &[u8],
    rewritten: &[u8],
    rewrite: Rewrite,
) -> Option<String> {
    with_stack_for(stored.len().max(rewritten.len()), || {
        let before = parse(stored)?;
        let after = parse(rewritten)?;
        let stored_fields = fields_of(&before, stored, &|_| true);
        let known_fields = fields_of(&after, rewritten, &|_| true);

        let suspects = stored_fields.iter().filter_map(|(path, fields)| {
            let is_kept = known_fields.get(path).is_some_and(|known| known.iter().any(has_value));
            let field = fields.iter().find(|field| has_value(field))?;
            (!is_kept && !is_removed(removed, path)).then_some((path, field))
        });
        first_unread(suspects.collect(), stored, rewritten, rewrite)
    })
}

/// Like [`unread_field`], but only in a struct for which the type has filled in a missing field. That may be the new name of
/// the unread one, and then has a default in place of its value.
pub fn renamed_field(
    removed: &[&str],
    stored: &[u8],
    rewritten: &[u8],
    rewrite: Rewrite,
) -> Option<String> {
    with_stack_for(stored.len().max(rewritten.len()), || {
        let before = parse(stored)?;
        let after = parse(rewritten)?;
        let stored_fields = fields_of(&before, stored, &|_| true);
        let known_fields = fields_of(&after, rewritten, &|_| true);

        let mut filled_in: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (path, fields) in
            known_fields.iter().filter(|(path, _)| !stored_fields.contains_key(*path))
        {
            filled_in.entry(parent(path)).or_default().push(fields[0].value);
        }

        let unknown = stored_fields.keys().filter(|path| !known_fields.contains_key(*path));
        let suspects = undeclared(removed, unknown.collect()).into_iter().filter_map(|path| {
            let defaults = filled_in.get(parent(path))?;
            let is_replaced = |field: &&Field<'_, '_>| {
                has_value(field)
                    && !is_empty_default(field, stored)
                    && defaults.iter().any(|default| differs(field.value, default))
            };
            Some((path, stored_fields[path].iter().find(is_replaced)?))
        });
        first_unread(suspects.collect(), stored, rewritten, rewrite)
    })
}

/// A declaration stands for the outermost fields that it matches, so that `note` does not hide a renamed `lines.note`.
fn undeclared<'p, 'b>(removed: &[&str], mut unknown: Vec<&'p Path<'b>>) -> Vec<&'p Path<'b>> {
    let depth_of = |declaration: &&str| {
        unknown.iter().filter(|path| declares(declaration, path)).map(|path| path.len()).min()
    };
    let depths: Vec<_> = removed.iter().map(depth_of).collect();

    for (declaration, depth) in removed.iter().zip(depths) {
        unknown.retain(|path| Some(path.len()) != depth || !declares(declaration, path));
    }
    unknown
}

fn has_value(field: &Field<'_, '_>) -> bool {
    *field.value != ValueRef::Nil
}

/// Empty values count as equal, apart from nil, because `Some(0)` is not `None`.
fn differs(value: &ValueRef<'_>, default: &ValueRef<'_>) -> bool {
    let are_empty = is_empty(value) && is_empty(default) && *default != ValueRef::Nil;
    value != default && !are_empty
}

fn first_unread(
    mut suspects: Vec<(&Path<'_>, &Field<'_, '_>)>,
    stored: &[u8],
    rewritten: &[u8],
    rewrite: Rewrite,
) -> Option<String> {
    // The many keys of a map under an alias must not use up the trials.
    suspects.sort_by_key(|(path, _)| path.len());

    let unread = suspects.into_iter().take(TRIALS_MAX).find(|(_, field)| {
        let again = with_nonsense_at(stored, field.name.end).and_then(|spoilt| rewrite(&spoilt));
        again.is_some_and(|again| are_permutations(&again, rewritten))
    });
    unread.map(|(path, _)| shown_path(path))
}
