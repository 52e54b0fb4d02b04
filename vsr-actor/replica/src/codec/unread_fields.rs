//! Finds a stored field that a type does not read, by giving it another value. Comparing values would miss a zero, and
//! mistake an equal default for an alias.

use super::{
    field_paths::{Field, fields_of, shown_path},
    lost_fields::{Rewrite, TRIALS_MAX, are_permutations, parse, with_nonsense_at},
    nesting::with_stack_for,
    removals::is_removed,
};
use rmpv::ValueRef;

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

        // The many keys of a map under an alias must not use up the trials.
        let mut suspects: Vec<_> = suspects.collect();
        suspects.sort_by_key(|(path, _)| path.len());
        let mut tried = suspects.into_iter().take(TRIALS_MAX);
        let (path, _) = tried.find(|(_, field)| is_unread(field, stored, rewritten, rewrite))?;
        Some(shown_path(path))
    })
}

pub(super) fn has_value(field: &Field<'_, '_>) -> bool {
    *field.value != ValueRef::Nil
}

/// Whether the type makes the same of `stored` with nonsense in this field.
pub(super) fn is_unread(
    field: &Field<'_, '_>,
    stored: &[u8],
    rewritten: &[u8],
    rewrite: Rewrite,
) -> bool {
    let again = with_nonsense_at(stored, field.name.end).and_then(|spoilt| rewrite(&spoilt));
    again.is_some_and(|again| are_permutations(&again, rewritten))
}
