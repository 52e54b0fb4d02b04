//! A sharded copy-on-write map. A write to a shard that a clone shares copies only that shard. So a snapshot
//! of millions of keys does not stall the replica, either when it is taken or at the next write.

use super::key::{INLINE_BYTES_MAX, Key};
use bytes::Bytes;
use smallvec::SmallVec;
use std::{collections::BTreeMap, fmt, hint::black_box, mem, sync::Arc};
use vsr_actor::{free_aside, vsr_core::checksum};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128_with_seed};

/// With two million keys, a shard has about 120 and is copied in a few microseconds. The shard pointers take
/// 128 KiB.
pub(super) const SHARDS: usize = 1 << 14;

/// A larger shard becomes a tree. Clients can choose keys that fall into one shard, and each insertion into
/// an array would move them all.
const ARRAY_ENTRIES_MAX: usize = 1024;

/// This many keys are prefetched together, about as many memory reads as a CPU can have in flight.
pub(super) const PREFETCH_MAX: usize = 32;

/// A map with at most this many entries is freed in place, because a thread would cost more.
const FREED_AT_ONCE: usize = 256;

/// Copies bytes. An operation's bytes are a slice of a whole log entry, which a stored value must not keep in
/// memory.
pub(super) fn own(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

/// The value and metadata of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) value: Bytes,
    /// The expiry, in milliseconds since 1970 in log time.
    pub(super) expires: Option<u64>,
    /// The op that changed it last.
    pub(super) changed: u64,
    /// The digest of the key and the fields above. It is stored so that replacing a value need not read the
    /// old one.
    digest: u128,
}

impl Entry {
    pub(super) fn new(key: &[u8], value: Bytes, expires: Option<u64>, changed: u64) -> Self {
        let mut entry = Self { value, expires, changed, digest: 0 };
        entry.seal(key);
        entry
    }

    /// Replaces the value. The memory is reused if the length is the same and it is not shared.
    pub(super) fn replace(&mut self, key: &[u8], value: &[u8], expires: Option<u64>, changed: u64) {
        (self.expires, self.changed) = (expires, changed);
        // Hash the source bytes, because the destination may not be in the cache yet.
        self.digest = self.digest_of(key, value);
        self.value = match mem::take(&mut self.value).try_into_mut() {
            Ok(mut old) if old.len() == value.len() => {
                old.copy_from_slice(value);
                old.freeze()
            }
            _ => own(value),
        };
    }

    /// Recomputes the digest. Must be called after each change.
    pub(super) fn seal(&mut self, key: &[u8]) {
        self.digest = self.digest_under(key);
    }

    /// Returns the digest from the last `seal`.
    pub(super) fn digest(&self) -> u128 {
        self.digest
    }

    /// Computes the digest, which covers every byte and the boundary between key and value.
    pub(super) fn digest_under(&self, key: &[u8]) -> u128 {
        self.digest_of(key, &self.value)
    }

    fn digest_of(&self, key: &[u8], value: &[u8]) -> u128 {
        let mut times = [0; 17];
        times[..8].copy_from_slice(&self.changed.to_le_bytes());
        times[8..16].copy_from_slice(&self.expires.unwrap_or(0).to_le_bytes());
        times[16] = self.expires.is_some().into();
        xxh3_128_with_seed(value, xxh3_64_with_seed(&times, xxh3_64(key)))
    }
}

#[derive(Debug, Default)]
pub(super) struct Shard {
    /// Sorted by key. Up to two entries, the usual case in a small store, are stored inline, because cache
    /// misses dominate a lookup.
    entries: SmallVec<[(Key, Entry); 2]>,
    /// The [tag](Hashed::tag) of each entry, in the same order. With a million keys, a binary search of the
    /// entries has six cache misses, and a scan of the tags has two.
    tags: SmallVec<[u16; 8]>,
    /// Holds all entries in place of the arrays, from when they overflow until it is empty.
    tree: BTreeMap<Key, Entry>,
    /// The latest change of any removed key. See [`Version`](super::Version).
    pub(super) gone: u64,
}

