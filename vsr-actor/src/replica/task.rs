//! One replica: wait, step, carry out. Nothing else happens here, and nothing here waits for a peer, a client or a disk.

use crate::{
    AlreadyRunning, Config, ReplicaError, Replies, StateMachine, Transport,
    client::endpoints::EndpointGuard,
    client::read_job::{ReadJob, Readers},
    client::{SessionReady, Wakers},
    clock::{Clock, SleepWatch, TurnClock},
    control::{Control, Order, Pause},
    hint::{seldom, unlikely},
    members::Members,
    observe::Telemetry,
    panics::{called, caught, caught_future},
    replica::background::Background,
    replica::inbox::{self, Inbox, to_the_end_of_the_queue},
    replica::inline::{is_inline, is_inline_undisputed, leave_the_caller, one_turn},
    replica::pending_requests::PendingRequests,
    replica::shutdown::Shutdown,
    replica::state_machine::Machine,
    replica::stopwatch::Stopwatch,
    replica::types::exchange::Exchange,
    replica::writes::Writes,
    server::Host,
    status::{Health, Publisher},
    storage::note_other_work,
};
use std::{future::Future, pin::pin, sync::Arc, task::Context, time::Duration};
use tokio::task::yield_now;
use vsr_core::{
    Body, Effect, Input, Now, Refusal, Replica, ReplicaId, Request, Snapshot, StatusName, StopReason, Time,
};

/// With a log in memory at most so many proposals are under way. Requests that arrive meanwhile wait and become one proposal together.
/// Otherwise each client that was answered asks again and gets a proposal of its own, which costs as much as a large one: on one worker a
/// proposal had 1.2 operations. A log on a disk makes batches by itself while it flushes. There waiting costs throughput: with 64 clients 7 to
/// 13 % at two proposals, 17 % at one.
const PROPOSALS_MAX: usize = 2;
/// Requests wait no longer than this for proposals under way: acknowledgements may come from far away.
const HELD_BACK_MAX: Duration = Duration::from_millis(4);

/// For so long a backup that a lone client runs only acknowledges. Then another worker applies what has gathered, and another backup stands in. With a
/// shorter time those changes cost the client most of what it saves.
const DEFERRED_MAX: Duration = Duration::from_millis(4);

/// If the client does not come back, a timer ends it after so long. A shorter one would go off often while the client is there.
const DEFERRED_UNASKED_MAX: Duration = Duration::from_millis(20);

const NEVER: Time = Time(u64::MAX);

/// The queues into a replica's task.
pub(crate) type Mailbox<R> = inbox::Mailbox<Control<R>, SessionReady<R>, ReadJob>;

/// What a replica is made of. The parts do not know each other: the task takes from one what it hands to another.
pub(crate) struct ReplicaTask<M: StateMachine> {
    pub(crate) core: Replica,
    pub(crate) machine: Machine<M>,
    /// The callbacks of an actor; a plain state machine has none.
    pub(crate) host: Option<Host<M>>,
    pub(crate) background: Background,
    pub(crate) exchange: Exchange,
    pub(crate) transport: Box<dyn Transport>,
    /// The user's own way to answer, if there is one.
    pub(crate) replies: Option<Box<dyn Replies<M::Reply>>>,
    pub(crate) writes: Writes,
    pub(crate) inbox: Inbox<Control<M::Reply>, SessionReady<M::Reply>, ReadJob>,
    /// Requests on their way from a session to the protocol. Empty between two sessions.
    pub(crate) requests: Vec<Request>,
    pub(crate) pending: PendingRequests<M::Reply>,
    /// Empty except while replies are sent.
    pub(crate) to_wake: Wakers,
    pub(crate) readers: Readers,
    /// Stale reads of this turn: they see the state at its end.
    pub(crate) stale: Vec<ReadJob>,
    pub(crate) endpoint: EndpointGuard<M::Reply>,
    pub(crate) telemetry: Telemetry,
    pub(crate) clock: Clock,
    pub(crate) turn_clock: TurnClock,
    pub(crate) stopwatch: Stopwatch,
    pub(crate) sleep: SleepWatch,
    pub(crate) pause: Arc<Pause>,
    pub(crate) config: Config,
    pub(crate) members: Vec<ReplicaId>,
    /// Which state of the members the transport and the owner were told last.
    pub(crate) members_seen: Option<u64>,
    /// Set once the replica is on its way out.
    pub(crate) shutdown: Option<Shutdown>,
    /// When requests were taken last.
    pub(crate) taken_at: Time,
    /// For so long operations have held the task since the last turn, if it was longer than a heartbeat interval, and the clock is not paused.
    pub(crate) held: Duration,
    /// The latest commit took longer than it takes to wake a thread.
    pub(crate) commits_are_slow: bool,
    /// When the first of the turns began that have all deferred committed operations.
    pub(crate) deferred_since: Option<Time>,
    /// What is to be carried out, in order. Empty between two turns, except at the start. Within a turn some are left while a state is restored, and
    /// while a backup [lets its acknowledgement go first](Self::acknowledgement_end).
    pub(crate) effects: Vec<Effect>,
    /// What carrying out effects led to. Empty between two turns, as `effects` is.
    pub(crate) follow_ups: Vec<Input>,
    /// A state to be taken over before the effects that are left.
    pub(crate) restoring: Option<(M, Arc<Snapshot>)>,
}

