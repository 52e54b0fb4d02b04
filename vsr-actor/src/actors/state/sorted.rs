//! An ordered map that is cheap to clone.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser::SerializeSeq};
use std::{cmp::Ordering, collections::VecDeque, fmt, marker::PhantomData, sync::Arc};

const CHUNK_MAX: usize = if cfg!(test) { 4 } else { 128 };

/// A search tries this many chunks at the end before it bisects.
const TAIL_CHUNKS: usize = 8;

/// A map of sorted chunks that clones share. A write copies one chunk at most. Unlike
/// [`CowMap`](crate::CowMap) it is ordered by key, and it is fastest as a queue.
#[derive(Clone, Debug)]
pub(in crate::actors) struct SortedMap<K, V> {
    /// No chunk is empty.
    chunks: VecDeque<Arc<VecDeque<(K, V)>>>,
    /// For each chunk, a key above those of earlier chunks, and above none of its own. Searching the chunks
    /// themselves would miss the CPU's cache twice per step.
    bounds: VecDeque<K>,
    len: usize,
    /// An empty chunk, because a queue that keeps up would allocate one for each entry.
    spare: Option<Arc<VecDeque<(K, V)>>>,
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self { chunks: VecDeque::new(), bounds: VecDeque::new(), len: 0, spare: None }
    }
}

impl<K: Ord + Clone, V: Clone> SortedMap<K, V> {
    pub(in crate::actors) fn len(&self) -> u64 {
        self.len as u64
    }

    pub(in crate::actors) fn first(&self) -> Option<&(K, V)> {
        self.chunks.front()?.front()
    }

    pub(in crate::actors) fn last(&self) -> Option<&(K, V)> {
        self.chunks.back()?.back()
    }

    /// Returns the chunk for `key`, and the index at which the key is or belongs.
    fn search(&self, key: &K) -> (usize, Result<usize, usize>) {
        // A queue is mostly asked for its first entry, or for one that it has just lost.
        match self.first().map(|(first, _)| key.cmp(first)) {
            Some(Ordering::Equal) => return (0, Ok(0)),
            Some(Ordering::Less) | None => return (0, Err(0)),
            Some(Ordering::Greater) => {}
        }

        let is_before = |bound: &K| bound <= key;
        // Behind a backlog, the newest entries are the busy ones, and a full search would miss the CPU's cache.
        let tail = self.chunks.len().saturating_sub(TAIL_CHUNKS);
        let chunk = if self.bounds.get(tail).is_some_and(is_before) {
            tail + self.bounds.range(tail + 1..).take_while(|bound| is_before(bound)).count()
        } else {
            self.bounds.partition_point(is_before).saturating_sub(1)
        };

        let Some(entries) = self.chunks.get(chunk) else { return (chunk, Err(0)) };
        (chunk, entries.binary_search_by(|(own, _)| own.cmp(key)))
    }

    pub(in crate::actors) fn get(&self, key: &K) -> Option<&V> {
        let (chunk, at) = self.search(key);
        at.ok().map(|at| &self.chunks[chunk][at].1)
    }

