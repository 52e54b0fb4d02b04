//! The actors of all types, and an index of their timers. Above [other layers](super::layers), it has only what
//! has changed since those.

use super::{
    fields::Fields,
    indexes::entries_in,
    keys::{self, EntryKey},
    patch,
    patched::Patched,
    record::ActorRecord,
    sorted::SortedMap,
};
use crate::{
    CowMap,
    actors::model::{ActorId, Encoded, bugs::Bug},
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::{collections::BTreeMap, hint::black_box, sync::Arc};

/// The memory of an entry apart from its key and its record.
const ENTRY_BYTES: u64 = 96;

/// Returns the memory of an actor's entry apart from its record.
fn entry_bytes(key: &SmolStr) -> u64 {
    ENTRY_BYTES + if key.is_heap_allocated() { key.len() as u64 } else { 0 }
}

/// An entry of the index: the time of an actor's first timer, and the actor.
pub(in crate::actors) type Due = (u64, ActorId);

type ByActor<V> = BTreeMap<SmolStr, CowMap<SmolStr, V>>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Store {
    /// The [records](ActorRecord) by type and key. A type without actors has no entry. An empty record hides one of
    /// a lower layer.
    pub(in crate::actors) types: ByActor<Slot>,
    /// The actors that were patched while they were not in memory.
    #[serde(skip)]
    pub(super) patched: ByActor<Arc<Patched>>,
    /// Each actor that has timers, and does not [wait](super::waiting).
    #[serde(skip)]
    pub(super) due: SortedMap<Due, ()>,
    /// The entries of lower layers that were removed, unless they are in `due` again.
    #[serde(skip)]
    pub(super) undue: SortedMap<Due, ()>,
    /// The entries of the application's indexes that lower layers lack, and with `false` those removed from them.
    #[serde(skip)]
    pub(in crate::actors) entries: SortedMap<EntryKey, bool>,
    #[serde(skip)]
    pub(in crate::actors) totals: Totals,
    #[serde(skip)]
    pub(super) has_lower_layers: bool,
    /// The approximate memory of `types`, `patched` and `entries`. A record that has shrunk may count too much.
    #[serde(skip)]
    bytes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(in crate::actors) struct Slot {
    pub(in crate::actors) record: Encoded,
    /// Whether the actor is known not to exist in lower layers, which saves a checkpoint one read.
    #[serde(skip)]
    pub(super) is_new: bool,
}

/// What is known about all layers together.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Totals {
    /// The number of actors of each type that has some.
    pub(in crate::actors) actors: BTreeMap<SmolStr, u64>,
    pub(in crate::actors) timers: u64,
    /// No valid entry of a lower layer's index comes before this one. `None` if there is none at all.
    pub(in crate::actors) first_below: Option<Due>,
}

/// Returns an entry of no actor, which comes before all others of its time.
pub(in crate::actors) fn first_at(time: u64) -> Due {
    (time, ActorId { key: "".into(), type_name: "".into() })
}

/// What one layer knows about an actor.
pub(super) enum Found<'a> {
    /// Empty if the actor was deleted.
    Record(&'a Encoded),
    Patched(&'a Arc<Patched>),
}

/// What the index needs to know about the timers of one actor.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct Timers {
    first_due: Option<u64>,
    count: u64,
}

impl Timers {
    #[inline]
    pub(in crate::actors) fn read(fields: &mut Fields<'_>) -> Option<Self> {
        let first_due = match fields.byte()? {
            0 => None,
            1 => Some(fields.number()?),
            _ => return None,
        };
        Some(Self { first_due, count: fields.number()? })
    }

    pub(in crate::actors) fn of(record: &ActorRecord<'_>) -> Self {
        Self { first_due: record.first_due(), count: record.timers.len() as u64 }
    }
}

impl Store {
    /// Returns an actor's record in a store without lower layers. It is empty if the actor does not exist.
    pub(in crate::actors) fn get(&self, actor: &ActorId) -> ActorRecord<'_> {
        self.bytes_of(actor).map_or_else(ActorRecord::default, |bytes| ActorRecord::of(bytes))
    }

    pub(super) fn find(&self, actor: &ActorId) -> Option<Found<'_>> {
        match self.bytes_of(actor) {
            Some(record) => Some(Found::Record(record)),
            None => self.patches_of(actor).map(Found::Patched),
        }
    }

    pub(super) fn patches_of(&self, actor: &ActorId) -> Option<&Arc<Patched>> {
        self.patched.get(&actor.type_name)?.get(actor.key())
    }

    pub(in crate::actors) fn bytes_of(&self, actor: &ActorId) -> Option<&Encoded> {
        self.types.get(&actor.type_name)?.get(actor.key()).map(|slot| &slot.record)
    }

    /// Loads the records of these types and keys into the cache, with overlapping misses.
    pub(in crate::actors) fn prefetch<'a>(
        &self,
        ids: impl Iterator<Item = (&'a [u8], &'a str)> + Clone,
    ) {
        for (type_name, actors) in &self.types {
            let keys =
                ids.clone().filter(|(name, _)| *name == type_name.as_bytes()).map(|(_, key)| key);
            actors.prefetch(keys, |Slot { record, .. }| {
                _ = black_box((record.first().copied(), record.last().copied()))
            });
        }
    }

    /// If the record's timers change, [`index`](Self::index) must follow.
    pub(in crate::actors) fn bytes_mut(&mut self, actor: &ActorId) -> Option<&mut Encoded> {
        self.types.get_mut(&actor.type_name)?.get_mut(actor.key()).map(|slot| &mut slot.record)
    }

    /// Stores an encoded record, whose timers have changed from `before` to `after`. There must be no lower layer.
    pub(in crate::actors) fn put(
        &mut self,
        actor: &ActorId,
        record: &[u8],
        before: Timers,
        after: Timers,
    ) {
        self.index(actor, before, after, false);
        if self.write(actor, record, true) {
            self.count(actor, false, true);
        }
    }

    /// Like [`put`](Self::put), for a deletion.
    pub(in crate::actors) fn remove(&mut self, actor: &ActorId, timers: Timers) {
        self.index(actor, timers, Timers::default(), false);
        if self.erase(actor) {
            self.count(actor, true, false);
        }
    }

    /// Stores an encoded record, and returns whether this layer had none. `is_new` says that no layer had one.
    pub(in crate::actors) fn write(
        &mut self,
        actor: &ActorId,
        record: &[u8],
        is_new: bool,
    ) -> bool {
        let Some(stored) = self.bytes_mut(actor) else {
            self.insert(actor, Encoded(record.into()), is_new);
            return true;
        };

        // Overwriting saves an allocation, unless a snapshot or a reader shares the record.
        let growth = record.len().saturating_sub(stored.len());
        match Arc::get_mut(&mut stored.0).filter(|stored| stored.len() == record.len()) {
            Some(stored) => stored.copy_from_slice(record),
            None => stored.0 = record.into(),
        }
        self.note_growth(growth);
        false
    }

    /// Adds a record that is not in `types`.
    pub(in crate::actors) fn insert(&mut self, actor: &ActorId, record: Encoded, is_new: bool) {
        self.bytes += entry_bytes(&actor.key) + record.len() as u64;
        if let Some(patched) = self.patched.get_mut(&actor.type_name) {
            patched.remove(actor.key());
        }

        let actors = self.types.entry(actor.type_name.clone()).or_default();
        actors.insert(actor.key.clone(), Slot { record, is_new });
    }

    pub(super) fn insert_patched(&mut self, actor: &ActorId, patched: Patched) {
        let patch_bytes = patched.patch.len() as u64;
        let record_bytes = patch::length(&patched.patch);
        let actors = self.patched.entry(actor.type_name.clone()).or_default();
        let earlier = actors.insert(actor.key.clone(), Arc::new(patched));

        // A checkpoint has the whole record in memory.
        let counted = earlier.map_or(0, |earlier| patch::length(&earlier.patch));
        self.bytes += entry_bytes(&actor.key) + patch_bytes + record_bytes.saturating_sub(counted);
    }

    pub(in crate::actors) fn note_growth(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
    }

    /// Deletes an actor, and returns whether this layer had it.
    pub(in crate::actors) fn erase(&mut self, actor: &ActorId) -> bool {
        if self.has_lower_layers && !Bug::ForgetDeletion.is_planted() {
            // An empty record hides that of a lower layer.
            return !self.write(actor, &[], false);
        }

        let Some(actors) = self.types.get_mut(&actor.type_name) else { return false };
        let removed = actors.remove(actor.key());
        if actors.is_empty() {
            self.types.remove(&actor.type_name);
        }

        let Some(slot) = removed else { return false };
        self.bytes = self.bytes.saturating_sub(entry_bytes(&actor.key) + slot.record.len() as u64);
        true
    }

    /// Notes whether an actor existed before a write, and does after it.
    pub(in crate::actors) fn count(&mut self, actor: &ActorId, existed: bool, exists: bool) {
        if existed != exists {
            let count = self.totals.actors.entry(actor.type_name.clone()).or_default();
            *count = if exists { *count + 1 } else { count.saturating_sub(1) };
            if *count == 0 {
                self.totals.actors.remove(&actor.type_name);
            }
        }
    }

    /// Notes a change of an actor's timers.
    pub(in crate::actors) fn index(
        &mut self,
        actor: &ActorId,
        before: Timers,
        after: Timers,
        is_waiting: bool,
    ) {
        self.totals.timers = self.totals.timers.saturating_sub(before.count) + after.count;
        if before.first_due == after.first_due {
            return;
        }

        if let Some(due) = before.first_due {
            self.set_indexed((due, actor.clone()), false);
        }
        if !is_waiting && let Some(due) = after.first_due {
            self.set_indexed((due, actor.clone()), true);
        }
    }

    /// The timers of an actor leave the index while it waits.
    pub(in crate::actors) fn set_indexed(&mut self, entry: Due, is_indexed: bool) {
        if is_indexed {
            self.due.insert(entry, ());
        } else if self.due.remove(&entry).is_none() && self.has_lower_layers {
            self.undue.insert(entry, ());
        }
    }

    /// Adds an entry that no layer has, or removes one that exists. So a second change undoes the first.
    pub(in crate::actors) fn change_entry(&mut self, key: EntryKey, is_added: bool) {
        let bytes = ENTRY_BYTES + key.len() as u64;
        if self.entries.toggle(key, is_added) {
            self.bytes += bytes;
        } else {
            self.bytes = self.bytes.saturating_sub(bytes);
        }
    }

    /// Returns when the first timer is due. That may be too early if there are lower layers.
    pub(in crate::actors) fn first_due(&self) -> Option<u64> {
        let below = self.totals.first_below.as_ref().filter(|_| self.totals.timers > 0);
        self.by_due().next().into_iter().chain(below).map(|(due, _)| *due).min()
    }

    /// Returns the totals for a store that lies above this one.
    pub(super) fn totals_from_above(&self) -> Totals {
        let own = self.by_due().next().map(|(due, _)| first_at(*due));
        let first_below = own.into_iter().chain(self.totals.first_below.clone()).min();
        Totals {
            first_below: first_below.filter(|_| !Bug::ForgetStoredTimers.is_planted()),
            ..self.totals.clone()
        }
    }

    pub(super) fn above(totals: Totals) -> Self {
        Self { totals, has_lower_layers: true, ..Self::default() }
    }

    pub(super) fn memory(&self) -> u64 {
        self.bytes + ENTRY_BYTES * (self.due.len() + self.undue.len())
    }

    /// Iterates over the actors that have timers, by the time of their first, without lower layers.
    pub(in crate::actors) fn by_due(&self) -> impl Iterator<Item = &Due> {
        self.due.iter().map(|(entry, ())| entry)
    }

    /// Builds the indexes of a restored store, and passes each actor to `check`.
    pub(super) fn index_all(
        &mut self,
        mut check: impl FnMut(&ActorId, &ActorRecord<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        self.totals = Totals::default();
        self.bytes = 0;

        let mut due = Vec::new();
        let mut entries = Vec::new();
        for (type_name, actors) in &self.types {
            self.totals.actors.insert(type_name.clone(), actors.len() as u64);
            for (key, Slot { record: bytes, .. }) in actors {
                let actor = ActorId { key: key.clone(), type_name: type_name.clone() };
                let record =
                    ActorRecord::parse(bytes).map_err(|error| format!("{actor}: {error}"))?;
                check(&actor, &record)?;

                self.totals.timers += record.timers.len() as u64;
                self.bytes += entry_bytes(key) + bytes.len() as u64;
                entries.extend(entries_in(record.entries).map(|entry| keys::of_entry(entry, key)));
                due.extend(record.first_due().map(|due| (due, actor)));
            }
        }

        // A sorted map is fastest when it is filled in order.
        entries.sort_unstable();
        for key in entries {
            self.change_entry(key, true);
        }
        due.sort_unstable();
        for entry in due {
            self.due.insert(entry, ());
        }
        Ok(())
    }
}
