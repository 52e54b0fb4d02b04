//! The numbers that describe a group's actors.

use crate::actors::{
    model::{ActorFormat, ActorLimits, DiskLimits, Position, workflow::WorkflowCounts},
    state::{
        ResidentState, State,
        indexes::{IndexStats, NEEDS_OPERATOR},
        key_tables,
        last_restore::LastRestore,
        waiting::Cause,
    },
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::collections::BTreeMap;

/// The numbers of a group's actors and of their pending work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Stats {
    /// The number of actors, by the name of their type.
    pub actors: BTreeMap<String, u64>,
    /// The workflows among them, by the name of their type.
    pub workflows: BTreeMap<String, WorkflowCounts>,
    /// The indexes that the primary maintains.
    pub indexes: Vec<IndexStats>,
    /// The queries of the replica that has answered, by the name of their actor type.
    pub queries: BTreeMap<String, Vec<String>>,
    /// The types whose actors are being stored in the shape of the active version.
    pub migrations: Vec<MigrationStats>,
    /// The actors, timers and messages that the replica which has answered could not read at its last check.
    pub unreadable_values: u64,
    /// Names the first ten of them, each with its reason.
    pub unreadable_reasons: Vec<String>,
    /// The threads of that replica that still hang in the application's code, after their timeout.
    pub lost_threads: u64,
    /// The messages, reads, actors, effects and workflows that it knows to have ended processes.
    pub crash_culprits: u64,
    /// Its data directory.
    pub disk: crate::encoding::on_disk::DiskStatus,
    /// The replicated time at which the group has begun its last [erasure](crate::actors::ActorSystem::erase).
    pub last_erasure: Option<u64>,
    /// Whether the actors have format 6. A group of an earlier release gets it with its next version.
    pub has_format_6: bool,
    /// The same for format 7, which sagas need.
    pub has_format_7: bool,
    /// The same for format 8, in which the outcome of a saga lives as long as its key.
    pub has_format_8: bool,
    /// Whether a restore or a force has held sagas, until an operator [releases](crate::actors::ActorSystem::release_sagas) them.
    pub sagas_held: bool,
    /// For `vsr-server`: what the last restore or force has lost.
    #[doc(hidden)]
    pub last_restore: Option<LastRestore>,
    /// The handlers and effects that are paused, because they have hung or ended the process.
    pub paused_code: Vec<crate::actors::state::pauses::PausedCode>,
    /// The workflows with a [possible loss](crate::actors::workflows::WorkflowInfo::possible_loss), for each type
    /// that has some.
    pub possible_losses: BTreeMap<String, u64>,
    /// The names of the updates of each type of workflow, in the binary that has answered.
    pub workflow_updates: BTreeMap<String, Vec<String>>,
    /// The types that record their deletions for feeds, each with whether it had actors before its first event, if any.
    pub followed_types: BTreeMap<String, Option<bool>>,
    /// Messages that wait for delivery.
    pub queued_messages: u64,
    /// Actors whose messages and timers wait, for room for an effect or because of their dead letters.
    pub waiting_actors: u64,
    /// Timers that have not fired yet.
    pub timers: u64,
    /// Dead letters that wait for an operator.
    pub dead_letters: u64,
    /// Whether a type has more than [`dead_letters_max`](ActorLimits::dead_letters_max) dead letters, so that
    /// its messages and timers wait.
    pub deliveries_paused: bool,
    /// Effects without a result, including failed and held ones.
    pub pending_effects: u64,
    /// Effects that were given up, and wait for an operator.
    pub failed_effects: u64,
    /// Whether no effect runs, because an operator has held all, or because the group was restored or forced.
    pub effects_held: bool,
    /// Whether a restore or a force has held them.
    pub effects_held_after_restore: bool,
    /// The names of the effects that an operator has [held](crate::actors::ActorSystem::hold_effects).
    pub held_effect_types: Vec<String>,
    /// The pending effects of each type that has some.
    pub effect_types: Vec<EffectStats>,
    /// Idempotency keys that are remembered.
    pub idempotency_keys: u64,
    /// Their share of [`idempotency_disk_bytes_max`](DiskLimits::idempotency_disk_bytes_max), or in memory of
    /// [`idempotency_bytes_max`](ActorLimits::idempotency_bytes_max).
    pub idempotency_bytes: u64,
    /// Events from which a watcher can still resume.
    pub events: u64,
    /// Their share of [`event_disk_bytes_max`](DiskLimits::event_disk_bytes_max), or in memory of
    /// [`event_bytes_max`](ActorLimits::event_bytes_max).
    pub event_bytes: u64,
    /// Whether the replica that has answered keeps its actors on disk.
    pub is_on_disk: bool,
    /// The size of its actors, timers, idempotency keys and events as of its last checkpoint. A backup is about as
    /// large.
    pub stored_bytes: u64,
    /// Messages that were handled since the group began, including those that failed.
    pub messages_total: u64,
    /// Messages whose handler failed since the group began, or returned an `Err` that no caller received.
    pub failures_total: u64,
    /// The current limits.
    pub limits: ActorLimits,
    /// The current limits for actors on disk.
    pub disk_limits: DiskLimits,
    /// The latest position.
    pub position: Position,
    /// Whether the group has committed something in format 2.
    pub(in crate::actors) has_results: bool,
}

