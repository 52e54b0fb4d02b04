//! The ring of recent events. Older ones may be in [lower layers](super::layers).
//!
//! Its bound is in encoded bytes, so in format 1 the rings of two replicas may start at different events.
//! Nothing that a handler or a caller sees depends on that.

use super::sorted::SortedMap;
use crate::actors::model::{ActorId, Encoded, Position, value::append};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::{
    borrow::Borrow,
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use vsr_disk::{Bytes, time_of};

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
    /// The timestamp of its operation, or 0 if it comes from a snapshot of format 1.
    #[serde(skip)]
    pub(super) time: u64,
}

impl Event {
    pub(in crate::actors) fn new(actor: ActorId, bytes: Encoded, time: u64) -> Self {
        Self { bucket: bucket_of(&actor) as u16, actor, bytes, time }
    }

    pub(super) fn to_record(&self, time: u64) -> Bytes {
        let mut record = time.to_be_bytes().to_vec();
        append(&(&self.actor, &self.bytes), &mut record);
        record.into()
    }

    pub(super) fn from_record(record: &[u8]) -> Option<Self> {
        let config = bincode::config::standard();
        let behind_time = record.get(8..)?;
        let ((actor, bytes), _) = bincode::serde::decode_from_slice(behind_time, config).ok()?;
        Some(Self::new(actor, bytes, time_of(record)))
    }

    pub(in crate::actors) fn system_time(&self) -> Option<SystemTime> {
        (self.time > 0).then(|| UNIX_EPOCH + Duration::from_nanos(self.time))
    }

    pub(in crate::actors) fn is_deletion(&self) -> bool {
        self.bytes.is_empty()
    }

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
    pub(super) last_dropped: Position,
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
    /// The times of the events, whose own encoding must stay that of format 1.
    #[serde(default)]
    times: Vec<u64>,
    /// The deletions among them, each with its time. They are apart, because watchers do not expect them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    deletions: Vec<(Position, ActorId, u64)>,
}

impl Batch {
    pub(in crate::actors) fn new(
        mut events: Vec<(Position, Event)>,
        through: Position,
        head: Position,
    ) -> Self {
        let deletions = events.extract_if(.., |(_, event)| event.is_deletion());
        let deletions =
            deletions.map(|(position, event)| (position, event.actor, event.time)).collect();
        Self {
            times: events.iter().map(|(_, event)| event.time).collect(),
            events,
            through,
            head,
            deletions,
        }
    }

    /// Puts the deletions back among the events.
    pub(in crate::actors) fn with_deletions(mut self) -> Self {
        for (position, actor, time) in self.deletions.drain(..) {
            self.events.push((position, Event::new(actor, Encoded(Bytes::default()), time)));
        }
        self.events.sort_by_key(|(position, _)| *position);
        self
    }

    /// Gives the events of a decoded batch their times.
    pub(in crate::actors) fn with_times(mut self) -> Self {
        for ((_, event), time) in self.events.iter_mut().zip(&self.times) {
            event.time = *time;
        }
        self
    }
}

impl Events {
    /// Returns an empty ring that continues this one.
    pub(super) fn above(&self) -> Self {
        Self { last_dropped: self.last_dropped, ..Self::default() }
    }

    /// Adds an event, and drops the oldest ones until the ring is within `bytes_max`.
    pub(in crate::actors) fn push(&mut self, position: Position, event: Event, bytes_max: u64) {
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

    /// Adds the times and the index to a ring that was just decoded.
    pub(super) fn finish_restore(&mut self, times: Vec<u64>) {
        for (event, time) in self.ring.values_mut().zip(times) {
            event.time = time;
        }
        for (position, event) in self.ring.iter() {
            Arc::make_mut(self.buckets.entry(event.bucket).or_default()).push_back(*position);
        }
    }

    /// Iterates over the events after a position that are in the bucket of `actor`.
    pub(super) fn near(
        &self,
        actor: &ActorId,
        after: Position,
    ) -> impl DoubleEndedIterator<Item = (&Position, &Event)> {
        let bucket = self.buckets.get(&(bucket_of(actor) as u16)).into_iter();
        let positions = bucket.flat_map(move |positions| {
            let first = positions.partition_point(|position| *position <= after);
            positions.range(first..)
        });
        positions.filter_map(|position| Some((position, self.ring.get(position)?)))
    }

    /// Returns a [`batch`] of the events behind `after`.
    pub(super) fn read<E>(
        &self,
        after: Position,
        filter: &Filter,
        last: Position,
        head: Position,
    ) -> Result<Batch, E> {
        if let Filter::Actor(actor) = filter {
            let candidates = self.near(actor, after);
            batch(candidates.map(|(position, event)| Ok((*position, event))), filter, last, head)
        } else {
            let candidates = self.ring.iter_after(Some(after));
            batch(candidates.map(|(position, event)| Ok((*position, event))), filter, last, head)
        }
    }
}

/// Collects the first events that match. `candidates` has all that do up to `last`.
pub(super) fn batch<E>(
    candidates: impl Iterator<Item = Result<(Position, impl Borrow<Event>), E>>,
    filter: &Filter,
    last: Position,
    head: Position,
) -> Result<Batch, E> {
    let mut events = Vec::new();
    let mut bytes = 0;
    for (count, candidate) in candidates.enumerate() {
        let (position, event) = candidate?;
        if filter.matches(event.borrow()) {
            bytes += event.borrow().size();
            events.push((position, event.borrow().clone()));
        }
        if bytes >= BATCH_BYTES || count + 1 >= SCANNED_MAX {
            return Ok(Batch::new(events, position, head));
        }
    }

    Ok(Batch::new(events, last, head))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actors::doc_example::Account;

    #[test]
    fn a_watcher_of_one_actor_catches_up_with_a_long_ring_in_one_read() {
        let quiet = ActorId::of::<Account>("quiet");
        let busy = ActorId::of::<Account>("busy");
        let mut events = Events::default();
        for op in 1..=3 * SCANNED_MAX as u64 {
            let actor = if op % 5000 == 0 { &quiet } else { &busy };
            events.push(
                Position { op, index: 1, era: 0 },
                Event::new(actor.clone(), Encoded([0].into()), op),
                2_500_000,
            );
        }

        let end = Position { op: u64::MAX, index: 0, era: 0 };
        let Batch { events, through, head, .. } =
            events.read::<()>(events.last_dropped, &Filter::Actor(quiet), end, end).unwrap();
        assert!(through == head && events.iter().map(|(at, _)| at.op).eq([10_000, 15_000, 20_000]));
    }
}
