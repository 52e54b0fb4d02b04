//! Runs the undo actions, and asks an operator where the inference has doubts.

use super::{
    actions::{ActionStates, UndoAction},
    dropped,
    failure::overlooked_failure,
    missed::{MissedAction, without_substitute},
};
use crate::actors::{
    model::{Encoded, Failure},
    workflow_data::{
        control::{Command, Control},
        journal::Kind,
        state_change::StateChange,
    },
    workflows::{
        WorkflowError,
        replay::{
            Moment,
            end::{end, idle},
            history::{Record, Signature},
            operations::{LoadedWorkflow, Operations},
        },
    },
};
use std::{collections::BTreeSet, mem, sync::Arc};

/// Precedes the first error in the text of a failed undo.
pub(in crate::actors::workflows) const FOLLOWED: &str = ". It followed: ";

impl Operations {
    /// Returns whether an action must run, which a tied one need not if its operation has had no effect.
    fn needs(&self, action: &UndoAction) -> bool {
        let Some(record) = action.code.tied_to.and_then(|id| self.history.get(&id)) else {
            return true;
        };
        // Only format 3 records that a tied call has changed nothing.
        if record.signature.kind == Kind::Call && record.is_repeatable {
            return false;
        }

        // In format 1, a step that has run can end with other errors too.
        record.has_succeeded()
            || record.is_unknown()
            || record.signature.kind == Kind::Step && !self.format.records_attempts()
    }

    /// Tells the completed children whose work these actions may undo, so that no later parent relies on it.
    fn mark_children(&mut self, actions: &[UndoAction], run: u64) {
        // An action that follows another operation is that one's, unless it also borders on the child.
        let may_undo = |child: &Record| {
            actions.iter().filter(|action| action.code.tied_to.is_none()).any(|action| {
                let cause = action.follows.and_then(|id| self.history.get(&id));
                cause.is_none_or(|cause| {
                    action.registered_at >= child.created_at
                        && child.clues.taken_at.is_none_or(|moment| cause.created_at < moment)
                })
            })
        };

        let records = self.history.range(self.committed_before..).map(|(_, record)| record);
        let undone = records.filter(|record| {
            record.child.is_some()
                && !record.is_undo
                && record.has_succeeded()
                && (record.has_tied_action || may_undo(record))
        });
        let children: Vec<_> = undone.filter_map(|record| record.child.clone()).collect();

        for child in children {
            let notice = Control::Undone { by: run }.into_message();
            self.note(Kind::Notice, Command::Send(child, notice));
        }
    }
}

impl UndoAction {
    /// An action never runs if it would read a state that lacks the writes of its own branch. It
    /// could repay the item of another.
    fn awaits_first_run(&self) -> bool {
        self.states.is_none() && !(self.missed_writes.is_some() && self.has_read_state)
    }
}

/// Runs the undo actions of a function that has failed, including those of its dropped branches.
pub(in crate::actors::workflows::replay) async fn undo_all(
    workflow: &Arc<LoadedWorkflow>,
    error: &WorkflowError,
) {
    let returned_at = workflow.lock().moment;
    Undoing { workflow, error, returned_at, applied_writes: BTreeSet::new() }.undo_all().await;
}

struct Undoing<'a> {
    workflow: &'a Arc<LoadedWorkflow>,
    /// The error of the function.
    error: &'a WorkflowError,
    returned_at: Moment,
    /// The dropped operations whose missed writes the state has by now.
    applied_writes: BTreeSet<u32>,
}

