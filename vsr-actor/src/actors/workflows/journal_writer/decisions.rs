//! Starts and stops the operations that a turn has decided on.

use super::{
    JournalWriter,
    room::{OUTCOME_BYTES, Share},
};
use crate::actors::{
    model::{ActorId, Encoded, Failure, ask::AskHeader, outputs::Output},
    workflow_data::{
        control::{Command, Control, Decision, NextTurn, Step, encoded},
        journal::{
            Attempts, Details, Entry, Kind, Label, MILLISECOND, Outcome, no_value, step_key,
        },
        stored::{Drain, PendingOperation},
        terms::{NOT_IN_TIME, Terms},
    },
    workflows::WorkflowError,
};
use std::mem;

const NO_ROOM: &str =
    "its journal is full: raise state_bytes_max, or cancel the workflow to undo its work";
const NO_ROOM_TO_UNDO: &str =
    "its journal has no room for the next undo action: raise state_bytes_max";

/// No limit can be raised for these failures, so the code gets the error.
fn is_final(failure: &Failure) -> bool {
    match failure {
        Failure::TooLarge { limit, .. } => limit == "KEY_BYTES_MAX",
        Failure::NotApplicable { .. } => true,
        _ => false,
    }
}

impl JournalWriter<'_, '_> {
    pub(super) fn end_turn(&mut self, decision: Result<Decision, String>) {
        if !mem::take(&mut self.progress.is_in_turn) || self.progress.end.is_some() {
            return;
        }

        if let Ok(decision) = &decision {
            self.progress.seen = decision.seen;
        }
        if self.safeguards.declared.question().is_some() {
            self.progress.needs_turn = true;
            return self.take_check(decision);
        }

        let is_outdated =
            decision.as_ref().is_ok_and(|decision| decision.seen < self.safeguards.must_see);
        if is_outdated || !self.safeguards.blocked.is_empty() {
            self.progress.needs_turn = true;
            return;
        }

        match decision.and_then(|decision| self.carry_out(decision)) {
            Ok(()) => self.progress.stuck = None,
            Err(reason) => self.get_stuck(&reason),
        }
    }

    /// Returns why the workflow is stuck, if an operation cannot start.
    fn carry_out(&mut self, mut decision: Decision) -> Result<(), String> {
        let terms = self.take_saga_decision(&mut decision);
        self.publish(&mut decision)?;
        self.safeguards
            .drain
            .take_if(|drain| drain.ended_at.is_some_and(|length| length <= decision.seen));
        self.safeguards.has_final_work |= decision.has_final_work || decision.is_committed;
        if decision.is_committed {
            self.safeguards.is_committed = true;
            self.progress.is_cancelled = false;
        }

        for id in &decision.stops {
            self.stop(*id, decision.tied_children.contains(id));
        }
        if self.progress.stuck.is_some() {
            for id in self.open_ids() {
                self.request_step(id);
            }
        }

        self.start_operations(&mut decision, terms)
    }

    /// Records and starts the operations in their order, up to the first that cannot start.
    fn start_operations(
        &mut self,
        decision: &mut Decision,
        terms: Vec<(u32, Terms)>,
    ) -> Result<(), String> {
        let mut terms = terms.into_iter().peekable();
        let awaits_replies = !(decision.ends() && self.format().tracks_children());
        let mut details = mem::take(&mut decision.details).into_iter().peekable();
        let last_start =
            decision.starts.last().filter(|_| !decision.has_more).map(|(label, _)| label.id);

        let mut has_advanced = !decision.stops.is_empty();
        for (label, command) in mem::take(&mut decision.starts) {
            let details = details.next_if(|(id, _)| *id == label.id).map(|(_, details)| details);
            let input = details.as_ref().and_then(|details| details.input.as_ref());
            let input_bytes = input.map_or(0, |input| input.len());
            if !self.has_room_for(&label, input_bytes) {
                // The code may have stopped an operation that was only just recorded.
                self.progress.needs_turn |= decision.has_more && has_advanced;
                return self.run_out_of_room(&label, decision.accepts_refusal);
            }

            let command = self.checked(command);
            if let Command::Refused(failure) = &command
                && self.format().waits_at_limits()
                && !is_final(failure)
            {
                if decision.accepts_refusal && self.progress.is_cancelled && !label.uses_reserve() {
                    self.feed(&Entry::Full);
                    return Ok(());
                }
                return Err(format!("`{label}` cannot be recorded: {failure}"));
            }

            if let Some((id, terms)) = terms.next_if(|(id, _)| *id == label.id) {
                self.declare(id, terms, &command);
            }
            self.note_issued(&label, details, input_bytes);
            has_advanced = true;
            let id = label.id;
            let is_last = last_start == Some(id);
            if let Some(outcome) = self.issue(label, command, decision, awaits_replies, is_last) {
                self.feed(&Entry::Done(id, outcome, Attempts::default()));
            }
        }
        self.progress.needs_turn |= decision.has_more;
        Ok(())
    }

