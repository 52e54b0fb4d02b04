//! The `StateMachine` trait.

use crate::{
    Payload, Queries, Snapshot,
    encoding::{on_disk::OnDisk, results::ResultHooks},
    util::random::mix,
};
use vsr_core::{Entry, OpNumber, Origin, RequestNumber, SessionId, ViewNumber, Work, WorkItem};

/// The context of a committed operation, which is the same on every replica.
///
/// Apart from the state and the operation, this is the only input that [`StateMachine::handle_commit`] may
/// use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Commit {
    /// The position of the operation in the log.
    pub op: OpNumber,
    /// The view in which the operation was proposed.
    pub view: ViewNumber,
    /// The replicated time, in nanoseconds since the Unix epoch.
    ///
    /// It increases with every operation, and advances like a monotonic clock while the group runs, so you
    /// can add a duration to it to compute an expiry time. It equals wall-clock time while the primaries'
    /// clocks are correct. After a clock error it runs 1% faster or slower until it matches again. See
    /// [`Handle::replicated_time`](crate::Handle::replicated_time).
    pub timestamp: u64,
    /// The session and the number of the request, or `None` for a tick.
    pub request: Option<(SessionId, RequestNumber)>,
    /// A seed for random numbers, which is the same on every replica.
    pub seed: u64,
    /// The active [version](StateMachine::VERSION) of the state machine.
    pub version: u32,
}

impl Commit {
    /// Returns the context of the operation at `index` in a committed entry. You need this only to drive a
    /// state machine without this crate's runtime.
    ///
    /// # Panics
    /// If `index` is out of bounds.
    #[must_use]
    #[inline]
    pub fn of(entry: &Entry, index: usize) -> Self {
        Self::at(entry.op(index), entry.view(), entry.timestamp(index), entry.origin(index))
    }

    /// Returns the context that the result of a request will have.
    #[doc(hidden)]
    #[must_use]
    pub fn of_work(work: &Work, item: &WorkItem) -> Self {
        Self::at(item.op, work.view(), item.timestamp, item.origin).in_version(work.version())
    }

    /// Describes an operation that a restore makes up, and that no log has.
    #[doc(hidden)]
    #[must_use]
    pub fn unlogged(op: OpNumber, timestamp: u64) -> Self {
        Self::at(op, ViewNumber(0), timestamp, Origin::Tick)
    }

    #[inline]
    fn at(op: OpNumber, view: ViewNumber, timestamp: u64, origin: Origin) -> Self {
        let request = match origin {
            Origin::Request { session, request, .. } => Some((session, request)),
            Origin::Tick | Origin::Register { .. } | Origin::Change => None,
        };
        Self { op, view, timestamp, request, seed: mix(timestamp ^ mix(op.0)), version: 0 }
    }

    /// Returns this context with `version` as the active version.
    #[must_use]
    pub fn in_version(self, version: u32) -> Self {
        Self { version, ..self }
    }
}

/// A deterministic state machine: the same operations in the same order must produce the same replies and the
/// same state.
///
/// Only [`handle_commit`](Self::handle_commit) is required. It must not use a clock, a random source, or any
/// input other than its arguments and the state. A `HashMap` is fine as long as its iteration order does not
/// affect a reply. Return application errors in the reply type, because a panic stops the replica.
///
/// ```
/// use std::time::Duration;
/// use vsr_replica::prelude::*;
///
/// /// A lease that expires automatically.
/// #[derive(Default, Serialize, Deserialize)]
/// struct Lease { until: Option<u64> }
///
/// impl StateMachine for Lease {
///     type Operation = u64; // the duration in nanoseconds
///     type Reply = bool;
///     fn handle_commit(&mut self, commit: &Commit, nanoseconds: u64) -> bool {
///         let free = self.until.is_none();
///         if free { self.until = Some(commit.timestamp + nanoseconds); }
///         free
///     }
///     fn next_tick(&self) -> Option<u64> { self.until }
///     fn handle_tick(&mut self, _commit: &Commit) { self.until = None; }
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Cluster::in_process(3, Lease::default).await?;
/// let lease = cluster.client();
/// assert!(lease.request(1_000_000_000).await?);
/// assert!(!lease.request(1_000_000_000).await?);
/// tokio::time::sleep(Duration::from_secs(2)).await;
/// assert!(lease.request(1_000_000_000).await?);
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
///
/// # If the state machine is not deterministic
/// A replica that differs from a quorum stops. [`Snapshot::digest`] says what the replicas compare.
/// Take the time from [`Commit::timestamp`] and random numbers from [`Commit::seed`], which are the
/// same on all replicas. A simulation of `vsr-test` finds most such bugs.
///
/// # If it panics
/// A panic in `handle_commit` stops the replica with [`Poisoned`](crate::ReplicaError::Poisoned).
/// The operation is never skipped, so it may stop all replicas. A panic in a read fails only that
/// read.
///
/// # If it is slow
/// `handle_commit` runs on the replica's task, which sends no heartbeats meanwhile. A call that
/// outlasts the [heartbeat timeout](crate::Config::heartbeat_timeout), 500 ms by default, can make
/// the backup replicas replace the primary. A slow actor cannot do that, because its handler runs
/// on another thread.
///
/// A large state has occasional slow operations, as when a `HashMap` grows. So if the last snapshot
/// had 16 MiB or more, the primary announces each commit before it applies it. The backup replicas
/// are then busy at the same time, and do not count that time towards their timeout. They replace
/// the primary only if it is slower than they are by a whole timeout.
///
/// If CPU cache misses on a large state slow operations down, implement
/// [`prefetch`](Self::prefetch) and set [`PREFETCH`](Self::PREFETCH). If snapshots cause pauses,
/// see [`Snapshot`].
pub trait StateMachine: Snapshot + Sized {
    /// The operation that clients submit.
    type Operation: Payload;
    /// The reply that clients receive.
    type Reply: Payload;

