//! The servers that are measured, each started as its manual describes for a group on one machine.

pub(crate) mod etcd;
mod floor;
mod group;
mod members;
mod redis;
mod running;
mod system;
mod vsr_kv;

pub(crate) use group::{Endpoints, Failed, Group};
pub(crate) use members::{Timers, eventually};
pub(crate) use running::Running;
pub(crate) use system::{Absent, System, installed};
