//! A replica's task. In each turn it waits for input, steps the protocol, and carries out the effects.
//! It never waits for a peer, a client or a disk.

use super::{
    background::Background,
    checkpoints::Checkpoints,
    crash_reports::CrashReports,
    executing::Executing,
    inbox::{self, Inbox, yield_once},
    limits::keep_limits,
    loan::Loan,
    machine::AnyMachine,
    members::tracker::{MemberTracker, propose_change},
    outbox::Outbox,
    reads::Reads,
    replay::Replay,
    requests::Requests,
    shutdown::{CLOSE_TIMEOUT, Shutdown, hangs},
    survey::Survey,
    types::exchange::Exchange,
    user_code::UserCode,
    writes::Writes,
};
use crate::{
    AlreadyRunning, Config, Depths, Dump, ErrorChain, ReplicaError,
    callbacks::Host,
    client::{SessionReady, endpoints::EndpointGuard, read_job::ReadJob},
    guard::Guard,
    observe::Telemetry,
    replica::{
        control::{Control, MembersCommand, Pause, PeerAddresses},
        members::Members,
        status::{Health, Publisher},
    },
    util::{
        clock::{Clock, TurnClock},
        panics::{called, caught_future},
    },
};
use std::{
    future::Future,
    pin::pin,
    sync::{Arc, OnceLock},
    task::Context,
    time::Duration,
};
use tokio::{task::yield_now, time::timeout};
use vsr_core::{
    Body, Change, ChangeError, Effect, Input, Now, Replica, ReplicaId, ReplicatedLimits, Snapshot,
    StatusName, StopReason, Time,
};

/// Returns how long a turn waits for a larger batch at most. Other tasks of the runtime may be slow, and
/// heartbeats wait meanwhile.
fn gather_max(config: &Config) -> Duration {
    (config.heartbeat_interval / 25).max(Duration::from_millis(4))
}

/// The first and the longest pause after a restore that the disk has refused. Each attempt may fill it.
const RESTORE_RETRY: Duration = Duration::from_millis(250);
const RESTORE_RETRY_MAX: Duration = Duration::from_secs(30);

/// The channels into a replica's task.
pub(crate) type Mailbox = inbox::Mailbox<Control, SessionReady, ReadJob>;

/// The state machine unless it is lent, and the snapshot to restore.
type Restore = (Option<Box<dyn AnyMachine>>, Arc<Snapshot>);

/// The state of a replica. The parts do not refer to each other; the task passes values between them.
pub(crate) struct ReplicaTask {
    pub(crate) core: Replica,
    pub(super) user: UserCode,
    pub(super) background: Background,
    pub(super) exchange: Exchange,
    pub(super) executing: Executing,
    pub(super) survey: Survey,
    /// Dropped before the storage, which has the lock of the directory.
    pub(super) crash_reports: CrashReports,
    /// `None` unless the state machine keeps records.
    pub(super) checkpoints: Option<Box<Checkpoints>>,
    pub(super) replay: Replay,
    pub(super) writes: Writes,
    inbox: Inbox<Control, SessionReady, ReadJob>,
    pub(super) requests: Requests,
    pub(super) reads: Reads,
    endpoint: EndpointGuard,
    pub(super) telemetry: Telemetry,
    pub(super) config: Config,
    /// The limits of the group, for the replica's clients.
    formed_with: Arc<OnceLock<ReplicatedLimits>>,
    /// Effects that are still to be carried out, in order.
    pub(super) effects: Vec<Effect>,
    /// Inputs that carrying out effects has produced.
    pub(super) follow_ups: Vec<Input>,
    /// What must be restored before the remaining effects.
    pub(super) restoring: Option<Restore>,
    pub(super) loan: Option<Box<Loan>>,
    pub(super) clock: TurnClock,
    pause: Arc<Pause>,
    members: MemberTracker,
    shutdown: Option<Shutdown>,
    /// How long slow operations have blocked the task since the last turn.
    held: Duration,
    /// Whether the last turn has executed a work on the task, and another one waits.
    has_more_work: bool,
}

