//! Everything that the group holds for one actor, for operators.

use crate::{
    actors::{
        model::{ActorId, Encoded, Position},
        state::{DeadLetter, State, effects::PendingEffect, events::Event, waiting::Cause},
    },
    encoding::on_disk::Reading,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The most entries of each list.
const ENTRIES_MAX: usize = 50;

/// A list also ends once it has this size.
const LIST_BYTES: usize = 256 << 10;

/// An actor of any type, as [`ActorSystem::inspect`](crate::actors::ActorSystem::inspect) returns it.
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

/// One actor with its pending work, as [`ActorSystem::overview`](crate::actors::ActorSystem::overview) returns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ActorOverview {
    /// Its state and timers, or `None` if it does not exist. It may have messages and effects anyway.
    pub actor: Option<StoredActor>,
    /// Why its messages and timers wait, if they do.
    pub waits_for: Option<String>,
    /// The messages for it, in the order of their delivery.
    pub messages: Excerpt<QueuedMessage>,
    /// Its dead letters, the oldest first.
    pub dead_letters: Excerpt<DeadLetter>,
    /// Its pending effects, the oldest first.
    pub effects: Excerpt<PendingEffect>,
    /// Its latest events, the newest first.
    pub events: Vec<RecentEvent>,
}

/// The first entries of a list: 50, or fewer if they are large.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Excerpt<T> {
    /// The first entries.
    pub first: Vec<T>,
    /// The number of all entries.
    pub total: u64,
}

/// A message that is not delivered yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct QueuedMessage {
    /// The sender, if it was an actor.
    pub from: Option<ActorId>,
    /// The message.
    pub message: Encoded,
}

/// An event that is still kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecentEvent {
    /// Its position.
    pub position: Position,
    /// The event.
    pub event: Encoded,
}

impl ActorOverview {
    /// Leaves out the actor itself.
    pub(in crate::actors) fn of(state: &State, id: &ActorId) -> Reading<Self> {
        let head = &state.head;
        let all_letters = head.dead_letters.iter().map(|(_, letter)| letter);
        let letters = all_letters.filter(|letter| letter.to == *id);
        let effects = head.effects.iter().filter(|effect| effect.actor == *id);
        let overview = Self {
            actor: None,
            waits_for: head.waiting.get(id).map(|waiter| describe(&waiter.cause)),
            messages: messages_for(state, id),
            dead_letters: excerpt(letters, |letter| (letter.message.len(), letter.clone())),
            effects: excerpt(effects, |pending| (pending.effect.len(), pending.clone())),
            events: Vec::new(),
        };

        let events = state.latest_events(id, ENTRIES_MAX);
        events.map(move |events| Self { events: published(events), ..overview })
    }
}

fn describe(cause: &Cause) -> String {
    match cause {
        Cause::Turn => "its turn".into(),
        Cause::Effects((_, name)) => {
            format!("room for the effect {name:?}, of which effects_max are pending")
        }
        Cause::DiskSpace => "disk space for what its timer adds".into(),
        Cause::Pause => "the end of a pause, because code that it runs has hung or crashed".into(),
        Cause::SagaHold => "an operator, because sagas are held after a restore".into(),
        Cause::DeadLetters => "an operator, because it has too many dead letters".into(),
    }
}

fn messages_for(state: &State, id: &ActorId) -> Excerpt<QueuedMessage> {
    let parked = state.head.waiting.messages_of(id).map(|(_, parked)| &parked.envelope);
    let queue = state.head.queue.iter().map(|(_, envelope)| envelope);
    let queued = queue.filter(|envelope| envelope.to == *id);

    excerpt(parked.chain(queued), |envelope| {
        let copy = QueuedMessage { from: envelope.from.clone(), message: envelope.message.clone() };
        (envelope.message.len(), copy)
    })
}

/// Leaves out the records of deletions, which only feeds receive.
fn published(events: Vec<(Position, Event)>) -> Vec<RecentEvent> {
    let published = events.into_iter().filter(|(_, event)| !event.is_deletion());
    let recent = excerpt(published, |(position, event)| {
        (event.bytes.len(), RecentEvent { position, event: event.bytes })
    });
    recent.first
}

/// `copy` returns the size of an entry, and its copy.
fn excerpt<S, T>(entries: impl Iterator<Item = S>, copy: impl Fn(S) -> (usize, T)) -> Excerpt<T> {
    let mut first = Vec::new();
    let mut total = 0;
    let mut bytes = 0;
    for entry in entries {
        total += 1;
        if first.len() < ENTRIES_MAX && bytes < LIST_BYTES {
            let (size, entry) = copy(entry);
            bytes += size;
            first.push(entry);
        }
    }
    Excerpt { first, total }
}
