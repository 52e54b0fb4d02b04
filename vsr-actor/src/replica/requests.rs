//! The way of a request through a replica: taken from its client's session, handed to the protocol, and answered.

use crate::{
    InProcessReplies, ReplicaError, Replies, ReplyTo, RequestError, StateMachine,
    client::{Deferred, SessionRef},
    encoding,
    hint::{seldom, unlikely},
    panics::{called, caught},
    replica::inbox::CLIENTS_MAX,
    replica::pending_requests::{Opened, PendingRequest},
    replica::state_machine::Machine,
    replica::task::ReplicaTask,
    replies::Callers,
    server::Host,
};
use vsr_core::{Answer, Asked, Entry, Now, OpNumber, Origin, Refusal, Request, Run, SessionId};

impl<M: StateMachine> ReplicaTask<M> {
    /// Takes requests from the sessions that have some, as many as the protocol has room for. How many there were.
    pub(crate) fn take_requests(&mut self, now: Now) -> Result<usize, ReplicaError> {
        if self.inbox.clients.is_empty() {
            return Ok(0);
        }
        let mut ready = std::mem::take(&mut self.inbox.clients);
        let most = if self.held_back_until().is_some() { 0 } else { self.core.room().min(CLIENTS_MAX) };
        let (mut room, mut result) = (most, Ok(()));
        ready.retain_mut(|session| {
            if room == 0 || result.is_err() {
                return true;
            }
            let mut requests = std::mem::take(&mut self.requests);
            let Some((session_ref, run)) = session.take(room, &mut requests) else { return false };
            room -= run.as_ref().map_or(requests.len(), Run::len);
            result = match run {
                Some(run) => self.hand_in_run(now, session_ref, run),
                None => self.hand_in(now, session_ref, &requests),
            };
            requests.clear();
            self.requests = requests;
            session.has_more()
        });
        // Whoever could not be served whole is not the first next time.
        if ready.len() > 1 {
            ready.rotate_left(1);
        }
        self.inbox.clients = ready;
        result.map(|()| most - room)
    }

    /// Hands requests of one client to the protocol.
    #[inline(always)]
    fn hand_in(
        &mut self,
        now: Now,
        session_ref: SessionRef<M::Reply>,
        requests: &[Request],
    ) -> Result<(), ReplicaError> {
        match requests.first().map(|request| request.origin) {
            Some(Origin::Register { client }) => {
                unlikely();
                if let Err(session_ref) = self.pending.register(client, session_ref) {
                    session_ref.refuse_registration(Refusal::Overloaded);
                    return Ok(());
                }
            }
            Some(Origin::Request { session, .. }) => {
                if !self.open(session, session_ref, requests.iter().map(|request| request.origin))? {
                    return Ok(());
                }
            }
            Some(Origin::Tick | Origin::Change) | None => return Ok(()),
        }
        let watched = self.telemetry.is_watched();
        let mut count = 0;
        for request in requests {
            let Origin::Request { session, request: number, checksum, .. } = request.origin else { continue };
            self.pending.insert(session, PendingRequest { request: number, checksum, since: now.monotonic });
            count += 1;
            if watched {
                unlikely();
                self.telemetry.request_started(&self.core, session, number);
            }
            if let Some(trace) = &request.trace {
                unlikely();
                self.telemetry.traced_request(&self.core, session, number, trace);
            }
        }
        if !watched {
            self.telemetry.requests_started(count);
        }
        self.core.step_requests(now, requests, &mut self.effects);
        Ok(())
    }

    /// The same for a batch: requests of one session that follow each other, were never sent before, and have no traces.
    #[inline(never)] // A turn with one request pays nothing for it.
    fn hand_in_run(
        &mut self,
        now: Now,
        session_ref: SessionRef<M::Reply>,
        run: Run,
    ) -> Result<(), ReplicaError> {
        let whole = run.consecutive(0..run.len()).filter(|requests| requests.len() == run.len());
        let Some(requests) = whole.filter(|_| !self.telemetry.is_watched()) else {
            return self.hand_in(now, session_ref, &run.requests().collect::<Vec<_>>());
        };
        if self.open(requests.session, session_ref, (0..run.len()).map(|index| run.origin(index)))? {
            self.pending.insert_all(&requests, now.monotonic);
            self.telemetry.requests_started(run.len());
            self.core.step_run(now, run, &mut self.effects);
        }
        Ok(())
    }

    /// Whether `requests` of a session may wait here. If not, their client was told.
    #[inline]
    fn open(
        &mut self,
        session: SessionId,
        session_ref: SessionRef<M::Reply>,
        requests: impl Iterator<Item = Origin>,
    ) -> Result<bool, ReplicaError> {
        if !self.pending.due.is_empty() && self.pending.session_ref(session).is_none() {
            unlikely();
            // It may take the slot of a session that they belong to.
            self.send_all_replies()?;
        }
        match self.pending.open(session, session_ref) {
            Opened::Ready => Ok(true),
            other => self.open_anew(other, requests.filter_map(number)),
        }
    }

