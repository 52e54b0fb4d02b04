//! Runs an actor's callbacks for the messages from its mailbox, its timers and its spawned work.

use super::{Context, Hooks, Next, PeerState, Stop, Turn, context::Joining};
use crate::{
    Callbacks, ReplicaError, StateMachine,
    observe::Telemetry,
    util::{panics, tasks::Tasks},
};
use std::{
    any::type_name,
    future::pending,
    time::{Duration, Instant},
};
use tokio::{sync::mpsc, task::JoinError, time::timeout};
use vsr_core::{ReplicaId, Status, Time};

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

pub(crate) struct Host<M: StateMachine> {
    hooks: &'static dyn Hooks<M>,
    pub(crate) has_default_send_vsr: bool,
    mailbox: mpsc::Receiver<Turn>,
    /// The message that woke the task. All others stay in the mailbox until they are handled, so that its
    /// capacity also bounds a busy actor.
    received: Option<Turn>,
    /// The result of spawned work that woke the task.
    done: Option<Turn>,
    /// Unreported changes of the peers' states. Two opposite changes cancel out.
    peers: Vec<(ReplicaId, PeerState)>,
    /// The index in [`SOURCES`] where the next run starts. After a `Continue` it is the source that follows
    /// the interrupted one.
    source: usize,
    context: Context<M>,
    /// A callback asked for `handle_continue`.
    continuing: bool,
    idle_at: Option<Time>,
    /// A callback asked to stop.
    stop: Option<Stop>,
    failed: Option<ReplicaError>,
    slow: Duration,
    terminate_timeout: Duration,
}

/// The inputs for creating a [`Host`].
pub(crate) struct Parts<M: StateMachine> {
    pub(crate) hooks: &'static dyn Hooks<M>,
    pub(crate) mailbox: mpsc::Receiver<Turn>,
    pub(crate) context: Context<M>,
    pub(crate) slow: Duration,
    pub(crate) terminate_timeout: Duration,
}

