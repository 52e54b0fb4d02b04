//! The commands that the owner of a replica sends to its task.

use crate::{Dump, Frozen, LogStorage, ReplicaError, ReplyTo, RequestError};
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::{Notify, oneshot};
use vsr_core::{Change, ChangeError, HandOverError, Membership, ProtocolPart, Record, ReplicaId};

/// Receives the outcome of a command.
pub(crate) type Done = oneshot::Sender<Result<(), ReplicaError>>;

/// A command for a replica's task.
pub(crate) enum Control<R> {
    /// End; first hand the view over to another replica, if that is asked for.
    Shutdown { hand_over: bool },
    /// Give an error to somebody whom only the user's `Replies` can answer.
    Reply(ReplyTo<R>, Result<R, RequestError>),
    /// Start on this log; before it has joined only.
    SetLog(Box<dyn LogStorage>, Done),
    /// Be this replica of the group of these members, and join it; once only.
    SetCluster(ReplicaId, Vec<ReplicaId>, Done),
    /// Something about the members of the group.
    Members(MembersCommand),
    /// Tell everything about itself.
    Dump(oneshot::Sender<Dump>),
    /// Freeze the state for a backup, if there is one.
    FreezeForBackup(oneshot::Sender<Option<FrozenBackup>>),
}

/// The frozen state and the metadata that a backup is written from.
pub(crate) struct FrozenBackup {
    /// Whose state it is.
    pub(crate) record: Record,
    pub(crate) part: ProtocolPart,
    pub(crate) frozen: Frozen,
    pub(crate) types: crate::replica::types::TypeCheck,
}

/// An operator's command about the members of the group.
pub(crate) enum MembersCommand {
    /// Ask the members for a sign of life, ahead of a change.
    Confirm,
    /// Propose a change, and answer with the membership that it leads to.
    Change(Change, oneshot::Sender<Result<Membership, ChangeError>>),
    /// Give the members to the transport again, to replace the address from a refused change.
    RepublishToTransport,
    HandOver(Option<ReplicaId>, oneshot::Sender<Result<ReplicaId, HandOverError>>),
}

/// Makes a replica's task stand still, for tests of what others do meanwhile.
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

    /// Waits while paused, and says whether it had to. Only the replica's task may call it.
    pub(crate) async fn passed(&self) -> bool {
        let mut waited = false;
        while self.paused.load(Ordering::Acquire) {
            self.resumed.notified().await;
            waited = true;
        }
        waited
    }
}
