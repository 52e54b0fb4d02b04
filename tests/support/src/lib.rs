//! What the tests of several packages share. A function here panics unless the test may expect its error.
//!
//! [`ReplicaNetwork`] connects replicas in the test's process, and [`ProcessGroup`] is a group of processes. [`until`] and
//! [`Wait`] wait for a condition, and [`web`] is an HTTP client. `tests/MAP.md` has examples.
#![allow(missing_debug_implementations, reason = "no test prints these types")]

#[cfg(unix)]
pub mod browser;
pub mod certificates;
mod directory;
mod disk;
mod message_pack;
mod network;
mod process;
mod process_group;
mod random;
mod recorder;
mod replica_network;
mod waiting;
pub mod web;

// Cargo.toml lists these only for their features, which cargo would report as unused.
use {syn as _, tower_http as _};

pub use directory::Directory;
pub use disk::{Disk, Fault};
pub use message_pack::message_pack;
pub use network::{free_ports, get, http, probe_port};
pub use process::{Process, command};
pub use process_group::{Ports, ProcessGroup};
pub use random::Random;
pub use recorder::{Metrics, Series};
pub use replica_network::ReplicaNetwork;
pub use waiting::{PATIENCE, Wait, until, until_some};
