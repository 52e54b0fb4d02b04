//! The handle through which the owner controls a replica.

use crate::{
    Client, Dump, Health, LogStorage, ReplicaError, ReplyTo, RequestError, RequestId, ServerRef,
    StateMachine, Status, StatusStream, WatchStatus,
    replica::{
        control::{Control, Done, Pause},
        local_client::LocalClient,
        members::MembersCell,
        status::StatusCell,
        tail::Tail,
    },
    util::clock::Clock,
};
use std::{
    fmt,
    sync::{Arc, Weak},
};
use tokio::{
    sync::{mpsc, oneshot},
    task::AbortHandle,
};
use tokio_util::sync::CancellationToken;
use vsr_core::{Message, ReplicaId};

/// A handle to one running replica. Clones refer to the same replica.
///
/// Dropping the last clone aborts the replica's task, like a crash: durable writes survive, but a primary
/// does not hand over its role. Use [`shutdown`](Self::shutdown) to stop gracefully.
///
/// ```
/// use vsr_replica::{ReplicaBuilder, Handle, ReplicaId, ReplyTo, prelude::*};
///
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let id = ReplicaId(0);
/// let replica: Handle<Counter> = ReplicaBuilder::new(id, [id], Counter::default()).start().await?;
/// assert_eq!(replica.id(), id);
/// assert_eq!(replica.client().request(5).await?, 5);
/// replica.try_submit_to(7, ReplyTo::Nobody)?; // replies go to its `Replies`
/// while replica.status().protocol.applied != replica.dump().await?.protocol.op {
///     replica.watch_status().next().await;
/// }
/// replica.shutdown().await?;
/// replica.join().await?; // stopped without an error
/// # Ok(())
/// # }
/// ```
///
/// # Restarts
/// A graceful restart causes only a brief pause. A primary that shuts down first hands its role
/// over to another replica, so the group does not wait for a timeout.
/// [`hand_over`](Self::hand_over) does the same without stopping.
///
/// A handle belongs to one run of its replica, so it and its clients stop working at a restart.
/// Under a [`Supervisor`](crate::Supervisor), take clients from the [`Child`](crate::Child)
/// instead.
pub struct Handle<M: StateMachine> {
    /// `None` in the handle of the replica's companion, which must not keep it alive.
    ownership: Option<Arc<AbortOnDrop>>,
    inner: Arc<Inner<M>>,
}

struct AbortOnDrop(AbortHandle);

pub(crate) struct Inner<M: StateMachine> {
    pub(crate) group: vsr_core::GroupId,
    pub(crate) peers: mpsc::Sender<Message>,
    pub(crate) local_client: Arc<LocalClient<M>>,
    pub(crate) server: ServerRef<M>,
    pub(crate) status: StatusCell,
    pub(crate) members: MembersCell,
    pub(crate) pause: Arc<Pause>,
    pub(crate) clock: Clock,
    pub(crate) holds_deliveries: bool,
    pub(crate) tail: Option<Arc<Tail>>,
    pub(crate) task: AbortHandle,
    pub(crate) stop_companion: Option<CancellationToken>,
}

/// A handle that does not keep the replica alive.
pub(crate) struct WeakHandle<M: StateMachine>(Weak<Inner<M>>, Weak<AbortOnDrop>);

