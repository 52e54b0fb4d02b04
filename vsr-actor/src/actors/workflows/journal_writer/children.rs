//! The messages between parents and children. Several parents may await one child, but only one has started it.

use super::JournalWriter;
use crate::actors::{
    model::{ActorId, Encoded, Failure, limits::at_most},
    workflow_data::{
        control::{Control, Obstacle, Parent, Waiter},
        format::Format,
        journal::{Attempts, Entry, Outcome},
        stored::{PendingOperation, Safeguards},
        terms::Role,
    },
    workflows::WorkflowError,
};
use std::fmt::Display;

/// The most workflows that await one child.
const PARENTS_MAX: u64 = 100;

/// The sender of a start.
#[derive(Clone, Copy)]
pub(in crate::actors::workflows) enum Starter {
    Caller,
    /// A parent whose journal has format 1.
    Format1(Waiter),
    Parent(Parent),
}

impl Starter {
    fn role(self) -> Option<Role> {
        if let Self::Parent(parent) = self { parent.role } else { None }
    }

    pub(super) fn start_op(self) -> Option<u64> {
        if let Self::Parent(parent) = self { parent.start_op } else { None }
    }

    pub(super) fn is_exclusive(self) -> bool {
        self.role().is_some_and(|role| role != Role::Independent)
    }

    pub(super) fn waiter(self) -> Option<Waiter> {
        match self {
            Self::Caller => None,
            Self::Format1(waiter) | Self::Parent(Parent { waiter, .. }) => Some(waiter),
        }
    }
}

/// The child's side.
impl JournalWriter<'_, '_> {
    /// Lets a saga run its own child again, with new keys, if the work of the last run does not stand.
    pub(super) fn make_room_for_retry(&mut self, starter: Starter) {
        if self.is_child_of(starter) && self.can_run_again() {
            self.delete();
        }
    }

    /// Whether the sender is the saga that has started this workflow.
    fn is_child_of(&self, starter: Starter) -> bool {
        starter.role().is_some() && self.safeguards.parent.as_ref() == self.call.sender
    }

    pub(super) fn can_run_again(&self) -> bool {
        let has_failed = matches!(self.progress.end, Some((_, Err(_))));
        let needs_operator = self.progress.is_unfinished() || self.is_possible_loss();
        (has_failed || self.safeguards.undone_by.is_some()) && !needs_operator
    }

    /// A second run would erase the mark, and the timeline that an operator needs.
    fn is_possible_loss(&self) -> bool {
        self.safeguards.declared.possible_loss.is_some()
    }

    pub(super) fn check_sharing(&self, starter: Starter) -> Result<(), Failure> {
        let is_taken = self.safeguards.declared.is_exclusive && starter.waiter().is_some();
        if !is_taken && !starter.is_exclusive() {
            return Ok(());
        }

        let has_failed = matches!(self.progress.end, Some((_, Err(_))));
        if has_failed && self.is_child_of(starter) && self.is_possible_loss() {
            let child = self.call.actor;
            return Err(Failure::not_applicable(format!(
                "the child {child} is a possible loss: settle that, run `workflows resolve`, and then retry"
            )));
        }
        Err(Failure::ChildTaken)
    }

    /// Answers a parent, or lets it wait. Returns the error for any other sender.
    pub(super) fn admit(
        &mut self,
        starter: Starter,
        input: &Encoded,
        accepted: Result<(), Failure>,
    ) -> Result<(), Failure> {
        let Some((sender, waiter)) = self.call.sender.cloned().zip(starter.waiter()) else {
            return accepted;
        };
        self.safeguards.turned_away.remove(&waiter.run);
        // The key of a failed child counts as undone too, so that its owner can start it again.
        let is_undone = self.safeguards.undone_by.is_some_and(|run| run != waiter.run)
            && !matches!(self.outcome(), Some(Err(_)));

        match (accepted.and(self.check_parent(&sender)), starter) {
            (Err(Failure::TooLarge { .. }), Starter::Parent(parent)) => {
                let start = (self.rules.start_for)(input, parent)?;
                self.turn_away(sender, waiter, Obstacle::CrowdedChild(start));
            }
            (Err(failure), Starter::Parent(_)) => {
                self.send(sender, Control::NotStarted(waiter, failure))
            }
            (Err(failure), _) => self.tell(sender, waiter, Err(failure.into())),
            (Ok(()), Starter::Parent(parent)) if is_undone && !parent.accepts_undone => {
                let start =
                    (self.rules.start_for)(input, Parent { accepts_undone: true, ..parent })?;
                self.turn_away(sender, waiter, Obstacle::UndoneChild(start));
            }
            (Ok(()), _) => match self.outcome() {
                Some(outcome) => self.tell(sender, waiter, outcome),
                None => self.progress.parents.push((sender, waiter)),
            },
        }
        Ok(())
    }

    /// Returns the result of a workflow that has ended, or that of an expired saga if its key has it.
    fn outcome(&self) -> Option<Outcome> {
        if let Some((_, outcome)) = &self.progress.end {
            return Some(outcome.clone());
        }

        // No check before a deploy reads the kept keys, so the type may have changed since.
        match self.safeguards.kept_end.as_ref()?.result()? {
            Ok(output) => (self.rules.check_output)(output).ok().map(Ok),
            Err(error) => Some(Err(error.clone())),
        }
    }

    fn turn_away(&mut self, parent: ActorId, waiter: Waiter, obstacle: Obstacle) {
        self.safeguards.turned_away.insert(waiter.run);
        self.send(parent, Control::Blocked(waiter, obstacle));
    }