    fn has_room_for(&self, label: &Label, input_bytes: usize) -> bool {
        let bytes = label.name.len() + input_bytes;
        match label.kind {
            Kind::End => true,
            _ if label.uses_reserve() => self.has_room(bytes + 2 * OUTCOME_BYTES, Share::Undo),
            // These are the last messages of a function that has wound down.
            _ if self.progress.is_full && self.format().withholds_refused() => {
                self.has_room(bytes, Share::Undo)
            }
            _ => self.has_room(bytes, Share::Operations),
        }
    }

    fn run_out_of_room(&mut self, label: &Label, accepts_refusal: bool) -> Result<(), String> {
        if label.uses_reserve() {
            return Err(if label.is_undo { NO_ROOM_TO_UNDO } else { NO_ROOM }.into());
        }

        // The code's consent holds only for the journal that it has seen.
        let has_consent =
            accepts_refusal && (self.safeguards.lacks_room || self.progress.is_cancelled);
        if has_consent || !self.format().waits_at_limits() {
            self.progress.is_full =
                !self.format().orders_cancellations() || !self.progress.is_cancelled;
            self.feed(&Entry::Full);
        } else if self.in_flight() > 0 {
            // Their outcomes free the room that is set aside for them, and cause the next turn.
        } else if mem::replace(&mut self.safeguards.lacks_room, true) {
            return Err(NO_ROOM.into());
        } else {
            self.progress.needs_turn = true;
        }
        Ok(())
    }

    fn checked(&self, command: Command) -> Command {
        if let Command::Send(to, message) = &command
            && let Err(failure) = self.call.check_message(to, message)
        {
            return Command::Refused(failure);
        }
        command
    }

    fn note_issued(&mut self, label: &Label, details: Option<Details>, input_bytes: usize) {
        if let Some(details) = details {
            self.append_uncounted(&Entry::Details(details), input_bytes);
        }
        self.append(&Entry::Issued(label.clone()));
        self.safeguards.lacks_room = false;
        self.safeguards.is_undoing |= label.is_undo && self.format().records_undoing();
    }

    /// Returns the operation's outcome if it has one at once.
    fn issue(
        &mut self,
        label: Label,
        command: Command,
        decision: &Decision,
        awaits_replies: bool,
        is_last: bool,
    ) -> Option<Outcome> {
        let id = label.id;
        match command {
            Command::Refused(failure) => return Some(Err(failure.into())),
            Command::Send(to, message) => {
                let is_tied = decision.tied_calls.contains(&id);
                return self.issue_message(&label, to, message, awaits_replies, is_tied);
            }
            Command::Step(number) => {
                let name = label.name;
                let step = PendingOperation::Step { name, number, effect: None, is_stopped: false };
                self.progress.open.push((id, step));

                let next = if is_last { self.offer_next_turn(id) } else { None };
                self.request_step_with(id, next);
            }
            Command::Sleep(delay) => {
                if delay == 0 && label.kind == Kind::Signal && self.format().tracks_signals() {
                    self.safeguards.drain = Some(Drain { id, ended_at: None });
                }
                // The current millisecond has begun already.
                let now = self.call.commit.timestamp.div_ceil(MILLISECOND);
                self.progress.open.push((id, PendingOperation::Timer(now.saturating_add(delay))));
            }
            Command::SleepUntil(time) => {
                self.progress.open.push((id, PendingOperation::Timer(time)))
            }
            Command::Commit => {}
            Command::Refusal(subject, reason) => self.append(&Entry::Refusal(subject, reason)),
            Command::Ask(doubt) => {
                self.safeguards.leftovers = Some(Box::new(decision.leftovers.clone()));
                self.progress.open.push((id, PendingOperation::Question));
                self.ask(Some(id), *doubt);
            }
            Command::End(outcome) => {
                if self.safeguards.lost.is_some() {
                    self.mark_departures_from_record();
                }
                if outcome.is_err() && !self.is_saga() {
                    self.mark_half_done(decision.has_loose_step);
                }
                self.end_for_good(outcome, &decision.leftovers);
            }
            Command::AwaitOperator(error) => self.await_operator(id, error, &decision.leftovers),
            Command::AskOperator(error) => {
                self.safeguards.has_question = true;
                self.await_operator(id, error, &decision.leftovers);
            }
        }
        None
    }

    fn issue_message(
        &mut self,
        label: &Label,
        to: ActorId,
        message: Encoded,
        awaits_reply: bool,
        is_tied: bool,
    ) -> Option<Outcome> {
        let waiter = self.waiter(label.id);
        let asks_if_changed = if self.is_saga() {
            awaits_reply
        } else {
            is_tied && awaits_reply || self.safeguards.is_undoing
        };
        let message = match label.kind {
            Kind::Call if asks_if_changed => {
                let changed = Control::Replied(waiter).into_message();
                let unchanged = Control::RepliedUnchanged(waiter).into_message();
                AskHeader::AskIfChanged { changed, unchanged }.with(&message)
            }
            // Without a question, a failure becomes a dead letter and not an unread answer.
            Kind::Call if awaits_reply => {
                AskHeader::Ask(Control::Replied(waiter).into_message()).with(&message)
            }
            _ => message,
        };
        if label.kind == Kind::Call && awaits_reply && self.is_catching_up() {
            self.hold_call(label.id, to.clone(), message);
        } else {
            self.call.emit(|_| Ok(Output::Send(to.clone(), message)));
        }
        if label.kind == Kind::Child && self.safeguards.declared.may_have_run {
            self.pass_on_restore(&to);
        }

        match label.kind {
            Kind::Call => self.progress.open.push((label.id, PendingOperation::Call)),
            Kind::Child => self.progress.open.push((label.id, PendingOperation::Child(to))),
            Kind::Send => return Some(Ok(no_value())),
            _ => {}
        }
        None
    }

