//! A whole group in one process, for embedding and for testing a state machine under crashes and network
//! faults.

mod faults;
mod generation;
mod list;
mod members;
mod storage;
mod waiting;

use crate::{
    Client, ClusterError, Config, Handle, Health, Observer, PrimaryChanges, ReplicaBuilder,
    ReplicaError, StateMachine, Status, Transport, VsrServer,
    callbacks::{Hooks, hooks_of},
    client::{
        Preference,
        endpoints::{Endpoints, endpoints},
    },
    error::called,
    observe::Listeners,
    replica::builder::Place,
    transport::in_process::{InProcess, Network},
    util::clock::Clock,
};
use generation::Generation;
use list::List;
use std::{
    fmt,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use storage::ReplicaStorage;
use tokio::{runtime::Handle as Runtime, sync::mpsc, time::timeout};
use vsr_core::{Message, ReplicaId, StatusName, StopReason};

/// A group whose replicas all run in this process, with the ids 0 to N − 1.
///
/// By default each replica keeps its log in memory, where it survives a [`crash`](Self::crash) of the replica
/// but not the exit of the process. Use [`data_dir`](ClusterBuilder::data_dir) to keep the logs on disk.
///
/// Dropping the cluster crashes all replicas.
///
/// ```
/// use vsr_replica::prelude::*;
/// # use vsr_replica::doc_example::Counter;
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Cluster::in_process(3, Counter::default).await?;
/// let counter = cluster.client();
/// assert_eq!(counter.request(5).await?, 5);
/// cluster.crash(cluster.primary().await?).await?; // the others take over
/// assert_eq!(counter.request(7).await?, 12); // exactly once, with no retry code
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
pub struct Cluster<M: StateMachine> {
    config: Config,
    factory: Arc<dyn Fn() -> M + Send + Sync>,
    hooks: Option<&'static Hooks<M>>,
    wrap: Option<Wrap>,
    listeners: Listeners,
    /// The members that the cluster was started with.
    founders: Vec<ReplicaId>,
    /// The members in each epoch that `members` has observed.
    generations: List<Generation>,
    data_dir: Option<PathBuf>,
    slots: List<Slot<M>>,
    network: Arc<Network>,
    endpoints: Endpoints,
    clock: Clock,
    runtime: Runtime,
}

type Wrap = Box<dyn Fn(ReplicaId, Box<dyn Transport>) -> Box<dyn Transport> + Send + Sync>;

type PeersChannel = (mpsc::Sender<Message>, mpsc::Receiver<Message>);

/// The data of a replica that outlives its task.
struct Slot<M: StateMachine> {
    id: ReplicaId,
    /// Whether the replica joins the group when its storage is empty, instead of founding one.
    joins: AtomicBool,
    /// The group has removed it.
    has_left: AtomicBool,
    storage: ReplicaStorage,
    state: Mutex<SlotState<M>>,
    /// Held while the replica stops or starts, so that two tasks never use its storage.
    changing: tokio::sync::Mutex<()>,
}

struct SlotState<M: StateMachine> {
    handle: Option<Handle<M>>,
    /// The replica's status when it last crashed.
    last: Option<Status>,
    starts: u64,
}

/// How long [`Cluster::primary`] and [`Cluster::await_convergence`] wait.
const PATIENCE: Duration = Duration::from_secs(30);

impl<M: StateMachine> Cluster<M> {
    /// Starts `n` replicas with the default configuration.
    ///
    /// `factory` creates the initial state, and is called for every start of every replica. A panic in it
    /// fails that start. This function returns once the group has formed, or after one heartbeat timeout. In
    /// the second case, requests wait until the group has formed.
    ///
    /// # Errors
    /// If `n` is not between 1 and 63, or if `factory` panics.
    pub async fn in_process(
        n: usize,
        factory: impl Fn() -> M + Send + Sync + 'static,
    ) -> Result<Self, ClusterError> {
        Self::builder(n, factory).start().await
    }

    /// Returns a builder for a cluster like that of [`in_process`](Self::in_process), with custom settings.
    pub fn builder(n: usize, factory: impl Fn() -> M + Send + Sync + 'static) -> ClusterBuilder<M> {
        ClusterBuilder {
            n,
            factory: Arc::new(factory),
            hooks: None,
            config: Config::default(),
            wrap: None,
            listeners: Listeners::default(),
            data_dir: None,
        }
    }

    /// Like [`in_process`](Self::in_process), but each replica also runs the callbacks of its [`VsrServer`].
    ///
    /// # Errors
    /// If `n` is not between 1 and 63, if `factory` panics, or if an `init` fails.
    pub async fn servers(
        n: usize,
        factory: impl Fn() -> M + Send + Sync + 'static,
    ) -> Result<Self, ClusterError>
    where
        M: VsrServer,
    {
        Self::server_builder(n, factory).start().await
    }

    /// Returns a builder for a cluster like that of [`servers`](Self::servers), with custom settings.
    pub fn server_builder(
        n: usize,
        factory: impl Fn() -> M + Send + Sync + 'static,
    ) -> ClusterBuilder<M>
    where
        M: VsrServer,
    {
        ClusterBuilder { hooks: Some(hooks_of::<M>()), ..Self::builder(n, factory) }
    }

    /// Creates a client that prefers the primary.
    ///
    /// If the primary does not answer, the client fails over to another replica. It returns to the primary in
    /// the way that [`client_at`](Self::client_at) describes.
    #[must_use]
    pub fn client(&self) -> Client<M> {
        Client::start(
            &self.config,
            self.endpoints.subscribe(),
            Preference::Primary,
            &self.runtime,
            None,
        )
    }

    /// Creates a client that prefers replica `id`, and uses other replicas while that one does not answer.
    ///
    /// The client returns to replica `id` as soon as that replica joins a view, after a restart or a view
    /// change. Until then it retries the replica at intervals of ten times
    /// [`retry_max`](crate::ClientConfig::retry_max).
    ///
    /// # Errors
    /// If there is no such replica.
    pub fn client_at(&self, id: ReplicaId) -> Result<Client<M>, ClusterError> {
        let preference = Preference::Replica(self.index_of(id)?);
        Ok(Client::start(&self.config, self.endpoints.subscribe(), preference, &self.runtime, None))
    }

    /// Returns the ids of all members of the group.
    #[must_use]
    pub fn ids(&self) -> &[ReplicaId] {
        &self.members().ids
    }

    /// Returns the handle of a running replica.
    ///
    /// # Errors
    /// If there is no such replica, or if it has been crashed.
    pub fn handle(&self, id: ReplicaId) -> Result<Handle<M>, ClusterError> {
        self.slot_of(id)?.state().handle.clone().ok_or(ClusterError::NotRunning { id })
    }

    /// Returns the [status](Handle::status) of each replica, ordered by id. For a crashed replica, it is the
    /// last status before the crash.
    #[must_use]
    pub fn statuses(&self) -> Vec<Status> {
        let status = |slot: &Slot<M>| {
            let state = slot.state();
            state.handle.as_ref().map(Handle::status).or_else(|| state.last.clone())
        };
        self.slots.iter().filter(|slot| !slot.has_left()).filter_map(status).collect()
    }

    /// Returns the primary of the latest view that a quorum is in, and waits up to 30 s for one. This method
    /// is cancel safe.
    ///
    /// # Errors
    /// If there is still no primary after 30 s.
    pub async fn primary(&self) -> Result<ReplicaId, ClusterError> {
        let quorum = self.members().voters / 2 + 1;
        let primary = |statuses: &[Status]| {
            let normal = |status: &&Status| {
                status.health.is_running() && status.protocol.status == StatusName::Normal
            };
            let primaries =
                statuses.iter().filter(normal).filter(|status| status.protocol.is_primary);
            let latest = primaries.max_by_key(|status| status.protocol.view)?.protocol;
            let followers =
                statuses.iter().filter(normal).filter(|status| status.protocol.view == latest.view);
            (followers.count() >= quorum).then_some(latest.replica)
        };
        self.until(primary)
            .await
            .ok_or_else(|| ClusterError::NoPrimary { waited: PATIENCE, replicas: self.describe() })
    }

    /// Returns a stream of the group's primaries, starting with the latest one. See
    /// [`Client::primary_changes`].
    #[must_use]
    pub fn primary_changes(&self) -> PrimaryChanges {
        PrimaryChanges::new(self.endpoints.subscribe(), None)
    }

    /// Waits up to 30 s until all running replicas are in the same view and have committed and applied their
    /// whole logs.
    ///
    /// Use this only while no requests are in flight and all running replicas are connected. This method is
    /// cancel safe.
    ///
    /// # Errors
    /// If the replicas have not converged after 30 s.
    pub async fn await_convergence(&self) -> Result<(), ClusterError> {
        let converged = |statuses: &[Status]| {
            let mut running = statuses
                .iter()
                .filter(|status| status.health.is_running())
                .map(|status| status.protocol);
            let first = running.next()?;
            let settled = |status: &vsr_core::Status| {
                status.status == StatusName::Normal
                    && status.op == status.commit
                    && status.op == status.applied
            };
            let same = running
                .all(|other| settled(&other) && (other.view, other.op) == (first.view, first.op));
            (settled(&first) && same).then_some(())
        };
        self.until(converged).await.ok_or_else(|| ClusterError::NotConverged {
            waited: PATIENCE,
            replicas: self.describe(),
        })
    }

    /// Restarts a crashed or stopped replica from its storage.
    ///
    /// Returns once the replica has rejoined its group and applied its log, or after one heartbeat timeout.
    ///
    /// # Errors
    /// If there is no such replica, or if it is already running. Also if it fails to start, or fails before
    /// it has caught up. It is then stopped, and you can restart it again.
    pub async fn restart(&self, id: ReplicaId) -> Result<(), ClusterError> {
        self.start_again(id).await?;
        // A concurrent `crash` is not an error.
        let Ok(mut status) = self.handle(id).map(|handle| handle.watch_status()) else {
            return Ok(());
        };
        let mut latest = status.latest();
        let arrived = async {
            loop {
                match latest.health {
                    Health::Failed(ReplicaError::Aborted) | Health::Stopped | Health::NotJoined => {
                        return Ok(());
                    }
                    Health::Failed(error) => return Err(ClusterError::Replica { id, error }),
                    Health::Running => {}
                }
                let protocol = &latest.protocol;
                if protocol.status == StatusName::Normal && protocol.applied == protocol.op {
                    return Ok(());
                }
                let Some(next) = status.next().await else { return Ok(()) };
                latest = next;
            }
        };
        // A replica without a quorum cannot catch up, so a timeout is not an error.
        timeout(self.config.heartbeat_timeout, arrived).await.unwrap_or(Ok(()))
    }

    async fn start_again(&self, id: ReplicaId) -> Result<(), ClusterError> {
        let (index, slot) = (self.index_of(id)?, self.slot_of(id)?);
        let _changing = slot.changing.lock().await;
        let start = {
            let mut state = slot.state();
            if state.handle.as_ref().is_some_and(|handle| handle.status().health.is_running()) {
                return Err(ClusterError::Running { id });
            }
            // Drop the handle of a replica that stopped by itself.
            state.handle = None;
            state.starts += 1;
            state.starts
        };
        let peers = self.connect(id);
        let launched = self.launch(index, slot, start, peers).await;
        if launched.is_err() {
            self.network.disconnect(id);
        }
        launched
    }

    /// Returns the handle of a replica, and [restarts](Self::restart) the replica first if it is not running.
    /// This is a suitable factory for a [`Supervisor`](crate::Supervisor).
    ///
    /// # Errors
    /// If there is no such replica, or if it fails to start.
    pub async fn running(&self, id: ReplicaId) -> Result<Handle<M>, ClusterError> {
        match self.start_again(id).await {
            Ok(()) | Err(ClusterError::Running { .. }) => self.handle(id),
            Err(error) => Err(error),
        }
    }

    fn connect(&self, id: ReplicaId) -> PeersChannel {
        let (peers, queue) = mpsc::channel(self.config.mailboxes.peers);
        self.network.connect(id, peers.clone());
        (peers, queue)
    }

    async fn launch(
        &self,
        index: usize,
        slot: &Slot<M>,
        start: u64,
        peers: PeersChannel,
    ) -> Result<(), ClusterError> {
        let id = slot.id;
        let transport: Box<dyn Transport> = Box::new(InProcess::new(id, self.network.clone()));
        let transport = match &self.wrap {
            Some(wrap) => wrap(id, transport),
            None => transport,
        };
        let replica = |error| ClusterError::Replica { id, error };
        let machine = called("factory", || (self.factory)()).map_err(replica)?;
        let builder = if slot.joins.load(Relaxed) {
            ReplicaBuilder::join(id, self.ids().iter().copied(), machine)
        } else {
            ReplicaBuilder::new(id, self.founders.iter().copied(), machine)
        };
        let mut builder = builder
            .config(self.config.clone())
            .transport(transport)
            .listeners(self.listeners.clone());
        builder = slot.storage.give(builder);
        builder.hooks = self.hooks;
        builder.place = Some(Place {
            endpoints: self.endpoints.clone(),
            index,
            clock: self.clock,
            peers,
            start,
        });
        let handle = builder.start().await.map_err(replica)?;
        slot.state().handle = Some(handle);
        Ok(())
    }

    /// Stops all replicas, without a handover of the primary. Requests in flight may or may not be executed.
    ///
    /// # Errors
    /// Returns the error of the first replica that had already failed. A replica that stopped because the
    /// group removed it has not failed. All replicas are stopped in any case.
    pub async fn shutdown(self) -> Result<(), ClusterError> {
        let handles: Vec<_> =
            self.slots.iter().filter_map(|slot| slot.state().handle.take()).collect();
        let mut result = Ok(());
        for handle in handles {
            let ended = match handle.end(false).await {
                Err(ReplicaError::Fenced(StopReason::Removed { .. })) => Ok(()),
                ended => ended,
            };
            result =
                result.and(ended.map_err(|error| ClusterError::Replica { id: handle.id(), error }));
        }
        result
    }

    fn index_of(&self, id: ReplicaId) -> Result<usize, ClusterError> {
        let is_it = |slot: &Slot<M>| slot.id == id && !slot.has_left();
        self.slots.iter().position(is_it).ok_or(ClusterError::NoSuchReplica { id })
    }

    fn slot_of(&self, id: ReplicaId) -> Result<&Slot<M>, ClusterError> {
        self.slots.iter().nth(self.index_of(id)?).ok_or(ClusterError::NoSuchReplica { id })
    }

    fn describe(&self) -> String {
        self.statuses().iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
    }
}

impl<M: StateMachine> Slot<M> {
    fn new(data_dir: Option<&Path>, id: ReplicaId, joins: bool) -> Self {
        Self {
            id,
            joins: joins.into(),
            has_left: false.into(),
            storage: ReplicaStorage::new(data_dir, id),
            state: Mutex::new(SlotState { handle: None, last: None, starts: 0 }),
            changing: tokio::sync::Mutex::new(()),
        }
    }

    /// Returns whether the group has removed this replica, through the cluster or through a handle.
    fn has_left(&self) -> bool {
        let state = self.state();
        let health = state.handle.as_ref().map(|handle| handle.status().health);
        let was_told = matches!(
            health,
            Some(Health::Failed(ReplicaError::Fenced(StopReason::Removed { .. })))
        );
        was_told || self.has_left.load(Relaxed)
    }

    fn state(&self) -> MutexGuard<'_, SlotState<M>> {
        // Only single assignments happen under this lock, so the state stays consistent after a panic.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Configures and starts a [`Cluster`].
#[must_use = "nothing runs before `start`"]
pub struct ClusterBuilder<M: StateMachine> {
    n: usize,
    factory: Arc<dyn Fn() -> M + Send + Sync>,
    hooks: Option<&'static Hooks<M>>,
    config: Config,
    wrap: Option<Wrap>,
    listeners: Listeners,
    data_dir: Option<PathBuf>,
}

impl<M: StateMachine> ClusterBuilder<M> {
    /// Sets the configuration of all replicas and clients. Default: [`Config::default`].
    pub fn config(mut self, config: Config) -> Self {
        self.config = config;
        self
    }

    /// Sets the seed for timer jitter. Default: a random seed.
    pub fn seed(mut self, seed: u64) -> Self {
        self.config.seed = Some(seed);
        self
    }

    /// Wraps each replica's transport. `wrap` is called at every start of a replica, with its id and its
    /// in-process transport.
    pub fn transport(
        mut self,
        wrap: impl Fn(ReplicaId, Box<dyn Transport>) -> Box<dyn Transport> + Send + Sync + 'static,
    ) -> Self {
        self.wrap = Some(Box::new(wrap));
        self
    }

    /// Stores the logs on disk instead of in memory, in subdirectories of `directory` named `replica-0` and
    /// so on. A cluster that is later started on the same directory continues as the same group.
    ///
    /// ```
    /// # use vsr_replica::prelude::*;
    /// # use vsr_replica::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let directory = std::env::temp_dir().join(format!("vsr-doc-cluster-{}", std::process::id()));
    /// for total in [5, 10] {
    ///     let cluster = Cluster::builder(3, Counter::default).data_dir(&directory).start().await?;
    ///     assert_eq!(cluster.client().request(5).await?, total);
    ///     cluster.shutdown().await?;
    /// }
    /// # Ok(std::fs::remove_dir_all(&directory)?)
    /// # }
    /// ```
    ///
    /// If the group has been reconfigured, its latest members are started, regardless of `n`.
    pub fn data_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(directory.into());
        self
    }

    /// Adds an observer for the events of all replicas. Observers are called in the order in which they were
    /// added.
    pub fn observer(mut self, observer: impl Observer) -> Self {
        self.listeners.observers.push(Arc::new(observer));
        self
    }

    /// Disables all telemetry, including tracing and metrics, so that benchmarks can measure its cost.
    #[doc(hidden)]
    pub fn without_telemetry(mut self) -> Self {
        self.listeners.off = true;
        self
    }

    /// Starts all replicas.
    ///
    /// # Errors
    /// If the configuration is invalid, if the number of replicas is not between 1 and 63, or if a replica
    /// fails to start, for example because the factory panics. Replicas that have already started are
    /// stopped.
    pub async fn start(self) -> Result<Cluster<M>, ClusterError> {
        let Self { n, factory, hooks, config, wrap, listeners, data_dir } = self;
        config.validate()?;
        let mut members: Vec<_> =
            (0..u32::try_from(n).unwrap_or(u32::MAX).min(64)).map(ReplicaId).collect();
        config
            .core(ReplicaId(0), members.clone(), 0)
            .validate()
            .map_err(crate::ConfigError::Protocol)?;
        if let Some(directory) = &data_dir {
            let first = members[0];
            let known = ReplicaStorage::members_in(directory);
            let known =
                known.map_err(|error| ClusterError::Replica { id: first, error: error.into() })?;
            // The group may have been reconfigured since it was founded.
            members = if known.is_empty() { members } else { known };
        }
        let slots = List::of(Slot::new(data_dir.as_deref(), members[0], false));
        for id in &members[1..] {
            slots.push(Slot::new(data_dir.as_deref(), *id, false));
        }
        let mut cluster = Cluster {
            slots,
            endpoints: endpoints(members.iter().copied()),
            generations: List::of(Generation::of_founders(&members)),
            founders: members,
            data_dir,
            clock: config.clock(),
            config,
            factory,
            hooks,
            wrap,
            listeners,
            network: Arc::new(Network::default()),
            runtime: Runtime::current(),
        };
        // Create all queues before the first replica starts, so that none of its messages is lost.
        let queues: Vec<_> = cluster.founders.iter().map(|id| cluster.connect(*id)).collect();
        for (index, (slot, queue)) in cluster.slots.iter().zip(queues).enumerate() {
            cluster.launch(index, slot, 0, queue).await?;
        }
        if let Ok(handle) = cluster.handle(cluster.founders[0]) {
            cluster.config.replicated = handle.limits();
        }
        // Forming usually takes microseconds, and spares the first request a wait. A timeout is not an error:
        // a custom transport may be slow, and requests report that.
        let formed = |statuses: &[Status]| {
            let forming = |Status { protocol, .. }: &Status| {
                let is_normal = protocol.status == StatusName::Normal;
                // The first operation of a group that logs results begins a new epoch.
                let is_new = protocol.op.0 <= 1 && !(is_normal && protocol.commit.0 == 1);
                protocol.status == StatusName::Bootstrapping || M::RESULT_HOOKS.is_some() && is_new
            };
            (!statuses.iter().any(forming)).then_some(())
        };
        let _ = timeout(cluster.config.heartbeat_timeout, cluster.until(formed)).await;
        Ok(cluster)
    }
}

impl<M: StateMachine> fmt::Debug for Cluster<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("replicas", &self.statuses()).finish_non_exhaustive()
    }
}

impl<M: StateMachine> fmt::Debug for ClusterBuilder<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterBuilder")
            .field("n", &self.n)
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}
