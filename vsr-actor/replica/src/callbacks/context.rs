//! The context that is passed to a server's callbacks.

use super::{
    CallError, HandleInfo, Next, ReplyToken, ServerRef, Timer, Turn,
    server_ref::info_turn,
    timers::{Tick, Timers},
};
use crate::{
    AlreadyRunning, LogStorage, ReplyTo, RequestError, StateMachine,
    replica::local_client::LocalClient,
    state_machine::replies::Waiting,
    util::{clock::Clock, tasks::Tasks},
};
use std::{fmt, future::Future, sync::Arc, time::Duration};
use tokio::sync::oneshot;
use vsr_core::{ReplicaId, Status};

/// Lets a callback of a [`VsrServer`](super::VsrServer) submit operations, start timers, spawn work and read
/// the replica's status.
///
/// ```
/// use std::time::Duration;
/// use vsr_replica::prelude::*;
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Clock { ticks: u64 }
///
/// impl StateMachine for Clock {
///     type Operation = ();
///     type Reply = u64;
///     fn handle_commit(&mut self, _commit: &Commit, (): ()) -> u64 { self.ticks += 1; self.ticks }
/// }
///
/// #[derive(Clone)]
/// struct Tick;
///
/// impl VsrServer for Clock {
///     async fn init(&mut self, ctx: &mut Context<Self>) -> Result<(), Stop> {
///         ctx.send_interval(Duration::from_secs(1), Tick);
///         Ok(())
///     }
/// }
///
/// impl HandleInfo<Tick> for Clock {
///     fn handle_info(&mut self, _: Tick, ctx: &mut Context<Self>) -> Next {
///         if ctx.status().is_primary { ctx.request_detached(()) } else { Next::Wait } // once per group
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Cluster::servers(3, Clock::default).await?;
/// tokio::time::advance(Duration::from_millis(2500)).await;
/// # cluster.await_convergence().await?;
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
pub struct Context<S: StateMachine> {
    status: Status,
    clock: Clock,
    server: ServerRef<S>,
    pub(super) local_client: Arc<LocalClient<S>>,
    /// The calls of `request_info` whose info is not handled yet.
    pub(super) infos_due: usize,
    /// False during the last infos of a shutdown.
    pub(super) reports_outcomes: bool,
    pub(super) timers: Timers<Turn>,
    /// Spawned work. It is aborted when the server stops, and each result is queued as a callback.
    pub(super) spawned: Tasks<Option<Turn>>,
    /// Whether the running callback has called `continue_after`.
    pub(super) go_on: bool,
    joining: Option<Joining>,
}

/// The settings that [`init`](super::VsrServer::init) may override.
#[derive(Default)]
pub(crate) struct Joining {
    pub(crate) log: Option<Box<dyn LogStorage>>,
    pub(crate) cluster: Option<(ReplicaId, Vec<ReplicaId>)>,
}

/// The shortest interval of a timer. Shorter ones would starve the protocol.
const PERIOD_MIN: Duration = Duration::from_millis(1);

impl<S: StateMachine> Context<S> {
    pub(crate) fn new(
        status: Status,
        clock: Clock,
        server: ServerRef<S>,
        local_client: Arc<LocalClient<S>>,
    ) -> Self {
        Self {
            status,
            clock,
            server,
            local_client,
            infos_due: 0,
            reports_outcomes: true,
            timers: Timers::new(),
            spawned: Tasks::new(),
            go_on: false,
            joining: Some(Joining::default()),
        }
    }

    /// Takes the settings that `init` chose. They cannot be changed afterwards.
    pub(crate) fn joining(&mut self) -> Joining {
        self.joining.take().unwrap_or_default()
    }

    pub(crate) fn set_status(&mut self, status: Status) {
        self.status = status;
    }

    /// Returns the id of this replica.
    #[must_use]
    pub fn node_id(&self) -> ReplicaId {
        self.status.replica
    }

    /// Returns the replica's protocol status, as of the last protocol step before this callback.
    #[must_use]
    pub fn status(&self) -> Status {
        self.status
    }

    /// Returns a reference to this server's mailbox, which other tasks can use to send it messages.
    #[must_use]
    pub fn server(&self) -> ServerRef<S> {
        self.server.clone()
    }

