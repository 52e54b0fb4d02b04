//! The idempotency keys that are in memory.
//!
//! Nearly every key is stored once and never read again. So an entry is one allocation, with its record ready for a
//! checkpoint, and storing it touches only one place that the CPU is unlikely to have cached.

use super::{
    Stored,
    prefix_sort::{self, Keyed},
};
use crate::{
    CowMap,
    actors::state::{keys, sorted::SortedMap},
    encoding::results::PREFETCH_RESULTS,
    free_aside,
};
use bytes::BufMut;
use foldhash::quality::RandomState;
use hashbrown::HashTable;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smallvec::SmallVec;
use smol_str::SmolStr;
use std::{hash::BuildHasher, hint::black_box, iter, mem, sync::Arc};
use vsr_disk::{ChangeList, give_way};

/// The index has this many parts, which clones share. A write copies one at most.
const SHARDS: usize = 1024;

/// The memory of an entry apart from its key and its reply is this much less than what counts towards the limit.
const UNUSED_OVERHEAD: u64 = 64;

/// A clone shares almost all of its memory.
#[derive(Clone, Debug, Default)]
pub(in crate::actors) struct IdempotencyKeys {
    entries: SortedMap<Place, Entry>,
    /// The place of each key, by its hash. It is empty until there is a key.
    index: Vec<Option<Arc<HashTable<Place>>>>,
    /// Its seed is random, because callers choose the keys. No order that leaves this table depends on it.
    hasher: RandomState,
    /// What counts towards the limit.
    pub(in crate::actors) bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    /// The timestamp of the key's operation, which is unique.
    time: u64,
    hash: u64,
}

/// The size that counts towards the limit, the length of the record's key, that key, and the record.
#[derive(Clone, Debug)]
struct Entry(Arc<[u8]>);

impl Entry {
    fn new(key: &str, stored: Stored<&[u8]>) -> Self {
        let key_length = 1 + key.len();
        let length = size_of::<u64>() + size_of::<u32>() + key_length + stored.record_length();
        let mut bytes = Arc::from_iter(iter::repeat_n(0, length));

        let mut rest: &mut [u8] = Arc::get_mut(&mut bytes).expect("it has no clone yet");
        rest.put_u64_le(stored.size);
        rest.put_u32_le(key_length as u32);
        rest.put_u8(keys::IDEMPOTENCY_KEYS);
        rest.put_slice(key.as_bytes());
        stored.write_record(&mut rest);
        Self(bytes)
    }

    /// Returns the size, the record's key and the record.
    fn parts(&self) -> (u64, &[u8], &[u8]) {
        let (size, rest) = self.0.split_first_chunk().expect("an entry has its size");
        let (length, rest) = rest.split_first_chunk().expect("an entry has the length of its key");
        let (key, record) = rest.split_at(u32::from_le_bytes(*length) as usize);
        (u64::from_le_bytes(*size), key, record)
    }

    fn read(&self) -> (&str, Stored<&[u8]>) {
        let (size, key, record) = self.parts();
        let (key, stored) = Stored::from_record(key, record).expect("an entry has a valid record");
        (key, Stored { size, ..stored })
    }
}

impl IdempotencyKeys {
    pub(in crate::actors) fn len(&self) -> u64 {
        self.entries.len()
    }

    pub(in crate::actors) fn memory(&self) -> u64 {
        self.bytes.saturating_sub(UNUSED_OVERHEAD * self.len())
    }

    pub(in crate::actors) fn get(&self, key: &str) -> Option<Stored<&[u8]>> {
        self.find(self.hasher.hash_one(key), key).map(|(_, stored)| stored)
    }

    fn find(&self, hash: u64, key: &str) -> Option<(Place, Stored<&[u8]>)> {
        let places = self.shard(hash)?.iter_hash(hash);
        places.filter(|place| place.hash == hash).find_map(|place| {
            let (own, stored) = self.entries.get(place)?.read();
            (own == key).then_some((*place, stored))
        })
    }

    /// Loads the places of these keys into the CPU's cache, with overlapping misses.
    pub(in crate::actors) fn prefetch(&self, keys: &[&str]) {
        let hashes: SmallVec<[_; PREFETCH_RESULTS]> =
            keys.iter().map(|key| self.hasher.hash_one(key)).collect();
        for hash in hashes {
            if let Some(shard) = self.shard(hash) {
                black_box(shard.iter_hash(hash));
            }
        }
    }

