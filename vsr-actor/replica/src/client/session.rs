//! A client's session: it numbers requests, keeps them until they are answered, and sends them in order
//! (rule P6).
//!
//! [`Session::push`] queues a request and notifies the client's current replica. That replica takes all
//! queued requests through [`Source`], which is how requests form batches, and reports their outcomes. For a
//! remote client, the connection to a replica does both in its place.

use super::{
    queue::{Released, RequestQueue, TimeoutContext},
    queued_request::QueuedRequest,
    source::{FailedRequests, Report, SessionReady, Source, Stamp, callers_of},
};
use crate::{
    Outcome, PrimaryHint, ReplyTo, RequestError, RequestId, state_machine::replies::ReplyReceiver,
    util::random::entropy,
};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::{
    any::Any,
    ops::Range,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};
use tokio::{
    sync::{Notify, mpsc, oneshot},
    time::Instant,
};
use vsr_core::{
    ClientId, OpNumber, Origin, Refusal, ReplicaId, Request, RequestNumber, SessionId, ViewNumber,
};

pub(crate) type Notifications = mpsc::Sender<SessionReady>;

/// What one client and its clones share.
pub(crate) struct Session<R> {
    /// No user code runs under this lock, and nothing is dropped that may run some: no caller, no reply,
    /// and no sender of a replica's queue. (The last sender drops the notifications in the queue, and
    /// those lock their sessions.) Such values are returned, and handled after the lock is released.
    state: Mutex<SessionState<R>>,
    this: Weak<Self>,
    /// The highest op that the client has seen.
    seen: AtomicU64,
    /// Wakes the driver.
    pub(super) nudge: Notify,
    /// Notified when a remote client's replica does not help it.
    pub(crate) stalled: Notify,
    operation_bytes_max: AtomicUsize,
    /// The index of the replica that reads try first.
    replica: AtomicUsize,
    /// The only view in which the requests may be proposed, if the session belongs to a primary's role.
    view: OnceLock<ViewNumber>,
}

// Public types contain this, and programs may rely on this trait, which a lock of `parking_lot` lacks.
impl<R> std::panic::RefUnwindSafe for Session<R> {}

/// What is still to be sent follows from `id`, `registering` and `sent`:
///
/// | `id` | `registering` | `sent` | unsent |
/// |---|---|---|---|
/// | none | no | 0 | a registration, if the queue has requests |
/// | none | yes | 0 | nothing, until the registration is answered or [resent](Self::resend) |
/// | some | no | up to the window's length | the requests in the window after the first `sent` |
pub(super) struct SessionState<R> {
    /// Increases when a session ends. Reports about copies from earlier generations are ignored.
    generation: u32,
    /// The id under which the session is registered. Each session has a new one.
    client: ClientId,
    id: Option<SessionId>,
    /// A registration is in flight, or was refused and waits for the next attempt.
    registering: bool,
    register_refusal: Option<Refusal>,
    /// The current replica has refused the registration since it was last sent.
    is_registration_returned: bool,
    /// The current replica has sent [`Report::RESEND`] since all requests were last sent.
    pub(super) is_asked_to_resend: bool,
    pub(super) queue: RequestQueue<R>,
    /// How many requests at the front of the window were sent since the last [resend](Self::resend).
    sent: usize,
    /// No further request is sent while `sent` is this high.
    sent_max: usize,
    /// Why a remote client has no connection, if it was refused.
    pub(super) refused: Option<String>,
    /// How often the group was replaced by another one, whose views and op numbers are unrelated.
    pub(super) group_changes: u32,
    /// The queue of the current replica, if there is one.
    notifications: Option<Notifications>,
    /// The current replica has a notification, so it needs no second one.
    notified: bool,
    /// Increases whenever the current replica changes. A notification with an earlier number is ignored.
    connection: u32,
    /// An answer has arrived since the driver last ran.
    pub(super) progress: bool,
    /// When the driver runs next. `None`: only when it is nudged.
    pub(super) wake_at: Option<Instant>,
    /// The queue is empty, permanently.
    closed: bool,
}

/// The result of [`SessionState::notify`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Notified {
    /// The replica will take everything that is unsent.
    Done,
    /// The replica's queue is full.
    Full,
    /// The client has no running replica.
    NoReplica,
}

