//! The reads of the actor layer. They change nothing, and create no actor.

use super::{
    ActorId, ActorLimits, ActorOverview, ActorTypes, Actors, DeadLetter, Encoded, Failure, PendingEffect,
    Position,
    state::{
        State,
        events::{Batch, Filter},
    },
    types::find,
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::{collections::BTreeMap, time::Duration};

/// The most entries of one page.
pub const PAGE_MAX: usize = 1000;

/// A page of dead letters or effects ends once it has this size.
const PAGE_BYTES: usize = 1 << 20;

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
}

/// An actor of any type, as [`ActorSystem::inspect`](super::ActorSystem::inspect) returns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoredActor {
    /// The actor's state.
    pub state: Encoded,
    /// Its timers, the earliest first.
    pub timers: Vec<StoredTimer>,
}

/// A timer of a [`StoredActor`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoredTimer {
    /// The timer's name.
    pub name: String,
    /// When it fires, in nanoseconds since the Unix epoch.
    pub due: u64,
    /// The message that it delivers.
    pub message: Encoded,
    /// The period of a repeating timer.
    #[serde(default)]
    pub period: Option<Duration>,
}

/// The numbers of a group's actors and of their pending work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Stats {
    /// The number of actors, by the name of their type.
    pub actors: BTreeMap<String, u64>,
    /// Messages that wait for delivery.
    pub queued_messages: u64,
    /// Actors whose messages and timers wait, for room for an effect or because of their dead letters.
    pub waiting_actors: u64,
    /// Timers that have not fired yet.
    pub timers: u64,
    /// Dead letters that wait for an operator.
    pub dead_letters: u64,
    /// Whether there are more than [`dead_letters_max`](ActorLimits::dead_letters_max) dead letters, so that
    /// messages and timers wait.
    pub deliveries_paused: bool,
    /// Effects without a result, including failed and held ones.
    pub pending_effects: u64,
    /// Effects that were given up, and wait for an operator.
    pub failed_effects: u64,
    /// Whether no effect runs, because an operator has held all, or because the group was restored or forced.
    /// The latter is noticed by the first operation after it, such as the claim of an effect runner.
    pub effects_held: bool,
    /// The names of the effects that an operator has [held](super::ActorSystem::hold_effects).
    pub held_effect_types: Vec<String>,
    /// The pending effects of each type that has some.
    pub effect_types: Vec<EffectStats>,
    /// Idempotency keys that are remembered.
    pub idempotency_keys: u64,
    /// Their share of [`idempotency_bytes_max`](ActorLimits::idempotency_bytes_max).
    pub idempotency_bytes: u64,
    /// Events from which a watcher can still resume.
    pub events: u64,
    /// Messages that were handled since the group began, including those that failed.
    pub messages_total: u64,
    /// Messages whose handler failed since the group began.
    pub failures_total: u64,
    /// The current limits.
    pub limits: ActorLimits,
    /// The latest position.
    pub position: Position,
    /// Whether the group has committed something in format 2.
    pub(super) has_results: bool,
}

/// The pending effects of one type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EffectStats {
    /// The name of the actor type.
    pub actor_type: String,
    /// The name of the effect.
    pub name: String,
    /// Their number, which [`effects_max`](ActorLimits::effects_max) limits.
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
        Self {
            actors: state
                .store
                .types
                .iter()
                .map(|(name, all)| (name.to_string(), all.len() as u64))
                .collect(),
            queued_messages: state.head.queue.len() + state.head.waiting.messages.len(),
            waiting_actors: state.head.waiting.actors.len(),
            timers: state.store.timers,
            dead_letters: state.head.dead_letters.len(),
            deliveries_paused: state.head.has_too_many_dead_letters(),
            pending_effects: state.head.effects.pending.len(),
            failed_effects: state.head.effects.failed,
            effects_held: state.head.effects.holds_all(),
            held_effect_types: state.head.effects.holds.names.iter().map(SmolStr::to_string).collect(),
            effect_types: effect_types.collect(),
            has_results: state.has_results,
            idempotency_keys: state.idempotency_keys.by_time.len(),
            idempotency_bytes: state.idempotency_keys.bytes,
            events: state.events.ring.len(),
            messages_total: state.head.handled,
            failures_total: state.head.failed,
            limits: state.head.limits,
            position: state.head.history.head(),
        }
    }
}

impl Read {
    pub(super) fn run<T: ActorTypes, const VERSION: u32>(
        self,
        actors: &Actors<T, VERSION>,
    ) -> Result<ReadAnswer, Failure> {
        let (state, head) = (&actors.state, actors.state.head.history.head());
        Ok(match self {
            Self::Nothing => ReadAnswer::Nothing,
            Self::Actor(actor) => ReadAnswer::Actor(stored::<T>(state, &actor)?, head),
            Self::Overview(actor) => {
                ReadAnswer::Overview(Box::new(ActorOverview::of(state, &actor, stored::<T>(state, &actor)?)))
            }
            Self::Keys { type_name, after } => {
                find::<T>(&type_name)?;
                let key = |(key, _): (&SmolStr, _)| key.to_string();
                ReadAnswer::Keys(match (state.store.types.get(&type_name), after) {
                    (None, _) => Vec::new(),
                    (Some(all), None) => all.iter().take(PAGE_MAX).map(key).collect(),
                    (Some(all), Some(after)) => {
                        all.iter_after(after.as_str()).take(PAGE_MAX).map(key).collect()
                    }
                })
            }
            Self::Events { after, filter } => {
                if let Filter::Actor(ActorId { type_name, .. }) | Filter::Type(type_name) = &filter {
                    find::<T>(type_name)?;
                }
                ReadAnswer::Events(state.events.read(&state.head.history, after.unwrap_or(head), &filter))
            }
            Self::Stats => ReadAnswer::Stats(Box::new(actors.stats())),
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
        })
    }
}

fn stored<T: ActorTypes>(state: &State, actor: &ActorId) -> Result<Option<StoredActor>, Failure> {
    let (actor_type, record) = (find::<T>(&actor.type_name)?, state.store.get(actor));
    let current = record.exists().then(|| (actor_type.current_state)(&record, state.head.version));
    let timers = record.timers.iter().map(|timer| StoredTimer {
        name: timer.name.to_string(),
        due: timer.due,
        message: Encoded(timer.message[..].into()),
        period: (timer.period > 0).then(|| Duration::from_nanos(timer.period)),
    });
    Ok(current.transpose()?.map(|state| StoredActor { state, timers: timers.collect() }))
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
