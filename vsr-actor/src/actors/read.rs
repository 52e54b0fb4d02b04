//! The reads of the actor layer. They change nothing, and create no actor.

use super::{
    ActorId, ActorLimits, ActorOverview, DeadLetter, DiskLimits, Encoded, Failure, PendingEffect, Position,
    StoredActor, StoredTimer,
    limits::PAGE_BYTES,
    loading::Versions,
    reads::{
        IndexStats,
        answer::{Rows, Search, Select, Source, current_state, logged},
        catalog::Catalog,
        guarded::Subject,
    },
    state::{
        State,
        events::{Batch, Filter},
        record::ActorRecord,
    },
    types::{ActorType, Binary},
    workflows::{WorkflowCounts, WorkflowInfo, read_page, read_status},
};
use crate::encoding::on_disk::Reading;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The most entries of one page.
pub const PAGE_MAX: usize = 1000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Read {
    Nothing,
    Actor(ActorId),
    Keys {
        type_name: SmolStr,
        after: Option<SmolStr>,
    },
    /// Without a position, the batch is empty and ends at the latest position.
    Events {
        after: Option<Position>,
        filter: Filter,
    },
    Stats,
    DeadLetters {
        after: Option<u64>,
    },
    Effects {
        after: Option<Position>,
    },
    FailingEffects {
        after: Option<Position>,
    },
    Overview(ActorId),
    Workflow(ActorId),
    Workflows {
        type_name: SmolStr,
        after: Option<SmolStr>,
    },
    Search(Box<Search>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum ReadAnswer {
    Nothing,
    Actor(Option<StoredActor>, Position),
    Keys(Vec<String>),
    Events(Option<Batch>),
    Stats(Box<Stats>),
    DeadLetters(Vec<DeadLetter>),
    Effects(Vec<PendingEffect>),
    Overview(Box<ActorOverview>),
    Workflow(Option<Box<WorkflowInfo>>, Position),
    Workflows(Vec<WorkflowInfo>),
    Rows(Rows),
}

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
    pub disk: super::DiskStatus,
    /// The replicated time at which the group has begun its last [erasure](super::ActorSystem::erase).
    pub last_erasure: Option<u64>,
    /// Whether the actors have format 6. A group of an earlier release gets it with its next version.
    pub has_format_6: bool,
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
    /// The latter is noticed by the first operation after it, such as the claim of an effect runner.
    pub effects_held: bool,
    /// Whether a restore or a force has held them.
    pub effects_held_after_restore: bool,
    /// The names of the effects that an operator has [held](super::ActorSystem::hold_effects).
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
    /// Messages whose handler failed since the group began.
    pub failures_total: u64,
    /// The current limits.
    pub limits: ActorLimits,
    /// The current limits for actors on disk.
    pub disk_limits: DiskLimits,
    /// The latest position.
    pub position: Position,
    /// Whether the group has committed something in format 2.
    pub(super) has_results: bool,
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

impl Stats {
    pub(super) fn of(state: &State) -> Self {
        let effect_types = state.head.effects.loads.iter().map(|((actor_type, name), load)| EffectStats {
            actor_type: actor_type.to_string(),
            name: name.to_string(),
            pending: load.count,
            bytes: load.bytes,
        });
        let migrations = state.head.indexes.migrating().map(|(name, visited)| MigrationStats {
            actor_type: name.to_string(),
            visited,
            total: state.store.totals.actors.get(name).copied().unwrap_or(0),
        });
        let ((idempotency_keys, idempotency_bytes), (events, event_bytes)) =
            (state.key_usage(), state.event_usage());
        Self {
            actors: state
                .store
                .totals
                .actors
                .iter()
                .map(|(name, count)| (name.to_string(), *count))
                .collect(),
            workflows: state
                .head
                .workflows
                .iter()
                .map(|(name, counts)| (name.to_string(), *counts))
                .collect(),
            indexes: state.head.indexes.stats(),
            migrations: migrations.collect(),
            queued_messages: state.head.queue.len() + state.head.waiting.messages.len(),
            waiting_actors: state.head.waiting.actors.len(),
            timers: state.store.totals.timers,
            dead_letters: state.head.dead_letters.len(),
            deliveries_paused: state.limited_dead_letters() > state.head.limits.dead_letters_max,
            pending_effects: state.head.effects.pending.len(),
            failed_effects: state.head.effects.failed,
            effects_held: state.head.effects.holds_all(),
            effects_held_after_restore: state.head.effects.is_restored,
            held_effect_types: state.head.effects.holds.names.iter().map(SmolStr::to_string).collect(),
            effect_types: effect_types.collect(),
            has_results: state.has_results,
            idempotency_keys,
            idempotency_bytes,
            events,
            event_bytes,
            is_on_disk: state.is_on_disk && state.has_results,
            stored_bytes: state.stored_bytes(),
            disk_limits: state.head.disk_limits,
            messages_total: state.head.handled,
            failures_total: state.head.failed,
            limits: state.head.limits,
            position: state.head.history.head(),
            ..Self::default()
        }
    }
}

impl Read {
    /// Returns `None` if the read runs no code of the application.
    pub(super) fn subject(&self) -> Option<Subject> {
        match self {
            Self::Actor(ActorId { key, type_name }) | Self::Overview(ActorId { key, type_name }) => {
                Some(Subject {
                    type_name: type_name.clone(),
                    key: Some(key.clone()),
                    query: SmolStr::default(),
                })
            }
            Self::Search(search) => {
                let query = match &search.select {
                    Select::Key => return None,
                    Select::State => SmolStr::default(),
                    Select::Query(name, _) => name.clone(),
                };
                let key = if let Source::One(key) = &search.source { Some(key.clone()) } else { None };
                Some(Subject { type_name: search.type_name.clone(), key, query })
            }
            _ => None,
        }
    }

    pub(super) fn start(
        self,
        state: &State,
        catalog: &Arc<Catalog>,
        binary: Binary,
        stats: &dyn Fn() -> Stats,
    ) -> Reading<Result<ReadAnswer, Failure>> {
        let find = binary.find;
        let type_name = match &self {
            Self::Actor(actor)
            | Self::Overview(actor)
            | Self::Workflow(actor)
            | Self::Events { filter: Filter::Actor(actor), .. } => Some(&actor.type_name),
            Self::Keys { type_name, .. }
            | Self::Workflows { type_name, .. }
            | Self::Events { filter: Filter::Type(type_name), .. } => Some(type_name),
            _ => None,
        };
        match type_name.map(|name| find(name)) {
            Some(Err(unknown)) => return Reading::Now(Err(unknown)),
            Some(Ok(found))
                if !found.is_workflow && matches!(self, Self::Workflow(_) | Self::Workflows { .. }) =>
            {
                return Reading::Now(Err(Failure::UnknownType { name: format!("Run<{}>", found.name) }));
            }
            _ => {}
        }
        let head = state.head.history.head();
        Reading::Now(Ok(match self {
            Self::Nothing => ReadAnswer::Nothing,
            Self::Actor(actor) => {
                return stored(state, binary, &actor).map(move |it| Ok(ReadAnswer::Actor(it?, head)));
            }
            Self::Overview(actor) => {
                let overview = ActorOverview::of(state, &actor).zip(stored(state, binary, &actor));
                return overview.map(|(it, actor)| {
                    Ok(ReadAnswer::Overview(Box::new(ActorOverview { actor: actor?, ..it })))
                });
            }
            Self::Workflow(actor) => {
                return read_status(state, actor)
                    .map(move |it| Ok(ReadAnswer::Workflow(it?.map(Box::new), head)));
            }
            Self::Workflows { type_name, after } => {
                return read_page(state, type_name, after).map(|page| page.map(ReadAnswer::Workflows));
            }
            Self::Search(search) => {
                let started =
                    find(&search.type_name).and_then(|it| search.start(state, catalog, it, binary.version));
                return started
                    .unwrap_or_else(|it| Reading::Now(Err(it)))
                    .map(|rows| rows.map(ReadAnswer::Rows));
            }
            Self::Keys { type_name, after } => {
                let keys = state.actor_keys(type_name, after, PAGE_MAX);
                return keys.map(|keys| Ok(ReadAnswer::Keys(keys.into_iter().map(String::from).collect())));
            }
            Self::Events { after, filter } => {
                return state
                    .read_events(after.unwrap_or(head), filter)
                    .map(|batch| Ok(ReadAnswer::Events(batch)));
            }
            Self::Stats => ReadAnswer::Stats(Box::new(stats())),
            Self::DeadLetters { after } => {
                let letters = state.head.dead_letters.iter_after(after).map(|(_, letter)| letter);
                ReadAnswer::DeadLetters(page(letters, |it| it.message.len()))
            }
            Self::Effects { after } | Self::FailingEffects { after } => {
                let takes_all = matches!(self, Self::Effects { .. });
                let effects = state.head.effects.pending.iter_after(after).map(|(_, effect)| &**effect);
                let effects =
                    effects.filter(|it| takes_all || it.is_failed() || it.progress.last_error.is_some());
                ReadAnswer::Effects(page(effects, |it| it.effect.len()))
            }
        }))
    }
}

fn stored(state: &State, binary: Binary, actor: &ActorId) -> Reading<Result<Option<StoredActor>, Failure>> {
    let actor_type = (binary.find)(&actor.type_name);
    let versions = state.head.versions(binary.version, state.head.version);
    let reading = match (state.record(actor), &actor_type) {
        // `upgrade` must not run on the replica's task.
        (Reading::Now(Some(record)), Ok(actor_type))
            if actor_type.is_outdated(&ActorRecord::of(&record), versions) =>
        {
            Reading::later(|| Ok(Some(record)))
        }
        (reading, _) => reading,
    };

    let actor = actor.clone();
    reading.map(move |record| {
        record.map(|record| decoded(actor_type?, &actor, &ActorRecord::of(&record), versions)).transpose()
    })
}

fn decoded(
    actor_type: &ActorType,
    actor: &ActorId,
    record: &ActorRecord<'_>,
    versions: Versions,
) -> Result<StoredActor, Failure> {
    let state =
        current_state(actor_type, actor, record, versions).map_err(|failed| logged(failed, actor, ""))?;
    let timers = record.timers.iter().map(|timer| StoredTimer {
        name: timer.name.to_string(),
        due: timer.due,
        message: Encoded(timer.message[..].into()),
        period: (timer.period > 0).then(|| Duration::from_nanos(timer.period)),
    });
    Ok(StoredActor { state, timers: timers.collect() })
}

fn page<'a, V: Clone + 'a>(entries: impl Iterator<Item = &'a V>, size: fn(&V) -> usize) -> Vec<V> {
    let mut bytes = 0;
    let fits = |value: &&V| {
        let had_room = bytes < PAGE_BYTES;
        bytes += size(value);
        had_room
    };
    entries.take(PAGE_MAX).take_while(fits).cloned().collect()
}