/// Runs `init` on a separate task, so that a panic becomes an error and the timeout can be enforced.
pub(crate) async fn run_init<M: StateMachine>(
    mut server: M,
    parts: Parts<M>,
    bound: Duration,
) -> Result<(M, Host<M>, Joining), ReplicaError> {
    let Parts { hooks, mailbox, mut context, slow, terminate_timeout } = parts;
    // The set aborts the task if this future is dropped.
    let mut task = Tasks::new();
    task.spawn(async move {
        let result = hooks.init(&mut server, &mut context).await;
        (server, context, result)
    });
    let (server, mut context, result) = match timeout(bound, task.join_next()).await {
        Err(_elapsed) => return Err(ReplicaError::InitTimedOut { after: bound }),
        Ok(None) => return Err(ReplicaError::Aborted),
        Ok(Some(ended)) => ended.map_err(|error| ended_badly("init", error))?,
    };
    result.map_err(|stop| ReplicaError::Init { stop })?;
    let joining = context.joining();
    let host = Host {
        hooks,
        has_default_send_vsr: false,
        mailbox,
        received: None,
        done: None,
        peers: Vec::new(),
        source: 0,
        continuing: std::mem::take(&mut context.go_on),
        context,
        idle_at: None,
        stop: None,
        failed: None,
        slow,
        terminate_timeout,
    };
    Ok((server, host, joining))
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

impl<M: StateMachine> Host<M> {
    pub(crate) fn hooks(&self) -> &'static dyn Hooks<M> {
        self.hooks
    }

    /// Another replica went up or down.
    pub(crate) fn monitor(&mut self, peer: ReplicaId, state: PeerState) {
        match self.peers.iter().position(|(known, _)| *known == peer) {
            None => self.peers.push((peer, state)),
            Some(at) if self.peers[at].1 != state => drop(self.peers.remove(at)),
            Some(_) => {}
        }
    }

    /// Returns the number of messages that are waiting.
    pub(crate) fn waiting(&self) -> usize {
        self.mailbox.len() + usize::from(self.received.is_some())
    }

    pub(crate) fn dump(&self) -> Callbacks {
        Callbacks { timers: self.context.timers.len(), spawned: self.context.spawned.len() }
    }

    /// Waits for a message or for the result of spawned work. Cancel-safe: both stay here.
    pub(crate) async fn next(&mut self) {
        if self.stop.is_some() || self.has_work() {
            return pending().await;
        }
        let Self { mailbox, received, context, .. } = self;
        let done = tokio::select! {
            biased;
            Some(done) = context.spawned.join_next(), if context.spawned.len() > 0 => done,
            message = mailbox.recv() => {
                *received = message;
                return;
            }
        };
        match result_of(done) {
            Ok(turn) => self.done = turn,
            Err(error) => self.failed = Some(error),
        }
    }

    /// Returns whether a callback or an error is already pending.
    fn has_work(&self) -> bool {
        let Self { continuing, received, done, peers, failed, .. } = self;
        *continuing || received.is_some() || done.is_some() || !peers.is_empty() || failed.is_some()
    }

    /// Returns when the host must run next, even if no message arrives.
    pub(crate) fn deadline(&self) -> Option<Time> {
        if self.stop.is_some() {
            // Nothing is handled any more.
            return None;
        }
        if self.has_work() {
            return Some(Time(0));
        }
        [self.context.timers.next(), self.idle_at].into_iter().flatten().min()
    }

    /// Runs the callbacks that are due.
    ///
    /// # Errors
    /// A callback panicked or returned a failure. The replica must stop.
    pub(crate) fn run(
        &mut self,
        server: &mut M,
        now: Time,
        status: Status,
        telemetry: &mut Telemetry,
    ) -> Result<(), ReplicaError> {
        if self.stop.is_some() {
            return Ok(());
        }
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        self.context.set_status(status);
        if self.continuing {
            self.continuing = false;
            let hooks = self.hooks;
            let turn =
                Turn::new::<(), M>("handle_continue", |server, ctx| hooks.handle_continue(server, ctx));
            self.call(turn, server, now, telemetry)?;
        }
        self.run_sources(server, now, telemetry)?;
        if self.stop.is_none() && self.idle_at.is_some_and(|at| at <= now) {
            self.idle_at = None;
            let hooks = self.hooks;
            let turn = Turn::new::<(), M>("handle_idle", |server, ctx| hooks.handle_idle(server, ctx));
            self.call(turn, server, now, telemetry)?;
        }
        Ok(())
    }

    /// Handles pending messages until a callback returns `Continue`, which takes priority over them.
    fn run_sources(
        &mut self,
        server: &mut M,
        now: Time,
        telemetry: &mut Telemetry,
    ) -> Result<(), ReplicaError> {
        for _ in SOURCES {
            let (source, share) = SOURCES[self.source];
            for _ in 0..share {
                if self.stop.is_some() || self.continuing {
                    return Ok(());
                }
                let Some(turn) = self.take(source, now)? else { break };
                self.call(turn, server, now, telemetry)?;
                if self.continuing {
                    self.source = (self.source + 1) % SOURCES.len();
                    return Ok(());
                }
            }
            self.source = (self.source + 1) % SOURCES.len();
        }
        self.source = 0;
        Ok(())
    }

    /// Takes the next message from a source.
    fn take(&mut self, source: Source, now: Time) -> Result<Option<Turn>, ReplicaError> {
        Ok(match source {
            Source::Peers if self.peers.is_empty() => None,
            Source::Peers => {
                let ((peer, state), hooks) = (self.peers.remove(0), self.hooks);
                Some(Turn::new::<PeerState, M>("monitor_node", move |server, ctx| {
                    hooks.monitor_node(server, peer, state, ctx)
                }))
            }
            Source::Spawned => match self.done.take() {
                Some(done) => Some(done),
                None => match self.context.spawned.try_join_next() {
                    Some(done) => result_of(done)?,
                    None => None,
                },
            },
            // An interval clones its info, which runs user code.
            Source::Timers => panics::called("send_interval", || self.context.timers.take_due(now))?,
            Source::Mailbox => self.received.take().or_else(|| self.mailbox.try_recv().ok()),
        })
    }

    fn call(
        &mut self,
        turn: Turn,
        server: &mut M,
        now: Time,
        telemetry: &mut Telemetry,
    ) -> Result<(), ReplicaError> {
        let Turn { callback, message, run } = turn;
        let began = Instant::now();
        let next = panics::called(callback, || run(server, &mut self.context))?;
        let took = began.elapsed();
        if took > self.slow {
            telemetry.callback_slow(callback, message, took);
        }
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

    /// Returns whether a callback asked to stop.
    pub(crate) fn wants_to_stop(&self) -> bool {
        self.stop.is_some()
    }

    /// Stops the actor. Drops the queued messages, which fails their calls, aborts and awaits spawned work,
    /// and then runs `terminate`.
    pub(crate) async fn terminate(
        &mut self,
        server: &mut M,
        error: Option<&ReplicaError>,
        telemetry: &mut Telemetry,
    ) {
        let why = match (error, self.stop.take()) {
            (Some(error), _) => Stop::because(error),
            (None, Some(stop)) => stop,
            (None, None) => Stop::Shutdown,
        };
        // These hold user values, whose `Drop` may panic. That must not hide why the replica stops.
        let let_go = || {
            self.mailbox.close();
            (self.received, self.done) = (None, None);
            while self.mailbox.try_recv().is_ok() {}
        };
        drop(panics::caught(let_go));
        let last = async {
            self.context.spawned.shutdown().await;
            // A panic in `terminate` must not hide why the replica stops.
            drop(panics::caught_future(self.hooks.terminate(server, &why)).await);
        };
        if timeout(self.terminate_timeout, last).await.is_err() {
            telemetry.callback_slow("terminate", type_name::<M>(), self.terminate_timeout);
        }
    }
}