    /// Iterates over the keys, the oldest first.
    pub(in crate::actors) fn iter(&self) -> impl Iterator<Item = (&str, Stored<&[u8]>)> {
        self.entries.iter().map(|(_, entry)| entry.read())
    }

    /// Replaces an earlier entry of the key.
    pub(in crate::actors) fn insert(&mut self, key: &str, stored: Stored<&[u8]>) {
        let hash = self.hasher.hash_one(key);
        if let Some((replaced, _)) = self.find(hash, key) {
            self.remove(replaced);
        }

        let place = Place { time: stored.time, hash };
        // A damaged snapshot can have any size.
        self.bytes = self.bytes.saturating_add(stored.size);
        self.entries.insert(place, Entry::new(key, stored));
        self.shard_mut(hash).insert_unique(hash, place, |place| place.hash);
    }

    fn remove(&mut self, place: Place) {
        if let Some(entry) = self.entries.remove(&place) {
            let (size, ..) = entry.parts();
            self.bytes = self.bytes.saturating_sub(size);
        }

        let shard = self.shard_mut(place.hash);
        if let Ok(found) = shard.find_entry(place.hash, |own| *own == place) {
            found.remove();
        }
        if shard.capacity() > 4 * (shard.len() + 1) {
            shard.shrink_to_fit(|place| place.hash);
        }
    }

    fn shard(&self, hash: u64) -> Option<&HashTable<Place>> {
        self.index.get(shard_of(hash))?.as_deref()
    }

    fn shard_mut(&mut self, hash: u64) -> &mut HashTable<Place> {
        if self.index.is_empty() {
            self.index = vec![None; SHARDS];
        }
        Arc::make_mut(self.index[shard_of(hash)].get_or_insert_default())
    }

    pub(in crate::actors) fn has_expired(&self, now: u64, retention: u64) -> bool {
        self.oldest().is_some_and(|time| time.saturating_add(retention) <= now)
    }

    /// Forgets up to `count` keys that are older than `retention`.
    pub(in crate::actors) fn expire(&mut self, now: u64, retention: u64, count: u64) {
        for _ in 0..count {
            match self.entries.first() {
                Some(&(place, _)) if self.has_expired(now, retention) => self.remove(place),
                _ => return,
            }
        }
    }

    /// Returns the time of the oldest key.
    pub(in crate::actors) fn oldest(&self) -> Option<u64> {
        self.entries.first().map(|(place, _)| place.time)
    }

    /// Appends the records, in the order of their keys.
    pub(in crate::actors) fn add_changes(&self, changes: &mut ChangeList) {
        let mut records = Vec::with_capacity(self.len() as usize);
        let mut bytes = 0;
        for (_, entry) in self.entries.iter() {
            give_way();
            let (_, key, record) = entry.parts();
            bytes += key.len() + record.len();
            records.push(Keyed::new(key, record));
        }
        prefix_sort::sort(&mut records);

        changes.reserve(records.len(), bytes);
        for Keyed { key, value: record, .. } in records {
            changes.push_copy(key, record, false);
        }
    }
}

/// A `HashTable` uses the lowest and the highest bits of a hash itself.
fn shard_of(hash: u64) -> usize {
    (hash >> 32) as usize % SHARDS
}

/// Frees a large table in the background, so that dropping it does not stall the replica.
impl Drop for IdempotencyKeys {
    fn drop(&mut self) {
        free_aside(mem::take(&mut self.entries).into_chunks());
    }
}

/// The table as a snapshot has it: a [`CowMap`] of the keys, and a [`SortedMap`] of their times.
#[derive(Serialize, Deserialize)]
#[serde(rename = "IdempotencyKeys")]
struct Snapshot<ByKey, ByTime> {
    by_key: ByKey,
    by_time: ByTime,
    bytes: u64,
}

struct ByKey<'a>(&'a IdempotencyKeys);

