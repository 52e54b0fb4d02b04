//! The changes of a checkpoint, packed into few allocations.
//!
//! A checkpoint passes over its changes several times. With an allocation for each key and value, each pass would miss
//! the CPU's cache twice for each record, and that would take most of its time.

use crate::{Bytes, Change, give_way, give_way_in_sort};
use std::mem;

/// A longer value is shared with its owner, so that a checkpoint does not double the memory of large records.
const COPIED_BYTES_MAX: usize = 128;

/// Keys with their new values, or with `None` to delete them.
#[derive(Clone, Debug, Default)]
pub struct ChangeList {
    entries: Vec<Entry>,
    /// The keys, each followed by its value if that was copied.
    bytes: Vec<u8>,
    shared: Vec<Bytes>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    start: usize,
    key_length: u32,
    value: Value,
    is_new: bool,
}

#[derive(Clone, Copy, Debug)]
enum Value {
    Deleted,
    Copied { length: u8 },
    Shared { index: u32 },
}

/// One change of a [`ChangeList`].
#[derive(Clone, Copy)]
pub(super) struct ChangeRef<'a> {
    list: &'a ChangeList,
    entry: &'a Entry,
}

impl ChangeList {
    /// Makes room for `count` more changes, whose keys and values together take up to `bytes`.
    pub fn reserve(&mut self, count: usize, bytes: usize) {
        self.entries.reserve(count);
        self.bytes.reserve(bytes);
    }

    /// Appends a change. `is_new` says that the key surely does not exist yet, so it is neither read nor cached.
    pub fn push(&mut self, key: &[u8], value: Option<&Bytes>, is_new: bool) {
        match value {
            None => self.push_entry(key, Value::Deleted, is_new),
            Some(value) if value.len() <= COPIED_BYTES_MAX => self.push_copy(key, value, is_new),
            Some(value) => self.push_shared(key, value.clone(), is_new),
        }
    }

    /// Like [`push`](Self::push), for a value that has no allocation of its own.
    pub fn push_copy(&mut self, key: &[u8], value: &[u8], is_new: bool) {
        let Ok(length) = value.len().try_into() else {
            return self.push_shared(key, value.into(), is_new);
        };

        self.push_entry(key, Value::Copied { length }, is_new);
        self.bytes.extend_from_slice(value);
    }

    fn push_shared(&mut self, key: &[u8], value: Bytes, is_new: bool) {
        let index = self.shared.len().try_into().expect("a list has fewer than 2^32 shared values");
        self.shared.push(value);
        self.push_entry(key, Value::Shared { index }, is_new);
    }

    fn push_entry(&mut self, key: &[u8], value: Value, is_new: bool) {
        give_way();
        let key_length = key.len().try_into().expect("a key is shorter than 4 GiB");
        self.entries.push(Entry { start: self.bytes.len(), key_length, value, is_new });
        self.bytes.extend_from_slice(key);
    }

    /// Sorts the changes by key. Of several for one key, the last has the value, and the first knows whether the key is new.
    ///
    /// It is fast for the parts that are in order already.
    pub fn sort(&mut self) {
        let Self { entries, bytes, .. } = self;
        entries.sort_by(|one, other| {
            give_way_in_sort();
            one.key(bytes).cmp(other.key(bytes))
        });

        entries.dedup_by(|later, earlier| {
            give_way_in_sort();
            let is_repeated = later.key(bytes) == earlier.key(bytes);
            if is_repeated {
                *earlier = Entry { is_new: earlier.is_new, ..*later };
            }
            is_repeated
        });
    }

    /// Keeps the changes of the keys that `is_kept` selects.
    pub fn retain_keys(&mut self, mut is_kept: impl FnMut(&[u8]) -> bool) {
        self.retain(|change| is_kept(change.key()));
    }

