//! Runs a server's callbacks for the messages from its mailbox, its timers and its spawned work.

use super::{
    Context, DEFAULT_SENDER, Hooks, Host, Next, PeerState, ServerRef, Started, Stop, Turn,
    VsrServer,
};
use crate::{
    Callbacks, ReplicaError, Transport,
    error::called,
    observe::Telemetry,
    replica::local_client::LocalClient,
    util::{
        clock::Clock,
        panics,
        tasks::{Boxed, Tasks},
    },
};
use std::{
    any::{Any, TypeId, type_name},
    pin::pin,
    sync::Arc,
    task::{self, Poll},
    time::{Duration, Instant},
};
use tokio::{sync::mpsc, task::JoinError, time::timeout};
use vsr_core::{Message, ReplicaId, Status, StatusName, Time};

/// The sources of messages.
#[derive(Clone, Copy)]
enum Source {
    Peers,
    Spawned,
    Timers,
    Mailbox,
}

/// The order of the sources, and the most messages that each may deliver in one iteration of the replica's
/// loop. The limits keep a source from starving the others or the protocol.
const SOURCES: [(Source, usize); 4] =
    [(Source::Peers, 64), (Source::Spawned, 64), (Source::Timers, 64), (Source::Mailbox, 128)];

/// How often held messages are checked. A reply wakes the replica, but a request that expires does
/// not.
const HELD_CHECK: Duration = Duration::from_millis(100);

struct ServerHost<M: VsrServer> {
    mailbox: mpsc::Receiver<Turn>,
    /// The message that woke the task. All others stay in the mailbox until they are handled, so that its
    /// capacity also bounds a busy server.
    received: Option<Turn>,
    /// Set while messages are held back because a detached request waits for the window: when to
    /// check again. Holding the messages bounds the number of such requests.
    held_until: Option<Time>,
    /// The role that was last reported to `role_changed`.
    is_primary: bool,
    is_stopping: bool,
    /// The result of spawned work that woke the task.
    done: Option<Turn>,
    /// Unreported changes of the peers' states. Two opposite changes cancel out.
    peers: Vec<(ReplicaId, PeerState)>,
    /// The index in [`SOURCES`] where the next run starts. After a `Continue` or a hold it is the source that follows
    /// the interrupted one.
    source: usize,
    context: Context<M>,
    /// A callback asked for `handle_continue`.
    continuing: bool,
    /// When `handle_idle` is due, if the last callback returned [`Next::Idle`].
    idle_at: Option<Time>,
    /// A callback asked to stop.
    stop: Option<Stop>,
    /// A failure of spawned work, which the next `run` returns.
    failed: Option<ReplicaError>,
    /// A callback that takes longer is reported as slow.
    slow_callback: Duration,
    terminate_timeout: Duration,
}

pub(crate) fn hooks_of<S: VsrServer>() -> &'static Hooks<S> {
    const {
        &Hooks {
            init: |server, id, clock, client| Box::pin(init(server, id, clock, client)),
            send_reply: |server, to, reply, default| {
                downcast::<S>(server).send_reply(to, reply, default)
            },
        }
    }
}

fn downcast<S: 'static>(server: &mut dyn Any) -> &mut S {
    server.downcast_mut().expect("a host gets its own server only")
}

