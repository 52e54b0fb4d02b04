//! What a workflow's future shares with its replay: the operations that it has created, and their outcomes.

use super::{
    Origin,
    history::{History, Moment, Record, Signature, StandIn},
    outcomes::{Arrival, Outcomes},
    resume::EarlierRun,
};
use crate::{
    actors::{
        effects::{Attempt, EffectError},
        model::{ActorId, Encoded},
        workflows::{
            WorkflowError,
            journal::{Details, Kind, Label, Outcome},
            messages::Command,
            state::StateType,
            state_change::{StateChange, StoredState},
        },
    },
    util::random::mix,
};
use std::{
    any::TypeId,
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    task::Waker,
    thread::{self, ThreadId},
};

/// The most operations that may wait for their place in the journal. It bounds the memory of a loop that never awaits.
const UNJOURNALLED_MAX: usize = 250_000;

pub(in crate::actors::workflows) type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The closure of a step. Only the outer error leads to another attempt.
pub(in crate::actors::workflows) type StepCode =
    Arc<dyn Fn(Attempt) -> Boxed<Result<Outcome, EffectError>> + Send + Sync>;

/// In format 1, the numbers of refused operations start here.
const FIRST_REFUSED: u32 = 1 << 31;

/// One workflow in memory.
pub(in crate::actors::workflows) struct LoadedWorkflow {
    pub(in crate::actors::workflows) origin: Arc<Origin>,
    pub(in crate::actors::workflows) version: u32,
    /// `None` for a journal of format 1.
    pub(in crate::actors::workflows) seed: Option<u64>,
    /// The replay that has taken over the undo actions of this trial, and with them the contexts that they hold.
    pub(in crate::actors::workflows) heir: OnceLock<Arc<LoadedWorkflow>>,
    pub(super) operations: Mutex<Operations>,
}

impl LoadedWorkflow {
    pub(in crate::actors::workflows) fn lock(&self) -> MutexGuard<'_, Operations> {
        self.operations.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the operations for the workflow's own code. A replay could not repeat a use from anywhere else.
    pub(in crate::actors::workflows) fn lock_for_code(&self) -> MutexGuard<'_, Operations> {
        let operations = Some(self.lock())
            .filter(|operations| operations.poller == Some(thread::current().id()));
        operations
            .expect("a step or a task has used the workflow's context, or a closure for its state has: read what it needs before")
    }
}

#[derive(Default)]
pub(in crate::actors::workflows) struct Operations {
    pub(super) is_format_1: bool,
    /// The thread that polls the future, while one does.
    pub(super) poller: Option<ThreadId>,
    /// The time of the last entry, in milliseconds since the Unix epoch.
    pub(super) now: u64,
    /// The last entry whose time the code has read.
    pub(super) time_read_at: Option<Arrival>,
    random_numbers: u64,
    pub(super) arrival: Arrival,
    pub(super) moment: Moment,
    /// The operation whose outcome has begun this moment.
    pub(super) last_taken: Option<u32>,

    pub(super) next_id: u32,
    /// The operations that the journal does not have yet, and likewise the stops.
    pub(super) starts: VecDeque<Start>,
    pub(super) stops: BTreeSet<u32>,
    /// The operations that have not ended in the journal.
    pub(super) open: BTreeMap<u32, Operation>,
    pub(super) outcomes: Outcomes,
    pub(super) history: History,
    /// Counts the steps and children with one signature, for each scope in which they are numbered.
    pub(super) counts: BTreeMap<(u64, Signature), u64>,
    /// Waits until no step, call or child is in flight.
    pub(super) idle_waker: Option<Waker>,

    /// The signals that no wait has, and those that the code has not taken from their waits yet.
    pub(super) signals: BTreeMap<Arrival, Encoded>,
    pub(super) assigned_signals: BTreeMap<u32, Arrival>,

    pub(super) state: Option<StoredState>,
    /// Set once the code has used its state.
    pub(super) state_type: Option<StateType>,
    /// How often the code has taken a value out of its state.
    pub(super) state_reads: u64,
    /// The moment at which a trial leaves the journal, and the state before each of its writes from then on.
    pub(super) trial_until: Option<Moment>,
    pub(super) before_writes: Vec<(Moment, StoredState)>,
    /// Whether the conditions must be checked again.
    pub(super) has_new_state: bool,
    /// The timers that end early once the state meets a condition.
    pub(super) conditions: Vec<(u32, Condition)>,