/// A key, and the values derived from its hash.
#[derive(Clone, Copy)]
struct Hashed<'a> {
    key: &'a [u8],
    shard: usize,
    /// Hash bits that are independent of those that select the shard.
    tag: u16,
}

impl<'a> Hashed<'a> {
    fn new(key: &'a [u8]) -> Self {
        let hash = checksum(key);
        Self { key, shard: hash as usize % SHARDS, tag: (hash >> 48) as u16 }
    }
}

impl Shard {
    /// Returns the index of a key, or the index at which to insert it.
    fn search(&self, key: &[u8]) -> Result<usize, usize> {
        self.entries.binary_search_by(|(own, _)| own.as_slice().cmp(key))
    }

    /// Returns the index of a key in the arrays.
    fn find(&self, Hashed { key, tag, .. }: Hashed<'_>) -> Option<usize> {
        let at = self.tags.iter().position(|own| *own == tag)?;
        if self.entries[at].0.as_slice() == key { Some(at) } else { self.search(key).ok() }
    }

    fn get(&self, key: Hashed<'_>) -> Option<&Entry> {
        self.find(key).map_or_else(|| self.tree.get(key.key), |at| Some(&self.entries[at].1))
    }

    /// Returns `false` if the key already existed.
    fn insert(&mut self, Hashed { key, tag, .. }: Hashed<'_>, entry: Entry) -> bool {
        if self.entries.len() >= ARRAY_ENTRIES_MAX {
            self.tree = mem::take(&mut self.entries).into_iter().collect();
            self.tags = SmallVec::new();
        }
        if !self.tree.is_empty() {
            return self.tree.insert(Key::from_slice(key), entry).is_none();
        }
        let found = self.search(key);
        match found {
            Ok(at) => self.entries[at].1 = entry,
            Err(at) => {
                // Doubling would leave up to half of the slots empty, and they are the largest cost of a
                // small entry.
                if self.entries.len() == self.entries.capacity() {
                    self.entries.reserve_exact(self.spare_slots());
                }
                self.entries.insert(at, (Key::from_slice(key), entry));
                self.tags.insert(at, tag);
            }
        }
        found.is_err()
    }

    /// Returns the number of slots by which the array grows.
    fn spare_slots(&self) -> usize {
        self.entries.len() / 8 + 2
    }

    /// Frees unused slots, because `maxmemory` counts a deleted key as free memory.
    fn remove_at(&mut self, at: usize) -> Entry {
        self.tags.remove(at);
        let (_, entry) = self.entries.remove(at);
        if self.entries.capacity() > self.entries.len() + 2 * self.spare_slots() {
            self.entries.shrink_to_fit();
            self.tags.shrink_to_fit();
        }
        entry
    }

    /// In the order of the keys.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &Entry)> {
        let array = self.entries.iter().map(|(key, entry)| (key, entry));
        array.chain(&self.tree).map(|(key, entry)| (key.as_slice(), entry))
    }
}

impl Clone for Shard {
    fn clone(&self) -> Self {
        // `SmallVec::clone` would round the capacity up to a power of two.
        let mut entries = SmallVec::with_capacity(self.entries.len());
        entries.extend(self.entries.iter().cloned());
        Self { entries, tags: self.tags.clone(), tree: self.tree.clone(), gone: self.gone }
    }
}

impl PartialEq for Shard {
    fn eq(&self, other: &Self) -> bool {
        self.gone == other.gone && self.iter().eq(other.iter())
    }
}

/// A map from byte strings to entries.
#[derive(Clone)]
pub(super) struct Map {
    shards: Vec<Arc<Shard>>,
    len: usize,
}

impl Default for Map {
    fn default() -> Self {
        Self::emptied(0)
    }
}

/// Returns the shard of a key. It must be the same on every replica, because it determines the order of a
/// snapshot.
pub(super) fn shard_of(key: &[u8]) -> usize {
    Hashed::new(key).shard
}

