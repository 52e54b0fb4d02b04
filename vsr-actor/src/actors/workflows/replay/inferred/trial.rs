//! A *trial* is a second replay that finds out what the code would do with another outcome. It ends
//! with the function, and none of its operations is carried out.

use crate::{
    actors::{
        workflow_data::{journal::Outcome, state_change::StateChange},
        workflows::replay::{LoadedWorkflow, Moment, Origin, Replay},
    },
    util::caught,
};
use std::{mem, sync::Arc};

impl Replay {
    pub(super) fn trial(origin: &Arc<Origin>, until: Moment) -> Self {
        Self::at_start(origin.clone(), Some(until))
    }

    /// Shows a trial one outcome, and returns whether its code has taken it.
    pub(super) fn offer(&mut self, id: u32, outcome: Outcome) -> bool {
        let Some(workflow) = self.workflow().cloned() else { return false };
        workflow.lock().outcomes.insert(id, 0, outcome);
        let waker = workflow.lock().outcomes.show(id);
        if let Some(waker) = waker {
            waker.wake();
        }

        // The real run never takes this path, so a mistake on it must not make that stuck.
        _ = caught(|| self.poll());
        workflow.lock().inferred.last_taken == Some(id)
    }
}

impl LoadedWorkflow {
    /// Returns what a trial has written from this moment on, and forgets that.
    pub(super) fn take_writes(&self, since: Moment) -> Option<StateChange> {
        let writes = mem::take(&mut self.lock().inferred.before_writes);
        let (_, before) = writes.into_iter().find(|(moment, _)| *moment >= since)?;
        let (after, state_type) = self.typed_state()?;
        let before = if before.value.is_empty() {
            (state_type.initial)(self.origin.deployed)?
        } else {
            before
        };

        let old = (state_type.content)(&before, self.origin.deployed);
        let new = (state_type.content)(&after, self.origin.deployed);
        (old != new).then(|| StateChange::between(&before, after))
    }
}
