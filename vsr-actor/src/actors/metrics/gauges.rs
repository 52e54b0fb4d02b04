//! Sets the gauges of one replica's actors.

use crate::{actors::wire::stats::Stats, telemetry::StateMeters};
use std::{collections::BTreeMap, time::Duration};
use vsr_core::{GroupId, ReplicaId};

/// The gauges of the actors at one replica.
pub(super) struct ActorGauges(StateMeters);

impl ActorGauges {
    /// Registers the metrics with the current recorder.
    pub(super) fn new(group: GroupId, replica: ReplicaId) -> Self {
        let labels = [("group", group.0.to_string()), ("replica", replica.0.to_string())];
        Self(StateMeters::register(&labels.into()))
    }

    pub(super) fn set(&mut self, types: &[&'static str], stats: &Stats) {
        let Self(meters) = self;
        for name in types {
            meters.actors.take(name, stats.actors.get(*name).map_or(0.0, |count| *count as f64));
            let pauses = stats.paused_code.iter().filter(|code| code.type_name() == *name);
            meters.actor_pauses.take(name, pauses.count() as f64);

            if let Some(counts) = stats.workflows.get(*name) {
                meters.workflows_running.take(name, counts.running as f64);
                meters.workflows_stuck.take(name, counts.stuck as f64);
                meters.workflows_undo_failed.take(name, counts.undo_failed as f64);

                let losses = stats.possible_losses.get(*name).copied().unwrap_or(0);
                meters.workflows_possible_losses.take(name, losses as f64);
            }
        }

        let unvisited = stats
            .migrations
            .iter()
            .map(|migration| migration.total.saturating_sub(migration.visited));
        let filling_indexes = stats.indexes.iter().filter(|index| !index.is_ready).count();
        let failed_indexes = stats.indexes.iter().filter(|index| index.failed_actors > 0).count();

        for (gauge, value) in [
            (&meters.actor_migration_remaining, unvisited.sum()),
            (&meters.actor_unreadable_values, stats.unreadable_values),
            (&meters.actor_lost_threads, stats.lost_threads),
            (&meters.actor_crash_culprits, stats.crash_culprits),
            (&meters.actor_file_bytes, stats.disk.file_bytes),
            (&meters.actor_volume_bytes, stats.disk.volume_bytes),
            (&meters.actor_volume_free_bytes, stats.disk.free_bytes),
            (&meters.actor_volume_reserve_bytes, stats.disk.reserve_bytes),
            (&meters.actor_erasure_pending, stats.is_erasing().into()),
            (&meters.actor_queued_messages, stats.queued_messages),
            (&meters.actor_waiting_actors, stats.waiting_actors),
            (&meters.actor_timers, stats.timers),
            (&meters.actor_indexes_filling, filling_indexes as u64),
            (&meters.actor_indexes_failed, failed_indexes as u64),
            (&meters.actor_dead_letters, stats.dead_letters),
            (&meters.actor_deliveries_paused, stats.deliveries_paused.into()),
            (&meters.actor_pending_effects, stats.pending_effects),
            (&meters.actor_failed_effects, stats.failed_effects),
            (&meters.sagas_held, stats.sagas_held.into()),
            (&meters.actor_effects_held, stats.effects_held.into()),
            (&meters.actor_idempotency_bytes, stats.idempotency_bytes),
            (&meters.actor_stored_bytes, stats.stored_bytes),
        ] {
            gauge.take(value as f64);
        }
    }

    pub(super) fn add_ends(
        &mut self,
        workflow: &'static str,
        [completed, failed, cancelled]: [u64; 3],
    ) {
        self.0.workflows_completed_total.take(workflow, completed);
        self.0.workflows_failed_total.take(workflow, failed);
        self.0.workflows_cancelled_total.take(workflow, cancelled);
    }

    pub(super) fn add_handler_time(&mut self, type_name: &'static str, nanoseconds: u64) {
        self.0.actor_handler_nanoseconds_total.take(type_name, nanoseconds);
    }

    pub(super) fn set_disk(&mut self, event_usage: f64, is_damaged: bool) {
        self.0.actor_event_disk_usage.take(event_usage);
        self.0.actor_records_damaged.take(f64::from(u8::from(is_damaged)));
    }

    pub(super) fn set_stalled(&mut self, effect_types: usize) {
        self.0.actor_stalled_effect_types.take(effect_types as f64);
    }

    pub(super) fn set_usage(&mut self, usages: [(&'static str, f64); 4]) {
        for (limit, usage) in usages {
            self.0.actor_limit_usage.take(limit, usage);
        }
    }

    pub(super) fn set_effects(&mut self, backlogs: BTreeMap<&'static str, Backlog>, stats: &Stats) {
        for (name, backlog) in backlogs {
            let is_held = stats.held_effect_types.iter().any(|held| held == name);
            self.0.actor_effect_type_held.take(name, f64::from(u8::from(is_held)));
            self.0.actor_effects.take(name, backlog.count as f64);
            self.0.actor_oldest_effect_age.take(name, backlog.oldest_age.as_secs_f64());
        }
    }
}

/// The pending effects with one label.
#[derive(Default)]
pub(super) struct Backlog {
    pub(super) count: u64,
    /// The age of the oldest that is not failed.
    pub(super) oldest_age: Duration,
}
