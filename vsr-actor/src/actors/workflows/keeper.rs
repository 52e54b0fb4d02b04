//! Handles the messages of a workflow's actor: appends to its journal, and carries out what its code has decided.

use super::{
    WorkflowError,
    journal::{Attempts, Entry, Kind, Label, MILLISECOND, Outcome, entries, no_value},
    messages::{Command, Control, Decision, Step, TURN, Turn, Waiter, encoded},
    run::{Open, Progress, Stored, Stuck},
};
use crate::actors::{
    ActorId, Encoded, Failure,
    ask::Extra,
    limits::at_most,
    outputs::Output,
    state::head::shortened,
    types::{Call, Compare},
    value::append,
};
use std::{mem::take, time::Duration};

/// The most operations that one turn starts or stops.
const BATCH_MAX: u64 = 128;

/// The most steps, calls and children of one workflow that are in flight. Later operations wait for a place.
const IN_FLIGHT_MAX: u64 = 1024;

/// The most workflows that await one child.
const PARENTS_MAX: u64 = 100;

/// Sixteenths of `state_bytes_max`: for all signals; and the size of the journal from which it refuses new operations,
/// large outcomes, and even undo actions.
const SIGNALS_SHARE: u64 = 4;
const OPERATIONS_SHARE: u64 = 6;
const OUTCOMES_SHARE: u64 = 10;
const UNDO_SHARE: u64 = 15;

const NO_ROOM_TO_UNDO: &str = "its journal has no room for the next undo action: raise state_bytes_max";

/// What a signal and its wait add to the journal.
const SIGNAL_BYTES: usize = 48;

/// The bytes that are set aside for the outcome of each operation in flight, and of each timer.
const OUTCOME_BYTES: usize = 256;
const TIMER_BYTES: usize = 32;

/// A turn carries the whole journal up to the first size, and the new entries up to the second.
const WHOLE_BYTES: usize = 512;
const NEW_BYTES: usize = 4096;

/// The entries that stay after the end, for the timeline.
const KEPT_ENTRIES: usize = 200;

/// A stuck workflow is tried again after as long as it has been stuck, within these milliseconds.
const RETRY_MIN: u64 = 5000;
const RETRY_MAX: u64 = 600_000;

pub(super) enum Input {
    Start(Encoded, Option<Waiter>),
    Signal(Encoded),
    Cancel,
    Retry,
    Delete,
    /// With the answer to a call, if it carries one.
    Control(Control, Option<Result<Encoded, Failure>>),
}

/// What depends on the type of the workflow.
pub(super) struct Rules {
    pub(super) retention: Duration,
    pub(super) compare: Compare,
    pub(super) event: fn(&Outcome) -> Result<Encoded, Failure>,
}

pub(super) struct Keeper<'a, 'b> {
    it: &'a mut Progress,
    journal: &'a mut Vec<u8>,
    call: &'a mut Call<'b>,
    rules: Rules,
    /// In milliseconds since the Unix epoch.
    now: u64,
}

impl<'a, 'b> Keeper<'a, 'b> {
    /// Returns whether the workflow has changed. A failure drops all changes, as that of any handler does.
    pub(super) fn handle(
        Stored { progress, journal }: &'a mut Stored,
        call: &'a mut Call<'b>,
        rules: Rules,
        input: Result<Input, Failure>,
    ) -> bool {
        let (before, now) = (progress.status(), call.commit.timestamp / MILLISECOND);
        let mut keeper = Self { it: progress, journal, call, rules, now };
        let needs_format_2 = || Failure::needs_format_2("a workflow");
        let handled = keeper.call.writer.ok_or_else(needs_format_2).and(input).and_then(|it| keeper.take(it));
        keeper.schedule();
        let (outputs, after) = (&mut *keeper.call.outputs, keeper.it.status());
        outputs.status = (before != after).then_some((before, after));
        handled.unwrap_or_else(|failure| (outputs.failure = Some(failure), false).1)
    }

