//! What a front-end asks of the group of replicas behind it.

use crate::command::{Control, Order};
use crate::store::{Operation, Reply, Store};
use vsr_actor::{FaultTolerance, RequestError};

/// One replica's way into the group.
pub trait Backend: Clone + Send + Sync + 'static {
    /// Becomes the reply.
    type Ticket: Future<Output = Result<Reply, RequestError>> + Send + Unpin;

    /// Puts an operation behind those submitted before, waiting for room if there is none. Operations of one caller are executed
    /// in the order of these calls, without waiting for each other's replies.
    fn submit(&self, operation: Operation)
    -> impl Future<Output = Result<Self::Ticket, RequestError>> + Send;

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
        #[expect(deprecated, reason = "backends written for earlier releases implement only `look`")]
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

    /// Like [`read`](Self::read), for reads of keys that may expire. `read` also returns the first deadline
    /// of the keys that it saw.
    ///
    /// The store's time moves only with the log, so after downtime it still shows keys that have expired. If the deadline has passed, a
    /// read that is not stale is repeated once the log has caught up.
    fn read_unexpired<T: Send + 'static>(
        &self,
        freshness: Freshness,
        read: impl Fn(&Store) -> (T, Option<u64>) + Send + Sync + 'static,
    ) -> impl Future<Output = Result<T, RequestError>> + Send + 'static {
        self.read(freshness, move |store| read(store).0)
    }

    /// How many milliseconds replicated time is ahead of the time of day here: below zero, if it is behind. With `sure` an answer that is
    /// a guess is made certain first, for which the group must be there.
    fn time_ahead(&self, sure: bool) -> impl Future<Output = Result<i64, RequestError>> + Send {
        let _ = sure;
        async { Ok(0) }
    }

    /// The replica behind this front-end.
    fn replica(&self) -> u64;

    /// What each replica says of itself.
    fn replicas(&self) -> Vec<ReplicaLine>;

    /// Whether clients may crash and cut off replicas.
    fn is_dev(&self) -> bool;

    /// Does something to the group. The text of an error is for the person who asked.
    fn control(&self, order: Control) -> impl Future<Output = Result<(), String>> + Send;

    /// Who belongs to the group, as the replica behind this front-end knows it.
    fn members(&self) -> impl Future<Output = MembersReport> + Send {
        async { MembersReport::default() }
    }

    /// Returns how many more failures the group survives, if the replica behind this front-end knows.
    fn fault_tolerance(&self) -> Option<FaultTolerance> {
        None
    }

    /// Changes who belongs to the group, or who leads it. The text of an error has its code in front.
    fn order(&self, order: Order) -> impl Future<Output = Result<(), String>> + Send {
        let _ = order;
        async { Err("ERR the members of this group do not change".to_owned()) }
    }
}

/// The answer to `VSR.MEMBERS`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembersReport {
    /// How often they have changed.
    pub epoch: u64,
    /// Whether the last change is complete.
    pub settled: bool,
    /// Each of them, and who asks to be one.
    pub members: Vec<MemberLine>,
}

/// A replica in `VSR.MEMBERS`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberLine {
    /// Its number.
    pub id: u64,
    /// `voter`, `learner`, or `outside`: it asks to be one.
    pub role: &'static str,
    /// Where it listens for the others, if that is known.
    pub address: String,
    /// Whether it was heard lately.
    pub heard: bool,
    /// Whether it leads the group.
    pub is_primary: bool,
    /// How many operations it lacks, if the replica that was asked knows that: the primary does.
    pub behind: Option<u64>,
}

/// What a read beside the log reflects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// All that was answered before the read began, to whatever client.
    Linearizable,
    /// The same as long as clocks keep time, at less cost: the primary asks nobody while it holds a lease.
    Leased,
    /// What the replica behind this front-end has executed: it may be long outdated.
    Stale,
}

/// A line of `VSR.STATUS`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaLine {
    /// Its number.
    pub id: u64,
    /// Whether it runs, and what it does.
    pub state: String,
    /// The view it is in; of another process, the view that the own replica is in.
    pub view: u64,
    /// Whether it is the primary of that view.
    pub is_primary: bool,
    /// How far it is, if that is known here.
    pub progress: Option<Progress>,
}

/// How far a replica is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The last operation in its log.
    pub op: u64,
    /// The last operation it knows to be committed.
    pub commit: u64,
    /// The last operation it executed.
    pub applied: u64,
}

impl ReplicaLine {
    /// Whether it cannot answer yet, but will.
    pub(super) fn is_loading(&self) -> bool {
        matches!(self.state.as_str(), "forming" | "recovering")
    }
}
