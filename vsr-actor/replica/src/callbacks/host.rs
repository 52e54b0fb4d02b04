//! Runs a server's callbacks for the messages from its mailbox, its timers and its spawned work.

use super::{
    Context, DEFAULT_REPLIER, DEFAULT_SENDER, Hooks, Host, Next, PeerState, ServerRef, Started,
    Stop, Turn, VsrServer,
    role::{Owner, Role},
    spawned::{Spawned, ended_badly},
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
    sync::Arc,
    task::{self, Poll},
    time::{Duration, Instant},
};
use tokio::{sync::mpsc, time::timeout};
use vsr_core::{Message, ReplicaId, Status, Time};

/// The sources of messages.
#[derive(Clone, Copy)]
enum Source {
    Peers,
    Spawned(Owner),
    Timers,
    Mailbox,
}

/// The order of the sources, and the most messages that each may deliver in one iteration of the replica's
/// loop. The limits keep a source from starving the others or the protocol.
const SOURCES: [(Source, usize); 5] = [
    (Source::Peers, 64),
    (Source::Spawned(Owner::Server), 64),
    (Source::Spawned(Owner::Role), 64),
    (Source::Timers, 64),
    (Source::Mailbox, 128),
];

/// How often held messages are checked. A reply wakes the replica, but a request that expires does
/// not.
const HELD_CHECK: Duration = Duration::from_millis(100);

struct ServerHost<M: VsrServer> {
    mailbox: mpsc::Receiver<Turn>,
    /// The message that woke the task. All others stay in the mailbox until they are handled, so that its
    /// capacity also bounds a busy server.
    received: Option<Turn>,
    /// Set while messages are held back because requests wait for the window: when to check again. Holding the
    /// messages bounds the number of such requests.
    held_until: Option<Time>,
    role: Role,
    /// The work of the last role, until it has exited. It may hold what the next role needs, such as a lock.
    aborted: Option<Spawned>,
    is_stopping: bool,
    /// Unreported changes of the peers' states. Two opposite changes cancel out.
    peers: Vec<(ReplicaId, PeerState)>,
    /// The index in [`SOURCES`] where the next run starts. After a `Continue` or a hold it is the source that follows
    /// the interrupted one.
    source: usize,
    context: Context<M>,
    /// When `handle_idle` is due, if a callback has returned [`Next::Idle`] since the last message.
    idle_at: Option<Time>,
    /// A callback asked to stop.
    stop: Option<Stop>,
    /// A callback that takes longer is reported as slow.
    slow_callback: Duration,
    terminate_timeout: Duration,
}

