//! What the owner of a replica holds.

use crate::{
    Client, Dump, Health, LogStorage, ReplicaError, ReplyTo, RequestError, ServerRef, StateMachine, Status,
    StatusStream, WatchStatus,
    client::local_client::LocalClient,
    replica::{
        control::{Control, Done, Pause},
        members::MembersCell,
    },
    util::{clock::Clock, watch_cell::WatchCell},
};
use std::{
    fmt,
    sync::{Arc, Weak},
};
use tokio::{
    sync::{mpsc, oneshot},
    task::AbortHandle,
};
use vsr_core::{Message, ReplicaId};

/// One running replica. Clones are the same replica.
///
/// Dropping the last clone aborts the replica's task, as a crash would: nothing is handed over, and what is durable stays durable.
/// [`shutdown`](Self::shutdown) is the polite way.
///
/// ```
/// use vsr_actor::{ReplicaBuilder, Handle, ReplicaId, ReplyTo, prelude::*};
///
/// # use vsr_actor::doc_example::Counter;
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
/// replica.join().await?; // ended without an error
/// # Ok(())
/// # }
/// ```
pub struct Handle<M: StateMachine> {
    inner: Arc<Inner<M>>,
}

pub(crate) struct Inner<M: StateMachine> {
    pub(crate) peers: mpsc::Sender<Message>,
    pub(crate) local_client: Arc<LocalClient<M>>,
    pub(crate) server: ServerRef<M>,
    pub(crate) status: Arc<WatchCell<Status>>,
    pub(crate) members: MembersCell,
    pub(crate) pause: Arc<Pause>,
    pub(crate) clock: Clock,
    pub(crate) task: AbortHandle,
}

/// A way back to a handle that does not keep the replica alive.
pub(crate) struct WeakHandle<M: StateMachine>(Weak<Inner<M>>);

impl<M: StateMachine> WeakHandle<M> {
    pub(crate) fn upgrade(&self) -> Option<Handle<M>> {
        self.0.upgrade().map(|inner| Handle { inner })
    }
}

impl<M: StateMachine> Drop for Inner<M> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<M: StateMachine> Handle<M> {
    pub(crate) fn new(inner: Inner<M>) -> Self {
        Self { inner: Arc::new(inner) }
    }

    /// Which replica this is.
    #[must_use]
    #[doc(alias = "node_id")]
    pub fn id(&self) -> ReplicaId {
        self.inner.status.see(|status| status.protocol.replica)
    }

    /// Returns the replica's status at the end of its last turn. `protocol.primary` is the primary of the view
    /// that the replica is in, or is changing to.
    #[must_use]
    pub fn status(&self) -> Status {
        self.inner.status.see(Status::clone)
    }

    /// Follows the status.
    #[must_use]
    pub fn watch_status(&self) -> WatchStatus {
        WatchStatus(self.inner.status.watcher())
    }

    /// The status as a [`Stream`](futures_core::Stream): first as it is now, then whenever it has changed, the last one included.
    /// Changes that follow each other quickly are seen as one. It ends when the replica's task is gone.
    ///
    /// ```
    /// # use vsr_actor::prelude::*;
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use tokio_stream::StreamExt; // or the one of `futures`
    ///
    /// # let cluster = Cluster::in_process(3, Counter::default).await?;
    /// let replica = cluster.handle(cluster.ids()[1])?;
    /// let mut roles = replica.status_stream().map(|status| status.protocol.is_primary);
    /// assert_eq!(roles.next().await, Some(false));
    /// cluster.crash(cluster.ids()[0]).await?;
    /// while roles.next().await != Some(true) {} // until it takes over
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    #[must_use]
    pub fn status_stream(&self) -> StatusStream {
        StatusStream::new(self.inner.status.watcher())
    }

    /// The [timestamp](crate::Commit::timestamp) of an operation that is proposed about now, as far as this replica knows. It differs from
    /// the time of day where a clock was wrong: who turns times of day into points of replicated time subtracts one from the other.
    /// It is a guess until the replica has seen an operation proposed since it started:
    /// [`status().protocol.time.is_followed()`](vsr_core::ReplicatedTime::is_followed).
    ///
    /// ```
    /// # use vsr_actor::prelude::*;
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::{SystemTime, UNIX_EPOCH};
    ///
    /// # let cluster = Cluster::in_process(3, Counter::default).await?;
    /// let replica = cluster.handle(cluster.ids()[1])?;
    /// replica.client().request(1).await?;
    /// let time_of_day = SystemTime::now().duration_since(UNIX_EPOCH)?.as_nanos() as u64;
    /// let ahead = i128::from(replica.replicated_time()) - i128::from(time_of_day);
    /// assert!(ahead.abs() < 10_000_000_000, "all replicas have one clock here");
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    #[must_use]
    pub fn replicated_time(&self) -> u64 {
        self.inner.status.see(|status| status.protocol.time).at(self.inner.clock.now())
    }