/// A call that waits for the window. Dropping this cancels it, unless its request has entered the window.
pub(super) struct BacklogGuard<'a, R> {
    session: &'a Session<R>,
    serial: u64,
}

impl<R> Drop for BacklogGuard<'_, R> {
    fn drop(&mut self) {
        let (_waiter, _released, had_place) = self.session.state().queue.cancel(self.serial);
        if had_place {
            self.session.nudge.notify_one();
        }
    }
}

/// A claimed place in the window. It must not be held across an `await`. Dropping it frees the place.
pub(super) struct Place<'a, R>(&'a Session<R>);

impl<R> Drop for Place<'_, R> {
    fn drop(&mut self) {
        let _released = self.0.state().queue.unclaim();
        self.0.nudge.notify_one();
    }
}

/// The id of a queued request, and its guard if the window was full.
pub(super) type Queued<'a, R> = (RequestId, Option<BacklogGuard<'a, R>>);

impl<R> Session<R> {
    pub(crate) fn new(window: usize, operation_bytes_max: usize) -> Arc<Self> {
        let state = SessionState {
            generation: 0,
            client: draw_client(),
            id: None,
            registering: false,
            register_refusal: None,
            is_registration_returned: false,
            is_asked_to_resend: false,
            queue: RequestQueue::new(entropy(), window),
            sent: 0,
            sent_max: usize::MAX,
            refused: None,
            group_changes: 0,
            notifications: None,
            notified: false,
            connection: 0,
            progress: false,
            wake_at: None,
            closed: false,
        };
        Arc::new_cyclic(|this| Self {
            state: Mutex::new(state),
            this: this.clone(),
            nudge: Notify::new(),
            stalled: Notify::new(),
            operation_bytes_max: AtomicUsize::new(operation_bytes_max),
            replica: AtomicUsize::new(0),
            seen: AtomicU64::new(0),
            view: OnceLock::new(),
        })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, SessionState<R>> {
        // The library's own code does not panic in the middle of a change.
        self.state.lock()
    }

    /// Queues a request and notifies the replica. Every request enters the session here. Without a `place`
    /// it may have to wait in the backlog.
    pub(super) fn push<'a>(
        &'a self,
        mut request: QueuedRequest<R>,
        place: Option<Place<'a, R>>,
    ) -> Result<Queued<'a, R>, (ReplyTo<R>, RequestError)>
    where
        R: Send + 'static,
    {
        let mut state = self.state();
        if state.closed {
            drop(state);
            let stopped = RequestError::Stopped { outcome: Outcome::NotExecuted };
            return Err((request.to.unwrap_or(ReplyTo::Nobody), stopped));
        }
        let (serial, is_urgent) =
            (state.queue.next_serial(), state.driver_would_miss(request.deadline));
        request.serial = serial;
        let is_waiting = state.queue.push(request, place.map(std::mem::forget).is_some());
        let id = RequestId::new(state.queue.client(), serial);
        let is_stuck = state.notify(self, None) == Notified::Full
            || (state.id.is_none() && !state.registering);
        drop(state);
        if is_urgent || is_stuck {
            self.nudge.notify_one();
        }
        Ok((id, is_waiting.then(|| BacklogGuard { session: self, serial })))
    }

