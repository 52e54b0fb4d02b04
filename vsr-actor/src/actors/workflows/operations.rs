//! What a workflow's future shares with its replay: the operations that it has created, and their outcomes.

use super::{
    WorkflowError,
    journal::{Kind, Label, Outcome},
    messages::Command,
};
use crate::actors::{ActorId, Attempt, EffectError, Encoded};
use smol_str::SmolStr;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::Waker,
    thread::{self, ThreadId},
};

pub(super) type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The closure of a step. Only the outer error leads to another attempt.
pub(super) type StepCode = Arc<dyn Fn(Attempt) -> Boxed<Result<Outcome, EffectError>> + Send + Sync>;

pub(super) type UndoAction = Box<dyn FnMut() -> Boxed<Result<(), WorkflowError>> + Send>;

/// The numbers of refused operations start here. The journal has none of them.
const FIRST_REFUSED: u32 = 1 << 31;

/// One workflow in memory.
pub(super) struct Live {
    pub(super) actor: ActorId,
    pub(super) run: u64,
    pub(super) version: u32,
    /// Whether this binary has a higher version, and so may have removed fields of the values in the journal.
    pub(super) may_drop_fields: bool,
    pub(super) operations: Mutex<Operations>,
}

#[derive(Default)]
pub(super) struct Operations {
    /// The thread that polls the future, while one does.
    pub(super) poller: Option<ThreadId>,
    /// The time of the last entry, in milliseconds since the Unix epoch.
    pub(super) now: u64,
    pub(super) random_numbers: u64,
    pub(super) next_id: u32,
    /// The operations that the journal does not have yet, and likewise the stops.
    pub(super) starts: VecDeque<(Label, Command)>,
    pub(super) stops: BTreeSet<u32>,
    /// The operations that have not ended in the journal.
    pub(super) open: BTreeMap<u32, Operation>,
    /// The outcomes that the code has not taken yet, and the wakers that wait for one.
    pub(super) outcomes: BTreeMap<u32, Outcome>,
    pub(super) wakers: BTreeMap<u32, Waker>,
    /// Waits until no step, call or child is in flight.
    pub(super) idle_waker: Option<Waker>,
    /// The signals that no wait has, and the number of each that the code has not taken from its wait yet.
    pub(super) signals: BTreeMap<usize, Encoded>,
    pub(super) signal_numbers: BTreeMap<u32, usize>,
    /// The operations that were refused and have not completed yet, and the number of all.
    pub(super) refused: BTreeMap<u32, WorkflowError>,
    refusals: u32,
    /// How many steps of each name the function or the current undo action has created.
    step_counts: BTreeMap<SmolStr, u64>,
    pub(super) undo_actions: Vec<UndoAction>,
    /// The error of all new operations outside of undo actions.
    pub(super) refusal: Option<WorkflowError>,
    /// The index of the current undo action, once they have begun.
    pub(super) undoing: Option<usize>,
}

pub(super) struct Operation {
    pub(super) label: Label,
    pub(super) code: Option<StepCode>,
    /// Whether the code still waits for its outcome.
    pub(super) is_wanted: bool,
    pub(super) is_stopped: bool,
}

impl Live {
    pub(super) fn lock(&self) -> MutexGuard<'_, Operations> {
        self.operations.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the operations for the workflow's own code. A replay could not repeat a use from anywhere else.
    pub(super) fn lock_for_code(&self) -> MutexGuard<'_, Operations> {
        let operations = Some(self.lock()).filter(|it| it.poller == Some(thread::current().id()));
        operations
            .expect("a step or a task has used the workflow's context: read what it needs before the step")
    }
}

impl Operations {
    /// A retry of the action gives its steps the same keys.
    pub(super) fn begin_undo(&mut self, index: usize) {
        self.undoing = Some(index);
        self.step_counts.clear();
    }

    /// Creates an operation, and returns its number. `command` receives the number for the key of a step.
    pub(super) fn start(
        &mut self,
        (kind, name): (Kind, SmolStr),
        command: impl FnOnce(u64) -> Command,
        code: Option<StepCode>,
    ) -> u32 {
        let is_undo = self.undoing.is_some() && kind != Kind::End;
        let label = Label { id: self.next_id, kind, name, is_undo };
        if let Some(error) = self.refusal.clone().filter(|_| !label.uses_reserve()) {
            self.refusals += 1;
            self.refused.insert(FIRST_REFUSED + self.refusals, error);
            return FIRST_REFUSED + self.refusals;
        }
        // After a restore, other operations may come in another order. That must not change the key.
        let number = (kind == Kind::Step).then(|| {
            let action = self.undoing.map_or(0, |index| index as u64 + 1);
            let count = self.step_counts.entry(label.name.clone()).or_default();
            action << 32 | std::mem::replace(count, *count + 1)
        });
        self.starts.push_back((label.clone(), command(number.unwrap_or_default())));
        self.open.insert(label.id, Operation { label, code, is_wanted: true, is_stopped: false });
        self.next_id += 1;
        self.next_id - 1
    }

    /// Returns an operation that completes without another entry of the journal.
    pub(super) fn next_ready(&mut self) -> Option<(u32, Outcome)> {
        let waits = self.open.values().filter(|it| it.label.kind == Kind::Signal && it.is_wanted);
        if !self.signals.is_empty()
            && let Some(id) = waits.map(|it| it.label.id).next()
            && let Some((number, signal)) = self.signals.pop_first()
        {
            self.signal_numbers.insert(id, number);
            return Some((id, Ok(signal)));
        }
        self.refused.pop_first().map(|(id, error)| (id, Err(error)))
    }

    /// Gives the code an outcome, and returns who waits for it. An operation that is open in the journal is stopped.
    pub(super) fn complete(&mut self, id: u32, outcome: Outcome) -> Option<Waker> {
        if self.open.get_mut(&id).is_some_and(|it| !std::mem::take(&mut it.is_wanted)) {
            return None;
        }
        self.stop(id);
        self.outcomes.insert(id, outcome);
        self.wakers.remove(&id)
    }

    /// The code has dropped an operation before it has seen its outcome.
    pub(super) fn abandon(&mut self, id: u32) {
        self.wakers.remove(&id);
        self.refused.remove(&id);
        if let (Some(Ok(signal)), Some(number)) = (self.outcomes.remove(&id), self.signal_numbers.remove(&id))
        {
            self.signals.insert(number, signal);
        }
        let Some(operation) = self.open.get_mut(&id) else { return };
        operation.is_wanted = false;
        if operation.label.kind.is_timer() || operation.label.kind == Kind::Step {
            self.stop(id);
        }
    }

    pub(super) fn stop(&mut self, id: u32) {
        if self.open.get_mut(&id).is_some_and(|it| !std::mem::replace(&mut it.is_stopped, true)) {
            self.stops.insert(id);
        }
    }

    /// Returns the open operations of some kinds, the oldest first.
    pub(super) fn ids(&self, is_chosen: impl Fn(Kind) -> bool) -> impl Iterator<Item = u32> {
        self.open.values().filter(move |it| is_chosen(it.label.kind)).map(|it| it.label.id)
    }

    pub(super) fn stop_children(&mut self) {
        self.ids(|kind| kind == Kind::Child).collect::<Vec<_>>().into_iter().for_each(|id| self.stop(id));
    }

    pub(super) fn is_idle(&self) -> bool {
        self.ids(|kind| !kind.is_timer()).next().is_none()
    }
}
