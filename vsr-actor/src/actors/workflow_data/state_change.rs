//! Applies a recorded change to a state that may differ from the one it was made in.
//!
//! After a deploy, the code may write other fields before an update than it first did. So an update decides only about the
//! fields that it has changed.

use crate::{
    actors::model::{Encoded, value::decode},
    codec::{Difference, map_entries},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct StateChange {
    pub(in crate::actors) after: StoredState,
    /// The encoded names of the fields that were changed, added or removed, with their earlier values.
    /// An empty name stands for the whole of a state that has no named fields.
    replaced: Vec<(Encoded, Option<Encoded>)>,
}

/// What the journal records of a [`StateChange`]. It refers to the state that the previous difference has led to, and not
/// to the code's own, so it means the same after any deploy.
#[derive(Serialize, Deserialize)]
pub(in crate::actors) struct StateDifference {
    /// What the code has written since.
    by_code: Difference,
    by_update: Difference,
    writer: u32,
}

impl StateDifference {
    pub(in crate::actors) fn new(last: &[u8], before: &StoredState, after: &StoredState) -> Self {
        Self {
            by_code: Difference::between(last, &before.value),
            by_update: Difference::between(&before.value, &after.value),
            writer: after.writer,
        }
    }

    /// Returns the change, and moves `last` to its result.
    pub(in crate::actors) fn follow(&self, last: &mut Vec<u8>) -> Option<StateChange> {
        let before = self.by_code.apply(last)?;
        *last = self.by_update.apply(&before)?;

        let stored =
            |bytes: &[u8]| StoredState { value: Encoded(bytes.into()), writer: self.writer };
        Some(StateChange::between(&stored(&before), stored(last)))
    }
}

impl StateChange {
    pub(in crate::actors) fn between(before: &StoredState, after: StoredState) -> Self {
        let old = BTreeMap::from_iter(map_entries(&before.value).unwrap_or_default());
        let new = BTreeMap::from_iter(map_entries(&after.value).unwrap_or_default());
        let changed: BTreeSet<_> =
            old.keys().chain(new.keys()).filter(|name| old.get(*name) != new.get(*name)).collect();

        let copy = |bytes: &&[u8]| Encoded((*bytes).into());
        let mut replaced: Vec<_> =
            changed.into_iter().map(|name| (copy(name), old.get(name).map(copy))).collect();

        if map_entries(&before.value).is_none() || map_entries(&after.value).is_none() {
            replaced.push((Encoded([].into()), Some(before.value.clone())));
        }
        Self { after, replaced }
    }

    /// Returns a field that it has changed, and whose value in `current` is not the one that it has replaced. `content`
    /// hashes a state as today's type reads it.
    pub(in crate::actors) fn conflict_with(
        &self,
        current: &StoredState,
        content: impl Fn(&StoredState) -> Option<u64>,
    ) -> Option<String> {
        let fields = map_entries(&current.value).map(BTreeMap::from_iter);

        self.replaced.iter().find_map(|(name, earlier)| {
            let expected = if name.is_empty() {
                let value = earlier.clone().filter(|value| *value != current.value)?;
                StoredState { value, writer: self.after.writer }
            } else {
                self.with_other_value(fields.as_ref()?, name, earlier.as_deref())?
            };

            // Equal values can have different bytes, so only the content decides.
            let has_conflict = content(&expected)? != content(current)?;
            has_conflict.then(|| match decode::<String>(name) {
                Ok(field) => format!("`{field}`"),
                Err(_) => "the state".into(),
            })
        })
    }

    /// Sets or removes one field, unless that changes nothing.
    fn with_other_value(
        &self,
        fields: &BTreeMap<&[u8], &[u8]>,
        name: &[u8],
        value: Option<&[u8]>,
    ) -> Option<StoredState> {
        if fields.get(name).copied() == value {
            return None;
        }

        let mut fields: Vec<_> = fields.iter().map(|(name, value)| (*name, *value)).collect();
        fields.retain(|(other, _)| *other != name);
        fields.extend(value.map(|value| (name, value)));
        Some(self.with_fields(&fields))
    }

    /// Returns the state after the change, with the other fields as `current` has them, as far as that `is_valid`.
    pub(in crate::actors) fn applied_to(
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
pub(in crate::actors) struct StoredState {
    /// Empty for the default.
    pub(in crate::actors) value: Encoded,
    /// The version of the binary that has encoded it.
    pub(in crate::actors) writer: u32,
}
