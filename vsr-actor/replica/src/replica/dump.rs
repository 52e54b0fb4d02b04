//! A replica's internal state, for tests and debugging.

use serde::Serialize;
use vsr_core::{ClusterId, GroupId, PeerFlow, ReplicaId, Status};

/// A replica's internal state at one moment, as returned by [`Handle::dump`](crate::Handle::dump). Later
/// releases may add fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Dump {
    /// The cluster.
    pub cluster: ClusterId,
    /// The group.
    pub group: GroupId,
    /// The members of the group, in the order in which they become primary. Empty before the replica has
    /// joined.
    pub members: Vec<ReplicaId>,
    /// The replica's view, role and log positions.
    pub protocol: Status,
    /// How many operations each other member is behind. Only the primary fills this in, and it omits
    /// unreachable members.
    pub behind: Vec<(ReplicaId, u64)>,
    /// The data that is on its way to each peer.
    pub flows: Vec<PeerFlow>,
    /// The lengths of the replica's queues.
    pub mailboxes: Depths,
    /// Requests that this replica has passed to the protocol, and not answered yet.
    pub waiting_requests: usize,
    /// Clients whose session is not open yet.
    pub waiting_registrations: usize,
    /// Reads that the protocol has not answered yet.
    pub waiting_reads: usize,
    /// Writes that the storage has not reported as durable.
    pub pending_writes: u64,
    /// Why the storage is stalled, if it is waiting for disk space, memory or file descriptors.
    pub storage_stalled: Option<String>,
    /// Whether a snapshot is being written.
    pub writing_snapshot: bool,
    /// Why the last snapshot failed, if it did. The log is not trimmed until a snapshot succeeds.
    pub snapshot_failed: Option<String>,
    /// The `VsrServer`'s pending work. `None` for a plain state machine.
    pub callbacks: Option<Callbacks>,
}

/// How many messages wait in each queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Depths {
    /// Commands from the replica's [`Handle`](crate::Handle).
    pub control: usize,
    /// Messages from other replicas.
    pub peers: usize,
    /// Clients with requests that the replica has not taken yet.
    pub clients: usize,
    /// Reads that bypass the log.
    pub reads: usize,
    /// Calls, casts and infos.
    pub calls: usize,
}

/// A `VsrServer`'s pending timers and spawned work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Callbacks {
    /// Timers that have not fired yet, or that repeat.
    pub timers: usize,
    /// Spawned work that has not completed.
    pub spawned: usize,
}
