//! Takes requests from client sessions, passes them to the protocol, and matches replies with callers.

use super::{
    inbox::CLIENTS_MAX,
    machine::Machine,
    outbox::{Fate, Outbox},
    own_session::OwnSession,
    pending_requests::{Opened, PendingRequest, PendingRequests},
};
use crate::{
    Config, ReplicaError, RequestError,
    client::{
        SessionReady, SessionRef,
        source::{Rejection, Report},
    },
    observe::Telemetry,
};
use std::{collections::VecDeque, mem::take, ops::Range, sync::Arc, time::Duration};
use vsr_core::{
    Answer, Asked, ClientId, Effect, Entry, Lookup, Now, Origin, Refusal, Replica, Request,
    RequestNumber, SessionId, Time,
};

/// With a log in memory, at most this many proposals are in flight, and the requests that arrive meanwhile
/// become one batch. Otherwise most requests would get a proposal of their own, which costs as much as a
/// large one. A log on disk needs no such limit, because it batches writes during each fsync.
const PROPOSALS_MAX: usize = 2;
/// The longest time that requests wait for those proposals, because the network may be slow.
const HELD_BACK_MAX: Duration = Duration::from_millis(4);
/// The most windows of one session that may be pending. A replica that lags can have more than one,
/// because the client gets its replies from other replicas.
const PENDING_WINDOWS_MAX: usize = 4;

/// The requests of this replica's clients, from their arrival until their reply.
pub(super) struct Requests {
    pub(super) pending: PendingRequests,
    pub(super) outbox: Outbox,
    /// Set during a shutdown, to the only session that may still send new requests. Other sessions
    /// may only repeat requests that are pending here.
    pub(super) only_new_of: Option<Arc<dyn OwnSession>>,
    /// The requests of one session on their way to the protocol. The buffer is reused.
    batch: Vec<Request>,
    /// When requests were last taken.
    taken_at: Time,
    operation_bytes_max: usize,
    /// A turn takes no further request once it has taken this many bytes.
    turn_bytes_max: usize,
    /// The runs of consecutive requests of one session that were just executed. The buffer is
    /// reused.
    runs: Vec<(SessionId, Range<u64>)>,
}

impl Requests {
    pub(super) fn new(config: &Config, outbox: Outbox) -> Self {
        Self {
            pending: PendingRequests::new(config.replicated.sessions_max),
            outbox,
            only_new_of: None,
            batch: Vec::new(),
            taken_at: Time(0),
            operation_bytes_max: config.limits.operation_bytes_max,
            turn_bytes_max: config
                .limits
                .queue_bytes_max
                .min(config.limits.forward_bytes_max)
                .div_ceil(2),
            runs: Vec::new(),
        }
    }

    /// Returns until when new requests wait for the proposals in flight, if the log is in memory.
    pub(super) fn held_back_until(&self, core: &Replica, now: Time) -> Option<Time> {
        let until = self.taken_at.after(HELD_BACK_MAX);
        (now < until && core.proposals_in_flight() >= PROPOSALS_MAX).then_some(until)
    }

    /// Passes as many requests of the `ready` sessions to the protocol as it has capacity for. Returns
    /// their count.
    pub(super) fn take(
        &mut self,
        ready: &mut Vec<SessionReady>,
        now: Now,
        core: &mut Replica,
        effects: &mut Vec<Effect>,
        telemetry: &mut Telemetry,
    ) -> usize {
        let mut batch = take(&mut self.batch);
        let mut count = 0;
        let count_max = core.room().min(CLIENTS_MAX);
        let mut bytes_left = self.turn_bytes_max.min(core.room_bytes());

        // While a commit or a snapshot is still among the effects, the session table is ahead of the
        // replies that were sent.
        let saw_all = !effects
            .iter()
            .any(|effect| matches!(effect, Effect::Commit { .. } | Effect::InstallSnapshot(_)));

        // A session stays in `ready` for as long as it has more requests.
        ready.retain_mut(|session| {
            if count == count_max || bytes_left == 0 {
                return true;
            }
            let Some(session_ref) = session.take(count_max - count, &mut bytes_left, &mut batch)
            else {
                return false;
            };

            count += batch.len();
            if self.admit(session_ref, &batch, now.monotonic, saw_all, core, telemetry) {
                core.step_requests(now, &batch, effects);
            }
            batch.clear();
            session.has_more()
        });

        // The session that was cut short goes last, so that a busy one cannot starve the others.
        if ready.len() > 1 {
            ready.rotate_left(1);
        }

        self.batch = batch;
        if count > 0 {
            self.taken_at = now.monotonic;
        }
        count
    }

