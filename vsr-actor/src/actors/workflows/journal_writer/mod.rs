//! Handles the messages of a workflow's actor: appends to its journal, and carries out what its code has decided.

mod blocked;
mod catching_up;
mod children;
mod decisions;
mod ending;
mod lookahead;
mod losses;
mod lost_runs;
mod outcomes;
mod questions;
mod queue;
mod repeated_calls;
mod restored;
mod room;
mod saga;
mod schedule;
mod signals;
mod updates;

pub(super) use children::Starter;

use super::{state::DeclaredUpdate, stated_value::CheckValue};
use crate::{
    actors::{
        handler::types::Call,
        model::{
            ActorId, Encoded, Failure, actor::Compare, outputs::Output, value::append,
            workflow::Retention,
        },
        workflow_data::{
            control::{Control, Parent, Waiter},
            format::Format,
            journal::{Attempts, Entry, MILLISECOND, Outcome, no_value},
            lost_run::Stage,
            question::OperatorAnswer,
            stored::{PendingOperation, Progress, Safeguards, Stored, seed_of},
        },
    },
    util::mix,
};
use std::mem;

/// An actor's answer to a call.
type Answer = Result<Encoded, Failure>;

pub(super) enum Input {
    Start(Encoded, Starter),
    Signal(Encoded),
    SignalWithStart(Encoded, Encoded),
    /// Its name, its value, and the milliseconds for which it may wait in the queue.
    Update(String, Encoded, Option<u64>),
    Refresh,
    Resolve(String),
    Answer(OperatorAnswer),
    Question,
    Cancel,
    Abandon,
    Retry,
    Delete,
    Control(Control, Option<Answer>),
}

/// What depends on the type of the workflow.
pub(super) struct Rules {
    pub(super) retention: Retention,
    pub(super) has_unique_keys: bool,
    pub(super) ignores_unread_signals: bool,
    /// For a start, the hash of its fairness key.
    pub(super) customer: Option<u64>,
    pub(super) compare: Compare,
    pub(super) find_update: fn(&str) -> Result<DeclaredUpdate, Failure>,
    /// Whether the type declares an update, which shows that it has a state.
    pub(super) has_updates: fn() -> bool,
    pub(super) event: fn(&Outcome) -> Result<Encoded, Failure>,
    /// Makes the message that starts a child with this input.
    pub(super) start_for: fn(&Encoded, Parent) -> Result<Encoded, Failure>,
    pub(super) check_output: CheckValue,
}

pub(super) struct JournalWriter<'a, 'b> {
    progress: &'a mut Progress,
    safeguards: &'a mut Safeguards,
    journal: &'a mut Vec<u8>,
    call: &'a mut Call<'b>,
    rules: Rules,
    /// In milliseconds since the Unix epoch.
    now: u64,
}

impl<'a, 'b> JournalWriter<'a, 'b> {
    /// Returns whether the workflow has changed. A failure drops all changes, as that of any handler does.
    pub(super) fn handle(
        Stored { progress, safeguards, journal, is_compact }: &'a mut Stored,
        call: &'a mut Call<'b>,
        rules: Rules,
        input: Result<Input, Failure>,
    ) -> bool {
        let before = progress.status();
        let now = call.commit.timestamp / MILLISECOND;
        let input = call.writer.ok_or_else(|| Failure::needs_format_2("a workflow")).and(input);

        let mut journal_writer = Self { progress, safeguards, journal, call, rules, now };
        let handled = input.and_then(|input| journal_writer.dispatch(input));
        if handled.is_ok() && journal_writer.is_catching_up() {
            journal_writer.catch_up();
        }
        journal_writer.show_question();
        if handled.is_ok() && journal_writer.has_queue() {
            journal_writer.serve_queue();
        }
        journal_writer.schedule();

        // Release 0.1.5 drops the count, and so refuses the workflow if a higher version than its own has stored one.
        let may_roll_back = journal_writer.call.writer > Some(journal_writer.call.commit.version);
        if may_roll_back {
            journal_writer.progress.seen = 0;
        }

        let after = journal_writer.progress.status();
        let has_lost_runs = journal_writer.safeguards.lost.is_some();
        let was_compact = mem::replace(
            is_compact,
            after.is_none() && !has_lost_runs && journal_writer.call.format.has_key_tables(),
        );
        let outputs = &mut *journal_writer.call.outputs;
        outputs.may_use_key_table = was_compact || *is_compact;
        outputs.status = (before != after).then_some((before, after));
        outputs.trace = journal_writer.safeguards.trace.or(outputs.trace);
        outputs.limits_own_size = has_lost_runs
            || Format::of(journal_writer.safeguards.seed).waits_at_limits() && before.is_some();

        handled.unwrap_or_else(|failure| {
            outputs.failure = Some(failure);
            false
        })
    }