    /// Requests the effect of an operation, if that is a step and has none.
    pub(super) fn request_step(&mut self, id: u32) {
        self.request_step_with(id, None);
    }

    fn request_step_with(&mut self, id: u32, next: Option<NextTurn>) {
        if self.safeguards.lost.is_none() || !self.leave_to_record(id) {
            self.send_step(id, next);
        }
    }

    pub(super) fn send_step(&mut self, id: u32, next: Option<NextTurn>) {
        let operation = self.waiter(id);
        let is_format_2 = self.format().is_announced();
        let found = self.progress.open.iter_mut().rfind(|(open, _)| *open == id);
        let Some((_, PendingOperation::Step { name, number, effect: effect @ None, is_stopped })) =
            found
        else {
            return;
        };
        let declared = self.safeguards.declared.in_flight(id);
        if *is_stopped && !self.safeguards.succeeded.contains(&id) {
            if declared.is_some() && !self.safeguards.repeats.contains(&id) {
                return self.done(id, Err(WorkflowError::Cancelled));
            }
            let reason =
                if declared.is_some() { NOT_IN_TIME } else { "the workflow has dropped it" };
            let error = WorkflowError::GaveUp { step: name.to_string(), reason: reason.into() };
            return self.done(id, Err(error));
        }

        let seed = self.safeguards.seed.unwrap_or(operation.run);
        let step = encoded(&Step {
            operation,
            key: step_key(seed, name, *number),
            bytes_max: self.call.limits.message_bytes_max,
            is_format_2,
            is_repeat: self.safeguards.repeats.contains(&id),
            is_undo: self.safeguards.is_undoing,
            next,
            expiry: declared.map(|step| step.terms.key_expiry(step.requested_at)),
            undoes: declared.and_then(|step| step.terms.undone_key.clone()),
        });
        *effect = Some(self.call.emit_numbered(|_| Ok(Output::Effect(name.clone(), step))));
        self.call.outputs.customers.extend(effect.zip(self.safeguards.declared.customer));
    }

    fn stop(&mut self, id: u32, needs_result: bool) {
        // An update may only follow once the journal has the end of all that the code has stopped.
        self.release_outcome(id);
        if self.withdraw_if_untried(id) || self.interrupt(id, needs_result) {
            self.append(&Entry::Stopped(id));
        }
    }

    /// Ends a timer or the retries of a step, or cancels a child. Returns `false` for any other operation.
    pub(super) fn interrupt(&mut self, id: u32, needs_result: bool) -> bool {
        // A child that a saga may not cancel can still pay, so the saga must learn its result.
        let needs_result = needs_result || self.is_saga();
        let waiter = self.waiter(id);
        let has_succeeded = self.safeguards.succeeded.contains(&id);
        match self.open(id) {
            Some(PendingOperation::Step { effect, is_stopped, .. }) => {
                *is_stopped = true;
                if let Some(effect) = effect.filter(|_| !has_succeeded) {
                    self.call.emit(|_| Ok(Output::CancelEffect(effect)));
                }
            }
            Some(PendingOperation::Child(child)) => {
                let child = child.clone();
                let cancellation = if needs_result {
                    Control::CancelOwnChild(waiter)
                } else {
                    Control::CancelChild(waiter)
                };
                self.send(child, cancellation);
            }
            Some(PendingOperation::Timer(_)) => self.progress.open.retain(|(open, _)| *open != id),
            _ => return false,
        }
        true
    }

    /// Ends the operations that have not begun. For a step with an effect, only the runner can tell.
    pub(super) fn withdraw_untried(&mut self) {
        // More are in flight only if `outputs_max` was lowered. The turn and the timer need an output each.
        let mut outputs = 2..self.call.limits.outputs_max;
        for id in self.open_ids().into_iter().rev() {
            let is_repeat = self.safeguards.repeats.contains(&id);
            let is_turned_away =
                self.safeguards.blocked.get(&id).is_some_and(|obstacle| obstacle.is_of_child());
            match self.open(id) {
                Some(&mut PendingOperation::Step {
                    effect: Some(effect),
                    is_stopped: false,
                    ..
                }) if !is_repeat && outputs.next().is_some() => {
                    self.call.emit(|_| Ok(Output::WithdrawEffect(effect)));
                }
                Some(PendingOperation::Step { effect: None, .. }) if !is_repeat => {
                    self.done(id, Err(WorkflowError::Cancelled))
                }
                Some(PendingOperation::Child(_)) if is_turned_away => self.leave_child(id),
                _ => {}
            }
        }
    }
}