/// A replica about to run. Its fields are dropped in this order, also if it never gets to run.
pub(crate) struct Run<M: StateMachine> {
    pub(crate) task: ReplicaTask<M>,
    pub(crate) publisher: Publisher,
}

/// Runs a replica to its end. The publisher is dropped last, whatever ends the task: who sees it closed knows that all else is gone.
pub(crate) async fn run<M: StateMachine>(run: Run<M>) {
    // Variables are dropped in the reverse order.
    let Run { publisher, mut task } = run;
    // A broken assertion ends the replica with its message, like everything else that ends it.
    let bug = |reason| Err(ReplicaError::Bug { reason });
    let ended = caught_future(task.work(&publisher)).await.unwrap_or_else(bug);
    unlikely();
    let ended = ended.and(caught(|| task.send_all_replies()).unwrap_or_else(bug));
    // Who was removed ends with that, and whoever removed it waits for the news.
    publisher.members(Members::of(&task.core));
    if let Some(host) = &mut task.host {
        host.terminate(task.machine.state_mut(), ended.as_ref().err(), &mut task.telemetry).await;
    }
    // Its storage has to say that it was removed, for good.
    let was_removed = matches!(ended, Err(ReplicaError::Fenced(StopReason::Removed { .. })));
    if ended.is_ok() || was_removed {
        // It may be the last thing that the process waits for. A panic of it has nothing to do with how the replica ended.
        drop(caught_future(task.writes.storage.close()).await);
    }
    task.telemetry.ended(ended.as_ref().err());
    task.endpoint.ended(ended.as_ref().err());
    // It holds values of the user, whose `Drop` may panic: that must not hide why the replica ended.
    let dropped = called("drop", || drop(task));
    publisher.end(match ended.and(dropped) {
        Ok(()) => Health::Stopped,
        Err(error) => Health::Failed(error),
    });
}

impl<M: StateMachine> ReplicaTask<M> {
    async fn work(&mut self, publisher: &Publisher) -> Result<(), ReplicaError> {
        self.telemetry.started(&self.core, &self.members);
        // The effects of the start.
        let mut go_on = self.carry_on()?;
        loop {
            while let Some(large) = self.restoring.take() {
                unlikely();
                self.restore(large).await?;
                go_on = self.carry_on()?;
            }
            if !go_on || !self.is_within_a_call() {
                self.show(publisher)?;
            }
            if self.members_seen != Some(self.core.members_version()) {
                self.show_members(publisher)?;
            }
            self.telemetry.check()?;
            if !go_on {
                unlikely();
                return Ok(());
            }
            self.wait().await;
            // The pause last: nothing that came after it began is taken.
            if one_turn().await | self.pause.passed().await {
                unlikely();
                self.inbox.top_up();
            }
            let mut now = self.look_at_the_clock();
            self.take_inputs(now)?;
            if let Some(end) = self.acknowledgement_end() {
                unlikely();
                self.carry_out(end)?;
                self.telemetry.turn_ended(now.monotonic);
                leave_the_caller(to_the_end_of_the_queue()).await;
                now = self.look_at_the_clock();
            }
            go_on = self.finish_turn(now)?;
            self.telemetry.turn_ended(now.monotonic);
        }
    }

