//! Turns a state into a checkpoint or a stream of records, and back. The head of both is a
//! [snapshot](super::snapshot) with empty tables.

use super::{
    State,
    events::Event,
    idempotency::Stored,
    keys::{self, EVENT_CLASS, KEY_CLASS},
    layers::{Layer, LowerLayers},
    record::ActorRecord,
    store::Store,
};
use crate::{
    Frozen,
    actors::model::{ActorId, Encoded, limits::nanoseconds},
    encoding::on_disk::{Failed, Plan},
};
use std::{io, iter, sync::Arc};
use vsr_disk::{
    Changes, Checkpoint, ReadError, Records, RecordsConfig, Retention, Stream, Sum, merge,
};

impl State {
    /// Returns a copy without the tables.
    fn head_only(&self) -> Self {
        let (store, events) =
            (Arc::new(Store::above(self.store.totals_from_above())), self.events.above());
        let (head, parts) = (self.head.clone(), self.parts.clone());
        Self {
            head,
            parts,
            store,
            events,
            idempotency_keys: Arc::default(),
            below: None,
            usual_type: self.usual_type.clone(),
            ..*self
        }
    }

    fn encode(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.write(&mut bytes).map(|()| bytes)
    }

    /// Returns the time as of which records expire.
    pub(super) fn now(&self) -> u64 {
        self.head.time.max(self.head.last_tick)
    }

    /// Returns the budgets for idempotency keys and for events.
    pub(in crate::actors) fn budgets(&self) -> [u64; 2] {
        let (memory, disk) = (&self.head.limits, &self.head.disk_limits);
        if self.is_on_disk && self.has_results {
            [disk.idempotency_disk_bytes_max, disk.event_disk_bytes_max]
        } else {
            [memory.idempotency_bytes_max, memory.event_bytes_max]
        }
    }

    fn keep(&self) -> [Retention; 2] {
        let [keys, events] = self.budgets();
        [
            Retention {
                time: nanoseconds(self.head.limits.idempotency_retention),
                bytes: keys,
                evicts: false,
                starts_over: false,
            },
            Retention {
                time: nanoseconds(self.head.disk_limits.event_retention),
                bytes: events,
                evicts: true,
                starts_over: false,
            },
        ]
    }

    /// Returns the number and the size of the idempotency keys in all layers.
    pub(in crate::actors) fn key_usage(&self) -> (u64, u64) {
        let own = (self.idempotency_keys.by_time.len(), self.idempotency_keys.bytes);
        let retention = nanoseconds(self.head.limits.idempotency_retention);
        let below =
            self.below.as_ref().map_or((0, 0), |below| below.key_usage(self.now(), retention));
        (own.0 + below.0, own.1 + below.1)
    }

    /// Like [`key_usage`](Self::key_usage), for the events from which a watcher can resume.
    pub(in crate::actors) fn event_usage(&self) -> (u64, u64) {
        let (below, dropped) = (self.below.as_deref(), Some(self.events.last_dropped));
        // Reads follow a checkpoint that has dropped events before its layers are released.
        let (number, totals) = below.map(LowerLayers::published).unwrap_or_default();
        let stored = Some(&totals.classes[EVENT_CLASS])
            .filter(|it| it.last().and_then(keys::position_in) > dropped);
        let Sum { count, bytes, .. } =
            stored.map(|class| class.newer_than(None)).unwrap_or_default();
        let frozen =
            below.into_iter().flat_map(|below| &below.frozen).filter(|layer| layer.number > number);
        let layers = frozen.map(|layer| &layer.events).chain([&self.events]);
        let layers =
            layers.filter(|events| events.ring.last().map(|(position, _)| *position) > dropped);
        // Each stored event has a second record in the index.
        layers.fold((count / 2, bytes), |(count, bytes), it| {
            (count + it.ring.len(), bytes + it.bytes)
        })
    }

    /// Returns the size of the stored records.
    pub(in crate::actors) fn stored_bytes(&self) -> u64 {
        self.below.as_ref().map_or(0, |below| below.totals.total().bytes)
    }

    /// Returns the time of the first stored idempotency keys that the last tick has not seen expire.
    pub(super) fn next_stored_keys(&self, retention: u64) -> Option<u64> {
        self.below.as_ref()?.totals.classes[KEY_CLASS]
            .first_end_after(self.head.last_tick.checked_sub(retention))
    }