    pub(in crate::actors) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (chunk, at) = self.search(key);
        at.ok().map(|at| &mut Arc::make_mut(&mut self.chunks[chunk])[at].1)
    }

    pub(in crate::actors) fn insert(&mut self, key: K, value: V) {
        if self.is_behind_last(&key) {
            return self.push(key, value);
        }

        match self.search(&key) {
            (index, Ok(at)) => Arc::make_mut(&mut self.chunks[index])[at].1 = value,
            (index, Err(at)) => self.insert_at(index, at, key, value),
        }
    }

    /// Removes the key if it is there, and inserts it otherwise. Returns whether it was inserted.
    pub(in crate::actors) fn toggle(&mut self, key: K, value: V) -> bool {
        let (index, found) = self.search(&key);
        match found {
            Ok(at) => _ = self.remove_at(index, at),
            Err(_) if self.is_behind_last(&key) => self.push(key, value),
            Err(at) => self.insert_at(index, at, key, value),
        }
        found.is_err()
    }

    fn is_behind_last(&self, key: &K) -> bool {
        self.last().is_none_or(|(last, _)| last < key)
    }

    /// Appends an entry whose key is above all others.
    #[inline]
    fn push(&mut self, key: K, value: V) {
        self.len += 1;
        if let Some(chunk) = self.chunks.back_mut()
            && chunk.len() < CHUNK_MAX
        {
            Arc::make_mut(chunk).push_back((key, value));
            return;
        }

        self.bounds.push_back(key.clone());
        let mut chunk = self.spare.take().unwrap_or_else(|| Arc::new(VecDeque::with_capacity(1)));
        Arc::make_mut(&mut chunk).push_back((key, value));
        self.chunks.push_back(chunk);
    }

    fn insert_at(&mut self, index: usize, at: usize, key: K, value: V) {
        if at == 0 {
            self.bounds[index] = key.clone();
        }

        let chunk = Arc::make_mut(&mut self.chunks[index]);
        // Doubling would leave a quarter of the memory unused.
        if chunk.len() == chunk.capacity() {
            chunk.reserve_exact(CHUNK_MAX / 8 + 1);
        }
        chunk.insert(at, (key, value));
        self.len += 1;

        if chunk.len() > CHUNK_MAX {
            let upper = chunk.split_off(CHUNK_MAX / 2);
            chunk.shrink_to_fit();
            self.bounds.insert(index + 1, upper[0].0.clone());
            self.chunks.insert(index + 1, Arc::new(upper));
        }
    }

    pub(in crate::actors) fn remove(&mut self, key: &K) -> Option<V> {
        let (chunk, at) = self.search(key);
        self.remove_at(chunk, at.ok()?).map(|(_, value)| value)
    }

    /// Removes an entry if its value is `wanted`, with a single search.
    pub(in crate::actors) fn remove_if(
        &mut self,
        key: &K,
        wanted: impl FnOnce(&V) -> bool,
    ) -> Option<V> {
        let (chunk, at) = self.search(key);
        let at = at.ok().filter(|at| wanted(&self.chunks[chunk][*at].1))?;
        self.remove_at(chunk, at).map(|(_, value)| value)
    }

    pub(in crate::actors) fn pop_first(&mut self) -> Option<(K, V)> {
        self.remove_at(0, 0)
    }

    fn remove_at(&mut self, index: usize, at: usize) -> Option<(K, V)> {
        let chunk = Arc::make_mut(self.chunks.get_mut(index)?);
        let removed = chunk.remove(at)?;
        self.len -= 1;

        if chunk.is_empty() {
            self.spare = self.chunks.remove(index);
            self.bounds.remove(index);
        } else if index > 0 && chunk.len() * 4 < chunk.capacity() {
            chunk.shrink_to_fit();
        }
        Some(removed)
    }

    pub(in crate::actors) fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }

    /// Returns the parts that can be freed one by one.
    pub(in crate::actors) fn into_chunks(self) -> VecDeque<Arc<VecDeque<(K, V)>>> {
        self.chunks
    }

    pub(in crate::actors) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.chunks.iter_mut().flat_map(Arc::make_mut).map(|(_, value)| value)
    }

    pub(in crate::actors) fn iter_from<'a>(
        &'a self,
        key: &K,
    ) -> impl Iterator<Item = &'a (K, V)> + use<'a, K, V> {
        let (first, Ok(at) | Err(at)) = self.search(key);
        self.chunks.range(first..).flat_map(|chunk| chunk.iter()).skip(at)
    }

    /// Iterates over the entries behind `key`, or over all.
    pub(in crate::actors) fn iter_after(&self, key: Option<K>) -> impl Iterator<Item = &(K, V)> {
        let (first, at) = key.map_or((0, Err(0)), |key| self.search(&key));
        let skipped = match at {
            Ok(found) => found + 1,
            Err(next) => next,
        };
        self.chunks.range(first..).flat_map(|chunk| chunk.iter()).skip(skipped)
    }
}

impl<K: Ord + Clone + Serialize, V: Clone + Serialize> Serialize for SortedMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.len))?;
        for entry in self.iter() {
            list.serialize_element(entry)?;
        }
        list.end()
    }
}

impl<'de, K: Ord + Clone + Deserialize<'de>, V: Clone + Deserialize<'de>> Deserialize<'de>
    for SortedMap<K, V>
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor<K, V>(PhantomData<(K, V)>);

        impl<'de, K: Ord + Clone + Deserialize<'de>, V: Clone + Deserialize<'de>> de::Visitor<'de>
            for Visitor<K, V>
        {
            type Value = SortedMap<K, V>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a list of entries")
            }

            fn visit_seq<A: de::SeqAccess<'de>>(
                self,
                mut list: A,
            ) -> Result<Self::Value, A::Error> {
                let mut map = SortedMap::default();
                while let Some((key, value)) = list.next_element()? {
                    map.insert(key, value);
                }
                Ok(map)
            }
        }

        deserializer.deserialize_seq(Visitor(PhantomData))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::mix;
    use std::collections::BTreeMap;

    #[test]
    fn a_sorted_map_behaves_like_a_btree_map_and_leaves_its_clones_unchanged() {
        let mut map = SortedMap::default();
        let mut model = BTreeMap::new();
        let mut clones = Vec::new();

        for step in 0..5000 {
            let key = mix(!step) % 80;
            match mix(step) % 9 {
                0..=3 => {
                    map.insert(key, step);
                    model.insert(key, step);
                }
                4 => assert_eq!(map.remove(&key), model.remove(&key)),
                5 => assert_eq!(map.pop_first(), model.pop_first()),
                6 => assert_eq!(
                    map.get_mut(&key).map(|value| *value += 1),
                    model.get_mut(&key).map(|value| *value += 1)
                ),
                7 => assert_eq!(
                    map.toggle(key, step),
                    model.remove(&key).is_none() && model.insert(key, step).is_none()
                ),
                _ => clones.push((map.clone(), model.clone())),
            }

            assert_eq!((map.get(&key), map.len()), (model.get(&key), model.len() as u64));
            assert!(
                map.iter_after(Some(key))
                    .map(|(key, value)| (key, value))
                    .eq(model.range(key + 1..))
            );
        }
        assert!(clones.into_iter().all(|(map, model)| map.iter().copied().eq(model)));
    }
}
