//! The interface for the simulator in `vsr-test`. It exists only with the feature `inject`, and may change in
//! any release.
//!
//! A simulation runs on one thread, so the settings here are thread-local.
#![allow(missing_debug_implementations, reason = "the simulator never prints these wrappers")]

mod decisions;
mod faulty_disk;
mod indexes;
mod input;
mod tasks;
mod twin;

pub use super::{
    effects::scheduler::Work,
    handler::journal::{Emitted, Handling, Source, observed},
    model::{
        bugs::{Bug, plant, with_bug},
        clauses::{Clause, remove_clause},
    },
    workflows::simulated::{TURN, TurnJournal, WorkflowCode, evict_workflows, with_turn_journals},
};
pub use decisions::{Decision, commit_of, decisions, is_call, method_of, pause};
pub use indexes::check_indexes;
pub use input::{
    Fork, Input, View, actor_id, decoded, describe, encoded, gave_up, hash_of, result_of,
};
pub use tasks::{Answer, Feed, Job, Query, Runner, Watcher};
pub use twin::Twin;
pub use vsr_replica::internal::guard::Stopwatch;

/// Returns the message of a dead letter without the count of rounds that a late timer adds.
#[must_use]
pub fn without_missed_rounds(message: &[u8]) -> &[u8] {
    use crate::actors::model::ask::AskHeader;

    match AskHeader::split(message) {
        (Some(AskHeader::MissedRounds(_)), value) => value,
        _ => message,
    }
}
