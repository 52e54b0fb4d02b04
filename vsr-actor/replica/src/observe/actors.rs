//! The metrics of durable actors.

use super::meters::{By, Counter, Gauge, Handle, Labels, Metric, handle, handle_type, meters};

meters! {
    /// The state of the actors at one replica.
    pub StateMeters in ACTOR_METRICS;

    /// Actors, by the name of their type.
    actors: Gauge by "type": &'static str;
    /// The time that the messages of each type have taken while this replica was the primary, with decoding, encoding and
    /// index keys. One thread runs them all, so the group is at its limit when their rates add up to almost a second.
    actor_handler_nanoseconds_total: Counter by "type": &'static str;
    /// Messages that wait for delivery.
    actor_queued_messages: Gauge;
    /// Actors whose messages and timers wait, for room for an effect or because of their dead letters.
    actor_waiting_actors: Gauge;
    /// Timers that have not fired yet.
    actor_timers: Gauge;
    /// Messages whose handler failed, and that wait for an operator.
    actor_dead_letters: Gauge;
    /// 1 while messages and timers wait because there are more than `dead_letters_max` dead letters or
    /// `hold_deliveries` is set, otherwise 0.
    actor_deliveries_paused: Gauge;
    /// Effects without a result, including failed and held ones.
    actor_pending_effects: Gauge;
    /// The same by the name of the effect, or `(no function)`, or `(step)` for steps without settings of their own.
    actor_effects: Gauge by "effect": &'static str;
    /// The age in seconds of the oldest pending effect of each name that is not failed, or 0.
    actor_oldest_effect_age: Gauge by "effect": &'static str;
    /// Effects that were given up, and that wait for an operator.
    actor_failed_effects: Gauge;
    /// 1 while no effect runs because an operator has held all or the group was restored or forced, otherwise 0.
    actor_effects_held: Gauge;
    /// 1 while an operator holds the effects of this name, otherwise 0.
    actor_effect_type_held: Gauge by "effect": &'static str;
    /// The size of the idempotency keys. New keys are refused at `idempotency_disk_bytes_max`, or in memory at
    /// `idempotency_bytes_max`.
    actor_idempotency_bytes: Gauge;
    /// The used share of `event_disk_bytes_max`, or 0 in memory. At 1, events are dropped before their retention ends.
    actor_event_disk_usage: Gauge;
    /// The size of all actors, timers, idempotency keys and events at the last checkpoint.
    actor_stored_bytes: Gauge;
    /// 1 if a scan has found damage in them that no call has needed yet, otherwise 0.
    actor_records_damaged: Gauge;
    /// The size of all files in the data directory.
    actor_file_bytes: Gauge;
    /// The size of their volume.
    actor_volume_bytes: Gauge;
    /// Its free space.
    actor_volume_free_bytes: Gauge;
    /// The free space that a majority needs to take new work.
    actor_volume_reserve_bytes: Gauge;
    /// 1 until this replica has finished the last erasure, otherwise 0.
    actor_erasure_pending: Gauge;
    /// The used share of `queue_max`, `effects_max` (by the fullest type), `dead_letters_max` and the limit for
    /// idempotency keys. At 1, calls are refused or messages wait.
    actor_limit_usage: Gauge by "limit": &'static str;
    /// Indexes that cannot be read yet, because they are being filled.
    actor_indexes_filling: Gauge;
    /// Indexes that cannot be read, because `keys` has failed for an actor.
    actor_indexes_failed: Gauge;
    /// Actors that the migration to the active version has not visited yet.
    actor_migration_remaining: Gauge;
    /// Stored actors, timers and messages that this binary cannot read.
    actor_unreadable_values: Gauge;
    /// Threads that still hang in the application's code, after their timeout.
    actor_lost_threads: Gauge;
    /// Messages, reads, actors, effects and workflows that are set aside, because their code has ended processes.
    actor_crash_culprits: Gauge;
    /// Types of effects that have reached `effects_max`, and of which none has ended for five minutes.
    actor_stalled_effect_types: Gauge;
    /// Workflows that work or wait, by the name of their type.
    workflows_running: Gauge by "workflow": &'static str;
    /// Workflows that have completed while this replica was the primary. A failover can count a few twice, or not at all.
    workflows_completed_total: Counter by "workflow": &'static str;
    /// The same for those that have failed.
    workflows_failed_total: Counter by "workflow": &'static str;
    /// The same for those that were cancelled.
    workflows_cancelled_total: Counter by "workflow": &'static str;
    /// Workflows whose code cannot continue their journals.
    workflows_stuck: Gauge by "workflow": &'static str;
    /// Workflows that wait for an operator, because an undo action has failed.
    workflows_undo_failed: Gauge by "workflow": &'static str;
    /// Workflows that have met a bug in a handler, left a signal unread or may have left work half done, until an operator resolves them.
    workflows_possible_losses: Gauge by "workflow": &'static str;
    /// 1 while sagas are held after a restore or a force, otherwise 0.
    sagas_held: Gauge;
    /// Handlers and effects that are paused, because they have hung or crashed several times.
    actor_pauses: Gauge by "type": &'static str;
}

meters! {
    /// The work that one process does for actors.
    ProcessMeters in ACTOR_PROCESS_METRICS;

    /// Attempts at effects that ended, by outcome: `succeeded`, `failed`, `panicked` or `timed_out`.
    actor_effect_attempts_total: Counter by "outcome": &'static str;
    /// Watches that ended with `Reset`.
    actor_watch_resets_total: Counter;
    /// Signals that workflows have accepted, but have not taken before their end. `workflows show` has their values.
    workflow_unread_signals_total: Counter;
    /// Calls of a `#[message]` from a timer, an effect or another actor whose `Err` no caller has received. The log has each.
    actor_unheard_refusals_total: Counter;
}

/// Counts the attempts at effects by their outcome.
#[derive(Debug)]
#[expect(missing_docs, reason = "each field is named after its outcome")]
pub struct AttemptCounters {
    pub succeeded: Counter,
    pub failed: Counter,
    pub panicked: Counter,
    pub timed_out: Counter,
}

impl AttemptCounters {
    /// Registers the metrics with the current recorder.
    pub fn register() -> Self {
        let mut attempts = ProcessMeters::register(&[].into()).actor_effect_attempts_total;
        let [succeeded, failed, panicked, timed_out] =
            ["succeeded", "failed", "panicked", "timed_out"]
                .map(|outcome| attempts.handle(outcome));
        Self { succeeded, failed, panicked, timed_out }
    }
}

/// Counts a reset. A watch has at most one, so it keeps no handle.
pub fn count_watch_reset() {
    ProcessMeters::register(&[].into()).actor_watch_resets_total.take(1);
}

/// Counts the signals that a workflow has left unread.
pub fn count_unread_signals(count: u64) {
    ProcessMeters::register(&[].into()).workflow_unread_signals_total.take(count);
}

/// Counts an `Err` that no caller receives.
pub fn count_unheard_refusal() {
    ProcessMeters::register(&[].into()).actor_unheard_refusals_total.take(1);
}
