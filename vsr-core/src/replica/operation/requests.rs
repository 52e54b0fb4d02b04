//! Moves requests from a client to the primary's queue: admission, reordering and forwarding (rules P6, P7,
//! P8 and P17).
//!
//! A backup forwards requests in one hop, and spends a *credit* on each, so that it never sends more than the
//! primary has capacity for. It keeps no copy of the request. The credit returns when the request is
//! committed, when the view ends, or a timeout after the request may have been lost. Clients resend their
//! unanswered requests when a view starts, and on their own timers. A backup forwards such a copy only if it is
//! small, or if a receipt has shown a loss (rule W2).

use super::queue::{HeldRequest, RequestQueue, is_in_window};
use crate::{
    answer::{Answer, Asked, Refusal},
    config::Limits,
    entry::Entry,
    event::{Event, Ignored},
    framing::size_hint,
    heads::Origin,
    id::{RequestNumber, SessionId, Time, ViewNumber},
    message::Body,
    mutation::{Mutation, RuleSwitch},
    replica::{Mode, Replica},
    run::{Request, Run, RunBuilder},
};
use alloc::{collections::BTreeMap, vec::Vec};

/// A backup's forwarding credits, which match the capacity that the primary reserves for it.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Credits {
    /// The size and forwarding time of each request that was forwarded and is not committed here
    /// yet.
    used: BTreeMap<Asked, (usize, Time)>,
    bytes: usize,
    /// The requests to forward at the end of the turn.
    pending: RunBuilder,
}

impl Credits {
    pub(crate) fn room(&self, limits: &Limits) -> usize {
        if self.bytes >= limits.forward_bytes_max {
            return 0;
        }
        limits.forward_ops_max.saturating_sub(self.used.len())
    }

    pub(crate) fn room_bytes(&self, limits: &Limits) -> usize {
        limits.forward_bytes_max.saturating_sub(self.bytes)
    }

    pub(crate) fn are_used(&self) -> bool {
        !self.used.is_empty()
    }

    fn give_back(&mut self, of: &Asked) {
        if let Some((bytes, _)) = self.used.remove(of) {
            self.bytes -= bytes;
        }
    }
}

/// What the primary does with a request.
enum Admission {
    /// The request is the next one of its session, or a registration.
    Next,
    /// The request must wait, because a lower number of its session is missing.
    Held,
    /// The request is the next one of its session, but the queue is full.
    NoRoom,
    /// The request is already queued or in the log.
    Nowhere,
}

/// Returns the id of a request, or `None` for a tick or a reconfiguration.
fn asked(origin: Origin) -> Option<Asked> {
    match origin {
        Origin::Register { client } => Some(Asked::Register(client)),
        Origin::Request { session, request, .. } => Some(Asked::Request(session, request)),
        Origin::Tick | Origin::Change => None,
    }
}

impl Replica {
    /// Does the same as [`on_request`](Self::on_request) for each of `requests`.
    pub(crate) fn on_requests(&mut self, mut requests: &[Request]) {
        while let Some(first) = requests.first() {
            self.postpone_repeat_if_idle();
            let admitted = self.admit_consecutive(requests);
            if admitted == 0 {
                self.on_request(first);
            }
            requests = &requests[admitted.max(1)..];
        }
    }

    /// The fast path: admits the leading requests that are the next ones of one session, and returns their
    /// count. Returns 0 if the first request needs the checks of [`on_request`](Self::on_request).
    fn admit_consecutive(&mut self, requests: &[Request]) -> usize {
        #[cfg(feature = "inject")]
        if !self.appended.is_empty() {
            return 0;
        }

        let (
            Some(&Request { origin: Origin::Request { session, .. }, .. }),
            Mode::Primary(primary),
        ) = (requests.first(), &mut self.mode)
        else {
            return 0;
        };
        let Some(last) = self.sessions.last(session) else { return 0 };

        // An admitted request may release held ones, which only the slow path does.
        if primary.abdicated || !primary.queue.held.is_empty() {
            return 0;
        }
        primary.queue.admit_consecutive(session, last, requests, self.roles.me, &self.config)
    }

