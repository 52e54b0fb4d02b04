//! A node hosts replicas of many groups over one transport. A registry finds their handles by name.

mod error;
mod hosted;
mod network;
mod registry;
mod stored;

pub use error::{NodeError, RegistryError};
pub use network::{NodeNetwork, NodeTransport};
pub use registry::Registry;
pub use stored::{Reopened, StoredGroup};

use crate::{Handle, ReplicaBuilder, StateMachine, Transport};
use hosted::Hosted;
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::{
    collections::HashMap,
    fmt,
    path::PathBuf,
    pin::{Pin, pin},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{
        Semaphore,
        mpsc::{self, error::TrySendError},
    },
    task::JoinSet,
    time::timeout,
};
use vsr_core::{ChangeError, GroupId, Message, Place, ReplicaId};

/// Hosts one replica each of many groups, over a shared transport. Clones refer to the same node.
///
/// Every message carries its group id, which [`deliver`](Self::deliver) uses to route it. All replicas of a
/// node have the node's id. Each replica has its own task, mailboxes, storage and view, so the failure of one
/// does not stop the others. With a [`data_dir`](Self::data_dir), each also has its own log files, from which
/// [`reopen`](Self::reopen) starts it again.
///
/// A node keeps its replicas alive until you call [`stop`](Self::stop) or [`shutdown`](Self::shutdown), or
/// until they stop by themselves. Dropping the last clone of the node and a replica's last handle aborts that
/// replica, as in a crash.
///
/// ```
/// use vsr_replica::{ReplicaBuilder, NodeNetwork, ReplicaId, prelude::*, vsr_core::GroupId};
///
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let network = NodeNetwork::default();
/// let ids = [0, 1, 2].map(ReplicaId);
/// let nodes = ids.map(|id| network.node(id));
/// let mut accounts = Vec::new();
/// for node in &nodes {
///     accounts.push(node.start(GroupId(1), ReplicaBuilder::new(node.id(), ids, Counter::default())).await?);
///     node.start(GroupId(2), ReplicaBuilder::new(node.id(), ids, Counter::default())).await?;
/// }
/// assert_eq!(accounts[0].client().request(5).await?, 5);
/// nodes[2].stop(GroupId(2)).await?; // the other two replicas keep serving
/// for node in &nodes {
///     node.shutdown().await?;
/// }
/// # Ok(())
/// # }
/// ```
///
/// # Idle groups
/// The primary of an idle group slows its heartbeats down, to
/// [`idle_heartbeat_interval`](crate::Config::idle_heartbeat_interval). A group is idle only when
/// its log is committed and durable on the primary, no work is in flight, and every live backup
/// replica has answered the last heartbeat. It wakes when any replica has work, and before a
/// [tick](StateMachine::next_tick) is due.
///
/// With the defaults, an idle group notices a failed primary after about 32 s. It notices a failed
/// backup replica within two idle intervals plus `heartbeat_timeout`, or 10.5 s. The backup
/// replicas extend their timeouts by at most ten doublings, so a primary cannot disable failure
/// detection by announcing a very long interval.
///
/// To measure what the slower heartbeats save, run
/// `cargo run --release -p vsr-test -- idle --groups 1000` in the repository.
///
/// # Groups share their connections
/// Over [`Tcp`](crate::Tcp), all groups share one connection to each peer, and each group may have
/// at least 128 KiB in flight. Heartbeats wait behind that data, and if they wait too long, groups
/// fail over. So allow at least 4 Mbit/s for each group that sends large data: 200 Mbit/s if 50
/// groups send snapshots at the same time. If twenty or more groups keep the link full, each
/// mistakes the others' queue for distance and sends more, so raise `heartbeat_timeout` too.
///
/// The groups also share the send queue, so one group can push out the messages of others. The
/// protocol sends them again.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
}

struct Inner {
    id: ReplicaId,
    /// Makes a clone of the shared transport.
    transport: Box<dyn Fn() -> Box<dyn Transport> + Send + Sync>,
    /// The parent directory for the replicas that have no explicit storage.
    data_dir: OnceLock<PathBuf>,
    routes: RwLock<HashMap<GroupId, Route>>,
    /// Distinguishes successive starts of the same group.
    starts: AtomicU64,
    /// Limits the concurrent starts.
    starting: Semaphore,
    unrouted: AtomicU64,
    closed: AtomicBool,
}

