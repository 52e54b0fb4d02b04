//! What lies below the tables of a state: the layers that checkpoints have frozen, and the stored records.
//!
//! A state that has never taken a checkpoint has nothing below, and its tables hold everything. A checkpoint freezes
//! them as a layer, and the state continues with empty ones. The layer is released once the records show it.

use super::{
    State,
    events::{Event, Events},
    idempotency::{IdempotencyKeys, Stored},
    keys, patch,
    patched::Patched,
    store::{Due, Found, Slot, Store, first_at},
};
use crate::{
    actors::model::{ActorId, Encoded, Position, bugs::Bug},
    encoding::on_disk::{Reading, Unsaved},
};
use std::{iter, sync::Arc};
use vsr_disk::{Bytes, Change, ChangeList, ReadError, RecordTotals, Records};

/// The tables at one checkpoint.
#[derive(Debug)]
pub(in crate::actors) struct Layer {
    pub(super) number: u64,
    pub(super) store: Arc<Store>,
    pub(super) keys: Arc<IdempotencyKeys>,
    pub(super) events: Events,
}

/// The frozen layers, and the stored records below them.
#[derive(Clone, Debug)]
pub(in crate::actors) struct LowerLayers {
    /// The oldest first. There are several after a checkpoint has failed.
    pub(super) frozen: Vec<Arc<Layer>>,
    pub(in crate::actors) records: Arc<Records>,
    /// The number of the last checkpoint that was begun.
    pub(super) number: u64,
    /// The number and the totals of the records without `frozen`.
    released: u64,
    pub(super) totals: Arc<RecordTotals>,
}

impl LowerLayers {
    pub(super) fn of(records: Arc<Records>) -> Self {
        let (number, totals) = records.totals().unwrap_or_default();
        Self { frozen: Vec::new(), records, number, released: number, totals }
    }

    /// Returns the number and the totals of the checkpoint that reads see.
    pub(super) fn published(&self) -> (u64, Arc<RecordTotals>) {
        self.records.totals().unwrap_or_else(|| (self.released, self.totals.clone()))
    }

    fn find(&self, actor: &ActorId) -> Option<Found<'_>> {
        self.frozen.iter().rev().find_map(|layer| layer.store.find(actor))
    }

    /// Reads an actor that no layer has in full.
    fn load(
        &self,
        actor: &ActorId,
        patched: Option<&Patched>,
    ) -> Result<Option<Encoded>, ReadError> {
        let stored =
            match self.records.get(&keys::of_actor(&actor.type_name, &actor.key), self.number) {
                Err(_) if Bug::ReadErrorIsNewActor.is_planted() => None,
                stored => stored?.map(Encoded),
            };

        match patched {
            Some(patched) => self.resolve(actor, patched, stored).map(Some),
            None => Ok(stored),
        }
    }

    /// Applies patches to a stored record, and reports damage if they do not fit.
    fn resolve(
        &self,
        actor: &ActorId,
        patched: &Patched,
        stored: Option<Encoded>,
    ) -> Result<Encoded, ReadError> {
        patched.resolve(stored).ok_or_else(|| self.records.report_damage(differs(actor)))
    }

    /// Applies the patches that are only in memory to a record from a scan.
    pub(super) fn with_patches(
        &self,
        newest: &Store,
        actor: &ActorId,
        record: Encoded,
    ) -> Result<Encoded, ReadError> {
        match newest.find(actor).or_else(|| self.find(actor)) {
            Some(Found::Patched(patched)) => self.resolve(actor, patched, Some(record)),
            _ => Ok(record),
        }
    }

    /// Adds the changes of a layer, with its patches applied to the stored records.
    pub(super) fn add_changes(
        &self,
        layer: &Layer,
        now: u64,
        changes: &mut ChangeList,
    ) -> Result<(), ReadError> {
        for (type_name, actors) in &layer.store.patched {
            for (key, patched) in actors {
                let actor = ActorId { key: key.clone(), type_name: type_name.clone() };
                let record = self.load(&actor, Some(patched))?.map(|record| record.0);
                changes.push(&keys::of_actor(type_name, key), record.as_ref(), false);
            }
        }

        layer.add_changes(now, changes);
        Ok(())
    }

    pub(super) fn undecodable(&self, key: &[u8]) -> ReadError {
        self.records.report_damage(undecodable_record(key))
    }

    pub(super) fn event(
        &self,
        key: &[u8],
        record: Option<Bytes>,
    ) -> Result<(Position, Event), ReadError> {
        let position = keys::position_in(key);
        let event = record.and_then(|record| Event::from_record(&record));
        position.zip(event).ok_or_else(|| self.undecodable(key))
    }
}

