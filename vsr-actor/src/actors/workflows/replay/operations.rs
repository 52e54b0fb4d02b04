//! What a workflow's future shares with its replay: the operations that it has created, and their outcomes.
//!
//! `starting.rs`, `completing.rs` and `stopping.rs` take an operation through its life.

use super::{
    Moment, Origin,
    history::{History, Signature},
    inferred::Notes,
    message::{Rehash, SagaMessage},
    outcomes::{Arrival, Outcomes},
    saga_state::SagaState,
};
use crate::actors::{
    effects::{Attempt, EffectError},
    model::Encoded,
    workflow_data::{
        control::Command,
        format::Format,
        journal::{Details, Kind, Label, Outcome},
        reading::JournalReader,
        state_change::StoredState,
        terms::Terms,
    },
    workflows::{WorkflowError, state::StateType},
};
use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    pin::Pin,
    sync::{Arc, OnceLock},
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
    /// 0 before format 3.
    pub(in crate::actors::workflows) start_op: u64,
    /// The replay that has taken over the undo actions of this trial, and with them the contexts that they hold.
    pub(in crate::actors::workflows) heir: OnceLock<Arc<LoadedWorkflow>>,
    pub(super) operations: Mutex<Operations>,
}

// Public types contain this, and programs may rely on this trait, which a lock of `parking_lot` lacks.
impl std::panic::RefUnwindSafe for LoadedWorkflow {}

impl LoadedWorkflow {
    pub(in crate::actors::workflows) fn reader(&self) -> JournalReader {
        JournalReader {
            writer: self.version.cmp(&self.origin.deployed),
            rules: self.origin.code.rules,
        }
    }

    pub(super) fn format(&self) -> Format {
        Format::of(self.seed)
    }

    pub(in crate::actors::workflows) fn lock(&self) -> MutexGuard<'_, Operations> {
        self.operations.lock()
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
    pub(super) format: Format,
    /// The thread that polls the future, while one does.
    pub(super) poller: Option<ThreadId>,
    /// The time of the last entry, in milliseconds since the Unix epoch.
    pub(super) now: u64,
    /// The last entry whose time the code has read.
    pub(super) time_read_at: Option<Arrival>,
    pub(super) random_numbers: u64,
    pub(super) arrival: Arrival,
    pub(super) moment: Moment,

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

    /// Operations before this one are never undone.
    pub(super) committed_before: u32,
    /// What the function has returned.
    pub(super) returned: Option<Outcome>,
    /// The error with which the workflow ends after its undo actions.
    pub(super) cause: Option<WorkflowError>,

    pub(super) inferred: Notes,
    pub(super) saga: Option<SagaState>,
}

pub(super) struct Operation {
    pub(super) label: Label,
    pub(super) code: Option<StepCode>,
    pub(super) is_binding: bool,
    pub(super) is_issued: bool,
    /// Whether the code still waits for its outcome.
    pub(super) is_wanted: bool,
    pub(super) is_stopped: bool,
}

/// An operation on its way into the journal.
pub(super) struct Start {
    pub(super) label: Label,
    pub(super) command: Command,
    pub(super) details: Details,
    pub(super) rehash: Option<Rehash>,
    pub(super) message: Option<SagaMessage>,
    pub(super) terms: Option<Terms>,
}

impl Start {
    /// Whether it is undoable or irreversible.
    pub(super) fn is_binding(&self) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.role.is_binding())
    }

    /// Whether it is new work, which a cancellation or an abort keeps from beginning.
    pub(super) fn can_be_withdrawn(&self) -> bool {
        !self.label.uses_reserve() && !self.terms.as_ref().is_some_and(Terms::is_repeat)
    }
}

impl Operations {
    pub(super) fn new(format: Format, now: u64) -> Self {
        let mut operations = Self { format, now, ..Self::default() };
        operations.outcomes.shows_all = !format.shows_outcomes_singly();
        operations
    }

    pub(in crate::actors::workflows) fn is_undoing(&self) -> bool {
        match &self.saga {
            Some(saga) => saga.has_returned,
            None => self.inferred.current_action().is_some(),
        }
    }

    /// Returns the open operations of some kinds, the oldest first.
    pub(super) fn ids(&self, is_chosen: impl Fn(Kind) -> bool) -> impl Iterator<Item = u32> {
        self.open.values().filter(move |open| is_chosen(open.label.kind)).map(|open| open.label.id)
    }
}

pub(super) type Condition = Box<dyn Fn(&StoredState) -> bool + Send>;
