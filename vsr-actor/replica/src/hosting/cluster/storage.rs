//! The storage of a cluster's replicas, which survives their crashes.

use crate::{FileLog, MemoryStorage, ReplicaBuilder, StateMachine, StorageError};
use std::{
    fs,
    path::{Path, PathBuf},
};
use vsr_core::{Membership, ReplicaId};

/// The storage of one replica.
pub(super) enum ReplicaStorage {
    Memory(MemoryStorage),
    Directory(PathBuf),
}

impl ReplicaStorage {
    pub(super) fn new(data_dir: Option<&Path>, id: ReplicaId) -> Self {
        let own = |directory: &Path| Self::Directory(directory.join(format!("replica-{}", id.0)));
        data_dir.map_or_else(|| Self::Memory(MemoryStorage::default()), own)
    }

    /// Returns the latest members that are recorded in this directory, or none if the group was never
    /// reconfigured.
    pub(super) fn members_in(data_dir: &Path) -> Result<Vec<ReplicaId>, StorageError> {
        let Ok(entries) = fs::read_dir(data_dir) else { return Ok(Vec::new()) };
        let mut newest = Membership::default();
        for entry in entries
            .flatten()
            .filter(|entry| entry.file_name().to_string_lossy().starts_with("replica-"))
        {
            let record = FileLog::new(entry.path()).record()?.filter(|record| !record.is_removed());
            let members = record.and_then(|record| record.membership);
            newest = members.filter(|members| members.epoch > newest.epoch).unwrap_or(newest);
        }
        let mut ids: Vec<_> = newest.everybody().map(|member| member.id).collect();
        ids.sort_unstable();
        Ok(ids)
    }

    /// Makes `builder` use this storage.
    pub(super) fn give<M: StateMachine>(&self, builder: ReplicaBuilder<M>) -> ReplicaBuilder<M> {
        match self {
            Self::Memory(storage) => builder.storage(storage.clone()),
            Self::Directory(directory) => builder.data_dir(directory),
        }
    }

    pub(super) fn wipe(&self) -> Result<(), StorageError> {
        match self {
            Self::Memory(storage) => storage.wipe(),
            Self::Directory(directory) => FileLog::new(directory).wipe()?,
        }
        Ok(())
    }

    pub(super) fn lose_log(&self) -> Result<(), StorageError> {
        match self {
            Self::Memory(storage) => storage.lose_log(),
            Self::Directory(directory) => FileLog::new(directory).lose_log()?,
        }
        Ok(())
    }
}