impl Stats {
    /// Returns the group's format. It travels as flags, which the clients of earlier releases know.
    pub(in crate::actors) fn format(&self) -> ActorFormat {
        if self.has_format_8 {
            ActorFormat::Eight
        } else if self.has_format_7 {
            ActorFormat::Seven
        } else if self.has_format_6 {
            ActorFormat::Six
        } else if self.has_results {
            ActorFormat::Five
        } else {
            ActorFormat::One
        }
    }

    pub(in crate::actors) fn of(state: &State) -> Self {
        let head = &state.head;
        let totals = &state.store.totals;

        let effect_types =
            head.effects.loads.iter().map(|((actor_type, name), load)| EffectStats {
                actor_type: actor_type.to_string(),
                name: name.to_string(),
                pending: load.count,
                bytes: load.bytes,
            });
        let migrations = head.indexes.migrating().map(|(name, visited)| MigrationStats {
            actor_type: name.to_string(),
            visited,
            total: totals.actors.get(name).copied().unwrap_or(0),
        });
        let workflows = head.workflows.iter().map(|(name, counts)| (name.to_string(), *counts));
        let (idempotency_keys, idempotency_bytes) = state.key_usage();
        let (events, event_bytes) = state.event_usage();

        Self {
            actors: actor_counts(&totals.actors),
            workflows: workflows.collect(),
            indexes: head.indexes.stats(),
            migrations: migrations.collect(),
            queued_messages: head.queue.len() + head.waiting.messages.len(),
            has_format_6: head.format >= ActorFormat::Six,
            has_format_7: head.format >= ActorFormat::Seven,
            has_format_8: head.format >= ActorFormat::Eight,
            paused_code: head.pauses.paused().collect(),
            sagas_held: head.holds_sagas(),
            last_restore: head.last_restore(),
            possible_losses: possible_losses(head),
            waiting_actors: head.waiting.actors.len() - head.waiting.length_of(&Cause::SagaHold),
            timers: totals.timers,
            dead_letters: head.dead_letters.len(),
            deliveries_paused: state.limited_dead_letters() > head.limits.dead_letters_max,
            pending_effects: head.effects.pending.len(),
            failed_effects: head.effects.failed,
            effects_held: head.effects.holds_all(),
            effects_held_after_restore: head.effects.is_restored,
            held_effect_types: head.effects.holds.names.iter().map(SmolStr::to_string).collect(),
            effect_types: effect_types.collect(),
            has_results: state.has_results(),
            idempotency_keys,
            idempotency_bytes,
            events,
            event_bytes,
            is_on_disk: state.is_on_disk && state.has_results(),
            stored_bytes: state.stored_bytes(),
            disk_limits: head.disk_limits,
            messages_total: head.handled,
            failures_total: head.failed,
            limits: head.limits,
            position: head.history.head(),
            ..Self::default()
        }
    }

    /// Returns whether the replica that has answered has yet to finish the last erasure.
    pub(in crate::actors) fn is_erasing(&self) -> bool {
        self.is_on_disk && self.disk.erased_through < self.last_erasure
    }
}

/// The keys that workflows have left count as actors of their type.
fn actor_counts(stored: &BTreeMap<SmolStr, u64>) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for (name, count) in stored {
        *counts.entry(key_tables::type_of(name).unwrap_or(name).into()).or_default() += count;
    }
    counts
}

/// Counts the workflows that need an operator, although their status does not say so.
fn possible_losses(head: &ResidentState) -> BTreeMap<String, u64> {
    let indexes = head.indexes.stats().into_iter().filter(|index| index.name == NEEDS_OPERATOR);
    let losses = indexes.filter_map(|index| {
        let counts = head.workflows.get(index.actor_type.as_str())?;
        let count = index.entries.saturating_sub(counts.stuck + counts.undo_failed);
        (count > 0).then_some((index.actor_type, count))
    });
    losses.collect()
}

/// The progress of the pass that stores the actors of one type in the shape of the active version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MigrationStats {
    /// The name of the actor type.
    pub actor_type: String,
    /// How many of its actors the pass has visited.
    pub visited: u64,
    /// How many it has now.
    pub total: u64,
}

/// The pending effects of one type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EffectStats {
    /// The name of the actor type.
    pub actor_type: String,
    /// The name of the effect.
    pub name: String,
    /// Their number. [`effects_max`](ActorLimits::effects_max) limits those that are not failed.
    pub pending: u64,
    /// Their size.
    pub bytes: u64,
}
