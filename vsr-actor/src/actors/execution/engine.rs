//! Begins one result, and adds steps to it. The other files of this module extend [`Engine`], each with one job.

use super::{Committed, SpeculativeState};
use crate::{
    Commit,
    actors::{
        model::{ActorFormat, ActorId, Encoded, bugs::Bug, value::append},
        results::{Cursor, Header, Step},
        state::{ResidentState, history::begins_restored_group, record::ActorRecord},
    },
    encoding::results::ExecutionBudget,
    util::mix,
};
use smol_str::SmolStr;
use std::time::Duration;
use vsr_disk::ReadError;

/// How long one result continues with timers and queued messages. Later ticks do the rest.
pub(super) const DELIVERY_TIME: Duration = Duration::from_millis(50);

/// Writes one result. Each step is also applied to `fork`, so that the next handler sees it.
pub(super) struct Engine<'a> {
    pub(super) fork: &'a mut SpeculativeState,
    pub(super) committed: &'a Committed,
    pub(super) commit: &'a Commit,
    pub(super) budget: &'a ExecutionBudget,
    pub(super) cursor: Cursor,
    /// Whether the request stores its reply under an idempotency key.
    pub(super) has_new_key: bool,
}

impl<'a> Engine<'a> {
    /// Starts a result with its header, and with the steps that a new primary or version needs.
    pub(super) fn begin(
        fork: &'a mut SpeculativeState,
        committed: &'a Committed,
        commit: &'a Commit,
        budget: &'a ExecutionBudget,
    ) -> Self {
        let distance = commit.op.0.wrapping_sub(fork.head.history.head().op);
        let writer = fork.binary.version;
        let result = &mut fork.buffers.result;
        result.clear();
        // `results::split` writes the frame into this byte.
        result.push(0);
        append(&Header { distance, writer }, result);

        // This needs the version of the previous result, which `Cursor::begin` overwrites.
        let may_begin_format = fork.may_begin_format(commit.version);
        if fork.versions.active != commit.version {
            fork.versions = fork.head.versions(writer, commit.version);
        }
        fork.has_met_culprit = false;
        let data_end = (!fork.has_era).then(|| fork.head.reconciled_until());
        let cursor = Cursor::begin(&mut fork.head, commit, writer);
        let begins_era = !fork.has_era && !Bug::KeepEra.is_planted();
        fork.has_era = true;

        let mut engine = Self { fork, committed, commit, budget, cursor, has_new_key: false };
        if begins_era {
            engine.emit(&Step::BeginEra(mix(commit.seed ^ mix(commit.view.0))));
        }
        if let Some(time) = data_end {
            engine.note_data_end(time);
            if begins_restored_group(distance) {
                engine.note_resumption();
            }
        }
        if may_begin_format {
            engine.begin_formats();
        }
        if engine.fork.catalog.redefines(&engine.fork.head) {
            engine.define();
        }
        engine.end_pauses_of_other_programs();
        engine
    }

    /// Begins each format that the group lacks, and that all members can read.
    #[cold]
    fn begin_formats(&mut self) {
        let formats = [
            (ActorFormat::Six, Step::BeginFormat6),
            (ActorFormat::Seven, Step::BeginFormat7),
            (ActorFormat::Eight, Step::BeginFormat8),
        ];
        for (format, step) in formats {
            if self.fork.head.format < format && format <= self.fork.readable_format {
                self.emit(&step);
            }
        }
    }

    /// Records when the data ends, if this is the first operation after a restore or a force.
    #[cold]
    fn note_data_end(&mut self, time: u64) {
        let sagas = &self.fork.head.sagas;
        if sagas.restored_op == self.commit.op.0 {
            self.note(sagas.note_of_data_end(time));
        }
    }

    /// Records that a restored group starts or ends a hold now, from which its idempotency keys age again.
    #[cold]
    pub(super) fn note_resumption(&mut self) {
        let sagas = &self.fork.head.sagas;
        if sagas.data_end().is_some() {
            self.note(sagas.note_of_resumption(self.commit.timestamp));
        }
    }

    fn note(&mut self, text: SmolStr) {
        let note = ActorId { type_name: text, key: Default::default() };
        self.emit(&Step::Visited((&note).into()));
        self.emit(&Step::FirstSaga);
    }

    /// Records a step. Returns the count of a command, and 0 for any other step.
    pub(super) fn emit(&mut self, step: &Step<'_>) -> u64 {
        emit(step, &mut self.cursor, &mut self.fork.head, &mut self.fork.buffers.result)
    }

    pub(super) fn record(&self, actor: &ActorId) -> Result<Option<Encoded>, ReadError> {
        self.fork.overlay.record(self.committed, actor, self.budget)
    }

    /// Emits a step that takes a message from its place, or that makes its actor wait. `stored` is that actor.
    pub(super) fn emit_move(&mut self, step: &Step<'_>, actor: &ActorId, stored: Option<&[u8]>) {
        self.emit(step);
        if matches!(step, Step::Wait(..) | Step::Proceed(..))
            && let Some(record) = stored.map(ActorRecord::of)
            && !self.is_from_key_table(actor, &record)
            && let Some(due) = record.first_due()
        {
            self.emit(&Step::Reindex(actor.into(), due));
            // The committed index does not know of this yet.
            self.fork.overlay.put(self.commit.op.0, actor, stored);
        }
    }
}

/// Adds a step to the result, and applies it to the head as every replica will.
pub(super) fn emit(
    step: &Step<'_>,
    cursor: &mut Cursor,
    head: &mut ResidentState,
    result: &mut Vec<u8>,
) -> u64 {
    append(step, result);
    cursor.step(head, step)
}
