//! Durable actors: calls, messages, timers, effects, events, indexes and changed types. `slow.rs` has the rest.

mod backpressure;
mod batches;
mod calls;
#[path = "../../replica/tests/common/mod.rs"]
#[allow(dead_code, reason = "the tests of vsr-replica use the rest")]
mod common;
mod defaults;
mod effect_batches;
mod effect_commands;
mod effect_fields;
mod effect_outcomes;
mod effect_retries;
mod effect_runners;
mod effect_scheduling;
mod effects;
mod events;
mod feed_starts;
mod feeds;
mod fields;
mod format;
mod format_1;
mod former_names;
mod gateway;
mod gauges;
mod handler_time;
mod ids;
mod indexes;
mod isolation;
mod large;
mod limits;
mod logs;
mod messages;
mod migration_trials;
mod migrations;
#[allow(dead_code, unused_imports, reason = "the other program uses the rest")]
mod probe;
mod renamed_forms;
mod renames;
mod restores;
#[cfg(feature = "tls")]
mod settings;
mod slow_callbacks;
mod test_actor;
mod timers;
mod unheard_refusals;
mod upgrades;
mod waiting_callers;

use probe::*;

/// The actors of single modules share one group type, because each `Actors<..>` compiles its own client and builder.
type Shared = Actors<SharedTypes>;

type SharedTypes = (
    (Probe, Counter),
    (batches::Spinner, calls::Unordered),
    effect_batches::Library,
    effect_commands::Sender,
    effect_outcomes::Payer,
    (fields::Caches, fields::Patches, fields::Tags),
    handler_time::Sleeper,
    isolation::Bystander,
    (messages::Flaky, messages::Forgetful),
    unheard_refusals::Account,
);
