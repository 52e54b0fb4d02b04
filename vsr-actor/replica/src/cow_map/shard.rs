//! The parts of a map that are copied on write.

use super::iter::CowMapIter;
use std::{borrow::Borrow, collections::BTreeMap, mem, ops::Range, slice};

/// A larger shard becomes a tree. Clients can choose keys that fall into one shard, and each insertion into
/// an array would move them all.
pub(super) const ARRAY_ENTRIES_MAX: usize = 1024;

/// Entries with 16 bits of their hashes. With a million keys, a binary search of a shard's entries has six
/// cache misses, and a scan of its tags has two.
///
/// In a shard, the entries are sorted by key. In a small map, each tag is the index of the key's shard, and
/// the entries are sorted by tag and then by key.
#[derive(Clone)]
pub(super) struct Array<K, V> {
    pub(super) tags: Vec<u16>,
    pub(super) entries: Vec<(K, V)>,
}

impl<K, V> Default for Array<K, V> {
    fn default() -> Self {
        Self { tags: Vec::new(), entries: Vec::new() }
    }
}

/// Returns the index of a key, or the index at which to insert it.
pub(super) fn search<K: Borrow<Q>, V, Q: Ord + ?Sized>(
    entries: &[(K, V)],
    key: &Q,
) -> Result<usize, usize> {
    entries.binary_search_by(|(own, _)| own.borrow().cmp(key))
}

impl<K, V> Array<K, V> {
    /// Returns the indices of a shard's entries in a small map.
    pub(super) fn range_of(&self, shard: u16) -> Range<usize> {
        let start = self.tags.partition_point(|own| *own < shard);
        start..start + self.tags[start..].iter().take_while(|own| **own == shard).count()
    }

    /// Returns the index of a key in a small map, or the index at which to insert it.
    pub(super) fn search_small<Q: Ord + ?Sized>(&self, shard: u16, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        let Range { start, end } = self.range_of(shard);
        search(&self.entries[start..end], key).map(|at| start + at).map_err(|at| start + at)
    }

    pub(super) fn insert_at(&mut self, at: usize, tag: u16, entry: (K, V)) {
        // Doubling would leave up to half of the slots empty, and they are the largest cost of a small entry.
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(self.spare_slots());
        }
        self.entries.insert(at, entry);
        self.tags.insert(at, tag);
    }

    /// Frees unused slots, so that the memory of a map follows its length.
    pub(super) fn remove_at(&mut self, at: usize) -> V {
        self.tags.remove(at);
        let (_, value) = self.entries.remove(at);
        if self.entries.capacity() > self.entries.len() + 2 * self.spare_slots() {
            self.entries.shrink_to_fit();
            self.tags.shrink_to_fit();
        }
        value
    }

    /// Returns the number of slots by which the array grows.
    fn spare_slots(&self) -> usize {
        self.entries.len() / 8 + 2
    }
}

/// The entries of a large map whose keys have the same shard index.
#[derive(Clone)]
pub(super) enum Shard<K, V> {
    /// The usual case with a few thousand keys. It is stored inline, because cache misses dominate a lookup.
    One(u16, (K, V)),
    Array(Array<K, V>),
    Tree(BTreeMap<K, V>),
}

impl<K, V> Shard<K, V> {
    /// Returns the tags and the entries, unless they are in a tree.
    pub(super) fn slices(&self) -> (&[u16], &[(K, V)]) {
        match self {
            Self::One(tag, entry) => (slice::from_ref(tag), slice::from_ref(entry)),
            Self::Array(array) => (&array.tags, &array.entries),
            Self::Tree(_) => (&[], &[]),
        }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Tree(tree) => tree.len(),
            _ => self.slices().0.len(),
        }
    }

    pub(super) fn iter(&self) -> CowMapIter<'_, K, V>
    where
        K: Ord,
    {
        match self {
            Self::Tree(tree) => CowMapIter::over(&[]).with_tree(tree.range::<K, _>(..)),
            _ => CowMapIter::over(self.slices().1),
        }
    }

    /// Returns the index of a key, which is zero in a tree, and its entry.
    #[inline]
    pub(super) fn find<Q: Ord + ?Sized>(&self, tag: u16, key: &Q) -> Option<(usize, &K, &V)>
    where
        K: Borrow<Q> + Ord,
    {
        match self {
            Self::One(_, (own, value)) => (own.borrow() == key).then_some((0, own, value)),
            Self::Array(Array { tags, entries }) => {
                let mut at = tags.iter().position(|own| *own == tag)?;
                if entries[at].0.borrow() != key {
                    at = search(entries, key).ok()?;
                }
                Some((at, &entries[at].0, &entries[at].1))
            }
            Self::Tree(tree) => tree.get_key_value(key).map(|(own, value)| (0, own, value)),
        }
    }

    /// Returns the value of a key that [`find`](Self::find) found at the index `at`.
    #[inline]
    pub(super) fn value_mut<Q: Ord + ?Sized>(&mut self, at: usize, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q> + Ord,
    {
        match self {
            Self::One(_, (_, value)) => Some(value),
            Self::Array(array) => Some(&mut array.entries[at].1),
            Self::Tree(tree) => tree.get_mut(key),
        }
    }

    /// Removes a key that [`find`](Self::find) found at the index `at`.
    pub(super) fn remove<Q: Ord + ?Sized>(&mut self, at: usize, key: &Q) -> Option<V>
    where
        K: Borrow<Q> + Ord,
    {
        match self {
            Self::One(..) => self.take_one().map(|(_, (_, value))| value),
            Self::Array(array) => Some(array.remove_at(at)),
            Self::Tree(tree) => tree.remove(key),
        }
    }

    pub(super) fn insert(&mut self, tag: u16, key: K, value: V) -> Option<V>
    where
        K: Ord,
    {
        match self {
            Self::One(_, (own, old)) if *own == key => Some(mem::replace(old, value)),
            Self::One(..) => {
                if let Some((tag, entry)) = self.take_one() {
                    let mut array = Array::default();
                    array.insert_at(0, tag, entry);
                    *self = Self::Array(array);
                }
                self.insert(tag, key, value)
            }
            Self::Array(array) if array.entries.len() >= ARRAY_ENTRIES_MAX => {
                *self = Self::Tree(array.entries.drain(..).collect());
                self.insert(tag, key, value)
            }
            Self::Array(array) => match search(&array.entries, &key) {
                Ok(at) => Some(mem::replace(&mut array.entries[at].1, value)),
                Err(at) => {
                    array.insert_at(at, tag, (key, value));
                    None
                }
            },
            Self::Tree(tree) => tree.insert(key, value),
        }
    }

    /// Empties the shard, and returns its entry if that was stored inline.
    fn take_one(&mut self) -> Option<(u16, (K, V))> {
        match mem::replace(self, Self::Array(Array::default())) {
            Self::One(tag, entry) => Some((tag, entry)),
            _ => None,
        }
    }

    pub(super) fn into_entries(self) -> Vec<(K, V)> {
        match self {
            Self::One(_, entry) => vec![entry],
            Self::Array(array) => array.entries,
            Self::Tree(tree) => tree.into_iter().collect(),
        }
    }
}
