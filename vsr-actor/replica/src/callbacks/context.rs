//! The context that is passed to a server's callbacks.

use super::{
    CallError, HandleInfo, Next, ReplyToken, ServerRef, Timer, Turn,
    role::Owner,
    server_ref::info_turn,
    spawned::Spawned,
    timers::{Tick, Timers},
};
use crate::{
    AlreadyRunning, Client, LogStorage, ReplyTo, RequestError, StateMachine,
    replica::local_client::LocalClient,
    state_machine::replies::{Callback, Waiting},
    util::clock::Clock,
};
use parking_lot::{Mutex, MutexGuard};
use std::{fmt, future::Future, sync::Arc, time::Duration};
use tokio::sync::oneshot;
use vsr_core::{ReplicaId, Status, ViewNumber};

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
///         let Some(primary) = ctx.as_primary() else { return Next::Wait };
///         primary.request_detached(()) // once per group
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
///
/// # Too many requests
/// The callbacks of one replica may together have 1024 unanswered requests
/// ([`window`](crate::ReplicatedLimits::window)). That fills up, for example, in a burst, or while
/// the group has no primary. Further requests wait for room:
///
/// | Method | The reply goes to | The request waits |
/// |---|---|---|
/// | [`request`](Self::request) | the caller | until its deadline, or until the caller leaves |
/// | [`request_info`](Self::request_info) | the server, as an info | until its deadline |
/// | [`request_detached`](Self::request_detached) | no receiver | without a deadline |
///
/// At its deadline, the info of a `request_info` reports [`Overloaded`](RequestError::Overloaded).
///
/// While a detached request waits, or 65 536 other requests do, steps 3 to 6 of the [callback
/// order](super::VsrServer#callback-order) wait too. The mailbox then fills, and holds the senders
/// back. So if a request may be dropped during an outage, use `request_info`.
pub struct Context<S: StateMachine> {
    status: Status,
    clock: Clock,
    server: ServerRef<S>,
    pub(super) local_client: Arc<LocalClient<S>>,
    /// The calls of `request_info` whose info is not handled yet.
    pub(super) infos_due: usize,
    /// False during the last infos of a shutdown.
    pub(super) reports_outcomes: bool,
    /// Shared with the context of the role, so that each can cancel the timers of the other.
    timers: Arc<Mutex<Timers<Turn>>>,
    pub(super) spawned: Spawned,
    /// Whether `handle_continue` is due.
    pub(super) go_on: bool,
    joining: Option<Joining>,
    /// In the server's own context: whether it has the role of the primary.
    pub(super) has_role: bool,
    /// In the server's own context: that of its role, once the server has asked for it.
    pub(super) of_role: Option<Box<Self>>,
    /// In the context of a role: the role's session.
    role: Option<RoleSession<S>>,
}

/// Ends the session of a role when it is dropped, which includes a crash.
struct RoleSession<S: StateMachine> {
    view: ViewNumber,
    local_client: Arc<LocalClient<S>>,
}

impl<S: StateMachine> Drop for RoleSession<S> {
    fn drop(&mut self) {
        self.local_client.end_role();
    }
}

/// A call that waits for the reply to its request.
struct Call<A, F> {
    from: ReplyToken<A>,
    map: F,
}

impl<R, A: Send + 'static, F: FnOnce(R) -> A + Send + 'static> Callback<R> for Call<A, F> {
    fn is_abandoned(&self) -> bool {
        self.from.is_abandoned()
    }

