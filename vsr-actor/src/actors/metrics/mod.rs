//! Copies the numbers of a replica's actors into its metrics. Sampling them costs nothing per message.

mod gauges;

use super::{
    client::ActorSystem,
    handler::{
        catalog::Catalog,
        type_list::{ActorTypes, for_each},
    },
    machine::Actors,
    model::{Position, command::Command, limits::usage},
    state::effects::{EffectTable, Kind},
    wire::stats::Stats,
};
use crate::Handle;
use gauges::{ActorGauges, Backlog};
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use vsr_replica::internal::HandleInternals;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The label of the effects that have no function.
const UNREGISTERED: &str = "(no function)";

/// The label of the steps of workflows that have no settings of their own.
const STEP: &str = "(step)";

/// What one read copies from the replica, so that the gauges are computed off its task.
struct Sample {
    stats: Stats,
    table: EffectTable,
    queue_bytes: u64,
    is_damaged: bool,
    dead_letters: u64,
    catalog: Arc<Catalog>,
}

impl Sample {
    fn of<T: ActorTypes, const VERSION: u32>(actors: &Actors<T, VERSION>) -> Self {
        let state = &actors.state;
        let is_damaged = state.below.as_ref().is_some_and(|below| below.records.damage().is_some());
        Self {
            stats: actors.stats(),
            table: state.head.effects.clone(),
            queue_bytes: state.head.queue_bytes + state.head.waiting.bytes,
            is_damaged,
            dead_letters: state.limited_dead_letters(),
            catalog: actors.catalog.clone(),
        }
    }
}

