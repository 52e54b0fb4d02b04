//! Reads ranges of actors, timers, indexes and events through all [layers](super::layers).

use super::{
    State,
    events::{Batch, Event, Filter, batch},
    keys::{self, EVENT_CLASS},
    layers::{LowerLayers, actor_changes, entry_changes, timer_changes},
    store::{Due, Store},
};
use crate::{
    actors::model::{ActorId, Encoded, Position, bugs::Bug, limits::PAGE_BYTES},
    encoding::on_disk::Reading,
};
use smol_str::SmolStr;
use std::{convert::Infallible, ops::Range, sync::Arc};
use vsr_disk::{Bytes, Changes, ReadError, RecordTotals, merge};

/// A stored event, which the index of an actor does not have itself.
type Indexed = (Position, Option<Event>);

impl LowerLayers {
    /// Returns the stored records from a key on, as long as they start with `prefix`.
    fn scan(
        &self,
        prefix: Vec<u8>,
        from: &[u8],
    ) -> Result<(Arc<RecordTotals>, Changes<'static, ReadError>), ReadError> {
        self.records.scan(from, &keys::end_of(prefix), self.number)
    }

    fn stores<'a>(&'a self, newest: &'a Store) -> impl Iterator<Item = &'a Store> {
        self.frozen.iter().map(|layer| &*layer.store).chain([newest])
    }

    fn actor_keys(
        &self,
        newest: &Store,
        type_name: &str,
        after: Option<&str>,
        (count, bytes_max): (usize, usize),
    ) -> Result<(Vec<SmolStr>, bool), ReadError> {
        let from = after.map_or_else(
            || keys::of_type(type_name),
            |key| keys::after(keys::of_actor(type_name, key)),
        );
        let (_, stored) = self.scan(keys::of_type(type_name), &from)?;
        let all = self.stores(newest).fold(stored as Changes<'_, _>, |older, store| {
            merge(actor_changes(store, type_name, after), older)
        });
        let (mut found, mut bytes) = (Vec::new(), 0);
        for record in all {
            let (key, Some(value)) = record? else { continue };
            if found.len() == count || bytes >= bytes_max {
                return Ok((found, true));
            }
            bytes += value.len();
            found.push(keys::actor_in(&key).ok_or_else(|| self.undecodable(&key))?.key);
        }
        Ok((found, false))
    }

    /// Iterates over the index of the timers, up to `end`. No valid entry below `newest` comes before `from`.
    pub(in crate::actors) fn by_due<'a>(
        &'a self,
        newest: &'a Store,
        from: &Due,
        end: &Due,
    ) -> Result<impl Iterator<Item = Result<Due, ReadError>> + use<'a>, ReadError> {
        let first = keys::of_timer(from);
        let end = keys::of_timer(end);
        let (_, stored) = self.records.scan(&first, &end, self.number)?;

        let frozen = self.frozen.iter().fold(stored as Changes<'a, _>, |older, layer| {
            let first = first.clone();
            merge(
                timer_changes(&layer.store, Some(from))
                    .flatten()
                    .skip_while(move |(key, _)| *key < first),
                older,
            )
        });
        let all = merge(timer_changes(newest, Some(from)).flatten(), frozen)
            .take_while(move |record| !record.as_ref().is_ok_and(|(key, _)| *key >= end));
        let entry = |record: Result<vsr_disk::Change, _>| {
            record.and_then(|(key, _)| keys::timer_in(&key).ok_or_else(|| self.undecodable(&key)))
        };
        Ok(all.filter(|record| !matches!(record, Ok((_, None)))).map(entry))
    }

    pub(super) fn last_stored_event(&self) -> Option<Position> {
        self.totals.classes[EVENT_CLASS].last().and_then(keys::position_in)
    }

    /// Returns whether none has expired behind `after`, and the positions of the stored events from there on that
    /// no layer has. They come with their events, except from the index of one actor.
    fn stored_events(
        &self,
        actor: Option<&ActorId>,
        after: Position,
    ) -> Result<(bool, impl Iterator<Item = Result<Indexed, ReadError>>), ReadError> {
        let (totals, records) =
            self.scan(keys::of_events(actor), &keys::after(keys::of_event(actor, after)))?;
        let is_whole =
            totals.classes[EVENT_CLASS].last_expired().and_then(keys::position_in) <= Some(after);
        let (last, is_index) = (self.last_stored_event(), actor.is_some());
        let events = records.map(move |record| match record? {
            (key, _) if is_index => {
                Ok((keys::position_in(&key).ok_or_else(|| self.undecodable(&key))?, None))
            }
            (key, record) => {
                self.event(&key, record).map(|(position, event)| (position, Some(event)))
            }
        });
        Ok((
            is_whole,
            events.take_while(move |it| it.as_ref().map_or(true, |(at, _)| Some(*at) <= last)),
        ))
    }

    fn with_event(&self, (position, event): Indexed) -> Result<(Position, Event), ReadError> {
        let Some(event) = event else {
            let key = keys::of_event(None, position);
            // It may have expired since the index was read.
            return self.event(
                &key,
                Some(self.records.get(&key, self.number)?.ok_or(ReadError::Outdated)?),
            );
        };
        Ok((position, event))
    }

    /// Scans run only forwards, so this bisects for an operation behind which the actor has just enough events.
    fn latest_events(
        &self,
        actor: &ActorId,
        count: usize,
    ) -> Result<Vec<(Position, Event)>, ReadError> {
        let (mut op, mut low, mut high) =
            (0, 0, self.last_stored_event().unwrap_or_default().op + 1);
        loop {
            let most = if high - low > 1 { 4 * count } else { usize::MAX };
            let events = self.stored_events(Some(actor), Position { op, ..Position::START })?.1;
            let found: Vec<_> = events.take(most).collect::<Result<_, _>>()?;
            if found.len() == most {
                low = op;
            } else if found.len() < count && op > low {
                high = op;
            } else {
                return found.into_iter().rev().take(count).map(|it| self.with_event(it)).collect();
            }
            op = low.midpoint(high);
        }
    }
}