impl Map {
    /// Creates an empty map whose keys were all removed by the op `gone`.
    pub(super) fn emptied(gone: u64) -> Self {
        // All share one empty shard until something is written.
        let shard = Arc::new(Shard { gone, ..Shard::default() });
        Self { shards: vec![shard; SHARDS], len: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Entry> {
        let key = Hashed::new(key);
        self.shards[key.shard].get(key)
    }

    /// Returns `key` in a form that shares its bytes with the stored key, if there is one.
    pub(super) fn shared_key(&self, key: &[u8]) -> Key {
        if key.len() <= INLINE_BYTES_MAX {
            return Key::from_slice(key);
        }
        let hashed = Hashed::new(key);
        let shard = &self.shards[hashed.shard];
        let stored = match shard.find(hashed) {
            Some(at) => Some(&shard.entries[at].0),
            None => shard.tree.get_key_value(key).map(|(stored, _)| stored),
        };
        stored.map_or_else(|| Key::from_slice(key), Key::clone)
    }

    /// Prefetches the memory for looking up the first few of these keys. Each step is done for all keys
    /// before the next, so that their cache misses overlap.
    pub(super) fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        type Each<T> = SmallVec<[T; PREFETCH_MAX]>;
        let keys: Each<_> = keys.take(PREFETCH_MAX).map(Hashed::new).collect();
        let shards = || keys.iter().map(|key| &self.shards[key.shard]);
        for shard in shards() {
            black_box((Arc::strong_count(shard), shard.entries.spilled(), shard.tags.spilled()));
        }
        for shard in shards() {
            black_box(
                [0, shard.tags.len() / 2, shard.tags.len().wrapping_sub(1)]
                    .map(|at| shard.tags.get(at).copied()),
            );
        }
        let found = shards().zip(&keys).filter_map(|(shard, key)| {
            let at = shard.tags.iter().position(|own| *own == key.tag)?;
            Some(&shard.entries[at])
        });
        let found: Each<_> = found.collect();
        for (key, entry) in &found {
            black_box((key.len(), entry.value.len(), entry.changed, entry.digest));
        }
        for (key, Entry { value, .. }) in &found {
            black_box((key.first().copied(), value.first().copied(), value.last().copied()));
        }
    }

    pub(super) fn get_mut(&mut self, key: &[u8]) -> Option<&mut Entry> {
        match self.shard_with(key)? {
            (shard, Some(at)) => Some(&mut shard.entries[at].1),
            (shard, None) => shard.tree.get_mut(key),
        }
    }

    /// Returns the shard of a key for writing, and the key's index unless it is in the tree. No shard is
    /// copied for a missing key.
    fn shard_with(&mut self, key: &[u8]) -> Option<(&mut Shard, Option<usize>)> {
        let key = Hashed::new(key);
        let shard = &mut self.shards[key.shard];
        let at = shard.find(key);
        (at.is_some() || shard.tree.contains_key(key.key)).then(|| (Arc::make_mut(shard), at))
    }

    pub(super) fn insert(&mut self, key: &[u8], entry: Entry) {
        let key = Hashed::new(key);
        self.len += usize::from(Arc::make_mut(&mut self.shards[key.shard]).insert(key, entry));
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        let removed = match self.shard_with(key)? {
            (shard, Some(at)) => shard.remove_at(at),
            (shard, None) => shard.tree.remove(key)?,
        };
        self.len -= 1;
        Some(removed)
    }

    /// Returns the latest change of any key that was removed from the shard of `key`.
    pub(super) fn gone(&self, key: &[u8]) -> u64 {
        self.shards[shard_of(key)].gone
    }

    /// Records that a key whose last change was `changed` was removed from this shard.
    pub(super) fn note_gone(&mut self, shard: usize, changed: u64) {
        if self.shards[shard].gone < changed {
            Arc::make_mut(&mut self.shards[shard]).gone = changed;
        }
    }

    pub(super) fn shards(&self) -> impl Iterator<Item = &Shard> {
        self.shards.iter().map(Arc::as_ref)
    }

    /// Iterates over all entries, by shard and then by key.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &Entry)> {
        self.shards().flat_map(Shard::iter)
    }
}

