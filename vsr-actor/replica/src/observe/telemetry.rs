//! Reports the events of one replica, from both the protocol core and the runtime.

use super::{
    Event, Role, SpanId, TraceId,
    common::{Lazy, Source},
    meters::Meters,
    observers::{Listeners, Observers},
    value::status_name,
};
use crate::{ErrorChain, Members, ReplicaError, storage::StorageEvents, util::clock::Clock};
use std::time::Duration;
use tracing::{Level, Span, level_filters::LevelFilter};
use vsr_core::{
    BlobError, Body, GroupId, Message, OpNumber, PeerFlow, Replica, ReplicaId, RequestNumber,
    SessionId, Status, Time, TraceContext, ViewNumber,
};

/// Reports the events of one replica to tracing, metrics and observers. If it is dropped while the replica
/// runs, it reports an abort.
pub(crate) struct Telemetry {
    group: GroupId,
    clock: Clock,
    meters: Meters,
    /// Whether a metrics recorder is installed.
    metered: bool,
    observers: Observers,
    /// Disables all reporting. This is the baseline when the cost of telemetry is measured.
    off: bool,
    phase: Phase,
    /// The last published status.
    status: Status,
    /// Whether the storage is stalled.
    stalled: bool,
    leading: Option<Leading>,
    /// The last reported view-number.
    view: ViewNumber,
    /// When the current view change started.
    left: Option<Time>,
    /// The snapshot that is being written, and when it was started.
    freezing: Option<(OpNumber, Time)>,
    /// Answered requests that arrived together and are not counted yet: their arrival time and their number.
    answered: Option<(Time, usize)>,
    /// The last reported state of the data for each peer.
    flows: Vec<PeerFlow>,
}

/// Only turns at least this long are recorded, because there are too many shorter ones.
const LONG_TURN: Duration = Duration::from_millis(1);

#[derive(PartialEq, Eq)]
enum Phase {
    New,
    Running,
    Ended,
}

/// The time as primary.
struct Leading {
    view: ViewNumber,
    since: Time,
    span: Span,
}

impl Telemetry {
    /// Registers the metrics with the current recorder.
    pub(crate) fn new(group: GroupId, status: Status, clock: Clock, listeners: Listeners) -> Self {
        let Listeners { observers, off } = listeners;
        let (meters, metered) = Meters::new(group, status.replica);
        Self {
            group,
            clock,
            meters,
            metered,
            observers: Observers::new(observers),
            off,
            phase: Phase::New,
            view: status.view,
            status,
            stalled: false,
            leading: None,
            left: None,
            freezing: None,
            answered: None,
            flows: Vec::new(),
        }
    }

    /// Reports an event. Every event passes through here.
    fn tell(&mut self, source: Source<'_>, event: &Event<'_>) {
        if self.off {
            return;
        }
        let common = Lazy::new(self.group, source);
        event.tell(&mut self.meters, &common);
        self.observers.tell(event, &common);
    }

    fn tell_last(&mut self, event: &Event<'_>) {
        let status = self.status;
        self.tell(Source::Last(&status), event);
    }

    /// Returns whether the events of each protocol step have a receiver.
    #[inline]
    pub(crate) fn is_heard(&self) -> bool {
        let anybody = self.metered
            || self.observers.are_there()
            || LevelFilter::current() >= LevelFilter::DEBUG;
        anybody && !self.off
    }

    /// Returns whether events for single operations and requests have a receiver. A metrics recorder does not
    /// count, because metrics are updated once per batch.
    #[inline]
    pub(crate) fn is_watched(&self) -> bool {
        fn is_traced() -> bool {
            tracing::enabled!(target: "vsr::state_machine", Level::TRACE)
                || tracing::enabled!(target: "vsr::protocol", Level::TRACE)
        }
        let anybody = self.observers.want_all()
            || LevelFilter::current() >= LevelFilter::TRACE && is_traced();
        anybody && !self.off
    }

    fn is_metered(&self) -> bool {
        self.metered && !self.off
    }

    /// Returns an error if an observer has panicked, which stops the replica.
    pub(crate) fn check(&mut self) -> Result<(), ReplicaError> {
        self.observers.check()
    }

