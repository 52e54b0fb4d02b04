//! Finds the stored fields that a type never reads. Unlike a comparison of values, this cannot
//! mistake an equal default for an alias.

use super::{
    changed_structs::{ChangedStruct, changed_structs},
    field_paths::{Field, Path, shown_path},
    lost_fields::{Rewrite, TRIALS_MAX, are_permutations, parse, with_nonsense_at},
    nesting::with_stack_for,
    removals::is_removed,
};
use rmpv::ValueRef;
use std::collections::HashMap;

/// A stored value, and what a type makes of it.
#[derive(Clone, Copy, Debug)]
pub struct Rewritten<'a> {
    /// The bytes as they were stored.
    pub stored: &'a [u8],
    /// The result of `rewrite` for them.
    pub rewritten: &'a [u8],
    /// Decodes a value as the type, and encodes it again.
    pub rewrite: Rewrite,
}

impl<'v> Rewritten<'v> {
    /// Returns the path of an unread field, unless it is nil or within one of the `removed`.
    pub fn unread_field(self, removed: &[&str]) -> Option<String> {
        with_stack_for(self.stored.len().max(self.rewritten.len()), || {
            let before = parse(self.stored)?;
            let after = parse(self.rewritten)?;
            let structs = self.changed_structs(&before, &after);

            let mut unread = structs.iter().flat_map(|changed| &changed.unread);
            let (path, _) = unread.find(|(path, field)| {
                *field.value != ValueRef::Nil && !is_removed(removed, path)
            })?;
            Some(shown_path(path))
        })
    }

    pub(super) fn changed_structs(
        self,
        before: &'v ValueRef<'v>,
        after: &'v ValueRef<'v>,
    ) -> Vec<ChangedStruct<'v>> {
        let mut by_path = HashMap::new();
        let mut by_name = HashMap::new();

        // The trials are limited. Each entry of a map has its own path, so a new name has a limit of its own.
        let mut is_unread = |path: &Path<'v>, field: &Field<'v, 'v>| {
            let name = &self.stored[field.name.clone()];
            let of_namesake = by_name.get(name).copied();
            let trials = if of_namesake.is_some() { by_path.len() } else { by_name.len() };
            match by_path.get(path) {
                Some(verdict) => *verdict,
                None if trials >= TRIALS_MAX => of_namesake.unwrap_or(false),
                None => {
                    let verdict = self.ignores(field);
                    by_path.insert(path.clone(), verdict);
                    by_name.insert(name, verdict);
                    verdict
                }
            }
        };
        changed_structs(self.stored, before, after, &mut is_unread)
    }

    /// Whether the type makes the same of the value with nonsense in this field.
    fn ignores(self, field: &Field<'_, '_>) -> bool {
        let spoilt = with_nonsense_at(self.stored, field.name.end);
        let again = spoilt.and_then(|spoilt| (self.rewrite)(&spoilt));
        again.is_some_and(|again| are_permutations(&again, self.rewritten))
    }
}
