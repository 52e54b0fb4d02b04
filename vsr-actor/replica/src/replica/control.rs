//! The commands that the owner of a replica sends to its task.

use crate::{
    Dump, Frozen, LogStorage, ReplicaError, StorageError, client::source::FailedRequests,
    storage::BackupReader,
};
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::{Notify, oneshot};
use vsr_core::{
    Change, ChangeError, HandOverError, Membership, OpNumber, ProtocolPart, Record, ReplicaId,
};

/// Receives the outcome of a command.
pub(crate) type Done = oneshot::Sender<Result<(), ReplicaError>>;

/// A command for a replica's task.
pub(crate) enum Control {
    /// Stop. With `hand_over`, a primary first transfers its role.
    Shutdown { hand_over: bool },
    /// Send errors to callers that only the user's `Replies` can reach.
    Fail(FailedRequests),
    /// Use this storage. Valid only before the replica has joined.
    SetLog(Box<dyn LogStorage>, Done),
    /// Join the group of these members with this id. Valid only once.
    SetCluster(ReplicaId, Vec<ReplicaId>, Done),
    /// Change the members or the primary.
    Members(MembersCommand),
    /// Return the replica's internal state.
    Dump(oneshot::Sender<Dump>),
    /// Freeze the state for a backup, if there is one.
    FreezeForBackup(oneshot::Sender<Option<FrozenBackup>>),
    /// Return a durable checkpoint that includes this operation, or request one.
    CheckpointForBackup(OpNumber, oneshot::Sender<BackupCheckpoint>),
    /// The same for a state of any kind. Unlike a frozen state, a snapshot has the sessions, without which the log
    /// behind it cannot be replayed.
    #[cfg(feature = "archive")]
    SnapshotForArchive(OpNumber, oneshot::Sender<BackupCheckpoint>),
}

pub(crate) enum BackupCheckpoint {
    /// The state is not on disk, or the replica is in no group.
    None,
    NotYet,
    Failed(StorageError),
    Ready(BackupReader),
}

/// The frozen state and the metadata that a backup is written from.
pub(crate) struct FrozenBackup {
    /// The identity of the replica that froze the state.
    pub(crate) record: Record,
    pub(crate) part: ProtocolPart,
    pub(crate) frozen: Frozen,
    pub(crate) types: crate::replica::types::TypeCheck,
}

/// An operator's command about the members of the group.
pub(crate) enum MembersCommand {
    /// Return the transport's addresses of these replicas.
    Addresses(Vec<ReplicaId>, oneshot::Sender<PeerAddresses>),
    /// Check that the members are reachable, before a change.
    Confirm,
    /// Propose a change, and answer with the membership that it leads to. The answer is `None` while the
    /// change must wait for the trial of its version.
    Change(Change, oneshot::Sender<Option<Result<Membership, ChangeError>>>),
    /// Give the members to the transport again, to replace the address from a refused change.
    RepublishToTransport,
    HandOver(Option<ReplicaId>, oneshot::Sender<Result<ReplicaId, HandOverError>>),
    /// Return why a handover to this replica has failed, if that is known.
    HandOverFailure(ReplicaId, oneshot::Sender<Option<HandOverError>>),
}

#[derive(Default)]
pub(crate) struct PeerAddresses {
    pub(crate) members: std::collections::BTreeMap<ReplicaId, String>,
    pub(crate) own_port: Option<u16>,
}

/// Pauses a replica's task, for tests.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    paused: AtomicBool,
    resumed: Notify,
}

impl Pause {
    pub(crate) fn pause(&self) {
        self.paused.store(true, Ordering::Release);
    }

    pub(crate) fn resume(&self) {
        self.paused.store(false, Ordering::Release);
        self.resumed.notify_one();
    }

    pub(crate) fn is_on(&self) -> bool {
        self.paused.load(Ordering::Acquire)
    }

    /// Waits while paused, and returns whether it waited. Only the replica's task may call this.
    pub(crate) async fn passed(&self) -> bool {
        let mut waited = false;
        while self.paused.load(Ordering::Acquire) {
            self.resumed.notified().await;
            waited = true;
        }
        waited
    }
}
