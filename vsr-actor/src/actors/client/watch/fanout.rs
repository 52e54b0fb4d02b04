//! Distributes the events of one reader to many watchers, without I/O.

use crate::actors::{
    model::{ActorId, Encoded, Position, bugs::Bug},
    state::events::{BUCKETS, Batch, Event, Filter, bucket_of},
    wire::read::Read,
};
use smol_str::SmolStr;
use std::{
    collections::{HashMap, VecDeque},
    mem,
    sync::{Arc, Weak},
};
use tokio::sync::mpsc;

/// A watcher with this many unread notices is dropped, and continues from its cursor.
pub(in crate::actors) const NOTICES_MAX: usize = 16;

/// The feed keeps the events of its latest notices up to this size. A watcher that has not taken older ones yet
/// continues from its cursor.
const KEPT_BYTES: u64 = 8 << 20;

type Events = Vec<(Position, Event)>;

/// Events and progress travel through one queue, so progress never overtakes an event.
pub(in crate::actors) enum Notice {
    /// The subscription will deliver all events after this position.
    Attached(Position),
    /// All further events through this position. A watcher that is not polled does not keep them in memory.
    Events(Weak<Events>, Position),
    /// There are no further events through this position.
    Progress(Position),
}

struct Subscriber {
    notices: mpsc::Sender<Notice>,
    /// The position of the last notice.
    told: Position,
}

#[derive(Default)]
struct Topic {
    subscribers: Vec<Subscriber>,
    /// The events of the batch that is being distributed.
    events: Events,
}

/// The events of the latest notices, with their sizes.
#[derive(Default)]
struct Kept {
    lists: VecDeque<(Arc<Events>, u64)>,
    bytes: u64,
}

impl Kept {
    fn keep(&mut self, events: Events) -> Weak<Events> {
        let bytes = events.iter().map(|(_, event)| event.size()).sum();
        let events = Arc::new(events);
        let shared = Arc::downgrade(&events);

        // A list without a weak reference was taken by all its watchers.
        while let Some((first, size)) = self.lists.front()
            && (self.bytes + bytes > KEPT_BYTES || Arc::weak_count(first) == 0)
        {
            self.bytes -= size;
            self.lists.pop_front();
        }

        self.bytes += bytes;
        self.lists.push_back((events, bytes));
        shared
    }
}

impl Topic {
    /// Sends the collected events, or else the progress. Drops subscribers that are slow or gone.
    fn notify(&mut self, through: Position, kept: &mut Kept) {
        let events = (!self.events.is_empty()).then(|| kept.keep(mem::take(&mut self.events)));
        self.subscribers.retain_mut(|subscriber| {
            if mem::replace(&mut subscriber.told, through) == through {
                return !subscriber.notices.is_closed();
            }

            let notice = match &events {
                Some(events) => Notice::Events(events.clone(), through),
                None => Notice::Progress(through),
            };
            subscriber.notices.try_send(notice).is_ok()
        });
    }
}

pub(in crate::actors) struct Fanout {
    /// The end of the last batch, and the era of the history at that time.
    cursor: Option<(Position, u64)>,
    actors: HashMap<ActorId, Topic>,
    types: HashMap<SmolStr, Topic>,
    /// Subscriptions that start with the next batch, because the last read did not include their events.
    new: Vec<(Filter, mpsc::Sender<Notice>)>,
    buckets: Vec<u8>,
    kept: Kept,
}

impl Default for Fanout {
    fn default() -> Self {
        Self {
            cursor: None,
            actors: HashMap::new(),
            types: HashMap::new(),
            new: Vec::new(),
            buckets: vec![0; BUCKETS / 8],
            kept: Kept::default(),
        }
    }
}

fn select(buckets: &mut [u8], actor: &ActorId) {
    let bucket = bucket_of(actor);
    buckets[bucket / 8] |= 1 << (bucket % 8);
}

impl Fanout {
    pub(in crate::actors) fn is_empty(&self) -> bool {
        self.actors.is_empty() && self.types.is_empty() && self.new.is_empty()
    }

    pub(in crate::actors) fn subscribe(&mut self, filter: Filter, notices: mpsc::Sender<Notice>) {
        self.new.push((filter, notices));
    }

    /// Returns the next read, which must be linearizable.
    pub(in crate::actors) fn next_read(&self) -> Read {
        let buckets = Encoded(self.buckets.as_slice().into());
        let filter = Filter::Many { types: self.types.keys().cloned().collect(), buckets };
        Read::Events { after: self.cursor.map(|(position, _)| position), filter }
    }