pub(super) fn undecodable_record(key: &[u8]) -> String {
    format!("the record {} cannot be decoded", key.escape_ascii())
}

fn differs(actor: &ActorId) -> String {
    format!("this replica's copy of {actor} differs from the primary's")
}

/// Returns the actors of a type behind a key, without those that are only patched.
pub(super) fn actor_changes<'a>(
    store: &'a Store,
    type_name: &'a str,
    after: Option<&str>,
) -> impl Iterator<Item = Change> + use<'a> {
    let actors = store.types.get(type_name).map(|actors| match after {
        Some(key) => actors.iter_after(key),
        None => actors.iter(),
    });

    actors.into_iter().flatten().map(move |(key, Slot { record, .. })| {
        let exists = !record.is_empty();
        (keys::of_actor(type_name, key).into(), exists.then(|| record.0.clone()))
    })
}

/// Returns the changes of the timers' index. Those before `from` may be left out.
pub(super) fn timer_changes<'a>(
    store: &'a Store,
    from: Option<&Due>,
) -> vsr_disk::Changes<'a, ReadError> {
    let before = from.and_then(|(due, _)| due.checked_sub(1)).map(first_at);
    let removed =
        store.undue.iter_after(before).map(|(entry, ())| Ok((keys::of_timer(entry), None)));

    let present = Bytes::default();
    let added = store.by_due().map(move |entry| (keys::of_timer(entry), Some(present.clone())));
    vsr_disk::merge(added, Box::new(removed))
}

/// Returns the changes of the application's indexes from a key on.
pub(super) fn entry_changes<'a>(
    store: &'a Store,
    from: &[u8],
) -> impl Iterator<Item = Change> + use<'a> {
    let present = Bytes::default();
    store
        .entries
        .iter_from(&from.into())
        .map(move |(key, is_added)| (key[..].into(), is_added.then(|| present.clone())))
}

/// Reads an actor through all layers.
pub(in crate::actors) fn record(
    store: &Store,
    below: Option<&Arc<LowerLayers>>,
    actor: &ActorId,
) -> Reading<Option<Encoded>> {
    let Some(below) = below else { return Reading::Now(store.bytes_of(actor).cloned()) };

    let patched = match store.find(actor).or_else(|| below.find(actor)) {
        Some(Found::Record(record)) => {
            return Reading::Now((!record.is_empty()).then(|| record.clone()));
        }
        Some(Found::Patched(patched)) if patched.outcome().is_some() => {
            return Reading::Now(patched.outcome().cloned());
        }
        Some(Found::Patched(patched)) => Some(patched.clone()),
        None => {
            let key = keys::of_actor(&actor.type_name, &actor.key);
            if let Some(record) = below.records.cached_for(&key, below.number) {
                return Reading::Now(Some(Encoded(record)));
            }
            None
        }
    };

    let below = below.clone();
    let actor = actor.clone();
    Reading::later(move || below.load(&actor, patched.as_deref()))
}

/// Reads a scoped idempotency key through all layers. It may have expired.
pub(in crate::actors) fn idempotency_key(
    newest: &IdempotencyKeys,
    below: Option<&Arc<LowerLayers>>,
    key: &str,
) -> Reading<Option<Stored>> {
    let frozen =
        below.into_iter().flat_map(|below| below.frozen.iter().rev()).map(|layer| &*layer.keys);
    if let Some(stored) = iter::once(newest).chain(frozen).find_map(|keys| keys.get(key)) {
        return Reading::Now(Some(stored.owned()));
    }

    let Some(below) = below.cloned() else { return Reading::Now(None) };
    let key = keys::of_idempotency_key(key);
    Reading::later(move || {
        let Some(record) = below.records.get(&key, below.number)? else { return Ok(None) };
        let (_, stored) =
            Stored::from_record(&key, &record).ok_or_else(|| below.undecodable(&key))?;
        Ok(Some(stored.owned()))
    })
}

