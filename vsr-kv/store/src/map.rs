//! The entries of the store, in a [`CowMap`], and the versions of removed keys.

use super::key::{INLINE_BYTES_MAX, Key};
use bytes::Bytes;
use std::{fmt, hint::black_box, mem, ops::Range, sync::Arc};
use vsr_actor::{CowMap, CowMapIter};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128_with_seed};

pub(super) const SHARDS: usize = CowMap::<Key, Entry>::SHARDS;
pub(super) const PREFETCH_MAX: usize = CowMap::<Key, Entry>::PREFETCH_MAX;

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

/// A map from byte strings to entries. Clones share their memory until it is written.
#[derive(Clone, PartialEq)]
pub(super) struct Map {
    entries: CowMap<Key, Entry>,
    /// For each shard, the latest change of any removed key. See [`Version`](super::Version).
    gone: Arc<[u64]>,
}

impl Default for Map {
    fn default() -> Self {
        Self::emptied(0)
    }
}

impl Map {
    /// Creates an empty map whose keys were all removed by the op `gone`.
    pub(super) fn emptied(gone: u64) -> Self {
        Self { entries: CowMap::new(), gone: std::iter::repeat_n(gone, SHARDS).collect() }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the shard of a key, which determines the order of a snapshot and the cursor of `SCAN`.
    pub(super) fn shard_of(&self, key: &[u8]) -> usize {
        self.entries.shard_of(key)
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Entry> {
        self.entries.get(key)
    }

    /// Returns `key` in a form that shares its bytes with the stored key, if there is one.
    pub(super) fn shared_key(&self, key: &[u8]) -> Key {
        if key.len() <= INLINE_BYTES_MAX {
            return Key::from_slice(key);
        }
        self.entries
            .get_key_value(key)
            .map_or_else(|| Key::from_slice(key), |(stored, _)| stored.clone())
    }

    /// Prefetches the memory for looking up the first few of these keys.
    pub(super) fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        self.entries.prefetch(keys, |Entry { value, changed, digest, .. }| {
            black_box((*changed, *digest, value.first().copied(), value.last().copied()));
        });
    }

    pub(super) fn get_mut(&mut self, key: &[u8]) -> Option<&mut Entry> {
        self.entries.get_mut(key)
    }

    pub(super) fn insert(&mut self, key: &[u8], entry: Entry) {
        self.entries.insert(Key::from_slice(key), entry);
    }

    /// Removes a key, and records its last change for [`gone`](Self::gone).
    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        let entry = self.entries.remove(key)?;
        self.note_gone(self.shard_of(key), entry.changed);
        Some(entry)
    }

    /// Returns the latest change of any key that was removed from the shard of `key`.
    pub(super) fn gone(&self, key: &[u8]) -> u64 {
        self.gone[self.shard_of(key)]
    }

    /// Returns the latest change of any removed key for each shard, or zero if there is none.
    pub(super) fn gone_by_shard(&self) -> &[u64] {
        &self.gone
    }

    /// Records that a key whose last change was `changed` was removed from this shard.
    pub(super) fn note_gone(&mut self, shard: usize, changed: u64) {
        if self.gone[shard] < changed {
            Arc::make_mut(&mut self.gone)[shard] = changed;
        }
    }

    /// Iterates over the shards that are not empty, with their indices, starting at the index `first`.
    pub(super) fn shards_from(
        &self,
        first: usize,
    ) -> impl Iterator<Item = (usize, CowMapIter<'_, Key, Entry>)> {
        self.entries.shards_from(first)
    }

    /// Iterates over the entries of these shards, by shard and then by key.
    pub(super) fn in_shards(&self, shards: Range<usize>) -> impl Iterator<Item = (&[u8], &Entry)> {
        let shards =
            self.shards_from(shards.start).take_while(move |(index, _)| *index < shards.end);
        shards.flat_map(|(_, shard)| shard).map(|(key, entry)| (key.as_slice(), entry))
    }

    /// Iterates over all entries, by shard and then by key.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &Entry)> {
        self.entries.iter().map(|(key, entry)| (key.as_slice(), entry))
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

    #[test]
    fn a_removal_is_recorded_for_its_shard_and_not_in_a_clone() {
        let mut map = Map::emptied(2);
        map.insert(b"key", Entry::new(b"key", Bytes::new(), None, 5));
        let clone = map.clone();
        assert!(map.remove(b"missing").is_none() && Arc::ptr_eq(&map.gone, &clone.gone));
        assert!(map.remove(b"key").is_some());
        map.note_gone(map.shard_of(b"key"), 3);
        assert_eq!((map.gone(b"key"), map.gone(b"missing"), clone.gone(b"key")), (5, 2, 2));
    }
}
