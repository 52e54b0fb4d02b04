//! The counters of a port. They are kept for `INFO` and also exported as metrics, whose values cannot be read
//! back.

use metrics::{Counter, Gauge, counter, describe_counter, describe_gauge, gauge};
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug)]
pub(super) struct Counters {
    replica: String,
    pub(super) connections: Count,
    pub(super) commands: Count,
    refused: Counter,
    clients: Gauge,
}

#[derive(Debug)]
pub(super) struct Count {
    number: AtomicU64,
    metric: Counter,
}

/// Counts a connected client until it is dropped.
pub(super) struct Connected(Gauge);

impl Counters {
    /// Registers the metrics with the recorder that is currently installed.
    pub(super) fn new(replica: u64) -> Self {
        let replica = replica.to_string();
        let count = |metric: Counter| Count { number: AtomicU64::new(0), metric };
        describe_gauge!("vsr_kv_clients", "Connected clients.");
        describe_counter!(
            "vsr_kv_connections_total",
            "Client connections, including refused ones."
        );
        describe_counter!(
            "vsr_kv_connections_refused_total",
            "Connections refused at the connection limit."
        );
        describe_counter!("vsr_kv_commands_total", "Commands received from clients.");
        describe_counter!(ERRORS, "Commands that failed in the group or at maxmemory.");
        Self {
            connections: count(counter!("vsr_kv_connections_total", "replica" => replica.clone())),
            commands: count(counter!("vsr_kv_commands_total", "replica" => replica.clone())),
            refused: counter!("vsr_kv_connections_refused_total", "replica" => replica.clone()),
            clients: gauge!("vsr_kv_clients", "replica" => replica.clone()),
            replica,
        }
    }

    pub(super) fn connected(&self) -> Connected {
        self.clients.increment(1);
        Connected(self.clients.clone())
    }

    pub(super) fn refused(&self) {
        self.refused.increment(1);
    }

    /// Counts a failed command by its error code.
    pub(super) fn failed(&self, error: &'static str) {
        counter!(ERRORS, "replica" => self.replica.clone(), "error" => error).increment(1);
    }
}

const ERRORS: &str = "vsr_kv_errors_total";

impl Count {
    pub(super) fn add(&self, more: u64) {
        self.number.fetch_add(more, Ordering::Relaxed);
        self.metric.increment(more);
    }

    pub(super) fn get(&self) -> u64 {
        self.number.load(Ordering::Relaxed)
    }
}

impl Drop for Connected {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}