    /// Takes the answer to the last read. Returns whether more events can be read immediately.
    pub(in crate::actors) fn on_batch(&mut self, batch: Option<Batch>) -> bool {
        let is_same_era = |batch: &Batch| self.cursor.is_none_or(|(_, era)| era == batch.head.era);
        let Some(Batch { events, through, head, .. }) = batch.filter(is_same_era) else {
            // Each watcher finds out by its own read whether it has missed anything.
            *self = Self { new: mem::take(&mut self.new), ..Self::default() };
            return true;
        };

        self.distribute(&events, through);
        self.cursor = Some((through, head.era));
        self.attach(through);
        through != head
    }

    /// Sends one notice to each topic that has events in a batch.
    fn distribute(&mut self, events: &[(Position, Event)], through: Position) {
        let skipped = usize::from(events.len() > 1 && Bug::SkipEvent.is_planted());
        for (position, event) in &events[skipped..] {
            let of_actor = self.actors.get_mut(&event.actor);
            let of_type = self.types.get_mut(&event.actor.type_name);
            for topic in [of_actor, of_type].into_iter().flatten() {
                topic.events.push((*position, event.clone()));
            }
        }

        // The topics are found through the events again, so that quiet ones cost nothing.
        for (_, event) in events {
            let of_actor = self.actors.get_mut(&event.actor);
            let of_type = self.types.get_mut(&event.actor.type_name);
            for topic in [of_actor, of_type].into_iter().flatten() {
                if !topic.events.is_empty() {
                    topic.notify(through, &mut self.kept);
                }
            }
        }
    }

    fn attach(&mut self, start: Position) {
        for (filter, notices) in self.new.drain(..) {
            let topic = match filter {
                Filter::Actor(actor) => {
                    select(&mut self.buckets, &actor);
                    self.actors.entry(actor).or_default()
                }
                Filter::Type(name) => self.types.entry(name).or_default(),
                Filter::Many { .. } => unreachable!("a watcher follows one actor or one type"),
            };
            if notices.try_send(Notice::Attached(start)).is_ok() {
                topic.subscribers.push(Subscriber { notices, told: start });
            }
        }
    }

    /// Advances the positions of quiet watchers, and forgets those that were dropped.
    pub(in crate::actors) fn report_progress(&mut self) {
        self.new.retain(|(_, notices)| !notices.is_closed());
        let Some((through, _)) = self.cursor else { return };

        let mut keep = |topic: &mut Topic| {
            topic.notify(through, &mut self.kept);
            !topic.subscribers.is_empty()
        };
        self.actors.retain(|_, topic| keep(topic));
        self.types.retain(|_, topic| keep(topic));

        // Actors share buckets, so the bit of a forgotten actor cannot simply be cleared.
        self.buckets.fill(0);
        for actor in self.actors.keys() {
            select(&mut self.buckets, actor);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actors::{
        doc_example::Account,
        state::events::{Event, Events as Ring},
    };

    #[test]
    fn a_watcher_that_is_not_polled_keeps_no_events_in_memory() {
        let mut fanout = Fanout::default();
        let mut ring = Ring::default();
        let mut watchers = Vec::new();
        let batch = |events, op| {
            let at = Position { op, index: 1, era: 0 };
            Some(Batch::new(events, at, at))
        };

        for op in 1..=100 {
            let actor = ActorId::of::<Account>(&op.to_string());
            let (sender, notices) = mpsc::channel(NOTICES_MAX);
            fanout.subscribe(Filter::Actor(actor.clone()), sender);
            fanout.on_batch(batch(Vec::new(), 2 * op));
            ring.push(
                Position { op: 2 * op + 1, index: 1, era: 0 },
                Event::new(actor, Encoded(vec![0; 250_000].into()), 0),
                u64::MAX,
            );
            fanout.on_batch(batch(ring.ring.last().cloned().into_iter().collect(), 2 * op + 1));
            watchers.push(notices);
        }

        let is_kept = |notices: &mut mpsc::Receiver<Notice>| {
            let last = std::iter::from_fn(|| notices.try_recv().ok()).last();
            matches!(last, Some(Notice::Events(events, _)) if events.strong_count() > 0)
        };
        assert!(watchers.iter_mut().map(is_kept).eq((1..=100).map(|op| op > 67)));
    }
}