    /// Claims a place in the window, if one is free.
    pub(super) fn try_claim(&self) -> Option<Place<'_, R>> {
        let has_place = self.state().queue.claim_free();
        has_place.then(|| Place(self))
    }

    /// Waits behind earlier calls for a place in the window. Returns `None` if `deadline` passes first.
    pub(super) async fn claim(&self, deadline: Instant) -> Option<Place<'_, R>> {
        let mut guard: Option<BacklogGuard<'_, R>> = None;
        loop {
            let (woken, is_urgent) = {
                let mut state = self.state();
                let has_place = match &guard {
                    None => state.queue.claim_free(),
                    Some(_) if Instant::now() >= deadline => return None,
                    Some(guard) => state.queue.claim_after_waiting(guard.serial),
                };
                if has_place {
                    return Some(Place(self));
                }
                // A call whose reservation was revoked keeps its serial, and so its turn.
                let new = || BacklogGuard { session: self, serial: state.queue.next_serial() };
                let serial = guard.get_or_insert_with(new).serial;
                let (wake, woken) = oneshot::channel();
                state.queue.wait(serial, deadline, wake);
                (woken, state.driver_would_miss(Some(deadline)))
            };
            if is_urgent {
                self.nudge.notify_one();
            }
            let _always_dropped = woken.await;
        }
    }

    pub(super) fn replica(&self) -> usize {
        self.replica.load(Ordering::Relaxed)
    }

    pub(super) fn set_replica(&self, index: usize) {
        self.replica.store(index, Ordering::Relaxed);
    }

    pub(super) fn seen(&self) -> OpNumber {
        OpNumber(self.seen.load(Ordering::Acquire))
    }

    /// Records that the client is about to receive a result that reflects `op`.
    pub(super) fn saw(&self, op: OpNumber) {
        self.seen.fetch_max(op.0, Ordering::AcqRel);
    }

    /// Keeps the receiver of a reply for a later `resolve`.
    pub(super) fn keep(&self, request: RequestId, reply: ReplyReceiver<R>) {
        let _outdated = {
            let mut state = self.state();
            match request.serial_at(state.queue.client()) {
                Some(serial) => state.queue.late_replies.keep_reply(serial, reply),
                None => Some(reply),
            }
        };
    }

    pub(super) fn operation_bytes_max(&self) -> usize {
        self.operation_bytes_max.load(Ordering::Relaxed)
    }

    /// Sets the limits that a remote client has learned from its group.
    pub(crate) fn set_limits(&self, window: usize, operation_bytes_max: usize) {
        self.operation_bytes_max.store(operation_bytes_max, Ordering::Relaxed);
        let _woken = {
            let mut state = self.state();
            (!state.closed).then(|| state.queue.resize(window))
        };
        self.nudge.notify_one();
    }

    /// Keeps waiting for a request that was executed, because another connection may still bring its reply.
    pub(crate) fn ignore_outcome(&self, stamp: Stamp, number: u64) {
        let mut state = self.state();
        if state.generation == stamp.generation {
            state.queue.ignore_outcome(number);
        }
    }

    /// Limits how many requests are in flight. A higher limit takes effect with the next reply.
    pub(crate) fn limit_in_flight(&self, max: usize) {
        self.state().sent_max = max.max(1);
    }

    /// Sets the reason that requests report at their deadline, instead of a missing primary.
    pub(crate) fn set_refused(&self, reason: Option<String>) {
        self.state().refused = reason;
    }

    /// Starts a new session, because another group has replaced the one that knew this session.
    pub(crate) fn change_group(&self) -> Released<R> {
        let released = {
            let mut state = self.state();
            state.group_changes = state.group_changes.wrapping_add(1);
            state.start_over(None)
        };
        self.seen.store(0, Ordering::Release);
        self.nudge.notify_one();
        released
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.state().closed
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.state().queue.is_empty()
    }

    pub(crate) fn needs_backpressure(&self) -> bool {
        self.state().queue.needs_backpressure()
    }

    /// Lets only the primary of `view` accept the requests. Call it before the first one.
    pub(crate) fn keep_in_view(&self, view: ViewNumber) {
        self.view.get_or_init(|| view);
    }

    pub(crate) fn is_sender_of(&self, request: RequestId) -> bool {
        request.serial_at(self.state().queue.client()).is_some()
    }

    /// Ends the session and its driver permanently.
    pub(crate) fn close(&self) -> Released<R> {
        let (released, _notifications) = {
            let mut state = self.state();
            (state.closed, state.sent) = (true, 0);
            state.generation = state.generation.wrapping_add(1);
            (state.queue.close(), state.notifications.take())
        };
        self.nudge.notify_one();
        released
    }
}

impl<R> SessionState<R> {
    fn has_unsent(&self) -> bool {
        match self.id {
            None => !self.registering && !self.queue.is_empty(),
            Some(_) => self.sent < self.sendable(),
        }
    }

    fn sendable(&self) -> usize {
        self.queue.sendable().min(self.sent_max)
    }

    fn driver_would_miss(&self, deadline: Option<Instant>) -> bool {
        self.wake_at.is_none_or(|at| deadline.is_some_and(|deadline| deadline < at))
    }

