//! Writes the first results of a group that is restored from an archive. They record what the lost group did after the cut.
//!
//! They are part of the restored state, and in no log. So a group either knows all that it has lost, or does not exist.

use super::{Committed, SpeculativeState, capacity::Stopped, engine::Engine, handling::Message};
use crate::{
    Commit, OpNumber,
    actors::{
        handler::{
            catalog::Catalog,
            types::{Binary, Source},
        },
        model::{ActorFormat, ActorId, command::Command, workflow::WorkflowStatus},
        results::{
            self, Step,
            inquiry::{LossFinder, Losses},
        },
        state::{
            ResidentState, State,
            history::{awaits_jump, first_op_of_sequel},
            last_restore::Archived,
            record::ActorRecord,
        },
        workflow_data::{
            control::Control, journal::Kind, lost_run::LossNotice, maintenance::status_in,
            trail::Trail,
        },
    },
    encoding::results::{self as hooks, ExecutionBudget, Horizon, Lent},
};
use smol_str::SmolStr;
use std::{sync::Arc, vec};
use vsr_disk::ReadError;

pub(in crate::actors) struct Sequel {
    /// `None` once it has seen all results.
    finder: Option<LossFinder>,
    fork: SpeculativeState,
    /// That of the last result.
    commit: Commit,
    sagas: vec::IntoIter<(ActorId, LossNotice)>,
    /// The last result stores it.
    summary: Option<Archived>,
}

impl Sequel {
    /// Returns `None` for a format that has no sagas.
    pub(in crate::actors) fn after(
        state: &State,
        binary: Binary,
        catalog: &Arc<Catalog>,
    ) -> Option<Self> {
        let head = &state.head;
        let commit =
            Commit::unlogged(OpNumber(0), head.time.max(head.last_tick)).in_version(head.version);

        head.format.has_sagas().then(|| Self {
            finder: Some(LossFinder::new(state.clone(), binary.find)),
            fork: SpeculativeState::new(state, binary, catalog),
            commit,
            sagas: Vec::new().into_iter(),
            summary: None,
        })
    }

    /// Writes the next result into the fork's buffer. Returns `false` if none is left.
    fn write_result(&mut self, committed: &Committed) -> Result<bool, ReadError> {
        let Some(mut summary) = self.summary.take() else { return Ok(false) };
        let Commit { op, timestamp, version, .. } = self.commit;
        self.commit = Commit::unlogged(op.next(), timestamp).in_version(version);

        let mut budget = ExecutionBudget::default();
        budget.is_restoring = true;
        self.fork.rebase(committed);
        let mut engine = Engine::begin(&mut self.fork, committed, &self.commit, &budget);
        // No release that lacks this format can restore an archive, so none can have been a member of the new group.
        if engine.fork.head.format < ActorFormat::Eight {
            engine.emit(&Step::BeginFormat8);
        }

        match self.sagas.next() {
            Some((saga, notice)) => {
                engine.tell_of_lost_runs(&saga, notice, &mut summary)?;
                self.summary = Some(summary);
            }
            None => engine.store_summary(summary),
        }
        engine.emit(&Step::Reply(&[]));
        Ok(true)
    }
}

impl hooks::Sequel for Sequel {
    fn follow(&mut self, commit: &Commit, operation: &[u8]) -> Result<(), String> {
        self.finder.as_mut().map_or(Ok(()), |finder| finder.follow(commit, operation))
    }

    fn finish(&mut self, cut_op: u64, horizon: Horizon) {
        let Some(Losses { sagas, effects, head }) = self.finder.take().map(LossFinder::finish)
        else {
            return;
        };

        let unreconciled = unreconciled_since(&head, &horizon);
        let is_last = horizon.is_last && unreconciled.is_none();
        let is_complete = is_last && horizon.has_held_effects;
        self.summary = Some(Archived {
            unknown_since: (!is_complete).then_some(unreconciled.unwrap_or(horizon.end_time)),
            is_last,
            archive: horizon.archive,
            line: horizon.line,
            cut_op,
            end_op: horizon.end_op,
            end_time: horizon.end_time,
            continued_sagas: 0,
            later_sagas: 0,
            harmless_sagas: 0,
            other_effects: effects,
        });
        self.sagas = sagas.into_iter();
        self.commit.op = OpNumber(first_op_of_sequel(cut_op));
    }

    fn next_result(&mut self, committed: Lent) -> Result<Option<(Commit, &[u8])>, String> {
        let committed =
            committed.downcast::<Committed>().expect("the same state machine has lent it");
        if !self.write_result(&committed).map_err(|error| error.to_string())? {
            return Ok(None);
        }

        let result = &mut self.fork.buffers.result;
        results::split(result, usize::MAX, |_, _| ());
        Ok(Some((self.commit, result)))
    }
}

/// Returns what the lost group did not know itself, if it was still held after a restore of its own.
fn unreconciled_since(lost: &ResidentState, horizon: &Horizon) -> Option<u64> {
    if awaits_jump(lost.history.head(), OpNumber(horizon.end_op)) {
        return Some(lost.reconciled_until());
    }

    // It may have been a copy, beside which the original went on.
    let is_held = lost.effects.is_restored || lost.holds_sagas();
    let restore = lost.last_restore().filter(|_| is_held)?;
    restore.unknown_since().or(restore.archived.map(|archived| archived.end_time))
}

impl Engine<'_> {
    fn tell_of_lost_runs(
        &mut self,
        saga: &ActorId,
        notice: LossNotice,
        summary: &mut Archived,
    ) -> Result<(), ReadError> {
        let steps = names_of_steps(&notice);
        let old = self.record_for_handler(saga)?;
        let record = old.as_deref().map_or_else(ActorRecord::default, ActorRecord::of);

        let bytes = &Control::Lost(Box::new(notice)).into_bytes();
        let message =
            Message { to: saga, from: None, bytes, trace: None, timer: None, removal: None };
        let source = Source::Stored(self.fork.binary.version);
        if let Err(Stopped::Unread(error)) = self.handle(message, old.as_deref(), record, source) {
            return Err(error);
        }

        let before = old.as_deref().and_then(status_in);
        let asks = self.record(saga)?.as_deref().and_then(status_in) == Some(WorkflowStatus::Stuck);
        match (before, asks) {
            (Some(_), true) => summary.continued_sagas += 1,
            (None, true) => summary.later_sagas += 1,
            (_, false) if steps.is_empty() => summary.harmless_sagas += 1,
            (_, false) => steps
                .into_iter()
                .for_each(|name| *summary.other_effects.entry(name).or_default() += 1),
        }
        Ok(())
    }

    /// A timer, or the call of a saga that catches up, may request a lost effect again under a new key. So all effects
    /// with those names wait until an operator has compared them.
    fn store_summary(&mut self, summary: Archived) {
        for name in summary.other_effects.keys() {
            self.emit(&Step::Command(Command::HoldEffects(Some(name.clone())), &[]));
        }
        self.emit(&Step::Archived(Box::new(summary)));
    }
}

fn names_of_steps(notice: &LossNotice) -> Vec<SmolStr> {
    let operations = notice.runs.iter().flat_map(|run| Trail::of(&run.journal).operations);
    let labels = operations.map(|operation| operation.label);
    labels.filter(|label| label.kind == Kind::Step).map(|label| label.name).collect()
}
