//! Applies a recorded change to a state that may differ from the one it was made in.
//!
//! After a deploy, the code may write other fields before an update than it first did. So an update decides only about the
//! fields that it has changed.

use crate::{
    actors::model::{Encoded, value::decode},
    codec::map_entries,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct StateChange {
    pub(super) after: StoredState,
    /// The encoded names of the fields that were changed, added or removed, with their earlier values.
    replaced: Vec<(Encoded, Option<Encoded>)>,
}

impl StateChange {
    pub(super) fn between(before: &StoredState, after: StoredState) -> Self {
        let old = BTreeMap::from_iter(map_entries(&before.value).unwrap_or_default());
        let new = BTreeMap::from_iter(map_entries(&after.value).unwrap_or_default());
        let changed: BTreeSet<_> =
            old.keys().chain(new.keys()).filter(|name| old.get(*name) != new.get(*name)).collect();

        let copy = |bytes: &&[u8]| Encoded((*bytes).into());
        let replaced =
            changed.into_iter().map(|name| (copy(name), old.get(name).map(copy))).collect();
        Self { after, replaced }
    }

    pub(super) fn bytes(&self) -> usize {
        let replaced = self
            .replaced
            .iter()
            .map(|(name, value)| name.len() + value.as_ref().map_or(0, |value| value.len()));
        self.after.value.len() + replaced.sum::<usize>()
    }

    /// Returns a field that it has changed, and whose value in `current` is not the one that it has replaced. `content`
    /// hashes a state as today's type reads it.
    pub(super) fn conflict_with(
        &self,
        current: &StoredState,
        content: impl Fn(&StoredState) -> Option<u64>,
    ) -> Option<String> {
        let earlier: BTreeMap<_, _> =
            self.replaced.iter().map(|(name, value)| (&name[..], value.as_deref())).collect();
        let mut fields = map_entries(&current.value)?;
        let mut different = Vec::new();
        for (name, value) in &mut fields {
            if let Some(&Some(earlier)) = earlier.get(name)
                && earlier != *value
            {
                *value = earlier;
                different.push(*name);
            }
        }

        let name = different.first()?;
        // Equal values can have different bytes, so only the content decides.
        let has_conflict = content(&self.with_fields(&fields))? != content(current)?;
        has_conflict.then(|| decode(name).unwrap_or_default())
    }

    /// Returns the state after the change, with the other fields as `current` has them, as far as that `is_valid`.
    pub(super) fn applied_to(
        self,
        current: &StoredState,
        is_valid: impl Fn(&StoredState) -> bool,
    ) -> StoredState {
        let (Some(recorded), Some(current)) =
            (map_entries(&self.after.value), map_entries(&current.value))
        else {
            return self.after;
        };

        let changed: BTreeSet<_> = self.replaced.iter().map(|(name, _)| &name[..]).collect();
        let mut kept: BTreeMap<_, _> =
            current.into_iter().filter(|(name, _)| !changed.contains(name)).collect();

        let common: Vec<_> = recorded
            .iter()
            .map(|&(name, value)| (name, kept.remove(name).unwrap_or(value)))
            .collect();
        if common == recorded && kept.is_empty() {
            return self.after;
        }

        // A field that the record lacks may be one of its own, under a new name.
        let mut fields = common;
        for added in kept {
            fields.push(added);
            if !is_valid(&self.with_fields(&fields)) {
                fields.pop();
            }
        }

        let merged = self.with_fields(&fields);
        if is_valid(&merged) { merged } else { self.after }
    }

    fn with_fields(&self, fields: &[(&[u8], &[u8])]) -> StoredState {
        const LONG_MAP: u8 = 0xdf;

        let mut bytes = vec![LONG_MAP];
        bytes.extend((fields.len() as u32).to_be_bytes());
        for (name, value) in fields {
            bytes.extend_from_slice(name);
            bytes.extend_from_slice(value);
        }
        StoredState { value: Encoded(bytes.into()), writer: self.after.writer }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct StoredState {
    /// Empty for the default.
    pub(super) value: Encoded,
    /// The version of the binary that has encoded it.
    pub(super) writer: u32,
}
