//! Decides whether a default may stand in place of a stored field that a type has not read.

use super::{
    changed_structs::{ChangedStruct, changed_structs},
    defaults::is_marked_default,
    field_paths::{Field, Path, shown_path},
    message_pack::{is_empty, parse},
    removals::{declares, is_removed},
    unread_fields::Rewritten,
    with_stack_for,
};
use rmpv::ValueRef;
use std::collections::BTreeSet;

/// How the writer of a value relates to the binary that reads it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Writer {
    /// The reader can declare what it has removed since. A default in any struct casts doubt, because a field may have moved.
    NotLater,
    /// The writer may have added a field, and removed another. Only a default in the same struct casts doubt, and only on
    /// a value that is neither empty nor the writer's default.
    MayBeLater,
}

impl Rewritten<'_> {
    /// Returns the path of an unread field that is set and not `removed`, and that a default may have replaced.
    pub(crate) fn renamed_field(self, removed: &[&str], writer: Writer) -> Option<String> {
        with_stack_for(self.stored.len().max(self.rewritten.len()), || {
            let before = parse(self.stored)?;
            let after = parse(self.rewritten)?;

            // Most values gain no field, which shows without any trial.
            let untried = changed_structs(self.stored, &before, &after, &mut |_, _, _| true);
            if untried.iter().all(|changed| changed.defaults.is_empty()) {
                return None;
            }

            let structs = self.changed_structs(&before, &after);
            Search::new(self.stored, removed, writer, &structs)
                .first_renamed()
                .map(|path| shown_path(path))
        })
    }
}

/// The names of the defaults of a struct, which tell one change from another.
type Gain<'v> = Vec<&'v [u8]>;

fn gain_of<'v>(changed: &ChangedStruct<'v>) -> Gain<'v> {
    changed.defaults.iter().filter_map(|(path, _)| path.last().copied()).collect()
}

struct Search<'a, 'v> {
    stored: &'v [u8],
    removed: &'a [&'a str],
    writer: Writer,
    structs: &'a [ChangedStruct<'v>],
    /// The defaults that each declaration allows in place of its field.
    replacements: Vec<(&'a str, BTreeSet<Gain<'v>>)>,
    /// The different values of all defaults.
    defaults: Vec<&'v ValueRef<'v>>,
}

impl<'a, 'v> Search<'a, 'v> {
    fn new(
        stored: &'v [u8],
        removed: &'a [&'a str],
        writer: Writer,
        structs: &'a [ChangedStruct<'v>],
    ) -> Self {
        let allowed_by = |declaration: &&'a str| (*declaration, meant_by(declaration, structs));
        let replacements = removed.iter().map(allowed_by).collect();

        let mut seen = BTreeSet::new();
        let all = structs.iter().flat_map(|changed| &changed.defaults).map(|(_, value)| *value);
        let defaults = all.filter(|value| seen.insert(value.to_string())).collect();
        Self { stored, removed, writer, structs, replacements, defaults }
    }

    fn first_renamed(&self) -> Option<&'a Path<'v>> {
        self.structs.iter().find_map(|changed| {
            let mut unread = changed.unread.iter();
            let (path, _) =
                unread.find(|(path, field)| self.may_be_renamed(changed, path, field))?;
            Some(path)
        })
    }

    fn may_be_renamed(
        &self,
        changed: &ChangedStruct<'v>,
        path: &Path<'v>,
        field: &Field<'_, '_>,
    ) -> bool {
        let is_named = is_removed(self.removed, path);
        if !self.is_set(field, is_named) || self.is_declared(changed, path) {
            return false;
        }

        let is_lost_in = |default: &ValueRef<'_>| differs(field.value, default);
        if self.writer == Writer::NotLater && !is_named {
            return self.defaults.iter().any(|default| is_lost_in(default));
        }

        // A later writer may leave out a field whose removal this reader expects.
        let is_expected =
            |path: &Path<'_>| self.writer == Writer::MayBeLater && is_removed(self.removed, path);
        changed.defaults.iter().any(|(path, default)| !is_expected(path) && is_lost_in(default))
    }

    /// The default of a field without a declaration counts, because a new name may have another one.
    fn is_set(&self, field: &Field<'_, '_>, is_named: bool) -> bool {
        let is_default = is_marked_default(field, self.stored);
        let is_unset = match self.writer {
            Writer::NotLater => is_default && (is_named || is_empty(field.value)),
            Writer::MayBeLater => is_default || is_empty(field.value),
        };
        *field.value != ValueRef::Nil && !is_unset
    }

    fn is_declared(&self, changed: &ChangedStruct<'v>, path: &Path<'v>) -> bool {
        let mut replacements = self.replacements.iter();
        replacements.any(|(declaration, gains)| {
            declares(declaration, path) && gains.contains(&gain_of(changed))
        })
    }
}

/// A path stands for the changes of all structs that it matches. A bare name stands for those of the outermost structs, if
/// they have one path or agree. So `note` does not hide a renamed `lines.note`.
fn meant_by<'v>(declaration: &str, structs: &[ChangedStruct<'v>]) -> BTreeSet<Gain<'v>> {
    let mut matches = Vec::new();
    for changed in structs {
        let named = changed.unread.iter().filter(|(path, _)| declares(declaration, path));
        matches.extend(named.map(|(path, _)| (path, gain_of(changed))));
    }

    let is_path = declaration.contains('.');
    let depth = matches.iter().map(|(path, _)| path.len()).min();
    matches.retain(|(path, _)| is_path || Some(path.len()) == depth);

    let (paths, gains): (BTreeSet<_>, BTreeSet<_>) = matches.into_iter().unzip();
    if is_path || paths.len() == 1 || gains.len() == 1 { gains } else { BTreeSet::new() }
}

/// Empty values count as equal, apart from nil, because `Some(0)` is not `None`.
fn differs(value: &ValueRef<'_>, default: &ValueRef<'_>) -> bool {
    let are_empty = is_empty(value) && is_empty(default) && *default != ValueRef::Nil;
    value != default && !are_empty
}
