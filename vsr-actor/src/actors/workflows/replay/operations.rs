//! What a workflow's future shares with its replay: the operations that it has created, and their outcomes.
//!
//! `starting.rs`, `completing.rs` and `stopping.rs` take an operation through its life.

use super::{
    Origin,
    history::{History, Moment, Signature},
    outcomes::{Arrival, Outcomes},
    resume::EarlierRun,
};
use crate::actors::{
    effects::{Attempt, EffectError},
    model::Encoded,
    workflows::{
        WorkflowError,
        journal::{Details, Kind, Label, Outcome},
        messages::Command,
        state::StateType,
        state_change::{StateChange, StoredState},
    },
};
use std::{
    any::TypeId,
    collections::{BTreeMap, BTreeSet, VecDeque},
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    task::Waker,
    thread::{self, ThreadId},
};

pub(in crate::actors::workflows) type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The closure of a step. Only the outer error leads to another attempt.
pub(in crate::actors::workflows) type StepCode =
    Arc<dyn Fn(Attempt) -> Boxed<Result<Outcome, EffectError>> + Send + Sync>;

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
    pub(super) random_numbers: u64,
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
    pub(super) refused: BTreeMap<u32, WorkflowError>,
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
    pub(super) is_stopped: bool,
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

    /// Returns the open operations of some kinds, the oldest first.
    pub(super) fn ids(&self, is_chosen: impl Fn(Kind) -> bool) -> impl Iterator<Item = u32> {
        self.open.values().filter(move |open| is_chosen(open.label.kind)).map(|open| open.label.id)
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
    pub(super) missed_writes: Option<MissedWrites>,
    /// `None` before its first run.
    pub(super) states: Option<ActionStates>,
    pub(super) has_read_state: bool,
    pub(super) earlier_run: EarlierRun,
    pub(super) failure: Option<WorkflowError>,
}

/// What a dropped branch would have written behind one operation.
#[derive(Clone)]
pub(super) struct MissedWrites {
    pub(super) id: u32,
    pub(super) operation: Signature,
    pub(super) change: StateChange,
}