    fn take(&mut self, input: Input) -> Result<bool, Failure> {
        match input {
            Input::Start(input, parent) => return self.start(input, parent),
            Input::Control(control, answer) => self.control(control, answer),
            _ if self.it.run == 0 => return Err(Failure::NoWorkflow),
            Input::Signal(_) if self.it.end.is_some() => return Err(Failure::WorkflowEnded),
            Input::Signal(signal) => {
                self.it.signal_bytes += (signal.len() + SIGNAL_BYTES) as u64;
                let has_room = !self.it.is_full && self.has_room(signal.len(), OPERATIONS_SHARE);
                if !has_room || self.it.signal_bytes > self.call.limits.state_bytes_max / 16 * SIGNALS_SHARE {
                    return Err(Failure::TooManySignals);
                }
                self.feed(&Entry::Signal(signal));
            }
            Input::Cancel => return Ok(self.cancel()),
            Input::Retry if !self.it.is_unfinished() => return Ok(false),
            Input::Retry => {
                // An operator may have discarded the result of the last turn, or the message of the timer.
                (self.it.is_in_turn, self.it.needs_turn, self.it.wake_at) = (false, true, None);
                self.it.end = None;
                if let Some(&(id, _)) = self.it.open.iter().find(|(_, open)| matches!(open, Open::Operator)) {
                    self.done(id, Ok(no_value()), Attempts::default());
                }
            }
            Input::Delete => {
                if self.it.end.is_none() {
                    self.end(Err("an operator has deleted the workflow".into()));
                }
                *self.it = Progress::default();
            }
        }
        Ok(true)
    }

    fn start(&mut self, input: Encoded, parent: Option<Waiter>) -> Result<bool, Failure> {
        let is_new = self.it.run == 0;
        let (fingerprint, is_repeat) =
            (self.rules.compare)(&input, (!is_new).then_some(self.it.input_fingerprint))?;
        if is_new {
            let (run, version, time) = (self.call.random() | 1, self.call.commit.version, self.now);
            *self.it = Progress {
                run,
                version,
                started_at: time,
                input_fingerprint: fingerprint,
                ..Progress::default()
            };
            self.feed(&Entry::Start { input, version, time });
        }
        let accepted = if is_new || is_repeat { Ok(()) } else { Err(Failure::WorkflowKeyReused) };
        let Some(parent) = self.call.sender.cloned().zip(parent) else { return accepted.map(|()| is_new) };
        let has_room = at_most(
            "the number of parents",
            self.it.parents.len() as u64 + 1,
            self.within_outputs(PARENTS_MAX),
        );
        match (accepted.and(has_room), self.it.end.clone()) {
            (Err(failure), _) => self.tell(parent, Err(failure.into())),
            (Ok(()), Some((_, outcome))) => self.tell(parent, outcome),
            (Ok(()), None) => self.it.parents.push(parent),
        }
        Ok(is_new)
    }

    fn cancel(&mut self) -> bool {
        let is_new = self.it.end.is_none() && !std::mem::replace(&mut self.it.is_cancelled, true);
        is_new.then(|| self.feed(&Entry::Cancel)).is_some()
    }

    fn control(&mut self, control: Control, answer: Option<Result<Encoded, Failure>>) {
        let own = self.it.run;
        match control {
            Control::Decided { run, turn, decision }
                if (run, turn) == (own, self.it.turn) && self.it.is_in_turn =>
            {
                self.it.is_in_turn = false;
                match decision {
                    Ok(decision) => self.carry_out(decision),
                    Err(reason) => self.get_stuck(&reason),
                }
            }
            Control::Done(Waiter { run, id }, outcome, attempts) if run == own => {
                self.done(id, outcome, attempts)
            }
            Control::Replied(Waiter { run, id }) if run == own => {
                answer.into_iter().for_each(|it| self.done(id, it.map_err(Into::into), Attempts::default()));
            }
            Control::StepStuck(Waiter { run, id }, reason) if run == own => {
                if let Some(Open::Step { effect, .. }) = self.open(id) {
                    *effect = None;
                    self.get_stuck(&reason);
                }
            }
            Control::CancelChild(parent) if self.it.parents.iter().any(|(_, it)| *it == parent) => {
                _ = self.cancel()
            }
            Control::Wake => self.wake(),
            _ => {}
        }
    }