/// Runs `init` on a separate task, so that a panic becomes an error and the timeout can be enforced.
async fn init<M: VsrServer>(
    mut server: M,
    id: ReplicaId,
    clock: Clock,
    client: Arc<LocalClient<M>>,
) -> Result<Started<M>, ReplicaError> {
    let config = &client.config;
    let init_timeout = config.init_timeout;
    let slow_callback = config.slow_callback;
    let terminate_timeout = config.terminate_timeout;

    let (queue, mailbox) = mpsc::channel(config.mailboxes.calls);
    let server_ref = ServerRef::<M>::new(Some(queue), config.client.deadline, client.timers());
    let mut context = Context::new(Status::not_joined(id), clock, server_ref.clone(), client);

    // The set aborts the task if this future is dropped.
    let mut task = Tasks::new();
    task.spawn(async move {
        let result = server.init(&mut context).await;
        (server, context, result)
    });
    let (server, mut context, result) = match timeout(init_timeout, task.join_next()).await {
        Err(_elapsed) => return Err(ReplicaError::InitTimedOut { after: init_timeout }),
        Ok(None) => return Err(ReplicaError::Aborted),
        Ok(Some(ended)) => ended.map_err(|error| ended_badly("init", error))?,
    };
    result.map_err(|stop| ReplicaError::Init { stop })?;

    let joining = context.joining();
    let host = ServerHost {
        mailbox,
        received: None,
        held_until: None,
        is_primary: false,
        is_stopping: false,
        done: None,
        peers: Vec::new(),
        source: 0,
        continuing: std::mem::take(&mut context.go_on),
        context,
        idle_at: None,
        stop: None,
        failed: None,
        slow_callback,
        terminate_timeout,
    };
    Ok(Started { server, host: Box::new(host), server_ref, joining })
}

/// Returns the result of spawned work, or an error if it panicked.
fn result_of(done: Result<Option<Turn>, JoinError>) -> Result<Option<Turn>, ReplicaError> {
    done.map_err(|error| ended_badly("spawn", error))
}

fn ended_badly(callback: &'static str, error: JoinError) -> ReplicaError {
    match error.try_into_panic() {
        Ok(panic) => ReplicaError::Callback { callback, reason: panics::message(panic) },
        Err(_cancelled) => ReplicaError::Aborted,
    }
}

impl<M: VsrServer> Host for ServerHost<M> {
    fn monitor(&mut self, peer: ReplicaId, state: PeerState) {
        match self.peers.iter().position(|(known, _)| *known == peer) {
            None => self.peers.push((peer, state)),
            Some(at) if self.peers[at].1 != state => drop(self.peers.remove(at)),
            Some(_) => {}
        }
    }

    fn waiting(&self) -> usize {
        self.mailbox.len() + usize::from(self.received.is_some())
    }

    fn stop_accepting(&mut self) {
        self.is_stopping = true;
        self.context.server().refuse_other_tasks();
    }

    fn close_if_idle(&mut self) -> bool {
        // Unlike the length, the capacity also counts a sender that has reserved a place and not
        // used it yet.
        let is_empty = |mailbox: &mpsc::Receiver<_>| mailbox.capacity() == mailbox.max_capacity();
        let is_idle = !self.has_work() && self.received.is_none() && self.context.infos_due == 0;
        if is_idle && is_empty(&self.mailbox) {
            self.mailbox.close();
        }

        // Check again, because another thread may have reserved a place just before the mailbox was
        // closed.
        self.stop.is_some() || (is_idle && is_empty(&self.mailbox))
    }

    fn dump(&self) -> Callbacks {
        Callbacks { timers: self.context.timers.len(), spawned: self.context.spawned.len() }
    }

    fn poll_next(&mut self, context: &mut task::Context<'_>) -> Poll<()> {
        // In these cases `deadline` decides when the callbacks run next, if at all.
        if self.stop.is_some() || self.has_work() || self.held_until.is_some() {
            return Poll::Pending;
        }

        let spawned = &mut self.context.spawned;
        if spawned.len() > 0
            && let Poll::Ready(Some(done)) = pin!(spawned.join_next()).poll(context)
        {
            match result_of(done) {
                Ok(turn) => self.done = turn,
                Err(error) => self.failed = Some(error),
            }
            return Poll::Ready(());
        }

        if let Poll::Ready(Some(message)) = self.mailbox.poll_recv(context) {
            self.received = Some(message);
            return Poll::Ready(());
        }
        Poll::Pending
    }

    fn deadline(&self) -> Option<Time> {
        if self.stop.is_some() {
            // Nothing is handled any more.
            return None;
        }
        if self.has_work() {
            return Some(Time(0));
        }
        let timer = self.context.timers.next().filter(|_| !self.is_stopping);
        self.held_until.or([timer, self.idle_at].into_iter().flatten().min())
    }