/// The destination for a group's messages. It is closed once the replica has stopped.
struct Route {
    start: u64,
    queue: mpsc::Sender<Message>,
    /// `None` while the replica is starting.
    replica: Option<Arc<dyn Hosted>>,
}

impl Route {
    fn is_open(&self) -> bool {
        !self.queue.is_closed() && self.replica.as_ref().is_none_or(|replica| !replica.has_ended())
    }
}

/// The result of [`Node::deliver`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Routed {
    /// The message is in the mailbox of its group's replica.
    Delivered,
    /// The mailbox is full, so the message was dropped. The protocol recovers from the loss.
    Full,
    /// The node runs no replica of the message's group, so the message was dropped and
    /// [counted](Node::unrouted).
    NoSuchGroup,
}

/// The `idle_heartbeat_interval` of a node's groups, unless their configuration sets one.
const IDLE_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// The number of groups that start at a time. A start uses a thread of tokio's blocking pool, which would
/// otherwise grow to its limit.
const STARTS_MAX: usize = 16;

/// A start that takes longer no longer counts, because its disk may hang, or its `init` may wait for another
/// group.
const SLOW_START: Duration = Duration::from_secs(1);

impl Node {
    /// Creates a node with the given id. Each replica sends through a clone of `transport`, so clones should
    /// be cheap and share their connections.
    pub fn new(id: ReplicaId, transport: impl Transport + Clone) -> Self {
        let transport = Mutex::new(transport);
        // A panic in `clone` leaves the original unchanged.
        let clone = move || transport.lock().clone();
        let inner = Inner {
            id,
            transport: Box::new(move || Box::new(clone())),
            data_dir: OnceLock::new(),
            routes: RwLock::default(),
            starts: AtomicU64::new(0),
            starting: Semaphore::new(STARTS_MAX),
            unrouted: AtomicU64::new(0),
            closed: AtomicBool::new(false),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Stores each group's log in a subdirectory of `directory`, named `group-1` and so on, unless the
    /// group's builder has its own storage. Call this before you start the first group. Only the first call
    /// has an effect.
    ///
    /// Each group gets a [`FileLog`](crate::FileLog) with the default settings. An idle group has no thread,
    /// but keeps 3 or 4 files open, so more than about 200 groups need a `ulimit -n` above the usual 1024.
    ///
    /// # What a replica uses
    /// With the default settings, the replica of each group uses:
    ///
    /// - **File descriptors:** 3, plus 1 if it has a snapshot. A busy replica has 1 more, plus the
    ///   snapshots that are being written or sent.
    /// - **Disk space:** its log and up to 2 snapshots, plus [empty
    ///   space](crate::FileLog#disk-space) of at most 512 KiB when idle, and up to 32 MiB when
    ///   busy. A new group has one log file of 32 KiB.
    /// - **Threads:** none when idle. A busy replica uses one of the [shared writer
    ///   threads](crate::FileLog#threads), plus 1 while it prepares a log file, and 1 while it
    ///   encodes a serde state for a snapshot. The snapshot is written on tokio's blocking pool.
    ///   Actors on disk keep 1 thread for their checkpoints.
    ///
    /// Groups in memory have none of these costs, and mailboxes allocate memory only as they fill.
    #[must_use]
    pub fn data_dir(self, directory: impl Into<PathBuf>) -> Self {
        let _ = self.inner.data_dir.set(directory.into());
        self
    }

    /// Returns the id of this node, which is also the id of all its replicas.
    #[must_use]
    pub fn id(&self) -> ReplicaId {
        self.inner.id
    }

    /// Returns the groups that have a replica on this node, in ascending order.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        let routes = self.inner.routes();
        let mut groups: Vec<_> =
            routes.iter().filter(|(_, route)| route.is_open()).map(|(group, _)| *group).collect();
        groups.sort_unstable();
        groups
    }

    /// Returns the total number of messages that arrived for groups with no replica on this node. A few are
    /// normal while groups start and stop on different nodes.
    #[must_use]
    pub fn unrouted(&self) -> u64 {
        self.inner.unrouted.load(Ordering::Relaxed)
    }

    /// The previous name of [`unrouted`](Self::unrouted).
    #[deprecated(note = "renamed to `unrouted`")]
    #[must_use]
    pub fn strays(&self) -> u64 {
        self.unrouted()
    }

    /// Starts a replica of `group` from `builder`.
    ///
    /// The node sets [`Config::group`](crate::Config::group), and sets the transport if the builder has none.
    /// If [`idle_heartbeat_interval`](crate::Config::idle_heartbeat_interval) is unset, the node sets it to 5
    /// s, clamped to the valid range of that setting.
    ///
    /// Any number of calls may run concurrently. The node starts 16 groups at a time, not counting those that
    /// have taken more than 1 s.
    ///
    /// This method is cancel safe: if the future is dropped before it completes, no replica runs and the
    /// group can be started again.
    ///
    /// # Errors
    /// [`AlreadyHosted`](NodeError::AlreadyHosted), [`OtherId`](NodeError::OtherId),
    /// [`ShuttingDown`](NodeError::ShuttingDown), or [`Replica`](NodeError::Replica) with an error of
    /// [`ReplicaBuilder::start`].
    pub async fn start<M: StateMachine>(
        &self,
        group: GroupId,
        builder: ReplicaBuilder<M>,
    ) -> Result<Handle<M>, NodeError> {
        let node = self.inner.id;
        if builder.id() != node {
            return Err(NodeError::OtherId { node, group, replica: builder.id() });
        }
        let (queue, arriving) = mpsc::channel(builder.peers_capacity());
        let reservation = self.reserve(group, queue.clone())?;
        let data_dir = self.inner.data_dir.get().map(|it| stored::group_directory(it, group));
        let queues = (queue, arriving);
        let builder = builder.on_node(
            group,
            IDLE_HEARTBEAT_INTERVAL,
            &self.inner.transport,
            queues,
            data_dir,
        );
        let started = self.inner.in_turn(pin!(builder.start())).await;
        let handle = started.map_err(|error| NodeError::Replica { group, error })?;
        reservation.take(Arc::new(handle.clone()));
        // A concurrent `shutdown` skips replicas that are still starting, so stop this one here.
        if self.inner.closed.load(Ordering::SeqCst) {
            return match self.stop(group).await {
                Ok(()) | Err(NodeError::NotHosted { .. }) => Err(NodeError::ShuttingDown { node }),
                Err(error) => Err(error),
            };
        }
        Ok(handle)
    }

    fn reserve(
        &self,
        group: GroupId,
        queue: mpsc::Sender<Message>,
    ) -> Result<Reservation, NodeError> {
        let node = self.inner.id;
        let mut routes = self.inner.change();
        if self.inner.closed.load(Ordering::SeqCst) {
            return Err(NodeError::ShuttingDown { node });
        }
        if routes.get(&group).is_some_and(Route::is_open) {
            return Err(NodeError::AlreadyHosted { node, group });
        }
        let start = self.inner.starts.fetch_add(1, Ordering::Relaxed);
        let former = routes.insert(group, Route { start, queue, replica: None });
        drop(routes);
        // This may be the last handle of a replica, and user code must not run under the lock.
        drop(former);
        Ok(Reservation { node: self.inner.clone(), group, start, taken: false })
    }

    /// Routes an incoming message to the replica of its group. This method never waits.
    pub fn deliver(&self, message: Message) -> Routed {
        self.inner.deliver(message)
    }

    /// Stops the replica of `group`, like [`Handle::shutdown`]. Once started, the shutdown continues even if
    /// the future is dropped.
    ///
    /// The group's directory stays, so the next [`reopen`](Self::reopen) starts the group again.
    /// Remove the directory to prevent that.
    ///
    /// # Errors
    /// [`NotHosted`](NodeError::NotHosted), or [`Replica`](NodeError::Replica) if the replica had already
    /// failed.
    pub async fn stop(&self, group: GroupId) -> Result<(), NodeError> {
        let node = self.inner.id;
        let replica = self.inner.routes().get(&group).and_then(|route| route.replica.clone());
        let replica = replica.ok_or(NodeError::NotHosted { node, group })?;
        let ended = replica.shutdown().await;
        let mut routes = self.inner.change();
        let gone = if routes.get(&group).is_some_and(|route| !route.is_open()) {
            routes.remove(&group)
        } else {
            None
        };
        drop(routes);
        drop(gone);
        ended.map_err(|error| NodeError::Replica { group, error })
    }

    /// Replaces the member `old` with `new` in every group that has a replica on this node. The groups are
    /// reconfigured one at a time, and keep serving requests.
    ///
    /// `new` must already run a [joining](ReplicaBuilder::join) replica of each group. To replace a lost
    /// disk, pass the same id as `old` and `new`. `place` is the address of `new`. If it is empty, the
    /// address that the group or the transport already knows is kept.
    ///
    /// You can repeat the call until it succeeds. It skips groups that are already done, and groups in which
    /// `old` is not a member. When `old` equals `new`, a group counts as done if it has been reconfigured
    /// before, that replica is participating, and no replica with a new disk is asking to join under its id.
    ///
    /// ```
    /// use vsr_replica::{ReplicaBuilder, NodeNetwork, ReplicaId, prelude::*, vsr_core::GroupId};
    ///
    /// # use vsr_replica::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let network = NodeNetwork::default();
    /// let ids = [0, 1, 2].map(ReplicaId);
    /// let nodes = ids.map(|id| network.node(id));
    /// for node in &nodes {
    ///     node.start(GroupId(1), ReplicaBuilder::new(node.id(), ids, Counter::default())).await?;
    /// }
    /// nodes[2].shutdown().await?; // this machine is being retired
    /// let new = network.node(ReplicaId(3));
    /// let counter = new.start(GroupId(1), ReplicaBuilder::join(new.id(), ids, Counter::default())).await?;
    /// nodes[0].replace(ReplicaId(2), new.id(), "").await?;
    /// assert_eq!(counter.client().request(5).await?, 5);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns the error of the first group that failed. The other groups are still reconfigured. Every
    /// failure is logged, and [`replace_each`](Self::replace_each) returns all of them.
    pub async fn replace(
        &self,
        old: ReplicaId,
        new: ReplicaId,
        place: impl Into<Place>,
    ) -> Result<(), NodeError> {
        let mut result = Ok(());
        for (group, replaced) in self.replace_each(old, new, place).await {
            if let Err(error) = replaced {
                tracing::warn!(target: "vsr", node = self.id().0, group = group.0, "failed to replace {old} with {new}: {error}");
                result = result.and(Err(NodeError::Change { group, error }));
            }
        }
        result
    }

    /// Like [`replace`](Self::replace), but returns the result for each group, in ascending order. Groups in
    /// which `old` is not a member are omitted, unless that applies to all groups.
    pub async fn replace_each(
        &self,
        old: ReplicaId,
        new: ReplicaId,
        place: impl Into<Place>,
    ) -> Vec<(GroupId, Result<(), ChangeError>)> {
        let (place, mut results) = (place.into(), Vec::new());
        for group in self.groups() {
            let replica = self.inner.routes().get(&group).and_then(|route| route.replica.clone());
            let result = match replica {
                Some(replica) => replica.replace(old, new, place.clone()).await,
                // It is still starting.
                None => Err(ChangeError::NotPrimary { primary: None }),
            };
            results.push((group, result));
        }
        let had_seat = |(_, result): &(_, Result<_, _>)| {
            !matches!(result, Err(ChangeError::NotAMember { .. }))
        };
        if results.iter().any(had_seat) {
            results.retain(had_seat);
        }
        results
    }

    /// Shuts down all replicas concurrently, and returns when they have stopped.
    ///
    /// The node accepts no new groups, and each primary hands over to another replica first. Messages that
    /// arrive afterwards are counted as unrouted. If the future is dropped, call the method again to finish
    /// the shutdown.
    ///
    /// # Errors
    /// Returns the error of a replica that had already failed. If several had, it is the one with the lowest
    /// group id. All other replicas are still stopped.
    pub async fn shutdown(&self) -> Result<(), NodeError> {
        let hosted: Vec<_> = {
            let routes = self.inner.change();
            self.inner.closed.store(true, Ordering::SeqCst);
            routes
                .iter()
                .filter(|(_, route)| route.replica.is_some())
                .map(|(group, _)| *group)
                .collect()
        };
        let mut stopping = JoinSet::new();
        for group in hosted {
            let node = self.clone();
            stopping.spawn(async move { (group, node.stop(group).await) });
        }
        let ended = stopping.join_all().await;
        let failed = ended.into_iter().filter_map(|(group, ended)| Some((group, ended.err()?)));
        let failed = failed.filter(|(_, error)| !matches!(error, NodeError::NotHosted { .. }));
        failed.min_by_key(|(group, _)| *group).map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Returns a function that calls [`deliver`](Self::deliver) without keeping the node alive.
    pub(crate) fn way_in(&self) -> impl Fn(Message) + Send + Sync + 'static {
        let node = self.downgrade();
        move |message| {
            if let Some(node) = node.upgrade() {
                let _ = node.deliver(message);
            }
        }
    }

    /// Returns a function that finds a group's replica, if it has this type, without keeping the node alive.
    pub(crate) fn finder<M: StateMachine>(&self) -> impl Fn(GroupId) -> Option<Handle<M>> + use<M> {
        let node = self.downgrade();
        move |group| {
            let replica = node.upgrade()?.routes().get(&group)?.replica.clone()?;
            replica.as_any().downcast_ref().cloned()
        }
    }

    fn downgrade(&self) -> std::sync::Weak<Inner> {
        Arc::downgrade(&self.inner)
    }
}

impl Inner {
    /// Runs a start when fewer than `STARTS_MAX` others count.
    async fn in_turn<T>(&self, mut start: Pin<&mut impl Future<Output = T>>) -> T {
        let turn = self.starting.acquire().await;
        let quick = timeout(SLOW_START, &mut start).await;
        drop(turn);
        match quick {
            Ok(started) => started,
            Err(_) => start.await,
        }
    }