/// Returns up to `count` keys of a type's actors behind a key, and whether more follow. A scan of the disk also reads
/// the actors, so it ends at `bytes_max`.
pub(in crate::actors) fn actor_keys(
    store: &Arc<Store>,
    below: Option<&Arc<LowerLayers>>,
    (type_name, after): (SmolStr, Option<SmolStr>),
    (count, bytes_max): (usize, usize),
) -> Reading<(Vec<SmolStr>, bool)> {
    let (Some(below), store) = (below.cloned(), store.clone()) else {
        let all = store.types.get(&type_name);
        let rest =
            all.map(|all| after.map_or_else(|| all.iter(), |key| all.iter_after(key.as_str())));
        let mut keys = rest.into_iter().flatten().map(|(key, _)| key.clone());
        return Reading::Now((keys.by_ref().take(count).collect(), keys.next().is_some()));
    };
    Reading::later(move || {
        below.actor_keys(&store, &type_name, after.as_deref(), (count, bytes_max))
    })
}

/// Whether a failed read stops the replica.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::actors) enum Need {
    Required,
    Optional,
}

/// Returns up to `count` actors of a type behind a key, or fewer if they are large. The page is empty at the end. It
/// blocks, and leaves the cache to the actors that get messages.
pub(in crate::actors) fn actors(
    store: &Store,
    below: Option<&Arc<LowerLayers>>,
    (type_name, after): (&str, Option<&str>),
    count: usize,
    need: Need,
) -> Result<Vec<(ActorId, Encoded)>, ReadError> {
    let from = after.map_or_else(
        || keys::of_type(type_name),
        |key| keys::after(keys::of_actor(type_name, key)),
    );
    let stored: Changes<'_, _> = match (below, need) {
        (Some(below), Need::Required) => below.scan(keys::of_type(type_name), &from)?.1,
        (Some(below), Need::Optional) => {
            below.records.try_scan(&from, &keys::end_of(keys::of_type(type_name)), below.number)?
        }
        (None, _) => Box::new(std::iter::empty()),
    };
    let frozen = below.into_iter().flat_map(|below| &below.frozen).map(|layer| &*layer.store);
    let all = frozen
        .chain([store])
        .fold(stored, |older, store| merge(actor_changes(store, type_name, after), older));

    let mut page = Vec::new();
    let mut bytes = 0;
    for change in all {
        let (key, Some(record)) = change? else { continue };
        let actor = keys::actor_in(&key)
            .ok_or_else(|| below.map_or(ReadError::Failed, |below| below.undecodable(&key)))?;
        let record = match below {
            Some(below) => below.with_patches(store, &actor, Encoded(record))?,
            None => Encoded(record),
        };

        bytes += record.len();
        page.push((actor, record));
        if page.len() >= count || bytes >= PAGE_BYTES {
            break;
        }
    }
    Ok(page)
}