    /// Handles a request from one of this replica's own clients.
    pub(crate) fn on_request(&mut self, request: &Request) {
        let Some(of) = asked(request.origin) else { return };
        if request.operation.len() > self.config.limits.operation_bytes_max {
            return self.refuse(of, Refusal::TooLarge);
        }

        // A client repeats a request whose reply was lost. It gets the stored reply, and the
        // request is not executed again (rule H4).
        if let Some(answer) = self.known_answer(request.origin) {
            if answer == Answer::Conflict {
                self.observe(Event::Conflict { of });
            } else {
                self.observe_step(Event::Duplicate { of });
            }
            return self.answer(of, answer);
        }

        match &self.mode {
            Mode::Primary(primary) if !primary.abdicated => {
                if let Err(refusal) = self.enqueue(request, self.roles.me) {
                    self.refuse(of, refusal);
                }
            }
            Mode::Backup(_) if !self.leaving && self.is_member() && self.has_state() => {
                self.add_to_forward(of, request)
            }
            _ => self.refuse(of, Refusal::NoPrimary),
        }
    }

    /// Handles requests forwarded by a backup. They are never forwarded again, or two replicas that
    /// disagree on the primary could pass them back and forth endlessly (rule B9).
    pub(crate) fn on_forwarded(
        &mut self,
        from: usize,
        view: ViewNumber,
        run: &Run,
    ) -> Result<(), Ignored> {
        let result = self.admit_forwarded(from, view, run);
        if result.is_err() {
            self.note_dropped_request(self.id_of(from));
        }
        result
    }

    fn admit_forwarded(&mut self, from: usize, view: ViewNumber, run: &Run) -> Result<(), Ignored> {
        if view < self.view {
            return Err(Ignored::OldView);
        }
        if !run.is_well_formed() {
            return Err(Ignored::Malformed);
        }

        if matches!(self.mode, Mode::Backup(_)) && self.mutated(Mutation::ForwardForwarded) {
            let to = self.primary_of(self.view);
            let to = if to == from { (to + 1) % self.replicas() } else { to };
            if to != self.roles.me {
                self.send(to, Body::Request(run.clone()));
            }
            return Ok(());
        }

        let Mode::Primary(primary) = &self.mode else { return Err(Ignored::NotPrimary) };
        if view != self.view || primary.abdicated {
            return Err(Ignored::NotPrimary);
        }

        let mut result = Ok(());
        for mut request in run.requests() {
            if self.mutated(Mutation::ForgetTrace) {
                request.trace = None;
            }

            // The client's replica answers duplicates itself, because it has or will have the same session
            // table.
            if matches!(request.origin, Origin::Tick | Origin::Change)
                || self.known_answer(request.origin).is_some()
            {
                continue;
            }
            if request.operation.len() > self.config.limits.operation_bytes_max {
                result = Err(Ignored::TooLarge);
                continue;
            }

            match self.enqueue(&request, from) {
                Ok(()) => {}
                Err(Refusal::Overloaded) => result = Err(Ignored::Full),
                Err(_) => self.note_dropped_request(self.id_of(from)),
            }
        }
        result
    }

    /// Returns the answer from the session table, which any replica may give (rule P7).
    fn known_answer(&self, origin: Origin) -> Option<Answer> {
        match origin {
            Origin::Register { client } => self.sessions.of_client(client).map(Answer::Registered),
            Origin::Request { session, request, checksum, .. } => match self.sessions.last(session)
            {
                None if self.mutated(Mutation::EvictUnknownSessions) => Some(Answer::Evicted),
                Some(_) if self.mutated(Mutation::ForgetSessions) => None,
                // The common case: a new request.
                Some(last) if request > last => None,
                _ => self.answer_for(session, request, checksum),
            },
            Origin::Tick | Origin::Change => None,
        }
    }

    /// Drops a held request to make room. Otherwise held requests could fill the queue and keep out
    /// the very request that they wait for (rule P6).
    #[cold]
    fn drop_a_held_request(&mut self, from: usize) -> Result<(), Refusal> {
        let Mode::Primary(primary) = &mut self.mode else { return Err(Refusal::NoPrimary) };
        let dropped = primary.queue.drop_last_held(from).ok_or(Refusal::Overloaded)?;
        self.report_dropped(dropped, from);
        Ok(())
    }