/// What a replica has once it has joined its group.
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

/// Runs a replica until it stops. The publisher is dropped last, so a watcher that sees it closed knows that
/// the storage and the state machine are gone too. After an abort, a thread that has borrowed the state
/// machine drops it later.
pub(crate) async fn run(ready: ReadyToRun) {
    // Variables are dropped in reverse order.
    let ReadyToRun { publisher, mut task } = ready;
    let result = caught_future(task.work(&publisher)).await;
    let result = result.unwrap_or_else(|reason| Err(ReplicaError::Bug { reason }));
    // `terminate` needs the state machine, and it must be gone when the publisher ends.
    let returned = caught_future(task.end_loan()).await;
    let result = result.and(returned.unwrap_or_else(|reason| Err(ReplicaError::Bug { reason })));
    let commands = &mut task.inbox.mailbox.control;
    let mut result = task.user.fail_unanswered(result, commands, &mut task.requests.outbox).await;
    // A caller that has removed this replica waits to see the new membership.
    publisher.members(Members::of(&task.core));
    task.user.terminate(result.as_ref().err(), &mut task.telemetry).await;
    // The removal must be durable, so that a restart does not undo it.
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
            mut core, effects, mut user, exchange, replay, writes, mailbox, endpoint, ..
        } = joined;
        core.set_pauses_at_snapshots(user.machine.of_type.is_slow_to_freeze());
        let Joined {
            telemetry,
            config,
            formed_with,
            clock,
            pause,
            members,
            outbox,
            checkpoints,
            ..
        } = joined;
        if user.machine.of_type.can_log_results {
            user.machine.holds_ticks = config.hold_deliveries;
        }
        let sample_at = user.machine.guarded().map(|_| core.status().op);
        Self {
            executing: Executing::new(&config, joined.guard.clone()),
            survey: Survey::new(joined.guard, sample_at),
            crash_reports: joined.crash_reports,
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
            shutdown: None,
            held: Duration::ZERO,
            core,
            effects,
            user,
            exchange,
            writes,
            endpoint,
            telemetry,
            config,
            formed_with,
            pause,
        }
    }

    async fn work(&mut self, publisher: &Publisher) -> Result<(), ReplicaError> {
        self.telemetry.started(&self.core, self.members.ids());
        self.check_replay().await?;
        let mut is_running = self.resume_turn()?;
        loop {
            while let Some(large) = self.restoring.take() {
                self.restore_patiently(large, publisher).await?;
                is_running = self.resume_turn()?;
            }
            if is_running && self.survey.owes_sample() && self.check_sample().await? {
                is_running = self.resume_turn()?;
                continue;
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
            // The pause is checked last, so that no input that arrives during it is handled early.
            if self.pause.passed().await {
                self.inbox.top_up();
            }
            let mut now = self.read_clock();
            self.take_inputs(now)?;
            if let Some(count) = effects_before_applying(&self.effects, &self.core) {
                // The task that delivers the message may need this thread.
                self.carry_out(count)?;
                self.telemetry.turn_ended(now.monotonic);
                yield_once().await;
                now = self.read_clock();
            }
            is_running = self.finish_turn(now)?;
            self.telemetry.turn_ended(now.monotonic);
        }
    }

    /// Restores a snapshot. Actors that the disk refuses are loaded again, until the replica is shut down.
    async fn restore_patiently(
        &mut self,
        (mut machine, snapshot): Restore,
        publisher: &Publisher,
    ) -> Result<(), ReplicaError> {
        let mut pause = RESTORE_RETRY;
        let mut storing = None;
        loop {
            let restored = self.restore((machine.take(), snapshot.clone())).await;
            let (Err(ReplicaError::Storage(error)), Some(checkpoints)) =
                (&restored, &self.checkpoints)
            else {
                return restored;
            };
            if error.needs_a_person() {
                return restored;
            }

            tracing::error!(target: "vsr::actors", error = %ErrorChain(error), "the replica waits for its disk");
            publisher.publish(&self.core.status(), Some(error));

            // The old records take the room, but a restart needs them until the log has the received state.
            if storing.is_some_and(|sequence| self.writes.is_durable(sequence)) {
                checkpoints.need_no_records();
            }
            checkpoints.remove_unneeded().done().await;
            if storing.is_none() {
                storing = self.append_ahead(snapshot.op())?;
            }

            if timeout(pause, self.shutdown_requested()).await.is_ok() {
                return restored;
            }
            pause = (2 * pause).min(RESTORE_RETRY_MAX);
        }
    }

    /// Keeps the other commands for the next turn.
    async fn shutdown_requested(&mut self) {
        while self.shutdown.is_none() {
            match self.inbox.mailbox.control.try_recv() {
                Ok(Control::Shutdown { .. }) => return,
                Ok(other) => self.inbox.control.push(other),
                // Waiting on the channel would replace the waker of the inbox.
                Err(_) => tokio::time::sleep(RESTORE_RETRY).await,
            }
        }
    }

    async fn write_last_files(&mut self) -> Result<(), ReplicaError> {
        let types = self.user.machine.types().clone();
        if types.is_storing() {
            // A failure was logged already, and the next start completes the description from the log.
            super::background::Job::start(move || drop(types.store())).done().await;
        }
        if let Some(checkpoints) = &mut self.checkpoints {
            checkpoints.finish().await;
        }
        self.note_last().await
    }

    /// Waits until there is something to do.
    async fn wait(&mut self) {
        let held_back_until = self.requests_held_back_until();
        let takes_requests = held_back_until.is_none() && self.core.room() > 0;
        let Self {
            core,
            inbox,
            background,
            user: UserCode { host, .. },
            shutdown,
            loan,
            executing,
            ..
        } = self;
        let mut checkpoints = self.checkpoints.as_deref_mut();
        // Callbacks need the state machine.
        let mut host = host.as_mut().filter(|_| loan.is_none());
        let deadlines = [
            held_back_until,
            shutdown.as_ref().map(Shutdown::deadline),
            host.as_ref().and_then(|host| host.deadline()),
            self.replay.deadline(core),
            self.survey.rests_until,
            checkpoints.as_ref().and_then(|it| it.deadline()),
            (self.reads.has_postponed() && loan.is_none()).then_some(Time(0)),
            if self.has_more_work { Some(Time(0)) } else { executing.deadline() },
        ];
        let deadline = deadlines.into_iter().flatten().fold(core.deadline(), Time::min);
        let poll_others = |context: &mut Context<'_>| {
            let has_callback = host.as_mut().is_some_and(|host| host.poll_next(context).is_ready());
            let is_back =
                loan.as_mut().is_some_and(|loan| pin!(loan.job.done()).poll(context).is_ready());
            has_callback
                | is_back
                | executing.poll(context)
                | self.survey.poll(context)
                | checkpoints.as_mut().is_some_and(|it| it.poll(context))
                | (background.is_busy() && pin!(background.done()).poll(context).is_ready())
        };
        inbox.ready(deadline, takes_requests, poll_others).await;
        if takes_requests && !self.inbox.clients.is_empty() {
            self.gather_batch().await;
        }
    }

    /// Lets the callers that were just answered queue their next requests, for as long as more arrive.
    /// Otherwise the first callers to run would get batch after batch, while the others wait for a thread.
    async fn gather_batch(&mut self) {
        let expected = self.requests.outbox.take_sent_count();
        let queued = |inbox: &Inbox<_, SessionReady, _>| {
            inbox.clients.iter().map(SessionReady::unsent).sum()
        };
        if expected <= queued(&self.inbox) {
            return;
        }
        let until = self.clock.now().monotonic.after(gather_max(&self.config));
        let mut before = 0;
        yield_once().await;
        loop {
            self.inbox.top_up();
            let count: usize = queued(&self.inbox);
            if count >= expected || count == before || self.clock.now().monotonic >= until {
                return;
            }
            before = count;
            yield_now().await;
        }
    }

    fn requests_held_back_until(&self) -> Option<Time> {
        self.requests
            .held_back_until(&self.core, self.inbox.now)
            .filter(|_| self.writes.are_done_at_once)
    }

    fn read_clock(&mut self) -> Now {
        let now = self.clock.now();
        self.inbox.now = now.monotonic;
        if self.clock.has_slept(now) {
            self.core.on_wake_up();
        }
        now
    }

    /// Records that operations or a snapshot blocked the task for longer than a heartbeat interval. The other
    /// replicas do the same work, so their silence meanwhile is no failure.
    pub(super) fn was_held(&mut self, took: Duration) {
        // In tests with a paused clock, behaviour must not depend on the speed of the machine.
        if self.clock.has_advanced() {
            self.held += took;
        }
    }

    /// Steps the protocol with all inputs, the most important first. Overload thus starves clients, never
    /// heartbeats.
    fn take_inputs(&mut self, now: Now) -> Result<(), ReplicaError> {
        self.core.set_observed(self.telemetry.is_heard());
        if let Some(loan) = &mut self.loan {
            self.held += loan.excused_time(now.monotonic);
            self.end_loan_if_done()?;
        }
        if !self.held.is_zero() {
            self.core.was_held(now, std::mem::take(&mut self.held));
        }
        if self.user.machine.of_type.can_log_results {
            self.executing.step(now.monotonic, &mut self.core)?;
            self.core.set_applying_paused(self.executing.pauses_applying() || self.loan.is_some());
        }
        for control in std::mem::take(&mut self.inbox.control) {
            self.handle_control(now, control)?;
        }
        self.take_storage_progress(now)?;
        if self.background.is_busy() {
            self.take_background_results(now)?;
        }
        let messages = self.take_messages(now)?;
        if self.core.deadline() <= now.monotonic {
            self.core.step(now, Input::Timer, &mut self.effects);
        }
        let requests = self.take_requests(now)?;
        let reads = self.reads.take(&mut self.inbox.reads, now, &mut self.core, &mut self.effects);
        let waiting = || self.inbox.mailbox.clients.len();
        self.telemetry.mailbox_taken(&self.core, messages, requests, reads, waiting);
        self.core.end_turn(now, &mut self.effects);
        Ok(())
    }

    fn handle_control(&mut self, now: Now, control: Control) -> Result<(), ReplicaError> {
        match control {
            Control::Shutdown { hand_over } => self.begin_shutdown(now, hand_over),
            Control::Fail(failed) => {
                self.requests.outbox.push_failed(Some(failed));
                self.send_replies()?;
            }
            Control::SetLog(_, done) => {
                drop(done.send(Err(AlreadyRunning { what: "the log" }.into())))
            }
            Control::SetCluster(_, _, done) => {
                drop(done.send(Err(AlreadyRunning { what: "the cluster" }.into())))
            }
            Control::Members(MembersCommand::Change(change, result)) => {
                if let Some(reason) =
                    self.survey.obstacle().filter(|_| self.activates_version(&change))
                {
                    drop(result.send(Err(ChangeError::Unreadable(reason.clone()))));
                    return Ok(());
                }
                let Self { core, user, effects, .. } = self;
                drop(result.send(propose_change(
                    core,
                    &mut *user.transport,
                    now,
                    &change,
                    effects,
                )?));
            }
            Control::Members(MembersCommand::Addresses(ids, result)) => {
                let transport = &self.user.transport;
                let addresses = || PeerAddresses {
                    members: ids
                        .into_iter()
                        .filter_map(|id| Some((id, transport.address_of(id)?)))
                        .collect(),
                    own_port: transport.local_port(),
                };
                drop(result.send(called("address_of", addresses)?));
            }
            Control::Members(MembersCommand::Confirm) => {
                self.core.confirm_members(now, &mut self.effects)
            }
            Control::Members(MembersCommand::RepublishToTransport) => self.members.publish_again(),
            Control::Members(MembersCommand::HandOver(to, result)) => {
                drop(result.send(self.core.hand_over(now, to, &mut self.effects)));
            }
            Control::Dump(result) => drop(result.send(self.dump())),
            Control::CheckpointForBackup(op, result) => {
                drop(result.send(self.checkpoint_for_backup(op)))
            }
            Control::FreezeForBackup(result) => self.freeze_for_backup(result)?,
        }
        Ok(())
    }

    fn activates_version(&self, change: &Change) -> bool {
        let Some(members) = self.core.membership() else { return false };
        change
            .apply(members, &self.core.outsiders())
            .is_ok_and(|next| next.version > members.version)
    }

    fn take_storage_progress(&mut self, now: Now) -> Result<(), ReplicaError> {
        if let Some(events) = self.writes.persisted.take_events() {
            self.telemetry.storage(&self.core, &events);
            self.writes.stalled = events.stalled;
        }
        if let Some(error) = self.writes.persisted.error() {
            return Err(error.clone().into());
        }
        if let Some(id) = self.writes.newly_durable() {
            self.core.step(now, Input::Persisted(id), &mut self.effects);
        }
        Ok(())
    }

    /// Steps the protocol with the messages of peers, and returns their count.
    fn take_messages(&mut self, now: Now) -> Result<usize, ReplicaError> {
        let Self { core, user, exchange, inbox, telemetry, members, effects, .. } = self;
        let count = inbox.peers.len();
        if count > 0 {
            if user.machine.of_type.can_log_results {
                if let Some(checkpoints) = &mut self.checkpoints {
                    checkpoints.note_shortages(&inbox.peers, &self.config, now.monotonic);
                }
                self.crash_reports.receive(&mut inbox.peers, &self.config);
            }
            inbox.peers.iter().for_each(|message| telemetry.message(core, message));
            exchange.incoming(&mut inbox.peers, core, &mut user.machine, members.ids(), effects)?;
            core.step_all(now, inbox.peers.drain(..).map(Input::Message), effects);
        }
        Ok(count)
    }

    /// Steps the protocol with the requests of clients, and returns their count.
    fn take_requests(&mut self, now: Now) -> Result<usize, ReplicaError> {
        if self.inbox.clients.is_empty() || self.requests_held_back_until().is_some() {
            return Ok(0);
        }
        let Self { core, inbox, requests, effects, telemetry, .. } = self;
        let count = requests.take(&mut inbox.clients, now, core, effects, telemetry);
        self.send_replies()?;
        Ok(count)
    }

    /// Finishes the turn that the replica's start or a restore has left open.
    pub(super) fn resume_turn(&mut self) -> Result<bool, ReplicaError> {
        let now = self.read_clock();
        self.carry_out(self.effects.len())?;
        if self.restoring.is_some() {
            return Ok(true);
        }
        self.core.end_turn(now, &mut self.effects);
        self.finish_turn(now)
    }

    /// Carries out the effects of a turn, and whatever follows from them. Returns false if the replica has
    /// shut down.
    fn finish_turn(&mut self, now: Now) -> Result<bool, ReplicaError> {
        self.settle(now)?;
        if self.user.machine.of_type.can_log_results && self.restoring.is_none() {
            self.tend_records(now)?;
            self.enter_version_after(self.core.last_applied());
            self.tend_survey(now.monotonic);
            // A new version or the survey may have asked for a migration.
            if let Some(next) = self.user.machine.next_tick_changed()? {
                self.follow_ups.push(Input::NextTick(next));
                self.settle(now)?;
            }
            self.execute(now)?;
        }
        if self.replay.is_checking() {
            return Ok(true);
        }
        self.note_applied(now.monotonic)?;
        // Only now does the state reflect the op that the protocol reports as applied.
        if !self.user.machine.is_lent() {
            self.enter_version_after(self.core.last_applied());
            self.reads.end_turn(&self.core, self.user.machine.get());
            let wants_to_stop = self.user.run_callbacks(
                now.monotonic,
                || self.core.status(),
                &mut self.telemetry,
            )?;
            if wants_to_stop && self.shutdown.is_none() {
                self.begin_shutdown(now, true);
            }
        }
        Ok(self.shutdown.is_none() || !self.advance_shutdown(now)?)
    }

    /// Returns whether the replica may stop.
    fn advance_shutdown(&mut self, now: Now) -> Result<bool, ReplicaError> {
        let status = self.core.status();
        let is_idle = self.requests.pending.len() == 0 && self.user.close_if_idle();
        let wants_snapshot = self.wants_last_snapshot();
        let Some(shutdown) = &mut self.shutdown else { return Ok(false) };
        shutdown.note_waiting(self.user.host.as_deref().map_or(0, Host::waiting), now.monotonic);
        if !shutdown.begin_leaving(&status, now.monotonic, is_idle) {
            return Ok(shutdown.advance(&mut self.core, now.monotonic, wants_snapshot));
        }

        self.telemetry.handing_over(&self.core, status.view);
        self.follow_ups.push(Input::Leave);
        if self.restoring.is_none() {
            self.settle(now)?;
        }
        Ok(false)
    }

    /// Carries out effects and steps their follow-ups until none are left, or a restore intervenes.
    fn settle(&mut self, now: Now) -> Result<(), ReplicaError> {
        loop {
            if !self.effects.is_empty() {
                self.carry_out(self.effects.len())?;
            }
            if self.follow_ups.is_empty() || self.restoring.is_some() {
                return Ok(());
            }
            for input in self.follow_ups.drain(..) {
                self.core.step(now, input, &mut self.effects);
            }
            self.core.end_turn(now, &mut self.effects);
        }
    }

    /// Starts the primary's next work, in a group that logs results.
    fn execute(&mut self, now: Now) -> Result<(), ReplicaError> {
        let machine = &mut self.user.machine;
        if std::mem::take(&mut machine.applied.has_ignored_result) {
            self.core.start_work_over();
        }
        let is_free = !self.executing.is_busy() && !machine.is_lent() && !self.survey.owes_sample();
        let work = is_free.then(|| self.core.take_work(now, &mut self.effects)).flatten();
        let is_done = match work {
            Some(work) => {
                let (fork, committed) = (|| machine.get().fork(), machine.get().share());
                self.executing.start(work, fork, committed, now.monotonic, &mut self.core)?
            }
            None => false,
        };
        // Taking a work may also trim the log, which the end of a turn writes.
        if is_done || !self.effects.is_empty() {
            self.core.end_turn(now, &mut self.effects);
            self.settle(now)?;
        }
        self.has_more_work = is_done && self.core.has_work();
        Ok(())
    }

    /// Whether a graceful stop should end with a snapshot.
    fn wants_last_snapshot(&self) -> bool {
        // This binary may have dropped a field that its predecessor needs after a rollback.
        let own = &self.user.machine.of_type;
        let may_drop_fields = own.named_since.is_some()
            && !own.can_log_results
            && own.version > self.core.status().version;
        let has_failed =
            self.writes.stalled.is_some() || self.background.snapshots.failed.is_some();
        !self.writes.are_relied_on && !may_drop_fields && !has_failed
    }

    /// With `hand_over`, the replica first waits up to two heartbeat timeouts for the requests that it has accepted,
    /// and a primary as long again for another replica to take over.
    fn begin_shutdown(&mut self, now: Now, hand_over: bool) {
        if let Some(shutdown) = &mut self.shutdown {
            if !hand_over {
                shutdown.hurry(now.monotonic);
            }
            return;
        }

        self.user.stop_accepting();
        self.requests.only_new_of = Some(self.user.own_session.clone());

        let patience = if hand_over { self.config.heartbeat_timeout * 2 } else { Duration::ZERO };
        self.shutdown = Some(Shutdown::new(now.monotonic, patience));
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        self.shutdown.is_some()
    }

    /// A replica that joins learns the limits of its group only from its first membership.
    fn adopt_limits(&mut self) {
        if self.formed_with.get().is_none()
            && let Some(membership) = self.core.membership()
        {
            keep_limits(
                &mut self.config,
                membership.limits,
                &self.formed_with,
                &self.writes.persisted,
            );
            self.requests.pending.sessions_max = membership.limits.sessions_max as usize;
        }
    }

    /// Publishes changes of the status to watchers and clients.
    fn publish_status(&mut self, publisher: &Publisher) -> Result<(), ReplicaError> {
        self.adopt_limits();
        self.telemetry.flows(self.core.flows());
        let status = self.core.status();
        if publisher.publish(&status, self.writes.stalled.as_ref().or(self.checkpoint_stalled())) {
            self.telemetry.status(&status);
        }
        if status.status == StatusName::Normal {
            self.endpoint.announce(status.view, status.primary);
            if status.is_primary {
                for (to, message) in
                    self.exchange.announcements(status.view, &self.core, &mut self.user.machine)
                {
                    self.send(to, message)?;
                }
            }
        }
        if self.user.machine.of_type.version > 0 {
            self.endpoint.announce_version(self.core.membership().map(|_| status.version));
        }
        Ok(())
    }

    fn dump(&self) -> Dump {
        Dump {
            cluster: self.config.cluster,
            group: self.config.group,
            members: self.members.ids().to_vec(),
            protocol: self.core.status(),
            behind: self.core.behind(),
            flows: self.core.flows().collect(),
            mailboxes: depths(&self.inbox.mailbox, self.user.host.as_deref()),
            waiting_requests: self.requests.pending.len(),
            waiting_registrations: self.requests.pending.registrations().len(),
            waiting_reads: self.reads.len(),
            pending_writes: self.writes.pending(),
            storage_stalled: self
                .writes
                .persisted
                .why_stalled()
                .or(self.checkpoint_stalled().cloned())
                .map(|error| ErrorChain(&error).to_string()),
            writing_snapshot: self.background.snapshots.is_writing() || self.loan.is_some(),
            snapshot_failed: self.background.snapshots.failed.as_ref().map(ToString::to_string),
            callbacks: self.user.host.as_deref().map(Host::dump),
        }
    }
}

/// If an acknowledgement, or the commit-number of a large state, is sent before operations are applied,
/// returns how many effects precede the first commit. The receiver should not wait for this `handle_commit`.
fn effects_before_applying(effects: &[Effect], core: &Replica) -> Option<usize> {
    let mut is_awaited = false;
    for (index, effect) in effects.iter().enumerate() {
        match effect {
            Effect::Send { message, .. } => match message.body {
                Body::PrepareOk { .. } => is_awaited = true,
                Body::Commit { .. } => is_awaited |= core.has_large_state(),
                _ => {}
            },
            Effect::Append(_) | Effect::Observe(_) => {}
            Effect::Commit { .. } if is_awaited => return Some(index),
            _ => return None,
        }
    }
    None
}

pub(super) fn depths(mailbox: &Mailbox, host: Option<&dyn Host>) -> Depths {
    Depths {
        control: mailbox.control.len(),
        peers: mailbox.peers.len(),
        clients: mailbox.clients.len(),
        reads: mailbox.reads.len(),
        calls: host.map_or(0, Host::waiting),
    }
}