    fn run(
        &mut self,
        server: &mut dyn Any,
        now: Time,
        status: Status,
        telemetry: &mut Telemetry,
    ) -> Result<bool, ReplicaError> {
        if self.stop.is_some() {
            return Ok(true);
        }
        if let Some(error) = self.failed.take() {
            return Err(error);
        }

        let server = downcast::<M>(server);
        self.context.set_status(status);
        if std::mem::take(&mut self.continuing) {
            self.call(
                Turn::new::<(), M, _>("handle_continue", M::handle_continue),
                server,
                now,
                telemetry,
            )?;
        }
        self.report_role(server, &status, now, telemetry)?;
        self.run_sources(server, now, telemetry)?;

        self.held_until = self.is_held().then(|| now.after(HELD_CHECK));
        if self.stop.is_none()
            && self.held_until.is_none()
            && self.idle_at.take_if(|at| *at <= now).is_some()
        {
            self.call(
                Turn::new::<(), M, _>("handle_idle", M::handle_idle),
                server,
                now,
                telemetry,
            )?;
        }
        Ok(self.stop.is_some())
    }

    fn send_vsr(
        &self,
        server: &mut dyn Any,
        to: ReplicaId,
        message: Message,
        default: &mut dyn Transport,
    ) -> bool {
        downcast::<M>(server).send_vsr(to, message, default);

        // The default `send_vsr` leaves this mark. Later messages can then bypass the server.
        DEFAULT_SENDER.take() == Some(TypeId::of::<M>())
    }

    fn terminate<'a>(
        &'a mut self,
        server: &'a mut (dyn Any + Send),
        error: Option<&'a ReplicaError>,
        telemetry: &'a mut Telemetry,
    ) -> Boxed<'a, ()> {
        Box::pin(self.stop(downcast(server), error, telemetry))
    }
}

impl<M: VsrServer> ServerHost<M> {
    /// Returns whether a callback or an error is already pending.
    fn has_work(&self) -> bool {
        let Self { continuing, received, done, peers, failed, .. } = self;
        let has_message = (received.is_some() || done.is_some()) && self.held_until.is_none();
        *continuing || has_message || !peers.is_empty() || failed.is_some()
    }

    /// Returns whether a detached request waits for the window, so that messages must be held back.
    fn is_held(&self) -> bool {
        self.context.local_client.has_backlog()
    }

    fn report_role(
        &mut self,
        server: &mut M,
        status: &Status,
        now: Time,
        telemetry: &mut Telemetry,
    ) -> Result<(), ReplicaError> {
        let is_primary = status.is_primary && status.status == StatusName::Normal;
        if is_primary == self.is_primary || self.stop.is_some() {
            return Ok(());
        }
        self.is_primary = is_primary;

        // A change of role is not a message, so it must not cancel the timer of `Next::Idle`.
        let idle_at = self.idle_at;
        let report = move |server: &mut M, ctx: &mut _| server.role_changed(is_primary, ctx);
        self.call(Turn::new::<bool, M, _>("role_changed", report), server, now, telemetry)?;
        self.idle_at = self.idle_at.or(idle_at);
        Ok(())
    }

    /// Handles pending messages until a callback returns `Continue`, which takes priority over them.
    fn run_sources(
        &mut self,
        server: &mut M,
        now: Time,
        telemetry: &mut Telemetry,
    ) -> Result<(), ReplicaError> {
        let was_held = self.is_held();

        for _ in SOURCES {
            let (source, share) = SOURCES[self.source];
            for _ in 0..share {
                if self.stop.is_some() || self.continuing {
                    return Ok(());
                }
                let Some(turn) = self.take(source, now)? else { break };
                self.call(turn, server, now, telemetry)?;
                if self.continuing || (!was_held && self.is_held()) {
                    self.source = (self.source + 1) % SOURCES.len();
                    return Ok(());
                }
            }
            self.source = (self.source + 1) % SOURCES.len();
        }

        // After a complete round without a hold, the next run starts with the first source again.
        if !was_held {
            self.source = 0;
        }
        Ok(())
    }

