//! The outputs of a replica, which its host must perform in order.

use crate::{
    answer::{Answer, Asked, Refusal},
    entry::Entry,
    event::Event,
    id::{OpNumber, ReadId, ReplicaId, WriteId},
    membership::Record,
    message::Message,
    snapshot::{Snapshot, StagePart},
    stop::StopReason,
};
use alloc::{boxed::Box, sync::Arc};
use core::ops::Range;
use smallvec::SmallVec;

/// An action that the host must perform for a replica.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Send a message. The transport may lose, duplicate, delay or reorder it.
    Send {
        /// The receiver.
        to: ReplicaId,
        /// The message.
        message: Message,
    },
    /// Make the write durable, atomically and after all earlier writes. Then report it with
    /// [`Input::Persisted`](crate::Input::Persisted).
    Append(Write),
    /// Apply operations of `entry` to the state machine, and pass each reply to
    /// [`applied`](crate::Replica::applied) before the next input.
    Commit {
        /// The committed entry.
        entry: Entry,
        /// The indices of the operations to apply. Operations that no range covers, such as registrations and
        /// duplicates, are not for the state machine.
        range: Range<usize>,
    },
    /// Answer a client of this replica, if it is still waiting.
    Answer {
        /// The request being answered.
        of: Asked,
        /// The answer.
        answer: Answer,
    },
    /// Run a read on the state as it is after all preceding effects.
    Read {
        /// The read to run.
        id: ReadId,
        /// The last operation that the state reflects.
        at: OpNumber,
    },
    /// Report that a read was refused. The client may retry it at any replica.
    ReadRefused {
        /// The refused read.
        id: ReadId,
        /// Why it was refused.
        reason: Refusal,
    },
    /// Freeze the state as it is after all preceding effects, write it out in the background, and report the
    /// result with [`Input::SnapshotTaken`](crate::Input::SnapshotTaken).
    ///
    /// Commits continue in the meantime, until the log is full. Only one snapshot is in progress at a time,
    /// except that an [`InstallSnapshot`](Self::InstallSnapshot) makes the current one obsolete. The result
    /// of an obsolete snapshot is ignored.
    TakeSnapshot {
        /// The last operation that the state reflects.
        op: OpNumber,
    },
    /// Pass the state machine's digest, or `None`, to [`digested`](crate::Replica::digested) before the next
    /// input. The replicas compare their digests to detect divergence (rule P14).
    TakeDigest {
        /// The last operation that the digest reflects.
        op: OpNumber,
    },
    /// Store a chunk of an incoming snapshot in the background, and report the result with
    /// [`Input::Staged`](crate::Input::Staged). The next chunk only follows after that. Staged chunks need
    /// not survive a crash.
    Stage(Box<StagePart>),
    /// Discard the staged chunks. The result of a pending [`Stage`](Self::Stage) is ignored.
    Unstage,
    /// Replace the state machine's state with the snapshot. Use [`lookup`](crate::Replica::lookup) to answer
    /// the pending requests that the snapshot covers.
    InstallSnapshot(Arc<Snapshot>),
    /// Report an event to logs, metrics or other observers.
    Observe(Event),
    /// Stop the replica. No effect follows this one.
    Stop(StopReason),
}

/// Changes to the storage that must become durable atomically.
#[derive(Clone, Debug)]
pub struct Write {
    /// The id to report in [`Input::Persisted`](crate::Input::Persisted).
    pub id: WriteId,
    /// The new record, if it has changed.
    pub record: Option<Box<Record>>,
    /// Discards the stored snapshot, entries and commit-number, because this write replaces a lost log.
    /// Afterwards the storage is [`Intact`](crate::LogState::Intact) again.
    pub reset: bool,
    /// A snapshot that replaces the previous one.
    pub snapshot: Option<Arc<Snapshot>>,
    /// Discards the entries above this op-number.
    pub truncate_above: Option<OpNumber>,
    /// The entries to append, after any truncation.
    pub entries: Entries,
    /// Allows the storage to delete the entries up to this op-number.
    pub trim_through: Option<OpNumber>,
    /// The current commit-number, which is never above the end of the log.
    pub commit: OpNumber,
}

/// The entries of a write. Most writes have a single entry, which is stored without an allocation.
pub type Entries = SmallVec<[Entry; 1]>;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::Input;

    /// These values move between buffers in every turn. Up to 128 bytes that takes a few
    /// instructions, and above it a call. So large, rare variants are boxed.
    #[test]
    fn messages_inputs_and_effects_are_at_most_128_bytes() {
        assert!(
            size_of::<Message>() <= 112 && size_of::<Input>() <= 128 && size_of::<Effect>() <= 128
        );
    }
}
