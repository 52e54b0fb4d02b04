//! The hold of sagas after a restore or a force. It is one value for the whole group, so no saga is written to.

use crate::actors::model::{clauses::Clause, workflow::WorkflowCounts};
use serde::{Deserialize, Serialize};
use smol_str::{SmolStr, format_smolstr};
use std::collections::{BTreeMap, BTreeSet};

// The subjects of notes.
const RESTORED: &str = "restored";
const RESUMED: &str = "resumed";

/// The types of sagas, and their hold. It stays empty until the group [has sagas](crate::actors::model::ActorFormat::has_sagas).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct SagaTable {
    /// The types of workflows that have had a saga, and [notes](Self::note_of_data_end) about each restore.
    pub(in crate::actors) types: BTreeSet<SmolStr>,
    /// The number of the first operation after the last restore or force, or 0.
    pub(in crate::actors) restored_op: u64,
    /// Whether sagas are held since then.
    pub(in crate::actors) is_held: bool,
    /// Whether one of the types had an unfinished workflow then.
    pub(in crate::actors) had_unfinished: bool,
    /// When the restored group has started, or has last ended a hold. It is stored as a [note](Self::note_of_resumption).
    #[serde(skip)]
    pub(in crate::actors) resumed_at: Option<u64>,
}

impl SagaTable {
    pub(super) fn note_restore(&mut self, op: u64, counts: &BTreeMap<SmolStr, WorkflowCounts>) {
        let mut of_sagas = self.types.iter().filter_map(|name| counts.get(name));
        self.had_unfinished = of_sagas.any(|counts| counts.unfinished() > 0);
        self.restored_op = op;
        self.resumed_at = None;
        // Even without a known saga, a workflow may turn out to be one in its first turn.
        self.is_held = Clause::HoldAfterRestore.holds();
    }

    /// Adds the name of a type, or a note.
    pub(in crate::actors) fn add(&mut self, name: SmolStr) {
        self.types.insert(name);
        self.read_notes();
    }

    /// Completes a table that was just decoded or changed.
    pub(super) fn read_notes(&mut self) {
        self.resumed_at = self.noted_times(RESUMED).max();
    }

    /// Returns a name for `types` that records when the restored data ends. Replicas of 0.1.5 store it like any other,
    /// whereas a new field would keep a restored group from rolling back to that release.
    pub(in crate::actors) fn note_of_data_end(&self, time: u64) -> SmolStr {
        format_smolstr!("{}{time}", self.note_prefix(RESTORED))
    }

    /// Like [`note_of_data_end`](Self::note_of_data_end), for [`resumed_at`](Self::resumed_at).
    pub(in crate::actors) fn note_of_resumption(&self, time: u64) -> SmolStr {
        format_smolstr!("{}{time}", self.note_prefix(RESUMED))
    }

    /// Returns when the data of the last restore ends, unless release 0.1.5 has made that restore.
    pub(in crate::actors) fn data_end(&self) -> Option<u64> {
        self.noted_times(RESTORED).next()
    }

    fn noted_times(&self, subject: &str) -> impl Iterator<Item = u64> {
        let prefix = self.note_prefix(subject);
        self.types.iter().filter_map(move |name| name.strip_prefix(prefix.as_str())?.parse().ok())
    }

    fn note_prefix(&self, subject: &str) -> SmolStr {
        format_smolstr!("({subject}) {} ", self.restored_op)
    }

    /// Whether a saga that this operation has started is held.
    pub(in crate::actors) fn holds(&self, start_op: u64) -> bool {
        // Release 0.1.5 held no later saga, so its operator may have had no reason to end the hold.
        self.is_held && (start_op < self.restored_op || self.data_end().is_some())
    }
}