    /// Submits an operation to the group, and answers the call `from` with `map(reply)`.
    ///
    /// If the request fails, the caller receives [`CallError::Request`]. `map` runs on the replica's task or
    /// on its client's task, and must not block.
    ///
    /// The requests from one replica's callbacks are executed in the order in which they were submitted. They
    /// share one session with [`Handle::try_submit_to`](crate::Handle::try_submit_to). If that session's
    /// window is full, the caller immediately receives [`Overloaded`](RequestError::Overloaded). After
    /// [`ClientConfig::deadline`](crate::ClientConfig::deadline), [`Handle::resolve`](crate::Handle::resolve) finds
    /// the outcome.
    pub fn request<A: Send + 'static>(
        &mut self,
        operation: S::Operation,
        from: ReplyToken<A>,
        map: impl FnOnce(S::Reply) -> A + Send + 'static,
    ) -> Next {
        self.submit(operation, move |reply| from.finish(reply.map(map).map_err(CallError::Request)))
    }

    /// Submits an operation to the group, and discards its reply.
    ///
    /// There is no caller to refuse, so the request has no deadline, and waits if the window is full. The server
    /// meanwhile handles no call, cast or info, which slows their senders down. Any other error, such as a stop of the
    /// replica, is logged.
    pub fn request_detached(&mut self, operation: S::Operation) -> Next {
        self.local_client.own().submit_detached(operation);
        Next::Wait
    }

    /// Submits an operation to the group, and delivers `map(result)` to this server as an info. A panic in
    /// `map` is treated like a panic in [spawned](Self::spawn) work.
    pub fn request_info<I: Send + 'static>(
        &mut self,
        operation: S::Operation,
        map: impl FnOnce(Result<S::Reply, RequestError>) -> I + Send + 'static,
    ) -> Next
    where
        S: super::HandleInfo<I>,
    {
        if !self.reports_outcomes {
            return Next::Wait;
        }

        let (tell, outcome) = oneshot::channel();
        let next = self.submit(operation, move |reply| drop(tell.send(reply)));
        // The sender is dropped only if the session disappears with its replica. `map` runs in the server's
        // spawned work, because a panic in the session would also affect its other callers.
        self.spawned.spawn(async move {
            let info = outcome.await.ok().map(map);
            Some(Turn::new::<I, S, Self>("handle_info", move |server, ctx| {
                ctx.infos_due -= 1;
                info.map_or(Next::Wait, |info| server.handle_info(info, ctx))
            }))
        });
        self.infos_due += 1;
        next
    }

    fn submit(
        &mut self,
        operation: S::Operation,
        told: impl FnOnce(Result<S::Reply, RequestError>) + Send + 'static,
    ) -> Next {
        let to = ReplyTo::Waiter(Waiting::callback(told));
        if let Err((to, error)) = self.local_client.own().try_submit_to(operation, to) {
            to.send(Err(error));
        }
        Next::Wait
    }

    /// Runs `work` on a separate task, and delivers its output to this server as an info.
    ///
    /// The work cannot borrow the server, and is aborted when the server stops. If it panics, the replica stops
    /// with a [`ReplicaError::Callback`](crate::ReplicaError::Callback) that names `spawn`.
    pub fn spawn<I: Send + 'static>(&mut self, work: impl Future<Output = I> + Send + 'static)
    where
        S: HandleInfo<I>,
    {
        self.spawned.spawn(async move { Some(info_turn::<_, S>(work.await)) });
    }

    /// Sends `info` to this server after `delay`.
    ///
    /// Timers use the runtime's clock, not replicated time, and take no capacity in the mailbox. They are
    /// cancelled when the server stops, so start them in [`init`](super::VsrServer::init) if they must run
    /// after a restart.
    pub fn send_after<I: Send + 'static>(&mut self, delay: Duration, info: I) -> Timer
    where
        S: HandleInfo<I>,
    {
        let at = self.clock.monotonic().after(delay);
        self.timers.start(at, Tick::Once(info_turn::<_, S>(info)))
    }

    /// Sends a clone of `info` to this server every `period`, starting one period from now.
    ///
    /// A period shorter than 1 ms is rounded up to 1 ms. A server that misses several periods receives only
    /// one info.
    pub fn send_interval<I: Clone + Send + 'static>(&mut self, period: Duration, info: I) -> Timer
    where
        S: HandleInfo<I>,
    {
        let period = period.max(PERIOD_MIN);
        let at = self.clock.monotonic().after(period);
        self.timers
            .start(at, Tick::Every(period, Box::new(move || info_turn::<_, S>(info.clone()))))
    }

    /// Cancels a timer. Returns `true` if the timer was still pending.
    pub fn cancel(&mut self, timer: Timer) -> bool {
        self.timers.cancel(timer)
    }

    /// Schedules [`handle_continue`](super::VsrServer::handle_continue) to run after this callback. Use it in
    /// callbacks that cannot return [`Next::Continue`], such as `init`.
    pub fn continue_after(&mut self) {
        self.go_on = true;
    }

    /// Sets the storage that the replica starts with, replacing the builder's.
    ///
    /// This works only in [`init`](super::VsrServer::init). Code outside the server can call
    /// [`Handle::set_log`](crate::Handle::set_log) before the replica joins its group.
    ///
    /// # Errors
    /// [`AlreadyRunning`] if `init` has already returned.
    pub fn set_log(&mut self, log: impl LogStorage) -> Result<(), AlreadyRunning> {
        let joining = self.joining.as_mut().ok_or(AlreadyRunning { what: "the log" })?;
        joining.log = Some(Box::new(log));
        Ok(())
    }

    /// Sets the replica's id and the members of its group, replacing the builder's.
    ///
    /// This works only in [`init`](super::VsrServer::init). Code outside the server can call
    /// [`Handle::set_cluster`](crate::Handle::set_cluster) before the replica joins its group.
    ///
    /// # Errors
    /// [`AlreadyRunning`] if `init` has already returned.
    pub fn set_cluster(
        &mut self,
        id: ReplicaId,
        members: impl IntoIterator<Item = ReplicaId>,
    ) -> Result<(), AlreadyRunning> {
        let joining = self.joining.as_mut().ok_or(AlreadyRunning { what: "the cluster" })?;
        joining.cluster = Some((id, members.into_iter().collect()));
        Ok(())
    }
}

impl<S: StateMachine> fmt::Debug for Context<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("status", &self.status)
            .field("timers", &self.timers.len())
            .field("spawned", &self.spawned.len())
            .finish_non_exhaustive()
    }
}
