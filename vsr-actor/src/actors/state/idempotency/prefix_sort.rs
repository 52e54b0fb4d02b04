//! Sorts by keys that lie scattered in memory.
//!
//! A comparison of two such keys would miss the CPU's cache twice. So this sorts by a copy of their first bytes, and then
//! each group of equal ones by their next bytes.

use vsr_disk::{give_way, give_way_in_sort};

/// The bytes of a key that one round compares. One more byte has their number.
const STEP: usize = 7;

/// A group of up to this many keys stays in the cache while it is sorted, so it needs no further rounds.
const SMALL_GROUP: usize = 16;

pub(super) struct Keyed<'a, T> {
    pub(super) key: &'a [u8],
    pub(super) value: T,
    /// The part of the key that the current round compares.
    digit: u64,
}

impl<'a, T> Keyed<'a, T> {
    pub(super) fn new(key: &'a [u8], value: T) -> Self {
        Self { key, value, digit: 0 }
    }
}

pub(super) fn sort<T>(items: &mut [Keyed<'_, T>]) {
    // Each group comes with the length of the prefix that its keys share.
    let mut unsorted = vec![(items, 0)];

    while let Some((items, depth)) = unsorted.pop() {
        if items.len() <= SMALL_GROUP {
            give_way();
            items.sort_unstable_by_key(|item| item.key);
            continue;
        }

        for item in items.iter_mut() {
            give_way_in_sort();
            item.digit = digit_of(&item.key[depth..]);
        }
        items.sort_unstable_by_key(|item| {
            give_way_in_sort();
            item.digit
        });

        for group in items.chunk_by_mut(|one, other| one.digit == other.digit) {
            if group.len() > 1 && group[0].key.len() >= depth + STEP {
                unsorted.push((group, depth + STEP));
            }
        }
    }
}

/// Returns a number that sorts as the first bytes do. Their count tells a key's end from zeros.
fn digit_of(bytes: &[u8]) -> u64 {
    let bytes = &bytes[..bytes.len().min(STEP)];
    let mut digit = [0; STEP + 1];
    digit[..bytes.len()].copy_from_slice(bytes);
    digit[STEP] = bytes.len() as u8;
    u64::from_be_bytes(digit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::mix;

    #[test]
    fn keys_with_long_common_prefixes_zeros_and_repeats_sort_as_slices_do() {
        let key = |number: u64| {
            let common = std::iter::repeat_n(0, (mix(number) % 24) as usize);
            let rest = (0..mix(!number) % 4)
                .map(|place| [0, 1, 7, 255][(mix(number << 2 | place) % 4) as usize]);
            Vec::<u8>::from_iter(common.chain(rest))
        };
        let keys = Vec::from_iter((0..5000).map(key));

        let mut items = Vec::from_iter(keys.iter().map(|key| Keyed::new(key, ())));
        sort(&mut items);
        assert!(items.is_sorted_by_key(|item| item.key));
    }
}
