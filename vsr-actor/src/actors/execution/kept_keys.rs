//! Moves a workflow key into [its table](crate::actors::state::key_tables) and out of it. Handlers never see that table.

use super::engine::Engine;
use crate::actors::{
    model::{ActorId, Encoded, bugs::Bug},
    results::Step,
    state::{key_tables, record::ActorRecord},
    workflow_data::{control::Control, kept, maintenance::wake_for_retention},
};
use vsr_disk::ReadError;

impl Engine<'_> {
    /// Returns the record on which a handler runs: the actor, or what is left of a workflow.
    #[inline]
    pub(super) fn record_for_handler(&self, actor: &ActorId) -> Result<Option<Encoded>, ReadError> {
        match self.record(actor) {
            Ok(None) if self.has_key_table(actor) && !Bug::ForgetKeyTable.is_planted() => {
                self.record(&key_tables::entry_of(actor))
            }
            found => found,
        }
    }

    fn has_key_table(&self, actor: &ActorId) -> bool {
        let head = &self.fork.head;
        head.format.has_key_tables() && head.workflows.contains_key(&actor.type_name)
    }

    pub(super) fn is_from_key_table(&self, actor: &ActorId, record: &ActorRecord<'_>) -> bool {
        kept::is_compact(record.state) && self.has_key_table(actor)
    }

    /// Like [`write`](Self::write), for a workflow whose old or new record may belong into its table.
    #[cold]
    pub(super) fn write_workflow(
        &mut self,
        workflow: &ActorId,
        old: Option<&[u8]>,
        new: Option<&ActorRecord<'_>>,
    ) {
        let old_entry = old.filter(|old| kept::is_compact(ActorRecord::of(old).state));
        let new_entry = new.filter(|new| kept::is_compact(new.state));
        self.write(workflow, old.xor(old_entry), new.xor(new_entry));

        if old_entry.is_some() || new_entry.is_some() {
            let entry = key_tables::entry_of(workflow);
            self.emit(&Step::Visited((&entry).into()));
            self.write(&entry, old_entry, new_entry);
            self.emit(&Step::Visited(workflow.into()));
        }
    }

    /// Moves a key that an earlier format has kept into its table. Returns `false` for any other actor.
    pub(super) fn migrate_key(&mut self, actor: &ActorId, old: &[u8]) -> bool {
        let record = ActorRecord::of(old);
        let state = self.has_key_table(actor).then(|| kept::compacted(record.state)).flatten();
        let Some(state) = state else { return false };

        self.emit(&Step::Visited(actor.into()));
        let new = ActorRecord { state: &state, entries: &[], ..record };
        self.write_workflow(actor, Some(old), Some(&new));
        true
    }

    /// Turns the timer of an entry into a message for its workflow, so that no entry ever has to wait.
    pub(super) fn fire_entry(&mut self, entry: &ActorId, workflow: &ActorId, old: &[u8]) {
        if self.is_retired_workflow(workflow, old) {
            return self.delete_actor(entry, old);
        }

        self.emit(&Step::Visited(entry.into()));
        let without_timer = ActorRecord { timers: Vec::new(), ..ActorRecord::of(old) };
        self.write(entry, Some(old), Some(&without_timer));
        self.wake(workflow, &Control::Wake.into_message());
    }

    /// Wakes an ended workflow, or its key, if its timer is later than the retention of this binary allows.
    pub(super) fn apply_retention(&mut self, workflow: &ActorId, record: &[u8]) {
        let actor_type = (self.fork.binary.find)(&workflow.type_name).ok();
        let retention = actor_type.and_then(|actor_type| actor_type.retention);
        if let Some(wake) = retention.and_then(|retention| wake_for_retention(record, retention)) {
            self.wake(workflow, &wake);
        }
    }

    fn wake(&mut self, workflow: &ActorId, message: &[u8]) {
        self.emit(&Step::Visited(workflow.into()));
        self.emit(&Step::Send(workflow.into(), message));
    }
}