    pub(super) is_cancelled: bool,
    /// The error for a full journal, which a trial may replace.
    pub(super) full: Option<WorkflowError>,
    pub(super) is_committed: bool,
    /// Whether it has failed behind a commit of a child, or one that it has missed.
    pub(super) has_final_work: bool,
    /// The operations that were refused and have not completed yet, and the number of all.
    refused: BTreeMap<u32, WorkflowError>,
    pub(super) refusals: u32,
    /// When the code last saw such an error.
    pub(super) refusal_seen_at: Moment,
    /// The refused messages of which the code knows nothing. They are sent after all if the function succeeds.
    pub(super) withheld: BTreeMap<u32, Start>,

    pub(super) undo_actions: Vec<UndoAction>,
    /// Operations before this one are never undone.
    pub(super) committed_before: u32,
    /// What the function has returned.
    pub(super) returned: Option<Outcome>,
    /// The error with which the workflow ends after its undo actions.
    pub(super) cause: Option<WorkflowError>,
    /// The index of the current undo action and its earlier run, once the actions have begun.
    pub(super) undoing: Option<(usize, EarlierRun)>,
    /// In a trial, an operation that has this outcome at its first poll, and the undo actions before that poll.
    pub(super) planted: Option<(u32, Outcome)>,
    pub(super) actions_before_planted: usize,
}

pub(super) struct Operation {
    pub(super) label: Label,
    pub(super) code: Option<StepCode>,
    pub(super) is_issued: bool,
    /// Whether the code still waits for its outcome.
    pub(super) is_wanted: bool,
    is_stopped: bool,
}

/// Returns the hash of a recorded input as today's type reads it.
pub(in crate::actors::workflows) type Rehash = fn(&Encoded) -> Option<u64>;

/// An operation on its way into the journal.
pub(super) struct Start {
    pub(super) label: Label,
    pub(super) command: Command,
    pub(super) details: Details,
    pub(super) rehash: Option<Rehash>,
}

/// An operation that has its numbers, from which its command is made.
pub(in crate::actors::workflows) struct Ticket {
    pub(in crate::actors::workflows) id: u32,
    pub(in crate::actors::workflows) number: u64,
    pub(in crate::actors::workflows) code: Option<StepCode>,
    pub(in crate::actors::workflows) input: Option<(Encoded, Rehash)>,
    pub(in crate::actors::workflows) stand_in: StandIn,
    signature: Signature,
    refusal: Option<WorkflowError>,
    /// The same operation in an earlier run of this undo action, if that must not be repeated.
    done_before: Option<Record>,
}

impl Operations {
    pub(super) fn new(is_format_1: bool, now: u64) -> Self {
        let mut operations = Self { is_format_1, now, ..Self::default() };
        operations.outcomes.shows_all = is_format_1;
        operations
    }

    pub(in crate::actors::workflows) fn is_undoing(&self) -> bool {
        self.undoing.is_some()
    }

    /// A retried undo action reads its earlier times again, so that it repeats its messages exactly.
    pub(in crate::actors::workflows) fn time(&mut self) -> u64 {
        self.time_read_at = Some(self.arrival);
        self.undoing.as_mut().map_or(self.now, |(_, run)| run.time(self.now))
    }

    /// Returns the index of the next random number. Each run of an undo action draws the same ones.
    pub(in crate::actors::workflows) fn next_random(&mut self) -> u64 {
        self.random_numbers += 1;
        let Some((action, run)) = self.undoing.as_mut().filter(|_| !self.is_format_1) else {
            return self.random_numbers;
        };
        run.random_numbers += 1;
        let scope = *action as u64 + 1;
        (scope << 32) | run.random_numbers
    }

    /// Returns the error of all new operations outside of undo actions.
    pub(super) fn refusal(&self) -> Option<WorkflowError> {
        if self.is_cancelled { Some(WorkflowError::Cancelled) } else { self.full.clone() }
    }

