//! Simulation with finite resources: links with a rate and a round trip, shared uplinks, and slow disks.
//!
//! The replicas have the default settings, and requests have their real sizes. A run has one passing fault at
//! most. Beside the usual properties, it checks that the outage ends after its cause, and counts the bytes.

mod documents;
mod group;
mod judge;
mod links;
mod plan;
mod writer;

pub use judge::{Outcome, run};
pub use plan::{Fault, Plan};

/// Time passes in steps of a millisecond.
type Millis = u64;
