//! `KEYS`, `SCAN` and `RANDOMKEY`.

use super::{PART_BYTES, Reply, Store, StoreError, map::SHARDS};
use crate::glob;
use bytes::Bytes;
use std::ops::Range;

/// A `SCAN` call starts no further shard after this many keys, or bytes of keys, regardless of its `COUNT`.
const SCANNED_MAX: u64 = 10_000;
const SCANNED_BYTES_MAX: usize = 1 << 20;

impl Store {
    pub(super) fn list(&self, pattern: &[u8], keys_max: usize, room: usize) -> Reply {
        if self.keys.entries().len() > keys_max {
            return Reply::Error(StoreError::TooManyKeys);
        }
        let shown = self.keys.entries().iter().filter(|(_, entry)| self.keys.shows(entry));
        let mut keys = Vec::new();
        let mut bytes = 0;
        for (key, _) in shown.filter(|(key, _)| glob::matches(pattern, key)) {
            bytes += key.len() + PART_BYTES;
            if bytes > room {
                return Reply::Error(StoreError::TooManyKeys);
            }
            keys.push(Some(Bytes::copy_from_slice(key)));
        }
        Reply::Array(keys)
    }

    /// The cursor is the next shard. A key never changes its shard, and shards are read whole, so a key that
    /// exists throughout the iteration is returned exactly once.
    pub(super) fn scan(
        &self,
        cursor: u64,
        count: u64,
        pattern: Option<&[u8]>,
        strings: bool,
        room: usize,
    ) -> Reply {
        let Range { start, end: next } = self.scanned_shards(cursor, count);
        let mut bytes = 0;
        let mut keys = Vec::new();
        for (key, entry) in self.keys.entries().in_shards(start..next) {
            if strings
                && pattern.is_none_or(|pattern| glob::matches(pattern, key))
                && self.keys.shows(entry)
            {
                bytes += key.len() + PART_BYTES;
                keys.push(Bytes::copy_from_slice(key));
            }
        }
        if bytes > room {
            return Reply::Error(StoreError::ReplyTooLarge);
        }
        Reply::Scanned { cursor: if next == SHARDS { 0 } else { next as u64 }, keys }
    }

    /// Returns the shards that one call of `SCAN` reads.
    pub(super) fn scanned_shards(&self, cursor: u64, count: u64) -> Range<usize> {
        let first = usize::try_from(cursor).unwrap_or(SHARDS).min(SHARDS);
        if count == 0 {
            return first..first;
        }
        let (mut seen, mut seen_bytes) = (0, 0);
        for (index, shard) in self.keys.entries().shards_from(first) {
            for (key, _) in shard {
                seen += 1;
                seen_bytes += key.len();
            }
            if seen >= count.min(SCANNED_MAX) || seen_bytes >= SCANNED_BYTES_MAX {
                return first..index + 1;
            }
        }
        first..SHARDS
    }

    /// Returns the key that `seed` selects. All shards are equally likely, regardless of their size.
    pub(super) fn random_key(&self, seed: u64, room: usize) -> Reply {
        let first = seed as usize % SHARDS;
        let entries = self.keys.entries();
        let before = entries.shards_from(0).take_while(|(index, _)| *index < first);
        for (_, shard) in entries.shards_from(first).chain(before) {
            let shown = || shard.clone().filter(|(_, entry)| self.keys.shows(entry));
            let count = shown().count();
            if count > 0 {
                let at = (seed / SHARDS as u64) as usize % count;
                return shown().nth(at).map_or(Reply::Nil, |(key, _)| bulk(key, room));
            }
        }
        Reply::Nil
    }
}

fn bulk(key: &[u8], room: usize) -> Reply {
    if key.len() + PART_BYTES > room {
        Reply::Error(StoreError::ReplyTooLarge)
    } else {
        Reply::Bulk(Bytes::copy_from_slice(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Moment, Operation};

    #[test]
    fn a_listing_fails_if_it_would_examine_more_keys_than_the_limit() {
        let mut store = Store::default();
        let pairs =
            (0..3000).flat_map(|number| [Bytes::from(format!("{number}")), Bytes::new()]).collect();
        store.apply(Moment::default(), &Operation::SetMany { pairs });
        assert_eq!(store.list(b"nothing", 2999, usize::MAX), Reply::Error(StoreError::TooManyKeys));
        assert_eq!(store.list(b"nothing", 3000, usize::MAX), Reply::Array(vec![]));
    }
}