    fn now(&self) -> Time {
        self.clock.monotonic()
    }

    fn since(&self, begun: Time) -> Duration {
        Duration::from_nanos(self.now().0.saturating_sub(begun.0))
    }

    /// Reports the start. Registers each peer's gauge, so that a peer that never connects is visible too.
    pub(crate) fn started(&mut self, core: &Replica, members: &[ReplicaId]) {
        self.phase = Phase::Running;
        for peer in members.iter().filter(|member| **member != self.status.replica) {
            self.meters.peer_up.take(*peer, f64::from(u8::from(core.is_up(*peer))));
        }
        self.meters.status.take(status_name(self.status.status), 1.0);
        self.status(&core.status());
        self.tell(Source::Now(core), &Event::ReplicaStarted {});
    }

    /// Updates the gauges at the end of a turn that changed the status.
    #[inline]
    pub(crate) fn status(&mut self, status: &Status) {
        if self.off {
            return;
        }
        if self.status.status != status.status {
            self.meters.status.take(status_name(self.status.status), 0.0);
            self.meters.status.take(status_name(status.status), 1.0);
        }
        self.status = *status;
        if self.metered {
            self.meter(status);
        }
    }

    fn meter(&self, status: &Status) {
        let meters = &self.meters;
        meters.view.take(status.view.0 as f64);
        meters.epoch.take(status.view.epoch().0 as f64);
        meters.view_in_epoch.take(status.view.in_epoch());
        meters.ready.take(f64::from(u8::from(status.unready.is_none() && !self.stalled)));
        meters.is_primary.take(f64::from(u8::from(status.is_primary)));
        meters.op_number.take(status.op.0 as f64);
        meters.commit_number.take(status.commit.0 as f64);
        meters.applied_number.take(status.applied.0 as f64);
        meters.snapshot_number.take(status.snapshot.0 as f64);
        meters.log_operations.take(status.log_ops as f64);
        meters.catch_up_bytes.take(status.catch_up_bytes as f64);
        meters.catch_up_limit_bytes.take(status.catch_up_bytes_max as f64);
        meters.replicated_unix_time.take(status.time.last() as f64 / 1e9);
        meters.sessions.take(status.sessions as f64);
        meters.reads_waiting.take(status.reads as f64);
    }

    /// The members or the fault tolerance may have changed.
    pub(crate) fn members(&mut self, core: &Replica, members: &Members) {
        if self.off {
            return;
        }
        let tolerance = members.fault_tolerance.as_ref();
        self.meters.voters.take(members.now.members.len() as f64);
        self.meters.tolerated_failures.take(tolerance.map_or(f64::NAN, |it| it.failures as f64));
        self.meters.link_missing.keep_only(tolerance.map_or(&[], |it| &it.missing_links));
        let mut peers: Vec<_> = members.now.everybody().map(|it| it.id).collect();
        // Until the group has formed, the peers are those that the replica was started with.
        if peers.is_empty() {
            return;
        }
        peers.retain(|peer| *peer != self.status.replica);
        self.meters.peer_up.forget_others(&peers);
        self.meters.peer_acknowledged_number.forget_others(&peers);
        for peer in peers {
            self.meters.peer_up.take(peer, f64::from(u8::from(core.is_up(peer))));
        }
    }

    /// Reports that the replica has stopped.
    pub(crate) fn ended(&mut self, error: Option<&ReplicaError>) {
        self.phase = Phase::Ended;
        self.meters.end();
        let status = self.status;
        self.stop_leading(Source::Last(&status));
        match error {
            None => self.tell_last(&Event::ReplicaStopped {}),
            Some(error) => self.tell_last(&Event::ReplicaFailed { reason: &error.to_string() }),
        }
    }