    /// Records the requests of one session as pending. Returns false if they were rejected instead. `saw_all`
    /// says that every pending request that the session table reflects has been answered.
    fn admit(
        &mut self,
        session_ref: SessionRef,
        requests: &[Request],
        since: Time,
        saw_all: bool,
        core: &mut Replica,
        telemetry: &mut Telemetry,
    ) -> bool {
        let session = match requests.first().map(|request| request.origin) {
            Some(Origin::Request { session, .. }) => session,
            Some(Origin::Register { client }) => {
                let registered = self.pending.register(client, session_ref, since);
                return registered
                    .map_err(|session_ref| {
                        session_ref.notify(Report::RegistrationRefused(Refusal::Overloaded))
                    })
                    .is_ok();
            }
            Some(Origin::Tick | Origin::Change) | None => return false,
        };

        let numbers = requests.iter().filter_map(|request| request_number(request.origin));
        // During a shutdown, only the replica's own session may send requests that are not pending
        // yet.
        let is_too_late = self.only_new_of.as_ref().is_some_and(|own| {
            !own.is(&session_ref) && numbers.clone().next() > self.pending.last_of(session)
        });
        let has_no_primary = is_too_late || !keep_in_view(&session_ref, session, core);
        if let Some(refusal) =
            self.refusal(session, core).or(has_no_primary.then_some(Refusal::NoPrimary))
        {
            numbers.for_each(|number| session_ref.notify(Report::Refused(number, refusal)));
            return false;
        }

        let evicted = |returned| Report::Evicted { saw_all, returned };
        // `refusal` has ruled out a session that is newer than the applied state, so an unknown
        // session was evicted.
        let opened = if self.is_unknown(session, core) {
            Opened::Outdated(session_ref)
        } else {
            self.pending.open(session, session_ref)
        };
        match opened {
            Opened::Ready => {}
            Opened::Evicted(previous, session_ref, waiting) => {
                observe_evicted(previous, waiting, core, telemetry);
                self.outbox.push_failed(session_ref.report(evicted(Vec::new())));
            }
            Opened::Outdated(session_ref) => {
                self.outbox.push_failed(session_ref.report(evicted(numbers.collect())));
                return false;
            }
            Opened::Unknown(session_ref) => {
                session_ref.notify(Report::Lost(numbers.collect()));
                return false;
            }
            Opened::Superseded(session_ref) => {
                session_ref.notify(Report::Superseded);
                return false;
            }
        }

        self.record_pending(session, requests, since, core, telemetry);
        true
    }

    /// Adds requests to their open session, and reports them to the telemetry.
    #[inline]
    fn record_pending(
        &mut self,
        session: SessionId,
        requests: &[Request],
        since: Time,
        core: &Replica,
        telemetry: &mut Telemetry,
    ) {
        // Without an observer of single requests, the metrics count the whole batch at once.
        let is_watched = telemetry.is_watched();
        for request in requests {
            let Origin::Request { request: number, checksum, .. } = request.origin else {
                continue;
            };
            self.pending.insert(
                session,
                PendingRequest { request: number, checksum, since, is_copy: false },
            );
            if is_watched {
                telemetry.request_started(core, session, number);
            }
            if let Some(trace) = &request.trace {
                telemetry.traced_request(core, session, number, trace);
            }
        }

        if !is_watched {
            telemetry.requests_started(requests.len());
        }
    }