    /// Hands in a message of another replica, for transports of the user's own. Never waits: when the mailbox is full the message is
    /// dropped, as a network would, and the protocol repairs it. Any message may be handed in, whoever made it: the protocol ignores
    /// what is damaged, old, or not meant for this replica.
    ///
    /// ```
    /// use vsr_actor::{Handle, Message, StateMachine};
    ///
    /// fn arrived<M: StateMachine>(replica: &Handle<M>, bytes: Vec<u8>) {
    ///     // What cannot be read is dropped, like what gets lost on its way.
    ///     if let Ok(message) = Message::decode(bytes.into()) {
    ///         replica.deliver(message);
    ///     }
    /// }
    /// ```
    #[doc(alias = "vsr_send")]
    pub fn deliver(&self, message: Message) {
        let _ = self.inner.peers.try_send(message);
    }

    /// A new client whose only way into the group is this replica.
    #[must_use]
    pub fn client(&self) -> Client<M> {
        self.inner.local_client.client()
    }

    /// What the group was formed with, or what it is to be formed with.
    pub(crate) fn limits(&self) -> vsr_core::ReplicatedLimits {
        self.inner.local_client.limits()
    }

    /// The mailbox of the replica's [`VsrServer`](crate::VsrServer).
    ///
    /// ```
    /// # use vsr_actor::{CallError, prelude::*};
    /// # use vsr_actor::doc_example::Counter;
    /// # struct Get;
    /// # impl HandleCall<Get> for Counter {
    /// #     type Answer = i64;
    /// #     fn handle_call(&mut self, _: Get, from: ReplyToken<i64>, _: &mut Context<Self>) -> Next { from.reply(self.total); Next::Wait }
    /// # }
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::servers(3, Counter::default).await?;
    /// let counter = cluster.handle(cluster.ids()[0])?.server();
    /// assert_eq!(counter.call(Get).await?, 0);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    #[must_use]
    pub fn server(&self) -> ServerRef<M> {
        self.inner.server.clone()
    }

    /// Says which replica this is and of which group, to one that was [started without members](crate::ReplicaBuilder::new), and lets it join.
    /// Members are in the order that all of them agree on. Cancel-safe: once begun, the replica joins all the same.
    ///
    /// ```
    /// use vsr_actor::{ReplicaBuilder, MemoryStorage, ReplicaId, prelude::*};
    ///
    /// # use vsr_actor::doc_example::Counter;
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
    /// [`AlreadyRunning`](ReplicaError::AlreadyRunning), if it has joined. [`Config`](ReplicaError::Config), if these members break a
    /// rule: it still waits then. Those of a start, such as a storage that cannot be read; these end the replica.
    pub async fn set_cluster(
        &self,
        id: ReplicaId,
        members: impl IntoIterator<Item = ReplicaId>,
    ) -> Result<(), ReplicaError> {
        let members = members.into_iter().collect();
        self.order(|done| Control::SetCluster(id, members, done)).await
    }

    /// Hands a log to a replica that was [started without members](crate::ReplicaBuilder::new) and has not joined a group yet.
    ///
    /// # Errors
    /// [`AlreadyRunning`](ReplicaError::AlreadyRunning), if it has joined; why it ended, if it has.
    pub async fn set_log(&self, log: impl LogStorage) -> Result<(), ReplicaError> {
        self.order(|done| Control::SetLog(Box::new(log), done)).await
    }