    fn check_parent(&self, parent: &ActorId) -> Result<(), Failure> {
        if self.safeguards.key_kept_since.is_some() && self.outcome().is_none() {
            return Err(Failure::NoWorkflow);
        }
        if parent == self.call.actor && self.format().tracks_children() {
            return Err(Failure::OwnChild);
        }

        let parents = self.progress.parents.len() as u64 + 1;
        at_most("the number of parents", parents, self.within_outputs(PARENTS_MAX))
    }

    /// A parent no longer wants the result. That cancels the child once its owner and all who wait have said so.
    pub(super) fn release(&mut self, parent: Waiter, needs_result: bool) {
        self.safeguards.turned_away.remove(&parent.run);
        let parents = &mut self.progress.parents;
        let Some(index) = parents.iter().position(|(_, waiter)| *waiter == parent) else { return };

        let Safeguards { released_by, owner, is_committed, seed, .. } = &mut *self.safeguards;
        let tracks_children = Format::of(*seed).tracks_children();
        if tracks_children {
            released_by.insert(parent.run);
        }
        let is_unwanted = owner.is_some_and(|owner| released_by.contains(&owner))
            && parents.iter().all(|(_, waiter)| released_by.contains(&waiter.run));

        // The parent of a committed child must learn what that has done, so it stays.
        if is_unwanted || !tracks_children {
            self.cancel();
        } else if !needs_result && !*is_committed {
            if *owner != Some(parent.run) {
                released_by.remove(&parent.run);
            }
            let (detached, waiter) = parents.remove(index);
            self.tell(detached, waiter, Err(WorkflowError::Cancelled));
        }
    }

    pub(super) fn mark_undone(&mut self, parent: u64) {
        let is_kept_child =
            self.safeguards.key_kept_since.is_some() && self.safeguards.parent.is_some();
        if matches!(self.outcome(), Some(Ok(_))) || is_kept_child {
            self.safeguards.undone_by = Some(parent);
            self.undo_children(parent);
        } else if self.is_saga() && self.progress.end.is_some() {
            // An operator has settled it as failed.
            self.undo_children(parent);
        }
    }

    pub(super) fn undo_children(&mut self, parent: u64) {
        // One message has few outputs, so the workflow reminds itself of the remaining children.
        let batch = self.within_outputs(PARENTS_MAX) as usize;
        let remaining = self.safeguards.children.len().saturating_sub(batch);
        for child in self.safeguards.children.split_off(remaining) {
            self.send(child, Control::Undone { by: parent });
        }
        if remaining > 0 {
            self.send(self.call.actor.clone(), Control::Undone { by: parent });
        }
    }

    /// Sends a parent the outcome that it waits for.
    pub(super) fn tell(&mut self, parent: ActorId, waiter: Waiter, outcome: Outcome) {
        let control = match outcome {
            Err(error) if self.is_saga() => Control::SagaFailed(waiter, error),
            Err(error) if self.safeguards.has_final_work => {
                Control::FailedAfterCommit(waiter, error)
            }
            outcome => Control::Done(waiter, outcome, Attempts::default()),
        };
        self.send(parent, control);
    }
}

/// The parent's side.
impl JournalWriter<'_, '_> {
    /// Stops waiting for a child that has turned this workflow away, and lets that child expire.
    pub(super) fn leave_child(&mut self, id: u32) {
        if let Some(PendingOperation::Child(child)) = self.open(id) {
            let child = child.clone();
            self.send(child, Control::CancelChild(self.waiter(id)));
        }
        self.done(id, Err(WorkflowError::Cancelled));
    }

    pub(super) fn child_failed(&mut self, id: u32, error: WorkflowError) {
        let Some(PendingOperation::Child(child)) = self.open(id) else { return };
        let key = child.key().to_owned();
        let error =
            if self.format().tracks_children() { self.error_of_child(key, error) } else { error };
        self.done(id, Err(error));
    }

    /// Replaces the errors that would seem to describe the parent.
    fn error_of_child(&self, key: String, error: WorkflowError) -> WorkflowError {
        match error {
            WorkflowError::Cancelled
                if !self.progress.is_cancelled || self.safeguards.is_undoing =>
            {
                WorkflowError::ChildCancelled { key }
            }
            WorkflowError::UndoFailed(_) | WorkflowError::JournalFull => {
                WorkflowError::ChildFailed { key, reason: error.to_string() }
            }
            _ => error,
        }
    }

    pub(super) fn failed_after_commit(&mut self, id: u32, error: WorkflowError) {
        if self.format().records_commits() && self.open(id).is_some() {
            self.append_uncounted(&Entry::ChildCommitted(id), 0);
        }
        self.child_failed(id, error);
    }

    /// Fails if the code can no longer learn of the refusal, which then becomes a dead letter.
    pub(super) fn not_started(
        &mut self,
        Waiter { run, id }: Waiter,
        failure: Failure,
    ) -> Result<(), Failure> {
        if run != self.progress.run || self.open(id).is_none() {
            return Err(self.unnoticed_child(failure));
        }

        // The child has run before, and only its key is left.
        let has_expired = failure == Failure::NoWorkflow;
        let is_of_saga =
            self.call.sender.is_some_and(|child| self.call.sagas.types.contains(&child.type_name));
        if has_expired
            && (self.is_saga() || is_of_saga)
            && self.call.format.names_unknown_outcomes()
        {
            let error =
                WorkflowError::unknown("the child has run before, and its result has expired");
            self.finish(id, Err(error), Attempts::default());
        } else if has_expired && self.is_saga() {
            self.failed_after_commit(id, failure.into());
        } else {
            self.replied(id, Some(Err(failure)));
        }
        Ok(())
    }

    pub(super) fn unnoticed_child(&self, cause: impl Display) -> Failure {
        let child = self.call.sender.map(ToString::to_string).unwrap_or_default();
        Failure::Unnoticed { reason: format!("the child {child} has not started: {cause}") }
    }
}