    /// Takes the next message from a source.
    fn take(&mut self, source: Source, now: Time) -> Result<Option<Turn>, ReplicaError> {
        Ok(match source {
            Source::Peers if self.peers.is_empty() => None,
            Source::Peers => {
                let (peer, state) = self.peers.remove(0);
                Some(Turn::new::<PeerState, M, _>("monitor_node", move |server, ctx| {
                    server.monitor_node(peer, state, ctx)
                }))
            }

            // Changes of the peers are still reported during a hold, but the other sources wait.
            _ if self.is_held() => None,
            Source::Spawned => match self.done.take() {
                Some(done) => Some(done),
                None => match self.context.spawned.try_join_next() {
                    Some(done) => result_of(done)?,
                    None => None,
                },
            },
            Source::Timers if self.is_stopping => None,
            // An interval clones its info, which runs user code.
            Source::Timers => called("send_interval", || self.context.timers.take_due(now))?,
            Source::Mailbox => self.received.take().or_else(|| self.mailbox.try_recv().ok()),
        })
    }

    /// Runs one callback, and records what it asks for next.
    fn call(
        &mut self,
        turn: Turn,
        server: &mut M,
        now: Time,
        telemetry: &mut Telemetry,
    ) -> Result<(), ReplicaError> {
        let Turn { callback, message, run } = turn;
        let began = Instant::now();
        let next = called(callback, || run(server, &mut self.context))?;
        let took = began.elapsed();
        if took > self.slow_callback {
            telemetry.callback_slow(callback, message, took);
        }

        // Each callback cancels the idle timer, and may set a new one.
        self.idle_at = None;
        match next {
            Next::Wait => {}
            Next::Continue => self.continuing = true,
            Next::Idle(time) => self.idle_at = Some(now.after(time)),
            Next::Stop(Stop::Failed(reason)) => return Err(ReplicaError::Stopped { reason }),
            Next::Stop(stop) => self.stop = Some(stop),
        }
        self.continuing |= std::mem::take(&mut self.context.go_on);
        Ok(())
    }

    /// Delivers the infos of the requests that have failed because the server stops.
    async fn report_last_outcomes(&mut self, server: &mut M) {
        // Otherwise a server that repeats a failed request would never stop.
        self.context.reports_outcomes = false;

        while self.context.infos_due > 0 {
            let turn = match self.done.take() {
                Some(turn) => Some(turn),
                None => self.context.spawned.join_next().await.and_then(Result::ok).flatten(),
            };
            let Some(Turn { run, .. }) = turn else { return };
            _ = run(server, &mut self.context);
        }
    }

    /// Discards the unhandled messages, ends the spawned work, and runs `terminate`.
    async fn stop(
        &mut self,
        server: &mut M,
        error: Option<&ReplicaError>,
        telemetry: &mut Telemetry,
    ) {
        let takes_infos = self.stop.is_none()
            && matches!(error, None | Some(ReplicaError::Fenced(_) | ReplicaError::Storage(_)));
        if let count @ 1.. = self.waiting() {
            tracing::warn!(target: "vsr::callback", count, "the server stops with unhandled messages");
        }

        let reason = match (error, self.stop.take()) {
            (Some(error), _) => Stop::because(error),
            (None, Some(stop)) => stop,
            (None, None) => Stop::Shutdown,
        };

        // The messages hold user values, whose `Drop` may panic. That must not hide why the replica
        // stops.
        let discard_messages = || {
            self.mailbox.close();
            self.received = None;
            while self.mailbox.try_recv().is_ok() {}
        };
        drop(panics::caught(discard_messages));

        let terminate_timeout = self.terminate_timeout;
        let last_callbacks = async {
            if takes_infos {
                drop(panics::caught_future(self.report_last_outcomes(server)).await);
            }
            drop(panics::caught(|| self.done = None));
            self.context.spawned.shutdown().await;
            // A panic in `terminate` must not hide why the replica stops.
            drop(panics::caught_future(async { server.terminate(&reason).await }).await);
        };
        if timeout(terminate_timeout, last_callbacks).await.is_err() {
            telemetry.callback_slow("terminate", type_name::<M>(), terminate_timeout);
        }
    }
}
