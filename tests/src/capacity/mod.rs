//! Simulation with finite resources: links with a rate and a round trip, shared uplinks, and slow disks.
//!
//! The replicas have the default settings, and requests have their real sizes. A run has up to two passing
//! faults. Beside the usual properties, it checks that the outage ends after its cause, that no view waits for a slow
//! replica, and that reads succeed wherever writes do. It also counts the bytes.

mod availability;
mod documents;
mod faults;
mod group;
mod judge;
mod links;
mod plan;
mod readers;
mod writer;

pub use faults::Fault;
pub use judge::{Outcome, run};
pub use plan::Plan;

/// Time passes in steps of a millisecond.
type Millis = u64;