    /// Everything the replica can tell about itself, for tests and for looking for a fault: a copy, taken between two turns, that can be
    /// written as JSON or whatever serde knows. Cancel-safe.
    ///
    /// # Errors
    /// Why the replica has ended, if it has.
    pub async fn dump(&self) -> Result<Dump, ReplicaError> {
        self.ask(Control::Dump).await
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

    /// Nobody hears it if the task has ended.
    pub(crate) async fn tell(&self, order: Control<M::Reply>) {
        let _ = self.inner.local_client.control.send(order).await;
    }

    async fn order(&self, order: impl FnOnce(Done) -> Control<M::Reply>) -> Result<(), ReplicaError> {
        self.ask(order).await?
    }

    pub(crate) async fn ask<T>(
        &self,
        order: impl FnOnce(oneshot::Sender<T>) -> Control<M::Reply>,
    ) -> Result<T, ReplicaError> {
        let (tell, told) = oneshot::channel();
        // A queue that is closed belongs to a task that has ended.
        let _ = self.inner.local_client.control.send(order(tell)).await;
        match told.await {
            Ok(told) => Ok(told),
            Err(_) => Err(self.join().await.err().unwrap_or(ReplicaError::Aborted)),
        }
    }

    /// Submits an operation whose reply goes to the replica's [`Replies`](crate::Replies): the way in for transports that answer
    /// clients themselves. Operations submitted through one replica, whoever they are for, are executed in the order of submission
    /// and share one session and its window.
    ///
    /// # Errors
    /// [`Overloaded`](RequestError::Overloaded), if the window is full, [`TooLarge`](RequestError::TooLarge) and
    /// [`Stopped`](RequestError::Stopped): the operation was not executed, and `to` was dropped without an answer. Later errors are
    /// given to [`Replies`](crate::Replies), as long as the replica runs: when it ends, what is still under way gets no answer, and
    /// may or may not be executed.
    pub fn try_submit_to(&self, operation: M::Operation, to: ReplyTo<M::Reply>) -> Result<(), RequestError> {
        self.inner.local_client.submit(operation, to).map_err(|(_to, error)| error)
    }

    /// The former name of [`try_submit_to`](Self::try_submit_to).
    ///
    /// # Errors
    /// The same.
    #[deprecated(
        note = "it is called `try_submit_to`: `Client::submit` waits and returns a ticket, this does neither"
    )]
    pub fn submit(&self, operation: M::Operation, to: ReplyTo<M::Reply>) -> Result<(), RequestError> {
        self.try_submit_to(operation, to)
    }

    /// Stops the replica in an orderly way: a primary hands its view over to another replica first, and waits for that at most two
    /// heartbeat time-outs. One that is [paused](crate::Cluster::pause) is resumed for that. Returns when the task has ended; a second
    /// call waits for the same end. Cancel-safe: once begun, the shutdown goes on.
    ///
    /// # Errors
    /// Why the replica had stopped before it could be shut down.
    pub async fn shutdown(&self) -> Result<(), ReplicaError> {
        self.end(true).await
    }

    /// Waits until the replica has ended, and says why it did. Cancel-safe.
    ///
    /// # Errors
    /// Why it ended, unless it was shut down: a panic of the state machine, a failed storage, a fence of the protocol.
    pub async fn join(&self) -> Result<(), ReplicaError> {
        // When the very last of the task is gone.
        self.inner.status.wait_for_end().await;
        match self.status().health {
            Health::NotJoined | Health::Running | Health::Stopped => Ok(()),
            Health::Failed(error) => Err(error),
        }
    }

    /// Ends the task, with or without handing over.
    pub(crate) async fn end(&self, hand_over: bool) -> Result<(), ReplicaError> {
        self.inner.pause.resume();
        // A queue that is closed belongs to a task that has ended.
        let _ = self.inner.local_client.control.send(Control::Shutdown { hand_over }).await;
        self.join().await
    }

    /// Ends the task at once, and waits until it is gone.
    pub(crate) async fn crash(&self) {
        self.abort();
        let _ = self.join().await;
    }

    /// Ends the task at once; it may take a moment until it is gone.
    pub(crate) fn abort(&self) {
        self.inner.task.abort();
    }

    /// Whether the replica's task is gone, or about to be.
    pub(crate) fn has_ended(&self) -> bool {
        self.inner.status.see(|status| matches!(status.health, Health::Stopped | Health::Failed(_)))
    }

    /// Where messages of other replicas go. Does not keep the replica alive.
    pub(crate) fn mailbox(&self) -> mpsc::Sender<Message> {
        self.inner.peers.clone()
    }

    pub(crate) fn downgrade(&self) -> WeakHandle<M> {
        WeakHandle(Arc::downgrade(&self.inner))
    }

    pub(crate) fn pause(&self) -> &Pause {
        &self.inner.pause
    }
}

impl<M: StateMachine> Clone for Handle<M> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone() }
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