    fn dispatch(&mut self, input: Input) -> Result<bool, Failure> {
        let has_only_key = self.safeguards.key_kept_since.is_some();
        let has_outcome = self.safeguards.kept_end.is_some();
        match input {
            Input::Start(input, starter) => {
                let is_new = self.start(&input, starter)?;
                self.call.outputs.is_repeated_start = !is_new && starter.waiter().is_none();
                Ok(is_new)
            }
            Input::SignalWithStart(input, signal) => {
                let is_new = self.start(&input, Starter::Caller)?;
                if has_only_key {
                    Err(Failure::WorkflowEnded)
                } else {
                    self.signal(signal).map(|()| is_new)
                }
            }
            Input::Control(Control::Lost(notice), _) => {
                self.take_loss_notice(*notice);
                Ok(true)
            }
            Input::Control(control, _) if self.must_wait(&control) => {
                self.call.outputs.is_held = true;
                Ok(false)
            }
            Input::Control(control, answer) => self.control(control, answer).map(|()| true),
            Input::Delete if self.progress.run != 0 || has_only_key => {
                self.delete();
                Ok(true)
            }
            Input::Delete if self.safeguards.lost.is_some() => {
                self.safeguards.lost = None;
                Ok(true)
            }
            Input::Delete => Err(Failure::NoWorkflow),
            Input::Signal(_) | Input::Update(..) if has_outcome => Err(Failure::WorkflowEnded),
            Input::Cancel | Input::Abandon | Input::Retry | Input::Resolve(_) if has_outcome => {
                Ok(false)
            }
            _ if self.progress.run == 0 => Err(Failure::NoWorkflow),
            // The start that it waits for would drop this input.
            Input::Signal(_) | Input::Update(..) | Input::Cancel | Input::Abandon
                if self.stage() == Some(Stage::AwaitsStart) =>
            {
                Err(Failure::NoWorkflow)
            }
            Input::Signal(signal) => self.signal(signal).map(|()| true),
            Input::Update(name, update, patience) => self.update(name.into(), update, patience),
            Input::Refresh => Ok(self.refresh()),
            Input::Resolve(note) => self.resolve(&note),
            Input::Answer(answer) => self.answer(answer),
            Input::Question => Ok(self.question_restored()),
            Input::Cancel => Ok(self.cancel()),
            Input::Abandon => {
                let has_cancelled = self.cancel();
                let has_given_up = self.give_up_blocked_steps();
                Ok(has_cancelled || has_given_up)
            }
            Input::Retry => Ok(self.retry()),
        }
    }

    fn format(&self) -> Format {
        Format::of(self.safeguards.seed)
    }