impl State {
    pub(in crate::actors) fn record(&self, actor: &ActorId) -> Reading<Option<Encoded>> {
        record(&self.store, self.below.as_ref(), actor)
    }

    /// Patches an actor, or keeps the patch if the actor is not in memory.
    pub(in crate::actors) fn patch(&mut self, actor: &ActorId, patch: &[u8]) -> Result<(), String> {
        // Only the newest layer may change, so it needs its own copy of the actor.
        if self.below.is_some() && self.store.bytes_of(actor).is_none() {
            let record = match self.record(actor) {
                Reading::Now(record) => record.ok_or_else(|| differs(actor))?,
                Reading::Later(_) => match self.resolve_or_defer(actor, patch) {
                    Some(record) => record,
                    None => return Ok(()),
                },
            };
            Arc::make_mut(&mut self.store).insert(actor, record, false);
        }

        let mismatch = || format!("{}: replace its storage", differs(actor));
        let store = Arc::make_mut(&mut self.store);
        let record = store.bytes_mut(actor).ok_or_else(mismatch)?;
        let old_length = record.len();
        patch::apply(&mut record.0, patch).ok_or_else(mismatch)?;

        let growth = record.len().saturating_sub(old_length);
        store.note_growth(growth);
        Ok(())
    }

    /// Returns the record that `patch` applies to, if earlier patches yield it without a read.
    /// Otherwise adds `patch` to their chain, and returns `None`.
    fn resolve_or_defer(&mut self, actor: &ActorId, patch: &[u8]) -> Option<Encoded> {
        let earlier = match self.store.find(actor).or_else(|| self.below.as_ref()?.find(actor)) {
            Some(Found::Patched(earlier)) => Some(earlier.clone()),
            _ => None,
        };

        // The chain ends once a checkpoint has resolved an earlier patch. That of a busy actor
        // would otherwise grow forever.
        if let Some(earlier) = &earlier
            && self.store.find(actor).is_none()
            && let Some(record) = earlier.resolve(None)
        {
            return Some(record);
        }

        Arc::make_mut(&mut self.store).insert_patched(actor, Patched::new(patch, earlier));
        None
    }

    /// Turns the tables into a layer. `create` returns empty records, for the first checkpoint.
    pub(in crate::actors) fn freeze(
        &mut self,
        create: impl FnOnce() -> Arc<Records>,
    ) -> Arc<LowerLayers> {
        let mut below =
            self.below.take().map_or_else(|| LowerLayers::of(create()), Arc::unwrap_or_clone);
        below.number += 1;

        let store = Arc::new(Store::above(self.store.totals_from_above()));
        let events = self.events.above();
        let layer = Layer {
            number: below.number,
            store: std::mem::replace(&mut self.store, store),
            keys: std::mem::take(&mut self.idempotency_keys),
            events: std::mem::replace(&mut self.events, events),
        };
        if layer.memory() > 0 {
            below.frozen.push(Arc::new(layer));
        }

        self.below.insert(Arc::new(below)).clone()
    }

    /// Takes out the layers that the records show by now. Dropping them takes a while.
    pub(in crate::actors) fn release(&mut self) -> Option<Arc<LowerLayers>> {
        let below = self.below.as_mut()?;
        if below.records.published() <= below.released {
            return None;
        }

        let (number, totals) = below.records.totals()?;
        let frozen = below.frozen.iter().filter(|layer| layer.number > number).cloned().collect();
        let rest = LowerLayers {
            frozen,
            records: below.records.clone(),
            totals,
            released: number,
            ..**below
        };
        Some(std::mem::replace(below, Arc::new(rest)))
    }

