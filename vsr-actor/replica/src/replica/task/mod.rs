//! A replica's task: the state that it owns, and its main loop.
//!
//! One iteration of the loop is a *turn*. `run_turns` repeats these steps:
//!
//! 1. **Wait** ([`waiting`]) until a channel has an item, the storage reports progress, a deadline
//!    passes, or work on another thread ends.
//! 2. **Step the protocol** ([`inputs`]) with what has arrived: the owner's [`commands`], durable
//!    writes, messages from peers, the timer, requests and reads, in that order. The protocol does
//!    no I/O. It only appends to a list of effects.
//! 3. **Carry out the effects** ([`finishing`]): send messages, start writes, apply committed
//!    operations and send their replies. Then run the server's callbacks.
//! 4. **Publish** ([`publishing`]) the new status to watchers and clients.
//!
//! A turn never waits for a peer, a client or a disk: their answers are inputs of a later turn.
//! The loop pauses only to restore a snapshot ([`restoring`]) and, after a start, to check a sample
//! of the stored values. It ends after a shutdown ([`stopping`]) or with the first error.

mod commands;
mod finishing;
mod inputs;
mod publishing;
mod restoring;
mod runner_check;
mod stopping;
mod waiting;

use super::{
    background::Background,
    checkpoints::Checkpoints,
    control::{Control, Pause},
    crash_reports::CrashReports,
    executing::Executing,
    inbox::{self, Inbox, yield_once},
    loan::Loan,
    machine::AnyMachine,
    members::{Members, tracker::MemberTracker},
    outbox::Outbox,
    reads::Reads,
    replay::Replay,
    requests::Requests,
    shutdown::{CLOSE_TIMEOUT, Shutdown, hangs},
    status::{Health, Publisher},
    survey::Survey,
    tail::Tail,
    types::exchange::Exchange,
    user_code::UserCode,
    writes::Writes,
};
use crate::{
    Config, Depths, ReplicaError,
    callbacks::Host,
    client::{SessionReady, endpoints::EndpointGuard, read_job::ReadJob},
    error::called,
    guard::Guard,
    observe::Telemetry,
    util::{
        clock::{Clock, TurnClock},
        panics::caught_future,
    },
};
use finishing::effects_before_applying;
use runner_check::RunnerCheck;
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::time::timeout;
use vsr_core::{Effect, Input, Now, Replica, ReplicaId, ReplicatedLimits, Snapshot, StopReason};

/// The channels into a replica's task.
pub(crate) type Mailbox = inbox::Mailbox<Control, SessionReady, ReadJob>;

/// A snapshot to restore, with the state machine unless a thread is freezing that.
type Restore = (Option<Box<dyn AnyMachine>>, Arc<Snapshot>);

/// The state of a replica, which only its task can reach. The parts do not refer to each other: the
/// task passes values between them.
pub(crate) struct ReplicaTask {
    /// The protocol. It does no I/O: it takes inputs and returns effects.
    pub(crate) core: Replica,
    /// The state machine, the transport and the callbacks.
    pub(super) user: UserCode,
    /// The snapshots that other threads write, receive and read.
    pub(super) background: Background,
    /// Exchanges the description of the stored types with the other replicas.
    pub(super) exchange: Exchange,
    /// Runs the handlers on the primary of a group that logs results.
    pub(super) executing: Executing,
    /// Looks for stored values that this binary cannot read.
    pub(super) survey: Survey,
    /// Declared, and therefore dropped, before the storage, which holds the lock on the directory.
    pub(super) crash_reports: CrashReports,
    /// `None` unless the state machine keeps records.
    pub(super) checkpoints: Option<Box<Checkpoints>>,
    /// Checks the replay at the start against the results of the previous run.
    pub(super) replay: Replay,
    /// The storage, and which of its writes are durable.
    pub(super) writes: Writes,
    /// `None` unless the replica has an archive.
    tail: Option<Arc<Tail>>,
    /// The channels and the timer.
    inbox: Inbox<Control, SessionReady, ReadJob>,
    /// The requests that wait for their commit, and the replies that wait to be sent.
    pub(super) requests: Requests,
    /// The reads that wait for the protocol or for an operation.
    pub(super) reads: Reads,
    /// Announces this replica's queues, view and version to the clients in this process.
    endpoint: EndpointGuard,
    pub(super) telemetry: Telemetry,
    pub(super) config: Config,
    /// The limits of the group, for the replica's clients.
    formed_with: Arc<OnceLock<ReplicatedLimits>>,
    /// Effects that are still to be carried out, in order.
    pub(super) effects: Vec<Effect>,
    /// Inputs that resulted from effects, such as a write that was durable at once.
    pub(super) follow_ups: Vec<Input>,
    /// A snapshot that must be restored before the remaining effects are carried out.
    pub(super) restoring: Option<Restore>,
    /// Set while another thread has the state machine, to freeze it.
    pub(super) loan: Option<Box<Loan>>,
    pub(super) clock: TurnClock,
    pause: Arc<Pause>,
    members: MemberTracker,
    runner_check: RunnerCheck,
    /// Set once a shutdown has begun.
    shutdown: Option<Shutdown>,
    /// How long slow operations have blocked the task since the last turn.
    held: Duration,
    /// Whether the last turn executed a batch on the task itself, and another batch is waiting.
    has_more_work: bool,
}

