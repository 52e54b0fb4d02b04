//! The keys with their values and deadlines at one point in log time. Expired keys are hidden even before
//! they are removed.

use super::{
    Moment, Version,
    key::Key,
    large_values::Index,
    map::{Entry, Map, own},
};
use bytes::Bytes;
use std::{collections::BTreeSet, mem};
use vsr_actor::free_aside;

/// All changes go through these methods, which keep the deadlines, versions and digest consistent with the
/// entries.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Keyspace {
    entries: Map,
    /// The keys that expire, ordered by deadline. Derived from the entries, and not part of a snapshot.
    deadlines: BTreeSet<(u64, Key)>,
    /// The sum of the entries' digests, which does not depend on the order of the writes.
    digest: u128,
    size: Size,
    /// During a transaction: the keys whose entries were edited, and still have their former digest.
    unsealed: Option<BTreeSet<Key>>,
    large: Index,
    moment: Moment,
}

/// Bytes of all entries.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Size {
    /// With values and overhead.
    pub(super) total: u64,
    pub(super) keys: u64,
}

impl Size {
    fn add(&mut self, key: &[u8], entry: &Entry) {
        self.total += entry.bytes(key);
        self.keys += key.len() as u64;
    }

    fn subtract(&mut self, key: &[u8], entry: &Entry) {
        self.total -= entry.bytes(key);
        self.keys -= key.len() as u64;
    }
}

/// A shorter value is hashed faster than its key is remembered.
const DEFERRED_VALUE_BYTES_MIN: usize = 1024;

impl Drop for Keyspace {
    fn drop(&mut self) {
        free_aside(mem::take(&mut self.deadlines));
    }
}

impl Keyspace {
    /// Creates the keyspace from the contents of a snapshot.
    pub(super) fn restored(entries: Map, moment: Moment) -> Self {
        let mut deadlines = BTreeSet::new();
        let (mut digest, mut size) = (0_u128, Size::default());
        let large = Index::default();
        for (key, entry) in entries.iter() {
            large.update(key, 0, entry.value.len());
            size.add(key, entry);
            digest = digest.wrapping_add(entry.digest());
            deadlines.extend(entry.expires.map(|at| (at, entries.shared_key(key))));
        }
        Self { entries, deadlines, digest, size, unsealed: None, large, moment }
    }

    /// Returns a copy for reading, with the same entries at the same moment.
    pub(super) fn view(&self) -> Self {
        Self {
            entries: self.entries.clone(),
            deadlines: BTreeSet::new(),
            digest: self.digest,
            size: self.size,
            unsealed: None,
            large: Index::default(),
            moment: self.moment,
        }
    }

    /// Advances to the moment of the next operation. Time never goes back.
    pub(super) fn advance(&mut self, moment: Moment) {
        let timestamp = moment.timestamp.max(self.moment.timestamp);
        self.moment = Moment { timestamp, ..moment };
    }

    pub(super) fn moment(&self) -> Moment {
        self.moment
    }

    pub(super) fn entries(&self) -> &Map {
        &self.entries
    }

    pub(super) fn large(&self) -> &Index {
        &self.large
    }

    pub(super) fn digest(&self) -> u128 {
        self.digest
    }

    pub(super) fn size(&self) -> Size {
        self.size
    }

    /// Postpones the hashing of edited values until [`seal`](Self::seal), so that many edits of a large value
    /// hash it once.
    pub(super) fn defer_seals(&mut self) {
        self.unsealed = Some(BTreeSet::new());
    }

    pub(super) fn seal(&mut self) {
        for key in self.unsealed.take().into_iter().flatten() {
            self.change_entry(&key, |entry| entry.seal(&key));
        }
    }

    /// Returns whether an entry is visible, that is, has not expired.
    pub(super) fn shows(&self, entry: &Entry) -> bool {
        self.is_to_come(entry.expires)
    }