    /// The newest version of the state machine's behaviour that this binary supports.
    ///
    /// During a rolling upgrade, replicas with different binaries must execute the same log identically. So
    /// put every change of behaviour behind a new version, and check the active version in
    /// [`Commit::version`]. The group activates the next version automatically, at one position in the log,
    /// as soon as the binaries of all voters support it.
    /// [`Config::hold_version`](crate::Config::hold_version) prevents that. A new group starts at the version
    /// of its founding replicas, so you can remove the code for versions that no group uses any more.
    ///
    /// A replica whose binary does not support the active version refuses to start.
    ///
    /// `docs/change-a-state-machine.md` has the rules for each change.
    const VERSION: u32 = 0;

    /// The version from which operations, replies and the state are encoded with the names of their fields
    /// and variants. Use `Some(0)` for any state machine that is stored on disk.
    ///
    /// With names, a type may gain a variant or a `#[serde(default)]` field, lose a field, or change their
    /// order. Without names, a replica refuses data that was written with other types. Named encoding takes
    /// about twice the bytes and two to three times as long. Data from before this version stays readable.
    /// Types with a custom encoding are not affected.
    const NAMED_SINCE: Option<u32> = None;

    /// The maximum number of operations that are passed to [`prefetch`](Self::prefetch) at a time. Values
    /// from 16 to 32 suit current processors. Values below 2 disable prefetching.
    const PREFETCH: usize = 0;

    /// Set this to `Some(Self::clone)` if the state is cheap to clone. A snapshot is then encoded from a
    /// clone, and operations continue meanwhile. By default they [wait](Snapshot) until the state is encoded.
    ///
    /// The function runs on the replica's task, so do not clone a large `HashMap` this way. Keep
    /// large parts of the state in a [`CowMap`](crate::CowMap), which also reads the snapshots of a
    /// `HashMap`. An `Arc` suits only parts that rarely change, because `Arc::make_mut` copies the
    /// whole part in `handle_commit`. The clone must not see later changes, so it must not share a
    /// `Mutex` or another cell with the original.
    ///
    /// ```
    /// use vsr_replica::{CowMap, prelude::*};
    ///
    /// #[derive(Clone, Default, Serialize, Deserialize)]
    /// struct Visits(CowMap<String, u64>);
    ///
    /// impl StateMachine for Visits {
    ///     type Operation = (String, u64);
    ///     type Reply = Option<u64>;
    ///     const CLONE_FOR_SNAPSHOT: Option<fn(&Self) -> Self> = Some(Self::clone);
    ///
    ///     fn handle_commit(&mut self, _: &Commit, (page, count): (String, u64)) -> Option<u64> {
    ///         self.0.insert(page, count)
    ///     }
    /// }
    /// ```
    const CLONE_FOR_SNAPSHOT: Option<fn(&Self) -> Self> = None;

    /// The default [name](crate::ClientPort::name) at a client port, in place of the type's name.
    #[doc(hidden)]
    const PORT_NAME: Option<&'static str> = None;

    /// Returns what events call the state machine and its messages, in place of the names of their types.
    #[doc(hidden)]
    const EVENT_NAME: Option<fn() -> &'static str> = None;

