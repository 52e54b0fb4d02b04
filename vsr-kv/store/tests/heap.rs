//! Compares the size that `maxmemory` limits with the real use of the heap.
//!
//! The allocator counts for the whole process, so this file has a single test.

use bytes::Bytes;
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use std::alloc::System;
use vsr_actor::Snapshot;
use vsr_kv_store::{ExpiryCondition, Moment, Operation, Store, When};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// The header and padding that `malloc` adds to a block.
const BLOCK_OVERHEAD_BYTES: usize = 24;
/// The shards, which do not depend on the number of keys.
const FIXED_BYTES: usize = 8 << 20;

fn heap_bytes() -> usize {
    let stats = ALLOCATOR.stats();
    let blocks = stats.allocations - stats.deallocations;
    stats.bytes_allocated - stats.bytes_deallocated + blocks * BLOCK_OVERHEAD_BYTES
}

struct Trial {
    store: Store,
    keys: Vec<Bytes>,
    heap_before: usize,
}

impl Trial {
    fn filled(count: usize, key_bytes: usize, value_bytes: usize) -> Self {
        let key = |number: usize| {
            let mut key = number.to_string().into_bytes();
            key.resize(key_bytes, b'k');
            // The first clone of a `Bytes` allocates, which must not count for the store.
            Bytes::from(key).clone()
        };
        let keys = (0..count).map(key).collect();
        let mut trial = Self { keys, heap_before: heap_bytes(), store: Store::default() };
        let value = Bytes::from(vec![b'v'; value_bytes]);
        trial.for_each_key(|key| Operation::SetIfMissing { key, value: value.clone() });
        trial
    }

    fn for_each_key(&mut self, operation: impl Fn(Bytes) -> Operation) {
        for key in &self.keys {
            self.store.apply(Moment::default(), &operation(key.clone()));
        }
    }

    fn expire(&mut self) {
        let (when, condition) = (When::In(1000), ExpiryCondition::Always);
        self.for_each_key(|key| Operation::Expire { key, when, condition });
    }

    /// Describes the excess if the heap grew by more than `bytes_max`.
    fn excess(&self, bytes_max: u64, case: &str) -> Option<String> {
        let used = heap_bytes() - self.heap_before;
        (used > FIXED_BYTES + bytes_max as usize)
            .then(|| format!("{case}: {used} bytes on the heap, estimated {bytes_max}"))
    }
}

#[test]
fn the_estimate_covers_the_heap() {
    // A dropped store is freed by another thread, which would disturb the next measurement.
    let (mut kept, mut failures) = (Vec::new(), Vec::new());
    for (count, key_bytes, value_bytes) in
        [(150_000, 8, 1), (150_000, 40, 1), (50_000, 300, 1), (20_000, 2100, 1), (10_000, 8, 2100)]
    {
        let case = |step| format!("keys of {key_bytes} bytes, values of {value_bytes}, {step}");
        let mut trial = Trial::filled(count, key_bytes, value_bytes);
        let admitted = trial.store.used_bytes();
        failures.extend(trial.excess(admitted, &case("SET")));

        // A full store accepts all of the following, so the first estimate must cover it.
        trial.for_each_key(|key| Operation::Get { key });
        trial.expire();
        failures.extend(trial.excess(admitted, &case("EXPIRE")));

        // A snapshot shares keys and values with the store. Only their slots are copied.
        let snapshot = trial.store.snapshot();
        trial.expire();
        failures.extend(trial.excess(admitted + 150 * count as u64, &case("during a snapshot")));
        kept.push((trial, Some(snapshot)));
    }

    let mut trial = Trial::filled(150_000, 8, 1);
    trial.for_each_key(|key| Operation::GetDelete { key });
    // Each shard may keep a few spare slots.
    failures.extend(trial.excess(4 << 20, "after deleting all keys"));
    kept.push((trial, None));

    let mut trial = Trial::filled(1000, 8, 32 << 10);
    trial.for_each_key(|key| Operation::Append { key, value: "v".into() });
    failures.extend(trial.excess(trial.store.used_bytes() * 17 / 16, "APPEND"));

    assert!(failures.is_empty(), "{failures:#?}");
}
