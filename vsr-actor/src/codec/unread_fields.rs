//! Finds the stored fields that a type never reads. Unlike a comparison of values, this cannot
//! mistake an equal default for an alias.

use super::{
    changed_structs::{ChangedStruct, changed_structs},
    changed_values::{Rewrite, TRIALS_MAX, with_nonsense_at},
    field_paths::{Field, Path, shown_path},
    message_pack::{are_permutations, is_empty, parse},
    removals::is_removed,
    with_stack_for,
};
use rmpv::ValueRef;
use std::collections::{BTreeMap, HashMap};

/// The most shapes of structs in which fields with one name are tried.
const SHAPES_MAX: usize = 8;

/// A stored value, and what a type makes of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rewritten<'a> {
    /// The bytes as they were stored.
    pub(crate) stored: &'a [u8],
    /// The result of `rewrite` for them.
    pub(crate) rewritten: &'a [u8],
    /// Decodes a value as the type, and encodes it again.
    pub(crate) rewrite: Rewrite,
}

impl<'v> Rewritten<'v> {
    /// Returns the path of an unread field, unless it is nil or within one of the `removed`.
    pub(crate) fn unread_field(self, removed: &[&str]) -> Option<String> {
        self.find_unread(&|path, value| *value != ValueRef::Nil && !is_removed(removed, path))
    }

    /// Whether an unread field has a value other than nil, zero or an empty one.
    pub(crate) fn has_unread_value(self) -> bool {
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
        let mut verdicts = Verdicts::default();
        changed_structs(self.stored, before, after, &mut |path, field, shape| {
            verdicts.get_or_try(path, shape, || self.ignores(field))
        })
    }

    /// Whether the type makes the same of the value with nonsense in this field.
    fn ignores(self, field: &Field<'_, '_>) -> bool {
        let spoilt = with_nonsense_at(self.stored, field.name.end);
        let again = spoilt.and_then(|spoilt| (self.rewrite)(&spoilt));
        again.is_some_and(|again| are_permutations(&again, self.rewritten))
    }
}

/// Limits the trials for one value, without letting the many entries of a map or the shapes in a list use up those of
/// other fields.
#[derive(Default)]
struct Verdicts<'v> {
    by_path: HashMap<(Path<'v>, u64), bool>,
    /// By the name of a field, and the shape of its struct.
    by_name: HashMap<&'v [u8], BTreeMap<u64, bool>>,
}

impl<'v> Verdicts<'v> {
    /// Returns whether a field is unread. Past the limits, it has the verdict of the most similar one that was tried.
    fn get_or_try(&mut self, path: &Path<'v>, shape: u64, trial: impl FnOnce() -> bool) -> bool {
        let place = (path.clone(), shape);
        if let Some(verdict) = self.by_path.get(&place) {
            return *verdict;
        }

        let name = path.last().copied().unwrap_or_default();
        if self.by_name.len() >= TRIALS_MAX && !self.by_name.contains_key(name) {
            return false;
        }

        let by_shape = self.by_name.entry(name).or_default();
        match by_shape.get(&shape) {
            Some(verdict) if self.by_path.len() >= TRIALS_MAX => return *verdict,
            None if by_shape.len() >= SHAPES_MAX => {
                return by_shape.values().any(|verdict| *verdict);
            }
            _ => {}
        }

        let verdict = trial();
        by_shape.insert(shape, verdict);
        self.by_path.insert(place, verdict);
        verdict
    }
}