    /// Notifies the current replica if something is unsent. Uses `permit`, if there is one.
    pub(super) fn notify(
        &mut self,
        session: &Session<R>,
        permit: Option<mpsc::OwnedPermit<SessionReady>>,
    ) -> Notified
    where
        R: Send + 'static,
    {
        if self.notified || !self.has_unsent() {
            return Notified::Done;
        }
        let (Some(queue), Some(session)) = (&self.notifications, session.this.upgrade()) else {
            return Notified::NoReplica;
        };
        // A place is reserved first, because a notification that a full queue returns would be dropped
        // under the lock.
        let ready = || SessionReady::new(session, self.connection);
        match permit {
            Some(permit) => drop(permit.send(ready())),
            None => match queue.try_reserve() {
                Ok(permit) => permit.send(ready()),
                Err(mpsc::error::TrySendError::Full(())) => return Notified::Full,
                Err(mpsc::error::TrySendError::Closed(())) => return Notified::NoReplica,
            },
        }
        self.notified = true;
        Notified::Done
    }

    /// Copies unsent requests in order, until there are `max` or they have used up `bytes`.
    fn copy_unsent(&mut self, max: usize, bytes: &mut usize, into: &mut Vec<Request>) {
        let Some(session) = self.id else {
            if self.has_unsent() && max > 0 {
                (self.registering, self.is_registration_returned) = (true, false);
                into.push(Request::new(Origin::Register { client: self.client }, Bytes::new()));
            }
            return;
        };
        let acked_below = RequestNumber(self.queue.base());
        let (until, sendable) = (into.len() + max, self.sendable());
        while self.sent < sendable && into.len() < until && *bytes > 0 {
            let request = RequestNumber(acked_below.0 + self.sent as u64);
            let queued = self.queue.at(self.sent);
            self.sent += 1;
            if !queued.answered {
                let origin =
                    Origin::Request { session, request, acked_below, checksum: queued.checksum };
                into.push(Request {
                    origin,
                    operation: queued.operation.clone(),
                    trace: queued.trace.clone(),
                });
                queued.was_sent(self.connection);
                *bytes = bytes.saturating_sub(queued.operation.len());
            }
        }
    }

    /// Starts a new session with the requests that were certainly not executed. The others fail.
    fn start_over(&mut self, witness: Option<u32>) -> Released<R> {
        self.generation = self.generation.wrapping_add(1);
        self.client = draw_client();
        self.id = None;
        self.registering = false;
        self.is_asked_to_resend = false;
        self.sent = 0;
        self.queue.evict(witness)
    }

    /// Starts a new session if the next number belongs to a rejected request, and cannot be given to the
    /// request behind it because the outcome of some copy is unknown. A session cannot skip a number.
    pub(super) fn leave_blocked_session(&mut self) -> Released<R> {
        if self.queue.is_blocked() { self.start_over(None) } else { Released::default() }
    }

    /// Marks all unanswered requests as unsent.
    pub(super) fn resend(&mut self) {
        self.queue.unshare();
        self.sent = 0;
        self.registering = false;
        self.is_asked_to_resend = false;
    }

    /// Marks what the current replica has refused as unsent, with all behind it. Returns whether there is any.
    pub(super) fn resend_returned(&mut self) -> bool {
        if self.registering && self.is_registration_returned {
            self.registering = false;
            return true;
        }
        let Some(index) = self.queue.first_returned(self.sent) else { return false };
        self.queue.unshare();
        self.sent = index;
        true
    }

    pub(super) fn has_sent(&self) -> bool {
        self.sent > 0
    }

    /// Changes the current replica. Returns the previous sender.
    #[must_use]
    pub(super) fn set_notifications(
        &mut self,
        new: Option<Notifications>,
    ) -> Option<Notifications> {
        self.connection = self.connection.wrapping_add(1);
        self.notified = false;
        std::mem::replace(&mut self.notifications, new)
    }

    pub(super) fn notifications(&self) -> Option<&Notifications> {
        self.notifications.as_ref()
    }

