//! Where callbacks run: their mailbox, their timers, the work they started, and what they asked for.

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

/// What callbacks are called for.
#[derive(Clone, Copy)]
enum Source {
    Peers,
    Spawned,
    Timers,
    Mailbox,
}

/// In this order, and so many of each in one turn of the replica: none shuts the others out, and the protocol has its next turn soon.
const SOURCES: [(Source, usize); 4] =
    [(Source::Peers, 64), (Source::Spawned, 64), (Source::Timers, 64), (Source::Mailbox, 128)];

pub(crate) struct Host<M: StateMachine> {
    hooks: &'static dyn Hooks<M>,
    mailbox: mpsc::Receiver<Turn>,
    /// A message that was waited for, and came. All others stay in the mailbox until they are handled: its bound is one for a busy actor, too.
    received: Option<Turn>,
    /// The same for spawned work.
    done: Option<Turn>,
    /// Replicas that went up or down. One that did both since the actor was told last is not in it.
    peers: Vec<(ReplicaId, PeerState)>,
    /// Where the next turn begins among the [`SOURCES`]: behind the one whose callback asked to go on.
    source: usize,
    context: Context<M>,
    /// A callback asked for `handle_continue`.
    continuing: bool,
    idle_at: Option<Time>,
    /// A callback asked for the end.
    stop: Option<Stop>,
    failed: Option<ReplicaError>,
    slow: Duration,
    terminate_timeout: Duration,
}

/// What a host is made of.
pub(crate) struct Parts<M: StateMachine> {
    pub(crate) hooks: &'static dyn Hooks<M>,
    pub(crate) mailbox: mpsc::Receiver<Turn>,
    pub(crate) context: Context<M>,
    pub(crate) slow: Duration,
    pub(crate) terminate_timeout: Duration,
}

/// Runs `init` to its end, on a task of its own, so that its panic is an error and its time is bounded.
pub(crate) async fn run_init<M: StateMachine>(
    mut server: M,
    parts: Parts<M>,
    bound: Duration,
) -> Result<(M, Host<M>, Joining), ReplicaError> {
    let Parts { hooks, mailbox, mut context, slow, terminate_timeout } = parts;
    // A set, since a task in it does not outlive this future.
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

/// What spawned work brings, if it brings something.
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

    /// Messages in the mailbox.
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

    /// Whether there is something that only waits for its turn.
    fn has_work(&self) -> bool {
        let Self { continuing, received, done, peers, failed, .. } = self;
        *continuing || received.is_some() || done.is_some() || !peers.is_empty() || failed.is_some()
    }

    /// When there is something to do that no message brings.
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
    /// A callback panicked, or said that it failed: the replica ends.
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

    /// Handles what has come, until a callback asks to go on: that comes before anything else.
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

    /// The next one of a source.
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
            // One that repeats clones its info: that is the user's code.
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

    /// Whether a callback asked for the end.
    pub(crate) fn wants_to_stop(&self) -> bool {
        self.stop.is_some()
    }

    /// The end: messages that wait are dropped, so that their callers hear of it; work under way is aborted and waited for; then
    /// `terminate` has the last word.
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
        // These hold values of the user, whose `Drop` may panic: that must not hide why the replica ends, either.
        let let_go = || {
            self.mailbox.close();
            (self.received, self.done) = (None, None);
            while self.mailbox.try_recv().is_ok() {}
        };
        drop(panics::caught(let_go));
        let last = async {
            self.context.spawned.shutdown().await;
            // A panic of it must not hide why the replica ends.
            drop(panics::caught_future(self.hooks.terminate(server, &why)).await);
        };
        if timeout(self.terminate_timeout, last).await.is_err() {
            telemetry.callback_slow("terminate", type_name::<M>(), self.terminate_timeout);
        }
    }
}
