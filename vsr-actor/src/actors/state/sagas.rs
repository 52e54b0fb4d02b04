//! The hold of sagas after a restore or a force. It is one value for the whole group, so no saga is written to.

use crate::actors::model::{clauses::Clause, workflow::WorkflowCounts};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct SagaTable {
    /// The types of workflows that have had a saga.
    pub(in crate::actors) types: BTreeSet<SmolStr>,
    /// The number of the first operation after the last restore or force, or 0.
    pub(in crate::actors) restored_op: u64,
    /// Whether the sagas that started before that are held.
    pub(in crate::actors) is_held: bool,
    /// Whether one of the types had an unfinished workflow then.
    pub(in crate::actors) had_unfinished: bool,
}

impl SagaTable {
    pub(super) fn note_restore(&mut self, op: u64, counts: &BTreeMap<SmolStr, WorkflowCounts>) {
        let mut of_sagas = self.types.iter().filter_map(|name| counts.get(name));
        self.had_unfinished = of_sagas.any(|counts| counts.unfinished() > 0);
        self.restored_op = op;
        // Even without a known saga, a workflow may turn out to be one in its first turn.
        self.is_held = Clause::HoldAfterRestore.holds();
    }
}
