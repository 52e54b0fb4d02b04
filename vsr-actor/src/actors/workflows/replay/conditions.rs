//! The state as the code sees it, and the waits that depend on it.

use super::operations::{Condition, LoadedWorkflow};
use crate::actors::{
    workflow_data::{
        control::encoded,
        state_change::{StateChange, StoredState},
    },
    workflows::state::StateType,
};
use std::{mem, thread::ThreadId};

/// Makes each use of the context panic, until it is dropped.
struct Barred<'a> {
    workflow: &'a LoadedWorkflow,
    poller: Option<ThreadId>,
}

impl Drop for Barred<'_> {
    fn drop(&mut self) {
        self.workflow.lock().poller = self.poller;
    }
}

impl LoadedWorkflow {
    fn bar_context(&self) -> Barred<'_> {
        Barred { workflow: self, poller: self.lock().poller.take() }
    }

    pub(in crate::actors::workflows) fn change_state<T>(
        &self,
        state_type: StateType,
        change: impl FnOnce(&StoredState) -> (StoredState, T),
    ) -> T {
        let before = self.lock_for_code().state.clone().unwrap_or_default();
        let barred = self.bar_context();
        let (after, output) = change(&before);
        drop(barred);

        let mut operations = self.lock();
        operations.state_type = Some(state_type);
        let moment = operations.moment;
        operations.inferred.note_access::<T>(moment, before, &after);

        operations.state = Some(after);
        operations.has_new_state = true;
        output
    }

    pub(super) fn take_update(&self, change: StateChange) -> Result<(), String> {
        // When the update was accepted, the journal had all that the code had stopped.
        let operations = self.lock();
        let mut stopped = operations.stops.iter().filter_map(|id| operations.open.get(id));
        if let Some(wait) =
            stopped.find(|operation| operation.is_issued && operation.label.kind.is_timer())
        {
            return Err(format!(
                "the code now ends `{}` before an update that was accepted during it: guard the change with `cx.version()`",
                wait.label
            ));
        }
        drop(operations);

        if let Some(field) = self.conflict_with(&change) {
            return Err(format!(
                "an accepted update has changed {field}, which the code now leaves with another value before it: guard \
                 the change with `cx.version()`"
            ));
        }

        self.apply(change);
        Ok(())
    }

    /// Names a part of the state that has another value than the change has replaced.
    pub(super) fn conflict_with(&self, change: &StateChange) -> Option<String> {
        let (current, StateType { content, .. }) = self.typed_state()?;
        change.conflict_with(&current, |state| content(state, self.origin.deployed))
    }

    pub(super) fn typed_state(&self) -> Option<(StoredState, StateType)> {
        let state_type = self.lock().state_type.or(self.origin.code.state_type)?;
        let written = self.lock().state.clone().filter(|state| !state.value.is_empty());
        let state = written.or_else(|| (state_type.initial)(self.origin.deployed))?;
        Some((state, state_type))
    }

    pub(super) fn apply(&self, change: StateChange) {
        let changed = match self.typed_state() {
            Some((current, StateType { content, .. })) => {
                change.applied_to(&current, |state| content(state, self.origin.deployed).is_some())
            }
            None => change.after,
        };

        let mut operations = self.lock();
        operations.state = Some(changed);
        operations.has_new_state = true;
    }

    /// Lets a condition end a timer. Even one that holds already waits for its turn, because another
    /// branch may be about to use up what it has found.
    pub(in crate::actors::workflows) fn await_condition(&self, id: u32, condition: Condition) {
        let mut operations = self.lock();
        operations.conditions.push((id, condition));
        operations.has_new_state = true;
        operations.inferred.note_condition();
    }

    /// Ends the first wait whose condition holds. The code reacts to that before the next is checked, because it may use
    /// up what both have waited for.
    pub(super) fn check_conditions(&self) {
        let mut conditions = mem::take(&mut self.lock().conditions).into_iter();
        let has_ended_one = conditions.any(|(id, condition)| self.check_condition(id, condition));

        let mut operations = self.lock();
        operations.conditions.extend(conditions);
        operations.has_new_state = has_ended_one;
    }

    /// Completes a timer if its condition holds, and otherwise keeps that for the next change. Returns whether it holds.
    fn check_condition(&self, id: u32, condition: Condition) -> bool {
        let state = self.lock().state.get_or_insert_default().clone();
        if !self.lock().open.get(&id).is_some_and(|timer| timer.is_wanted) {
            return false;
        }

        let barred = self.bar_context();
        let holds = condition(&state);
        drop(barred);
        if holds {
            self.lock().complete(id, Ok(encoded(&true)));
        } else {
            self.lock().conditions.push((id, condition));
        }
        holds
    }
}