    fn report_dropped(&mut self, of: Asked, from: usize) {
        if from == self.roles.me {
            self.refuse(of, Refusal::Overloaded);
        } else {
            self.note_dropped_request(self.id_of(from));
        }
    }

    /// Admits, holds or refuses a request. A copy of a request in flight is dropped, because the commit will
    /// answer it.
    fn enqueue(&mut self, request: &Request, from: usize) -> Result<(), Refusal> {
        let admission = loop {
            match self.admission(request, from)? {
                Admission::NoRoom => self.drop_a_held_request(from)?,
                admission => break admission,
            }
        };

        let Mode::Primary(primary) = &mut self.mode else { return Err(Refusal::NoPrimary) };
        let queue = &mut primary.queue;
        match (admission, request.origin) {
            (Admission::Next, Origin::Request { session, request: number, .. }) => {
                queue.note_if_opening(session, self.commits.emitted());
                queue.admit_next(session, number, request, from);
            }
            (Admission::Next, Origin::Register { client }) => {
                queue.registering.insert(client);
                queue.admit(request, from);
            }
            (Admission::Held, Origin::Request { session, request: number, .. }) => {
                let held =
                    HeldRequest { request: request.clone(), from, since: self.now.monotonic };
                queue.hold(session, number, held);
                self.observe_step(Event::Held { of: Asked::Request(session, number) });
            }
            (Admission::Next | Admission::Held | Admission::NoRoom | Admission::Nowhere, _) => {}
        }
        Ok(())
    }

    /// Decides where a request belongs in the queue. A session's requests enter the log in order
    /// and without gaps, so its highest number is enough to recognize a duplicate (rule P6).
    fn admission(&self, asked: &Request, from: usize) -> Result<Admission, Refusal> {
        let Mode::Primary(primary) = &self.mode else { return Err(Refusal::NoPrimary) };
        let queue = &primary.queue;
        let own = from == self.roles.me;
        let has_room = || {
            queue.has_room(from, own, &self.config.limits) || self.mutated(Mutation::UnboundedQueue)
        };
        let admits_duplicates = self.mutated(Mutation::ForgetSessions);

        let (session, request, acked_below) = match asked.origin {
            Origin::Request { session, request, acked_below, .. } => {
                (session, request, acked_below)
            }
            Origin::Register { client }
                if queue.registering.contains(&client) && !admits_duplicates =>
            {
                return Ok(Admission::Nowhere);
            }
            Origin::Register { .. } if has_room() => return Ok(Admission::Next),
            Origin::Register { .. } => return Err(Refusal::Overloaded),
            Origin::Tick | Origin::Change => return Ok(Admission::Nowhere),
        };

        let any_window = self.mutated(Mutation::ExceedWindow);
        let window =
            if any_window { u64::MAX / 2 } else { u64::from(self.config.replicated.window) };
        let last = self
            .sessions
            .last(session)
            .or_else(|| self.is_opening(session).then_some(RequestNumber(0)));
        // The session is not known here yet, so the client must try again.
        let Some(last) = last else { return Err(Refusal::NoPrimary) };
        #[cfg(feature = "inject")]
        let last = self.appended.get(&session).map_or(last, |appended| last.max(*appended));
        if !is_in_window(request, acked_below, window) {
            return Err(Refusal::OutsideWindow);
        }

        let highest = queue.highest(session, last);
        let too_early = request.0 > highest.0 + 1;
        let is_in_flight =
            request <= highest || too_early && queue.held.contains_key(&(session, request));

        if is_in_flight && !admits_duplicates {
            Ok(Admission::Nowhere)
        } else if !has_room() {
            let is_refused = too_early || self.switched_off(RuleSwitch::HeldFillsQueue);
            if is_refused { Err(Refusal::Overloaded) } else { Ok(Admission::NoRoom) }
        } else if request.0 > highest.0 + window {
            Err(Refusal::OutsideWindow)
        } else if too_early && !self.mutated(Mutation::AdmitGaps) {
            Ok(Admission::Held)
        } else {
            Ok(Admission::Next)
        }
    }