    /// Lets the group log results instead of requests.
    #[doc(hidden)]
    const RESULT_HOOKS: Option<ResultHooks<Self>> = None;

    /// Lets the replica keep the state on disk.
    #[doc(hidden)]
    const ON_DISK: Option<fn(&mut Self) -> &mut dyn OnDisk> = None;

    /// Applies one committed operation and returns its reply.
    ///
    /// Every replica calls this once for each operation, in log order. It runs on the replica's task and must
    /// not block.
    fn handle_commit(&mut self, commit: &Commit, operation: Self::Operation) -> Self::Reply;

    /// Returns the [version](Self::VERSION) that introduced `operation`.
    ///
    /// Older binaries cannot execute the operation, so a client sends it only once that version is active. If
    /// its deadline passes first, the client returns [`NotInForce`](crate::RequestError::NotInForce).
    ///
    /// ```
    /// use vsr_replica::prelude::*;
    ///
    /// /// Version 0 counted in twos. Version 1 counts in ones and adds a reset.
    /// #[derive(Default, Serialize, Deserialize)]
    /// struct Clicks(u64);
    ///
    /// #[derive(Serialize, Deserialize)]
    /// enum Ask { Click, Reset }
    ///
    /// impl StateMachine for Clicks {
    ///     type Operation = Ask;
    ///     type Reply = u64;
    ///     const VERSION: u32 = 1;
    ///     const NAMED_SINCE: Option<u32> = Some(0);
    ///
    ///     fn introduced_in(ask: &Ask) -> u32 {
    ///         match ask {
    ///             Ask::Click => 0,
    ///             Ask::Reset => 1,
    ///         }
    ///     }
    ///
    ///     fn handle_commit(&mut self, commit: &Commit, ask: Ask) -> u64 {
    ///         match ask {
    ///             Ask::Click => self.0 += if commit.version >= 1 { 1 } else { 2 },
    ///             Ask::Reset => self.0 = 0,
    ///         }
    ///         self.0
    ///     }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let clicks = Cluster::in_process(3, Clicks::default).await?; // starts at version 1
    /// assert_eq!(clicks.client().request(Ask::Click).await?, 1);
    /// assert_eq!(clicks.client().request(Ask::Reset).await?, 0);
    /// # Ok(clicks.shutdown().await?)
    /// # }
    /// ```
    fn introduced_in(operation: &Self::Operation) -> u32 {
        let _ = operation;
        0
    }

    /// Lets the state machine load the memory that the next operations will use. `operations` has at least
    /// two elements and at most [`PREFETCH`](Self::PREFETCH).
    ///
    /// This helps when the state is larger than the CPU caches. The cache misses of independent reads overlap
    /// here, whereas `handle_commit` would wait for each one in turn.
    ///
    /// This is only a hint. Replicas see different sets of operations, so neither the replies nor the state
    /// may depend on it. A panic in this method is ignored. The method is not called for entries with traces,
    /// or while individual operations are being logged or observed.
    ///
    /// ```
    /// # use vsr_replica::prelude::*;
    /// #[derive(Clone, Default, Serialize, Deserialize)]
    /// struct Hits(Vec<u64>);
    ///
    /// impl StateMachine for Hits {
    ///     type Operation = usize;
    ///     type Reply = ();
    ///     const PREFETCH: usize = 32;
    ///
    ///     fn prefetch(&self, pages: &[usize]) {
    ///         for page in pages {
    ///             std::hint::black_box(self.0.get(*page).copied());
    ///         }
    ///     }
    ///
    ///     fn handle_commit(&mut self, _: &Commit, page: usize) {
    ///         if let Some(hits) = self.0.get_mut(page) {
    ///             *hits += 1;
    ///         }
    ///     }
    /// }
    /// ```
    fn prefetch(&self, operations: &[Self::Operation]) {
        let _ = operations;
    }

    /// Returns the earliest replicated time at which [`handle_tick`](Self::handle_tick) has work to do, in
    /// nanoseconds since the Unix epoch, or `None` if no tick is needed.
    fn next_tick(&self) -> Option<u64> {
        None
    }

    /// Called when replicated time reaches the value of [`next_tick`](Self::next_tick). A tick is committed
    /// through the log like an operation, so every replica handles it at the same position.
    ///
    /// Afterwards, `next_tick` must return a later time or `None`.
    /// `examples/replica/replicated_time.rs` is a complete example.
    fn handle_tick(&mut self, commit: &Commit) {
        let _ = commit;
    }

    /// Returns the queries that every client port of this state machine answers.
    #[doc(hidden)]
    fn port_queries() -> Queries<Self> {
        Queries::new()
    }
}
