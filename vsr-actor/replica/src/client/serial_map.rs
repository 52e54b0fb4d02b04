//! Values in the order of their requests' serial numbers.

use slab::Slab;
use std::collections::BTreeMap;

/// An empty map keeps at most this many slots, so that a burst does not hold memory forever.
const IDLE_SLOTS_MAX: usize = 1024;

/// The values are outside of the tree, so that its code is compiled once instead of once per reply type.
pub(super) struct SerialMap<V> {
    slots: BTreeMap<u64, usize>,
    values: Slab<V>,
}

impl<V> SerialMap<V> {
    pub(super) fn new() -> Self {
        Self { slots: BTreeMap::new(), values: Slab::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    pub(super) fn contains(&self, serial: u64) -> bool {
        self.slots.contains_key(&serial)
    }

    pub(super) fn oldest(&self) -> Option<u64> {
        Some(*self.slots.first_key_value()?.0)
    }

    pub(super) fn insert(&mut self, serial: u64, value: V) {
        if let Some(replaced) = self.slots.insert(serial, self.values.insert(value)) {
            self.values.remove(replaced);
        }
    }

    pub(super) fn remove(&mut self, serial: u64) -> Option<V> {
        let value = self.values.remove(self.slots.remove(&serial)?);
        if self.values.is_empty() && self.values.capacity() > IDLE_SLOTS_MAX {
            self.values = Slab::new();
        }
        Some(value)
    }

    /// Visits the values from the newest one, until `visit` returns false.
    pub(super) fn visit_newest_first(&mut self, mut visit: impl FnMut(&mut V) -> bool) {
        for slot in self.slots.values().rev() {
            if !visit(&mut self.values[*slot]) {
                break;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reused_slots_do_not_change_the_order() {
        let mut map = SerialMap::new();
        for (serial, value) in [(1, 'a'), (3, 'x'), (2, 'b'), (3, 'c')] {
            map.insert(serial, value);
        }
        assert_eq!((map.remove(1), map.remove(1)), (Some('a'), None));
        map.insert(4, 'd');
        let mut seen = String::new();
        map.visit_newest_first(|value| {
            seen.push(*value);
            seen.len() < 2
        });
        assert_eq!((&*seen, map.oldest(), map.len()), ("dc", Some(2), 3));
    }

    #[test]
    fn the_memory_of_a_burst_is_freed() {
        let mut map = SerialMap::new();
        (0..5000).for_each(|serial| map.insert(serial, serial));
        (0..5000).for_each(|serial| assert_eq!(map.remove(serial), Some(serial)));
        assert!(map.values.capacity() <= IDLE_SLOTS_MAX);
    }
}
