//! Finds the stored fields that a type never reads. Unlike a comparison of values, this cannot
//! mistake an equal default for an alias.

use super::{
    changed_structs::{ChangedStruct, changed_structs},
    field_paths::{Field, Path, shown_path},
    lost_fields::{Rewrite, TRIALS_MAX, are_permutations, is_empty, parse, with_nonsense_at},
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
        self.find_unread(&|path, value| *value != ValueRef::Nil && !is_removed(removed, path))
    }

    /// Whether an unread field has a value other than nil, zero or an empty one.
    pub fn has_unread_value(self) -> bool {
        self.find_unread(&|_, value| !is_empty(value)).is_some()
    }

    fn find_unread(self, counts: &dyn Fn(&Path<'_>, &ValueRef<'_>) -> bool) -> Option<String> {
        with_stack_for(self.stored.len().max(self.rewritten.len()), || {
            let before = parse(self.stored)?;
            let after = parse(self.rewritten)?;
            let structs = self.changed_structs(&before, &after);

            let mut unread = structs.iter().flat_map(|changed| &changed.unread);
            let (path, _) = unread.find(|(path, field)| counts(path, field.value))?;
            Some(shown_path(path))
        })
    }

    pub(super) fn changed_structs(
        self,
        before: &'v ValueRef<'v>,
        after: &'v ValueRef<'v>,
    ) -> Vec<ChangedStruct<'v>> {
        let mut by_path = HashMap::new();
        let mut by_kind = HashMap::new();

        // The trials are limited. Each entry of a map has its own path, so a new kind of field has a limit of its own.
        let mut is_unread = |path: &Path<'v>, field: &Field<'v, 'v>, shape: u64| {
            let kind = (&self.stored[field.name.clone()], shape);
            if let Some(verdict) = by_path.get(&(path.clone(), shape)) {
                return *verdict;
            }

            let of_kind = by_kind.get(&kind).copied();
            let trials = if of_kind.is_some() { by_path.len() } else { by_kind.len() };
            if trials >= TRIALS_MAX {
                return of_kind.unwrap_or(false);
            }

            let verdict = self.ignores(field);
            by_path.insert((path.clone(), shape), verdict);
            by_kind.insert(kind, verdict);
            verdict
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