    pub(super) fn retain(&mut self, mut is_kept: impl FnMut(ChangeRef<'_>) -> bool) {
        let mut entries = mem::take(&mut self.entries);
        entries.retain(|entry| {
            give_way();
            is_kept(ChangeRef { list: self, entry })
        });
        self.entries = entries;
    }

    /// Copies the changes one by one.
    pub fn into_changes(self) -> impl Iterator<Item = Change> + Send {
        (0..self.len()).map(move |index| self.get(index).to_change())
    }

    /// Drops the list as a job that gives way, because it may have the last references to many values.
    pub(super) fn free(self) {
        self.shared.into_iter().for_each(|_| give_way());
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn get(&self, index: usize) -> ChangeRef<'_> {
        ChangeRef { list: self, entry: &self.entries[index] }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = ChangeRef<'_>> {
        self.entries.iter().map(|entry| ChangeRef { list: self, entry })
    }

    /// Returns the index of the first change from `key` on, in a sorted list.
    pub(super) fn index_of(&self, key: &[u8]) -> usize {
        self.entries.partition_point(|entry| entry.key(&self.bytes) < key)
    }

    /// Returns the change of a key, in a sorted list.
    pub(super) fn find(&self, key: &[u8]) -> Option<ChangeRef<'_>> {
        let entry = self.entries.get(self.index_of(key))?;
        Some(ChangeRef { list: self, entry }).filter(|change| change.key() == key)
    }
}

impl FromIterator<Change> for ChangeList {
    fn from_iter<I: IntoIterator<Item = Change>>(changes: I) -> Self {
        let mut list = Self::default();
        for (key, value) in changes {
            list.push(&key, value.as_ref(), false);
        }
        list
    }
}

impl Entry {
    fn key<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.start..][..self.key_length as usize]
    }
}

impl<'a> ChangeRef<'a> {
    pub(super) fn key(self) -> &'a [u8] {
        self.entry.key(&self.list.bytes)
    }

    pub(super) fn value(self) -> Option<&'a [u8]> {
        match self.entry.value {
            Value::Deleted => None,
            Value::Copied { length } => {
                let start = self.entry.start + self.entry.key_length as usize;
                Some(&self.list.bytes[start..][..length.into()])
            }
            Value::Shared { index } => Some(&self.list.shared[index as usize]),
        }
    }

    pub(super) fn is_new(self) -> bool {
        self.entry.is_new
    }

    pub(super) fn owned_value(self) -> Option<Bytes> {
        match self.entry.value {
            Value::Shared { index } => Some(self.list.shared[index as usize].clone()),
            _ => self.value().map(Bytes::from),
        }
    }

    pub(super) fn to_change(self) -> Change {
        (self.key().into(), self.owned_value())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{collections::BTreeMap, sync::Arc};

    #[test]
    fn a_sorted_list_has_the_last_value_of_each_key_and_the_first_claim_to_be_new() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut list = ChangeList::default();
        let mut model = BTreeMap::new();

        for _ in 0..2000 {
            let key = Vec::from_iter((0..random.usize(1..5)).map(|_| random.u8(..5)));
            let length =
                random.choice([0, 1, COPIED_BYTES_MAX, COPIED_BYTES_MAX + 1, 255, 256]).unwrap();
            let value = (random.u8(..4) > 0).then(|| Bytes::from(vec![random.u8(..); length]));
            let is_new = random.bool();

            match &value {
                Some(value) if random.bool() => list.push_copy(&key, value, is_new),
                _ => list.push(&key, value.as_ref(), is_new),
            }
            model.entry(Bytes::from(key)).or_insert((None, is_new)).0 = value;
        }
        list.sort();

        for (key, (value, is_new)) in &model {
            let found = list.find(key).unwrap();
            assert_eq!((found.value(), found.is_new()), (value.as_deref(), *is_new));
        }
        assert!([&[0, 9][..], &[9]].iter().all(|absent| list.find(absent).is_none()));
        assert!(list.into_changes().eq(model.into_iter().map(|(key, (value, _))| (key, value))));
    }

    #[test]
    fn a_large_value_is_not_copied() {
        let value = Bytes::from([7; COPIED_BYTES_MAX + 1]);
        let list = ChangeList::from_iter([([1].into(), Some(value.clone()))]);
        assert!(Arc::ptr_eq(&list.get(0).owned_value().unwrap(), &value));
    }
}