    /// Reports an event of the protocol core.
    pub(crate) fn event(&mut self, core: &Replica, event: &vsr_core::Event) {
        if self.off {
            return;
        }
        let source = Source::Now(core);
        match *event {
            vsr_core::Event::LeadershipStarted { view } => self.start_leading(source, core, view),
            vsr_core::Event::LeadershipStopped { .. } => self.stop_leading(source),
            vsr_core::Event::ViewEntered { from, to } => {
                self.left.get_or_insert(self.clock.monotonic());
                self.view_is(source, to);
                self.tell(source, &Event::ViewChangeStarted { old_view: from, new_view: to });
            }
            vsr_core::Event::ViewInstalled { view, op } => {
                self.view_is(source, view);
                self.tell(source, &Event::ViewInstalled { view, op });
            }
            vsr_core::Event::ViewStarted { view, primary, start_op } => {
                let duration = self.left.take().map(|left| self.since(left));
                self.tell(source, &Event::ViewChangeComplete { view, primary, start_op, duration });
            }
            vsr_core::Event::SnapshotTaken { op, bytes } => {
                let begun = self.freezing.take_if(|(frozen, _)| *frozen == op);
                let duration = begun.map(|(_, begun)| self.since(begun));
                self.tell(source, &Event::SnapshotTaken { op, bytes, duration });
            }
            vsr_core::Event::SnapshotFailed { op, ref reason } => {
                self.freezing = None;
                self.tell(source, &Event::SnapshotFailed { op, reason: reason.as_str() });
            }
            vsr_core::Event::CommitSent { commit, heartbeat } => {
                self.tell(source, &Event::CommitSent { commit });
                if heartbeat {
                    self.tell(source, &Event::HeartbeatSent { commit });
                }
            }
            vsr_core::Event::CommitReceived { from, commit, fresh } => {
                self.tell(source, &Event::CommitReceived { from, commit });
                if fresh {
                    self.tell(source, &Event::HeartbeatReceived { from, commit });
                }
            }
            _ => {
                if let Some(event) = Event::of(event) {
                    self.tell(source, &event);
                }
            }
        }
    }

    fn start_leading(&mut self, source: Source<'_>, core: &Replica, view: ViewNumber) {
        let node_id = core.status().replica.0;
        let span = tracing::info_span!(
            target: "vsr::leadership",
            "vsr.leadership",
            group = self.group.0,
            node_id,
            view_number = view.0,
            duration = tracing::field::Empty,
        );
        let entered = span.clone();
        self.leading = Some(Leading { view, since: self.now(), span });
        entered.in_scope(|| {
            self.tell(source, &Event::LeadershipStarted { view });
            self.tell(
                source,
                &Event::RoleChanged { old_role: Role::Backup, new_role: Role::Primary },
            );
        });
    }

    /// Does nothing if the replica is not the primary.
    fn stop_leading(&mut self, source: Source<'_>) {
        let Some(Leading { view, since, span }) = self.leading.take() else { return };
        self.meters.forget_acknowledgements();
        let duration = self.since(since);
        span.record("duration", duration.as_secs_f64());
        span.in_scope(|| {
            self.tell(source, &Event::LeadershipStopped { view, duration });
            self.tell(
                source,
                &Event::RoleChanged { old_role: Role::Primary, new_role: Role::Backup },
            );
        });
    }

    fn view_is(&mut self, source: Source<'_>, view: ViewNumber) {
        let old = std::mem::replace(&mut self.view, view);
        if old != view {
            self.meters.forget_acknowledgements();
            self.tell(source, &Event::ViewNumberChanged { old_view: old, new_view: view });
        }
    }

    /// Reports a request of a local client.
    pub(crate) fn request_started(
        &mut self,
        core: &Replica,
        session: SessionId,
        request: RequestNumber,
    ) {
        self.tell(Source::Now(core), &Event::RequestStarted { session, request });
    }

    /// Reports the reply to a request, or its error.
    pub(crate) fn request_answered(
        &mut self,
        core: &Replica,
        (session, request, since): (SessionId, RequestNumber, Time),
        error: Option<&'static str>,
    ) {
        let duration = self.since(since);
        let event = match error {
            None => Event::RequestStopped { session, request, duration },
            Some(reason) => Event::RequestFailed { session, request, reason, duration },
        };
        self.tell(Source::Now(core), &event);
    }

    /// Counts requests of local clients without an event for each.
    pub(crate) fn requests_started(&self, count: usize) {
        if self.is_metered() {
            self.meters.requests_total.take(count as u64);
        }
    }

