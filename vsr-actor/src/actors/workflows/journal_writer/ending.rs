//! The end of a workflow, and what remains of it.

use super::{JournalWriter, losses::UNREAD};
use crate::{
    actors::{
        model::{
            Failure, clauses::Clause, limits::at_most, outputs::Output, workflow::WorkflowStatus,
        },
        workflow_data::{
            control::{Control, Leftovers},
            error::DELETED,
            journal::{Entry, Outcome, entries},
            kept_end::KeptEnd,
            lost_run::Stage,
            outline::outline,
            stored::{PendingOperation, Progress, Safeguards},
        },
        workflows::{WorkflowError, replay::inferred::FOLLOWED},
    },
    telemetry::count_unread_signals,
};
use std::mem::take;

pub(super) const NOTE_BYTES_MAX: u64 = 4096;

/// A time beyond the end of the clock. A key that is kept since then never expires.
const NEVER: u64 = u64::MAX / 2;

impl JournalWriter<'_, '_> {
    fn end(&mut self, outcome: Outcome) {
        self.close_queue(&Failure::WorkflowEnded);
        self.close_lost_runs();
        for (id, open) in take(&mut self.progress.open) {
            if let PendingOperation::Step { effect: Some(effect), is_stopped, .. } = open
                && (!is_stopped || self.safeguards.succeeded.contains(&id))
            {
                self.call.emit(|_| Ok(Output::CancelEffect(effect)));
            }
        }
        for (parent, waiter) in take(&mut self.progress.parents) {
            self.tell(parent, waiter, outcome.clone());
        }

        let event = (self.rules.event)(&outcome);
        self.call.emit_numbered(|_| event.map(Output::Event));
        self.progress.end = Some((self.now, outcome));
    }

    pub(super) fn end_for_good(&mut self, outcome: Outcome, leftovers: &Leftovers) {
        self.end(outcome);
        if let Some(reason) = &leftovers.refused {
            self.send(self.call.actor.clone(), Control::Undelivered(reason.clone()));
        }

        let mut entries: Vec<_> = entries(self.journal)
            .flatten()
            .filter(|(_, entry)| !matches!(entry, Entry::Details(details) if !details.is_kept_after_end()))
            .collect();
        if self.format().tracks_signals() {
            self.safeguards.unread_signals = mark_unread(&mut entries, leftovers);
        }
        if self.safeguards.unread_signals > 0 {
            self.report_unread_signals();
        }
        if self.is_saga() {
            self.mark_hidden_faults(&entries);
        }
        self.safeguards.inbox.last_state = None;
        *self.journal = outline(entries);
    }

    /// They are no dead letters, because too many of those would pause the type.
    fn report_unread_signals(&mut self) {
        let count = self.safeguards.unread_signals;
        count_unread_signals(count);
        if self.rules.ignores_unread_signals {
            return;
        }

        tracing::warn!(target: "vsr::actors", actor = %self.call.actor, count, "a workflow has ended with unread signals");
        self.add_possible_loss(UNREAD);
    }

    /// Ends the workflow until an operator retries it, which completes the operation `id`.
    pub(super) fn await_operator(&mut self, id: u32, error: WorkflowError, leftovers: &Leftovers) {
        self.safeguards.leftovers =
            self.format().tracks_signals().then(|| Box::new(leftovers.clone()));
        tracing::warn!(target: "vsr::actors", actor = %self.call.actor, error = error.to_string(), "a workflow waits for an operator");

        // The code has stopped these timers, and waits for the journal to confirm that.
        let timers = take(&mut self.progress.open);
        self.end(Err(error));
        self.progress.open = timers;
        self.progress.open.push((id, PendingOperation::Operator));
    }

    /// Whether a receiver may still be working for this workflow.
    pub(super) fn has_work_in_flight(&self) -> bool {
        self.progress.open.iter().filter(|(id, _)| !self.is_call_held(*id)).any(|(_, open)| {
            matches!(
                open,
                PendingOperation::Call
                    | PendingOperation::Child(_)
                    | PendingOperation::Step { effect: Some(_), .. }
            )
        })
    }

    fn is_stuck_in_undo(&self) -> bool {
        self.progress.status() == Some(WorkflowStatus::Stuck)
            && self.safeguards.cause.is_some()
            && self.safeguards.declared.question().is_none()
            && !self.has_work_in_flight()
    }

    /// Ends a workflow without its code, because an operator has done the rest.
    pub(super) fn end_by_hand(&mut self, outcome: Outcome) {
        self.progress.stuck = None;
        self.safeguards.blocked.clear();
        self.safeguards.cause = None;
        self.safeguards.has_question = false;
        // The operator has undone the work, even if no action has run.
        self.safeguards.is_undoing = outcome.is_err() && self.format().records_undoing();
        self.safeguards.declared.in_flight.clear();

        // Only the code knows which signals it has read.
        let unknown = Leftovers { signals_read: usize::MAX, ..Leftovers::default() };
        let leftovers = take(&mut self.safeguards.leftovers).map_or(unknown, |known| *known);
        self.end_for_good(outcome, &leftovers);
    }

