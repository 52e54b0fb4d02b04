//! Records an actor's new state, its index entries and its outputs as steps.

use super::{
    Buffers, SpeculativeState,
    engine::{Engine, emit},
};
use crate::{
    TraceContext,
    actors::{
        handler::sites,
        model::{
            ActorId,
            bugs::Bug,
            outputs::{Output, Outputs},
        },
        results::{Before, Change, Step},
        state::{indexes::difference, patch, record::ActorRecord, store::Timers},
    },
    guard::{self, Code},
};
use std::ops::Range;

/// Each turn changes about half of such a record, so the search for a patch would mostly be in vain.
const SHORT_WORKFLOW_BYTES: Range<usize> = patch::RECORD_BYTES_MIN..640;

impl Engine<'_> {
    /// Records the new state and the outputs of a handler that has succeeded.
    #[inline]
    pub(super) fn emit_changes(
        &mut self,
        actor: &ActorId,
        old: Option<&[u8]>,
        record: ActorRecord<'_>,
        outputs: &Outputs,
    ) {
        self.fork.warn_of_dropped(actor, outputs.dropped_field.as_deref());
        if outputs.is_retried {
            guard::pardon([sites::of_actor(Code::Workflow, actor)]);
        }

        let record = ActorRecord {
            version: self.commit.version,
            state: &outputs.bytes,
            entries: &outputs.entries,
            ..record
        };
        if outputs.list.iter().any(|output| matches!(output, Output::Event(_))) {
            self.begin_events(&actor.type_name);
        }
        let new = if outputs.deletes { None } else { Some(&record) };
        self.write(actor, old, new);
        self.emit_outputs(&outputs.list, outputs.trace);

        // A feed cannot know an actor that was never stored and has emitted nothing.
        if outputs.deletes && (old.is_some() || !outputs.list.is_empty()) {
            self.announce_deletion(actor);
        }
        if let Some((before, after)) = outputs.status {
            self.emit(&Step::Workflow(before, after));
            self.fork.catalog.count_end(&actor.type_name, before, after);
        }
        if outputs.is_first_saga {
            self.emit(&Step::FirstSaga);
        }
        for (effect, customer) in &outputs.customers {
            self.emit(&Step::Customer(*effect, *customer));
        }
        for (slot, outcome) in &outputs.late_replies {
            self.emit_late_reply(slot, outcome);
        }
    }

    pub(super) fn emit_outputs(&mut self, outputs: &[Output], trace: Option<TraceContext>) {
        for output in outputs {
            if self.cursor.trace != trace && matches!(output, Output::Send(..) | Output::Effect(..))
            {
                self.emit(&Step::Trace(trace));
            }

            match output {
                Output::Send(to, message) => self.emit(&Step::Send(to.into(), message)),
                Output::Effect(name, effect) => self.emit(&Step::Effect(name, effect)),
                Output::CancelEffect(id) => self.emit(&Step::CancelEffect(*id)),
                Output::WithdrawEffect(id) => self.emit(&Step::WithdrawEffect(*id)),
                Output::Event(event) => self.emit(&Step::Event(event)),
                // Timers are part of the actor's record.
                Output::SetTimer { .. } | Output::CancelTimer(_) => continue,
            };
        }
    }

    /// Records that an actor's bytes change from `old` to `record`, unless they stay the same.
    pub(super) fn write(
        &mut self,
        actor: &ActorId,
        old: Option<&[u8]>,
        record: Option<&ActorRecord<'_>>,
    ) {
        let SpeculativeState { overlay, head, buffers, .. } = &mut *self.fork;
        let Buffers { record: bytes, patch, result, .. } = buffers;
        let new = record.map(|record| {
            record.write(bytes);
            &bytes[..]
        });
        if new == old {
            return;
        }

        let stored = old.map(ActorRecord::of);
        let before = match &stored {
            Some(old) if old.written_by.is_some() => Before::Result(Timers::of(old)),
            Some(old) => Before::Format1(Timers::of(old)),
            None => Before::Absent,
        };
        let is_short_workflow = |new: &[u8]| {
            SHORT_WORKFLOW_BYTES.contains(&new.len())
                && head.workflows.contains_key(&actor.type_name)
        };
        let change = match (before, old, new) {
            (Before::Result(before), Some(old), Some(new))
                if !is_short_workflow(new) && patch::write(old, new, patch) =>
            {
                match record.map(Timers::of) {
                    Some(after) if after != before => Change::PatchWithTimers(patch, after),
                    _ => Change::Patch(patch),
                }
            }
            (.., Some(new)) => Change::Put(new),
            (.., None) => Change::Delete,
        };
        emit(&Step::Write { before, change }, &mut self.cursor, head, result);

        let old_entries = stored.map(|stored| stored.entries).unwrap_or_default();
        let new_entries = record.map(|record| record.entries).unwrap_or_default();
        for entry in difference(old_entries, new_entries) {
            if Bug::KeepIndexEntry.is_planted() {
                continue;
            }
            emit(&Step::Index(entry, false), &mut self.cursor, head, result);
        }
        for entry in difference(new_entries, old_entries) {
            emit(&Step::Index(entry, true), &mut self.cursor, head, result);
        }

        if Bug::ForgetOverlay.is_planted() {
            return;
        }
        overlay.put(self.commit.op.0, actor, new);
    }
}