impl State {
    pub(in crate::actors) fn actor_keys(
        &self,
        type_name: SmolStr,
        after: Option<SmolStr>,
        count: usize,
    ) -> Reading<Vec<SmolStr>> {
        actor_keys(&self.store, self.below.as_ref(), (type_name, after), (count, usize::MAX))
            .map(|(keys, _)| keys)
    }

    /// Returns up to `count` entries of the application's indexes, each behind the key of its actor.
    pub(in crate::actors) fn index_entries(
        &self,
        Range { start, end }: Range<Vec<u8>>,
        count: usize,
    ) -> Reading<Vec<(SmolStr, Bytes)>> {
        let (Some(below), store) = (self.below.clone(), self.store.clone()) else {
            let entries = entry_changes(&self.store, &start)
                .take_while(|(key, _)| key[..] < end[..])
                .take(count);
            return Reading::Now(
                entries.filter_map(|(key, _)| Some((keys::actor_in_entry(&key)?, key))).collect(),
            );
        };
        Reading::later(move || {
            let stored: Changes<'_, _> = below.records.scan(&start, &end, below.number)?.1;
            let all = below
                .stores(&store)
                .fold(stored, |older, store| merge(entry_changes(store, &start), older));
            let within =
                all.take_while(|record| record.as_ref().map_or(true, |(key, _)| key[..] < end[..]));
            let entries = within.filter(|record| !matches!(record, Ok((_, None)))).take(count).map(
                |record| {
                    let (key, _) = record?;
                    Ok((keys::actor_in_entry(&key).ok_or_else(|| below.undecodable(&key))?, key))
                },
            );
            entries.collect()
        })
    }

    /// Returns events behind `after`, or `None` if some may be missing. The state must be as new as that of a
    /// linearizable read, or else a position that it does not contain could still be valid.
    pub(in crate::actors) fn read_events(
        &self,
        after: Position,
        filter: Filter,
    ) -> Reading<Option<Batch>> {
        let head = self.head.history.head();
        if after < self.events.last_dropped || !self.head.history.contains(after) {
            return Reading::Now(None);
        }
        let below = self.below.as_ref().filter(|_| !Bug::SkipStoredEvents.is_planted());
        if let Some((below, last)) = below
            .and_then(|it| Some((it.clone(), it.last_stored_event().filter(|last| after < *last)?)))
        {
            return Reading::later(move || {
                let actor = if let Filter::Actor(actor) = &filter { Some(actor) } else { None };
                let (is_whole, events) = below.stored_events(actor, after)?;
                is_whole
                    .then(|| batch(events.map(|it| below.with_event(it?)), &filter, (last, head)))
                    .transpose()
            });
        }
        let frozen = below.into_iter().flat_map(|below| &below.frozen).map(|layer| &layer.events);
        let ends = frozen.filter_map(|events| Some((events, events.ring.last()?.0)));
        let (events, last) =
            ends.into_iter().find(|(_, last)| after < *last).unwrap_or((&self.events, head));
        let Ok::<_, Infallible>(batch) = events.read(after, &filter, (last, head));
        Reading::Now(Some(batch))
    }

    /// Returns up to `count` events of an actor, the newest first.
    pub(in crate::actors) fn latest_events(
        &self,
        actor: &ActorId,
        count: usize,
    ) -> Reading<Vec<(Position, Event)>> {
        let frozen = self.below.iter().flat_map(|below| &below.frozen).map(|layer| &layer.events);
        let all =
            frozen.chain([&self.events]).flat_map(|events| events.near(actor, Position::START));
        let own = all.rev().filter(|(_, event)| event.actor == *actor).take(count);
        let mut events: Vec<_> = own.map(|(position, event)| (*position, event.clone())).collect();
        let Some(below) = self.below.clone().filter(|_| events.len() < count) else {
            return Reading::Now(events);
        };
        let actor = actor.clone();
        Reading::later(move || {
            events.extend(below.latest_events(&actor, count - events.len())?);
            Ok(events)
        })
    }
}