    /// Numbers the next operation. [`start`](Self::start) must follow.
    pub(in crate::actors::workflows) fn prepare(&mut self, mut signature: Signature) -> Ticket {
        if self.is_format_1 {
            signature.hash = None;
        }
        let refusal =
            self.refusal().filter(|_| !self.is_undoing() && !signature.kind.is_bookkeeping());
        self.refusals += u32::from(refusal.is_some());

        let mut ticket = Ticket {
            id: self.next_id,
            number: 0,
            code: None,
            input: None,
            stand_in: || None,
            signature,
            refusal,
            done_before: None,
        };
        if self.is_format_1 && ticket.refusal.is_some() {
            return Ticket { id: FIRST_REFUSED + self.refusals, ..ticket };
        }

        self.next_id += 1;
        match self.undoing.as_mut().and_then(|(_, earlier)| earlier.claim(&ticket.signature)) {
            Some((record, is_kept)) => {
                ticket.number = record.number;
                ticket.done_before = is_kept.then_some(record);
            }
            None => ticket.number = self.next_number(&ticket.signature),
        }
        ticket
    }

    /// After a restore, other operations may come in another order. That must not change a key, so only equal
    /// operations are counted.
    fn next_number(&mut self, signature: &Signature) -> u64 {
        if !matches!(signature.kind, Kind::Step | Kind::Child) {
            return 0;
        }

        let is_plain_step = signature.kind == Kind::Step && signature.hash.is_none();
        let scope = match &self.undoing {
            None => 0,
            // Without an input, only its action tells one refund from another.
            Some((action, _)) if is_plain_step => *action as u64 + 1,
            Some(_) => 1,
        };
        let count = self.counts.entry((scope, signature.clone())).or_default();
        let number = (scope << 32) | *count;
        *count += 1;

        // The top bit keeps hashed numbers apart from counted ones.
        signature.hash.map_or(number, |hash| mix(mix(hash) ^ number) | (1 << 63))
    }

    /// Creates an operation. The caller keeps the ticket, because dropping its closure may drop other operations.
    pub(in crate::actors::workflows) fn start(
        &mut self,
        ticket: &Ticket,
        command: Command,
        value_type: &'static str,
    ) {
        let waiting = self.starts.len() + self.withheld.len();
        assert!(
            waiting < UNJOURNALLED_MAX,
            "the code has started {waiting} operations at once, which no journal holds: look for a loop without an await"
        );

        let Signature { kind, name, hash } = ticket.signature.clone();
        let id = ticket.id;
        if kind.has_effect() {
            let child = match &command {
                Command::Send(to, _) if kind == Kind::Child => Some(to.clone()),
                _ => None,
            };
            self.remember(ticket, child, value_type);
        }

        // A retried undo action must not double its work.
        if let Some(Record { outcome: Some(outcome), .. }) = &ticket.done_before {
            return self.outcomes.insert(id, self.arrival, outcome.clone());
        }

        let label = Label { id, kind, name, is_undo: self.is_undoing() && !kind.is_bookkeeping() };
        let (input, rehash) = ticket.input.clone().unzip();
        let details =
            Details { number: ticket.number, hash, random_numbers: self.random_numbers, input };
        let start = Start { label, command, details, rehash };
        match ticket.refusal.clone() {
            Some(error) => self.refuse(start, error),
            None => self.enqueue(start, ticket.code.clone(), true),
        }
    }

    fn remember(&mut self, ticket: &Ticket, child: Option<ActorId>, value_type: &'static str) {
        let earlier = ticket.done_before.as_ref();
        let record = Record {
            signature: ticket.signature.clone(),
            number: ticket.number,
            child,
            value_type,
            is_undo: self.is_undoing(),
            has_tied_action: false,
            is_from_earlier_run: earlier.is_some(),
            has_committed: false,
            is_repeatable: earlier
                .map_or(ticket.signature.kind == Kind::Step, |record| record.is_repeatable),
            outcome: earlier.and_then(|record| record.outcome.clone()),
            stand_in: ticket.stand_in,
            times_read: self.undoing.as_ref().map_or(0, |(_, run)| run.times_read),
            created_at: self.moment,
            first_polled_at: None,
            taken_at: None,
            dropped_at: None,
        };
        self.history.insert(ticket.id, record);
    }