    /// Freezes the tables. The plan, which may block, makes a checkpoint of all layers that the records lack.
    pub(in crate::actors) fn checkpoint(&mut self, create: &dyn Fn() -> Arc<Records>) -> Plan {
        let (below, expiry) = (self.freeze(create), (self.now(), self.keep()));
        let head = self.head_only();
        Box::new(move || {
            let (published, mut changes) = (below.records.published(), Vec::new());
            let layers = || below.frozen.iter().filter(|layer| layer.number > published);
            for layer in layers() {
                let (newer, older) =
                    (below.changes(layer, expiry.0)?, std::mem::take(&mut changes));
                changes = if older.is_empty() {
                    newer
                } else {
                    merge(newer.into_iter(), Box::new(older.into_iter().map(Ok::<_, ReadError>)))
                        .flatten()
                        .collect()
                };
            }
            let dropped = head.events.last_dropped;
            changes.retain(|(key, _)| !keys::is_event_through(key, dropped));
            let is_new = |key: &[u8]| match key[0] {
                keys::ACTORS => {
                    keys::actor_in(key)
                        .and_then(|it| layers().find_map(|layer| layer.store.has_created(&it)))
                        == Some(true)
                }
                keys::INDEXES => {
                    layers().find_map(|layer| layer.store.entries.get(&key.into())) == Some(&true)
                }
                table => matches!(table, keys::EVENTS | keys::EVENTS_BY_ACTOR),
            };
            // A ring that has dropped an event has made all older ones useless.
            let (now, mut keep) = expiry;
            let stored = below
                .records
                .totals()
                .and_then(|(_, it)| keys::position_in(it.classes[EVENT_CLASS].last()?));
            keep[EVENT_CLASS].starts_over = stored.is_some_and(|last| last <= dropped);
            below.records.prepare(below.number, head.encode()?.into(), changes, &is_new, now, keep)
        })
    }

    /// Captures the whole state: as a snapshot if it has no lower layers, and otherwise as a stream.
    pub(in crate::actors) fn capture(&self) -> Frozen {
        let Some(below) = self.below.clone() else {
            let state = self.clone();
            return Frozen::new(move |to| state.write(to));
        };
        let (scan, head, now) =
            (below.records.scan_all(below.number), self.head_only(), self.now());
        let (store, keys, events) =
            (self.store.clone(), self.idempotency_keys.clone(), self.events.clone());
        let newest = Layer { number: u64::MAX, store, keys, events };
        Frozen::new(move |to| {
            let (number, totals, stored) = scan.map_err(io::Error::other)?;
            let mut records: Changes<'_, _> =
                Box::new(stored.map(|record| record.map_err(io::Error::other)));
            for layer in below
                .frozen
                .iter()
                .map(|it| &**it)
                .chain(iter::once(&newest))
                .filter(|it| it.number > number)
            {
                records = below.overlaid(layer, now, records);
            }
            let dropped = head.events.last_dropped;
            let kept = records.filter(|it| {
                !it.as_ref().is_ok_and(|(key, _)| keys::is_event_through(key, dropped))
            });
            Stream::write(&totals, &head.encode()?, Box::new(kept), to)
        })
    }

    /// Continues from a checkpoint that was opened.
    pub(in crate::actors) fn of_checkpoint(checkpoint: &Checkpoint) -> Result<Self, Failed> {
        Self::on_records(checkpoint.head(), checkpoint.records().clone())
    }

    fn on_records(mut head: &[u8], records: Arc<Records>) -> Result<Self, Failed> {
        let mut state = Self::read(&mut head)?;
        state.store = Arc::new(Store::above(state.store.totals.clone()));
        Ok(Self { below: Some(Arc::new(LowerLayers::of(records))), ..state })
    }

    /// Loads a stream into a new engine.
    pub(in crate::actors) fn load(
        mut stream: Stream<'_>,
        records_config: &RecordsConfig,
        name: u64,
    ) -> Result<Self, Failed> {
        let head = std::mem::take(&mut stream.head);
        let records = stream.load(records_config, name, |key, value| {
            let is_valid = key[0] != keys::ACTORS
                || keys::actor_in(key).is_some() && ActorRecord::parse(value).is_ok();
            if is_valid {
                Ok(())
            } else {
                Err(Failed::from(format!("the record {} cannot be decoded", key.escape_ascii())))
            }
        })?;
        Self::on_records(&head, records)
    }