impl Undoing<'_> {
    async fn undo_all(mut self) {
        let findings = dropped::search(self.workflow);
        let mut actions = mem::take(&mut self.workflow.lock().inferred.undo_actions);
        let (certain, doubtful): (Vec<_>, Vec<_>) =
            findings.actions.into_iter().partition(|missed| missed.is_certain);
        actions.extend(certain.into_iter().map(|missed| missed.action));
        actions.retain(|action| self.workflow.lock().needs(action));

        if let Some(doubt) = self.doubt(findings.missed_commit).filter(|_| !actions.is_empty()) {
            self.ask_operator(format!(
                "nothing is undone yet, because {doubt}. \
                 Retry the workflow to undo it anyway, or resolve it to keep its work"
            ))
            .await;
        }

        let conflict = self.apply_missed_writes(&mut actions);
        let missed_write = conflict.or(findings.missed_write);
        let dropped =
            doubtful.first().map(|missed| missed.operation.clone()).or(missed_write.clone());
        self.run_until_done(&mut actions, dropped).await;

        if actions.iter().any(|action| action.has_read_state)
            && let Some(operation) =
                missed_write.or_else(|| dropped::write_behind_tied(self.workflow))
        {
            self.ask_about_write(operation).await;
        }

        let left = without_substitute(self.workflow, doubtful, &actions);
        self.ask_about_missed(left).await;
    }

    /// Gives the state what dropped branches would have written, once and in their order. Writes
    /// that would replace newer values stay with their actions: returns the operation of one.
    fn apply_missed_writes(&mut self, actions: &mut [UndoAction]) -> Option<Signature> {
        let mut conflict = None;
        for action in actions {
            let Some(writes) = action.missed_writes.take() else { continue };
            if self.applied_writes.contains(&writes.id) {
                continue;
            }

            if self.workflow.conflict_with(&writes.change).is_some() {
                conflict.get_or_insert(writes.operation.clone());
                action.missed_writes = Some(writes);
            } else {
                self.applied_writes.insert(writes.id);
                self.workflow.apply(writes.change);
            }
        }
        conflict
    }

    async fn ask_about_write(&self, operation: Signature) {
        self.ask_operator(format!(
            "the code has dropped {operation}, so the state that the undo actions have read does not know of it. \
             Undo it by hand if it has left something to undo, and then retry the workflow"
        ))
        .await;
    }

    /// Lets an operator decide about the missed actions that may or may not be needed.
    async fn ask_about_missed(&mut self, left: Vec<MissedAction>) {
        let (unknown, left): (Vec<_>, Vec<_>) =
            left.into_iter().partition(|missed| missed.is_unknown);
        if let Some(operation) = unknown.first().map(|missed| missed.operation.clone()) {
            self.ask_operator(format!(
                "the code has dropped {operation}, so its undo action was never registered ({} in all). \
                 Undo it by hand if it has left something to undo, and then retry the workflow",
                unknown.len()
            ))
            .await;
        }

        if let Some(MissedAction { operation, .. }) = left.first() {
            self.ask_operator(format!(
                "{operation} has succeeded after the code dropped it, so its undo action was never registered ({} in all). \
                 Retry the workflow to run that, or resolve it if the code has undone the work in another way",
                left.len()
            ))
            .await;

            let mut actions: Vec<_> = left.into_iter().map(|missed| missed.action).collect();
            let conflict = self.apply_missed_writes(&mut actions);
            self.run_until_done(&mut actions, conflict.clone()).await;

            if let Some(operation) = conflict
                && actions.iter().any(|action| action.has_read_state)
            {
                self.ask_about_write(operation).await;
            }
        }
    }

    /// Returns why it may be wrong to undo anything.
    fn doubt(&self, missed_commit: Option<Signature>) -> Option<String> {
        let mut operations = self.workflow.lock();
        let mut records =
            operations.history.range(operations.committed_before..).map(|(_, record)| record);
        let final_work = match missed_commit {
            Some(operation) => Some(format!(
                "the code has dropped {operation}, which may have succeeded, and `commit` would have followed"
            )),
            None => records
                .find(|record| record.has_committed)
                .map(|child| format!("{} has failed at or after its `commit`", child.signature)),
        };
        if final_work.is_some() {
            operations.has_final_work = true;
            return final_work;
        }

        let is_limit = matches!(
            self.error,
            WorkflowError::Refused(Failure::TooLarge { .. } | Failure::Overloaded { .. })
        );
        (is_limit && operations.format.waits_at_limits())
            .then(|| "it has failed only at a limit".into())
    }

    /// Runs the actions, the last one first, and those that fail again after each retry by an operator. `dropped` is an
    /// operation that is dealt with afterwards.
    async fn run_until_done(&self, actions: &mut [UndoAction], dropped: Option<Signature>) {
        if self.workflow.format().tracks_children() {
            self.workflow.lock().mark_children(actions, self.workflow.origin.run);
        }
        self.run_remaining(actions).await;

        while let Some(failure) = work_left(actions, dropped.as_ref()) {
            let risk = actions
                .iter()
                .filter(|action| action.failure.is_some())
                .find_map(|action| action.earlier_run.risk.clone());
            match risk {
                Some(risk) => self.ask_operator(format!("{risk}: {failure}")).await,
                None => {
                    _ = end(self.workflow, Command::AwaitOperator(self.undo_failed(failure))).await
                }
            }

            self.run_remaining(actions).await;
        }
    }

    async fn run_remaining(&self, actions: &mut [UndoAction]) {
        let mut is_state_in_doubt = false;
        for index in (0..actions.len()).rev() {
            let action = &mut actions[index];
            if !action.awaits_first_run() && action.failure.is_none() {
                continue;
            }
            // The failed action may have yet to write that it has repaid something.
            if is_state_in_doubt && action.has_read_state {
                return;
            }

            self.run(action).await;
            if action.failure.is_none() || !self.workflow.format().has_state() {
                continue;
            }
            // The next action could repay what the state says that this one still owes.
            if action.has_read_state {
                return;
            }

            let remaining = &mut actions[..index];
            if !is_state_in_doubt
                && self.workflow.lock().state.is_some()
                && remaining.iter().any(UndoAction::awaits_first_run)
            {
                is_state_in_doubt = true;
                dropped::mark_readers(self.workflow, self.returned_at, remaining);
            }
        }
    }

    async fn run(&self, action: &mut UndoAction) {
        let (first_id, value) = self.begin(action);
        let result = self.run_on_own_state(action, value).await;
        idle(self.workflow).await;

        let is_err = result.clone().unwrap_or_default();
        action.failure = result.err();
        let mut operations = self.workflow.lock();
        if !operations.format.resumes_undo_actions() {
            return;
        }

        let records: Vec<_> =
            operations.history.range(first_id..).map(|(_, record)| record.clone()).collect();
        if action.failure.is_none() {
            action.failure = overlooked_failure(&records, action.code.value_type, is_err);
        }
        action.first_operation = records.first().map(|record| record.signature.clone());
        if let Some((_, earlier_run)) = &mut operations.inferred.undoing {
            action.earlier_run = mem::take(earlier_run).followed_by(&records);
        }
    }

    /// A retry sees the state that the first run saw, so that it repeats its operations exactly. Of its writes, only those
    /// count that go beyond the last run's.
    async fn run_on_own_state(
        &self,
        action: &mut UndoAction,
        value: Option<Encoded>,
    ) -> Result<Option<bool>, WorkflowError> {
        let shared = self.workflow.lock().state.clone();
        // Without a state there is nothing to go back to, and callers must not get one.
        let earlier = action
            .states
            .take()
            .filter(|states| shared.is_some() || !states.before_first_run.value.is_empty());
        if let Some(states) = &earlier {
            self.workflow.lock().state = Some(states.before_first_run.clone());
        }

        let reads = self.workflow.lock().inferred.state_reads;
        let result = (action.code.run)(self.workflow.clone(), value).await;
        action.has_read_state = self.workflow.lock().inferred.state_reads > reads;

        let left = self.workflow.lock().state.clone().unwrap_or_default();
        let before_first_run = match earlier {
            Some(states) => {
                self.workflow.lock().state = shared;
                self.workflow.apply(StateChange::between(&states.after_last_run, left.clone()));
                states.before_first_run
            }
            None => shared.unwrap_or_default(),
        };
        action.states = Some(ActionStates { before_first_run, after_last_run: left });
        result
    }

    /// Returns the number of the action's first operation, and the value of the operation that it is tied to.
    fn begin(&self, action: &mut UndoAction) -> (u32, Option<Encoded>) {
        let mut operations = self.workflow.lock();
        operations.signals.append(&mut action.earlier_run.signals);
        operations.inferred.undoing = Some((action.index, mem::take(&mut action.earlier_run)));
        if !operations.format.resumes_undo_actions() {
            // A retry starts over, and so gives its steps the same keys.
            operations.counts.clear();
        }

        (operations.next_id, operations.tied_value(action))
    }

    async fn ask_operator(&self, question: String) {
        _ = end(self.workflow, Command::AskOperator(self.undo_failed(question))).await;
    }

    fn undo_failed(&self, failure: String) -> WorkflowError {
        WorkflowError::UndoFailed(format!("{failure}{FOLLOWED}{}", self.error)).shortened()
    }
}

/// Describes all that an operator who resolves the workflow must do by hand, if an action has failed.
fn work_left(actions: &[UndoAction], dropped: Option<&Signature>) -> Option<String> {
    /// The text of an error is cut off, so several failures share this many characters.
    const SHARED_CHARS: usize = 700;

    let failures: Vec<_> =
        actions.iter().rev().filter_map(|action| action.failure.as_ref()).collect();
    let brief = |failure: &&WorkflowError| -> String {
        failure.to_string().chars().take(SHARED_CHARS / failures.len().min(10)).collect()
    };
    let waiting = actions.iter().filter(|action| action.awaits_first_run()).count();

    let mut text = match failures[..] {
        [] => return None,
        [only] if dropped.is_none() && waiting == 0 => only.to_string(),
        [only] => brief(&only),
        _ => format!(
            "{} in all: {}",
            failures.len(),
            failures.iter().map(brief).collect::<Vec<_>>().join("; ")
        ),
    };

    if waiting > 0 {
        text += &format!(
            ". The remaining actions ({waiting}) have not run, because the actions share the state"
        );
    }
    Some(match dropped {
        Some(operation) => {
            format!("{text}. The code has also dropped {operation}, which may need an undo")
        }
        None => text,
    })
}