    fn start(&mut self, input: &Encoded, starter: Starter) -> Result<bool, Failure> {
        self.make_room_for_lost_start();
        self.make_room_for_retry(starter);

        let is_new = self.progress.run == 0 && self.safeguards.key_kept_since.is_none();
        let first_fingerprint = (!is_new).then_some(self.progress.input_fingerprint);
        let (fingerprint, is_repeat) = (self.rules.compare)(input, first_fingerprint)?;
        if is_new {
            self.begin(input.clone(), fingerprint, starter);
            self.ask_if_key_is_lost(input);
        }

        let accepted = if is_new {
            Ok(())
        } else if is_repeat {
            self.check_sharing(starter)
        } else {
            Err(Failure::WorkflowKeyReused)
        };
        self.admit(starter, input, accepted).map(|()| is_new)
    }

    fn begin(&mut self, input: Encoded, input_fingerprint: u64, starter: Starter) {
        let run = self.call.random() | 1;
        let (version, started_at) = self.version_and_time_for(&input);
        let now = mem::replace(&mut self.now, started_at);
        *self.progress =
            Progress { run, version, started_at, input_fingerprint, ..Progress::default() };

        if self.call.format.seeds_workflows() {
            // A restored group draws another run, so the seed comes from elsewhere if it can.
            let seed = match starter {
                _ if self.rules.has_unique_keys => {
                    mix(mix(seed_of(self.call.actor)) ^ self.safeguards.deletions)
                }
                Starter::Parent(parent) => parent.seed,
                _ => run,
            };
            let seed = self.seed_for(&input, seed);
            self.safeguards.seed = Some(seed);
            self.safeguards.trace = self.call.outputs.trace;
            self.safeguards.owner = starter.waiter().map(|waiter| waiter.run);
            self.safeguards.parent = starter.waiter().and_then(|_| self.call.sender.cloned());
            self.safeguards.state = (self.rules.has_updates)().then(Default::default);
            self.append_uncounted(&Entry::Seed(seed), 0);
        }
        if self.call.format.has_sagas() {
            let start_op = starter.start_op().unwrap_or(self.call.commit.op.0);
            self.safeguards.declared.start_op = start_op;
            self.safeguards.declared.customer = self.rules.customer;
            self.safeguards.declared.is_exclusive = starter.is_exclusive();
            self.append_uncounted(&Entry::StartOp(start_op), 0);
        }

        self.feed(&Entry::Start { input, version, time: started_at });
        self.now = now;
    }

    fn cancel(&mut self) -> bool {
        if self.progress.end.is_some() || self.progress.is_cancelled || self.safeguards.is_committed
        {
            return false;
        }

        self.progress.is_cancelled = true;
        self.feed(&Entry::Cancel);
        if self.format().orders_cancellations() && !self.safeguards.is_undoing {
            self.outdate_turn();
            self.withdraw_untried();
        }
        true
    }

    fn retry(&mut self) -> bool {
        if !self.progress.is_unfinished() {
            return false;
        }

        // An operator may have removed the last turn, or the message of the timer.
        self.progress.is_in_turn = false;
        self.progress.needs_turn = true;
        self.progress.wake_at = None;

        self.progress.end = None;
        self.safeguards.has_question = false;
        if let Some(question) = self.safeguards.declared.question_mut() {
            question.proposal = None;
        }
        self.unblock(true);
        if let Some(&(id, _)) =
            self.progress.open.iter().find(|(_, open)| matches!(open, PendingOperation::Operator))
        {
            self.done(id, Ok(no_value()));
        }
        true
    }

