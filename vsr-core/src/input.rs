//! The inputs of a replica, and the stored data that it starts from.

use crate::{
    entry::Entry,
    id::{OpNumber, ReadId, StageId, WriteId},
    membership::Record,
    message::Message,
    run::Request,
    snapshot::Snapshot,
    state::{BlobError, State},
};
use alloc::{sync::Arc, vec::Vec};

/// An input for a replica. The host passes inputs in the order in which it received them.
#[derive(Clone, Debug)]
pub enum Input {
    /// A message from another replica. It may be stale, duplicated or damaged.
    Message(Message),
    /// A request from a client of this replica.
    Request(Request),
    /// A read that bypasses the log. The replica responds with [`Effect::Read`](crate::Effect::Read) or
    /// [`Effect::ReadRefused`](crate::Effect::ReadRefused), unless it stops first.
    Read {
        /// The id that the response will carry.
        id: ReadId,
        /// The consistency that the read requires.
        kind: ReadKind,
    },
    /// This write and all earlier ones are durable (rule P11).
    Persisted(WriteId),
    /// The [`deadline`](crate::Replica::deadline) has passed.
    Timer,
    /// The result of [`Effect::TakeSnapshot`](crate::Effect::TakeSnapshot), which may arrive at any later
    /// time.
    SnapshotTaken {
        /// The op-number from the effect.
        op: OpNumber,
        /// The written state, or the error. After an error the replica retries later, and the log keeps
        /// growing until it is full.
        state: Result<State, BlobError>,
    },
    /// The result of [`Effect::Stage`](crate::Effect::Stage), which may arrive at any later time.
    Staged {
        /// The id from the effect.
        id: StageId,
        /// The result. After an error, all staged chunks count as discarded.
        result: Result<Staged, BlobError>,
    },
    /// Sets the replicated time of the state machine's next tick, in nanoseconds since 1970. `None` cancels
    /// the tick (rule P16).
    NextTick(Option<u64>),
    /// The host is about to stop this replica. A primary hands over its role (rule P2), and any other replica
    /// declines it (rule C20).
    Leave,
}

/// The result of staging a snapshot chunk.
#[derive(Clone, Debug)]
pub enum Staged {
    /// The chunk is stored, and more will follow.
    Part,
    /// The last chunk is stored, and this is the complete state. Its digest must be computed from the
    /// received bytes, because the protocol uses it to verify the snapshot (rule D6).
    Whole(State),
}

/// The consistency that a read requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReadKind {
    /// The read reflects every operation that was answered before the read arrived (rules G2 and G4).
    Linearizable,
    /// Like `Linearizable`, but relies on bounded clock drift: a primary that holds a lease does not contact
    /// the backups (rule G3).
    Leased,
    /// The read reflects at least this operation and all earlier ones. No other replica is contacted.
    After(OpNumber),
}

/// The contents of a replica's storage when it was opened.
#[derive(Clone, Debug, Default)]
pub struct Restored {
    /// The record, or `None` if the storage was never used.
    pub record: Option<Record>,
    /// The latest snapshot.
    pub snapshot: Option<Arc<Snapshot>>,
    /// The log. It may overlap the snapshot, but must not leave a gap after it.
    pub entries: Vec<Entry>,
    /// The highest stored commit-number (rule P3).
    pub commit: OpNumber,
    /// Whether the log can be trusted.
    pub log: LogState,
}

/// Whether the log, the snapshot and the commit-number survived while the replica was down. The record must
/// always survive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogState {
    /// Everything that was reported as persisted is present.
    #[default]
    Intact,
    /// Some data may be missing: it was only in memory, or a part that may have been acknowledged is damaged
    /// (rule F5).
    ///
    /// The replica ignores the snapshot, the entries and the commit-number, and recovers them from the other
    /// replicas. The storage must report this at every start until a write with
    /// [`reset`](crate::Write::reset) is durable.
    Lost,
}
