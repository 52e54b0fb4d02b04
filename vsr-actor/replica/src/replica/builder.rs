//! Configures and starts one replica.

use super::{
    companion::{self, Companion, HasEffects},
    control::Pause,
    handle::Inner,
    joining::{JoiningReplica, Spawned},
    local_client::LocalClient,
    machine::Machine,
    outbox::Outbox,
    small_frames::SmallFrames,
    tail::Tail,
    task::Mailbox,
    user_code::UserCode,
};
use crate::{
    Config, FileLog, Handle, LogStorage, MemoryStorage, ReplicaError, Replies, ServerRef,
    StateMachine, Transport, VsrServer,
    callbacks::{Hooks, Joining, Started, hooks_of},
    client::endpoints::{Endpoints, endpoints},
    config::MAILBOX_MAX,
    observe::{Listeners, Observer},
    transport::missing::NoTransport,
    util::clock::Clock,
};
use std::{fmt, path::PathBuf, sync::Arc, time::Duration};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use vsr_core::{GroupId, Message, ReplicaId};

/// How long `start` waits for the check of the log's replay. If the check fails later,
/// `Handle::join` returns the error.
const REPLAY_WAIT: std::time::Duration = std::time::Duration::from_secs(1);

/// Configures and starts one replica: its id, its group's members, its state machine, its transport and its
/// storage.
///
/// To run a whole group in one process, use [`Cluster`](crate::Cluster).
///
/// ```
/// use vsr_replica::{ReplicaBuilder, Message, ReplicaId, Transport, prelude::*};
/// # use vsr_replica::doc_example::Counter;
///
/// struct Nowhere;
/// impl Transport for Nowhere {
///     fn send_vsr(&mut self, _to: ReplicaId, _message: Message) {}
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), vsr_replica::ReplicaError> {
/// let id = ReplicaId(0);
/// let replica = ReplicaBuilder::new(id, [id, ReplicaId(1), ReplicaId(2)], Counter::default()).transport(Nowhere).start().await?;
/// assert!(replica.status().health.is_running());
/// # Ok(())
/// # }
/// ```
#[must_use = "the replica does not run until `start` is called"]
pub struct ReplicaBuilder<M: StateMachine> {
    id: ReplicaId,
    members: Vec<ReplicaId>,
    joins: bool,
    machine: M,
    config: Config,
    transport: Option<Box<dyn Transport>>,
    replies: Option<Box<dyn Replies<M::Reply>>>,
    storage: Option<Box<dyn LogStorage>>,
    pub(crate) hooks: Option<&'static Hooks<M>>,
    companion: Option<Companion<M>>,
    pub(crate) tail: Option<Arc<Tail>>,
    listeners: Listeners,
    pub(crate) place: Option<Place>,
}

/// The parts that a cluster or a node provides for its replica.
pub(crate) struct Place {
    pub(crate) endpoints: Endpoints,
    pub(crate) index: usize,
    pub(crate) clock: Clock,
    pub(crate) peers: (mpsc::Sender<Message>, mpsc::Receiver<Message>),
    /// Counts the starts of this replica.
    pub(crate) start: u64,
}

impl<M: StateMachine> ReplicaBuilder<M> {
    /// Creates a builder for the replica `id` in a group of `members`. All replicas must list the members in
    /// the same order, because member `v mod N` is the primary of view `v`. `machine` is the state before the
    /// first operation; stored data replaces it.
    ///
    /// It runs no method of a [`VsrServer`], such as `send_vsr` or `send_reply`. For those, use [`server`](Self::server).
    ///
    /// If `members` is empty, `id` is provisional, and the started replica waits for [`Handle::set_cluster`].
    ///
    /// # Founding a group only once
    /// Replicas that start this way on empty storage found a new, empty group and serve it. That
    /// can happen by accident, for example if their volumes were not mounted. So call `new` only to
    /// found the group, and [`join`](Self::join) afterwards. That gives the protection of a
    /// server's `--no-new-group`. [`FileLog::seed`] also founds a group, so call it only when an
    /// operator asks.
    pub fn new(id: ReplicaId, members: impl IntoIterator<Item = ReplicaId>, machine: M) -> Self {
        Self {
            id,
            members: members.into_iter().collect(),
            joins: false,
            machine,
            config: Config::default(),
            transport: None,
            replies: None,
            storage: None,
            hooks: None,
            companion: None,
            tail: None,
            listeners: Listeners::default(),
            place: None,
        }
    }

    /// Creates a builder for a new replica of an existing group. The replica contacts `seeds`, which are some
    /// of the current members, and waits until [`Handle::change`] adds it. It may reuse the id of a replica
    /// whose storage is lost. After a restart it reads the members from its storage, and ignores `seeds`. For
    /// a [`VsrServer`], use [`join_server`](Self::join_server).
    ///
    /// ```
    /// use vsr_replica::{InProcessNetwork, ReplicaBuilder, ReplicaId, prelude::*};
    ///
    /// # use vsr_replica::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let network = InProcessNetwork::default();
    /// # let mut pumps = tokio::task::JoinSet::new();
    /// # let mut connect = |id| network.connect(id, 1024);
    /// let first = ReplicaId(0);
    /// let second = ReplicaId(1);
    /// # let (transport, mut arrived) = connect(first);
    /// let one = ReplicaBuilder::new(first, [first], Counter::default()).transport(transport).start().await?;
    /// # let to = one.clone();
    /// # pumps.spawn(async move { while let Some(message) = arrived.recv().await { to.deliver(message) } });
    /// # let (transport, mut arrived) = connect(second);
    /// let other = ReplicaBuilder::join(second, [first], Counter::default()).transport(transport).start().await?;
    /// # let to = other.clone();
    /// # pumps.spawn(async move { while let Some(message) = arrived.recv().await { to.deliver(message) } });
    /// let now = one.members().now;
    /// let now = one.change(now.change().learner(second, "")).await?; // it catches up
    /// assert_eq!(one.client().request(5).await?, 5);
    /// # let mut watch = other.watch_status();
    /// # while watch.latest().protocol.applied < one.status().protocol.applied { watch.next().await; }
    /// one.change(now.change().voter(second)).await?; // now it votes
    /// assert_eq!(other.client().request(7).await?, 12);
    /// # Ok(())
    /// # }
    /// ```
    pub fn join(id: ReplicaId, seeds: impl IntoIterator<Item = ReplicaId>, machine: M) -> Self {
        Self { joins: true, ..Self::new(id, seeds, machine) }
    }

    pub(crate) fn joins(&self) -> bool {
        self.joins
    }

    /// Like [`new`](Self::new), with the callbacks of a [`VsrServer`].
    pub fn server(id: ReplicaId, members: impl IntoIterator<Item = ReplicaId>, server: M) -> Self
    where
        M: VsrServer,
    {
        Self { hooks: Some(hooks_of::<M>()), ..Self::new(id, members, server) }
    }

    /// Like [`join`](Self::join), with the callbacks of a [`VsrServer`]. They run from the start, also while
    /// the replica waits to be added.
    ///
    /// **Wait for [`Status::is_ready`](crate::Status::is_ready) before you send traffic to a
    /// joining server.** It runs `init` and handles calls at once, but it receives the group's
    /// state only after [`Handle::change`] on the primary has added it. Until then, a call that
    /// reads a balance would see an empty bank.
    pub fn join_server(id: ReplicaId, seeds: impl IntoIterator<Item = ReplicaId>, server: M) -> Self
    where
        M: VsrServer,
    {
        Self { joins: true, ..Self::server(id, seeds, server) }
    }

    /// Sets the timeouts, limits and other settings. Default: [`Config::default`].
    pub fn config(mut self, config: Config) -> Self {
        self.config = config;
        self
    }

    /// Sets the transport to the other replicas. Default: none, which is enough for a group of one, and
    /// for a server that overrides [`send_vsr`](VsrServer::send_vsr). In any other group, requests then fail with
    /// [`MissingHook`](crate::RequestError::MissingHook).
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.transport = Some(Box::new(transport));
        self
    }

    /// Sets how replies reach clients. Default: [`InProcessReplies`](crate::InProcessReplies).
    pub fn replies(mut self, replies: impl Replies<M::Reply>) -> Self {
        self.replies = Some(Box::new(replies));
        self
    }

    /// Sets the storage. Default: the [data directory of the replica's node](crate::Node::data_dir), or else
    /// an empty [`MemoryStorage`], with which every start is a new incarnation.
    pub fn storage(mut self, storage: impl LogStorage) -> Self {
        self.storage = Some(Box::new(storage));
        self
    }

    /// Stores the log in this directory. Short for [`storage`](Self::storage) with a [`FileLog`].
    pub fn data_dir(self, directory: impl Into<PathBuf>) -> Self {
        self.storage(FileLog::new(directory))
    }

    /// Adds an observer of the replica's events. Observers are called in the order in which they were added.
    pub fn observer(mut self, observer: impl Observer) -> Self {
        self.listeners.observers.push(Arc::new(observer));
        self
    }

    pub(crate) fn id(&self) -> ReplicaId {
        self.id
    }

    /// Returns the capacity of the queue for messages of other replicas.
    pub(crate) fn peers_capacity(&self) -> usize {
        // Zero is a configuration error, which `start` reports.
        self.config.mailboxes.peers.clamp(1, MAILBOX_MAX)
    }

    /// Applies the settings of the node that hosts this replica.
    pub(crate) fn on_node(
        mut self,
        group: GroupId,
        idle_heartbeat_interval: Duration,
        transport: impl FnOnce() -> Box<dyn Transport>,
        peers: (mpsc::Sender<Message>, mpsc::Receiver<Message>),
        directory: Option<PathBuf>,
    ) -> Self {
        if let Some(directory) = directory {
            self.storage.get_or_insert_with(|| Box::new(FileLog::new(directory)));
        }
        self.config.group = group;
        self.config.quiet_by_default(idle_heartbeat_interval);
        self.transport.get_or_insert_with(transport);
        let clock = self.config.clock();
        self.place =
            Some(Place { endpoints: endpoints([self.id]), index: 0, clock, peers, start: 0 });
        self
    }

    pub(crate) fn listeners(mut self, listeners: Listeners) -> Self {
        self.listeners = listeners;
        self
    }

    /// Runs the `init` of a [`VsrServer`], opens the storage, and spawns the replica's task on the current runtime.
    /// Returns without waiting for the group to form. If the future is dropped, the replica does not start.
    ///
    /// # Errors
    /// Returns an error if the configuration is invalid, `init` fails or times out, or the storage cannot be
    /// read or belongs to another replica. It also fails if the state machine replays the log with other
    /// results than in the replica's earlier run. If that replay takes more than a second, the replica is
    /// returned, and stops with that error.
    pub async fn start(self) -> Result<Handle<M>, ReplicaError> {
        let Self { mut id, mut members, machine, mut config, transport, replies, storage, .. } =
            self;
        let Self { hooks, companion, tail, listeners, place, joins, .. } = self;
        let frame_bytes_max = transport.as_ref().and_then(Transport::frame_bytes_max);
        config.fit_to(frame_bytes_max, M::RESULT_HOOKS.is_some());
        config.validate()?;

        let holds_deliveries = config.hold_deliveries;
        let mut storage = storage.unwrap_or_else(|| Box::new(MemoryStorage::default()));
        let place = place.unwrap_or_else(|| Place {
            endpoints: endpoints([id]),
            index: 0,
            clock: config.clock(),
            peers: mpsc::channel(config.mailboxes.peers),
            start: 0,
        });

        let sends = place.endpoints.borrow()[place.index].sends.clone();
        let transport = transport.unwrap_or_else(|| Box::new(NoTransport(sends.clone())));

        // The task gets the receivers. The channel for peers comes with the place, because a
        // cluster or a node routes messages to it.
        let (control, control_receiver) = mpsc::channel(config.mailboxes.control);
        let (clients, clients_receiver) = mpsc::channel(config.mailboxes.clients);
        let (reads, reads_receiver) = mpsc::channel(config.mailboxes.reads);
        let (peers, peers_receiver) = place.peers;

        let local_client = Arc::new(LocalClient::new(
            config.clone(),
            place.endpoints.subscribe(),
            place.index,
            control,
        ));

        // A server's `init` runs before the storage is opened, because it may choose the log and
        // the members.
        let (machine, host, server) = match hooks {
            None => {
                (machine, None, ServerRef::new(None, config.client.deadline, local_client.timers()))
            }
            Some(hooks) => {
                let Started { server, host, server_ref, joining: Joining { log, cluster } } =
                    (hooks.init)(machine, id, place.clock, local_client.clone()).await?;
                storage = log.unwrap_or(storage);
                (id, members) = cluster.unwrap_or((id, members));
                (server, Some(host), server_ref)
            }
        };

        let group = config.group;
        let pause = Arc::new(Pause::default());
        let small_frames = SmallFrames::of(&config.limits);
        let joining = JoiningReplica {
            config,
            formed_with: local_client.formed_with.clone(),
            user: UserCode {
                machine: Machine::new(machine),
                sends_without_machine: host.is_none(),
                host,
                own_session: local_client.clone(),
                transport,
                sends,
                small_frames,
            },
            outbox: Outbox::new::<M>(
                replies,
                hooks.map(|hooks| hooks.send_reply),
                local_client.lacks_send_reply.clone(),
            ),
            storage,
            tail: tail.clone(),
            mailbox: Mailbox {
                control: control_receiver,
                peers: peers_receiver,
                clients: clients_receiver,
                reads: reads_receiver,
            },
            endpoints: place.endpoints,
            index: place.index,
            joins,
            clients,
            reads,
            listeners,
            clock: place.clock,
            pause: pause.clone(),
            start: place.start,
            runtime: local_client.runtime.clone(),
        };
        let Spawned { status, members, task, replayed } = joining.spawn(id, members).await?;

        let stop_companion = companion.is_some().then(CancellationToken::new);
        let handle = Handle::new(Inner {
            group,
            peers,
            local_client,
            server,
            status,
            members,
            pause,
            clock: place.clock,
            holds_deliveries,
            tail,
            task,
            stop_companion: stop_companion.clone(),
        });

        if let Some((companion, stop)) = companion.zip(stop_companion) {
            companion::spawn(companion, &handle, stop);
        }

        // A failed check closes `replayed`, and `join` returns its error. The wait is bounded, so
        // that a long replay does not keep the caller from serving its health checks.
        if let Some(replayed) = replayed
            && let Ok(Err(_)) = tokio::time::timeout(REPLAY_WAIT, replayed).await
        {
            handle.join().await?;
        }
        Ok(handle)
    }
}

impl<M: HasEffects> ReplicaBuilder<M> {
    /// For a replica of `vsr_actor::actors::Actors`: runs these `Effects` and workflows whenever the replica is the
    /// primary. They start and stop with it, so a [`Supervisor`](crate::Supervisor) restarts both. A second call
    /// replaces the first.
    ///
    /// [`Handle::shutdown`] first lets the attempts in flight finish, for up to `Effects::shutdown_timeout`. A
    /// supervisor's [own timeout](crate::SupervisorConfig::shutdown_timeout) should leave time for that.
    pub fn effects(mut self, effects: M::Effects) -> Self {
        self.machine.declare_effects(&effects);
        self.companion =
            Some(Box::new(move |replica, stop| Box::pin(M::run_effects(effects, replica, stop))));
        self
    }
}

impl<M: StateMachine> fmt::Debug for ReplicaBuilder<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReplicaBuilder")
            .field("id", &self.id)
            .field("members", &self.members)
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}
