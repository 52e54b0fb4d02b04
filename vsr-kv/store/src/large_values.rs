//! The lengths of large values, for tasks that must estimate the work of an operation without waiting for the
//! replica.

use super::Store;
use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::BTreeMap,
    hash::{BuildHasher, RandomState},
    sync::{Arc, Weak},
};

/// Lengths by the hash of their key. The hash is seeded, so that a client cannot hide a value behind a
/// collision.
#[derive(Debug, Default)]
struct Lengths {
    hasher: RandomState,
    by_hash: Mutex<BTreeMap<u64, usize>>,
}

impl Lengths {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, usize>> {
        self.by_hash.lock()
    }
}

/// The side that the store writes. It is derived from the entries, and is not part of a snapshot or digest.
#[derive(Debug, Default)]
pub(super) struct Index(Arc<Lengths>);

impl PartialEq for Index {
    /// Equal stores have different seeds.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Index {
    /// Records a change of length. A missing key has length 0.
    pub(super) fn update(&self, key: &[u8], old: usize, new: usize) {
        if old == new || old.max(new) < LargeValues::BYTES_MIN {
            return;
        }
        let hash = self.0.hasher.hash_one(key);
        if new < LargeValues::BYTES_MIN {
            self.0.lock().remove(&hash);
        } else {
            self.0.lock().insert(hash, new);
        }
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

/// Shows the lengths of a store's large values to other tasks and threads. The default belongs to no store.
#[derive(Clone, Debug, Default)]
pub struct LargeValues(Weak<Lengths>);

impl LargeValues {
    /// The length from which a value is large.
    pub const BYTES_MIN: usize = 4 << 10;

    /// Returns the length of a key's value if it is large, and 0 if it is small or missing.
    ///
    /// Returns `None` once the store was dropped or has restored a snapshot. Call [`Store::large_values`]
    /// again then.
    #[must_use]
    pub fn length(&self, key: &[u8]) -> Option<usize> {
        let lengths = self.0.upgrade()?;
        let by_hash = lengths.lock();
        if by_hash.is_empty() {
            return Some(0);
        }
        Some(by_hash.get(&lengths.hasher.hash_one(key)).copied().unwrap_or(0))
    }
}

impl Store {
    /// Returns a handle that follows the lengths of this store's large values. A [view](Self::view) reports
    /// none.
    #[must_use]
    pub fn large_values(&self) -> LargeValues {
        LargeValues(Arc::downgrade(&self.keys.large().0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Moment, Operation};
    use vsr_actor::Snapshot;

    #[test]
    fn lengths_follow_writes_and_snapshots() {
        const LARGE: usize = LargeValues::BYTES_MIN;
        let set = |bytes| Operation::SetMany { pairs: vec!["k".into(), vec![0; bytes].into()] };
        let mut store = Store::default();
        let values = store.large_values();
        for (operation, length) in [
            (set(LARGE), LARGE),
            (set(LARGE - 1), 0),
            (Operation::Append { key: "k".into(), value: "ab".into() }, LARGE + 1),
            (Operation::Delete { keys: vec!["k".into()] }, 0),
            (set(LARGE), LARGE),
            (Operation::Flush, 0),
            (set(2 * LARGE), 2 * LARGE),
        ] {
            store.apply(Moment::default(), &operation);
            assert_eq!((values.length(b"k"), values.length(b"other")), (Some(length), Some(0)));
        }
        let mut snapshot = Vec::new();
        store.snapshot().write(&mut snapshot).expect("a Vec takes all");
        store.restore(&mut snapshot.as_slice()).expect("a valid snapshot");
        assert_eq!(
            (values.length(b"k"), store.large_values().length(b"k")),
            (None, Some(2 * LARGE))
        );
    }
}