    /// Returns why a session's requests cannot wait here now. A remote client may send any numbers, and must
    /// neither fill the memory nor take the slot of another session.
    fn refusal(&self, session: SessionId, core: &Replica) -> Option<Refusal> {
        let window = core.membership().map_or(0, |membership| membership.limits.window as usize);
        if self
            .pending
            .len_of(session)
            .is_some_and(|len| len > window.saturating_mul(PENDING_WINDOWS_MAX))
        {
            return Some(Refusal::Overloaded);
        }

        // This replica may not have applied the session's registration yet, so the client must
        // retry.
        (self.is_unknown(session, core) && session.number > core.status().applied)
            .then_some(Refusal::NoPrimary)
    }

    /// Returns whether a session is neither open here nor in the session table.
    fn is_unknown(&self, session: SessionId, core: &Replica) -> bool {
        self.pending.len_of(session).is_none()
            && core.sessions().lookup(session, RequestNumber(u64::MAX), 0) == Lookup::NoSession
    }

    /// Moves the replies to the operations from `start` on into the outbox, if they were requested here.
    pub(super) fn executed(
        &mut self,
        entry: &Entry,
        start: usize,
        machine: &mut Machine,
        core: &Replica,
        telemetry: &mut Telemetry,
    ) {
        let count = machine.applied.ends.len();
        if self.pending.are_unused() || count == 0 {
            return machine.drop_replies();
        }

        let is_watched = telemetry.is_watched();
        let Self { pending, outbox, runs, .. } = self;
        outbox.push_executed(machine.replies(), &mut |index| {
            let Origin::Request { session, request, checksum, .. } = entry.origin(start + index)
            else {
                return Fate::Discard;
            };

            let Some(waiting) = pending.take(session, request) else { return Fate::Discard };

            // Another checksum means that a different operation was committed under this number.
            let is_same = waiting.checksum == checksum;
            if is_watched || !is_same {
                let error = (!is_same).then_some("Conflict");
                telemetry.request_answered(core, (session, request, waiting.since), error);
            } else {
                telemetry.requests_stopped(waiting.since, 1);
            }

            match runs.last_mut() {
                Some((run_session, numbers))
                    if *run_session == session && numbers.end == request.0 =>
                {
                    numbers.end += 1
                }
                _ => runs.push((session, request.0..request.0 + 1)),
            }
            if is_same { Fate::Deliver } else { Fate::Conflict }
        });

        // Replies are addressed by run, so that each run takes the lock of its session only once.
        for (session, numbers) in runs.drain(..) {
            outbox.address(pending.session_ref(session), numbers, entry.op(start + count - 1));
        }
        telemetry.count_answered();
    }

    /// Handles an answer that the protocol gives without the state machine. `saw_all` says that this
    /// replica has applied every operation up to here itself, instead of installing a snapshot.
    pub(super) fn answer(
        &mut self,
        asked: Asked,
        answer: Answer,
        saw_all: bool,
        core: &Replica,
        telemetry: &mut Telemetry,
    ) -> Result<(), ReplicaError> {
        let (session, request) = match asked {
            Asked::Request(session, request) => (session, request),
            Asked::Register(client) => {
                // The newcomer goes first, so that it can use its session before it is evicted in turn.
                self.answer_registration(client, &answer);
                if let Answer::Registered(newcomer) = answer {
                    self.ask_evicted_to_resend(newcomer);
                }
                return Ok(());
            }
        };

        let Some(waiting) = self.pending.take(session, request) else { return Ok(()) };
        if waiting.is_copy
            && matches!(answer, Answer::Refused(refusal) if refusal != Refusal::TooLarge)
        {
            // The earlier copy may still be executed, and its reply may be too large for the session table.
            self.pending.insert(session, waiting);
        }

        let Some(session_ref) = self.pending.session_ref(session) else { return Ok(()) };
        // A stored reply is decoded first, because the telemetry reports whether it was readable.
        let failed = match &answer {
            Answer::Reply(bytes) => {
                (!self.outbox.push_stored(bytes.clone())?).then_some("unreadable_reply")
            }
            Answer::Refused(refusal) => Some(refusal.name()),
            answer => Some(answer.name()),
        };
        telemetry.request_answered(core, (session, request, waiting.since), failed);

        match answer {
            Answer::Reply(_) | Answer::ReplyGone | Answer::Conflict => {
                match answer {
                    Answer::ReplyGone => self.outbox.push_error(RequestError::ReplyGone),
                    Answer::Conflict => self.outbox.push_error(RequestError::Conflict),
                    _ => {}
                }
                self.outbox.address(
                    Some(session_ref),
                    request.0..request.0 + 1,
                    core.status().applied,
                );
            }
            Answer::Refused(Refusal::TooLarge) => {
                let rejection = Rejection::TooLarge { bytes_max: self.operation_bytes_max };
                self.outbox.push_failed(session_ref.report(Report::Rejected(request.0, rejection)));
            }
            Answer::Refused(refusal) => session_ref.notify(Report::Refused(request.0, refusal)),
            Answer::Evicted => {
                self.outbox.push_failed(
                    session_ref.report(Report::Evicted { saw_all, returned: Vec::new() }),
                );
                observe_evicted(session, self.pending.take_all(session), core, telemetry);
            }
            // This answer does not apply to a request. The client retries.
            Answer::Registered(_) => session_ref.notify(Report::Lost(vec![request.0])),
        }
        Ok(())
    }