    fn control(&mut self, control: Control, answer: Option<Answer>) -> Result<(), Failure> {
        // A late message may be meant for an earlier workflow with the same key.
        let own = self.progress.run;
        match control {
            Control::Decided { run, turn, decision }
                if (run, turn) == (own, self.progress.turn) =>
            {
                self.end_turn(decision.map(|decision| *decision))
            }
            Control::Done(Waiter { run, id }, outcome, attempts) if run == own => {
                self.finish(id, outcome, attempts)
            }
            Control::DoneAhead(Waiter { run, id }, value, ahead, decision) if run == own => {
                self.finish_ahead(id, value, ahead, *decision)
            }
            Control::DoneOnce(Waiter { run, id }, outcome, attempts) if run == own => {
                self.note_only_run(id);
                self.keep_for_good(id, outcome, attempts);
            }
            Control::Replied(Waiter { run, id }) if run == own => {
                self.note_changed(id);
                self.replied(id, answer);
            }
            Control::RepliedUnchanged(Waiter { run, id }) if run == own => {
                self.replied_unchanged(id, answer)
            }
            Control::Overflow(Waiter { run, id }, outcome) if run == own => {
                self.take_overflow(id, outcome)?
            }
            Control::StepStuck(Waiter { run, id }, reason) if run == own => {
                self.step_stuck(id, &reason, true)
            }
            Control::UntriedStepStuck(Waiter { run, id }, reason) if run == own => {
                self.step_stuck(id, &reason, false)
            }
            Control::Blocked(waiter, obstacle) => self.take_obstacle(waiter, obstacle)?,
            Control::FailedAfterCommit(Waiter { run, id }, error) if run == own => {
                self.failed_after_commit(id, error)
            }
            Control::SagaFailed(Waiter { run, id }, error) if run == own => {
                self.child_failed(id, error)
            }
            Control::Held(Waiter { run, id }) if run == own => self.resume_held_step(id),
            Control::NotStarted(waiter, failure) => self.not_started(waiter, failure)?,
            Control::CancelChild(parent) => self.release(parent, false),
            Control::CancelOwnChild(parent) => self.release(parent, true),
            Control::Undone { by } => self.mark_undone(by),
            Control::Undelivered(reason) => return Err(Failure::Unnoticed { reason }),
            Control::MayHaveRun if self.progress.is_unfinished() => {
                self.safeguards.declared.may_have_run = true
            }
            Control::CatchUp { doubt } if self.progress.is_unfinished() => {
                self.catch_up_with_parent(doubt)
            }
            Control::Wake => self.wake(),
            _ => {}
        }
        Ok(())
    }

    fn open(&mut self, id: u32) -> Option<&mut PendingOperation> {
        self.progress.open.iter_mut().rfind(|(open, _)| *open == id).map(|(_, open)| open)
    }

    fn open_ids(&self) -> Vec<u32> {
        self.progress.open.iter().map(|(id, _)| *id).collect()
    }

    fn waiter(&self, id: u32) -> Waiter {
        Waiter { run: self.progress.run, id }
    }

    /// Ends an operation with an outcome that has come from no attempt.
    fn done(&mut self, id: u32, outcome: Outcome) {
        self.record(id, outcome, Attempts::default());
    }

    fn send(&mut self, to: ActorId, control: Control) {
        self.call.emit(|_| Ok(Output::Send(to, control.into_message())));
    }

    fn append(&mut self, entry: &Entry) {
        // While a group is being restored, a saga that stands in for a lost one has yet to start.
        append(&(self.now.saturating_sub(self.progress.started_at), entry), self.journal);
    }

    /// Appends an entry of which only the application's `value_bytes` count towards the limits.
    fn append_uncounted(&mut self, entry: &Entry, value_bytes: usize) {
        let before = self.journal.len();
        self.append(entry);
        self.safeguards.uncounted_bytes += (self.journal.len() - before - value_bytes) as u64;
    }

    /// Appends an entry that the code must see, or queues it behind the updates that have come earlier.
    fn feed(&mut self, entry: &Entry) {
        if self.has_queue() { self.queue_entry(entry) } else { self.feed_now(entry) }
    }

    fn feed_now(&mut self, entry: &Entry) {
        self.append(entry);
        self.progress.needs_turn = true;
    }

    /// Makes the code decide again, with the last entry, if a turn is in flight.
    fn outdate_turn(&mut self) {
        if self.format().orders_cancellations() {
            self.safeguards.must_see = self.journal.len() as u64;
        }
    }
}
