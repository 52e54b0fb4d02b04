//! The state as the code sees it, and the waits that depend on it.

use super::operations::LoadedWorkflow;
use crate::actors::workflows::{messages::encoded, state::StoredState, state_change::StateChange};
use std::{mem, thread::ThreadId};

pub(super) type Condition = Box<dyn Fn(&StoredState) -> bool + Send>;

/// Whether the binary with this version can read a state.
pub(super) type CanLoad = fn(&StoredState, u32) -> bool;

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
        can_load: CanLoad,
        change: impl FnOnce(&StoredState) -> (StoredState, T),
    ) -> T {
        let before = self.lock_for_code().state.clone().unwrap_or_default();
        let barred = self.bar_context();
        let (after, output) = change(&before);
        drop(barred);

        let mut operations = self.lock();
        operations.can_load_state = Some(can_load);
        if after.value != before.value {
            operations.state_written_at = Some(operations.moment);
        }
        operations.state = Some(after);
        operations.has_new_state = true;
        output
    }

    pub(super) fn take_update(&self, change: StateChange) -> Result<(), String> {
        // When the update was accepted, the journal had all that the code had stopped.
        let operations = self.lock();
        let mut stopped = operations.stops.iter().filter_map(|id| operations.open.get(id));
        if let Some(wait) = stopped.find(|operation| operation.is_issued && operation.label.kind.is_timer()) {
            return Err(format!(
                "the code now ends `{}` before an update that was accepted during it: guard the change with `cx.version()`",
                wait.label
            ));
        }
        drop(operations);

        self.apply(change);
        Ok(())
    }

    pub(super) fn apply(&self, change: StateChange) {
        let current = self.lock().state.take();
        let can_load = self.lock().can_load_state;
        let changed = match current.zip(can_load) {
            Some((current, can_load)) => {
                change.applied_to(&current, |state| can_load(state, self.origin.deployed))
            }
            None => change.after,
        };

        let mut operations = self.lock();
        operations.state = Some(changed);
        operations.has_new_state = true;
    }

    /// Ends the first wait whose condition holds. The code reacts to that before the next is checked, because it may use
    /// up what both have waited for.
    pub(super) fn check_conditions(&self) {
        let mut conditions = mem::take(&mut self.lock().conditions).into_iter();
        let has_ended_one = conditions.any(|(id, condition)| self.await_condition(id, condition));

        let mut operations = self.lock();
        operations.conditions.extend(conditions);
        operations.has_new_state = has_ended_one;
    }

    /// Completes a timer if its condition holds, and otherwise keeps that for the next change. Returns whether it holds.
    pub(in crate::actors::workflows) fn await_condition(&self, id: u32, condition: Condition) -> bool {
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