    fn enqueue(&mut self, start: Start, code: Option<StepCode>, is_wanted: bool) {
        let label = start.label.clone();
        self.open.insert(
            label.id,
            Operation { label, code, is_issued: false, is_wanted, is_stopped: false },
        );
        self.starts.push_back(start);
    }

    /// Creates an operation of the library, which has no outcome.
    pub(super) fn note(&mut self, kind: Kind, command: Command) {
        let ticket = self.prepare(Signature::unnamed(kind));
        self.start(&ticket, command, "");
        self.open.remove(&ticket.id);
    }

    pub(in crate::actors::workflows) fn commit(&mut self) -> Vec<UndoAction> {
        self.is_committed = true;
        self.is_cancelled = false;
        if !self.is_format_1 {
            self.note(Kind::Commit, Command::Commit);
        }

        self.committed_before = self.next_id;
        self.send_withheld(|_, _| true);
        mem::take(&mut self.undo_actions)
    }

    fn refuse(&mut self, start: Start, error: WorkflowError) {
        self.refused.insert(start.label.id, error);
        if start.label.kind.is_message() && !self.is_format_1 {
            self.withheld.insert(start.label.id, start);
        }
    }

    /// Refuses the chosen operations that the journal does not have yet. Returns them, to be dropped without the lock.
    pub(super) fn withdraw(
        &mut self,
        is_chosen: impl Fn(Kind) -> bool,
        error: &WorkflowError,
    ) -> Vec<Operation> {
        let mut withdrawn = Vec::new();
        for start in mem::take(&mut self.starts) {
            let id = start.label.id;
            if start.label.uses_reserve() || !is_chosen(start.label.kind) {
                self.starts.push_back(start);
                continue;
            }

            self.stops.remove(&id);
            let operation = self.open.remove(&id);
            if !self.is_format_1 {
                self.refusals += u32::from(start.label.kind.has_effect());
                self.refuse(start, error.clone());
                if operation.as_ref().is_none_or(|operation| !operation.is_wanted) {
                    self.refused.remove(&id);
                }
            }
            withdrawn.extend(operation);
        }
        withdrawn
    }

    /// The function has succeeded or committed, in the belief that the messages which it has dropped are on their way.
    pub(super) fn send_withheld(&mut self, is_chosen: impl Fn(u32, &Record) -> bool) {
        for (id, start) in mem::take(&mut self.withheld) {
            if is_chosen(id, &self.history[&id]) && self.history[&id].dropped_at.is_some() {
                self.enqueue(start, None, false);
            } else {
                self.withheld.insert(id, start);
            }
        }
    }

    /// Shows the code its next outcome, and returns the waker of that operation.
    pub(super) fn show_next(&mut self) -> Option<Waker> {
        // Format 1 lets the code react to each completion before the next one.
        while !self.is_format_1 && self.complete_next() {}
        loop {
            let waker = self.outcomes.show_next();
            if waker.is_some() || !self.complete_next() {
                return waker;
            }
        }
    }

    /// Completes one operation that needs no further entry of the journal. Returns whether there was one.
    fn complete_next(&mut self) -> bool {
        let mut waits =
            self.open.values().filter(|open| open.label.kind == Kind::Signal && open.is_wanted);
        if !self.signals.is_empty()
            && let Some(id) = waits.next().map(|wait| wait.label.id)
            && let Some((arrival, signal)) = self.signals.pop_first()
        {
            self.assigned_signals.insert(id, arrival);
            self.complete(id, Ok(signal));
            return true;
        }

        let Some((id, error)) = self.refused.pop_first() else { return false };
        self.complete(id, Err(error));
        true
    }

    /// Keeps an outcome for the code. An operation that is open in the journal is stopped.
    pub(super) fn complete(&mut self, id: u32, outcome: Outcome) {
        if let Some(operation) = self.open.get_mut(&id) {
            if !operation.is_wanted {
                return;
            }
            operation.is_wanted = false;
        }

        self.stop(id);
        let arrival = self.assigned_signals.get(&id).copied().unwrap_or(self.arrival);
        self.outcomes.insert(id, arrival, outcome);
    }