/// The parts from which the task is built, once the replica has joined its group.
pub(super) struct Joined {
    pub(super) core: Replica,
    /// The effects of starting the protocol.
    pub(super) effects: Vec<Effect>,
    pub(super) user: UserCode,
    pub(super) outbox: Outbox,
    pub(super) guard: Arc<Guard>,
    pub(super) crash_reports: CrashReports,
    pub(super) checkpoints: Option<Box<Checkpoints>>,
    pub(super) exchange: Exchange,
    pub(super) replay: Replay,
    pub(super) writes: Writes,
    pub(super) tail: Option<Arc<Tail>>,
    pub(super) mailbox: Mailbox,
    pub(super) endpoint: EndpointGuard,
    pub(super) telemetry: Telemetry,
    pub(super) config: Config,
    pub(super) formed_with: Arc<OnceLock<ReplicatedLimits>>,
    pub(super) clock: Clock,
    pub(super) pause: Arc<Pause>,
    pub(super) members: Vec<ReplicaId>,
}

/// The argument of [`run`]. Its fields are dropped in this order, even if the task is never polled.
pub(crate) struct ReadyToRun {
    pub(crate) task: ReplicaTask,
    pub(crate) publisher: Publisher,
}

/// Runs a replica until it stops, and then releases its parts. The publisher is dropped last, so a
/// watcher that sees it closed knows that the storage and the state machine are gone too. The
/// exception is an abort while a thread has borrowed the state machine: that thread drops it later.
pub(crate) async fn run(ready: ReadyToRun) {
    // Variables are dropped in reverse order, so an abort drops the task before the publisher.
    let ReadyToRun { publisher, mut task } = ready;

    let result = caught_future(task.run_turns(&publisher)).await;
    let result = result.unwrap_or_else(|reason| Err(ReplicaError::Bug { reason }));

    // Take the state machine back from its thread: `terminate` needs it, and it must be gone when
    // the publisher ends.
    let returned = caught_future(task.end_loan()).await;
    let result = result.and(returned.unwrap_or_else(|reason| Err(ReplicaError::Bug { reason })));

    let commands = &mut task.inbox.mailbox.control;
    let mut result = task.user.fail_unanswered(result, commands, &mut task.requests.outbox).await;

    // A caller that has removed this replica waits to see the new membership.
    publisher.members(Members::of(&task.core));
    task.user.terminate(result.as_ref().err(), &mut task.telemetry).await;

    // A removal must be durable too, so that a restart does not undo it.
    let was_removed = matches!(result, Err(ReplicaError::Fenced(StopReason::Removed { .. })));
    if result.is_ok() || was_removed {
        // A panic while closing does not change why the replica stopped.
        if timeout(CLOSE_TIMEOUT, caught_future(task.writes.storage.close())).await.is_err() {
            result = result.and(Err(hangs()));
        }
    }

    task.telemetry.ended(result.as_ref().err());
    task.endpoint.ended(result.as_ref().err());

    // The user's values may panic when dropped, and that must not hide an earlier error.
    let dropped = called("drop", || drop(task));
    publisher.end(result.and(dropped).map_or_else(Health::Failed, |()| Health::Stopped));
}

