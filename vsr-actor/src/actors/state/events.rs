//! The ring of recent events.
//!
//! Its bound is in encoded bytes, so in format 1 the rings of two replicas may start at different events.
//! Nothing that a handler or a caller sees depends on that.

use super::{history::History, sorted::SortedMap};
use crate::actors::{ActorId, Encoded, Position};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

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
    pub(in crate::actors) fn size(&self) -> u64 {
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
    /// The positions in each bucket, so that a read for one actor need not scan the ring.
    #[serde(skip)]
    buckets: HashMap<u16, Arc<VecDeque<Position>>>,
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
        Arc::make_mut(self.buckets.entry(event.bucket).or_default()).push_back(position);
        self.ring.insert(position, event);
        while self.bytes > bytes_max
            && let Some((position, event)) = self.ring.pop_first()
        {
            self.bytes -= event.size();
            self.last_dropped = position;
            let positions = Arc::make_mut(self.buckets.entry(event.bucket).or_default());
            positions.pop_front();
            if positions.len() * 4 + 16 < positions.capacity() {
                positions.shrink_to_fit();
            }
        }
    }

    /// Builds the index of a ring that was just decoded.
    pub(super) fn finish_restore(&mut self) {
        for (position, event) in self.ring.iter() {
            Arc::make_mut(self.buckets.entry(event.bucket).or_default()).push_back(*position);
        }
    }

    /// Iterates over the events after a position that are in the bucket of `actor`.
    pub(in crate::actors) fn near(
        &self,
        actor: &ActorId,
        after: Position,
    ) -> impl DoubleEndedIterator<Item = (&Position, &Event)> {
        let bucket = self.buckets.get(&(bucket_of(actor) as u16)).into_iter();
        let positions = bucket.flat_map(move |all| all.range(all.partition_point(|it| *it <= after)..));
        positions.filter_map(|position| Some((position, self.ring.get(position)?)))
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
        Some(match filter {
            Filter::Actor(actor) => batch(self.near(actor, after), filter, history.head()),
            _ => batch(
                self.ring.iter_after(Some(after)).map(|(at, event)| (at, event)),
                filter,
                history.head(),
            ),
        })
    }
}

fn batch<'a>(
    candidates: impl Iterator<Item = (&'a Position, &'a Event)>,
    filter: &Filter,
    head: Position,
) -> Batch {
    let (mut events, mut bytes) = (Vec::new(), 0);
    for (count, (position, event)) in candidates.enumerate() {
        if filter.matches(event) {
            bytes += event.size();
            events.push((*position, event.clone()));
        }
        if bytes >= BATCH_BYTES || count + 1 >= SCANNED_MAX {
            return Batch { events, through: *position, head };
        }
    }
    Batch { events, through: head, head }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actors::doc_example::Account;

    #[test]
    fn a_watcher_of_one_actor_catches_up_with_a_long_ring_in_one_read() {
        let (mut events, [quiet, busy]) = (Events::default(), ["quiet", "busy"].map(ActorId::of::<Account>));
        for op in 1..=3 * SCANNED_MAX as u64 {
            let actor = if op % 5000 == 0 { &quiet } else { &busy };
            events.push(Position { op, index: 1, era: 0 }, actor.clone(), Encoded([].into()), 2_500_000);
        }
        let Batch { events, through, head } = events
            .read(&History::ending_at(u64::MAX), events.last_dropped, &Filter::Actor(quiet))
            .expect("it is kept");
        assert!(through == head && events.iter().map(|(at, _)| at.op).eq([10_000, 15_000, 20_000]));
    }
}
