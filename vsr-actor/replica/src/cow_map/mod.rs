//! A sharded copy-on-write map for large replicated states.

mod iter;
mod key;
mod shard;
#[cfg(test)]
mod tests;
mod traits;

pub use iter::CowMapIter;
pub use key::MapKey;

use crate::free_aside;
use key::{Hashed, SHARDS};
use shard::{Array, Shard, search};
use std::{
    borrow::Borrow,
    hint::black_box,
    mem,
    ops::Bound::{Excluded, Unbounded},
    sync::Arc,
};

/// Up to this many entries are kept in one array, which is copied about as fast as a shard of a very large
/// map. Such a map is also freed in place, because a thread would cost more.
const SMALL_MAX: usize = 256;

/// A sharded map returns to one array at this length. The distance to [`SMALL_MAX`] keeps conversions rare.
const SMALL_AGAIN: usize = 32;

/// This many keys are prefetched together, about as many memory reads as a CPU can have in flight.
const PREFETCH_MAX: usize = 32;

/// At most this many entries of a shard are prefetched for a key that it lacks.
const INSERTION_SAMPLES: usize = 8;

/// A shard, or `None` if it is empty.
type Slot<K, V> = Option<Arc<Shard<K, V>>>;

/// A map with cheap clones and a deterministic iteration order, for large replicated states.
///
/// The entries are divided into 16,384 shards, which clones share. A write to a shared shard copies only that
/// shard. So a snapshot of millions of keys does not stall the replica, either when it is taken or at the
/// next write. A clone copies at most one pointer per shard, and only one pointer if the map is small.
///
/// - The iteration order depends only on the keys, so it is the same on every replica. It is not the order of
///   the keys: entries are ordered by [shard](Self::shard_of), and then by key.
/// - The map is serialized as a serde map, so it can replace a `HashMap` or `BTreeMap` in stored data.
/// - A large map is dropped on a background thread, as by [`free_aside`].
/// - Keys that were chosen to collide make an operation take logarithmic time at worst, apart from the copy
///   of their shard after a clone.
///
/// A copy of a shard clones its keys and values, so wrap large values in an [`Arc`].
///
/// ```
/// use vsr_replica::CowMap;
///
/// let mut stock: CowMap<String, u32> = CowMap::new();
/// assert!(stock.is_empty());
/// stock.insert("apples".into(), 3);
/// stock.insert("pears".into(), 5);
///
/// let snapshot = stock.clone();
/// if let Some(apples) = stock.get_mut("apples") {
///     *apples += 1;
/// }
/// assert_eq!(stock.remove("pears"), Some(5));
/// assert_eq!((stock.len(), stock.get("apples")), (1, Some(&4)));
/// assert_eq!(stock.get_key_value("apples"), Some((&"apples".into(), &4)));
///
/// // The clone is not affected.
/// assert!(snapshot.contains_key("pears"));
/// assert_eq!((snapshot.keys().count(), snapshot.values().sum::<u32>()), (2, 8));
/// ```
pub struct CowMap<K, V> {
    /// All entries while there are no `shards`. `None` in a new map, which therefore allocates nothing.
    small: Option<Arc<Array<K, V>>>,
    /// Either empty or one slot per shard. With two million keys, a shard has about 120 and is copied in a
    /// few microseconds. The slots take 128 KiB.
    shards: Vec<Slot<K, V>>,
    len: usize,
    /// Frees the shards. It is set when they are created, because bounds on `Drop` would have to be repeated
    /// on every type that contains a map.
    free: fn(Vec<Slot<K, V>>),
}

impl<K, V> CowMap<K, V> {
    /// The number of shards.
    pub const SHARDS: usize = SHARDS;

    /// The number of keys that one call of [`prefetch`](Self::prefetch) handles.
    pub const PREFETCH_MAX: usize = PREFETCH_MAX;

    /// Creates an empty map, without allocating.
    #[must_use]
    pub const fn new() -> Self {
        Self { small: None, shards: Vec::new(), len: 0, free: drop }
    }

    /// Returns the number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns `true` if the map has no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

impl<K: MapKey, V> CowMap<K, V> {
    /// Returns the value of a key.
    #[inline]
    pub fn get<Q: MapKey + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    /// Returns the stored key and its value.
    pub fn get_key_value<Q: MapKey + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let Hashed { shard, tag } = Hashed::of(key);
        if let Some(slot) = self.shards.get(usize::from(shard)) {
            return slot.as_ref()?.find(tag, key).map(|(_, key, value)| (key, value));
        }
        let small = self.small.as_ref()?;
        let (key, value) = &small.entries[small.search_small(shard, key).ok()?];
        Some((key, value))
    }

