//! Marks an ended workflow as a possible loss, which keeps it until an operator has looked at it.

use super::JournalWriter;
use crate::actors::{
    model::{Failure, clauses::Clause},
    workflow_data::journal::{Entry, Kind, Label},
    workflows::WorkflowError,
};

pub(super) const UNREAD: &str = "it has ended without reading a signal that it had accepted";

/// Begins the reason of a saga that has left nothing behind, but has not done its work. That reason comes last.
const HANDLER_FAILED: &str = "a handler has failed instead of refusing";

impl JournalWriter<'_, '_> {
    pub(super) fn add_possible_loss(&mut self, reason: &str) {
        if self.call.format.records_possible_losses() {
            let loss = &mut self.safeguards.declared.possible_loss;
            *loss = Some(loss.take().map_or(reason.into(), |other| format!("{other}; {reason}")));
        }
    }

    /// Whether it may have left work or a signal that a second run would hide.
    pub(super) fn may_have_left_work(&self) -> bool {
        let loss = self.safeguards.declared.possible_loss.as_ref();
        loss.is_some_and(|reasons| !reasons.starts_with(HANDLER_FAILED))
    }

    /// Shows an operator a failure of a plain workflow that may have left work half done.
    pub(super) fn mark_half_done(&mut self, has_loose_step: bool) {
        let has_undone = self.safeguards.is_undoing;
        let reason = if self.safeguards.is_committed {
            "it has failed after its commit, so its earlier work stands"
        } else if has_undone && self.is_restored() {
            "it has run undo actions after a restore, and may have done more after the backup"
        } else if has_undone && has_loose_step {
            "it has run undo actions beside a step that was given up or dropped, which may have taken effect"
        } else {
            return;
        };

        tracing::warn!(target: "vsr::actors", actor = %self.call.actor, reason, "a failed workflow may have left work half done");
        self.add_possible_loss(reason);
    }

    /// Shows an operator what the result of an ended saga does not say.
    pub(super) fn mark_hidden_faults(&mut self, entries: &[(u64, Entry)]) {
        let journal = Journal(entries);
        let has_failed = matches!(self.progress.end, Some((_, Err(_))));
        let reasons = [
            journal.changing_refusal().filter(|_| Clause::MarkChangingRefusals.holds()),
            journal.unknown_child(),
            journal.failed_call().filter(|_| has_failed && Clause::MarkFailedCalls.holds()),
        ];

        for reason in reasons.into_iter().flatten() {
            tracing::warn!(target: "vsr::actors", actor = %self.call.actor, reason, "a saga has ended with a possible loss");
            self.add_possible_loss(&reason);
        }
    }
}

/// The entries of a saga. Each search describes the first operation that it finds.
struct Journal<'a>(&'a [(u64, Entry)]);

impl Journal<'_> {
    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.0.iter().map(|(_, entry)| entry)
    }

    fn label(&self, id: u32, kind: Kind) -> Option<&Label> {
        self.entries().find_map(|entry| match entry {
            Entry::Issued(label) if label.id == id && label.kind == kind => Some(label),
            _ => None,
        })
    }

    /// Iterates over the operations that have ended with an error, unless an operator was asked about that.
    fn unseen_errors(&self) -> impl Iterator<Item = (u32, &WorkflowError)> {
        let was_asked = |id| {
            self.entries()
                .any(|entry| matches!(entry, Entry::Asked(doubt) if doubt.subject == Some(id)))
        };
        self.entries().filter_map(move |entry| match entry {
            Entry::Done(id, Err(error), _) if !was_asked(*id) => Some((*id, error)),
            _ => None,
        })
    }

    fn changing_refusal(&self) -> Option<String> {
        let has_changed = |id| {
            self.entries()
                .any(|entry| matches!(entry, Entry::Repeatable(call, false) if *call == id))
        };
        let label = self.entries().find_map(|entry| match entry {
            Entry::Refusal(id, _) if has_changed(*id) => self.label(*id, Kind::Call),
            _ => None,
        })?;
        Some(format!(
            "`{label}` has refused, but has changed something that no undo action takes back: make it a \
             `#[transaction]` that refuses with `Err`"
        ))
    }

    /// Since format 8, the saga asks instead.
    fn unknown_child(&self) -> Option<String> {
        let is_unknown = |error: &WorkflowError| {
            error.is_unknown() || *error == WorkflowError::Refused(Failure::NoWorkflow)
        };
        let mut unknown = self.unseen_errors().filter(|(_, error)| is_unknown(error));
        let label = unknown.find_map(|(id, _)| self.label(id, Kind::Child))?;
        Some(format!("it has taken `{label}` for failed, but the outcome of that is unknown"))
    }

    fn failed_call(&self) -> Option<String> {
        self.unseen_errors().find_map(|(id, error)| match error {
            // No handler has run. Any caller could raise the alert with a long key.
            WorkflowError::Refused(Failure::TooLarge { limit, .. }) if limit == "KEY_BYTES_MAX" => {
                None
            }
            WorkflowError::Refused(failure) => {
                let label = self.label(id, Kind::Call)?;
                Some(format!("{HANDLER_FAILED}, so `{label}` was not done: {failure}"))
            }
            _ => None,
        })
    }
}
