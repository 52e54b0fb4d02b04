//! What the tests of several packages share. Everything here panics instead of returning an error.
#![allow(missing_debug_implementations, reason = "no test prints these types")]

#[cfg(unix)]
pub mod browser;
pub mod certificates;
mod directory;
mod disk;
mod network;
mod process;
mod random;
mod waiting;

pub use directory::Directory;
pub use disk::{Disk, Fault};
pub use network::{free_ports, get, http, probe_port};
pub use process::{Process, command};
pub use random::Random;
pub use waiting::{PATIENCE, until, until_some};
