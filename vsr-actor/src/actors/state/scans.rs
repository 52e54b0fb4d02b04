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
use std::{ops::Range, sync::Arc};
use vsr_disk::{Bytes, Change, Changes, ReadError, RecordTotals, merge};

/// An event that a scan has found.
struct ScannedEvent {
    position: Position,
    /// `None` in the index of an actor, which has only positions.
    event: Option<Event>,
}

/// Returns the key at which a scan of a type's actors starts.
fn start_of_actors(type_name: &str, after: Option<&str>) -> Vec<u8> {
    match after {
        Some(key) => keys::after(keys::of_actor(type_name, key)),
        None => keys::of_type(type_name),
    }
}

/// Returns whether a scan has reached `end`. An error has not, so that the reader sees it.
fn has_reached(change: &Result<Change, ReadError>, end: &[u8]) -> bool {
    change.as_ref().is_ok_and(|(key, _)| key[..] >= *end)
}

fn is_deletion(change: &Result<Change, ReadError>) -> bool {
    matches!(change, Ok((_, None)))
}

impl LowerLayers {
    /// Returns the stored records from a key on, as long as they start with `prefix`.
    fn scan(
        &self,
        prefix: Vec<u8>,
        from: &[u8],
    ) -> Result<(Arc<RecordTotals>, Changes<'static, ReadError>), ReadError> {
        self.records.scan(from, &keys::end_of(prefix), self.number)
    }

    /// Iterates over the stores in memory, the oldest first.
    fn stores<'a>(&'a self, newest: &'a Store) -> impl Iterator<Item = &'a Store> {
        self.frozen.iter().map(|layer| &*layer.store).chain([newest])
    }

    fn actor_keys(
        &self,
        newest: &Store,
        type_name: &str,
        after: Option<&str>,
        count: usize,
        bytes_max: usize,
    ) -> Result<(Vec<SmolStr>, bool), ReadError> {
        let from = start_of_actors(type_name, after);
        let (_, stored) = self.scan(keys::of_type(type_name), &from)?;
        let mut all: Changes<'_, _> = stored;
        for store in self.stores(newest) {
            all = merge(actor_changes(store, type_name, after), all);
        }

        let mut found = Vec::new();
        let mut bytes = 0;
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

        let mut all: Changes<'a, _> = stored;
        for layer in &self.frozen {
            let first = first.clone();
            let changes = timer_changes(&layer.store, Some(from)).flatten();
            all = merge(changes.skip_while(move |(key, _)| *key < first), all);
        }
        all = merge(timer_changes(newest, Some(from)).flatten(), all);

        let entries = all
            .take_while(move |change| !has_reached(change, &end))
            .filter(|change| !is_deletion(change));
        Ok(entries.map(|entry| {
            let (key, _) = entry?;
            keys::timer_in(&key).ok_or_else(|| self.undecodable(&key))
        }))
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
    ) -> Result<(bool, impl Iterator<Item = Result<ScannedEvent, ReadError>>), ReadError> {
        let from = keys::after(keys::of_event(actor, after));
        let (totals, records) = self.scan(keys::of_events(actor), &from)?;
        let last_expired = totals.classes[EVENT_CLASS].last_expired().and_then(keys::position_in);
        let is_whole = last_expired <= Some(after);

        let is_index = actor.is_some();
        let events = records.map(move |record| {
            let (key, value) = record?;
            if is_index {
                let position = keys::position_in(&key).ok_or_else(|| self.undecodable(&key))?;
                Ok(ScannedEvent { position, event: None })
            } else {
                let (position, event) = self.event(&key, value)?;
                Ok(ScannedEvent { position, event: Some(event) })
            }
        });

        // The records may already show the events of a layer that is not released yet.
        let last = self.last_stored_event();
        let events = events.take_while(move |scanned| match scanned {
            Ok(scanned) => Some(scanned.position) <= last,
            Err(_) => true,
        });
        Ok((is_whole, events))
    }

    /// Reads the event itself, if the scan has found only its position.
    fn load_event(&self, scanned: ScannedEvent) -> Result<(Position, Event), ReadError> {
        if let Some(event) = scanned.event {
            return Ok((scanned.position, event));
        }

        let key = keys::of_event(None, scanned.position);
        // It may have expired since the index was read.
        let record = self.records.get(&key, self.number)?.ok_or(ReadError::Outdated)?;
        self.event(&key, Some(record))
    }