    /// Whether a session's registration is committed, but not applied here. Its client may have learned of the
    /// session from a backup, and must not wait while this replica's applying is paused. Results can only be
    /// computed for a session in the table.
    fn is_opening(&self, session: SessionId) -> bool {
        let op = session.number;
        let registers = |entry: &Entry| {
            matches!(entry.origin((op.0 - entry.first().0) as usize), Origin::Register { .. })
        };
        self.commits.emitted() < op
            && op <= self.commit
            && session.slot < self.config.replicated.sessions_max
            && !self.logs_results()
            && self.log.entry_with(op).is_some_and(registers)
    }

    /// Adds a request to this turn's message to the primary. A copy of a request in flight uses the
    /// credit of the original.
    fn add_to_forward(&mut self, of: Asked, request: &Request) {
        let bytes = request.operation.len();
        if self.credits.used.contains_key(&of) {
            if !self.takes_copy(of) {
                return;
            }
            self.count_resent(self.id_of(self.primary_of(self.view)), bytes);
        } else {
            if self.credits.room(&self.config.limits) == 0
                && !self.mutated(Mutation::ForwardWithoutCredit)
            {
                return self.refuse(of, Refusal::Overloaded);
            }
            self.credits.bytes += bytes;
            self.credits.used.insert(of, (bytes, self.now.monotonic));
        }

        self.credits.pending.push(request);
        if self.credits.pending.bytes() >= self.config.limits.entry_bytes_max {
            self.forward();
        }
    }

    /// Decides whether to forward a request again. One loss allows one copy.
    fn takes_copy(&mut self, of: Asked) -> bool {
        // While the view is not durable, the first copy is still unsent.
        if self.durability.view() < self.view {
            return false;
        }
        if self.may_repeat_requests() {
            return true;
        }

        let primary = self.id_of(self.primary_of(self.view));
        let lost_until = self.requests_lost_until(primary);
        let Some((_, since)) = self.credits.used.get_mut(&of) else { return false };
        let may_be_lost = Some(*since) <= lost_until;
        if may_be_lost {
            *since = self.now.monotonic;
        } else if self.has_bytes_in_flight_to(primary) {
            self.ask_for_receipt(primary);
        }
        may_be_lost
    }

    fn may_repeat_requests(&self) -> bool {
        let bytes = size_hint(self.credits.used.len(), self.credits.bytes) as u64;
        self.may_repeat(self.id_of(self.primary_of(self.view)), bytes)
            || self.switched_off(RuleSwitch::RepeatRequests)
    }

    /// Sends the requests of the turn to the primary, in one message.
    pub(crate) fn forward(&mut self) {
        let may_speak = matches!(self.mode, Mode::Backup(_)) && self.durability.view() >= self.view;
        if may_speak && !self.credits.pending.is_empty() {
            let has_piled_up =
                self.credits.pending.bytes() / 2 > self.config.limits.entry_bytes_max;
            let run = self.credits.pending.finish();
            if has_piled_up { self.forward_in_parts(&run) } else { self.forward_run(run) }
        }
    }

    /// Splits the requests that have waited for a view to become durable. The primary could propose none of them
    /// until all of a single message had arrived.
    #[cold]
    fn forward_in_parts(&mut self, run: &Run) {
        let mut part = RunBuilder::default();
        for request in run.requests() {
            if part.bytes() >= self.config.limits.entry_bytes_max {
                self.forward_run(part.finish());
            }
            part.push(&request);
        }
        self.forward_run(part.finish());
    }

    fn forward_run(&mut self, run: Run) {
        let to = self.id_of(self.primary_of(self.view));
        self.observe_step(Event::Forwarded { to, requests: run.len() });
        self.send_requests(to, run);
    }

    /// Releases the credit or the pending registration of a committed request.
    pub(crate) fn settled(&mut self, of: Asked) {
        if let Mode::Primary(primary) = &mut self.mode {
            if let Asked::Register(client) = of {
                primary.queue.registering.remove(&client);
            }
        } else if self.credits.are_used() {
            self.credits.give_back(&of);
            if !self.credits.are_used() {
                self.note_all_acknowledged(self.id_of(self.primary_of(self.view)));
            }
        }
    }