/// Updates the gauges until the future is dropped. `names` are those of the effects that have a function.
pub(super) async fn record<T: ActorTypes, const VERSION: u32>(
    replica: &Handle<Actors<T, VERSION>>,
    names: Vec<&'static str>,
) -> ! {
    let mut types = Vec::new();
    for_each::<T>(|actor_type| types.push(actor_type.name));

    let mut gauges = ActorGauges::new(replica.group(), replica.id());
    let client = replica.client();
    let system = ActorSystem::new(client.clone()).with_deadline(SAMPLE_INTERVAL);
    let mut position = Position::default();
    let mut stalls = Stalls::default();

    loop {
        if let Ok(sample) = client.read_stale(Sample::of).await {
            let Sample { mut stats, table, queue_bytes, is_damaged, dead_letters, catalog } =
                sample.value;
            for (type_name, declared) in &catalog.types {
                gauges.add_handler_time(type_name, declared.handler_time.swap(0, Relaxed));
                if stats.workflows.contains_key(*type_name) {
                    gauges.add_ends(
                        type_name,
                        declared.ends.each_ref().map(|count| count.swap(0, Relaxed)),
                    );
                }
            }

            stats.deliveries_paused |= replica.holds_deliveries();
            gauges.set(&types, &stats);
            gauges.set_disk(event_disk_usage(&stats), is_damaged);
            gauges.set_usage(usages(&stats, &table, queue_bytes, dead_letters));

            nudge_erasure(&system, &stats, position).await;
            position = stats.position;

            gauges.set_stalled(stalls.sample(&table, stats.limits.effects_max));
            gauges.set_effects(by_name(&table, &names, &stats, replica.replicated_time()), &stats);
        }
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
}

/// Each checkpoint of an erasure needs another operation. A quiet group ticks rarely once the erasure is old, as for a
/// replica that was away, and not at all while deliveries are held.
async fn nudge_erasure(system: &ActorSystem, stats: &Stats, earlier: Position) {
    if stats.is_erasing() && stats.position == earlier {
        // The next sample tries again.
        _ = system.execute(Command::Claim).await;
    }
}

/// A full type of effect is stalled if none has ended for this many samples.
const STALLED_SAMPLES: u32 = 300;

/// For each full type of effect, how many have ended, and for how many samples that has been so.
#[derive(Default)]
struct Stalls(BTreeMap<Kind, (u64, u32)>);

impl Stalls {
    /// Logs each type that becomes stalled, and returns the number of those that are.
    fn sample(&mut self, table: &EffectTable, effects_max: u64) -> usize {
        let before = std::mem::take(&mut self.0);
        let full = table
            .loads
            .iter()
            .filter(|((_, name), load)| load.is_full(effects_max, 1) && !table.is_held(name));
        for (kind, load) in full {
            let unchanged = before.get(kind).filter(|(ended, _)| *ended == load.ended);
            let samples = unchanged.map_or(0, |(_, samples)| samples + 1);
            self.0.insert(kind.clone(), (load.ended, samples));

            if samples == STALLED_SAMPLES {
                let (actor_type, name) = kind;
                tracing::error!(
                    target: "vsr::actors", %actor_type, %name,
                    "these effects have reached effects_max, and none ends. If their function calls an actor that \
                     requests another, they wait for each other: raise effects_max"
                );
            }
        }

        self.0.values().filter(|(_, samples)| *samples >= STALLED_SAMPLES).count()
    }
}

fn event_disk_usage(stats: &Stats) -> f64 {
    let event_bytes = if stats.is_on_disk { stats.event_bytes } else { 0 };
    event_bytes as f64 / stats.disk_limits.event_disk_bytes_max.max(1) as f64
}

/// Returns the used share of each limit, with the limit's name.
fn usages(
    stats: &Stats,
    table: &EffectTable,
    queue_bytes: u64,
    dead_letters: u64,
) -> [(&'static str, f64); 4] {
    let limits = &stats.limits;
    let (key_limit, key_bytes_max) = if stats.is_on_disk {
        ("idempotency_disk_bytes_max", stats.disk_limits.idempotency_disk_bytes_max)
    } else {
        ("idempotency_bytes_max", limits.idempotency_bytes_max)
    };
    let effects = table.loads.values().map(|load| load.usage(limits.effects_max));
    [
        ("queue_max", usage(stats.queued_messages, queue_bytes, limits.queue_max)),
        ("effects_max", effects.fold(0.0, f64::max)),
        ("dead_letters_max", dead_letters as f64 / limits.dead_letters_max.max(1) as f64),
        (key_limit, stats.idempotency_bytes as f64 / key_bytes_max.max(1) as f64),
    ]
}

/// Returns the number of effects of each name, and the age of the oldest that is not failed.
fn by_name(
    table: &EffectTable,
    names: &[&'static str],
    stats: &Stats,
    now: u64,
) -> BTreeMap<&'static str, Backlog> {
    let label = |actor_type: &str, name: &str| {
        let other = if stats.workflows.contains_key(actor_type) { STEP } else { UNREGISTERED };
        names.iter().copied().find(|registered| *registered == name).unwrap_or(other)
    };

    // A label without effects needs an entry too, or its gauges would keep their last values.
    let mut backlogs: BTreeMap<_, _> =
        names.iter().map(|name| (*name, Backlog::default())).collect();
    backlogs.insert(UNREGISTERED, Backlog::default());
    if !stats.workflows.is_empty() {
        backlogs.insert(STEP, Backlog::default());
    }

    for ((actor_type, name), load) in &table.loads {
        backlogs.entry(label(actor_type, name)).or_default().count += load.count;
    }

    // The table has the oldest effects first, so only the first of each kind matters.
    let mut unseen: Vec<_> = table.loads.keys().collect();
    for effect in table.iter().filter(|effect| !effect.is_failed()) {
        let index = unseen.iter().position(|(actor_type, name)| {
            *actor_type == effect.actor.type_name && *name == effect.name
        });
        if let Some(index) = index
            && let Some(requested_at) = effect.progress.requested_at
        {
            let age = Duration::from_nanos(now.saturating_sub(requested_at));
            let backlog = backlogs.entry(label(&effect.actor.type_name, &effect.name)).or_default();
            backlog.oldest_age = backlog.oldest_age.max(age);
            unseen.swap_remove(index);
        }
        if unseen.is_empty() {
            break;
        }
    }
    backlogs
}
