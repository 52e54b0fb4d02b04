//! Turns a state into a checkpoint or a stream of records, and back. The head of both is a
//! [snapshot](super::snapshot) with empty tables.

use super::{
    State,
    events::Event,
    idempotency::Stored,
    keys::{self, EVENT_CLASS, KEY_CLASS},
    layers::{Layer, LowerLayers, undecodable_record},
    record::ActorRecord,
    store::Store,
};
use crate::{
    Frozen,
    actors::model::{ActorId, Encoded, limits::nanoseconds},
    encoding::on_disk::{Failed, Plan},
};
use std::{io, sync::Arc};
use vsr_disk::{
    Bytes, Change, ChangeList, Changes, Checkpoint, ReadError, Records, RecordsConfig, Retention,
    Stream, Sum, merge,
};

impl State {
    /// Returns a copy without the tables.
    fn head_only(&self) -> Self {
        Self {
            store: Arc::new(Store::above(self.store.totals_from_above())),
            events: self.events.above(),
            head: self.head.clone(),
            parts: self.parts.clone(),
            idempotency_keys: Arc::default(),
            below: None,
            usual_type: self.usual_type.clone(),
            ..*self
        }
    }

    fn encode(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.write(&mut bytes)?;
        Ok(bytes)
    }

    /// Returns the time as of which records expire.
    pub(in crate::actors) fn now(&self) -> u64 {
        self.head.time.max(self.head.last_tick)
    }

    /// Returns the budgets for idempotency keys and for events.
    pub(in crate::actors) fn budgets(&self) -> [u64; 2] {
        let memory = &self.head.limits;
        let disk = &self.head.disk_limits;
        if self.is_on_disk && self.has_results() {
            [disk.idempotency_disk_bytes_max, disk.event_disk_bytes_max]
        } else {
            [memory.idempotency_bytes_max, memory.event_bytes_max]
        }
    }

