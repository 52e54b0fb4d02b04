//! The undo actions that the code has registered.

use super::{failure::is_err, resume::EarlierRun};
use crate::actors::{
    model::Encoded,
    workflow_data::state_change::{StateChange, StoredState},
    workflows::{
        WorkflowError,
        replay::{Boxed, LoadedWorkflow, Moment, history::Signature},
    },
};
use std::{
    any::{TypeId, type_name},
    sync::Arc,
};

/// Starts an action. One that is tied to an operation receives its value, if that is known. It returns whether its
/// own value is an `Err`, if that is a `Result`.
type ActionCode = Box<
    dyn FnMut(Arc<LoadedWorkflow>, Option<Encoded>) -> Boxed<Result<Option<bool>, WorkflowError>>
        + Send,
>;

/// An undo action as the application has written it.
pub(in crate::actors::workflows) struct UndoCode {
    pub(super) run: ActionCode,
    /// Identifies its place in the source.
    pub(super) closure: TypeId,
    /// The name of the Rust type of its value.
    pub(super) value_type: &'static str,
    pub(super) tied_to: Option<u32>,
}

impl UndoCode {
    pub(in crate::actors::workflows) fn new<A, T, F>(tied_to: Option<u32>, action: A) -> Self
    where
        A: FnOnce(Arc<LoadedWorkflow>, Option<Encoded>) -> F + Clone + Send + 'static,
        F: Future<Output = Result<T, WorkflowError>> + Send + 'static,
    {
        Self {
            run: Box::new(move |workflow, value| {
                let running = action.clone()(workflow, value);
                Box::pin(async move { running.await.map(|value| is_err(&value)) })
            }),
            closure: TypeId::of::<A>(),
            value_type: type_name::<T>(),
            tied_to,
        }
    }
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