    fn is_to_come(&self, expires: Option<u64>) -> bool {
        expires.is_none_or(|at| at > self.moment.milliseconds())
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Entry> {
        self.entries.get(key).filter(|entry| self.shows(entry))
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.get(key).is_some()
    }

    pub(super) fn version(&self, key: &[u8]) -> Version {
        match self.entries.get(key) {
            Some(entry) if self.shows(entry) => Version::present(entry.changed),
            Some(entry) => Version::absent(entry.changed.max(self.entries.gone(key))),
            None => Version::absent(self.entries.gone(key)),
        }
    }

    /// Sets a key. If its deadline has already passed, the key is removed instead.
    pub(super) fn put(&mut self, key: &[u8], value: &[u8], expires: Option<u64>) {
        if !self.is_to_come(expires) {
            self.remove(key);
            return;
        }
        let changed = self.moment.op;
        if self.change_entry(key, |entry| entry.replace(key, value, expires, changed)).is_some() {
            return;
        }
        let entry = Entry::new(key, own(value), expires, changed);
        self.digest = self.digest.wrapping_add(entry.digest());
        self.size.add(key, &entry);
        self.entries.insert(key, entry);
        self.deadlines.extend(expires.map(|at| (at, self.entries.shared_key(key))));
        self.large.update(key, 0, value.len());
    }

    /// Changes the value or the deadline of an existing key.
    pub(super) fn change<T>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut Entry) -> T,
    ) -> Option<T> {
        if !self.contains(key) {
            return None;
        }
        let (op, may_defer) = (self.moment.op, self.unsealed.is_some());
        let (result, is_deferred) = self.change_entry(key, |entry| {
            entry.changed = op;
            let result = change(entry);
            let is_deferred = may_defer && entry.value.len() >= DEFERRED_VALUE_BYTES_MIN;
            if !is_deferred {
                entry.seal(key);
            }
            (result, is_deferred)
        })?;
        if is_deferred && let Some(unsealed) = &mut self.unsealed {
            unsealed.insert(self.entries.shared_key(key));
        }
        if !self.contains(key) {
            self.remove(key);
        }
        Some(result)
    }

    /// `change` must seal the entry, now or at the end of the transaction.
    fn change_entry<T>(&mut self, key: &[u8], change: impl FnOnce(&mut Entry) -> T) -> Option<T> {
        let entry = self.entries.get_mut(key)?;
        let (before, old) = (entry.digest(), entry.expires);
        self.size.subtract(key, entry);
        let length = entry.value.len();
        let result = change(entry);
        self.large.update(key, length, entry.value.len());
        self.size.add(key, entry);
        let (after, new) = (entry.digest(), entry.expires);
        self.digest = self.digest.wrapping_sub(before).wrapping_add(after);
        if old != new {
            let own = self.entries.shared_key(key);
            if let Some(at) = old {
                self.deadlines.remove(&(at, own.clone()));
            }
            self.deadlines.extend(new.map(|at| (at, own)));
        }
        Some(result)
    }

    /// Removes a key, and returns its value unless it had expired.
    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Bytes> {
        let entry = self.entries.remove(key)?;
        let shown = self.shows(&entry);
        self.size.subtract(key, &entry);
        self.digest = self.digest.wrapping_sub(entry.digest());
        if let Some(at) = entry.expires {
            self.deadlines.remove(&(at, Key::from_slice(key)));
        }
        self.large.update(key, entry.value.len(), 0);
        shown.then_some(entry.value)
    }

    pub(super) fn clear(&mut self) {
        // One version stands for all removed keys, so even a watched key that was missing appears changed.
        self.entries = Map::emptied(self.moment.op);
        self.large.clear();
        free_aside(mem::take(&mut self.deadlines));
        (self.digest, self.size) = (0, Size::default());
    }

    /// Returns the number of keys with a deadline.
    pub(super) fn ending(&self) -> usize {
        self.deadlines.len()
    }

    /// Returns the earliest deadline, in milliseconds.
    pub(super) fn first_deadline(&self) -> Option<u64> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Removes at most `count_max` expired keys.
    pub(super) fn remove_expired(&mut self, count_max: usize) {
        for _ in 0..count_max {
            match self.deadlines.first() {
                Some((at, key)) if *at <= self.moment.milliseconds() => {
                    let key = key.clone();
                    self.remove(&key);
                }
                _ => break,
            }
        }
    }

    /// Checks that all derived data matches the entries.
    pub(super) fn check(&self) -> Result<(), String> {
        let fresh = Self::restored(self.entries.clone(), self.moment);
        if fresh.deadlines != self.deadlines {
            return Err("the deadlines do not match the entries".into());
        }
        if fresh.size != self.size {
            return Err("the size does not match the entries".into());
        }
        let is_sealed = |(key, entry): (&[u8], &Entry)| entry.digest() == entry.digest_under(key);
        if !self.entries.iter().all(is_sealed) || fresh.digest != self.digest {
            return Err("the digest does not match the entries".into());
        }
        if self.entries.iter().count() != self.entries.len() {
            return Err("the count does not match the entries".into());
        }
        Ok(())
    }
}