    fn call(self: Box<Self>, reply: Result<R, RequestError>) {
        self.from.finish(reply.map(self.map).map_err(CallError::Request));
    }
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
            timers: Arc::new(Mutex::new(Timers::new())),
            spawned: Spawned::new(),
            go_on: false,
            joining: Some(Joining::default()),
            has_role: false,
            of_role: None,
            role: None,
        }
    }

    fn new_of_role(&self) -> Self {
        let local_client = self.local_client.clone();
        Self {
            timers: self.timers.clone(),
            joining: None,
            role: Some(RoleSession { view: self.status.view, local_client: local_client.clone() }),
            ..Self::new(self.status, self.clock, self.server(), local_client)
        }
    }

    /// Cancels the timers of the role, and fails its requests. Returns its work, which is aborted.
    pub(super) fn end_role(&mut self) -> Option<Spawned> {
        self.has_role = false;
        self.timers().cancel_those_of_role();

        let mut spawned = self.of_role.take()?.spawned;
        spawned.abort();
        Some(spawned)
    }

    /// Returns this context, and that of the role if there is one.
    pub(super) fn with_role(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.of_role.as_deref())
    }

    pub(super) fn timers(&self) -> MutexGuard<'_, Timers<Turn>> {
        // A panic in an info's `clone` or `drop` stops the replica.
        self.timers.lock()
    }

    fn owner(&self) -> Owner {
        if self.role.is_some() { Owner::Role } else { Owner::Server }
    }

    fn client(&self) -> Client<S> {
        match &self.role {
            Some(role) => self.local_client.of_role(role.view),
            None => self.local_client.own().clone(),
        }
    }

    /// Takes the settings that `init` chose. They cannot be changed afterwards.
    pub(crate) fn joining(&mut self) -> Joining {
        self.joining.take().unwrap_or_default()
    }

    pub(crate) fn set_status(&mut self, status: Status) {
        self.status = status;
        if let Some(of_role) = &mut self.of_role {
            of_role.status = status;
        }
    }

    /// Returns the id of this replica.
    #[must_use]
    pub fn node_id(&self) -> ReplicaId {
        self.status.replica
    }

    /// Returns the replica's protocol status, as of the last protocol step before this callback. To act only as the
    /// primary, use [`as_primary`](Self::as_primary) instead of `is_primary`.
    #[must_use]
    pub fn status(&self) -> Status {
        self.status
    }

    /// Returns a reference to this server's mailbox, which other tasks can use to send it messages.
    #[must_use]
    pub fn server(&self) -> ServerRef<S> {
        self.server.clone()
    }

    /// Returns the context of this server's role as the primary, or `None` if it does not have that role.
    ///
    /// The role lasts from [`role_changed(true)`](super::VsrServer::role_changed) to `role_changed(false)`.
    /// Everything that you start through its context ends with it:
    ///
    /// - Spawned work is aborted, and timers are cancelled. No info of theirs, or of
    ///   [`request_info`](Self::request_info), arrives afterwards. The work has exited before this replica's next
    ///   role begins.
    /// - A request is never passed on to another primary. It is executed before all requests of later primaries, or
    ///   not at all. A caller that still waits gets [`RoleEnded`](RequestError::RoleEnded).
    ///
    /// Those infos are handled with the role's context, and so are their [continuations](Next::Continue). All other
    /// callbacks get the server's own context, including `handle_idle`, and must call this method again.
    ///
    /// A primary that is cut off learns late that it was replaced. So its work may briefly overlap with that of the next
    /// primary, although none of it can commit.
    ///
    /// A change of the members or of the version may also end the role, so start the unfinished
    /// work again at each `role_changed(true)`. A job whose result was not committed then runs
    /// again, so give an outside service an idempotency key.
    ///
    /// `examples/replica/background_work.rs` is a complete example.
    #[must_use]
    pub fn as_primary(&mut self) -> Option<&mut Self> {
        if self.owner() == Owner::Role {
            return Some(self);
        }

        if self.has_role && self.of_role.is_none() {
            self.of_role = Some(Box::new(self.new_of_role()));
        }
        self.of_role.as_deref_mut()
    }

    /// Submits an operation to the group, and answers the call `from` with `map(reply)`.
    ///
    /// If the request fails, the caller receives [`CallError::Request`]. `map` runs on the replica's task or
    /// on its client's task, and must not block.
    ///
    /// The requests from one replica's callbacks are executed in the order in which they were submitted. They
    /// share one session with [`Handle::try_submit_to`](crate::Handle::try_submit_to), and those
    /// [of a role](Self::as_primary) have a session and an order of their own. If the session's window is full, the
    /// request waits for a place until [`ClientConfig::deadline`](crate::ClientConfig::deadline), like that of a
    /// [`Client`], and is dropped if its caller has left by then. After a [`Deadline`](RequestError::Deadline) error,
    /// [`Handle::resolve`](crate::Handle::resolve) finds the outcome.
    pub fn request<A: Send + 'static>(
        &mut self,
        operation: S::Operation,
        from: ReplyToken<A>,
        map: impl FnOnce(S::Reply) -> A + Send + 'static,
    ) -> Next {
        self.submit(operation, Call { from, map })
    }

    /// Submits an operation to the group, and discards its reply.
    ///
    /// There is no caller to refuse, so the request has no deadline, and waits if the window is full. The server
    /// meanwhile handles no call, cast or info, which slows their senders down. Any other error, such as a stop of the
    /// replica, is logged.
    pub fn request_detached(&mut self, operation: S::Operation) -> Next {
        self.client().with_deadline(Duration::MAX).request_to(operation, ReplyTo::Nobody);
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
            Turn::new::<I, S, Self>("handle_info", move |server, ctx| {
                ctx.infos_due -= 1;
                info.map_or(Next::Wait, |info| server.handle_info(info, ctx))
            })
        });
        self.infos_due += 1;
        next
    }

    fn submit(&mut self, operation: S::Operation, to: impl Callback<S::Reply> + 'static) -> Next {
        self.client().request_to(operation, ReplyTo::Waiter(Waiting::callback(to)));
        Next::Wait
    }

    /// Runs `work` on a separate task, and delivers its output to this server as an info.
    ///
    /// The work cannot borrow the server, and is aborted when the server stops. If it panics, the replica stops
    /// with a [`ReplicaError::Callback`](crate::ReplicaError::Callback) that names `spawn`.
    ///
    /// # Answering a call with the result
    /// A callback cannot await. To answer a call with the result of asynchronous work, move its
    /// [`ReplyToken`] into the work, and return the token as a part of the info. The info's handler
    /// can then use the state, submit an operation, and answer. `examples/manual/callbacks.rs` has
    /// such a call, with tests.
    ///
    /// The server handles other messages meanwhile, so check again in `handle_info` whatever the
    /// call has checked. The work is not replicated: if the replica stops, the caller gets
    /// [`CallError::Unanswered`]. For work that must survive that, use a workflow of `vsr-actor`.
    pub fn spawn<I: Send + 'static>(&mut self, work: impl Future<Output = I> + Send + 'static)
    where
        S: HandleInfo<I>,
    {
        self.spawned.spawn(async move { info_turn::<_, S>(work.await) });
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
        self.timers().start(at, self.owner(), Tick::Once(info_turn::<_, S>(info)))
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
        let tick = Tick::Every(period, Box::new(move || info_turn::<_, S>(info.clone())));
        self.timers().start(at, self.owner(), tick)
    }

    /// Cancels a timer. Returns `true` if the timer was still pending.
    pub fn cancel(&mut self, timer: Timer) -> bool {
        self.timers().cancel(timer)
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
            .field("timers", &self.timers().len())
            .field("spawned", &self.spawned.len())
            .finish_non_exhaustive()
    }
}
