//! The stored form of the application's [indexes](crate::actors::reads).
//!
//! Each actor's record lists its entries, and the table of entries has exactly those. So any binary can remove them,
//! whichever code has computed them. After the definitions have changed, one *pass* over the actors of a type fills new
//! indexes, corrects changed ones and empties removed ones. The same pass carries out a [`Migration`].

use super::index_key::KeyPart;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::{
    collections::{BTreeMap, BTreeSet},
    iter,
};

/// The byte behind the id in an entry. An actor for which `keys` has failed has one entry without a key.
pub(in crate::actors) const FAILED: u8 = 0;
pub(in crate::actors) const LISTED: u8 = 1;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct Definition {
    pub(in crate::actors) id: u64,
    pub(in crate::actors) name: SmolStr,
    pub(in crate::actors) revision: u32,
    pub(in crate::actors) key: Vec<KeyPart>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct TypeDefinition {
    /// Changes with the version to which the actors are upgraded before they are indexed, and with a workflow's retention.
    pub(in crate::actors) edition: u32,
    pub(in crate::actors) indexes: Vec<Definition>,
}

/// The name of the library's own index of each type of workflow.
pub(in crate::actors) const NEEDS_OPERATOR: &str = "(needs an operator)";

/// Stores every actor in the shape of a version that has become active.
///
/// Each type lists it as two indexes without entries, so that 0.1.3 can still read the definitions.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::actors) struct Migration {
    /// The version that was active before.
    pub(in crate::actors) from: u32,
    pub(in crate::actors) to: u32,
}

impl Migration {
    const FROM: u64 = 0;
    const TO: u64 = 1;

    pub(in crate::actors) fn as_indexes(self) -> [Definition; 2] {
        [(Self::FROM, "(migration from)", self.from), (Self::TO, "(migration to)", self.to)].map(
            |(id, name, revision)| Definition { id, name: name.into(), revision, key: Vec::new() },
        )
    }
}

