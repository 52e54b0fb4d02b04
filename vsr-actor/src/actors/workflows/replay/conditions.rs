//! The state as the code sees it, and the waits that depend on it.

use super::operations::LoadedWorkflow;
use crate::actors::workflows::{messages::encoded, state::StoredState};
use std::{mem, thread::ThreadId};

pub(super) type Condition = Box<dyn Fn(&StoredState) -> bool + Send>;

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
        change: impl FnOnce(&StoredState) -> (StoredState, T),
    ) -> T {
        let before = self.lock_for_code().state.clone().unwrap_or_default();
        let barred = self.bar_context();
        let (after, output) = change(&before);
        drop(barred);

        self.set_state(after);
        output
    }

    pub(super) fn set_state(&self, state: StoredState) {
        self.lock().state = Some(state.clone());
        let conditions = mem::take(&mut self.lock().conditions);
        for (id, condition) in conditions {
            self.await_condition(id, condition);
        }
    }

    /// Completes a timer if its condition holds, and otherwise keeps that for the next change.
    pub(in crate::actors::workflows) fn await_condition(&self, id: u32, condition: Condition) {
        let state = self.lock().state.get_or_insert_default().clone();
        if !self.lock().open.get(&id).is_some_and(|timer| timer.is_wanted) {
            return;
        }

        let barred = self.bar_context();
        let holds = condition(&state);
        drop(barred);
        if holds {
            self.lock().complete(id, Ok(encoded(&true)));
        } else {
            self.lock().conditions.push((id, condition));
        }
    }
}
