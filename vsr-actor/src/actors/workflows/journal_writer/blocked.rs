//! Stuck workflows, and the operations that wait for a higher limit or an operator.

use super::JournalWriter;
use crate::actors::{
    model::{Failure, outputs::Output},
    state::resident::shortened,
    workflow_data::{
        control::{Obstacle, TURN_ID, Waiter},
        stored::{PendingOperation, Stuck},
    },
    workflows::WorkflowError,
};
use std::mem;

/// A stuck workflow is tried again after as long as it has been stuck, within these milliseconds.
const RETRY_MIN: u64 = 5000;
const RETRY_MAX: u64 = 600_000;

impl Obstacle {
    /// Whether a child has turned the workflow away, so that there is no outcome to wait for.
    pub(super) fn is_of_child(&self) -> bool {
        matches!(self, Self::UndoneChild(_) | Self::CrowdedChild(_))
    }

    fn explanation(&self) -> String {
        match self {
            Self::NoEffect(reason) => format!("cannot run: {reason}"),
            Self::Unencodable(reason) => format!("has succeeded, but {reason}. Deploy code with another result, and retry the workflow"),
            Self::LargeResult(bytes) => format!("has succeeded, but its result has {bytes} bytes: raise message_bytes_max"),
            Self::NoRoom(_) => "has succeeded, but the journal has no room for its result: raise state_bytes_max".into(),
            Self::CrowdedChild(_) => "has too many parents, so this one asks again later".into(),
            Self::DeadLetter => "has a result for which the journal has no room: raise state_bytes_max, and retry the dead letters".into(),
            Self::UndoneChild(_) => "has completed for another workflow, which has run undo actions since. Retry this \
                workflow to accept that result, or delete the child first to run it again"
                .into(),
        }
    }
}

impl JournalWriter<'_, '_> {
    /// A stuck workflow holds a timer and no effect, so that a bad release cannot fill the table of effects.
    pub(super) fn get_stuck(&mut self, reason: &str) {
        let reason = shortened(reason);
        if self.progress.stuck.is_none() {
            tracing::warn!(target: "vsr::actors", actor = %self.call.actor, reason, "a workflow is stuck");
        }

        let since = self.progress.stuck.as_ref().map_or(self.now, |stuck| stuck.since);
        let retry_at = Some(self.now + (self.now - since).clamp(RETRY_MIN, RETRY_MAX));
        self.progress.stuck = Some(Stuck { since, reason: reason.into(), retry_at });
    }

    /// The code no longer leads to a step. It is requested again after the next turn that succeeds.
    pub(super) fn step_stuck(&mut self, id: u32, reason: &str, may_have_run: bool) {
        let Some(PendingOperation::Step { effect, .. }) = self.open(id) else { return };
        *effect = None;
        self.get_stuck(reason);

        if may_have_run && self.format().records_attempts() {
            self.safeguards.repeats.insert(id);
        } else if !may_have_run && self.progress.is_cancelled && !self.safeguards.is_undoing {
            self.done(id, Err(WorkflowError::Cancelled));
        }
    }

    pub(super) fn take_obstacle(
        &mut self,
        Waiter { run, id }: Waiter,
        obstacle: Obstacle,
    ) -> Result<(), Failure> {
        let is_running = run == self.progress.run && self.progress.end.is_none();
        let is_open = is_running && (id == TURN_ID || self.open(id).is_some());
        if !is_open {
            return match obstacle {
                Obstacle::UndoneChild(_) => Err(self.unnoticed_child("its work was undone")),
                _ => Ok(()),
            };
        }

        if obstacle.is_of_child() && self.progress.is_cancelled && !self.safeguards.is_undoing {
            self.leave_child(id);
        } else {
            self.block(id, obstacle);
        }
        Ok(())
    }

    pub(super) fn block(&mut self, id: u32, obstacle: Obstacle) {
        if let Some(PendingOperation::Step { effect, .. }) = self.open(id) {
            *effect = None;
            self.safeguards.repeats.insert(id);
        }
        if !matches!(obstacle, Obstacle::NoEffect(_)) && !obstacle.is_of_child() {
            self.safeguards.succeeded.insert(id);
        }
        self.safeguards.blocked.insert(id, obstacle);
        self.explain_first_obstacle();
    }

    fn explain_first_obstacle(&mut self) {
        let Some((&id, obstacle)) = self.safeguards.blocked.first_key_value() else { return };
        let explanation = obstacle.explanation();
        let subject = match self.open(id) {
            Some(PendingOperation::Step { name, .. }) => format!("the step {name:?}"),
            Some(PendingOperation::Child(child)) => format!("the child {child}"),
            Some(_) => "a call".into(),
            None => "its code".into(),
        };
        self.get_stuck(&format!("{subject} {explanation}"));
    }

    /// Tries the operations again whose limits may have room by now, or for an operator all that can be tried. The next
    /// turn requests the steps.
    pub(super) fn unblock(&mut self, is_operator: bool) {
        for (id, obstacle) in mem::take(&mut self.safeguards.blocked) {
            let stays = match obstacle {
                Obstacle::DeadLetter => true,
                Obstacle::CrowdedChild(_) => false,
                _ if is_operator => false,
                Obstacle::LargeResult(bytes) => bytes > self.call.limits.message_bytes_max,
                Obstacle::NoRoom(bytes) => !self.has_room_for_result(bytes as usize),
                _ => true,
            };

            if stays {
                self.safeguards.blocked.insert(id, obstacle);
            } else if let Obstacle::UndoneChild(start) | Obstacle::CrowdedChild(start) = obstacle
                && let Some(PendingOperation::Child(child)) = self.open(id)
            {
                let child = child.clone();
                self.call.emit(|_| Ok(Output::Send(child, start)));
            }
        }
        self.explain_first_obstacle();
    }

    /// Returns whether there were any.
    pub(super) fn give_up_blocked_steps(&mut self) -> bool {
        let blocked: Vec<_> = self.safeguards.blocked.keys().copied().collect();
        for id in &blocked {
            if let Some(PendingOperation::Step { name, .. }) = self.open(*id) {
                let error = WorkflowError::GaveUp {
                    step: name.to_string(),
                    reason: "an operator has cancelled the stuck workflow".into(),
                };
                self.done(*id, Err(error));
            }
        }
        self.safeguards.blocked.len() < blocked.len()
    }
}