    /// Checks that each record of a stream can be decoded, and returns the actors among them.
    pub(in crate::actors) fn actors_in(
        stream: Stream<'_>,
    ) -> impl Iterator<Item = Result<(ActorId, Encoded), Failed>> {
        let decode = |key: &[u8], value: vsr_disk::Bytes| match key[0] {
            keys::ACTORS if ActorRecord::parse(&value).is_ok() => {
                Some(Some((keys::actor_in(key)?, Encoded(value))))
            }
            keys::IDEMPOTENCY_KEYS => Stored::from_record(key, &value).map(|_| None),
            keys::EVENTS => keys::position_in(key).and(Event::from_record(&value)).map(|_| None),
            keys::TIMERS | keys::INDEXES | keys::EVENTS_BY_ACTOR => Some(None),
            _ => None,
        };
        let decoded = stream.map(move |record| {
            let (key, value) = record?;
            decode(&key, value).ok_or_else(|| {
                format!("the record {} cannot be decoded", key.escape_ascii()).into()
            })
        });
        decoded.filter_map(Result::transpose)
    }

    /// Reads a stream into the tables. The index of the timers is still missing.
    pub(in crate::actors) fn read_stream(stream: Stream<'_>) -> Result<Self, Failed> {
        let mut state = Self::read(&mut &stream.head[..])?;
        let expired =
            stream.outline.classes[EVENT_CLASS].last_expired().and_then(keys::position_in);
        state.events.last_dropped = state.events.last_dropped.max(expired.unwrap_or_default());
        let (store, all_keys) =
            (Arc::make_mut(&mut state.store), Arc::make_mut(&mut state.idempotency_keys));
        for record in stream {
            let (key, value) = record?;
            let mut add = || {
                match key[0] {
                    keys::ACTORS => {
                        store.insert(&keys::actor_in(&key)?, Encoded(value.clone()), true)
                    }
                    keys::IDEMPOTENCY_KEYS => {
                        all_keys.insert(keys::text(&key[1..])?, Stored::from_record(&key, &value)?)
                    }
                    keys::EVENTS => state.events.push(
                        keys::position_in(&key)?,
                        Event::from_record(&value)?,
                        state.head.limits.event_bytes_max,
                    ),
                    keys::TIMERS | keys::INDEXES | keys::EVENTS_BY_ACTOR => {}
                    _ => return None,
                }
                Some(())
            };
            add().ok_or_else(|| format!("the record {} cannot be decoded", key.escape_ascii()))?;
        }
        Ok(state)
    }
}

impl LowerLayers {
    pub(in crate::actors) fn key_usage(&self, now: u64, retention: u64) -> (u64, u64) {
        let Sum { count, bytes, .. } =
            self.totals.classes[KEY_CLASS].newer_than(now.checked_sub(retention));
        self.frozen.iter().fold((count, bytes), |(count, bytes), it| {
            (count + it.keys.by_time.len(), bytes + it.keys.bytes)
        })
    }

    /// Lays a layer over the records of a scan. Its patches apply to those, because the stored ones may be newer.
    fn overlaid<'a>(
        &'a self,
        layer: &'a Layer,
        now: u64,
        records: Changes<'a, io::Error>,
    ) -> Changes<'a, io::Error> {
        let patch = move |record: io::Result<vsr_disk::Change>| {
            let (key, value) = record?;
            let actor = (key[0] == keys::ACTORS && !layer.store.patched.is_empty())
                .then(|| keys::actor_in(&key))
                .flatten();
            let Some(patched) =
                actor.and_then(|it| layer.store.patched.get(&it.type_name)?.get(it.key()))
            else {
                return Ok((key, value));
            };
            let record = patched
                .resolve(value.map(Encoded))
                .ok_or_else(|| io::Error::other(self.undecodable(&key)))?;
            Ok((key, Some(record.0)))
        };
        merge(layer.changes(Vec::new(), now).into_iter(), Box::new(records.map(patch)))
    }
}