    /// Scans run only forwards, so this bisects for an operation behind which the actor has just enough events.
    fn latest_events(
        &self,
        actor: &ActorId,
        count: usize,
    ) -> Result<Vec<(Position, Event)>, ReadError> {
        let mut low = 0;
        let mut high = self.last_stored_event().unwrap_or_default().op + 1;
        let mut op = low;

        loop {
            // A single operation cannot be bisected, however many events it has.
            let most = if high - low > 1 { 4 * count } else { usize::MAX };
            let (_, events) =
                self.stored_events(Some(actor), Position { op, ..Position::START })?;
            let found: Vec<_> = events.take(most).collect::<Result<_, _>>()?;

            if found.len() == most {
                low = op;
            } else if found.len() < count && op > low {
                high = op;
            } else {
                let latest = found.into_iter().rev().take(count);
                return latest.map(|scanned| self.load_event(scanned)).collect();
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
    if let Some(below) = below.cloned() {
        let store = store.clone();
        return Reading::later(move || {
            below.actor_keys(&store, &type_name, after.as_deref(), count, bytes_max)
        });
    }

    let Some(actors) = store.types.get(&type_name) else {
        return Reading::Now((Vec::new(), false));
    };
    let mut rest = match after {
        Some(key) => actors.iter_after(key.as_str()),
        None => actors.iter(),
    };
    let page = rest.by_ref().take(count).map(|(key, _)| key.clone()).collect();
    let has_more = rest.next().is_some();
    Reading::Now((page, has_more))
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
    let from = start_of_actors(type_name, after);
    let mut all: Changes<'_, _> = match (below, need) {
        (Some(below), Need::Required) => below.scan(keys::of_type(type_name), &from)?.1,
        (Some(below), Need::Optional) => {
            below.records.try_scan(&from, &keys::end_of(keys::of_type(type_name)), below.number)?
        }
        (None, _) => Box::new(std::iter::empty()),
    };
    let frozen = below.into_iter().flat_map(|below| &below.frozen).map(|layer| &*layer.store);
    for store in frozen.chain([store]) {
        all = merge(actor_changes(store, type_name, after), all);
    }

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
        let Some(below) = self.below.clone() else {
            let entries = entry_changes(&self.store, &start)
                .take_while(|(key, _)| key[..] < end[..])
                .take(count)
                .filter_map(|(key, _)| Some((keys::actor_in_entry(&key)?, key)));
            return Reading::Now(entries.collect());
        };

        let newest = self.store.clone();
        Reading::later(move || {
            let (_, stored) = below.records.scan(&start, &end, below.number)?;
            let mut all: Changes<'_, _> = stored;
            for store in below.stores(&newest) {
                all = merge(entry_changes(store, &start), all);
            }

            let entries = all
                .take_while(|change| !has_reached(change, &end))
                .filter(|change| !is_deletion(change));
            let mut page = Vec::new();
            for entry in entries.take(count) {
                let (key, _) = entry?;
                let actor = keys::actor_in_entry(&key).ok_or_else(|| below.undecodable(&key))?;
                page.push((actor, key));
            }
            Ok(page)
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

        // A batch comes from one layer: the oldest that has an event behind `after`.
        let below = self.below.as_ref().filter(|_| !Bug::SkipStoredEvents.is_planted());
        if let Some(below) = below
            && let Some(last) = below.last_stored_event()
            && after < last
        {
            let below = below.clone();
            return Reading::later(move || {
                let actor = if let Filter::Actor(actor) = &filter { Some(actor) } else { None };
                let (is_whole, scan) = below.stored_events(actor, after)?;
                if !is_whole {
                    return Ok(None);
                }

                let events = scan.map(|scanned| below.load_event(scanned?));
                batch(events, &filter, last, head).map(Some)
            });
        }

        let frozen = below.into_iter().flat_map(|below| &below.frozen).find_map(|layer| {
            let (last, _) = layer.events.ring.last()?;
            (after < *last).then_some((&layer.events, *last))
        });
        let (events, last) = frozen.unwrap_or((&self.events, head));
        let Ok::<_, !>(batch) = events.read(after, &filter, last, head);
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
        if events.len() == count {
            return Reading::Now(events);
        }

        let Some(below) = self.below.clone() else { return Reading::Now(events) };
        let actor = actor.clone();
        Reading::later(move || {
            events.extend(below.latest_events(&actor, count - events.len())?);
            Ok(events)
        })
    }
}