    /// Records replies to requests that arrived at `since`. Those with the same arrival time are counted
    /// together.
    pub(crate) fn requests_stopped(&mut self, since: Time, requests: usize) {
        match &mut self.answered {
            Some((came, count)) if *came == since => *count += requests,
            _ => {
                self.count_answered();
                self.answered = Some((since, requests));
            }
        }
    }

    /// Counts the replies that were recorded.
    pub(crate) fn count_answered(&mut self) {
        if let Some((since, count)) = self.answered.take()
            && self.is_metered()
        {
            self.meters.request_duration_seconds.take_many(self.since(since), count);
        }
    }

    /// Reports a traced request of a local client.
    pub(crate) fn traced_request(
        &mut self,
        core: &Replica,
        session: SessionId,
        request: RequestNumber,
        trace: &TraceContext,
    ) {
        let (trace_id, span_id) = (TraceId(trace.trace_id()), SpanId(trace.span_id()));
        self.tell(Source::Now(core), &Event::TracedRequest { trace_id, span_id, session, request });
    }

    /// Reports the traced requests in a message that a backup forwarded.
    pub(crate) fn message(&mut self, core: &Replica, message: &Message) {
        let Body::Request(run) = &message.body else { return };
        for (_, trace) in run.traces() {
            self.traced_forward(core, message.from, trace);
        }
    }

    pub(super) fn traced_forward(&mut self, core: &Replica, from: ReplicaId, trace: &TraceContext) {
        let (trace_id, span_id) = (TraceId(trace.trace_id()), SpanId(trace.span_id()));
        self.tell(Source::Now(core), &Event::TracedForward { trace_id, span_id, from });
    }

    /// Reports that a traced operation was executed.
    pub(crate) fn traced_commit(
        &mut self,
        core: &Replica,
        trace: TraceContext,
        op: OpNumber,
        proposed_in: ViewNumber,
    ) {
        let (trace_id, span_id) = (TraceId(trace.trace_id()), SpanId(trace.span_id()));
        self.tell(Source::Now(core), &Event::TracedCommit { trace_id, span_id, op, proposed_in });
    }

    /// Reports that an operation is passed to the state machine, and returns the time.
    pub(crate) fn operation_started(&mut self, core: &Replica, op: OpNumber) -> Time {
        self.tell(Source::Now(core), &Event::OperationStarted { op });
        self.now()
    }

    /// Reports that the state machine has finished an operation.
    pub(crate) fn operation_stopped(&mut self, core: &Replica, op: OpNumber, begun: Time) {
        let duration = self.since(begun);
        self.tell(Source::Now(core), &Event::OperationStopped { op, duration });
    }

    /// Returns the start time of a batch of operations that have no individual events.
    #[inline]
    pub(crate) fn operations_started(&self) -> Option<Time> {
        self.is_metered().then(|| self.now())
    }

    /// Records a batch of `got` operations, of which `done` finished. Only the last one can have failed.
    pub(crate) fn operations_stopped(&self, begun: Option<Time>, got: usize, done: usize) {
        let Some(begun) = begun else { return };
        self.meters.operations_started_total.take(got as u64);
        let each = self.since(begun) / u32::try_from(done).unwrap_or(u32::MAX).max(1);
        self.meters.operation_duration_seconds.take_many(each, done);
    }

    /// Reports that the state machine failed to apply an operation.
    pub(crate) fn operation_failed(&mut self, core: &Replica, op: OpNumber, error: &ReplicaError) {
        self.tell(Source::Now(core), &Event::OperationFailed { op, reason: &error.to_string() });
    }

    /// Reports the storage's events since the last call.
    pub(crate) fn storage(&mut self, core: &Replica, events: &StorageEvents) {
        self.stalled = events.stalled.is_some();
        for (bytes, duration) in events.flushes.iter().copied() {
            self.tell(Source::Now(core), &Event::StorageFlushed { bytes, duration });
        }
        for what in &events.notes {
            self.tell(Source::Now(core), &Event::StorageNoticed { what });
        }
        match &events.stalled {
            _ if !events.stall_changed => {}
            Some(error) => {
                self.tell(
                    Source::Now(core),
                    &Event::StorageStalled { reason: &ErrorChain(error).to_string() },
                );
            }
            None => self.tell(Source::Now(core), &Event::StorageResumed {}),
        }
    }

