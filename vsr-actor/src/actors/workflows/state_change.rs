//! Applies a recorded change to a state that may differ from the one it was made in.
//!
//! After a deploy, the code may write other fields before an update than it first did. So an update decides only about the
//! fields that it has changed.

use super::state::StoredState;
use crate::{actors::Encoded, codec::map_entries};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use vsr_core::checksum;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct StateChange {
    pub(super) after: StoredState,
    /// The checksums of the names of the fields that were changed, added or removed.
    fields: BTreeSet<u64>,
}

impl StateChange {
    pub(super) fn between(before: &StoredState, after: StoredState) -> Self {
        let [old, new] =
            [before, &after].map(|state| BTreeSet::from_iter(map_entries(&state.value).unwrap_or_default()));
        let fields = old.symmetric_difference(&new).map(|(name, _)| checksum(name)).collect();
        Self { after, fields }
    }

    /// Returns the state after the change, with the other fields as `current` has them, as far as that `is_valid`.
    pub(super) fn applied_to(
        self,
        current: &StoredState,
        is_valid: impl Fn(&StoredState) -> bool,
    ) -> StoredState {
        let (Some(recorded), Some(current)) = (map_entries(&self.after.value), map_entries(&current.value))
        else {
            return self.after;
        };
        let is_unchanged = |name: &[u8]| !self.fields.contains(&checksum(name));
        let mut kept: BTreeMap<_, _> = current.into_iter().filter(|(name, _)| is_unchanged(name)).collect();

        let common: Vec<_> =
            recorded.iter().map(|&(name, value)| (name, kept.remove(name).unwrap_or(value))).collect();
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
        Some(self.with_fields(&fields)).filter(is_valid).unwrap_or(self.after)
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