    fn wake(&mut self) {
        self.it.wake_at = None;
        let mut due: Vec<_> = self.timers().filter(|(due, _)| *due <= self.now).collect();
        due.sort_unstable();
        due.into_iter().for_each(|(_, id)| self.done(id, Ok(no_value()), Attempts::default()));
        let retry_at = self.it.stuck.as_mut().map(|stuck| &mut stuck.retry_at);
        self.it.needs_turn |= retry_at.is_some_and(|at| at.take_if(|at| *at <= self.now).is_some());
        if self.expires_at().is_some_and(|at| at <= self.now) {
            *self.it = Progress::default();
        }
    }

    /// A stuck workflow holds a timer and no effect, so that a bad release cannot fill the table of effects.
    fn get_stuck(&mut self, reason: &str) {
        let (reason, since) =
            (shortened(reason), self.it.stuck.as_ref().map_or(self.now, |stuck| stuck.since));
        if self.it.stuck.is_none() {
            tracing::warn!(target: "vsr::actors", actor = %self.call.actor, reason, "a workflow is stuck");
        }
        let retry_at = Some(self.now + (self.now - since).clamp(RETRY_MIN, RETRY_MAX));
        self.it.stuck = Some(Stuck { since, reason: reason.into(), retry_at });
    }

    fn carry_out(&mut self, Decision { stops, starts, has_more }: Decision) {
        stops.into_iter().for_each(|id| self.stop(id));
        let stuck = self.it.stuck.take();
        if stuck.is_some() {
            let ids: Vec<_> = self.it.open.iter().map(|(id, _)| *id).collect();
            ids.into_iter().for_each(|id| self.request_step(id));
        }
        for (label, command) in starts {
            if !label.uses_reserve() && !self.has_room(label.name.len(), OPERATIONS_SHARE) {
                self.it.is_full = true;
                return self.feed(&Entry::Full);
            }
            if label.is_undo && !self.has_room(label.name.len() + 2 * OUTCOME_BYTES, UNDO_SHARE) {
                self.it.stuck = stuck;
                return self.get_stuck(NO_ROOM_TO_UNDO);
            }
            self.append(&Entry::Issued(label.clone()));
            if let Some(outcome) = self.issue(label.clone(), command).map_err(Into::into).transpose() {
                self.feed(&Entry::Done(label.id, outcome, Attempts::default()));
            }
        }
        self.it.needs_turn |= has_more;
    }

    /// Returns the operation's value if it has one at once.
    fn issue(
        &mut self,
        Label { id, kind, name, .. }: Label,
        command: Command,
    ) -> Result<Option<Encoded>, Failure> {
        let open = match command {
            Command::Step(number) => Open::Step { name, number, effect: None, is_stopped: false },
            // The current millisecond has begun already.
            Command::Sleep(delay) => {
                Open::Timer(delay.saturating_add(self.call.commit.timestamp.div_ceil(MILLISECOND)))
            }
            Command::SleepUntil(time) => Open::Timer(time),
            Command::Refused(failure) => return Err(failure),
            Command::Send(to, message) => {
                self.call.check_message(&to, &message)?;
                let then = || Control::Replied(Waiter { run: self.it.run, id }).into_message();
                let message = if kind == Kind::Call { Extra::Ask(then()).with(&message) } else { message };
                self.call.emit(|_| Ok(Output::Send(to.clone(), message)));
                match kind {
                    Kind::Call => Open::Call,
                    Kind::Child => Open::Child(to),
                    _ => return Ok(Some(no_value())),
                }
            }
            Command::End(outcome) => {
                self.end(outcome);
                *self.journal = outline(self.journal);
                return Ok(None);
            }
            Command::AwaitOperator(error) => {
                tracing::warn!(target: "vsr::actors", actor = %self.call.actor, %error, "a workflow waits for an operator");
                // The code has stopped these timers, and waits for the journal to confirm that.
                let timers = take(&mut self.it.open);
                self.end(Err(error));
                self.it.open = timers;
                Open::Operator
            }
        };
        self.it.open.push((id, open));
        self.request_step(id);
        Ok(None)
    }

