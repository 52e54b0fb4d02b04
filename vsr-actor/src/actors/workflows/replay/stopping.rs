//! Stops the operations that the code has dropped, and the children of a workflow that ends.

use super::operations::{Operation, Operations};
use crate::actors::workflow_data::journal::Kind;

impl Operations {
    /// The code has dropped an operation before it has seen its outcome.
    pub(in crate::actors::workflows) fn abandon(&mut self, id: u32) {
        self.refused.remove(&id);
        let outcome = self.outcomes.remove(id);
        // A signal goes back into the queue, so that dropping a wait loses none.
        if let Some(arrival) = self.assigned_signals.remove(&id)
            && let Some(Ok(signal)) = outcome
        {
            self.signals.insert(arrival, signal);
        }

        if let Some(record) = self.history.get_mut(&id) {
            record.dropped_at = Some(self.moment);
            // The code has learned of the refusal from another branch, and gives this one up because of it.
            let is_awaited =
                record.first_polled_at.is_some() || record.signature.kind != Kind::Send;
            if is_awaited && self.refusal_seen_at > record.created_at {
                self.withheld.remove(&id);
            }
        }

        let Some(operation) = self.open.get_mut(&id) else { return };
        operation.is_wanted = false;
        let kind = operation.label.kind;
        let cancels_child = kind == Kind::Child && self.is_saga();
        if kind.is_timer() || kind == Kind::Step || cancels_child {
            self.stop(id);
        }
    }

    pub(super) fn stop(&mut self, id: u32) {
        if let Some(operation) = self.open.get_mut(&id)
            && !operation.is_stopped
        {
            operation.is_stopped = true;
            self.stops.insert(id);
        }
    }

    /// A child that was started before a commit and left to itself is part of the work that stands.
    fn runs_on(&self, operation: &Operation) -> bool {
        operation.label.kind == Kind::Child
            && !operation.is_wanted
            && operation.label.id < self.committed_before
            && self.format.tracks_children()
    }

    pub(super) fn stop_children(&mut self, includes_dropped: bool) {
        let is_chosen = |child: &&Operation| {
            child.label.kind == Kind::Child
                && (child.is_wanted || includes_dropped)
                && !self.runs_on(child)
        };
        let children: Vec<_> =
            self.open.values().filter(is_chosen).map(|child| child.label.id).collect();
        for id in children {
            self.stop(id);
        }
    }

    /// Settles the children and messages of a function that has returned `Ok`.
    pub(super) fn succeed(&mut self, own_type: &str) {
        if self.is_cancelled && self.refusal_seen_at > 0 {
            self.stop_children(true);
        }

        // A child of the same type may be the next round of what was cancelled, so a dead letter reports it instead.
        let is_cancelled = self.is_cancelled;
        self.send_withheld(|_, record| {
            !is_cancelled || record.child.as_ref().is_none_or(|child| child.type_name() != own_type)
        });
    }

    pub(super) fn is_idle(&self) -> bool {
        self.open
            .values()
            .all(|operation| operation.label.kind.is_timer() || self.runs_on(operation))
    }
}
