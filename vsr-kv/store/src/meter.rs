//! The size of the store, which `maxmemory` is compared with.

use super::{Operation, Store, map::Entry};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

/// Memory of an entry besides its key and value: its slot in a shard, spare capacity, allocator overhead and
/// a deadline. The deadline counts even if the key has none, so that a full store has room for `EXPIRE` on
/// every key.
const ENTRY_BYTES: u64 = 320;

/// Shows the [size](Store::used_bytes) of a store to other tasks and threads.
#[derive(Clone, Debug, Default)]
pub struct Meter(Arc<AtomicU64>);

impl Meter {
    /// Returns the size of the store after its latest change.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

fn entry_bytes(key: usize, value: usize) -> u64 {
    ENTRY_BYTES + (key + value) as u64
}

impl Entry {
    pub(super) fn bytes(&self, key: &[u8]) -> u64 {
        entry_bytes(key.len(), self.value.len())
    }
}

impl Store {
    /// Creates an empty store that publishes its size to `meter`.
    #[must_use]
    pub fn with_meter(meter: Meter) -> Self {
        let store = Self { meter: Some(meter), ..Self::default() };
        store.publish_size();
        store
    }

    /// Returns an estimate of the memory that the entries use. Stores with the same content return the same
    /// number.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.keys.size().total
    }

    pub(super) fn publish_size(&self) {
        if let Some(meter) = &self.meter {
            meter.0.store(self.used_bytes(), Ordering::Relaxed);
        }
    }
}

impl Operation {
    /// Returns the most that this operation adds to [`Store::used_bytes`].
    #[must_use]
    pub fn growth_max(&self) -> u64 {
        /// The length of `i64::MIN` as text.
        const NUMBER_BYTES: usize = 20;
        match self {
            Self::Set { key, value, .. }
            | Self::SetIfMissing { key, value }
            | Self::Append { key, value }
            | Self::CompareAndSet { key, new: value, .. } => entry_bytes(key.len(), value.len()),
            Self::Add { key, .. } => entry_bytes(key.len(), NUMBER_BYTES),
            Self::SetMany { pairs } => {
                let (pairs, _) = pairs.as_chunks::<2>();
                pairs.iter().map(|[key, value]| entry_bytes(key.len(), value.len())).sum()
            }
            Self::Transaction { commands, .. } => commands.iter().map(Self::growth_max).sum(),
            Self::Get { .. }
            | Self::GetDelete { .. }
            | Self::GetMany { .. }
            | Self::Delete { .. }
            | Self::Exists { .. }
            | Self::Length { .. }
            | Self::Type { .. }
            | Self::Size
            | Self::Flush
            | Self::GetExpire { .. }
            | Self::Expire { .. }
            | Self::Persist { .. }
            | Self::TimeToLive { .. }
            | Self::ExpiryTime { .. }
            | Self::Keys { .. }
            | Self::Scan { .. }
            | Self::RandomKey { .. } => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Condition, Expiry, Moment, When};
    use vsr_actor::Snapshot;

    #[test]
    fn the_meter_follows_writes_expiry_and_snapshots() {
        let meter = Meter::default();
        let mut store = Store::with_meter(meter.clone());
        let (condition, expiry) = (Condition::Always, Expiry::At(When::In(1)));
        let set = Operation::Set {
            key: "key".into(),
            value: "value".into(),
            condition,
            get: false,
            expiry,
        };
        store.apply(Moment::default(), &set);
        assert_eq!(meter.used_bytes(), set.growth_max());
        store.apply(Moment::default(), &Operation::Append { key: "key".into(), value: "s".into() });
        assert_eq!(meter.used_bytes(), set.growth_max() + 1);
        let mut snapshot = Vec::new();
        store.snapshot().write(&mut snapshot).expect("a Vec takes all");
        store.tick(Moment { timestamp: 2_000_000, op: 1 });
        assert_eq!(meter.used_bytes(), 0);
        store.restore(&mut snapshot.as_slice()).expect("a valid snapshot");
        assert_eq!(meter.used_bytes(), set.growth_max() + 1);
        store.apply(Moment::default(), &Operation::Flush);
        assert_eq!(meter.used_bytes(), 0);
    }
}