/// The indexes of one binary.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Definitions {
    /// Differs between binaries that would define others, and is 0 if there are none.
    pub(in crate::actors) fingerprint: u64,
    pub(in crate::actors) types: BTreeMap<SmolStr, TypeDefinition>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Pass {
    /// The last actor that was visited.
    pub(in crate::actors) after: Option<SmolStr>,
    visited: u64,
    /// The indexes that cannot be read before its end.
    unfilled: BTreeSet<u64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Indexes {
    /// Those of the binary that has written the last result.
    pub(in crate::actors) definitions: Definitions,
    /// By the name of the type.
    pub(in crate::actors) passes: BTreeMap<SmolStr, Pass>,
    /// The numbers of failed and of listed entries, by the id of their index.
    counts: BTreeMap<u64, [u64; 2]>,
}

impl Indexes {
    /// Begins a pass for each type whose definition changes.
    pub(in crate::actors) fn define(&mut self, new: &Definitions) {
        let old = std::mem::replace(&mut self.definitions, new.clone());
        for name in old.types.keys().chain(new.types.keys()) {
            let old_type = old.types.get(name);
            let new_type = new.types.get(name);
            if old_type == new_type {
                continue;
            }

            let unfilled = &mut self.begin_pass(name).unfilled;
            for index in new_type.into_iter().flat_map(|new_type| &new_type.indexes) {
                if old_type.is_none_or(|old_type| !old_type.indexes.contains(index)) {
                    unfilled.insert(index.id);
                }
            }
        }
    }

    /// An unfinished pass starts over, and still has to fill its indexes.
    pub(in crate::actors) fn begin_pass(&mut self, type_name: &SmolStr) -> &mut Pass {
        let pass = self.passes.entry(type_name.clone()).or_default();
        pass.after = None;
        pass.visited = 0;
        pass
    }

    /// Moves a pass behind an actor, or ends it.
    pub(in crate::actors) fn advance(&mut self, type_name: &str, last: Option<&str>, visited: u64) {
        match self.passes.get_mut(type_name).zip(last) {
            Some((pass, last)) => {
                pass.after = Some(last.into());
                pass.visited += visited;
            }
            None => _ = self.passes.remove(type_name),
        }
    }

    pub(in crate::actors) fn count(&mut self, entry: &[u8], is_added: bool) {
        let Some((id, [mark, ..])) = entry.split_first_chunk() else { return };
        let id = u64::from_be_bytes(*id);

        let counts = self.counts.entry(id).or_default();
        let count = &mut counts[usize::from(*mark != FAILED)];
        *count = count.saturating_add_signed(if is_added { 1 } else { -1 });
        if *counts == [0; 2] {
            self.counts.remove(&id);
        }
    }

    /// Returns the numbers of failed and of listed entries of an index.
    pub(in crate::actors) fn counts(&self, id: u64) -> [u64; 2] {
        self.counts.get(&id).copied().unwrap_or_default()
    }

    /// Returns whether all actors are listed as this definition says.
    pub(in crate::actors) fn is_ready(&self, type_name: &str, index: &Definition) -> bool {
        let definition = self.definitions.types.get(type_name);
        definition.is_some_and(|definition| definition.indexes.contains(index))
            && self.passes.get(type_name).is_none_or(|pass| !pass.unfilled.contains(&index.id))
    }

    /// Returns the latest migration that has begun.
    pub(in crate::actors) fn migration(&self) -> Option<Migration> {
        self.definitions.types.values().find_map(|definition| match &definition.indexes[..] {
            [.., from, to] if to.id == Migration::TO => {
                Some(Migration { from: from.revision, to: to.revision })
            }
            _ => None,
        })
    }

    /// Iterates over the types that are being migrated, each with the number of visited actors.
    pub(in crate::actors) fn migrating(&self) -> impl Iterator<Item = (&SmolStr, u64)> {
        let passes = self.passes.iter().filter(|(_, pass)| pass.unfilled.contains(&Migration::TO));
        passes.map(|(name, pass)| (name, pass.visited))
    }

    pub(in crate::actors) fn stats(&self) -> Vec<IndexStats> {
        let mut stats = Vec::new();
        for (type_name, definition) in &self.definitions.types {
            // The lowest ids describe a migration, not an index.
            for index in definition.indexes.iter().filter(|index| index.id > Migration::TO) {
                let [failed_actors, entries] = self.counts(index.id);
                stats.push(IndexStats {
                    actor_type: type_name.to_string(),
                    name: index.name.to_string(),
                    key: index.key.clone(),
                    is_ready: self.is_ready(type_name, index),
                    visited: self.passes.get(type_name).map(|pass| pass.visited),
                    entries,
                    failed_actors,
                });
            }
        }

        stats.sort_by(|one, other| {
            (&one.actor_type, &one.name).cmp(&(&other.actor_type, &other.name))
        });
        stats
    }
}

pub(in crate::actors) fn id_of(type_name: &str, index: &str) -> u64 {
    vsr_core::checksum(&[type_name.as_bytes(), &[u8::MAX], index.as_bytes()].concat())
}

/// Appends an entry to the list in a record, behind its length.
pub(in crate::actors) fn put_entry(id: u64, mark: u8, key: &[u8], list: &mut Vec<u8>) {
    let length = size_of_val(&id) + size_of_val(&mark) + key.len();
    list.extend((length as u16).to_be_bytes());
    list.extend(id.to_be_bytes());
    list.push(mark);
    list.extend(key);
}

/// Iterates over the list in a record, which is sorted.
pub(in crate::actors) fn entries_in(mut list: &[u8]) -> impl Iterator<Item = &[u8]> {
    iter::from_fn(move || {
        let (length, rest) = list.split_first_chunk()?;
        let (entry, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
        list = rest;
        Some(entry)
    })
}

/// Iterates over the entries that only the first of two lists has.
pub(in crate::actors) fn difference<'a>(
    list: &'a [u8],
    other: &'a [u8],
) -> impl Iterator<Item = &'a [u8]> {
    let mut others = entries_in(other).peekable();
    entries_in(list).filter(move |entry| {
        while others.next_if(|other| other < entry).is_some() {}
        others.peek() != Some(entry)
    })
}

/// Describes an index of the group's primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct IndexStats {
    /// The name of the actor type.
    pub actor_type: String,
    /// The name of the index.
    pub name: String,
    /// The parts of its key.
    pub key: Vec<KeyPart>,
    /// Whether it is filled.
    pub is_ready: bool,
    /// How many actors the pass in the background has visited, while there is one.
    pub visited: Option<u64>,
    /// The number of its entries.
    pub entries: u64,
    /// The number of actors for which [`Index::keys`](crate::actors::reads::Index::keys) has failed.
    pub failed_actors: u64,
}
