//! The end of a workflow, and what remains of it.

use super::JournalWriter;
use crate::{
    actors::{
        model::{
            Failure, limits::at_most, outputs::Output, value::append, workflow::WorkflowStatus,
        },
        workflows::{
            WorkflowError,
            journal::{Entry, Outcome, entries, no_value},
            messages::{Control, Leftovers},
            replay::inferred::FOLLOWED,
            stored::{PendingOperation, Progress, Safeguards},
        },
    },
    observe::count_unread_signals,
};
use std::mem::take;

/// The entries that stay after the end, for the timeline.
const KEPT_ENTRIES: usize = 200;

/// The largest result or input of an operation that stays with them.
const KEPT_VALUE_BYTES: usize = 128;

const NOTE_BYTES_MAX: u64 = 4096;

impl JournalWriter<'_, '_> {
    fn end(&mut self, outcome: Outcome) {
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

        // The keys of steps follow from the numbers in their details.
        let mut entries: Vec<_> = entries(self.journal)
            .flatten()
            .filter(|(_, entry)| !matches!(entry, Entry::Details(details) if details.number == 0))
            .collect();
        if self.format().tracks_signals() {
            self.safeguards.unread_signals = mark_unread(&mut entries, leftovers);
        }
        if self.safeguards.unread_signals > 0 {
            count_unread_signals(self.safeguards.unread_signals);
        }
        *self.journal = outline(entries);
    }

    /// Ends the workflow until an operator retries it, which completes the operation `id`.
    pub(super) fn await_operator(&mut self, id: u32, error: WorkflowError, leftovers: &Leftovers) {
        self.safeguards.leftovers =
            self.format().tracks_signals().then(|| Box::new(leftovers.clone()));
        tracing::warn!(target: "vsr::actors", actor = %self.call.actor, %error, "a workflow waits for an operator");

        // The code has stopped these timers, and waits for the journal to confirm that.
        let timers = take(&mut self.progress.open);
        self.end(Err(error));
        self.progress.open = timers;
        self.progress.open.push((id, PendingOperation::Operator));
    }

    /// Ends a workflow whose undo has failed, with the error that it was undoing. Returns `false` for any other.
    pub(super) fn resolve(&mut self, note: &str) -> Result<bool, Failure> {
        at_most("the size of a note", note.len() as u64, NOTE_BYTES_MAX)?;
        if self.progress.status() != Some(WorkflowStatus::UndoFailed) {
            return Ok(false);
        }
        let Some((_, Err(failure))) = &self.progress.end else { return Ok(false) };
        if !self.call.has_format_6 {
            return Err(Failure::NeedsFormat6 { feature: "resolving a workflow".into() });
        }

        let cause = self.safeguards.cause.take().unwrap_or_else(|| cause_in(&failure.to_string()));
        self.safeguards.has_question = false;
        // The operator has undone the work, even if no action has run.
        self.safeguards.is_undoing = self.format().records_undoing();
        self.append(&Entry::Resolved(note.into()));

        let leftovers = take(&mut self.safeguards.leftovers);
        self.end_for_good(Err(cause), &leftovers.unwrap_or_default());
        Ok(true)
    }

    pub(super) fn delete(&mut self) {
        if self.progress.run != 0 && self.progress.end.is_none() {
            self.end(Err("an operator has deleted the workflow".into()));
        }
        // The next workflow with this key is new work, so its steps need other keys.
        if self.rules.has_unique_keys && self.call.has_format_6 {
            self.safeguards.deletions += 1;
        }
        self.forget();
    }

    /// Removes the result, and the key unless that is kept for longer.
    pub(super) fn expire(&mut self) {
        let keeps_key =
            self.format().keeps_keys() && self.rules.retention.key > self.rules.retention.result;
        let ended_at = self.progress.end.as_ref().map(|(time, _)| *time);
        let fingerprint = self.progress.input_fingerprint;

        // The receivers would take a new charge for the one that was refunded.
        let is_undone = self.safeguards.is_undoing || self.safeguards.undone_by.is_some();
        if self.rules.has_unique_keys && is_undone {
            self.safeguards.deletions += 1;
        }
        self.forget();

        if keeps_key {
            self.progress.input_fingerprint = fingerprint;
            self.safeguards.key_kept_since = ended_at;
        }
    }

    fn forget(&mut self) {
        *self.progress = Progress { wake_at: self.progress.wake_at, ..Progress::default() };
        *self.safeguards =
            Safeguards { deletions: self.safeguards.deletions, ..Safeguards::default() };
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

/// Returns a journal with the start, the unread signals, and the latest entries without their large values.
fn outline(entries: Vec<(u64, Entry)>) -> Vec<u8> {
    let first_kept = entries.len().saturating_sub(KEPT_ENTRIES);
    let mut journal = Vec::new();
    for (index, (time, mut entry)) in entries.into_iter().enumerate() {
        match &mut entry {
            Entry::Signal(value) | Entry::LateSignal(_, value) => *value = no_value(),
            Entry::Update(_, change) => *change = Default::default(),
            Entry::Done(_, Ok(value), _) if value.len() > KEPT_VALUE_BYTES => *value = no_value(),
            Entry::Details(details) => {
                _ = details.input.take_if(|input| input.len() > KEPT_VALUE_BYTES)
            }
            _ => {}
        }

        let is_kept = match entry {
            Entry::Start { .. } | Entry::UnreadSignal(_) => true,
            Entry::Details(_) => index + 1 >= first_kept,
            _ => index >= first_kept,
        };
        if is_kept {
            append(&(time, entry), &mut journal);
        }
    }
    journal
}