    fn deliver(&self, message: Message) -> Routed {
        let group = message.group;
        let routes = self.routes();
        match routes.get(&group).map(|route| route.queue.try_reserve()) {
            Some(Ok(place)) => {
                place.send(message);
                Routed::Delivered
            }
            Some(Err(TrySendError::Full(()))) => Routed::Full,
            Some(Err(TrySendError::Closed(()))) | None => {
                self.unrouted.fetch_add(1, Ordering::Relaxed);
                tracing::debug!(target: "vsr", node = self.id.0, group = group.0, "dropped a message for a group that this node does not host");
                Routed::NoSuchGroup
            }
        }
    }

    /// Returns the current queue for a group's messages.
    fn queue(&self, group: GroupId) -> Option<mpsc::Sender<Message>> {
        self.routes().get(&group).map(|route| route.queue.clone())
    }

    // Each change of the table is a single call into the map, so it stays consistent after a panic.
    fn routes(&self) -> RwLockReadGuard<'_, HashMap<GroupId, Route>> {
        self.routes.read()
    }

    fn change(&self) -> RwLockWriteGuard<'_, HashMap<GroupId, Route>> {
        self.routes.write()
    }
}

/// An entry in the routing table that is removed again if the replica does not start.
struct Reservation {
    node: Arc<Inner>,
    group: GroupId,
    start: u64,
    taken: bool,
}

impl Reservation {
    fn take(mut self, replica: Arc<dyn Hosted>) {
        self.taken = true;
        if let Some(route) =
            self.node.change().get_mut(&self.group).filter(|route| route.start == self.start)
        {
            route.replica = Some(replica);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if !self.taken {
            let mut routes = self.node.change();
            if routes.get(&self.group).is_some_and(|route| route.start == self.start) {
                routes.remove(&self.group);
            }
        }
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.id())
            .field("groups", &self.groups().len())
            .finish_non_exhaustive()
    }
}
