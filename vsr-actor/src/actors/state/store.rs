//! The actors of all types, and an index of their timers.

use super::{record::Record, sorted::SortedMap};
use crate::{
    CowMap, MapKey,
    actors::{ActorId, Encoded},
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::{collections::BTreeMap, hint::black_box, sync::Arc};

#[doc(hidden)]
impl MapKey for SmolStr {
    fn stable_hash(&self) -> u64 {
        self.as_str().stable_hash()
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Store {
    /// The [records](Record) by type and key. A type without actors has no entry.
    pub(in crate::actors) types: BTreeMap<SmolStr, CowMap<SmolStr, Encoded>>,
    /// The first due time of each actor that has timers, and does not [wait](super::waiting).
    #[serde(skip)]
    due: SortedMap<(u64, ActorId), ()>,
    #[serde(skip)]
    pub(in crate::actors) timers: u64,
}

/// What the index needs to know about the timers of one actor.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Timers {
    first_due: Option<u64>,
    count: u64,
}

impl Timers {
    pub(in crate::actors) fn of(record: &Record<'_>) -> Self {
        Self { first_due: record.first_due(), count: record.timers.len() as u64 }
    }
}

impl Store {
    /// Returns an actor's record, which is empty if the actor does not exist.
    pub(in crate::actors) fn get(&self, actor: &ActorId) -> Record<'_> {
        self.bytes_of(actor).map_or_else(Record::default, |bytes| Record::of(bytes))
    }

    pub(in crate::actors) fn bytes_of(&self, actor: &ActorId) -> Option<&Encoded> {
        self.types.get(&actor.type_name)?.get(actor.key())
    }

    /// Loads the records of these types and keys into the cache, with overlapping misses.
    pub(in crate::actors) fn prefetch<'a>(&self, ids: impl Iterator<Item = (&'a str, &'a str)> + Clone) {
        for (type_name, actors) in &self.types {
            let keys = ids.clone().filter(|(name, _)| name == type_name).map(|(_, key)| key);
            actors.prefetch(keys, |record| _ = black_box((record.first().copied(), record.last().copied())));
        }
    }

    /// If the record's timers change, [`index`](Self::index) must follow.
    pub(in crate::actors) fn bytes_mut(&mut self, actor: &ActorId) -> Option<&mut Encoded> {
        self.types.get_mut(&actor.type_name)?.get_mut(actor.key())
    }

    /// Stores an encoded record, whose timers have changed from `before` to `after`.
    pub(in crate::actors) fn put(&mut self, actor: &ActorId, record: &[u8], before: Timers, after: Timers) {
        self.index(actor, before, after);
        let actors = self.types.entry(actor.type_name.clone()).or_default();
        let Some(stored) = actors.get_mut(actor.key()) else {
            actors.insert(actor.key.clone(), Encoded(record.into()));
            return;
        };
        match Arc::get_mut(&mut stored.0).filter(|stored| stored.len() == record.len()) {
            Some(stored) => stored.copy_from_slice(record),
            None => stored.0 = record.into(),
        }
    }

    pub(in crate::actors) fn remove(&mut self, actor: &ActorId, timers: Timers) {
        self.index(actor, timers, Timers::default());
        if let Some(actors) = self.types.get_mut(&actor.type_name) {
            actors.remove(actor.key());
            if actors.is_empty() {
                self.types.remove(&actor.type_name);
            }
        }
    }

    pub(in crate::actors) fn index(&mut self, actor: &ActorId, before: Timers, after: Timers) {
        self.timers = self.timers - before.count + after.count;
        if before.first_due != after.first_due {
            before.first_due.and_then(|due| self.due.remove(&(due, actor.clone())));
            after.first_due.into_iter().for_each(|due| self.due.insert((due, actor.clone()), ()));
        }
    }

    /// Takes the timers of an actor out of the index while it waits, and puts them back afterwards.
    pub(in crate::actors) fn set_waiting(&mut self, actor: &ActorId, is_waiting: bool) {
        match self.get(actor).first_due().map(|due| (due, actor.clone())) {
            Some(entry) if is_waiting => _ = self.due.remove(&entry),
            Some(entry) => self.due.insert(entry, ()),
            None => {}
        }
    }

    pub(in crate::actors) fn first_due(&self) -> Option<u64> {
        self.due.first().map(|((due, _), ())| *due)
    }

    /// Iterates over the actors that have timers, by the time of their first.
    pub(in crate::actors) fn by_due(&self) -> impl Iterator<Item = &(u64, ActorId)> {
        self.due.iter().map(|(entry, ())| entry)
    }

    /// Builds the index of a restored store, and passes each actor to `check`.
    pub(super) fn index_all(
        &mut self,
        mut check: impl FnMut(&ActorId, &Record<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut due = Vec::new();
        for (type_name, actors) in &self.types {
            for (key, bytes) in actors {
                let actor = ActorId { key: key.clone(), type_name: type_name.clone() };
                let record = Record::parse(bytes).map_err(|error| format!("{actor}: {error}"))?;
                check(&actor, &record)?;
                self.timers += record.timers.len() as u64;
                due.extend(record.first_due().map(|due| (due, actor)));
            }
        }
        due.sort_unstable();
        due.into_iter().for_each(|entry| self.due.insert(entry, ()));
        Ok(())
    }
}
