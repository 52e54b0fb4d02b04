//! Iteration by shard and then by key.

use super::Slot;
use std::{collections::btree_map, fmt, iter::FusedIterator, slice};

/// An iterator over entries of a [`CowMap`](crate::CowMap), by shard and then by key.
#[must_use = "iterators are lazy"]
pub struct CowMapIter<'a, K, V> {
    /// The rest of the current shard is in one of these two.
    array: slice::Iter<'a, (K, V)>,
    tree: Option<btree_map::Range<'a, K, V>>,
    later: slice::Iter<'a, Slot<K, V>>,
}

impl<'a, K, V> CowMapIter<'a, K, V> {
    pub(super) fn over(array: &'a [(K, V)]) -> Self {
        Self { array: array.iter(), tree: None, later: [].iter() }
    }

    pub(super) fn with_tree(self, tree: btree_map::Range<'a, K, V>) -> Self {
        Self { tree: Some(tree), ..self }
    }

    pub(super) fn followed_by(self, later: &'a [Slot<K, V>]) -> Self {
        Self { later: later.iter(), ..self }
    }
}

impl<'a, K: Ord, V> Iterator for CowMapIter<'a, K, V> {
    type Item = (&'a K, &'a V);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.array.next() {
                return Some((key, value));
            }
            if let Some(entry) = self.tree.as_mut().and_then(Iterator::next) {
                return Some(entry);
            }
            let shard = self.later.find_map(Option::as_ref)?.iter();
            (self.array, self.tree) = (shard.array, shard.tree);
        }
    }
}

impl<K: Ord, V> FusedIterator for CowMapIter<'_, K, V> {}

impl<K, V> Clone for CowMapIter<'_, K, V> {
    fn clone(&self) -> Self {
        Self { array: self.array.clone(), tree: self.tree.clone(), later: self.later.clone() }
    }
}

impl<K, V> fmt::Debug for CowMapIter<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CowMapIter").finish_non_exhaustive()
    }
}