    #[cold]
    #[inline(never)]
    fn open_anew(
        &mut self,
        opened: Opened<M::Reply>,
        numbers: impl Iterator<Item = u64>,
    ) -> Result<bool, ReplicaError> {
        match opened {
            Opened::Ready => Ok(true),
            Opened::Evicted(before, session_ref, waiting) => {
                for waiting in waiting {
                    let what = (before, waiting.request, waiting.since);
                    self.telemetry.request_answered(&self.core, what, Some("Evicted"));
                }
                self.tell(session_ref.evict(false, [].into_iter())).map(|()| true)
            }
            Opened::Outdated(session_ref) => self.tell(session_ref.evict(false, numbers)).map(|()| false),
            Opened::Unknown(session_ref) => {
                session_ref.lose(numbers);
                Ok(false)
            }
        }
    }

    /// What the operations from `start` on came to goes to the protocol, and becomes due to those who wait here.
    pub(crate) fn hand_in_replies(&mut self, entry: &Entry, start: usize) {
        let Self { core, machine, pending, telemetry, .. } = self;
        let applied = machine.applied();
        core.applied_packed(entry.op(start), &applied.bytes, &applied.ends);
        if pending.are_unused() {
            // A backup without clients need not look for each of them.
            applied.replies.clear();
            return;
        }
        let watched = telemetry.is_watched();
        let count = applied.replies.len();
        if count > 1
            && !watched
            && let Some(since) = pending.answer_all(entry.run(), start, &mut applied.replies)
        {
            telemetry.requests_stopped(since, count);
        }
        for (index, reply) in (start..).zip(applied.replies.drain(..)) {
            let (Some(reply), Origin::Request { session, request, checksum, .. }) =
                (reply, entry.origin(index))
            else {
                continue;
            };
            let Some(waiting) = pending.take(session, request) else { continue };
            let same = waiting.checksum == checksum;
            if watched || !same {
                unlikely();
                let what = (session, request, waiting.since);
                telemetry.request_answered(core, what, (!same).then_some("Conflict"));
            } else {
                telemetry.requests_stopped(waiting.since, 1);
            }
            let reply = if same { Ok(reply) } else { Err(RequestError::Conflict) };
            pending.reply_is_due(session, request, reply);
        }
        telemetry.count_answered();
    }

    /// The protocol answers without the state machine. `saw_all`: every operation up to here was applied here, and its reply given to whoever
    /// waited for it.
    pub(crate) fn answer(&mut self, of: Asked, answer: Answer, saw_all: bool) -> Result<(), ReplicaError> {
        match of {
            Asked::Register(client) => {
                let Some(session_ref) = self.pending.take_registration(client) else { return Ok(()) };
                match answer {
                    Answer::Registered(session) => session_ref.registered(session),
                    Answer::Refused(refusal) => session_ref.refuse_registration(refusal),
                    // Nonsense for a registration: the client tries again.
                    Answer::Reply(_) | Answer::ReplyGone | Answer::Evicted | Answer::Conflict => {}
                }
                Ok(())
            }
            Asked::Request(session, request) => {
                let Some(PendingRequest { since, .. }) = self.pending.take(session, request) else {
                    return Ok(());
                };
                // A client whose session has ended concludes from a missing reply that its request was not executed (P7).
                self.send_all_replies()?;
                let Some(session_ref) = self.pending.session_ref(session) else { return Ok(()) };
                let stored = match &answer {
                    Answer::Reply(bytes) => decode::<M>(bytes.clone())?,
                    _ => Err(RequestError::ReplyGone),
                };
                let failed = match &answer {
                    Answer::Reply(_) => stored.is_err().then_some("unreadable_reply"),
                    Answer::Refused(refusal) => Some(refusal.name()),
                    answer => Some(answer.name()),
                };
                self.telemetry.request_answered(&self.core, (session, request, since), failed);
                let reply = match answer {
                    Answer::Reply(_) | Answer::ReplyGone => stored,
                    Answer::Conflict => Err(RequestError::Conflict),
                    Answer::Refused(Refusal::TooLarge) => {
                        let bytes_max = self.config.limits.operation_bytes_max;
                        return self.tell(session_ref.too_large(request.0, bytes_max));
                    }
                    Answer::Refused(refusal) => {
                        session_ref.refuse(request.0, refusal);
                        return Ok(());
                    }
                    Answer::Evicted => {
                        let deferred = session_ref.evict(saw_all, [].into_iter());
                        self.pending.forget(session);
                        return self.tell(deferred);
                    }
                    // Nonsense for a request: the client tries again.
                    Answer::Registered(_) => {
                        session_ref.lose([request.0].into_iter());
                        return Ok(());
                    }
                };
                self.pending.reply_is_due(session, request, reply);
                self.send_replies(self.core.status().applied)
            }
        }
    }