    /// Waits until there is something to do.
    async fn wait(&mut self) {
        let now = self.inbox.now;
        self.deferred_since = self.core.has_deferred().then(|| self.deferred_since.unwrap_or(now));
        if self.deferred_since.is_some_and(|since| since.after(DEFERRED_MAX) <= now) {
            unlikely();
            // Behind the client, which keeps its worker: another one takes this replica.
            leave_the_caller(yield_now()).await;
            return self.inbox.top_up();
        }
        let held_until = self.held_back_until();
        let has_room = held_until.is_none() && self.core.room() > 0;
        let deferred_until = self.deferred_since.map(|since| since.after(DEFERRED_UNASKED_MAX));
        let Self { core, inbox, background, host, shutdown, pending, .. } = self;
        let mut deadline =
            core.deadline().min(deferred_until.unwrap_or(NEVER)).min(held_until.unwrap_or(NEVER));
        if shutdown.is_some() || host.is_some() {
            let others =
                || [shutdown.as_ref().map(Shutdown::deadline), host.as_ref().and_then(Host::deadline)];
            deadline = seldom(|| others().into_iter().flatten().fold(deadline, Time::min));
        }
        let beside = |context: &mut Context<'_>| {
            let called =
                host.as_mut().is_some_and(|host| seldom(|| pin!(host.next()).poll(context).is_ready()));
            called | (background.is_busy() && seldom(|| pin!(background.done()).poll(context).is_ready()))
        };
        if pending.due.is_empty() {
            inbox.ready(deadline, has_room, beside).await;
        } else {
            unlikely();
            inbox.look_after_others(has_room, beside).await;
        }
    }

    /// Until when requests wait for the proposals under way, if they do.
    pub(crate) fn held_back_until(&self) -> Option<Time> {
        let until = self.taken_at.after(HELD_BACK_MAX);
        let may_wait = self.writes.are_done_at_once && self.inbox.now < until;
        (may_wait && self.core.proposals_in_flight() >= PROPOSALS_MAX).then_some(until)
    }

    #[inline]
    fn look_at_the_clock(&mut self) -> Now {
        let now = self.turn_clock.now();
        self.inbox.now = now.monotonic;
        if self.sleep.has_slept(now) {
            unlikely();
            self.core.on_wake_up();
        }
        now
    }

    /// Hands what is in the queues to the protocol, in the order of their importance. What follows from it is in `effects` then.
    fn take_inputs(&mut self, now: Now) -> Result<(), ReplicaError> {
        let defers = self.is_only_to_acknowledge();
        self.core.set_observed(self.telemetry.is_heard());
        if !self.held.is_zero() {
            unlikely();
            self.core.was_held(now, std::mem::take(&mut self.held));
        }
        // This crate's tests have virtual time, and so one worker.
        if (self.inbox.has_other_workers || cfg!(test)) && self.replies_are_plain() {
            self.pending.due.limit(now.monotonic);
        }
        if !self.inbox.control.is_empty() {
            self.obey(now)?;
        }
        if !self.writes.are_done_at_once && self.has_work_beside_a_write() {
            note_other_work();
        }
        self.hear_storage(now)?;
        if self.background.is_busy() {
            self.hear_background(now)?;
        }
        let messages = self.take_messages(now)?;
        if self.core.deadline() <= now.monotonic {
            unlikely();
            self.core.step(now, Input::Timer, &mut self.effects);
        }
        let requests = self.take_requests(now)?;
        if requests > 0 {
            self.taken_at = now.monotonic;
            self.inbox.took_requests(requests);
        }
        if messages > 0 {
            self.inbox.took_messages(messages, !self.core.is_primary(), self.writes.are_done_at_once);
        }
        let reads = if self.inbox.reads.is_empty() { 0 } else { self.take_reads(now) };
        let waiting = || self.inbox.mailbox.clients.len();
        self.telemetry.mailbox_taken(&self.core, messages, requests, reads, waiting);
        if defers {
            self.core.end_turn_deferring(now, &mut self.effects);
        } else {
            self.core.end_turn(now, &mut self.effects);
        }
        Ok(())
    }

    /// Whether a caller runs this turn for its acknowledgement, another worker could apply, and nobody here looks at the state.
    #[inline]
    fn is_only_to_acknowledge(&self) -> bool {
        let Inbox { control, reads, has_other_workers, .. } = &self.inbox;
        let is_unwatched =
            self.pending.are_unused() && self.host.is_none() && control.is_empty() && reads.is_empty();
        is_unwatched && *has_other_workers && self.writes.are_done_at_once && is_inline_undisputed()
    }

    /// Whether something has come that should not wait for an [inline flush](crate::with_inline_flushes): reads, or a second client.
    fn has_work_beside_a_write(&self) -> bool {
        let Inbox { reads, clients, peers, .. } = &self.inbox;
        let has_uncommitted = || self.core.proposals_in_flight() > 0;
        !reads.is_empty()
            || !clients.is_empty() && has_uncommitted()
            || peers.iter().any(|message| match message.body {
                Body::Prepare { .. } | Body::PrepareOk { .. } | Body::Commit { .. } | Body::Digests(_) => {
                    false
                }
                Body::Request(_) => has_uncommitted(),
                _ => true,
            })
    }

    /// What follows the protocol's `end_turn`. False: the replica has ended.
    #[inline(always)]
    pub(crate) fn finish_turn(&mut self, now: Now) -> Result<bool, ReplicaError> {
        let go_on = self.settle(now)?;
        self.send_left_replies()?;
        if self.restoring.is_none() {
            if !self.stale.is_empty() {
                self.serve_stale();
            }
            if self.host.is_some() {
                self.call_back(now)?;
            }
        }
        Ok(go_on)
    }

    #[cold]
    #[inline(never)]
    fn obey(&mut self, now: Now) -> Result<(), ReplicaError> {
        for control in std::mem::take(&mut self.inbox.control) {
            match control {
                Control::Shutdown { hand_over } => self.leave(now, hand_over),
                Control::Reply(to, reply) => self.reply([(to, reply)])?,
                Control::SetLog(_, done) => drop(done.send(Err(AlreadyRunning { what: "the log" }.into()))),
                Control::SetCluster(_, _, done) => {
                    drop(done.send(Err(AlreadyRunning { what: "the cluster" }.into())));
                }
                Control::Members(Order::Change(change, tell)) => {
                    drop(tell.send(self.propose_change(now, &change)?));
                }
                Control::Members(Order::Confirm) => self.core.confirm_members(now, &mut self.effects),
                Control::Members(Order::TellTransport) => self.members_seen = None,
                Control::Members(Order::HandOver(to, tell)) => {
                    drop(tell.send(self.core.hand_over(now, to, &mut self.effects)));
                }
                Control::Dump(tell) => drop(tell.send(self.dump())),
                Control::Copy(tell) => drop(tell.send(self.copy_state()?)),
            }
        }
        Ok(())
    }

    /// Begins to end. A primary hands over first, if that is asked for, and waits at most two heartbeat time-outs for it.
    fn leave(&mut self, now: Now, hand_over: bool) {
        if let Some(shutdown) = &mut self.shutdown {
            if !hand_over {
                shutdown.hurry(now.monotonic);
            }
            return;
        }
        let status = self.core.status();
        let others = status.replicas > 1;
        let wait = if hand_over && others && status.is_primary && status.status == StatusName::Normal {
            self.telemetry.handing_over(&self.core, status.view);
            self.core.step(now, Input::Leave, &mut self.effects);
            self.config.heartbeat_timeout * 2
        } else {
            Duration::ZERO
        };
        self.shutdown = Some(Shutdown::new(&status, now.monotonic, wait));
    }

    /// Whether a caller has run this turn to propose or to acknowledge. What that changes is shown with the turn that applies; without a quorum, with the
    /// next heartbeat. A new view does not wait.
    #[inline]
    fn is_within_a_call(&self) -> bool {
        let has_proposed = || self.taken_at == self.inbox.now && self.core.proposals_in_flight() > 0;
        let is_within =
            self.core.has_deferred() || self.inbox.has_other_workers && has_proposed() && is_inline();
        is_within && self.endpoint.has_announced(self.core.view())
    }

    /// Tells clients and whoever watches this replica what has changed about it.
    fn show(&mut self, publisher: &Publisher) -> Result<(), ReplicaError> {
        let status = self.core.status();
        if publisher.publish(&status, self.writes.stalled.as_ref()) {
            self.telemetry.status(&status);
        }
        if status.status == StatusName::Normal {
            self.endpoint.announce(status.view, status.primary);
            if status.is_primary
                && (self.exchange.announced != Some(status.view) || self.machine.types_have_grown)
            {
                self.announce_types(status.view)?;
            }
        }
        if M::VERSION > 0 {
            self.endpoint.announce_version(self.core.membership().map(|_| status.version));
        }
        Ok(())
    }

    /// Runs the actor's callbacks that are due: behind everything else, when the state is that of the op that the protocol calls applied.
    #[cold]
    #[inline(never)]
    fn call_back(&mut self, now: Now) -> Result<(), ReplicaError> {
        let Some(host) = &mut self.host else { return Ok(()) };
        host.run(self.machine.state_mut(), now.monotonic, self.core.status(), &mut self.telemetry)?;
        if host.wants_to_stop() && self.shutdown.is_none() {
            self.leave(now, true);
        }
        Ok(())
    }

    /// Effects and what follows from them, until nothing does, or until a state is to be restored first.
    #[inline(always)]
    fn settle(&mut self, now: Now) -> Result<bool, ReplicaError> {
        loop {
            if !self.effects.is_empty() {
                self.carry_out(self.effects.len())?;
            }
            if self.follow_ups.is_empty() || self.restoring.is_some() {
                let has_left =
                    |shutdown: &Shutdown| seldom(|| shutdown.is_over(&self.core.status(), now.monotonic));
                return Ok(!self.shutdown.as_ref().is_some_and(has_left));
            }
            self.follow_up(now);
        }
    }

    #[cold]
    #[inline(never)]
    fn follow_up(&mut self, now: Now) {
        for input in self.follow_ups.drain(..) {
            self.core.step(now, input, &mut self.effects);
        }
        self.core.end_turn(now, &mut self.effects);
    }

    fn hear_storage(&mut self, now: Now) -> Result<(), ReplicaError> {
        if let Some(news) = self.writes.persisted.take_news() {
            unlikely();
            self.telemetry.storage(&self.core, &news);
            self.writes.stalled = news.stalled;
        }
        if let Some(error) = self.writes.persisted.error() {
            unlikely();
            return Err(error.clone().into());
        }
        if let Some(id) = self.writes.newly_durable() {
            self.core.step(now, Input::Persisted(id), &mut self.effects);
        }
        Ok(())
    }

    /// Hands what peers say to the protocol. How many messages there were.
    fn take_messages(&mut self, now: Now) -> Result<usize, ReplicaError> {
        if self.inbox.peers.is_empty() {
            return Ok(0);
        }
        let mut may_describe = !self.exchange.is_verified;
        for message in &self.inbox.peers {
            self.telemetry.message(&self.core, message);
            may_describe |= matches!(message.body, Body::GetState { .. } | Body::NewState(_));
        }
        let count = self.inbox.peers.len();
        if may_describe {
            self.take_type_messages()?;
        }
        let messages = self.inbox.peers.drain(..).map(Input::Message);
        self.core.step_all(now, messages, &mut self.effects);
        Ok(count)
    }

    /// Hands reads to the protocol, behind the requests of the turn. How many there were.
    #[cold]
    #[inline(never)]
    fn take_reads(&mut self, now: Now) -> usize {
        let count = self.inbox.reads.len();
        for job in self.inbox.reads.drain(..) {
            let Some(kind) = job.kind else {
                self.stale.push(job);
                continue;
            };
            let id = self.readers.insert(job);
            self.core.step(now, Input::Read { id, kind }, &mut self.effects);
        }
        count
    }

    /// After all effects of the turn: only then is the state that of the op that the protocol calls applied.
    #[cold]
    #[inline(never)]
    fn serve_stale(&mut self) {
        let status = self.core.status();
        for job in self.stale.drain(..) {
            if status.status == StatusName::Recovering {
                job.refuse(Refusal::NoPrimary);
            } else {
                job.run(self.machine.state(), status.applied);
            }
        }
    }
}
