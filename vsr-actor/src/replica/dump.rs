//! Everything a replica can tell about itself, for tests and for people who look for a fault.

use serde::Serialize;
use vsr_core::{ClusterId, GroupId, ReplicaId, Status};

/// The inside of a replica at one moment: see [`Handle::dump`](crate::Handle::dump). Fields are added freely.
///
/// ```
/// use vsr_actor::{Callbacks, Depths, Dump, prelude::*};
///
/// # use vsr_actor::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Cluster::servers(3, Counter::default).await?;
/// let dump: Dump = cluster.handle(cluster.ids()[0])?.dump().await?;
/// let waiting: Depths = dump.mailboxes;
/// let under_way: Callbacks = dump.callbacks.expect("it is no plain state machine");
/// assert_eq!((waiting.calls, under_way.timers), (0, 0));
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Dump {
    /// The cluster.
    pub cluster: ClusterId,
    /// The group.
    pub group: GroupId,
    /// The members of the group, in the order that decides who is primary of which view. None before the replica has joined.
    pub members: Vec<ReplicaId>,
    /// Its place in the protocol.
    pub protocol: Status,
    /// How many operations each of the other members lacks. Only the primary knows; who is not heard is left out.
    pub behind: Vec<(ReplicaId, u64)>,
    /// How much waits for the replica's task.
    pub mailboxes: Depths,
    /// Requests that were handed to the protocol here and have no reply yet.
    pub waiting_requests: usize,
    /// Clients whose session is not open yet.
    pub waiting_registrations: usize,
    /// Reads that the protocol has not answered yet.
    pub waiting_reads: usize,
    /// Writes that the storage has not reported as durable.
    pub pending_writes: u64,
    /// Why the storage writes nothing at the moment, if it waits for room, memory or descriptors.
    pub storage_stalled: Option<String>,
    /// Whether a snapshot is being written.
    pub writing_snapshot: bool,
    /// Why the last snapshot came to nothing, if it did: until one succeeds the log keeps everything.
    pub snapshot_failed: Option<String>,
    /// Of the actor; none for a plain state machine.
    pub callbacks: Option<Callbacks>,
}

/// How many messages wait in each queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Depths {
    /// Orders of the owner.
    pub control: usize,
    /// Messages of other replicas.
    pub peers: usize,
    /// Clients that have requests which were not taken yet.
    pub clients: usize,
    /// Reads beside the log.
    pub reads: usize,
    /// Calls, casts and infos.
    pub calls: usize,
}

/// What an actor has under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Callbacks {
    /// Timers that were started and have not fired, or fire again.
    pub timers: usize,
    /// Asynchronous work that has not come back.
    pub spawned: usize,
}