    /// Returns the outcome of an operation, if it is the code's turn to see it.
    pub(in crate::actors::workflows) fn poll(&mut self, id: u32, waker: &Waker) -> Option<Outcome> {
        if let Some(record) = self.history.get_mut(&id) {
            record.first_polled_at.get_or_insert(self.moment);
        }
        if let Some((_, outcome)) = self.planted.take_if(|(planted, _)| *planted == id) {
            self.actions_before_planted = self.undo_actions.len();
            return Some(outcome);
        }

        let outcome = self.outcomes.take(id, waker)?;
        self.note_taken(id, &outcome);
        Some(outcome)
    }

    /// Begins the next moment, because the code has taken this outcome.
    fn note_taken(&mut self, id: u32, outcome: &Outcome) {
        self.moment += 1;
        self.last_taken = Some(id);
        if let Some(record) = self.history.get_mut(&id) {
            record.taken_at = Some(self.moment);
        }

        // A retry of the undo action must read the same signal again.
        let signal_arrival = self.assigned_signals.remove(&id);
        if let Some(arrival) = signal_arrival
            && let Some((_, run)) = &mut self.undoing
            && let Ok(signal) = outcome
        {
            run.signals.insert(arrival, signal.clone());
        }

        self.withheld.remove(&id);
        let is_refusal = |error: &WorkflowError| {
            matches!(error, WorkflowError::Cancelled | WorkflowError::JournalFull)
                || self.full.as_ref() == Some(error)
        };
        if outcome.as_ref().is_err_and(is_refusal) {
            self.refusal_seen_at = self.moment;
        }
    }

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
        if operation.label.kind.is_timer() || operation.label.kind == Kind::Step {
            self.stop(id);
        }
    }

    fn stop(&mut self, id: u32) {
        if let Some(operation) = self.open.get_mut(&id)
            && !operation.is_stopped
        {
            operation.is_stopped = true;
            self.stops.insert(id);
        }
    }

    /// Returns the open operations of some kinds, the oldest first.
    pub(super) fn ids(&self, is_chosen: impl Fn(Kind) -> bool) -> impl Iterator<Item = u32> {
        self.open.values().filter(move |open| is_chosen(open.label.kind)).map(|open| open.label.id)
    }

    /// A child that was started before a commit and left to itself is part of the work that stands.
    fn runs_on(&self, operation: &Operation) -> bool {
        operation.label.kind == Kind::Child
            && !operation.is_wanted
            && operation.label.id < self.committed_before
            && !self.is_format_1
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

pub(super) type Condition = Box<dyn Fn(&StoredState) -> bool + Send>;

/// Starts an action. One that is tied to an operation receives its value, if that is known. It returns whether its
/// own value is an `Err`, if that is a `Result`.
type ActionCode = Box<
    dyn FnMut(Arc<LoadedWorkflow>, Option<Encoded>) -> Boxed<Result<Option<bool>, WorkflowError>>
        + Send,
>;

/// An undo action as the application has written it.
pub(in crate::actors::workflows) struct UndoCode {
    pub(in crate::actors::workflows) run: ActionCode,
    /// Identifies its place in the source.
    pub(in crate::actors::workflows) closure: TypeId,
    /// The name of the Rust type of its value.
    pub(in crate::actors::workflows) value_type: &'static str,
    pub(in crate::actors::workflows) tied_to: Option<u32>,
}

/// The workflow's state around the runs of one undo action.
pub(super) struct ActionStates {
    pub(super) before_first_run: StoredState,
    pub(super) after_last_run: StoredState,
}

/// A registered undo action, and what its runs have done so far.
pub(in crate::actors::workflows) struct UndoAction {
    pub(super) code: UndoCode,
    /// Part of the keys of its steps.
    pub(super) index: usize,
    pub(super) registered_at: Moment,
    /// The operation that it undoes, or else the one that the code had just awaited.
    pub(super) follows: Option<u32>,
    /// The number of the next operation that the code has created.
    pub(super) precedes: u32,
    /// Its first step or message, once it has run.
    pub(super) first_operation: Option<Signature>,
    /// What its branch would have written to the state, had that not been dropped.
    pub(super) missed_writes: Option<StateChange>,
    /// `None` before its first run.
    pub(super) states: Option<ActionStates>,
    pub(super) has_read_state: bool,
    pub(super) earlier_run: EarlierRun,
    pub(super) failure: Option<WorkflowError>,
}