pub(crate) fn hooks_of<S: VsrServer>() -> &'static Hooks<S> {
    const {
        &Hooks {
            init: |server, id, clock, client| Box::pin(init(server, id, clock, client)),
            send_reply: |server, to, reply, default| {
                downcast::<S>(server).send_reply(to, reply, default);
                DEFAULT_REPLIER.take() != Some(TypeId::of::<S>())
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
        role: Role::None,
        aborted: None,
        is_stopping: false,
        peers: Vec::new(),
        source: 0,
        context,
        idle_at: None,
        stop: None,
        slow_callback,
        terminate_timeout,
    };
    Ok(Started { server, host: Box::new(host), server_ref, joining })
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
        let awaits_outcome = self.context.with_role().any(|context| context.infos_due > 0);
        let is_idle = !self.has_work() && self.received.is_none() && !awaits_outcome;
        if is_idle && is_empty(&self.mailbox) {
            self.mailbox.close();
        }

        // Check again, because another thread may have reserved a place just before the mailbox was
        // closed.
        self.stop.is_some() || (is_idle && is_empty(&self.mailbox))
    }

    fn dump(&self) -> Callbacks {
        let spawned = self.context.with_role().map(|context| context.spawned.len()).sum();
        Callbacks { timers: self.context.timers().len(), spawned }
    }

    fn poll_next(&mut self, context: &mut task::Context<'_>) -> Poll<()> {
        // In these cases `deadline` decides when the callbacks run next, if at all.
        if self.stop.is_some() || self.has_work() || self.held_until.is_some() {
            return Poll::Pending;
        }

        if self.aborted.as_mut().is_some_and(|work| work.poll(context).is_ready()) {
            return Poll::Ready(());
        }
        for owner in Owner::BOTH {
            if self.context_of(owner).is_some_and(|owner| owner.spawned.poll(context).is_ready()) {
                return Poll::Ready(());
            }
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
        let timer = self.context.timers().next().filter(|_| !self.is_stopping);
        self.held_until.or([timer, self.idle_at].into_iter().flatten().min())
    }

    fn run(
        &mut self,
        server: &mut dyn Any,
        now: Time,
        status: Status,
        telemetry: &mut Telemetry,
    ) -> Result<bool, ReplicaError> {
        let server = downcast::<M>(server);
        self.context.set_status(status);

        // The role may be lost already. But no request of it is accepted any more, and its work is aborted next.
        self.run_continuations(server, now, telemetry)?;
        self.update_role(server, &status, now, telemetry)?;
        if self.stop.is_some() {
            return Ok(true);
        }
        self.run_sources(server, now, telemetry)?;

        self.held_until = self.is_held().then(|| now.after(HELD_CHECK));
        let is_free = self.stop.is_none() && self.held_until.is_none() && !self.is_continuing();
        if is_free && self.idle_at.take_if(|at| *at <= now).is_some() {
            let turn = Turn::new::<(), M, _>("handle_idle", M::handle_idle);
            self.call(Owner::Server, turn, server, now, telemetry)?;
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
    /// Returns whether a callback is already pending.
    fn has_work(&self) -> bool {
        let has_result = self.context.with_role().any(|context| context.spawned.has_result());
        let has_message = (self.received.is_some() || has_result) && self.held_until.is_none();
        self.is_continuing() || has_message || !self.peers.is_empty()
    }

    fn is_continuing(&self) -> bool {
        self.context.with_role().any(|context| context.go_on)
    }

    /// Returns whether requests wait for the window, so that messages must be held back.
    fn is_held(&self) -> bool {
        self.context.local_client.needs_backpressure()
    }

    fn context_of(&mut self, owner: Owner) -> Option<&mut Context<M>> {
        match owner {
            Owner::Server => Some(&mut self.context),
            Owner::Role => self.context.of_role.as_deref_mut(),
        }
    }

    fn run_continuations(
        &mut self,
        server: &mut M,
        now: Time,
        telemetry: &mut Telemetry,
    ) -> Result<(), ReplicaError> {
        for owner in Owner::BOTH {
            let take_due = |context: &mut Context<M>| std::mem::take(&mut context.go_on);
            if self.stop.is_none() && self.context_of(owner).is_some_and(take_due) {
                let turn = Turn::new::<(), M, _>("handle_continue", M::handle_continue);
                self.call(owner, turn, server, now, telemetry)?;
            }
        }
        Ok(())
    }

    /// Ends the role if the replica has lost it, and reports the changes.
    fn update_role(
        &mut self,
        server: &mut M,
        status: &Status,
        now: Time,
        telemetry: &mut Telemetry,
    ) -> Result<(), ReplicaError> {
        let report = |is_primary| {
            let report = move |server: &mut M, ctx: &mut _| server.role_changed(is_primary, ctx);
            Turn::new::<bool, M, _>("role_changed", report)
        };

        // A role that has started nothing has nothing that must end with its view.
        if self.context.of_role.is_none() {
            self.role.follow_into_epoch(status);
        }
        if self.role.end_if_lost(status) {
            called("drop", || self.end_role())?;
            if self.stop.is_some() {
                return Ok(());
            }

            self.call(Owner::Server, report(false), server, now, telemetry)?;
            // Its continuation comes before the next role, which may begin at once.
            self.run_continuations(server, now, telemetry)?;
        }

        if self.aborted.is_some() {
            called("drop", || _ = self.aborted.take_if(Spawned::discard_results))?;
        }
        if self.stop.is_none() && self.aborted.is_none() && self.role.begin_if_ready(status) {
            self.context.has_role = true;
            self.call(Owner::Server, report(true), server, now, telemetry)?;
        }
        Ok(())
    }

    fn end_role(&mut self) {
        if let Some(work) = self.context.end_role() {
            self.aborted = Some(work);
        }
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
                if self.stop.is_some() || self.is_continuing() {
                    return Ok(());
                }
                let Some((owner, turn)) = self.take(source, now)? else { break };

                // Only a call, a cast or an info cancels the idle timer.
                if !matches!(source, Source::Peers) {
                    self.idle_at = None;
                }
                self.call(owner, turn, server, now, telemetry)?;
                if self.is_continuing() || (!was_held && self.is_held()) {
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
    fn take(&mut self, source: Source, now: Time) -> Result<Option<(Owner, Turn)>, ReplicaError> {
        Ok(match source {
            Source::Peers if self.peers.is_empty() => None,
            Source::Peers => {
                let (peer, state) = self.peers.remove(0);
                let report =
                    move |server: &mut M, ctx: &mut _| server.monitor_node(peer, state, ctx);
                Some((Owner::Server, Turn::new::<PeerState, M, _>("monitor_node", report)))
            }

            // Changes of the peers are still reported during a hold, but the other sources wait.
            _ if self.is_held() => None,
            Source::Spawned(owner) => match self.context_of(owner) {
                Some(context) => context.spawned.take()?.map(|turn| (owner, turn)),
                None => None,
            },
            Source::Timers if self.is_stopping => None,
            // An interval clones its info, which runs user code.
            Source::Timers => called("send_interval", || self.context.timers().take_due(now))?,
            Source::Mailbox => {
                let message = self.received.take().or_else(|| self.mailbox.try_recv().ok());
                message.map(|turn| (Owner::Server, turn))
            }
        })
    }

    /// Runs one callback, and records what it asks for next.
    fn call(
        &mut self,
        owner: Owner,
        turn: Turn,
        server: &mut M,
        now: Time,
        telemetry: &mut Telemetry,
    ) -> Result<(), ReplicaError> {
        let Turn { callback, message, run } = turn;
        let context = self.context_of(owner).expect("the callbacks of a role end with it");
        let began = Instant::now();
        let next = called(callback, || run(server, context))?;
        let took = began.elapsed();

        match next {
            Next::Wait => {}
            Next::Continue => context.go_on = true,
            Next::Idle(time) => self.idle_at = Some(now.after(time)),
            Next::Stop(Stop::Failed(reason)) => return Err(ReplicaError::Stopped { reason }),
            Next::Stop(stop) => self.stop = Some(stop),
        }

        if took > self.slow_callback {
            telemetry.callback_slow(callback, message, took);
        }
        Ok(())
    }

    /// Delivers the infos of the requests that have failed because the server stops.
    async fn report_last_outcomes(&mut self, server: &mut M) {
        // Otherwise a server that repeats a failed request would never stop.
        self.context.reports_outcomes = false;

        while self.context.infos_due > 0 {
            let Some(Turn { run, .. }) = self.context.spawned.next().await else { return };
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
            drop(panics::caught(|| self.end_role()));
            if let Some(work) = &mut self.aborted {
                work.shutdown().await;
            }

            if takes_infos {
                drop(panics::caught_future(self.report_last_outcomes(server)).await);
            }
            self.context.spawned.shutdown().await;
            // A panic in `terminate` must not hide why the replica stops.
            drop(panics::caught_future(async { server.terminate(&reason).await }).await);
        };
        if timeout(terminate_timeout, last_callbacks).await.is_err() {
            telemetry.callback_slow("terminate", type_name::<M>(), terminate_timeout);
        }
    }
}
