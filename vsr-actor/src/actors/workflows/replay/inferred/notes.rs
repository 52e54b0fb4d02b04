//! What the inference notes while the code runs.

use super::{
    actions::UndoAction,
    clues::{Clues, StandIn},
    resume::EarlierRun,
};
use crate::actors::{
    workflow_data::{journal::Outcome, state_change::StoredState},
    workflows::replay::{
        Moment,
        history::{Record, Signature},
    },
};
use std::mem;

#[derive(Default)]
pub(in crate::actors::workflows::replay) struct Notes {
    /// The operation whose outcome has begun this moment.
    pub(super) last_taken: Option<u32>,
    /// How often the code has taken a value out of its state.
    pub(super) state_reads: u64,
    /// The moment at which a trial leaves the journal, and the state before each of its writes from then on.
    pub(super) trial_until: Option<Moment>,
    pub(super) before_writes: Vec<(Moment, StoredState)>,
    pub(super) undo_actions: Vec<UndoAction>,
    /// The index of the current undo action and its earlier run, once the actions have begun.
    pub(super) undoing: Option<(usize, EarlierRun)>,
    /// In a trial, an operation that has this outcome at its first poll, and the undo actions before that poll.
    pub(super) planted: Option<(u32, Outcome)>,
    pub(super) actions_before_planted: usize,
}

impl Notes {
    pub(in crate::actors::workflows::replay) fn new(
        trial_until: Option<Moment>,
        planted: Option<(u32, Outcome)>,
    ) -> Self {
        Self { trial_until, planted, ..Self::default() }
    }

    /// Returns the index of the undo action that has begun last.
    pub(in crate::actors::workflows::replay) fn current_action(&self) -> Option<usize> {
        self.undoing.as_ref().map(|(index, _)| *index)
    }

    /// In a retried action, returns the operation that a new one repeats, and whether its outcome stands.
    pub(in crate::actors::workflows::replay) fn resume(
        &mut self,
        signature: &Signature,
    ) -> Option<(Record, bool)> {
        let (_, earlier_run) = self.undoing.as_mut()?;
        earlier_run.claim(signature)
    }

    pub(in crate::actors::workflows::replay) fn clues(
        &self,
        value_type: &'static str,
        stand_in: StandIn,
        is_from_earlier_run: bool,
    ) -> Clues {
        let times_read = self.undoing.as_ref().map_or(0, |(_, run)| run.times_read);
        Clues { value_type, is_from_earlier_run, stand_in, times_read, taken_at: None }
    }

    pub(in crate::actors::workflows::replay) fn has_actions(&self) -> bool {
        !self.undo_actions.is_empty()
    }

    pub(in crate::actors::workflows::replay) fn take_actions(&mut self) -> Vec<UndoAction> {
        mem::take(&mut self.undo_actions)
    }

    pub(in crate::actors::workflows::replay) fn take_planted(
        &mut self,
        id: u32,
    ) -> Option<Outcome> {
        let (_, outcome) = self.planted.take_if(|(planted, _)| *planted == id)?;
        self.actions_before_planted = self.undo_actions.len();
        Some(outcome)
    }

    /// Notes a closure for the state that has returned a `T`.
    pub(in crate::actors::workflows::replay) fn note_access<T>(
        &mut self,
        moment: Moment,
        before: StoredState,
        after: &StoredState,
    ) {
        // A closure that returns `()` counts only as a write.
        self.state_reads += u64::from(size_of::<T>() > 0);

        if self.trial_until.is_some_and(|until| moment >= until) && after.value != before.value {
            self.before_writes.push((moment, before));
        }
    }

    pub(in crate::actors::workflows::replay) fn note_condition(&mut self) {
        self.state_reads += 1;
    }
}