/// Frees a large map in the background, so that dropping it does not stall the replica.
impl Drop for Map {
    fn drop(&mut self) {
        if self.len > FREED_AT_ONCE {
            free_aside(mem::take(&mut self.shards));
        }
    }
}

impl PartialEq for Map {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.shards().eq(other.shards())
    }
}

impl fmt::Debug for Map {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn b(number: usize) -> Bytes {
        number.to_string().into()
    }

    fn entry(number: usize) -> Entry {
        Entry::new(b"", b(number), None, 1)
    }

    #[test]
    fn it_is_a_map_with_a_length() {
        let mut map = Map::default();
        for number in 0..1000 {
            map.insert(&b(number), entry(number * 2));
            map.insert(&b(number), entry(number * 3));
        }
        assert_eq!((map.len(), map.get(b"7")), (1000, Some(&entry(21))));
        assert_eq!((map.remove(b"7"), map.remove(b"7")), (Some(entry(21)), None));
        assert!(map.get(b"7").is_none() && map.get_mut(b"7").is_none());
        *map.get_mut(b"8").expect("it is there") = entry(1);
        assert_eq!((map.len(), map.get(b"8"), map.iter().count()), (999, Some(&entry(1)), 999));
    }

    #[test]
    fn keys_are_told_apart_whose_tags_are_equal_in_a_shard_of_any_size() {
        let keys: Vec<_> = (0..ARRAY_ENTRIES_MAX + 10).map(b).collect();
        let hashed = |number: usize| Hashed { key: &keys[number], shard: 0, tag: (number % 7) as u16 };
        let mut shard = Shard::default();
        for number in 0..keys.len() {
            assert_eq!(shard.get(hashed(number)), None);
            assert!(shard.insert(hashed(number), entry(number)));
            for number in [number / 2, number] {
                assert_eq!(shard.get(hashed(number)), Some(&entry(number)));
            }
        }
    }

    #[test]
    fn a_crowded_shard_is_a_tree_in_the_same_order() {
        let mut map = Map::default();
        let shard = shard_of(b"7");
        for number in (0..2 * ARRAY_ENTRIES_MAX).rev().filter(|number| *number != 7) {
            Arc::make_mut(&mut map.shards[shard]).insert(Hashed::new(&b(number)), entry(number));
        }
        map.insert(b"7", entry(7));
        assert!(map.shards[shard].entries.is_empty(), "an insertion would move every entry");
        assert!(map.iter().map(|(key, _)| key).is_sorted() && map.iter().count() == 2 * ARRAY_ENTRIES_MAX);
        *map.get_mut(b"7").expect("it is there") = entry(1);
        assert_eq!(map.get(b"7"), Some(&entry(1)));
        assert_eq!((map.remove(b"7"), map.remove(b"7")), (Some(entry(1)), None));
    }

    #[test]
    fn the_neighbours_of_a_removed_key_are_still_found() {
        let (mut map, numbers) = (Map::default(), 0..2 * SHARDS);
        numbers.clone().for_each(|number| map.insert(&b(number), entry(number)));
        numbers.clone().step_by(2).for_each(|number| assert_eq!(map.remove(&b(number)), Some(entry(number))));
        numbers.for_each(|number| assert_eq!(map.get(&b(number)).is_some(), number % 2 == 1));
    }

    #[test]
    fn a_write_after_a_copy_copies_one_shard_and_a_miss_none() {
        let mut map = Map::default();
        (0..100_000).for_each(|number| map.insert(&b(number), entry(number)));
        let copy = map.clone();
        let own = |map: &Map| map.shards.iter().zip(&copy.shards).filter(|(a, b)| !Arc::ptr_eq(a, b)).count();
        assert!(map.remove(b"nobody").is_none() && map.get_mut(b"nobody").is_none());
        map.note_gone(3, 0);
        assert_eq!(own(&map), 0);
        map.insert(&b(7), entry(8));
        assert_eq!(own(&map), 1);
        map.remove(b"7");
        assert_eq!((own(&map), copy.get(b"7"), copy.len(), map.len()), (1, Some(&entry(7)), 100_000, 99_999));
    }
}
