//! A counter that appears in both the peer's status and the metrics.

use crate::observe::Counter;
use std::sync::atomic::{AtomicU64, Ordering};

/// A counter with a readable value, which also updates a metric.
pub(super) struct Count {
    here: AtomicU64,
    metric: Counter,
}

impl Count {
    pub(super) fn new(metric: Counter) -> Self {
        Self { here: AtomicU64::new(0), metric }
    }

    pub(super) fn add(&self, count: usize) {
        self.here.fetch_add(count as u64, Ordering::Relaxed);
        self.metric.take(count as u64);
    }

    pub(super) fn get(&self) -> u64 {
        self.here.load(Ordering::Relaxed)
    }
}