impl<M: StateMachine> WeakHandle<M> {
    pub(crate) fn upgrade(&self) -> Option<Handle<M>> {
        Some(Handle { inner: self.0.upgrade()?, ownership: Some(self.1.upgrade()?) })
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The methods of [`Handle`] that only the actors need.
#[doc(hidden)]
pub trait HandleInternals {
    /// Returns the replica's group.
    fn group(&self) -> vsr_core::GroupId;

    /// Returns the version of this binary, and the active one as far as this replica knows.
    fn versions(&self) -> (u32, u32);

    /// Returns the setting [`hold_deliveries`](crate::Config::hold_deliveries).
    fn holds_deliveries(&self) -> bool;

    /// Returns the entries that the replica keeps for its archive, if it has one.
    fn tail(&self) -> Option<&Arc<Tail>>;
}

impl<M: StateMachine> HandleInternals for Handle<M> {
    fn group(&self) -> vsr_core::GroupId {
        self.inner.group
    }

    fn versions(&self) -> (u32, u32) {
        (M::VERSION, self.inner.status.see(|status| status.protocol.version))
    }

    fn holds_deliveries(&self) -> bool {
        self.inner.holds_deliveries
    }

    fn tail(&self) -> Option<&Arc<Tail>> {
        self.inner.tail.as_ref()
    }
}

impl<M: StateMachine> Handle<M> {
    pub(crate) fn new(inner: Inner<M>) -> Self {
        let ownership = Some(Arc::new(AbortOnDrop(inner.task.clone())));
        Self { inner: Arc::new(inner), ownership }
    }

    pub(crate) fn without_ownership(&self) -> Self {
        Self { inner: self.inner.clone(), ownership: None }
    }

    /// Returns the replica's id.
    #[must_use]
    #[doc(alias = "node_id")]
    pub fn id(&self) -> ReplicaId {
        self.inner.status.see(|status| status.protocol.replica)
    }

    /// Returns the replica's latest status. `protocol.primary` is the primary of the view that the replica is
    /// in, or is changing to.
    #[must_use]
    pub fn status(&self) -> Status {
        self.inner.status.see(Status::clone)
    }

    /// Returns a watcher of the replica's status.
    #[must_use]
    pub fn watch_status(&self) -> WatchStatus {
        WatchStatus(self.inner.status.watcher())
    }

    /// Returns a [`Stream`](futures_core::Stream) that yields the current status and then each change,
    /// including the final status. Changes in quick succession may be merged. The stream ends when the
    /// replica's task has exited.
    #[must_use]
    pub fn status_stream(&self) -> StatusStream {
        StatusStream::new(self.inner.status.watcher())
    }

    /// Returns this replica's estimate of the [timestamp](crate::Commit::timestamp) that an operation would
    /// get now.
    ///
    /// Replicated time differs from the wall clock if a clock has been wrong. To convert a wall-clock time,
    /// add the difference between this value and the current wall-clock time. The estimate is unreliable
    /// until the replica has seen a proposal since its start: see
    /// [`status().protocol.time.is_followed()`](vsr_core::ReplicatedTime::is_followed).
    #[must_use]
    pub fn replicated_time(&self) -> u64 {
        self.inner.status.see(|status| status.protocol.time).at(self.inner.clock.now())
    }

    /// Delivers a message from another replica. Custom transports call this. It never waits: if the mailbox
    /// is full, the message is dropped, and the protocol retransmits it. The protocol ignores messages that
    /// are damaged, stale, or meant for another replica.
    #[doc(alias = "vsr_send")]
    pub fn deliver(&self, message: Message) {
        let _ = self.inner.peers.try_send(message);
    }

    /// Creates a client that sends all its requests through this replica.
    #[must_use]
    pub fn client(&self) -> Client<M> {
        self.inner.local_client.client()
    }

    /// Returns the group's limits, or the configured ones until the group has formed.
    pub(crate) fn limits(&self) -> vsr_core::ReplicatedLimits {
        self.inner.local_client.limits()
    }

    /// Returns a reference to the mailbox of the replica's [`VsrServer`](crate::VsrServer).
    #[must_use]
    pub fn server(&self) -> ServerRef<M> {
        self.inner.server.clone()
    }

    /// Sets the id and the members of a replica that was [started without
    /// members](crate::ReplicaBuilder::new), and makes it join that group. All replicas must list the members
    /// in the same order. Cancel-safe: once the command is sent, the replica joins even if the future is
    /// dropped.
    ///
    /// ```
    /// use vsr_replica::{ReplicaBuilder, MemoryStorage, ReplicaId, prelude::*};
    ///
    /// # use vsr_replica::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let unnamed = ReplicaBuilder::new(ReplicaId(0), [], Counter::default()).start().await?;
    /// unnamed.set_log(MemoryStorage::default()).await?;
    /// unnamed.set_cluster(ReplicaId(4), [ReplicaId(4)]).await?;
    /// assert_eq!(unnamed.client().request(5).await?, 5);
    /// # Ok(unnamed.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// - [`AlreadyRunning`](ReplicaError::AlreadyRunning) if the replica has already joined.
    /// - [`Config`](ReplicaError::Config) if the members are invalid. The replica keeps waiting.
    /// - Any error of a start, such as an unreadable storage. The replica stops.
    pub async fn set_cluster(
        &self,
        id: ReplicaId,
        members: impl IntoIterator<Item = ReplicaId>,
    ) -> Result<(), ReplicaError> {
        let members = members.into_iter().collect();
        self.run_command(|done| Control::SetCluster(id, members, done)).await
    }

    /// Sets the storage of a replica that was [started without members](crate::ReplicaBuilder::new) and has
    /// not joined a group yet.
    ///
    /// # Errors
    /// Returns [`AlreadyRunning`](ReplicaError::AlreadyRunning) if the replica has already joined, or the
    /// reason why it has stopped.
    pub async fn set_log(&self, log: impl LogStorage) -> Result<(), ReplicaError> {
        self.run_command(|done| Control::SetLog(Box::new(log), done)).await
    }

    /// Returns a consistent copy of the replica's internal state, for tests and debugging. It can be
    /// serialized with serde. Cancel-safe.
    ///
    /// # Errors
    /// If the replica has stopped, returns the reason.
    pub async fn dump(&self) -> Result<Dump, ReplicaError> {
        self.ask(Control::Dump).await
    }

    pub(crate) fn local_client(&self) -> &LocalClient<M> {
        &self.inner.local_client
    }

    pub(crate) fn timers(&self) -> crate::util::timers::Timers {
        self.inner.local_client.timers()
    }

    pub(crate) fn members_cell(&self) -> &MembersCell {
        &self.inner.members
    }

    pub(crate) fn heartbeat_timeout(&self) -> std::time::Duration {
        self.inner.local_client.config.heartbeat_timeout
    }

    /// Sends a command, which is dropped if the task has exited.
    pub(crate) async fn tell(&self, command: Control) {
        let _ = self.inner.local_client.control.send(command).await;
    }

    /// Sends a command that can fail, and waits for its outcome.
    async fn run_command(&self, command: impl FnOnce(Done) -> Control) -> Result<(), ReplicaError> {
        self.ask(command).await?
    }

    /// Sends a command, and waits for its answer. If the task exits first, returns the reason.
    pub(crate) async fn ask<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Control,
    ) -> Result<T, ReplicaError> {
        let (answer_sender, answer) = oneshot::channel();
        // The queue is closed only if the task has exited.
        let _ = self.inner.local_client.control.send(command(answer_sender)).await;

        match answer.await {
            Ok(answer) => Ok(answer),
            Err(_) => Err(self.join().await.err().unwrap_or(ReplicaError::Aborted)),
        }
    }

    /// Submits an operation whose reply goes to the replica's [`Replies`](crate::Replies). This is for
    /// transports that answer clients themselves. All operations that are submitted through one replica share
    /// one session and its window, and are executed in the order of submission.
    ///
    /// **A repeated operation is not recognized.** If your client sends a deposit again after a
    /// timeout, it is executed twice. After a [`Deadline`](RequestError::Deadline) error, call
    /// [`resolve`](Self::resolve) instead of submitting the operation again.
    ///
    /// # Errors
    /// Returns [`Overloaded`](RequestError::Overloaded) if the window is full,
    /// [`TooLarge`](RequestError::TooLarge), or [`Stopped`](RequestError::Stopped). The operation was then
    /// not executed, and `to` was dropped without an answer.
    ///
    /// The same holds for [`MissingHook`](RequestError::MissingHook): `to` is [`Custom`](ReplyTo::Custom), and no
    /// `send_reply` would take the reply. Whether a [`VsrServer`](crate::VsrServer) overrides that method is known only
    /// after its first reply. Until then, the operation is accepted, and the loss of its reply is logged as an error.
    ///
    /// Later errors go to [`Replies`](crate::Replies) like replies. Only a crash or a panic of the replica
    /// leaves an operation without either.
    pub fn try_submit_to(
        &self,
        operation: M::Operation,
        to: ReplyTo<M::Reply>,
    ) -> Result<(), RequestError> {
        self.inner.local_client.try_submit(operation, to)
    }

    /// Waits for the outcome of a request of [`try_submit_to`](Self::try_submit_to) or of a
    /// [callback](crate::Context::request) that has failed with [`Deadline`](RequestError::Deadline). The requests of a
    /// [role](crate::Context::as_primary) are forgotten once a later role submits one.
    ///
    /// # Errors
    /// Those of [`Client::resolve`].
    pub async fn resolve(&self, request: RequestId) -> Result<M::Reply, RequestError> {
        self.inner.local_client.sender_of(request).resolve(request).await
    }

    /// The former name of [`try_submit_to`](Self::try_submit_to).
    ///
    /// # Errors
    /// The same as for [`try_submit_to`](Self::try_submit_to).
    #[deprecated(
        note = "renamed to `try_submit_to`: unlike `Client::submit`, it neither waits nor returns a ticket"
    )]
    pub fn submit(
        &self,
        operation: M::Operation,
        to: ReplyTo<M::Reply>,
    ) -> Result<(), RequestError> {
        self.try_submit_to(operation, to)
    }

    /// Stops the replica gracefully, and returns when its task has exited.
    ///
    /// Once its [effects](crate::ReplicaBuilder::effects) have finished, the replica accepts nothing new. It answers
    /// what it has accepted, and a primary then hands its role over. Each of these ends after two heartbeat timeouts
    /// without progress, and the remaining requests fail with [`Stopped`](RequestError::Stopped). The replica also takes
    /// a snapshot, if that is quick, so that its next start replays no log.
    ///
    /// For a server with callbacks, see the [shutdown order](crate::VsrServer#shutdown-order).
    ///
    /// A [paused](crate::Cluster::pause) replica is resumed first. A second call waits for the same shutdown.
    /// Cancel-safe: once begun, the shutdown continues.
    ///
    /// # Errors
    /// If the replica failed before it could be shut down, returns the reason.
    pub async fn shutdown(&self) -> Result<(), ReplicaError> {
        self.end(true).await
    }

    /// Waits until the replica has stopped. Cancel-safe.
    ///
    /// # Errors
    /// Unless the replica was shut down, returns why it stopped: for example, the state machine panicked, the
    /// storage failed, or the protocol fenced the replica.
    pub async fn join(&self) -> Result<(), ReplicaError> {
        // Wait until the task has dropped the storage and the state machine too.
        self.inner.status.wait_for_end().await;
        match self.status().health {
            Health::NotJoined | Health::Running | Health::Stopped => Ok(()),
            Health::Failed(error) => Err(error),
        }
    }

    /// Stops the task, with or without a handover.
    pub(crate) async fn end(&self, hand_over: bool) -> Result<(), ReplicaError> {
        self.inner.pause.resume();
        // A graceful shutdown stops the companion first, which then sends the command itself.
        match &self.inner.stop_companion {
            Some(stop) if hand_over => stop.cancel(),
            _ => self.tell(Control::Shutdown { hand_over }).await,
        }
        self.join().await
    }

    /// Aborts the task, and waits until it has exited.
    pub(crate) async fn crash(&self) {
        self.abort();
        let _ = self.join().await;
    }

    /// Aborts the task without waiting.
    pub(crate) fn abort(&self) {
        self.inner.task.abort();
    }

    /// Returns whether the replica's task has exited, or is about to.
    pub(crate) fn has_ended(&self) -> bool {
        self.inner.status.see(|status| matches!(status.health, Health::Stopped | Health::Failed(_)))
    }

    /// Returns the queue for messages of other replicas. It does not keep the replica alive.
    pub(crate) fn mailbox(&self) -> mpsc::Sender<Message> {
        self.inner.peers.clone()
    }

    pub(crate) fn downgrade(&self) -> WeakHandle<M> {
        let ownership = self.ownership.as_ref().map_or_else(Weak::new, Arc::downgrade);
        WeakHandle(Arc::downgrade(&self.inner), ownership)
    }

    pub(crate) fn pause(&self) -> &Pause {
        &self.inner.pause
    }
}

impl<M: StateMachine> Clone for Handle<M> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), ownership: self.ownership.clone() }
    }
}

impl<M: StateMachine> fmt::Debug for Handle<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle")
            .field("id", &self.id())
            .field("status", &self.status())
            .finish_non_exhaustive()
    }
}
