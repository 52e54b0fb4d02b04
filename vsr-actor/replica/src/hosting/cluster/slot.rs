//! One replica's place in a cluster.

use super::{launching::AnyHandle, storage::ReplicaStorage};
use crate::{Health, ReplicaError, Status};
use parking_lot::{Mutex, MutexGuard};
use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};
use vsr_core::{ReplicaId, StopReason};

/// The data of a replica that outlives its task.
pub(super) struct Slot {
    pub(super) id: ReplicaId,
    /// Whether the replica joins the group when its storage is empty, instead of founding one.
    pub(super) joins: AtomicBool,
    /// The group has removed it.
    pub(super) has_left: AtomicBool,
    pub(super) storage: ReplicaStorage,
    state: Mutex<SlotState>,
    /// Held while the replica stops or starts, so that two tasks never use its storage.
    pub(super) changing: tokio::sync::Mutex<()>,
}

pub(super) struct SlotState {
    pub(super) handle: Option<Arc<dyn AnyHandle>>,
    /// The replica's status when it last crashed.
    pub(super) last: Option<Status>,
    pub(super) starts: u64,
}

impl Slot {
    pub(super) fn new(data_dir: Option<&Path>, id: ReplicaId, joins: bool) -> Self {
        Self {
            id,
            joins: joins.into(),
            has_left: false.into(),
            storage: ReplicaStorage::new(data_dir, id),
            state: Mutex::new(SlotState { handle: None, last: None, starts: 0 }),
            changing: tokio::sync::Mutex::new(()),
        }
    }

    /// Returns whether the group has removed this replica, through the cluster or through a handle.
    pub(super) fn has_left(&self) -> bool {
        let state = self.state();
        let health = state.handle.as_ref().map(|handle| handle.status().health);
        let was_told = matches!(
            health,
            Some(Health::Failed(ReplicaError::Fenced(StopReason::Removed { .. })))
        );
        was_told || self.has_left.load(Relaxed)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, SlotState> {
        // Only single assignments happen under this lock, so the state stays consistent after a panic.
        self.state.lock()
    }
}
