//! What a replay knows about a saga.

use super::Returned;
use crate::actors::{
    workflow_data::question::QuestionKind,
    workflows::{WorkflowError, stated_value::CheckValue},
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct SagaState {
    /// Whether the journal says that this is a saga.
    pub(super) is_recorded: bool,
    /// Whether another input of a binding call or child is a mismatch. That holds unless 0.1.5 has begun the saga.
    pub(super) has_fixed_inputs: bool,
    /// The binding calls and children that have run with another input than the code now has. Each makes it stuck, unless
    /// it was not done. Without fixed inputs, it asks before it undoes one.
    pub(super) changed: BTreeSet<u32>,
    pub(super) not_done: BTreeSet<u32>,
    /// The questions about each operation that the journal has, perhaps ahead of the code.
    pub(super) asked: BTreeMap<u32, Vec<QuestionKind>>,
    /// The steps that count as done with any answer.
    pub(super) always_done: BTreeSet<u32>,
    /// Why it has aborted.
    pub(super) cause: Option<WorkflowError>,
    /// Whether an irreversible operation is in flight, whose success would lift a cancellation.
    pub(super) may_commit: bool,
    /// Whether its function has returned.
    pub(super) has_returned: bool,
    /// What the workflow must return, once nothing is left to undo.
    pub(super) result: Option<Returned>,
    /// A rule that the code has broken where it cannot panic.
    pub(super) mistake: Option<&'static str>,
    /// The operations whose failures the code catches.
    pub(super) caught: BTreeSet<u32>,
    /// By the operations of the questions.
    pub(super) checks: BTreeMap<u32, CheckValue>,
}