    /// Fails the requests whose deadline has passed. `is_answered` says that the replica is responding.
    pub(super) fn expire(
        &mut self,
        now: Instant,
        hint: Option<PrimaryHint>,
        failure: Option<(ReplicaId, Arc<str>)>,
        is_answered: bool,
    ) -> Released<R> {
        let is_limited = is_answered && self.sent >= self.sent_max;
        let refusal = self.register_refusal.or(is_limited.then_some(Refusal::Overloaded));
        let context = TimeoutContext { refusal, refused: self.refused.clone(), hint, failure };
        self.queue.expire(now, &context, &mut self.sent)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed
    }
}

fn draw_client() -> ClientId {
    ClientId(u128::from(entropy()) << 64 | u128::from(entropy()))
}

impl<R: Send + 'static> Source for Session<R> {
    fn take(
        &self,
        connection: u32,
        max: usize,
        bytes: &mut usize,
        into: &mut Vec<Request>,
    ) -> (Stamp, bool) {
        let mut state = self.state();
        let is_current = state.connection == connection;
        if is_current {
            state.copy_unsent(max, bytes, into);
            state.notified = state.has_unsent();
        }
        (Stamp { generation: state.generation, connection }, is_current && state.notified)
    }

    fn unsent(&self) -> usize {
        let state = self.state();
        state.queue.len() - state.sent
    }

    fn abandon(&self, connection: u32) {
        {
            let mut state = self.state();
            if state.connection != connection {
                return;
            }
            state.notified = false;
        }
        self.nudge.notify_one();
    }

    fn is_open(&self) -> bool {
        !self.state().closed
    }

    fn only_view(&self) -> Option<ViewNumber> {
        self.view.get().copied()
    }

    fn complete(&self, stamp: Stamp, numbers: Range<u64>, op: OpNumber, callers: &mut dyn Any) {
        let callers = callers_of::<R>(callers);
        let (_woken, needs_driver) = {
            let state = &mut *self.state();
            if state.generation != stamp.generation {
                return callers.extend(numbers.map(|_| None));
            }
            state.progress = true;
            callers.extend(numbers.map(|number| state.queue.answer(number)));
            // Calls from the backlog may take the free places.
            let woken = state.queue.remove_answered(&mut state.sent);
            let is_unwatched = state.queue.has_unwatched_reservations();
            (woken, state.notify(self, None) == Notified::Full || is_unwatched)
        };
        self.saw(op);
        if needs_driver {
            self.nudge.notify_one();
        }
    }

    fn report(&self, stamp: Stamp, report: Report) -> Option<FailedRequests> {
        let mut guard = self.state();
        let (state, mut released) = (&mut *guard, Released::default());
        if state.generation != stamp.generation {
            return None;
        }
        // The driver retries after a refusal when its timer expires, not at once.
        let mut needs_driver =
            !matches!(report, Report::Refused(..) | Report::RegistrationRefused(_));
        match report {
            Report::Registered(id) if state.id.is_none() => {
                (state.id, state.registering) = (Some(id), false);
                (state.register_refusal, state.progress) = (None, true);
            }
            Report::Registered(_) | Report::Superseded => needs_driver = false,
            Report::RegistrationRefused(refusal) => {
                state.register_refusal = Some(refusal);
                state.is_registration_returned |= stamp.connection == state.connection;
            }
            Report::Refused(number, refusal) => {
                state.queue.copy_returned(number, Some(refusal));
                if stamp.connection == state.connection {
                    state.queue.mark_returned(number);
                }
            }
            Report::Rejected(number, rejection) => {
                state.queue.copy_returned(number, None);
                released = state.queue.reject(number, rejection);
            }
            // Nothing is resent before the driver's next attempt. Repeating a registration at once would
            // loop forever if that attempt is what replaced it.
            report if report == Report::RESEND => {
                state.is_asked_to_resend |= stamp.connection == state.connection
            }
            Report::Lost(numbers) => {
                numbers.into_iter().for_each(|number| state.queue.copy_lost(number))
            }
            Report::Evicted { saw_all, returned } => {
                returned.into_iter().for_each(|number| state.queue.copy_returned(number, None));
                released = state.start_over(saw_all.then_some(stamp.connection));
            }
        }
        if let Some(woken) = state.queue.remove_rejected(&mut state.sent) {
            (released, needs_driver) = (released.and(woken), true);
        }
        drop(guard);
        if needs_driver {
            self.nudge.notify_one();
        }
        FailedRequests::new(released.errors)
    }
}
