//! The interface of a state machine that keeps its state in [`Records`], and takes checkpoints instead of snapshots.
//!
//! Only `Actors` and its simulation use it, and it may change in any release.
#![allow(missing_debug_implementations, missing_docs, reason = "these items are hidden")]

pub use crate::storage::BackupReader;
pub use vsr_disk::{EngineSet, ReadError};

use crate::util::tasks::Boxed;
use serde::{Deserialize, Serialize};
use std::{error::Error, sync::Arc};
use vsr_core::OpNumber;
use vsr_disk::{Checkpoint, Records, RecordsConfig};

pub type Failed = Box<dyn Error + Send + Sync>;

/// Makes a checkpoint of a frozen state. It may block, and the previous durable checkpoint must be published.
pub type Plan = Box<dyn FnOnce() -> Result<Arc<Checkpoint>, Failed> + Send>;

/// None of its methods blocks.
pub trait OnDisk {
    /// Says where records go, before the first restore. `opened` is the checkpoint that this will read.
    fn attach(&mut self, records_config: RecordsConfig, opened: Option<Arc<Checkpoint>>);
    /// Returns `None` until the first checkpoint.
    fn records(&self) -> Option<&Arc<Records>>;
    /// Freezes the changes, or returns `None` if the state still needs a whole snapshot.
    fn checkpoint(&mut self) -> Option<Plan>;
    /// Gives up the changes that a published checkpoint has. Dropping them takes a while.
    fn release(&mut self) -> Option<Box<dyn Send>>;
    fn unsaved(&self) -> Unsaved;
    fn actor_count(&self) -> u64;
    /// Whether the group can no longer return to a release that does not know rewritten records.
    fn may_rewrite(&self) -> bool;
    /// Identifies the last erasure that the group has begun.
    fn erasure(&self) -> Option<u64>;
    /// That erasure includes the replies of the sessions that have been idle since this operation.
    fn erased_replies(&self) -> OpNumber;
    fn disk_status(&mut self) -> &mut DiskStatus;
}

/// The data directory of one replica. The sizes are at most a minute old, and 0 if they are not known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct DiskStatus {
    /// The size of all its files.
    pub file_bytes: u64,
    /// The size of its volume.
    pub volume_bytes: u64,
    /// The free space of that volume.
    pub free_bytes: u64,
    /// The free space below which the replica is short of space. See [`disk_reserve_bytes`](crate::Config::disk_reserve_bytes).
    pub reserve_bytes: u64,
    /// While the records are rewritten, about how many of their bytes are done.
    pub rewritten_bytes: Option<u64>,
    /// The replicated time at which the last erasure of actors began that it has finished.
    pub erased_through: Option<u64>,
    /// Why a rewrite or an erasure makes no progress.
    pub obstacle: Option<String>,
    /// Whether this is the primary, and too few of the voters that it reaches have room. It then refuses new work.
    pub is_quorum_short: bool,
    /// Whether this is the primary, and counts on a quorum with room even if its own volume is short.
    #[serde(skip)]
    pub(crate) has_room_elsewhere: bool,
}

impl DiskStatus {
    /// Returns whether the free space is below the reserve. New work needs a reachable majority that has room.
    #[must_use]
    pub fn is_nearly_full(&self) -> bool {
        self.free_bytes < self.reserve_bytes
    }
}

/// A primary needs no more space than a backup does, so it takes work until it has handed its role over. But a
/// replica's silence means that it has room only if `all_report_shortages`.
pub fn refuses_new_work(status: &DiskStatus, all_report_shortages: bool) -> bool {
    let has_majority_room = status.has_room_elsewhere && all_report_shortages;
    status.is_quorum_short || status.is_nearly_full() && !has_majority_room
}

/// The changes that are only in memory and in the log.
pub struct Unsaved {
    /// The memory of those that are not frozen.
    pub newest: u64,
    /// The number of checkpoints that have frozen some, and the memory of all but the first of those.
    pub layers: usize,
    pub behind_first: u64,
}

/// A read that has captured all that it needs from the state.
pub enum Reading<T> {
    Now(T),
    /// The rest reads the disk, so it must not run on the replica's task.
    Later(Box<dyn FnOnce() -> Result<T, ReadError> + Send>),
}

impl<T: 'static> Reading<T> {
    pub fn later(read: impl FnOnce() -> Result<T, ReadError> + Send + 'static) -> Self {
        Self::Later(Box::new(read))
    }

    pub fn wait(self) -> Result<T, ReadError> {
        match self {
            Self::Now(value) => Ok(value),
            Self::Later(read) => read(),
        }
    }

    /// Waits, for a caller that cannot return an error.
    pub fn expect(self) -> T {
        self.wait().unwrap_or_else(|error| panic!("{error}"))
    }

    pub fn map<U: 'static>(self, change: impl FnOnce(T) -> U + Send + 'static) -> Reading<U> {
        match self {
            Self::Now(value) => Reading::Now(change(value)),
            Self::Later(read) => Reading::later(|| read().map(change)),
        }
    }

    pub fn zip<U: Send + 'static>(self, other: Reading<U>) -> Reading<(T, U)>
    where
        T: Send,
    {
        match (self, other) {
            (Self::Now(one), Reading::Now(other)) => Reading::Now((one, other)),
            (one, other) => Reading::later(|| Ok((one.wait()?, other.wait()?))),
        }
    }
}

/// The answer to a query.
pub enum Answering<T> {
    Now(T),
    /// Another thread reads the disk for it, or runs the application's code.
    Later(Boxed<'static, Result<T, ReadError>>),
}

impl<T: 'static> Answering<T> {
    pub fn map<U: 'static>(self, change: impl FnOnce(T) -> U + Send + 'static) -> Answering<U> {
        match self {
            Self::Now(value) => Answering::Now(change(value)),
            Self::Later(answer) => {
                Answering::Later(Box::pin(async move { answer.await.map(change) }))
            }
        }
    }
}