    /// Returns how long idempotency keys and events are kept, in the order of their classes.
    fn retention(&self) -> [Retention; 2] {
        let [keys, events] = self.budgets();
        [
            Retention {
                time: self.head.key_retention(self.now()),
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
        let retention = self.head.key_retention(self.now());
        let (count, bytes) = match &self.below {
            Some(below) => below.key_usage(self.now(), retention),
            None => (0, 0),
        };
        (count + self.idempotency_keys.len(), bytes + self.idempotency_keys.bytes)
    }

    /// Like [`key_usage`](Self::key_usage), for the events from which a watcher can resume.
    pub(in crate::actors) fn event_usage(&self) -> (u64, u64) {
        let below = self.below.as_deref();
        let dropped = Some(self.events.last_dropped);
        let mut count = 0;
        let mut bytes = 0;

        // Reads follow a checkpoint that has dropped events before its layers are released.
        let (published, totals) = below.map(LowerLayers::published).unwrap_or_default();
        let stored = &totals.classes[EVENT_CLASS];
        if stored.last().and_then(keys::position_in) > dropped {
            let records = stored.newer_than(None);
            // Each stored event has a second record in the index.
            count += records.count / 2;
            bytes += records.bytes;
        }

        let frozen = below.into_iter().flat_map(|below| below.layers_after(published));
        for events in frozen.map(|layer| &layer.events).chain([&self.events]) {
            if events.ring.last().map(|(position, _)| *position) > dropped {
                count += events.ring.len();
                bytes += events.bytes;
            }
        }
        (count, bytes)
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
        // The plan reads frozen layers while new writes go to empty tables.
        let below = self.freeze(create);
        let now = self.now();
        let mut retention = self.retention();
        let head = self.head_only();

        Box::new(move || {
            let published = below.records.published();
            let mut changes = below.changes_after(published, now)?;

            // A ring that has dropped an event has made all older ones useless.
            let dropped = head.events.last_dropped;
            changes.retain_keys(|key| !keys::is_event_through(key, dropped));
            let last_stored = below
                .records
                .totals()
                .and_then(|(_, totals)| keys::position_in(totals.classes[EVENT_CLASS].last()?));
            retention[EVENT_CLASS].starts_over = last_stored.is_some_and(|last| last <= dropped);

            let encoded_head = head.encode()?.into();
            below.records.prepare(below.number, encoded_head, changes, now, retention)
        })
    }

    /// Captures the whole state: as a snapshot if it has no lower layers, and otherwise as a stream.
    pub(in crate::actors) fn capture(&self) -> Frozen {
        let Some(below) = self.below.clone() else {
            let state = self.clone();
            return Frozen::new(move |to| state.write(to));
        };

        let scan = below.records.scan_all(below.number);
        let head = self.head_only();
        let now = self.now();
        let newest = Layer {
            number: u64::MAX,
            store: self.store.clone(),
            keys: self.idempotency_keys.clone(),
            events: self.events.clone(),
        };

        Frozen::new(move |to| {
            let (number, totals, stored) = scan.map_err(io::Error::other)?;
            let mut records: Changes<'_, _> =
                Box::new(stored.map(|record| record.map_err(io::Error::other)));
            for layer in below.layers_after(number).chain([&newest]) {
                records = below.overlaid(layer, now, records);
            }

            let dropped = head.events.last_dropped;
            let kept = records.filter(|record| {
                !record.as_ref().is_ok_and(|(key, _)| keys::is_event_through(key, dropped))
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
            if is_valid { Ok(()) } else { Err(Failed::from(undecodable_record(key))) }
        })?;
        Self::on_records(&head, records)
    }

    /// Checks that each record of a stream can be decoded, and returns the actors among them.
    pub(in crate::actors) fn actors_in(
        stream: Stream<'_>,
    ) -> impl Iterator<Item = Result<(ActorId, Encoded), Failed>> {
        let decoded = stream.map(|record| {
            let (key, value) = record?;
            let is_valid = match key[0] {
                keys::ACTORS => ActorRecord::parse(&value).is_ok(),
                keys::IDEMPOTENCY_KEYS => Stored::from_record(&key, &value).is_some(),
                keys::EVENTS => keys::position_in(&key).and(Event::from_record(&value)).is_some(),
                keys::TIMERS | keys::INDEXES | keys::EVENTS_BY_ACTOR => true,
                _ => false,
            };
            if !is_valid {
                return Err(undecodable_record(&key).into());
            }
            if key[0] != keys::ACTORS {
                return Ok(None);
            }

            let actor = keys::actor_in(&key).ok_or_else(|| undecodable_record(&key))?;
            Ok(Some((actor, Encoded(value))))
        });
        decoded.filter_map(Result::transpose)
    }

    /// Reads a stream into the tables. The index of the timers is still missing.
    pub(in crate::actors) fn read_stream(stream: Stream<'_>) -> Result<Self, Failed> {
        let mut state = Self::read(&mut &stream.head[..])?;
        let expired =
            stream.outline.classes[EVENT_CLASS].last_expired().and_then(keys::position_in);
        state.events.last_dropped = state.events.last_dropped.max(expired.unwrap_or_default());

        for record in stream {
            let (key, value) = record?;
            state.add_record(&key, value).ok_or_else(|| undecodable_record(&key))?;
        }
        Ok(state)
    }

    /// Adds a record to its table. Returns `None` if it cannot be decoded.
    fn add_record(&mut self, key: &[u8], value: Bytes) -> Option<()> {
        match key[0] {
            keys::ACTORS => {
                let actor = keys::actor_in(key)?;
                Arc::make_mut(&mut self.store).insert(&actor, Encoded(value), true);
            }
            keys::IDEMPOTENCY_KEYS => {
                let (scoped_key, stored) = Stored::from_record(key, &value)?;
                Arc::make_mut(&mut self.idempotency_keys).insert(scoped_key, stored);
            }
            keys::EVENTS => {
                let position = keys::position_in(key)?;
                let event = Event::from_record(&value)?;
                self.events.push(position, event, self.head.limits.event_bytes_max);
            }
            // The indexes are rebuilt from the actors and the events.
            keys::TIMERS | keys::INDEXES | keys::EVENTS_BY_ACTOR => {}
            _ => return None,
        }
        Some(())
    }
}

impl LowerLayers {
    pub(in crate::actors) fn key_usage(&self, now: u64, retention: u64) -> (u64, u64) {
        let Sum { mut count, mut bytes, .. } =
            self.totals.classes[KEY_CLASS].newer_than(now.checked_sub(retention));
        for layer in &self.frozen {
            count += layer.keys.len();
            bytes += layer.keys.bytes;
        }
        (count, bytes)
    }

    /// Iterates over the layers that a checkpoint lacks, the oldest first.
    fn layers_after(&self, checkpoint: u64) -> impl Iterator<Item = &Layer> {
        self.frozen.iter().map(Arc::as_ref).filter(move |layer| layer.number > checkpoint)
    }

    /// Returns the last change of each key since a checkpoint, sorted by key.
    fn changes_after(&self, checkpoint: u64, now: u64) -> Result<ChangeList, ReadError> {
        let mut changes = ChangeList::default();
        for layer in self.layers_after(checkpoint) {
            self.add_changes(layer, now, &mut changes)?;
        }

        changes.sort();
        Ok(changes)
    }

    /// Lays a layer over the records of a scan. Its patches apply to those, because the stored ones may be newer.
    fn overlaid<'a>(
        &'a self,
        layer: &'a Layer,
        now: u64,
        records: Changes<'a, io::Error>,
    ) -> Changes<'a, io::Error> {
        let patch = move |record: io::Result<Change>| {
            let (key, value) = record?;
            if key[0] == keys::ACTORS
                && !layer.store.patched.is_empty()
                && let Some(actor) = keys::actor_in(&key)
                && let Some(patched) = layer.store.patches_of(&actor)
            {
                let record = patched
                    .resolve(value.map(Encoded))
                    .ok_or_else(|| io::Error::other(self.undecodable(&key)))?;
                return Ok((key, Some(record.0)));
            }
            Ok((key, value))
        };

        let mut changes = ChangeList::default();
        layer.add_changes(now, &mut changes);
        changes.sort();
        merge(changes.into_changes(), Box::new(records.map(patch)))
    }
}