    /// Releases the credits of requests that no commit will settle. Their clients will resend them.
    pub(crate) fn expire_credits(&mut self) {
        if !self.credits.are_used() {
            return;
        }

        let now = self.now.monotonic;
        let primary = self.id_of(self.primary_of(self.view));
        let lost_until = if self.may_repeat_requests() {
            Some(now)
        } else {
            self.ask_for_receipt(primary);
            self.requests_lost_until(primary)
        };

        let is_over = |of: Asked, since: Time| {
            now >= since.after(self.config.heartbeat_timeout)
                && (Some(since) <= lost_until || self.is_decided(of))
        };
        let used = self.credits.used.iter();
        let expired: Vec<_> =
            used.filter(|(of, (_, since))| is_over(**of, *since)).map(|(of, _)| *of).collect();
        for of in &expired {
            self.credits.give_back(of);
        }
    }

    /// Whether the session table has the outcome of a request, as after an eviction or a snapshot.
    fn is_decided(&self, of: Asked) -> bool {
        match of {
            // A registration is small, and leaves no trace once its session is evicted.
            Asked::Register(_) => true,
            Asked::Request(session, request) => match self.sessions.last(session) {
                Some(last) => request <= last,
                None => session.number <= self.commits.last_applied(),
            },
        }
    }

    /// Refuses the requests that were never proposed or forwarded, because the view has ended. A
    /// proposed or forwarded request may still commit in the next view, so it must not be refused
    /// (rule P8).
    pub(crate) fn drop_requests(&mut self, queue: Option<RequestQueue>) {
        let credits = core::mem::take(&mut self.credits);
        for (origin, from) in queue.iter().flat_map(RequestQueue::origins) {
            if let Some(of) = asked(origin).filter(|_| from == self.roles.me) {
                self.refuse(of, Refusal::NoPrimary);
            }
        }

        if self.mutated(Mutation::RefuseForwarded) {
            credits.used.keys().for_each(|of| self.refuse(*of, Refusal::NoPrimary));
        }
        let mut pending = credits.pending;
        for request in pending.finish().requests() {
            if let Some(of) = asked(request.origin) {
                self.refuse(of, Refusal::NoPrimary);
            }
        }
    }

    /// Takes the queued requests of local clients, to carry them into the next epoch (rule R1).
    pub(crate) fn take_waiting(&mut self) -> Vec<Request> {
        let places = self.places();
        let Mode::Primary(primary) = &mut self.mode else { return Vec::new() };
        if primary.abdicated || self.config.mutated(Mutation::RefuseWaiting) {
            return Vec::new();
        }

        let mut queue = core::mem::replace(&mut primary.queue, RequestQueue::new(places));
        let staying = core::mem::take(&mut queue.staying);
        let mut waiting = queue.requests_of(self.roles.me);
        waiting.retain(|request| match asked(request.origin) {
            Some(of @ Asked::Request(session, _)) if staying.contains(&session) => {
                self.refuse(of, Refusal::NoPrimary);
                false
            }
            _ => true,
        });
        waiting
    }

    /// Makes a primary refuse the queued requests of a local session when its view ends, instead of carrying them
    /// into the next epoch.
    #[doc(hidden)]
    pub fn keep_in_view(&mut self, session: SessionId) {
        if let Mode::Primary(primary) = &mut self.mode {
            primary.queue.staying.insert(session);
        }
    }

    /// Drops requests whose predecessors did not arrive within a timeout. The client resends all of them in
    /// order. A backup's requests stay while its segments arrive, because the predecessor may be behind those.
    pub(crate) fn expire_held(&mut self) {
        let Mode::Primary(primary) = &mut self.mode else { return };
        let is_too_old = |held: &HeldRequest| {
            let since =
                held.since.max(self.lanes.last_segment_from(self.config.members[held.from]));
            self.now.monotonic >= since.after(self.config.heartbeat_timeout)
        };

        for (of, from) in primary.queue.expire_held(is_too_old) {
            self.report_dropped(of, from);
        }
    }

    fn refuse(&mut self, of: Asked, reason: Refusal) {
        self.observe(Event::Refused { of, reason });
        self.answer(of, Answer::Refused(reason));
    }
}
