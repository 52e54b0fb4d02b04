//! The members that a cluster had in one epoch.

use vsr_core::{EpochNumber, ReplicaId};

/// The members of one epoch.
pub(super) struct Generation {
    pub(super) epoch: EpochNumber,
    pub(super) ids: Vec<ReplicaId>,
    pub(super) voters: usize,
}

impl Generation {
    pub(super) fn of_founders(ids: &[ReplicaId]) -> Self {
        Self { epoch: EpochNumber(0), ids: ids.to_vec(), voters: ids.len() }
    }
}
