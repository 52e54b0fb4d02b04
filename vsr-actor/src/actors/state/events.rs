//! The ring of recent events.
//!
//! Its bound is in encoded bytes, so in format 1 the rings of two replicas may start at different events.
//! Nothing that a handler or a caller sees depends on that.

use super::{history::History, sorted::SortedMap};
use crate::actors::{ActorId, Encoded, Position};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

/// The memory of an event apart from its key and its bytes.
const EVENT_OVERHEAD: u64 = 128;

/// One read examines at most this many events, so that it does not stall the replica.
const SCANNED_MAX: usize = 8192;

/// A batch ends once it has this size.
const BATCH_BYTES: u64 = 256 << 10;

/// A filter for many actors has one bit for each bucket of actors.
pub(in crate::actors) const BUCKETS: usize = 1 << 14;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) struct Event {
    pub(in crate::actors) actor: ActorId,
    pub(in crate::actors) bytes: Encoded,
    bucket: u16,
}

impl Event {
    fn size(&self) -> u64 {
        EVENT_OVERHEAD + (self.actor.key.len() + self.bytes.len()) as u64
    }
}

pub(in crate::actors) fn bucket_of(actor: &ActorId) -> usize {
    actor.stable_hash() as usize % BUCKETS
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Events {
    pub(in crate::actors) ring: SortedMap<Position, Event>,
    pub(in crate::actors) bytes: u64,
    last_dropped: Position,
}

/// Selects the events of a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::actors) enum Filter {
    Actor(ActorId),
    Type(SmolStr),
    /// All events of these types and of the actors in these buckets. Its size does not grow with the number
    /// of watchers.
    Many {
        types: Vec<SmolStr>,
        buckets: Encoded,
    },
}

impl Filter {
    fn matches(&self, event: &Event) -> bool {
        match self {
            Self::Actor(actor) => *actor == event.actor,
            Self::Type(name) => *name == event.actor.type_name,
            Self::Many { types, buckets } => {
                let bucket = usize::from(event.bucket);
                buckets.get(bucket / 8).is_some_and(|bits| bits >> (bucket % 8) & 1 == 1)
                    || types.contains(&event.actor.type_name)
            }
        }
    }
}

/// All events that match a filter, from behind one position through another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) struct Batch {
    pub(in crate::actors) events: Vec<(Position, Event)>,
    pub(in crate::actors) through: Position,
    /// The latest position of the history.
    pub(in crate::actors) head: Position,
}

impl Events {
    pub(in crate::actors) fn push(
        &mut self,
        position: Position,
        actor: ActorId,
        bytes: Encoded,
        bytes_max: u64,
    ) {
        let event = Event { bucket: bucket_of(&actor) as u16, actor, bytes };
        self.bytes += event.size();
        self.ring.insert(position, event);
        while self.bytes > bytes_max
            && let Some((position, event)) = self.ring.pop_first()
        {
            self.bytes -= event.size();
            self.last_dropped = position;
        }
    }

    /// Returns the events behind `after`, or `None` if some may be missing. The state must be as new as that
    /// of a linearizable read, or else a position that it does not contain could still be valid.
    pub(in crate::actors) fn read(
        &self,
        history: &History,
        after: Position,
        filter: &Filter,
    ) -> Option<Batch> {
        if after < self.last_dropped || !history.contains(after) {
            return None;
        }
        let (head, mut events, mut bytes) = (history.head(), Vec::new(), 0);
        for (count, (position, event)) in self.ring.iter_after(Some(after)).enumerate() {
            if filter.matches(event) {
                bytes += event.size();
                events.push((*position, event.clone()));
            }
            if bytes >= BATCH_BYTES || count + 1 >= SCANNED_MAX {
                return Some(Batch { events, through: *position, head });
            }
        }
        Some(Batch { events, through: head, head })
    }
}