    fn answer_registration(&mut self, client: ClientId, answer: &Answer) {
        let Some(session_ref) = self.pending.take_registration(client) else { return };

        match *answer {
            Answer::Registered(session) => session_ref.notify(Report::Registered(session)),
            Answer::Refused(refusal) => session_ref.notify(Report::RegistrationRefused(refusal)),
            // These answers do not apply to a registration. The client retries.
            Answer::Reply(_) | Answer::ReplyGone | Answer::Evicted | Answer::Conflict => {}
        }
    }

    /// Asks a waiting client that `newcomer` has evicted to resend to this replica. The primary drops the
    /// forwarded requests of an evicted session, and a remote client would take the silence for a failure.
    ///
    /// The answer to the resent request reports the eviction. A report from here could overtake replies, end a
    /// session that has moved on to another replica, and make clients evict each other faster.
    fn ask_evicted_to_resend(&self, newcomer: SessionId) {
        if let Some(session_ref) = self.pending.evicted_by(newcomer) {
            session_ref.notify(Report::RESEND);
        }
    }

    /// Answers the pending requests that an installed snapshot covers, since no commit will.
    pub(super) fn snapshot_installed(
        &mut self,
        core: &Replica,
        telemetry: &mut Telemetry,
    ) -> Result<(), ReplicaError> {
        for client in self.pending.registrations() {
            if let Some(session) = core.session_of(client)
                && let Some(session_ref) = self.pending.take_registration(client)
            {
                session_ref.notify(Report::Registered(session));
            }
        }

        for (session, request, checksum) in self.pending.requests() {
            if let Some(answer) = core.answer_for(session, request, checksum) {
                // The snapshot may cover both the execution of a request and the eviction of its session.
                self.answer(Asked::Request(session, request), answer, false, core, telemetry)?;
            }
        }
        Ok(())
    }
}

/// Makes sure that the requests of a primary's role are proposed only in its view. Returns false if it is too late.
fn keep_in_view(session_ref: &SessionRef, session: SessionId, core: &mut Replica) -> bool {
    let Some(view) = session_ref.only_view() else { return true };
    core.keep_in_view(session);
    core.is_primary() && core.view() == view
}

/// Reports to the telemetry that an eviction has ended these requests.
fn observe_evicted(
    session: SessionId,
    requests: VecDeque<PendingRequest>,
    core: &Replica,
    telemetry: &mut Telemetry,
) {
    for PendingRequest { request, since, .. } in requests {
        telemetry.request_answered(core, (session, request, since), Some(Answer::Evicted.name()));
    }
}

fn request_number(origin: Origin) -> Option<u64> {
    match origin {
        Origin::Request { request, .. } => Some(request.0),
        Origin::Register { .. } | Origin::Tick | Origin::Change => None,
    }
}
