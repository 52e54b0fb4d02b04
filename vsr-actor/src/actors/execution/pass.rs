//! The pass over the actors of a type. It stores them in the shape of the active version, makes their
//! [index entries](crate::actors::state::indexes) those of this binary, applies a changed retention to the workflows
//! that have ended, and moves the keys that earlier formats have kept into their tables.

use super::{RESULT_BYTES, engine::Engine};
use crate::{
    actors::{
        handler::{declared::DeclaredIndex, failed::guarded, sites, types::ActorType},
        model::{ActorId, bugs::Bug},
        results::Step,
        state::{PASS_INTERVAL, indexes::Migration, key_tables, record::ActorRecord},
    },
    guard,
};
use smol_str::SmolStr;
use std::{sync::atomic::Ordering::Relaxed, time::Duration};
use vsr_disk::ReadError;

/// How long one tick continues a pass. Calls wait meanwhile.
const PASS_TIME: Duration = Duration::from_millis(4);

/// The same while messages arrive. Storing what a pass writes costs each replica several times as much.
const BUSY_PASS_TIME: Duration = Duration::from_millis(1);

/// The most actors that are read at once.
const PAGE_MAX: u64 = 256;

impl Engine<'_> {
    /// Announces this binary's definitions. That happens in a primary's first result, before any write.
    pub(super) fn define(&mut self) {
        // A pass begins only if the definitions change.
        if self.fork.catalog.repeats_pass.swap(false, Relaxed) {
            let mut others = self.fork.head.indexes.definitions.clone();
            for definition in others.types.values_mut() {
                definition.edition = !definition.edition;
            }
            self.emit(&Step::DefineIndexes(Box::new(others)));
        }
        if self.fork.catalog.repeats_migration.swap(false, Relaxed) {
            self.emit_definitions(Migration::default());
        }
        self.emit_definitions(self.fork.versions.migration);

        // The pass over a type without actors ends at once.
        for name in Vec::from_iter(self.fork.head.indexes.passes.keys().cloned()) {
            if !self.committed.has_actors(&name) || Bug::SkipIndexPass.is_planted() {
                self.emit(&Step::IndexPass(&name, None, 0));
            }
        }
    }

    fn emit_definitions(&mut self, migration: Migration) {
        let definitions = self.fork.catalog.definitions_with(migration, self.commit.version);
        self.emit(&Step::DefineIndexes(Box::new(definitions)));
    }

    /// Visits up to `count` actors. Those that are not committed yet were written by this binary.
    pub(super) fn continue_pass(&mut self, mut count: u64) -> Result<(), ReadError> {
        // Timers and queued messages cause more ticks than the pass asks for.
        if self.commit.timestamp < self.fork.pass_due || self.budget.holds_deliveries {
            return Ok(());
        }

        let is_busy = self.fork.handled_at_pass != self.fork.head.handled;
        self.fork.handled_at_pass = self.fork.head.handled;

        let is_late = self.budget.timer(if is_busy { BUSY_PASS_TIME } else { PASS_TIME });
        let bytes_max = self.fork.buffers.result.len() + RESULT_BYTES;
        let is_over = |engine: &Self| {
            engine.fork.has_met_culprit
                || engine.fork.buffers.result.len() >= bytes_max
                || is_late()
        };

        while let Some((type_name, pass)) = self.fork.head.indexes.passes.first_key_value() {
            self.fork.pass_due = self.commit.timestamp + PASS_INTERVAL;
            count -= self.visit_page(
                type_name.clone(),
                pass.after.clone(),
                count.min(PAGE_MAX),
                &is_over,
            )?;
            if count == 0 || is_over(self) {
                break;
            }
        }
        Ok(())
    }

    /// Returns the number of visited actors.
    fn visit_page(
        &mut self,
        type_name: SmolStr,
        after: Option<SmolStr>,
        count: u64,
        is_over: &impl Fn(&Self) -> bool,
    ) -> Result<u64, ReadError> {
        let page = self
            .budget
            .reading(|| self.committed.actors(&type_name, after.as_deref(), count as usize))?;

        let mut last = None;
        let mut visited = 0;
        for (actor, committed) in page {
            if let Some(old) = self.fork.overlay.over(&actor, committed) {
                self.visit(&actor, &old);
                self.note_refusal();
            }
            last = Some(actor.key);
            visited += 1;
            if is_over(self) {
                break;
            }
        }

        self.emit(&Step::IndexPass(&type_name, last.as_deref(), visited));
        Ok(visited)
    }

    fn visit(&mut self, actor: &ActorId, old: &[u8]) {
        if let Some(workflow) = key_tables::workflow_of(actor) {
            return self.apply_retention(&workflow, old);
        }

        if !self.migrate_key(actor, old) {
            self.rewrite(actor, old);
        }
        self.apply_retention(actor, old);
    }

    /// Stores an actor again if its shape or its index entries are outdated.
    fn rewrite(&mut self, actor: &ActorId, old: &[u8]) {
        let actor_type = (self.fork.binary.find)(&actor.type_name).ok();
        let mut state = Vec::new();
        let mut record = ActorRecord::of(old);
        let is_migrated = actor_type
            .is_some_and(|actor_type| self.migrate(actor_type, actor, &mut record, &mut state));
        if is_migrated {
            record.state = &state;
        }

        let entries = actor_type
            .map(|actor_type| self.entries(actor_type, actor, &record))
            .unwrap_or_default();
        if is_migrated || entries != record.entries {
            record.set_writer(record.writer());
            self.emit(&Step::Visited(actor.into()));
            self.write(actor, Some(old), Some(&ActorRecord { entries: &entries, ..record }));
        }
    }

    /// Returns whether `state` has the actor's new state. One that fails stays as it is, and the survey reports it.
    fn migrate(
        &mut self,
        actor_type: &ActorType,
        actor: &ActorId,
        record: &mut ActorRecord<'_>,
        state: &mut Vec<u8>,
    ) -> bool {
        // A binary that may be rolled back must leave dormant actors readable for its predecessor.
        let versions = self.fork.versions;
        if versions.binary > versions.active
            || !actor_type.is_outdated(record, versions)
            || !sites::may_load_in_background(actor)
        {
            return false;
        }

        let mut migrated = record.clone();
        let site = sites::of_load(actor, record);
        let outcome = guarded(site, || (actor_type.migrate)(&mut migrated, versions, state));
        #[cfg(feature = "inject")]
        crate::actors::handler::journal::migrated(actor, [record.state, state], &outcome);

        match outcome {
            Ok(dropped_field) => {
                self.fork.warn_of_dropped(actor, dropped_field.as_deref());
                *record = migrated;
                true
            }
            Err(failed) => {
                tracing::error!(target: "vsr::actors", %actor, reason = failed.reason(), "an actor cannot be migrated");
                self.fork.has_met_culprit |= failed.is_of_culprit();
                false
            }
        }
    }

    /// An index fails as a whole once its `keys` hangs or crashes, because each further culprit would hold up all calls.
    fn entries(
        &self,
        actor_type: &ActorType,
        actor: &ActorId,
        record: &ActorRecord<'_>,
    ) -> Vec<u8> {
        let indexes = self.fork.catalog.indexes_of(actor_type.name);
        let mut entries = Vec::new();
        if indexes.is_empty() || !sites::may_load_in_background(actor) {
            for index in indexes {
                index.list_as_failed(&mut entries);
            }
            return entries;
        }

        let is_given_up = |index: &DeclaredIndex| {
            guard::culprits_of(index.class()) > 0
                && !guard::is_culprit(sites::of_key(index.class(), actor.key()))
        };
        let versions = self.fork.versions;
        // The actor is dropped at this site too.
        let listed = guarded(sites::of_load(actor, record), || {
            let state = (actor_type.load)(record, versions, versions.binary)?;
            for index in indexes {
                if is_given_up(index) {
                    index.list_as_failed(&mut entries);
                } else {
                    index.list(actor, Ok((&*state, record.state)), &mut entries);
                }
            }
            Ok(())
        });

        if let Err(failed) = listed {
            entries.clear();
            for index in indexes {
                index.list(actor, Err(&failed), &mut entries);
            }
        }
        entries
    }
}