    /// Requests the effect of an operation, if that is a step and has none.
    fn request_step(&mut self, id: u32) {
        let (run, bytes_max) = (self.it.run, self.call.limits.message_bytes_max);
        let found = self.it.open.iter_mut().rfind(|(open, _)| *open == id);
        let Some((_, Open::Step { name, number, effect: effect @ None, is_stopped })) = found else { return };
        if *is_stopped {
            let error = WorkflowError::GaveUp {
                step: name.to_string(),
                reason: "the workflow has dropped it".into(),
            };
            return self.done(id, Err(error), Attempts::default());
        }
        // A restored copy of the workflow may take another path, and give the number to another step.
        let key = format!("{:016x}-{number:x}", run ^ vsr_core::checksum(name.as_bytes()));
        let step = encoded(&Step { operation: Waiter { run, id }, key, bytes_max });
        *effect = Some(self.call.emit_numbered(|_| Ok(Output::Effect(name.clone(), step))));
    }

    fn stop(&mut self, id: u32) {
        let cancel = Control::CancelChild(Waiter { run: self.it.run, id });
        let output = match self.open(id) {
            Some(Open::Step { effect, is_stopped, .. }) => {
                (effect.map(Output::CancelEffect), *is_stopped = true).0
            }
            Some(Open::Child(child)) => Some(Output::Send(child.clone(), cancel.into_message())),
            Some(Open::Timer(_)) => (self.it.open.retain(|(open, _)| *open != id), None).1,
            _ => return,
        };
        self.append(&Entry::Stopped(id));
        output.into_iter().for_each(|output| self.call.emit(|_| Ok(output)));
    }

    fn done(&mut self, id: u32, mut outcome: Outcome, mut attempts: Attempts) {
        let Some(index) = self.it.open.iter().position(|(open, _)| *open == id) else { return };
        self.it.open.remove(index);
        let size = outcome.as_ref().map_or_else(|error| error.to_string().len(), |value| value.len());
        if !self.has_room(size + OUTCOME_BYTES, OUTCOMES_SHARE) {
            attempts.error = None;
            if size > OUTCOME_BYTES {
                outcome = Err(WorkflowError::JournalFull);
            }
        }
        self.feed(&Entry::Done(id, outcome, attempts));
    }

    fn end(&mut self, outcome: Outcome) {
        for (_, open) in take(&mut self.it.open) {
            if let Open::Step { effect: Some(effect), is_stopped: false, .. } = open {
                self.call.emit(|_| Ok(Output::CancelEffect(effect)));
            }
        }
        take(&mut self.it.parents).into_iter().for_each(|parent| self.tell(parent, outcome.clone()));
        let event = (self.rules.event)(&outcome);
        self.call.emit_numbered(|_| event.map(Output::Event));
        self.it.end = Some((self.now, outcome));
    }

    fn tell(&mut self, (parent, waiter): (ActorId, Waiter), outcome: Outcome) {
        let message = Control::Done(waiter, outcome, Attempts::default()).into_message();
        self.call.emit(|_| Ok(Output::Send(parent, message)));
    }

