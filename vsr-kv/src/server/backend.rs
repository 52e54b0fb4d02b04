//! The interface between a Redis port and the replica group behind it.

use crate::command::{Control, Order};
use crate::store::{Operation, Reply, Store};
use vsr_actor::{FaultTolerance, RequestError};
use vsr_server::members::MembersReport;

/// A Redis port's access to the group, through one replica.
pub trait Backend: Clone + Send + Sync + 'static {
    /// A future that resolves to the reply.
    type Ticket: Future<Output = Result<Reply, RequestError>> + Send + Unpin;

    /// Submits an operation, waiting for capacity if necessary. One caller's operations are executed in the
    /// order of these calls, and may be in flight together.
    fn submit(
        &self,
        operation: Operation,
    ) -> impl Future<Output = Result<Self::Ticket, RequestError>> + Send;

    /// Reads the state without going through the log. The closure may run more than once, at several
    /// replicas.
    ///
    /// Implement this method. The default exists only for backends that implement [`look`](Self::look)
    /// instead.
    fn read<T: Send + 'static>(
        &self,
        freshness: Freshness,
        read: impl Fn(&Store) -> T + Send + Sync + 'static,
    ) -> impl Future<Output = Result<T, RequestError>> + Send + 'static {
        #[expect(
            deprecated,
            reason = "backends written for earlier releases implement only `look`"
        )]
        self.look(freshness, read)
    }

    /// The previous name of [`read`](Self::read).
    #[deprecated(note = "renamed to `read`")]
    fn look<T: Send + 'static>(
        &self,
        freshness: Freshness,
        read: impl Fn(&Store) -> T + Send + Sync + 'static,
    ) -> impl Future<Output = Result<T, RequestError>> + Send + 'static {
        self.read(freshness, read)
    }

    /// Like [`read`](Self::read), for reads of keys that may expire. `read` also returns the earliest
    /// deadline of the keys that it saw.
    ///
    /// The store's time moves only with the log, so after downtime it still shows keys that have expired. If
    /// the deadline has passed, a read that is not stale is repeated once the log has caught up.
    fn read_unexpired<T: Send + 'static>(
        &self,
        freshness: Freshness,
        read: impl Fn(&Store) -> (T, Option<u64>) + Send + Sync + 'static,
    ) -> impl Future<Output = Result<T, RequestError>> + Send + 'static {
        self.read(freshness, move |store| read(store).0)
    }

    /// Returns how many milliseconds replicated time is ahead of the local system clock; negative if it is
    /// behind. If `sure` is set and the replica has only an estimate, this first confirms it, which needs a
    /// quorum.
    fn time_ahead(&self, sure: bool) -> impl Future<Output = Result<i64, RequestError>> + Send {
        let _ = sure;
        async { Ok(0) }
    }

    /// Returns the id of this port's replica.
    fn replica(&self) -> u64;

    /// Returns the status of each replica.
    fn replicas(&self) -> Vec<ReplicaLine>;

    /// Returns whether dev mode is on, in which clients may crash and partition replicas.
    fn is_dev(&self) -> bool;

    /// Injects or repairs a fault. The error text is sent to the client.
    fn control(&self, order: Control) -> impl Future<Output = Result<(), String>> + Send;

    /// Returns the membership, as this port's replica knows it.
    fn members(&self) -> impl Future<Output = MembersReport> + Send {
        async { MembersReport::default() }
    }

    /// Returns how many more failures the group survives, if this port's replica knows.
    fn fault_tolerance(&self) -> Option<FaultTolerance> {
        None
    }

    /// Changes the membership or the primary. The error text starts with a Redis error code.
    fn order(&self, order: Order) -> impl Future<Output = Result<(), String>> + Send {
        let _ = order;
        async { Err("ERR this group does not support reconfiguration".to_owned()) }
    }
}

/// The consistency of a read that bypasses the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// The read sees every write that was acknowledged to any client before the read began.
    Linearizable,
    /// Linearizable as long as the clocks run at the right rate, and cheaper: a primary that holds a lease
    /// needs no quorum.
    Leased,
    /// The read sees what this port's replica has applied, which may be arbitrarily old.
    Stale,
}

/// A replica in `VSR.STATUS`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaLine {
    /// The replica's id.
    pub id: u64,
    /// Its state, such as `normal`, `recovering` or `crashed`.
    pub state: String,
    /// Its view. For a replica in another process, this is the view of the local replica.
    pub view: u64,
    /// Whether it is the primary of that view.
    pub is_primary: bool,
    /// Its log positions, if this process knows them.
    pub progress: Option<Progress>,
}

/// The log positions of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The last operation in its log.
    pub op: u64,
    /// The last operation that it knows to be committed.
    pub commit: u64,
    /// The last operation that it applied.
    pub applied: u64,
}

impl ReplicaLine {
    /// Returns whether the replica is still starting or recovering.
    pub(super) fn is_loading(&self) -> bool {
        matches!(self.state.as_str(), "forming" | "recovering")
    }
}