    /// Reports a slow callback.
    pub(crate) fn callback_slow(
        &mut self,
        callback: &'static str,
        message: &'static str,
        duration: Duration,
    ) {
        self.tell_last(&Event::CallbackSlow { callback, message, duration });
    }

    /// Reports that operations waited for a snapshot, and how to avoid that.
    pub(crate) fn snapshot_slow(&mut self, duration: Duration, was_cloned: bool) {
        let advice = if was_cloned {
            "cloning the state is slow: keep its large parts in a `CowMap`"
        } else {
            "make the state cheap to clone, for example with `CowMap`, and set `StateMachine::CLONE_FOR_SNAPSHOT`"
        };
        self.tell_last(&Event::SnapshotSlow { duration, advice });
    }

    /// Reports that a snapshot begins.
    pub(crate) fn snapshot_begun(&mut self, core: &Replica, op: OpNumber) {
        self.freezing = Some((op, self.now()));
        self.tell(Source::Now(core), &Event::SnapshotBegun { op });
    }

    /// Reports that the primary is handing over before it shuts down.
    pub(crate) fn handing_over(&mut self, core: &Replica, view: ViewNumber) {
        self.tell(Source::Now(core), &Event::HandingOver { view });
    }

    /// Reports that a requested snapshot chunk cannot be read.
    pub(crate) fn piece_unreadable(&mut self, core: &Replica, to: ReplicaId, reason: &BlobError) {
        self.tell(Source::Now(core), &Event::PieceUnreadable { to, reason: reason.as_str() });
    }

    /// Records a long turn. The clock is read only if a recorder is installed.
    #[inline]
    pub(crate) fn turn_ended(&mut self, began: Time) {
        if self.is_metered() {
            let took = self.since(began);
            if took >= LONG_TURN {
                self.meters.long_turn_duration_seconds.take(took);
            }
        }
    }

    /// Updates the metrics of the data for each peer.
    #[inline]
    pub(crate) fn flows(&mut self, flows: impl Iterator<Item = PeerFlow> + Clone) {
        if !self.is_metered() || flows.clone().eq(self.flows.iter().copied()) {
            return;
        }

        let meters = &mut self.meters;
        for gone in
            self.flows.iter().filter(|last| flows.clone().all(|flow| flow.peer != last.peer))
        {
            meters.peer_in_flight_bytes.take(gone.peer, f64::NAN);
            meters.peer_window_bytes.take(gone.peer, f64::NAN);
        }
        for flow in flows.clone() {
            let last = self.flows.iter().find(|last| last.peer == flow.peer);
            let counted = last.map_or(0, |last| last.resent_bytes);
            meters
                .peer_resent_bytes_total
                .take(flow.peer, flow.resent_bytes.saturating_sub(counted));
            meters.peer_in_flight_bytes.take(flow.peer, flow.in_flight_bytes as f64);
            meters.peer_window_bytes.take(flow.peer, flow.window_bytes as f64);
        }

        self.flows.clear();
        self.flows.extend(flows);
    }

    /// Reports what a turn took from the mailboxes.
    pub(crate) fn mailbox_taken(
        &mut self,
        core: &Replica,
        messages: usize,
        requests: usize,
        reads: usize,
        requests_waiting: impl FnOnce() -> usize,
    ) {
        if messages + requests + reads > 0 && (self.is_metered() || self.is_watched()) {
            let requests_waiting = requests_waiting();
            let event = Event::MailboxTaken { messages, requests, reads, requests_waiting };
            self.tell(Source::Now(core), &event);
        }
    }
}

impl Drop for Telemetry {
    fn drop(&mut self) {
        if self.phase == Phase::Running {
            let status = self.status;
            self.stop_leading(Source::Last(&status));
            self.tell_last(&Event::ReplicaAborted {});
        }
        // This includes a replica that never started.
        if self.phase != Phase::Ended {
            self.meters.end();
        }
    }
}
