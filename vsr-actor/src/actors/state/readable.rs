//! Checks at a start, and after a restore, that this binary can decode what is stored.
//!
//! Values that a higher version has written are exempt. They exist after a rollback, and fail one message
//! each until that version returns.

use super::{State, keys, record::ActorRecord};
use crate::{
    actors::{ActorId, ask::Extra, types::Find},
    encoding::on_disk::Reading,
};
use std::{collections::HashSet, sync::Arc};

/// Decoding this many stored records delays a start by about a tenth of a second.
const CHECKED_AT_START: usize = 50_000;

/// The types and the version of this binary.
#[derive(Clone, Copy)]
pub(in crate::actors) struct Binary {
    pub(in crate::actors) find: Find,
    pub(in crate::actors) version: u32,
}

impl Binary {
    fn check_message(self, to: &ActorId, message: &[u8], writer: u32) -> Result<(), String> {
        if writer > self.version {
            return Ok(());
        }
        let decoded = (self.find)(&to.type_name)
            .and_then(|receiver| (receiver.decode_message)(Extra::split(message).1));
        decoded.map(drop).map_err(|failure| failure.to_string())
    }

    /// Checks a stored record of any table.
    pub(in crate::actors) fn check_stored(self, key: &[u8], value: &[u8]) -> Result<(), String> {
        if key[0] != keys::ACTORS {
            return Ok(());
        }
        let actor =
            keys::actor_in(key).ok_or_else(|| format!("the key {} is invalid", key.escape_ascii()))?;
        let record = ActorRecord::parse(value).map_err(|error| format!("{actor}: {error}"))?;
        self.check_record(&actor, &record).map_err(advice)
    }

    fn check_record(self, actor: &ActorId, record: &ActorRecord<'_>) -> Result<(), String> {
        if record.writer() <= self.version {
            let actor_type = (self.find)(&actor.type_name).map_err(|failure| failure.to_string())?;
            (actor_type.check_state)(record.state).map_err(|error| format!("{actor}: {error}"))?;
        }
        record.timers.iter().try_for_each(|timer| {
            self.check_message(actor, &timer.message, record.writer_of(timer))
                .map_err(|error| format!("timer {:?} of {actor}: {error}", timer.name))
        })
    }
}

impl State {
    /// Builds the index of a restored state, and decodes every actor and message in it.
    pub(in crate::actors) fn finish_restore(&mut self, binary: Binary) -> Result<(), String> {
        let (limit, mut too_large) = (self.head.limits.state_bytes_max, None);
        let check = |actor: &ActorId, record: &ActorRecord<'_>| {
            if record.written_by.is_none() && record.bytes() > limit {
                too_large.get_or_insert_with(|| (actor.clone(), record.bytes()));
            }
            binary.check_record(actor, record)
        };
        let store = Arc::make_mut(&mut self.store);
        let checked = store.index_all(check);
        if checked.is_ok() {
            for (actor, _) in self.head.waiting.actors.iter() {
                store
                    .get(actor)
                    .first_due()
                    .into_iter()
                    .for_each(|due| store.set_indexed((due, actor.clone()), false));
            }
        }
        if let Some((actor, bytes)) = too_large {
            tracing::warn!(
                target: "vsr::actors", %actor, bytes, limit,
                "an actor has more bytes than state_bytes_max, and cannot grow in format 2: raise that limit"
            );
        }
        checked.and_then(|()| self.check_messages(binary)).map_err(advice)
    }

    /// Decodes these actors, and all messages. It reads the disk for that only before a new version, because the scan
    /// of the stored records does not see the patches in the log.
    pub(in crate::actors) fn check_actors(
        &self,
        actors: HashSet<ActorId>,
        binary: Binary,
    ) -> Result<(), String> {
        let checked = actors.iter().try_for_each(|actor| {
            let record = match self.record(actor) {
                Reading::Later(_) if binary.version <= self.head.version => None,
                // A failed read stops the replica with its own error.
                reading => reading.wait().ok().flatten(),
            };
            record.map_or(Ok(()), |record| binary.check_record(actor, &ActorRecord::of(&record)))
        });
        checked.and_then(|()| self.check_messages(binary)).map_err(advice)
    }

    /// Decodes the first stored actors, and all messages. The replica decodes the others while it runs.
    pub(in crate::actors) fn check_first_actors(&self, binary: Binary) -> Result<(), String> {
        let scan = self.below.as_ref().and_then(|below| below.records.scan_all(u64::MAX).ok());
        // Damage stops only an operation that needs the record.
        for (key, value) in
            scan.into_iter().flat_map(|(.., records)| records).take(CHECKED_AT_START).flatten()
        {
            binary.check_stored(&key, &value.unwrap_or_default())?;
        }
        self.check_messages(binary).map_err(advice)
    }

    pub(super) fn check_messages(&self, binary: Binary) -> Result<(), String> {
        self.undelivered().try_for_each(|(to, message, writer)| {
            let checked = binary.check_message(to, message, writer);
            checked.map_err(|error| format!("a queued message or dead letter for {to}: {error}"))
        })
    }
}

pub(super) fn advice(reason: String) -> String {
    format!(
        "this binary cannot decode the stored actors: {reason}. Keep the types and variants that are in use. \
         Give a renamed field `#[serde(alias = \"its old name\")]`, and `#[serde(default)]` only to a new one, or \
         to one that a later binary has removed"
    )
}
