//! Closed-loop load for servers: each client sends its next request when the previous one is answered.
//!
//! The load generator uses one thread, because it shares the machine with the servers and takes CPU time from
//! them. Its own cost per request is measured and printed too.

pub(crate) mod pipelines;
pub(crate) mod resp;
pub(crate) mod tasks;

use hdrhistogram::Histogram;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// Keys that requests go to.
pub(crate) const KEYS: u64 = 16_384;
/// Bytes of a value.
pub(crate) const VALUE_BYTES: usize = 64;
/// The time before the measurement starts.
const WARM_UP: Duration = Duration::from_millis(500);

/// The requests to send, and for how long.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) work: Work,
    pub(crate) clients: usize,
    /// The maximum number of connections that the clients share, or 0 for one each. Clients on a shared
    /// connection do not wait for each other.
    pub(crate) connections: usize,
    pub(crate) time: Duration,
}

/// One kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// Writes a value of 64 bytes to one of the keys.
    Put,
    /// A linearizable read.
    Get,
    /// A linearizable read from a leader that holds a lease.
    LeasedGet,
    /// A read of the local state of the connected replica.
    StaleGet,
}

/// The result of a load.
#[derive(Clone, Debug)]
pub(crate) struct Figures {
    /// The number of replies, including those during the warm-up.
    pub(crate) answered: u64,
    pub(crate) operations_per_second: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    /// Figures that only some loads have. Each name includes the unit.
    pub(crate) more: BTreeMap<String, f64>,
}

impl Figures {
    /// Returns the figures by their names in the results.
    pub(crate) fn named(mut self) -> BTreeMap<String, f64> {
        self.more.insert("operations_per_second".to_owned(), self.operations_per_second);
        self.more.insert("p50_ms".to_owned(), self.p50_ms);
        self.more.insert("p99_ms".to_owned(), self.p99_ms);
        self.more
    }
}

impl Load {
    /// Returns the number of connections. A client uses the one at its index modulo this number.
    pub(crate) fn connection_count(&self) -> usize {
        match self.connections {
            0 => self.clients,
            most => most.min(self.clients),
        }
    }
}

/// Keys in an order that is the same in every run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keys(u64);

impl Keys {
    pub(crate) fn new(number: usize) -> Self {
        Self((number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// Xorshift: spread over the keys.
    pub(crate) fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % KEYS
    }
}

/// The name of a key: 16 bytes.
pub(crate) fn key(number: u64) -> String {
    format!("key:{number:012}")
}

/// Runs a load generator on the current thread. It may spawn local tasks.
pub(crate) fn on_one_thread<T>(run: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    tokio::task::LocalSet::new().block_on(&runtime.map_err(|error| error.to_string())?, run)
}

/// Counts what is answered between the end of the warm-up and the end of the load.
#[derive(Debug)]
pub(crate) struct Recorder {
    begins: Instant,
    ends: Instant,
    answered: u64,
    histogram: Histogram<u64>,
}

impl Recorder {
    pub(crate) fn new(load: &Load, now: Instant) -> Result<Self, String> {
        // Of nanoseconds, up to a minute.
        let histogram =
            Histogram::new_with_bounds(1, 60_000_000_000, 3).map_err(|error| error.to_string())?;
        let begins = now + WARM_UP;
        Ok(Self { begins, ends: begins + load.time, answered: 0, histogram })
    }

    /// Records a reply, and returns whether the load continues.
    pub(crate) fn answered(&mut self, asked: Instant, now: Instant) -> bool {
        self.answered += 1;
        if now >= self.begins && now < self.ends {
            self.histogram.saturating_record((now - asked).as_nanos() as u64);
        }
        now < self.ends
    }

    pub(crate) fn figures(&self) -> Figures {
        let milliseconds = |quantile| self.histogram.value_at_quantile(quantile) as f64 / 1e6;
        Figures {
            more: BTreeMap::new(),
            answered: self.answered,
            operations_per_second: self.histogram.len() as f64
                / (self.ends - self.begins).as_secs_f64(),
            p50_ms: milliseconds(0.5),
            p99_ms: milliseconds(0.99),
        }
    }
}