    /// Clears a possible loss, or ends a workflow that cannot finish its undo with the error that it was undoing. Returns
    /// `false` for any other.
    pub(super) fn resolve(&mut self, note: &str) -> Result<bool, Failure> {
        at_most("the size of a note", note.len() as u64, NOTE_BYTES_MAX)?;
        if self.safeguards.declared.possible_loss.take().is_some() {
            self.append(&Entry::Resolved(note.into()));
            return Ok(true);
        }

        let cause = match (self.safeguards.cause.clone(), &self.progress.end) {
            (Some(cause), None) if self.is_stuck_in_undo() => cause,
            (cause, Some((_, Err(failure)))) if self.progress.is_unfinished() => {
                cause.unwrap_or_else(|| cause_in(&failure.to_string()))
            }
            _ => return Ok(false),
        };
        if !self.call.format.resolves_workflows() {
            return Err(Failure::NeedsFormat6 { feature: "resolving a workflow".into() });
        }

        self.append(&Entry::Resolved(note.into()));
        self.end_by_hand(Err(cause));
        Ok(true)
    }

    pub(super) fn delete(&mut self) {
        self.hand_on_lost_runs();
        if self.progress.run != 0 && self.progress.end.is_none() {
            // Its parent must not take this for the end of a saga, which leaves nothing standing.
            let was_saga = take(&mut self.safeguards.declared.is_saga);
            self.end(Err(if was_saga && Clause::DeletedIsUnknown.holds() {
                WorkflowError::of_deleted_saga(self.call.format.names_unknown_outcomes())
            } else {
                DELETED.into()
            }));
        }
        // The next workflow with this key is new work, so its steps need other keys.
        if self.rules.has_unique_keys && self.call.format.seeds_workflows() {
            self.safeguards.deletions += 1;
        }
        self.forget();
    }

    /// Removes the workflow. Its key stays if that is kept for longer, and with it the outcome of a saga.
    pub(super) fn expire(&mut self) {
        let is_completed = self.progress.status() == Some(WorkflowStatus::Completed);
        let has_undone = !is_completed && (self.safeguards.is_undoing || self.is_saga());
        let is_undone =
            self.progress.end.is_some() && (has_undone || self.safeguards.undone_by.is_some());

        let keeps_unique_keys = self.rules.has_unique_keys && self.rules.retention.key.is_zero();
        let kept_since = if !self.format().keeps_keys() {
            None
        } else if keeps_unique_keys && is_completed && !is_undone {
            // The receivers would recognise the steps of a second run, but actors would repeat its calls.
            Some(NEVER)
        } else {
            let is_kept = self.rules.retention.key > self.rules.retention.result;
            self.progress.end.as_ref().map(|(time, _)| *time).filter(|_| is_kept)
        };
        let fingerprint = self.progress.input_fingerprint;

        let kept_end = self.end_to_keep();

        // A saga may still undo this child, or start it again.
        let undone_by = self.safeguards.owner.filter(|_| self.can_run_again());
        // No later parent may take the output for work that stands.
        let undone_by = undone_by.or(self.safeguards.undone_by.filter(|_| kept_end.is_some()));
        let is_needed = undone_by.is_some() || self.safeguards.declared.is_exclusive;
        let family =
            is_needed.then(|| (self.safeguards.parent.take(), take(&mut self.safeguards.children)));

        // The receivers would take a new charge for the one that was refunded.
        if self.rules.has_unique_keys && is_undone {
            self.safeguards.deletions += 1;
        }

        self.forget();
        if kept_since.is_some() {
            self.progress.input_fingerprint = fingerprint;
            self.safeguards.key_kept_since = kept_since;
            self.safeguards.undone_by = undone_by;
            self.safeguards.kept_end = kept_end;
            (self.safeguards.parent, self.safeguards.children) = family.unwrap_or_default();
        }
    }

    fn end_to_keep(&self) -> Option<Box<KeptEnd>> {
        let is_kept =
            self.is_saga() && self.call.format.has_key_tables() && Clause::KeepOutcomes.holds();
        let Progress { version, started_at, end, .. } = &*self.progress;
        let end = end.as_ref().filter(|_| is_kept)?;
        Some(Box::new(KeptEnd::new(*version, *started_at, self.safeguards.is_committed, end)))
    }

    pub(super) fn forget(&mut self) {
        *self.progress = Progress { wake_at: self.progress.wake_at, ..Progress::default() };
        // Dormant runs are meant for a later saga.
        let lost = self.safeguards.lost.take().filter(|lost| lost.stage == Stage::Dormant);
        *self.safeguards =
            Safeguards { deletions: self.safeguards.deletions, lost, ..Safeguards::default() };
        self.journal.clear();
    }
}

/// A workflow of format 1 has its first error only within the text of its failed undo.
fn cause_in(failure: &str) -> WorkflowError {
    let cause = failure.split_once(FOLLOWED).map_or(failure, |(_, cause)| cause);
    if cause == WorkflowError::Cancelled.to_string() {
        WorkflowError::Cancelled
    } else {
        cause.into()
    }
}

/// Marks the signals that the code has not taken, and returns their number.
fn mark_unread(entries: &mut [(u64, Entry)], leftovers: &Leftovers) -> u64 {
    let mut index = 0;
    let mut unread = 0;
    for (_, entry) in entries {
        let (Entry::Signal(signal) | Entry::LateSignal(_, signal)) = entry else { continue };
        if index >= leftovers.signals_read || leftovers.signals_skipped.contains(&index) {
            *entry = Entry::UnreadSignal(signal.clone());
            unread += 1;
        }
        index += 1;
    }
    unread
}
