//! The primary that a client last saw.

use std::fmt;
use vsr_core::{ReplicaId, ViewNumber};

/// The primary of the latest view that a client or a cluster knows. It is only a hint: the primary may have
/// failed since, or may be on the other side of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PrimaryHint {
    /// The primary.
    pub replica: ReplicaId,
    /// The view in which that replica is the primary.
    pub view: ViewNumber,
}

impl fmt::Display for PrimaryHint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.replica, self.view)
    }
}
