//! Deletes actors without running their code, so it also works for those that this binary cannot read.

use super::engine::Engine;
use crate::{
    actors::{
        handler::sites,
        model::{ActorId, Encoded, command::Command},
        results::Step,
        state::{key_tables, record::ActorRecord, waiting::Cause},
        workflow_data::maintenance,
    },
    guard::{self, Code},
};
use smol_str::SmolStr;
use vsr_disk::ReadError;

/// The most actors, and the most dead letters, that one command deletes.
const DELETED_MAX: usize = 1024;

impl Engine<'_> {
    /// Deletes one actor or some of a type, with their timers and dead letters. Returns how many items it has found.
    pub(super) fn delete(
        &mut self,
        type_name: &SmolStr,
        key: Option<SmolStr>,
    ) -> Result<u64, ReadError> {
        let letters = self.discard_dead_letters(type_name, key.as_ref());

        let mut actors = self.find_to_delete(type_name, key.as_ref())?;
        if actors.is_empty() {
            actors = self.find_to_delete(&key_tables::table_of(type_name), key.as_ref())?;
        }
        let count = letters + actors.len();

        for (actor, committed) in actors {
            let Some(old) = self.fork.overlay.over(&actor, committed) else { continue };
            // A workflow may have started since the client has checked for that.
            if self.fork.head.workflows.contains_key(type_name) && maintenance::awaits(&old) {
                continue;
            }

            self.delete_actor(&actor, &old);
            if self.fork.head.waiting.get(&actor).is_some() {
                // The actor may have waited only for the room that one of its timers needed.
                self.emit(&Step::Wait((&actor).into(), Cause::Turn));
            }
        }
        Ok(count as u64)
    }

    fn find_to_delete(
        &mut self,
        type_name: &SmolStr,
        key: Option<&SmolStr>,
    ) -> Result<Vec<(ActorId, Encoded)>, ReadError> {
        let Some(key) = key else { return self.next_to_delete(type_name) };
        let actor = ActorId { key: key.clone(), type_name: type_name.clone() };
        Ok(Vec::from_iter(self.record(&actor)?.map(|record| (actor, record))))
    }

    /// Continues behind the previous batch, because a scan also reads the deleted actors in its range.
    fn next_to_delete(
        &mut self,
        type_name: &SmolStr,
    ) -> Result<Vec<(ActorId, Encoded)>, ReadError> {
        let after = self.fork.deleted_through.remove(type_name);
        if !self.committed.has_actors(type_name) {
            return Ok(Vec::new());
        }

        let batch = self
            .budget
            .reading(|| self.committed.actors(type_name, after.as_deref(), DELETED_MAX))?;
        match batch.last() {
            Some((last, _)) => {
                _ = self.fork.deleted_through.insert(type_name.clone(), last.key.clone())
            }
            // Others were created meanwhile.
            None if after.is_some() => return self.next_to_delete(type_name),
            None => {}
        }
        Ok(batch)
    }

    /// Discards dead letters of one actor or of a type, and returns their number.
    fn discard_dead_letters(&mut self, type_name: &SmolStr, key: Option<&SmolStr>) -> usize {
        let is_chosen = |actor: &ActorId| {
            actor.type_name == *type_name && key.is_none_or(|key| actor.key == *key)
        };
        let letters =
            self.fork.head.dead_letters.iter().filter(|(_, letter)| is_chosen(&letter.to));
        let ids: Vec<_> = letters.map(|(id, _)| *id).take(DELETED_MAX).collect();

        for id in &ids {
            self.emit(&Step::Command(Command::DiscardDeadLetters(Some(*id)), &[]));
        }
        ids.len()
    }

    pub(super) fn delete_actor(&mut self, actor: &ActorId, old: &[u8]) {
        self.emit(&Step::Visited(actor.into()));
        self.write(actor, Some(old), None);
        self.announce_deletion(actor);
        if self.fork.head.workflows.contains_key(&actor.type_name) {
            self.emit(&Step::Workflow(maintenance::status_in(old), None));
        }

        let site = sites::of_actor(Code::Load, actor);
        if guard::is_culprit(site) {
            guard::pardon([site]);
        }
    }

    /// Whether this is an ended workflow whose type this version has removed. Its timer is that of its expiry.
    pub(super) fn is_retired_workflow(&self, actor: &ActorId, record: &[u8]) -> bool {
        let versions = self.fork.versions;
        self.fork.head.workflows.contains_key(&actor.type_name)
            && (self.fork.binary.find)(&actor.type_name).is_err()
            && ActorRecord::of(record).writer() < versions.binary
            && !maintenance::awaits(record)
    }
}