impl Serialize for ByKey<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let order = CowMap::<SmolStr, ()>::new();
        let mut entries = Vec::from_iter(self.0.entries.iter().map(|(_, entry)| entry));
        entries.sort_by_cached_key(|entry| {
            let (key, _) = entry.read();
            (order.shard_of(key), key)
        });

        let entries = entries.into_iter().map(Entry::read);
        serializer.collect_map(entries.map(|(key, stored)| (key, stored.owned())))
    }
}

impl Serialize for IdempotencyKeys {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let by_time = Vec::from_iter(self.iter().map(|(key, stored)| (stored.time, key)));
        Snapshot { by_key: ByKey(self), by_time, bytes: self.bytes }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for IdempotencyKeys {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        type Read = Snapshot<CowMap<SmolStr, Stored>, SortedMap<u64, SmolStr>>;

        let Snapshot { mut by_key, mut by_time, .. } = Read::deserialize(deserializer)?;
        let mut table = Self::default();
        while let Some((time, key)) = by_time.pop_first() {
            if let Some(stored) = by_key.remove(key.as_str()) {
                table.insert(&key, Stored { time, ..stored.borrowed() });
            }
        }
        Ok(table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{actors::model::value::append, util::mix};
    use std::collections::BTreeMap;

    type Model = BTreeMap<SmolStr, Stored>;

    fn encoded(value: &impl Serialize) -> Vec<u8> {
        let mut bytes = Vec::new();
        append(value, &mut bytes);
        bytes
    }

    /// Returns the encoding that all releases have written.
    fn snapshot_of(model: &Model) -> Vec<u8> {
        let mut by_time = SortedMap::default();
        for (key, stored) in model {
            by_time.insert(stored.time, key.clone());
        }

        let bytes: u64 = model.values().map(|stored| stored.size).sum();
        encoded(&(CowMap::from_iter(model.clone()), by_time, bytes))
    }

    fn assert_same(table: &IdempotencyKeys, model: &Model) {
        assert_eq!(table.len(), model.len() as u64);
        assert!(model.iter().all(|(key, stored)| table.get(key) == Some(stored.borrowed())));
        assert_eq!(encoded(table), snapshot_of(model));

        let mut changes = ChangeList::default();
        table.add_changes(&mut changes);
        let records = changes.into_changes().map(|(key, record)| {
            let record = record.unwrap();
            let (key, stored) = Stored::from_record(&key, &record).unwrap();
            (SmolStr::new(key), stored.owned())
        });
        assert!(records.eq(model.clone()));
    }

    #[test]
    fn a_table_behaves_like_a_map_whose_oldest_entries_expire_and_leaves_its_clones_unchanged() {
        const RETENTION: u64 = 1200;

        let mut table = IdempotencyKeys::default();
        let mut model = Model::new();
        let mut clones = Vec::new();

        for step in 1000..4000 {
            let key = SmolStr::from(format!("7,3,accountada{}", mix(step) % 800));
            let reply =
                vec![step as u8; [0, 3, 300, 5000][(mix(!step) % 31).saturating_sub(27) as usize]];
            // A late reply has the time of an earlier call.
            let time = if step % 7 == 0 { 2 * step - 101 } else { 2 * step };
            let stored = Stored::new(&key, step, &reply, reply.len() as u64, time);
            table.insert(&key, stored);
            model.insert(key, stored.owned());

            if step % 50 == 0 {
                table.expire(2 * step, RETENTION, u64::MAX);
                for (key, _) in
                    model.extract_if(.., |_, stored| stored.time + RETENTION <= 2 * step)
                {
                    assert_eq!(table.get(&key), None);
                }
            }
            if step % 500 == 0 {
                clones.push((table.clone(), model.clone()));
            }
        }

        for (table, model) in clones {
            assert_same(&table, &model);
            let config = bincode::config::standard();
            let (read, _) =
                bincode::serde::decode_from_slice(&snapshot_of(&model), config).unwrap();
            assert_same(&read, &model);
        }
    }

    #[test]
    fn sizes_from_a_damaged_snapshot_do_not_overflow() {
        let mut table = IdempotencyKeys::default();
        for (time, key) in [(1, "a"), (2, "b")] {
            table.insert(key, Stored { hash: 0, reply: &[], size: u64::MAX, time });
        }
        assert_eq!(table.bytes, u64::MAX);

        table.expire(3, 0, 2);
        assert_eq!((table.len(), table.bytes), (0, 0));
    }
}