    /// Requests the next turn and sets the timer, if they are needed.
    fn schedule(&mut self) {
        if self.it.run == 0 {
            self.call.outputs.deletes = true;
            return;
        }
        if !self.it.is_in_turn && take(&mut self.it.needs_turn) && self.it.end.is_none() {
            self.request_turn();
        }
        let retry_at = self.it.stuck.as_ref().and_then(|stuck| stuck.retry_at);
        let wake_at = self.timers().map(|(due, _)| due).chain(retry_at).chain(self.expires_at()).min();
        // A time beyond the end of the clock never comes.
        let due = wake_at.and_then(|at| at.checked_mul(MILLISECOND));
        if std::mem::replace(&mut self.it.wake_at, wake_at) != wake_at {
            let (name, note) = ("wake".into(), self.call.writer.unwrap_or_default().into());
            self.call.emit(|_| match due {
                Some(due) => {
                    Ok(Output::SetTimer { name, due, period: 0, note, message: Control::Wake.into_message() })
                }
                None => Ok(Output::CancelTimer(name)),
            });
        }
    }

    fn request_turn(&mut self) {
        let (length, limits) = (self.journal.len(), self.call.limits);
        let from = match self.it.turn_length as usize {
            _ if length <= WHOLE_BYTES => 0,
            seen if length - seen <= NEW_BYTES => seen,
            _ => length,
        };
        (self.it.turn, self.it.turn_length, self.it.is_in_turn) = (self.it.turn + 1, length as u64, true);
        let turn = encoded(&Turn {
            run: self.it.run,
            turn: self.it.turn,
            from: from as u64,
            entries: Encoded(self.journal[from..].into()),
            batch: self.within_outputs(BATCH_MAX),
            places: self.within_outputs(IN_FLIGHT_MAX).saturating_sub(self.in_flight() as u64),
            bytes_max: limits.message_bytes_max,
        });
        self.call.emit_numbered(|_| Ok(Output::Effect(TURN.into(), turn)));
    }

    fn open(&mut self, id: u32) -> Option<&mut Open> {
        self.it.open.iter_mut().find(|(open, _)| *open == id).map(|(_, open)| open)
    }

    fn timers(&self) -> impl Iterator<Item = (u64, u32)> {
        self.it
            .open
            .iter()
            .filter_map(|(id, open)| if let Open::Timer(due) = open { Some((*due, *id)) } else { None })
    }

    fn in_flight(&self) -> usize {
        self.it.open.len() - self.timers().count()
    }

    /// One message may start and stop a batch, and tell all steps in flight and all parents.
    fn within_outputs(&self, most: u64) -> u64 {
        (most * self.call.limits.outputs_max / (4 * IN_FLIGHT_MAX)).clamp(1, most)
    }

    /// Returns whether the journal stays within a share with these bytes, once all operations have ended with small
    /// values.
    fn has_room(&self, bytes: usize, share: u64) -> bool {
        let reserved = self.in_flight() * OUTCOME_BYTES + self.timers().count() * TIMER_BYTES;
        (self.journal.len() + reserved + bytes) as u64 <= self.call.limits.state_bytes_max / 16 * share
    }

    fn expires_at(&self) -> Option<u64> {
        let (ended_at, _) = self.it.end.as_ref().filter(|_| !self.it.is_unfinished())?;
        (ended_at + 1).checked_add(self.rules.retention.as_millis().try_into().ok()?)
    }

    fn append(&mut self, entry: &Entry) {
        append(&(self.now - self.it.started_at, entry), self.journal);
    }

    /// Appends an entry that the code must see.
    fn feed(&mut self, entry: &Entry) {
        self.append(entry);
        self.it.needs_turn = true;
    }
}

/// Returns the start of a journal, and its latest entries without their values.
fn outline(journal: &[u8]) -> Vec<u8> {
    let (mut entries, mut kept) = (entries(journal).flatten().collect::<Vec<_>>(), Vec::new());
    entries.drain(..entries.len().min(1)).for_each(|start| append(&start, &mut kept));
    for mut entry in entries.drain(entries.len().saturating_sub(KEPT_ENTRIES)..) {
        if let Entry::Signal(value) | Entry::Done(_, Ok(value), _) = &mut entry.1 {
            *value = no_value();
        }
        append(&entry, &mut kept);
    }
    kept
}
