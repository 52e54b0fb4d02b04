//! Marks an ended workflow as a possible loss, which keeps it until an operator has looked at it.

use super::JournalWriter;
use crate::actors::{
    model::{Failure, clauses::Clause},
    workflow_data::journal::{Entry, Kind, Label},
    workflows::WorkflowError,
};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const UNREAD: &str = "it has ended without reading a signal that it had accepted";

impl JournalWriter<'_, '_> {
    pub(super) fn add_possible_loss(&mut self, reason: &str) {
        if self.call.format.records_possible_losses() {
            let loss = &mut self.safeguards.declared.possible_loss;
            *loss = Some(loss.take().map_or(reason.into(), |other| format!("{other}; {reason}")));
        }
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
        let journal = Journal::read(entries);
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

/// What a saga's calls and children have met. Each search describes the first operation that it finds.
#[derive(Default)]
struct Journal<'a> {
    calls: BTreeMap<u32, &'a Label>,
    children: BTreeMap<u32, &'a Label>,
    /// The calls that have changed something.
    changed: BTreeSet<u32>,
    refused: BTreeSet<u32>,
    /// The errors about which no operator was asked.
    unseen_errors: BTreeMap<u32, &'a WorkflowError>,
}

impl<'a> Journal<'a> {
    fn read(entries: &'a [(u64, Entry)]) -> Self {
        let mut journal = Self::default();
        for (_, entry) in entries {
            match entry {
                Entry::Issued(label) if label.kind == Kind::Call => {
                    journal.calls.insert(label.id, label);
                }
                Entry::Issued(label) if label.kind == Kind::Child => {
                    journal.children.insert(label.id, label);
                }
                Entry::Repeatable(id, false) => _ = journal.changed.insert(*id),
                Entry::Refusal(id, _) => _ = journal.refused.insert(*id),
                Entry::Done(id, Err(error), _) => _ = journal.unseen_errors.insert(*id, error),
                Entry::Asked(doubt) => {
                    if let Some(id) = doubt.subject {
                        journal.unseen_errors.remove(&id);
                    }
                }
                _ => {}
            }
        }
        journal
    }

    fn changing_refusal(&self) -> Option<String> {
        let label = self.refused.intersection(&self.changed).find_map(|id| self.calls.get(id))?;
        Some(format!(
            "`{label}` has refused, but has changed something that no undo action takes back: make it a \
             `#[transaction]` that refuses with `Err`"
        ))
    }

    /// Since format 8, a saga that still awaits the child asks instead.
    fn unknown_child(&self) -> Option<String> {
        let is_unknown = |error: &WorkflowError| {
            error.is_unknown() || *error == WorkflowError::Refused(Failure::NoWorkflow)
        };
        let mut unknown = self.unseen_errors.iter().filter(|(_, error)| is_unknown(error));
        let label = unknown.find_map(|(id, _)| self.children.get(id))?;
        Some(format!("it has gone on without `{label}`, although the outcome of that is unknown"))
    }

    fn failed_call(&self) -> Option<String> {
        self.unseen_errors.iter().find_map(|(id, error)| match error {
            // No handler has run. Any caller could raise the alert with a long key.
            WorkflowError::Refused(Failure::TooLarge { limit, .. }) if limit == "KEY_BYTES_MAX" => {
                None
            }
            WorkflowError::Refused(failure) => {
                let label = self.calls.get(id)?;
                Some(format!(
                    "a handler has failed instead of refusing, so `{label}` was not done: {failure}"
                ))
            }
            _ => None,
        })
    }
}