    pub(in crate::actors) fn unsaved(&self) -> Unsaved {
        let frozen = self.below.as_ref().map_or(&[][..], |below| &below.frozen);
        let newest = self.store.memory() + self.idempotency_keys.memory() + self.events.bytes;
        Unsaved {
            newest: if self.has_results() { newest } else { 0 },
            layers: frozen.len(),
            behind_first: frozen.iter().skip(1).map(|layer| layer.memory()).sum(),
        }
    }
}

impl Layer {
    /// Adds all changes but the patches. Most are in order, so that they are quick to sort.
    pub(super) fn add_changes(&self, now: u64, changes: &mut ChangeList) {
        self.add_actors(changes);
        for (key, value) in timer_changes(&self.store, None).flatten() {
            changes.push(&key, value.as_ref(), false);
        }

        let present = Bytes::default();
        for (key, is_added) in self.store.entries.iter() {
            changes.push(key, is_added.then_some(&present), *is_added);
        }

        self.keys.add_changes(changes);
        self.add_events(now, changes);
    }

    fn add_actors(&self, changes: &mut ChangeList) {
        for (type_name, actors) in &self.store.types {
            let mut key = keys::of_type(type_name);
            let type_length = key.len();

            for (actor, Slot { record, is_new }) in actors {
                key.truncate(type_length);
                keys::put_actor(actor, &mut key);
                changes.push(&key, (!record.is_empty()).then_some(&record.0), *is_new);
            }
        }
    }

    /// Adds two records for each event: an entry in the index of its actor, and the event itself.
    fn add_events(&self, now: u64, changes: &mut ChangeList) {
        // An event from a snapshot has no time, and counts as young as the first that has one.
        let mut times = self.events.ring.iter().map(|(_, event)| event.time);
        let first_time = times.find(|time| *time > 0).unwrap_or(now);
        let time_of = |event: &Event| event.time.max(first_time);

        for (position, event) in self.events.ring.iter() {
            let key = keys::of_event(Some(&event.actor), *position);
            changes.push_copy(&key, &time_of(event).to_be_bytes(), true);
        }
        for (position, event) in self.events.ring.iter() {
            let record = event.to_record(time_of(event));
            changes.push(&keys::of_event(None, *position), Some(&record), true);
        }
    }

    fn memory(&self) -> u64 {
        self.store.memory() + self.keys.memory() + self.events.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use vsr_disk::{MemoryEngineSet, RecordsConfig};

    /// A backup replica never reads an actor, and a busy actor is patched before each checkpoint reaches it.
    #[test]
    fn the_patches_of_a_busy_actor_are_freed_once_they_are_stored() {
        let create = || {
            Records::new(
                RecordsConfig {
                    engine_set: Arc::new(MemoryEngineSet::default()),
                    cache_bytes: 1 << 20,
                },
                1,
            )
        };
        let actor = ActorId { key: "busy".into(), type_name: "probe".into() };
        let bytes = |round: u8| (0..=255).chain(0..=255).chain([round]).collect::<Vec<u8>>();

        let mut state = State::default();
        state.head.format = crate::actors::model::ActorFormat::Five;
        Arc::make_mut(&mut state.store).write(&actor, &bytes(0), true);
        state.checkpoint(&create)().unwrap().publish();
        state.release();

        let mut links = Vec::new();
        for round in 1..=20 {
            let plan = state.checkpoint(&create);
            let mut change = Vec::new();
            assert!(patch::write(&bytes(round - 1), &bytes(round), &mut change));
            state.patch(&actor, &change).unwrap();
            if let Some(Found::Patched(link)) = state.store.find(&actor) {
                links.push(Arc::downgrade(link));
            }
            plan().unwrap().publish();
            state.release();
        }

        let kept = links.iter().filter(|link| link.strong_count() > 0).count();
        assert!(kept <= 2, "the patches of {kept} checkpoints are still in memory");
        assert_eq!(state.record(&actor).expect().unwrap().to_vec(), bytes(20));
    }

    #[test]
    fn long_keys_count_towards_the_memory_budget() {
        let mut store = Store::default();
        store.write(
            &ActorId { key: "x".repeat(1000).into(), type_name: "probe".into() },
            &[0; 20],
            true,
        );
        assert!(store.memory() > 1000, "{}", store.memory());
    }
}