    /// The state machine's state was replaced; whatever that covers will not be seen as a commit here.
    pub(crate) fn installed(&mut self) -> Result<(), ReplicaError> {
        for client in self.pending.registrations() {
            if let Some(session) = self.core.session_of(client)
                && let Some(session_ref) = self.pending.take_registration(client)
            {
                session_ref.registered(session);
            }
        }
        for (session, request, checksum) in self.pending.requests() {
            if let Some(answer) = self.core.answer_for(session, request, checksum) {
                // What the snapshot covers was not seen here: the execution of a request perhaps, as well as the eviction of its session.
                self.answer(Asked::Request(session, request), answer, false)?;
            }
        }
        Ok(())
    }

    /// No code of the user sends them, which might rely on the state being that right after their operations.
    pub(crate) fn replies_are_plain(&self) -> bool {
        self.host.is_none() && self.replies.is_none()
    }

    /// Sends replies that earlier turns have left.
    #[inline]
    pub(crate) fn send_left_replies(&mut self) -> Result<(), ReplicaError> {
        if self.pending.has_replies() { self.send_replies(self.core.status().applied) } else { Ok(()) }
    }

    /// Before something that takes long, or that must not overtake them.
    pub(crate) fn send_all_replies(&mut self) -> Result<(), ReplicaError> {
        self.pending.due.lift_limit();
        self.send_left_replies()
    }

    /// Answers those whose requests were executed by `op`, as many as the turn may.
    pub(crate) fn send_replies(&mut self, op: OpNumber) -> Result<(), ReplicaError> {
        let are_plain = self.replies_are_plain();
        let Self { host, machine, replies, pending, to_wake, inbox, .. } = self;
        let (mut due, mut callers) = pending.take_replies(op);
        if are_plain {
            let sent = caught(|| callers.by_ref().for_each(|to| to.send(&mut due, to_wake)));
            let woken = to_wake.wake(inbox.has_other_workers);
            return sent
                .and(woken)
                .map_err(|reason| ReplicaError::Callback { callback: "send_reply", reason });
        }
        seldom(|| {
            let due = callers.flat_map(Callers::each).zip(due);
            send(
                host,
                machine,
                replies,
                due.filter_map(|(to, reply)| Some((to?, reply.map_err(|error| *error)))),
            )
        })
    }

    fn tell(&mut self, deferred: Deferred<M::Reply>) -> Result<(), ReplicaError> {
        self.reply(deferred.told.into_iter().map(|(to, error)| (to, Err(error))))
    }

    pub(crate) fn reply(
        &mut self,
        replies: impl IntoIterator<Item = (ReplyTo<M::Reply>, Result<M::Reply, RequestError>)>,
    ) -> Result<(), ReplicaError> {
        send(&self.host, &mut self.machine, &mut self.replies, replies)
    }
}

/// Gives replies to whoever sends them. None is sent after a panic: the replica has come to its end.
fn send<M: StateMachine>(
    host: &Option<Host<M>>,
    machine: &mut Machine<M>,
    answering: &mut Option<Box<dyn Replies<M::Reply>>>,
    replies: impl IntoIterator<Item = (ReplyTo<M::Reply>, Result<M::Reply, RequestError>)>,
) -> Result<(), ReplicaError> {
    let (mut replies, mut default) = (replies.into_iter(), InProcessReplies);
    let answering = answering.as_deref_mut().unwrap_or(&mut default);
    // By reference: values of the user that are left after a panic are not dropped while it unwinds.
    called("send_reply", || {
        for (to, reply) in replies.by_ref() {
            match host {
                None => answering.send_reply(to, reply),
                Some(host) => host.hooks().send_reply(machine.state_mut(), to, reply, answering),
            }
        }
    })
}

/// A stored reply as a value. A reply that cannot be read is the client's error; a panic is this replica's end.
fn decode<M: StateMachine>(bytes: bytes::Bytes) -> Result<Result<M::Reply, RequestError>, ReplicaError> {
    let decoded = called("decode", || encoding::read_reply::<M>(bytes))?;
    Ok(decoded.map_err(RequestError::Reply))
}

/// The number of a session's request.
fn number(origin: Origin) -> Option<u64> {
    match origin {
        Origin::Request { request, .. } => Some(request.0),
        Origin::Register { .. } | Origin::Tick | Origin::Change => None,
    }
}
