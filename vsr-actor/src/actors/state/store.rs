//! The actors of all types, and an index of their timers.

use super::{record::Record, sorted::SortedMap};
use crate::{
    CowMap, MapKey,
    actors::{ActorId, Encoded, types::Find},
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::{collections::BTreeMap, sync::Arc};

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
    /// The first due time of each actor that has timers.
    #[serde(skip)]
    due: SortedMap<(u64, ActorId), ()>,
    #[serde(skip)]
    pub(in crate::actors) timers: u64,
}

/// What the index needs to know about the timers of one actor.
#[derive(Clone, Copy, Default)]
pub(super) struct Timers {
    first_due: Option<u64>,
    count: u64,
}

impl Timers {
    pub(super) fn of(record: &Record<'_>) -> Self {
        Self { first_due: record.first_due(), count: record.timers.len() as u64 }
    }
}

impl Store {
    /// Returns an actor's record, which is empty if the actor does not exist.
    pub(in crate::actors) fn get(&self, actor: &ActorId) -> Record<'_> {
        let bytes = self.types.get(&actor.type_name).and_then(|actors| actors.get(actor.key()));
        bytes.map_or_else(Record::default, |bytes| Record::of(bytes))
    }

    /// Stores an encoded record, whose timers have changed from `before` to `after`.
    pub(super) fn put(&mut self, actor: &ActorId, record: &[u8], before: Timers, after: Timers) {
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

    pub(super) fn remove(&mut self, actor: &ActorId, timers: Timers) {
        self.index(actor, timers, Timers::default());
        if let Some(actors) = self.types.get_mut(&actor.type_name) {
            actors.remove(actor.key());
            if actors.is_empty() {
                self.types.remove(&actor.type_name);
            }
        }
    }

    fn index(&mut self, actor: &ActorId, before: Timers, after: Timers) {
        self.timers = self.timers - before.count + after.count;
        if before.first_due != after.first_due {
            before.first_due.and_then(|due| self.due.remove(&(due, actor.clone())));
            after.first_due.into_iter().for_each(|due| self.due.insert((due, actor.clone()), ()));
        }
    }

    pub(super) fn first_due(&self) -> Option<u64> {
        self.due.first().map(|((due, _), ())| *due)
    }

    /// Removes the first timer if it is due, and returns its actor and message.
    pub(super) fn take_due(&mut self, now: u64, scratch: &mut Vec<u8>) -> Option<(ActorId, Encoded)> {
        let ((_, actor), ()) = self.due.first().filter(|((due, _), ())| *due <= now)?.clone();
        let mut record = self.get(&actor);
        let before = Timers::of(&record);
        let message = Encoded(record.timers.remove(0).message.into());
        record.write(scratch);
        let after = Timers::of(&record);
        self.put(&actor, scratch, before, after);
        Some((actor, message))
    }

    /// Builds the index of a restored store, and checks that this binary can decode everything in it.
    pub(super) fn finish_restore(&mut self, find: Find) -> Result<(), String> {
        let mut due = Vec::new();
        for (type_name, actors) in &self.types {
            let actor_type = find(type_name).map_err(|failure| failure.to_string())?;
            for (key, bytes) in actors {
                let actor = ActorId { key: key.clone(), type_name: type_name.clone() };
                let record = Record::parse(bytes).map_err(|error| format!("{actor}: {error}"))?;
                (actor_type.check_state)(record.state).map_err(|error| format!("{actor}: {error}"))?;
                for timer in &record.timers {
                    (actor_type.decode_message)(&timer.message)
                        .map_err(|error| format!("timer {:?} of {actor}: {error}", timer.name))?;
                }
                self.timers += record.timers.len() as u64;
                due.extend(record.first_due().map(|due| (due, actor)));
            }
        }
        due.sort_unstable();
        due.into_iter().for_each(|entry| self.due.insert(entry, ()));
        Ok(())
    }
}