    /// Returns `true` if the map contains the key.
    pub fn contains_key<Q: MapKey + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Iterates over all entries, by shard and then by key.
    pub fn iter(&self) -> CowMapIter<'_, K, V> {
        CowMapIter::over(self.small.as_ref().map_or(&[], |small| &small.entries))
            .followed_by(&self.shards)
    }

    /// Iterates over the keys, in the order of [`iter`](Self::iter).
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Iterates over the values, in the order of [`iter`](Self::iter).
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Iterates over the entries that follow `key` in the order of [`iter`](Self::iter). The key need not
    /// exist, so it can serve as a cursor while the map changes.
    ///
    /// ```
    /// use vsr_replica::CowMap;
    ///
    /// let mut map: CowMap<u64, ()> = (0..10).map(|key| (key, ())).collect();
    /// let (&cursor, ()) = map.iter().nth(3).expect("the map has ten keys");
    /// map.remove(&cursor);
    /// assert_eq!(map.iter_after(&cursor).count(), 6);
    /// ```
    pub fn iter_after<Q: MapKey + ?Sized>(&self, key: &Q) -> CowMapIter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let shard = Hashed::of(key).shard;
        let after = |found: Result<usize, usize>| found.map_or_else(|at| at, |at| at + 1);
        if let Some(small) = &self.small {
            return CowMapIter::over(&small.entries[after(small.search_small(shard, key))..]);
        }
        let Some([slot, later @ ..]) = self.shards.get(usize::from(shard)..) else {
            return CowMapIter::over(&[]);
        };
        let rest = match slot.as_deref() {
            None => CowMapIter::over(&[]),
            Some(Shard::Tree(tree)) => {
                CowMapIter::over(&[]).with_tree(tree.range::<Q, _>((Excluded(key), Unbounded)))
            }
            Some(shard) => {
                let (_, entries) = shard.slices();
                CowMapIter::over(&entries[after(search(entries, key))..])
            }
        };
        rest.followed_by(later)
    }

    /// Returns the index of a key's shard, which is its [hash](MapKey::stable_hash) modulo
    /// [`SHARDS`](Self::SHARDS).
    pub fn shard_of<Q: MapKey + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        Hashed::of(key).shard.into()
    }

    /// Iterates over the entries of one shard, by key. An index that is out of range yields no entries.
    ///
    /// A key never changes its shard, so a shard index can serve as a numeric cursor.
    pub fn shard(&self, index: usize) -> CowMapIter<'_, K, V> {
        match (self.shards.get(index), &self.small, u16::try_from(index)) {
            (Some(Some(shard)), ..) => shard.iter(),
            (_, Some(small), Ok(index)) => CowMapIter::over(&small.entries[small.range_of(index)]),
            _ => CowMapIter::over(&[]),
        }
    }

    /// Iterates over the shards that are not empty, with their indices, starting at the index `first`.
    pub fn shards_from(&self, first: usize) -> impl Iterator<Item = (usize, CowMapIter<'_, K, V>)> {
        let mut next = first;
        std::iter::from_fn(move || {
            let index = match &self.small {
                Some(small) => {
                    let at = small.tags.partition_point(|shard| usize::from(*shard) < next);
                    usize::from(*small.tags.get(at)?)
                }
                None => next + self.shards.get(next..)?.iter().position(Option::is_some)?,
            };
            next = index + 1;
            Some((index, self.shard(index)))
        })
    }

    /// Loads the entries of the first [`PREFETCH_MAX`](Self::PREFETCH_MAX) keys into the CPU's cache. Their
    /// cache misses overlap, so the lookups that follow are faster in a large map.
    ///
    /// `touch` should read the parts of a value that will be needed. It must have no other effect, because it
    /// may be skipped for a key, or called with the value of another key.
    pub fn prefetch<'a, Q: MapKey + ?Sized + 'a>(
        &self,
        keys: impl Iterator<Item = &'a Q>,
        touch: impl Fn(&V),
    ) where
        K: Borrow<Q>,
    {
        // A small map is in the cache already.
        if self.shards.is_empty() {
            return;
        }
        // Each step is done for all keys before the next, so that their cache misses overlap.
        let mut wanted = [None; PREFETCH_MAX];
        let mut count = 0;
        for (wanted, key) in wanted.iter_mut().zip(keys) {
            let Hashed { shard, tag } = Hashed::of(key);
            *wanted = self.shards[usize::from(shard)].as_ref().map(|shard| (shard, tag, key));
            count += 1;
        }
        let wanted = &wanted[..count];
        for (shard, ..) in wanted.iter().flatten() {
            black_box((Arc::strong_count(shard), shard.slices().0.len()));
        }
        for (shard, ..) in wanted.iter().flatten() {
            let (tags, _) = shard.slices();
            black_box(
                [0, tags.len() / 2, tags.len().wrapping_sub(1)].map(|at| tags.get(at).copied()),
            );
        }
        let mut found = [None; PREFETCH_MAX];
        for (found, (shard, tag, key)) in found.iter_mut().zip(wanted.iter().flatten()) {
            let (tags, entries) = shard.slices();
            *found = tags.iter().position(|own| own == tag).map(|at| (&entries[at], *key));
        }
        // A missing key is often about to be inserted, which searches the entries and moves the later ones.
        for ((shard, ..), _) in
            wanted.iter().flatten().zip(&found).filter(|(_, found)| found.is_none())
        {
            let (_, entries) = shard.slices();
            for (own, _) in entries.iter().rev().step_by(entries.len() / INSERTION_SAMPLES + 1) {
                black_box::<&Q>(own.borrow());
            }
        }
        let found = &found[..count];
        // Borrowing a string reads the entry, but does not yet wait for the bytes that it points to.
        for ((own, _), _) in found.iter().flatten() {
            black_box::<&Q>(own.borrow());
        }
        for ((_, value), _) in found.iter().flatten() {
            touch(value);
        }
        for ((own, _), key) in found.iter().flatten() {
            black_box(own.borrow() == *key);
        }
    }
}

