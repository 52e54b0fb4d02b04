//! The measurement commands. They print figures and assert no timings, which depend on the machine.
//!
//! They are commands of a published binary, and the manuals of its releases name them, so they must keep working. Add a new
//! measurement to `tests/benches` instead.

mod failover;
mod idle;
mod linearizability;
mod steps;
mod storage;
mod telemetry;
mod throughput;
mod transport;
mod turns;

pub(crate) use failover::failover;
pub(crate) use idle::idle;
pub(crate) use linearizability::linearizability;
pub(crate) use steps::steps;
pub(crate) use storage::storage;
pub(crate) use telemetry::telemetry;
pub(crate) use throughput::{Load, throughput};
pub(crate) use transport::transport;
pub(crate) use turns::turns;

use serde::{Deserialize, Serialize};
use vsr_actor::{Commit, StateMachine};

/// Counts the bytes that it gets. One for all that need no more: the compiler builds a whole replica for
/// each.
#[derive(Default, Serialize, Deserialize)]
struct Bytes(u64);

impl StateMachine for Bytes {
    type Operation = Vec<u8>;
    type Reply = u64;

    fn handle_commit(&mut self, _: &Commit, bytes: Vec<u8>) -> u64 {
        self.0 += bytes.len() as u64;
        self.0
    }
}
