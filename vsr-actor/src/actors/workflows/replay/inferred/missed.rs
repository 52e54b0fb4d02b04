//! An undo action that a dropped branch would have registered, and whether the real run has made up for it.

use super::actions::UndoAction;
use crate::actors::workflows::replay::{
    LoadedWorkflow, Moment,
    history::{History, Record, Signature},
};

pub(super) struct MissedAction {
    pub(super) action: UndoAction,
    /// The operation that was dropped.
    pub(super) operation: Signature,
    /// The operation that follows the action.
    pub(super) next: Option<Signature>,
    /// The first moment at which the trial and the real run differ.
    pub(super) since: Moment,
    /// Whether the real run has done nothing since then that could stand in for the action.
    pub(super) is_certain: bool,
    /// Whether the action may rely on a result that the trial has made up, or belong to the next
    /// operation, so that it must not run.
    pub(super) is_unknown: bool,
    /// Whether the operation was dropped at that moment, and whether the function has gone on after it.
    pub(super) was_dropped_then: bool,
    pub(super) has_gone_on: bool,
}

/// Returns the operation that the code has created right after it has registered an action.
pub(super) fn next_operation<'a>(
    history: &'a History,
    action: &UndoAction,
) -> Option<(&'a u32, &'a Record)> {
    history
        .range(action.precedes..)
        .next()
        .filter(|(_, next)| next.created_at == action.registered_at && !next.is_undo)
}

/// Returns the missed actions whose work the real run has not done, either in its function or in its own `actions`.
pub(super) fn without_substitute(
    workflow: &LoadedWorkflow,
    mut missed: Vec<MissedAction>,
    actions: &[UndoAction],
) -> Vec<MissedAction> {
    if missed.is_empty() {
        return missed;
    }

    let history = workflow.lock().history.clone();
    let mut operations: Vec<_> =
        history.values().filter(|record| !record.is_undo && record.has_succeeded()).collect();
    let mut actions: Vec<_> = actions.iter().collect();

    // Each substitute counts for one missed action.
    missed.retain(|missed| {
        let is_same_operation = |record: &&Record| {
            record.created_at >= missed.since
                && missed.action.first_operation.as_ref() == Some(&record.signature)
        };
        let is_same_action = |action: &&UndoAction| missed.is_replaced_by(action, &history);
        !remove_first(&mut operations, is_same_operation)
            && !remove_first(&mut actions, is_same_action)
    });
    missed
}

fn remove_first<T>(items: &mut Vec<T>, is_chosen: impl Fn(&T) -> bool) -> bool {
    let Some(index) = items.iter().position(is_chosen) else { return false };
    items.remove(index);
    true
}

impl MissedAction {
    fn is_replaced_by(&self, action: &UndoAction, history: &History) -> bool {
        let is_alike =
            action.code.tied_to.is_none() && action.first_operation == self.action.first_operation;
        if !is_alike || action.registered_at < self.since {
            return false;
        }

        let has_values = action.first_operation.as_ref().is_some_and(|first| first.hash.is_some());
        let is_same_work = has_values || action.code.closure == self.action.code.closure;
        let follows_drop = self.was_dropped_then && action.registered_at == self.since;
        let cause =
            action.follows.and_then(|id| history.get(&id)).filter(|cause| cause.has_succeeded());
        // Without one, it follows the timeout itself.
        let Some(cause) = cause else { return follows_drop };

        // In a parallel branch, or in the next round of a loop, it has work of its own to undo.
        let is_fallback = cause.created_at >= self.since;
        if cause.signature != self.operation {
            return is_same_work && (is_fallback || follows_drop && self.has_gone_on);
        }

        let next = next_operation(history, action)
            .map(|(_, next)| &next.signature)
            .filter(|next| !next.has_name_of(&self.operation));
        is_same_work
            && is_fallback
            && self.was_dropped_then
            && next.is_some()
            && next == self.next.as_ref()
    }
}