impl<K: MapKey + Clone, V: Clone> CowMap<K, V> {
    /// Returns the value of a key for writing. Nothing is copied if the key does not exist.
    pub fn get_mut<Q: MapKey + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let Hashed { shard, tag } = Hashed::of(key);
        if let Some(slot) = self.shards.get_mut(usize::from(shard)) {
            let shard = slot.as_mut()?;
            let (at, ..) = shard.find(tag, key)?;
            return Arc::make_mut(shard).value_mut(at, key);
        }
        let small = self.small.as_mut()?;
        let at = small.search_small(shard, key).ok()?;
        Some(&mut Arc::make_mut(small).entries[at].1)
    }

    /// Sets the value of a key, and returns its previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V>
    where
        K: Send + Sync + 'static,
        V: Send + Sync + 'static,
    {
        let Hashed { shard, tag } = Hashed::of(&key);
        if let Some(slot) = self.shards.get_mut(usize::from(shard)) {
            let previous = Self::insert_into(slot, tag, key, value);
            self.len += usize::from(previous.is_none());
            return previous;
        }
        let small = Arc::make_mut(self.small.get_or_insert_default());
        match small.search_small(shard, &key) {
            Ok(at) => return Some(mem::replace(&mut small.entries[at].1, value)),
            Err(at) => small.insert_at(at, shard, (key, value)),
        }
        self.len += 1;
        if self.len > SMALL_MAX {
            self.free = free_aside;
            self.split();
        }
        None
    }

    /// Removes a key, and returns its value. Nothing is copied if the key does not exist.
    pub fn remove<Q: MapKey + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let Hashed { shard, tag } = Hashed::of(key);
        let Some(slot) = self.shards.get_mut(usize::from(shard)) else {
            let small = self.small.as_mut()?;
            let at = small.search_small(shard, key).ok()?;
            let value = Arc::make_mut(small).remove_at(at);
            self.len -= 1;
            return Some(value);
        };
        let shard = slot.as_mut()?;
        let (at, ..) = shard.find(tag, key)?;
        let value = Arc::make_mut(shard).remove(at, key)?;
        if shard.len() == 0 {
            *slot = None;
        }
        self.len -= 1;
        if self.len <= SMALL_AGAIN {
            self.merge();
        }
        Some(value)
    }

    fn insert_into(slot: &mut Slot<K, V>, tag: u16, key: K, value: V) -> Option<V> {
        if let Some(shard) = slot {
            return Arc::make_mut(shard).insert(tag, key, value);
        }
        *slot = Some(Arc::new(Shard::One(tag, (key, value))));
        None
    }

    /// Moves the entries from the single array into shards.
    #[cold]
    fn split(&mut self) {
        self.shards = vec![None; SHARDS];
        for (key, value) in Arc::unwrap_or_clone(self.small.take().unwrap_or_default()).entries {
            let Hashed { shard, tag } = Hashed::of(&key);
            Self::insert_into(&mut self.shards[usize::from(shard)], tag, key, value);
        }
    }

    /// Moves the entries from the shards into a single array.
    #[cold]
    fn merge(&mut self) {
        let mut small = Array::default();
        for (slot, index) in mem::take(&mut self.shards).into_iter().zip(0..) {
            if let Some(shard) = slot {
                small.entries.extend(Arc::unwrap_or_clone(shard).into_entries());
                small.tags.resize(small.entries.len(), index);
            }
        }
        self.small = Some(Arc::new(small));
    }
}

impl<K, V> Clone for CowMap<K, V> {
    fn clone(&self) -> Self {
        Self {
            small: self.small.clone(),
            shards: self.shards.clone(),
            len: self.len,
            free: self.free,
        }
    }
}

/// Frees a large map in the background, so that dropping it does not stall the replica.
impl<K, V> Drop for CowMap<K, V> {
    fn drop(&mut self) {
        if self.len > SMALL_MAX {
            (self.free)(mem::take(&mut self.shards));
        }
    }
}
