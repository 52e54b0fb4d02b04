//! What a replay knows about a saga.

use super::Returned;
use crate::actors::workflows::{WorkflowError, stated_value::CheckValue};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct SagaState {
    /// Whether the journal says that this is a saga.
    pub(super) is_recorded: bool,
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
