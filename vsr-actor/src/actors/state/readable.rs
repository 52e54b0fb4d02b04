//! Checks at a start, and after a restore, that this binary can decode what is stored.
//!
//! Values that a higher version has written are exempt. They exist after a rollback, and fail one message
//! each until that version returns.

use super::{State, record::Record};
use crate::actors::{ActorId, types::Find};
use std::{collections::HashSet, sync::Arc};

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
        let decoded = (self.find)(&to.type_name).and_then(|receiver| (receiver.decode_message)(message));
        decoded.map(drop).map_err(|failure| failure.to_string())
    }

    fn check_record(self, actor: &ActorId, record: &Record<'_>) -> Result<(), String> {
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
        let check = |actor: &ActorId, record: &Record<'_>| {
            if record.written_by.is_none() && record.bytes() > limit {
                too_large.get_or_insert_with(|| (actor.clone(), record.bytes()));
            }
            binary.check_record(actor, record)
        };
        let store = Arc::make_mut(&mut self.store);
        let checked = store.index_all(check);
        if checked.is_ok() {
            self.head.waiting.actors.iter().for_each(|(actor, _)| store.set_waiting(actor, true));
        }
        if let Some((actor, bytes)) = too_large {
            tracing::warn!(
                target: "vsr::actors", %actor, bytes, limit,
                "an actor has more bytes than state_bytes_max, and cannot grow in format 2: raise that limit"
            );
        }
        checked.and_then(|()| self.check_messages(binary)).map_err(advice)
    }

    /// Decodes these actors, and all messages.
    pub(in crate::actors) fn check_actors(
        &self,
        actors: HashSet<ActorId>,
        binary: Binary,
    ) -> Result<(), String> {
        let records = actors.iter().map(|actor| (actor, self.store.get(actor)));
        let checked = records
            .filter(|(_, record)| record.exists())
            .try_for_each(|(actor, record)| binary.check_record(actor, &record));
        checked.and_then(|()| self.check_messages(binary)).map_err(advice)
    }

    fn check_messages(&self, binary: Binary) -> Result<(), String> {
        self.undelivered().try_for_each(|(to, message, writer)| {
            let checked = binary.check_message(to, message, writer);
            checked.map_err(|error| format!("a queued message or dead letter for {to}: {error}"))
        })
    }
}

fn advice(reason: String) -> String {
    format!(
        "this binary cannot decode the stored actors: {reason}. Keep the types and variants that are in use. \
         Give a renamed field `#[serde(alias = \"its old name\")]`, and `#[serde(default)]` only to a new one, or \
         to one that a later binary has removed"
    )
}
