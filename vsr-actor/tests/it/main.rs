//! Integration tests of the runtime through its public API. Most run on tokio's paused clock; those with
//! sockets or threads use real time.

mod actors;
mod backups;
mod batches;
mod busy_client;
mod callers;
mod changed_types;
mod changes;
mod client;
mod common;
mod deadlines;
mod determinism;
mod divergence;
mod examples;
mod failover;
mod fairness;
mod file_log;
mod former_names;
mod full_disks;
mod groups;
mod histories;
mod history;
mod large_replies;
mod large_states;
mod members;
mod nesting;
mod outcomes;
mod panics;
mod prefetch;
mod primaries;
mod readiness;
mod reads;
mod recovery;
mod remote;
mod replays;
mod replica;
mod resolve;
mod restarts;
mod restoring;
#[cfg(feature = "tls")]
mod security;
mod serde_types;
mod server;
#[cfg(feature = "tls")]
mod settings;
mod slow_snapshots;
mod snapshots;
mod statuses;
mod stored_groups;
mod supervisor;
mod tcp;
mod threads;
mod ticks;
mod traces;
mod upgrades;
mod window;