impl ReplicaTask {
    pub(super) fn new(joined: Joined) -> Self {
        let Joined {
            mut core,
            effects,
            mut user,
            outbox,
            guard,
            crash_reports,
            checkpoints,
            exchange,
            replay,
            writes,
            tail,
            mailbox,
            endpoint,
            telemetry,
            config,
            formed_with,
            clock,
            pause,
            members,
        } = joined;

        core.set_pauses_at_snapshots(user.machine.of_type.is_slow_to_freeze());
        if user.machine.of_type.can_log_results {
            user.machine.holds_ticks = config.hold_deliveries;
        }
        let sample_at = user.machine.guarded().map(|_| core.status().op);

        Self {
            executing: Executing::new(&config, guard.clone()),
            survey: Survey::new(guard, sample_at),
            crash_reports,
            has_more_work: false,
            checkpoints,
            replay,
            inbox: Inbox::new(mailbox, &writes.persisted, clock),
            requests: Requests::new(&config, outbox),
            reads: Reads::default(),
            background: Background::default(),
            follow_ups: Vec::new(),
            restoring: None,
            loan: None,
            clock: TurnClock::new(clock),
            members: MemberTracker::new(members),
            runner_check: RunnerCheck::NotNeeded,
            shutdown: None,
            held: Duration::ZERO,
            core,
            effects,
            user,
            exchange,
            writes,
            tail,
            endpoint,
            telemetry,
            config,
            formed_with,
            pause,
        }
    }

    /// The main loop. Returns after a shutdown, or with the error that stops the replica.
    async fn run_turns(&mut self, publisher: &Publisher) -> Result<(), ReplicaError> {
        self.telemetry.started(&self.core, self.members.ids());
        self.check_replay().await?;

        // Finish the turn that the start has left open.
        let mut is_running = self.resume_turn()?;

        loop {
            // A turn stops at a snapshot that cannot be restored on the task, and continues
            // afterwards.
            while let Some(restore) = self.restoring.take() {
                self.restore_with_retries(restore, publisher).await?;
                is_running = self.resume_turn()?;
            }

            // The sample is checked before the status is published, so that the replica is not
            // reported as ready before that check.
            if is_running && self.survey.owes_sample() && self.check_sample().await? {
                is_running = self.resume_turn()?;
                continue;
            }

            if let Some(tail) = &self.tail {
                tail.collect(&self.core);
            }
            self.publish_status(publisher)?;
            self.members.publish(
                &self.core,
                &mut *self.user.transport,
                &mut self.telemetry,
                publisher,
            )?;
            self.telemetry.check()?;

            if !is_running {
                return timeout(CLOSE_TIMEOUT, self.write_last_files())
                    .await
                    .unwrap_or_else(|_| Err(hangs()));
            }

            self.wait().await;
            // Tests can pause the replica. The check follows the wait, so that an input that
            // arrives during the pause is not handled before its end.
            if self.pause.passed().await {
                self.inbox.top_up();
            }

            let mut now = self.read_clock();
            self.take_inputs(now)?;

            if let Some(count) = effects_before_applying(&self.effects, &self.core) {
                // Send the acknowledgement first, and yield, because the task that delivers it may
                // need this thread.
                self.carry_out(count)?;
                self.telemetry.turn_ended(now.monotonic);
                yield_once().await;
                now = self.read_clock();
            }

            is_running = self.finish_turn(now)?;
            self.telemetry.turn_ended(now.monotonic);
        }
    }

    /// Reads the clock for a turn, and reports to the protocol if the machine has been suspended.
    fn read_clock(&mut self) -> Now {
        let now = self.clock.now();
        self.inbox.now = now.monotonic;
        if self.clock.has_slept(now) {
            self.core.on_wake_up();
        }
        now
    }

    /// Records that operations or a snapshot blocked the task for longer than a heartbeat interval.
    /// The other replicas do the same work, so their silence during that time must not count as a
    /// failure.
    pub(super) fn was_held(&mut self, took: Duration) {
        // In tests with a paused clock, behaviour must not depend on the speed of the machine.
        if self.clock.has_advanced() {
            self.held += took;
        }
    }
}

/// Returns how many items wait in each channel.
pub(super) fn depths(mailbox: &Mailbox, host: Option<&dyn Host>) -> Depths {
    Depths {
        control: mailbox.control.len(),
        peers: mailbox.peers.len(),
        clients: mailbox.clients.len(),
        reads: mailbox.reads.len(),
        calls: host.map_or(0, Host::waiting),
    }
}
