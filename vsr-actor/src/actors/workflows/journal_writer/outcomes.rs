//! Records the outcomes of operations. In format 2, a limit never turns a success into an error.

use super::{
    Answer, JournalWriter,
    room::{OUTCOME_BYTES, Share},
};
use crate::actors::{
    model::Failure,
    workflow_data::{
        control::{Control, Obstacle},
        journal::{Attempts, Entry, Outcome},
        stored::PendingOperation,
        terms::Role,
    },
    workflows::WorkflowError,
};

/// The characters of an error that a crowded journal keeps.
const SHORT_ERROR_CHARS: usize = 150;

fn size_of(outcome: &Outcome) -> usize {
    outcome.as_ref().map_or_else(|error| error.to_string().len(), |value| value.len())
}

impl JournalWriter<'_, '_> {
    /// Takes the outcome of a step or a child.
    pub(super) fn finish(&mut self, id: u32, outcome: Outcome, attempts: Attempts) {
        if !self.format().waits_at_limits() {
            return self.record(id, outcome, attempts);
        }

        let is_saga = self.is_saga();
        let is_cancelled = self.progress.is_cancelled;
        let fits = outcome.as_ref().map_or(true, |value| self.has_room_for_result(value.len()));
        match (self.open(id), outcome) {
            // The step was withdrawn, but a commit has lifted the cancellation since.
            (
                Some(PendingOperation::Step { effect, is_stopped: false, .. }),
                Err(WorkflowError::Cancelled),
            ) if !is_cancelled && !is_saga => {
                *effect = None;
                self.request_step(id);
            }
            (Some(PendingOperation::Step { .. }), Ok(value)) if !fits => {
                self.block(id, Obstacle::NoRoom(value.len() as u64))
            }
            // Only a saga says that it has left nothing behind.
            (Some(PendingOperation::Child(_)), Err(error)) if is_saga => {
                self.failed_after_commit(id, error)
            }
            (Some(PendingOperation::Child(_)), Err(error)) => self.child_failed(id, error),
            (Some(PendingOperation::Child(child)), outcome) => {
                let child = child.clone();
                // Only a parent, or the operator of a saga, can say that this work is undone.
                let can_be_undone = self.safeguards.owner.is_some() || is_saga;
                if can_be_undone && self.role_of(id) != Some(Role::Independent) {
                    self.safeguards.children.push(child);
                }
                self.keep_for_good(id, outcome, attempts);
            }
            (_, outcome) => self.keep_for_good(id, outcome, attempts),
        }
    }

    pub(super) fn replied(&mut self, id: u32, answer: Option<Answer>) {
        match answer {
            Some(Ok(reply)) => self.keep_for_good(id, Ok(reply), Attempts::default()),
            Some(Err(failure)) => {
                self.done(id, Err(failure.into()));
                // The code may be about to end without knowing of it.
                self.release_outcome(id);
                self.outdate_turn();
            }
            None => {}
        }
    }

    pub(super) fn replied_unchanged(&mut self, id: u32, answer: Option<Answer>) {
        if !self.puts_off_call(id, answer.as_ref()) {
            self.note_unchanged(id);
            self.replied(id, answer);
        }
    }

    /// Keeps an outcome that cannot be had again: in the journal, or else as a dead letter.
    pub(super) fn keep_for_good(&mut self, id: u32, outcome: Outcome, attempts: Attempts) {
        if self.takes_reply(id, &outcome) {
            return self.record(id, outcome, attempts);
        }
        self.block(id, Obstacle::DeadLetter);
        self.send(self.call.actor.clone(), Control::Overflow(self.waiter(id), outcome));
    }

    pub(super) fn take_overflow(&mut self, id: u32, outcome: Outcome) -> Result<(), Failure> {
        if !self.takes_reply(id, &outcome) {
            let size = (self.journal.len() + size_of(&outcome)) as u64;
            return Err(Failure::TooLarge {
                limit: "state_bytes_max".into(),
                size,
                max: self.call.limits.state_bytes_max,
            });
        }
        self.done(id, outcome);
        Ok(())
    }

    fn takes_reply(&mut self, id: u32, outcome: &Outcome) -> bool {
        let size = outcome.as_ref().map_or(0, |value| value.len());
        size <= OUTCOME_BYTES
            || !self.format().waits_at_limits()
            || self.open(id).is_none()
            || self.has_room(size, Share::Replies)
    }

    /// Only the retry of an undo action repeats operations.
    pub(super) fn note_only_run(&mut self, id: u32) {
        if self.safeguards.is_undoing && self.open(id).is_some() {
            self.append_uncounted(&Entry::Repeatable(id, false), 0);
        }
    }

    /// Only the code knows whether a reply is a refusal, so a saga notes this for each call.
    pub(super) fn note_changed(&mut self, id: u32) {
        if self.is_saga() && self.open(id).is_some() {
            self.append_uncounted(&Entry::Repeatable(id, false), 0);
        }
    }

    pub(super) fn note_unchanged(&mut self, id: u32) {
        if self.open(id).is_some() {
            self.append_uncounted(&Entry::Repeatable(id, true), 0);
        }
    }

    /// Ends an operation, unless it has ended before.
    pub(super) fn record(&mut self, id: u32, mut outcome: Outcome, mut attempts: Attempts) {
        let Some(index) = self.progress.open.iter().position(|(open, _)| *open == id) else {
            return;
        };
        let changes_work = self.role_of(id).is_some_and(|role| role != Role::Independent);
        self.progress.open.remove(index);
        self.safeguards.blocked.remove(&id);
        self.safeguards.repeats.remove(&id);
        self.safeguards.succeeded.remove(&id);
        if let Some(lost) = &mut self.safeguards.lost {
            lost.calls.remove(&id);
        }
        self.safeguards.declared.in_flight.retain(|operation| operation.id != id);

        let size = size_of(&outcome);
        if !self.has_room(size + OUTCOME_BYTES, Share::Outcomes) {
            attempts.error = None;
            if !self.format().waits_at_limits() && size > OUTCOME_BYTES {
                outcome = Err(WorkflowError::JournalFull);
            } else if let Some(text) = outcome.as_mut().err().and_then(WorkflowError::text_mut) {
                *text = text.chars().take(SHORT_ERROR_CHARS).collect();
            }
        }
        self.feed(&Entry::Done(id, outcome, attempts));
        if changes_work {
            self.renew_question(id);
        }
        if !self.has_queue() {
            self.note_end_of_drain(id);
        }
    }

    /// The journal has just got the outcome of this operation.
    pub(super) fn note_end_of_drain(&mut self, id: u32) {
        if let Some(drain) = self.safeguards.drain.as_mut().filter(|drain| drain.id == id) {
            drain.ended_at = Some(self.journal.len() as u64);
        }
    }
}
