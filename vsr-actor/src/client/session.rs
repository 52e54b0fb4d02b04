//! A client's session: it numbers requests, keeps them until they are answered, and sends them in order
//! (rule P6).
//!
//! [`Session::push`] queues a request and notifies the client's current replica. That replica takes all
//! queued requests with [`SessionReady::take`], which is how requests form batches, and reports their
//! outcomes through a [`SessionRef`].

use super::{
    queue::{Released, RequestQueue, TimeoutContext},
    queued_request::QueuedRequest,
};
use crate::{
    Outcome, PrimaryHint, ReplyTo, RequestError, RequestId, state_machine::replies::ReplyReceiver,
    util::random::entropy,
};
use bytes::Bytes;
use std::{
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};
use tokio::{
    sync::{Notify, mpsc, oneshot},
    time::Instant,
};
use vsr_core::{ClientId, OpNumber, Origin, Refusal, ReplicaId, Request, RequestNumber, SessionId};

pub(crate) type Notifications<R> = mpsc::Sender<SessionReady<R>>;

/// What one client and its clones share.
pub(crate) struct Session<R> {
    /// No user code runs under this lock, and nothing is dropped that may run some: no caller, no reply,
    /// and no sender of a replica's queue. (The last sender drops the notifications in the queue, and
    /// those lock their sessions.) Such values are returned, and handled after the lock is released.
    state: Mutex<SessionState<R>>,
    /// The highest op that the client has seen.
    seen: AtomicU64,
    /// Wakes the driver.
    pub(super) nudge: Notify,
    pub(super) operation_bytes_max: usize,
    /// The index of the replica that reads try first.
    replica: AtomicUsize,
}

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
    pub(super) queue: RequestQueue<R>,
    /// How many requests at the front of the window were sent since the last [resend](Self::resend).
    sent: usize,
    /// The queue of the current replica, if there is one.
    notifications: Option<Notifications<R>>,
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
            queue: RequestQueue::new(entropy(), window),
            sent: 0,
            notifications: None,
            notified: false,
            connection: 0,
            progress: false,
            wake_at: None,
            closed: false,
        };
        Arc::new(Self {
            state: Mutex::new(state),
            nudge: Notify::new(),
            operation_bytes_max,
            replica: AtomicUsize::new(0),
            seen: AtomicU64::new(0),
        })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, SessionState<R>> {
        // The library's own code does not panic in the middle of a change.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a request and notifies the replica. Every request enters the session here. Without a `place`
    /// it may have to wait in the backlog.
    pub(super) fn push<'a>(
        self: &'a Arc<Self>,
        mut request: QueuedRequest<R>,
        place: Option<Place<'a, R>>,
    ) -> Result<Queued<'a, R>, (ReplyTo<R>, RequestError)> {
        let mut state = self.state();
        if state.closed {
            drop(state);
            let stopped = RequestError::Stopped { outcome: Outcome::NotExecuted };
            return Err((request.to.unwrap_or(ReplyTo::Nobody), stopped));
        }
        let (serial, is_urgent) = (state.queue.next_serial(), state.driver_would_miss(request.deadline));
        request.serial = serial;
        let is_waiting = state.queue.push(request, place.map(std::mem::forget).is_some());
        let id = RequestId::new(state.queue.client(), serial);
        let is_stuck =
            state.notify(self, None) == Notified::Full || (state.id.is_none() && !state.registering);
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

    /// Ends the session permanently.
    pub(super) fn close(&self) -> Released<R> {
        let (released, _notifications) = {
            let mut state = self.state();
            (state.closed, state.sent) = (true, 0);
            state.generation = state.generation.wrapping_add(1);
            (state.queue.close(), state.notifications.take())
        };
        released
    }
}

impl<R> SessionState<R> {
    fn has_unsent(&self) -> bool {
        match self.id {
            None => !self.registering && !self.queue.is_empty(),
            Some(_) => self.sent < self.queue.len(),
        }
    }

    fn driver_would_miss(&self, deadline: Option<Instant>) -> bool {
        self.wake_at.is_none_or(|at| deadline.is_some_and(|deadline| deadline < at))
    }

    /// Notifies the current replica if something is unsent. Uses `permit`, if there is one.
    pub(super) fn notify(
        &mut self,
        session: &Arc<Session<R>>,
        permit: Option<mpsc::OwnedPermit<SessionReady<R>>>,
    ) -> Notified {
        if self.notified || !self.has_unsent() {
            return Notified::Done;
        }
        let Some(queue) = &self.notifications else { return Notified::NoReplica };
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
                self.registering = true;
                into.push(Request::new(Origin::Register { client: self.client }, Bytes::new()));
            }
            return;
        };
        let acked_below = RequestNumber(self.queue.base());
        let until = into.len() + max;
        while self.sent < self.queue.len() && into.len() < until && *bytes > 0 {
            let request = RequestNumber(acked_below.0 + self.sent as u64);
            let queued = self.queue.at(self.sent);
            self.sent += 1;
            if !queued.answered {
                let origin = Origin::Request { session, request, acked_below, checksum: queued.checksum };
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
        self.sent = 0;
        self.queue.evict(witness)
    }

    /// Marks all unanswered requests as unsent.
    pub(super) fn resend(&mut self) {
        self.queue.unshare();
        self.sent = 0;
        self.registering = false;
    }

    /// Changes the current replica. Returns the previous sender.
    #[must_use]
    pub(super) fn set_notifications(&mut self, new: Option<Notifications<R>>) -> Option<Notifications<R>> {
        self.connection = self.connection.wrapping_add(1);
        self.notified = false;
        std::mem::replace(&mut self.notifications, new)
    }

    pub(super) fn notifications(&self) -> Option<&Notifications<R>> {
        self.notifications.as_ref()
    }

    /// Fails the requests whose deadline has passed.
    pub(super) fn expire(
        &mut self,
        now: Instant,
        hint: Option<PrimaryHint>,
        failure: Option<(ReplicaId, Arc<str>)>,
    ) -> Released<R> {
        let context = TimeoutContext { register_refusal: self.register_refusal, hint, failure };
        self.queue.expire(now, &context, &mut self.sent)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed
    }
}

fn draw_client() -> ClientId {
    ClientId(u128::from(entropy()) << 64 | u128::from(entropy()))
}

/// Notifies a replica that a session has unsent requests.
///
/// The replica takes as many requests from the session as it has capacity for. So a session is in the
/// replica's queue only once, however many requests it has. Dropping the notification wakes the driver.
pub(crate) struct SessionReady<R> {
    /// `None` once all requests are taken.
    session: Option<Arc<Session<R>>>,
    connection: u32,
}

impl<R> SessionReady<R> {
    pub(super) fn new(session: &Arc<Session<R>>, connection: u32) -> Self {
        Self { session: Some(session.clone()), connection }
    }

    /// Copies up to `max` requests, and stops once they have used up `bytes`. The replica must report the
    /// outcome of each to the returned session.
    pub(crate) fn take(
        &mut self,
        max: usize,
        bytes: &mut usize,
        into: &mut Vec<Request>,
    ) -> Option<SessionRef<R>> {
        let session = self.session.take()?;
        let mut state = session.state();
        let generation = state.generation;
        if state.connection == self.connection {
            state.copy_unsent(max, bytes, into);
            state.notified = state.has_unsent();
            self.session = state.notified.then(|| session.clone());
        }
        drop(state);
        Some(SessionRef { session, generation, connection: self.connection })
    }

    /// Returns how many requests the session has not sent.
    pub(crate) fn unsent(&self) -> usize {
        let state = self.session.as_ref().map(|session| session.state());
        state.map_or(0, |state| state.queue.len() - state.sent)
    }

    /// Returns whether the session has requests that the last [`take`](Self::take) left.
    pub(crate) fn has_more(&self) -> bool {
        self.session.is_some()
    }
}

impl<R> Drop for SessionReady<R> {
    fn drop(&mut self) {
        let Some(session) = self.session.take() else { return };
        {
            let mut state = session.state();
            if state.connection != self.connection {
                return;
            }
            state.notified = false;
        }
        session.nudge.notify_one();
    }
}

/// A replica's reference to one session of a client.
///
/// The replica reports the outcome of each copy that it [took](SessionReady::take) once. Until then the
/// client assumes that the request may be executed.
pub(crate) struct SessionRef<R> {
    session: Arc<Session<R>>,
    generation: u32,
    connection: u32,
}

impl<R> SessionRef<R> {
    /// Locks the client's state, unless the client has started another session since.
    fn state(&self) -> Option<MutexGuard<'_, SessionState<R>>> {
        Some(self.session.state()).filter(|state| state.generation == self.generation)
    }

    /// Returns whether the client still exists.
    pub(crate) fn is_open(&self) -> bool {
        !self.session.state().closed
    }

    /// Reports that the session is registered.
    pub(crate) fn registered(&self, id: SessionId) {
        {
            let Some(mut state) = self.state().filter(|state| state.id.is_none()) else { return };
            (state.id, state.registering) = (Some(id), false);
            state.register_refusal = None;
            state.progress = true;
        }
        self.session.nudge.notify_one();
    }

    /// Reports that the session was not registered. The driver retries later.
    pub(crate) fn refuse_registration(&self, refusal: Refusal) {
        if let Some(mut state) = self.state() {
            state.register_refusal = Some(refusal);
        }
    }

    /// Reports that requests were executed, at `op` or earlier. For each one, appends where its reply goes:
    /// `None` if another copy has brought the reply, or the caller has received an error.
    pub(crate) fn complete(&self, numbers: Range<u64>, op: OpNumber, callers: &mut Vec<Option<ReplyTo<R>>>) {
        let (_woken, needs_driver) = {
            let Some(mut state) = self.state() else { return callers.extend(numbers.map(|_| None)) };
            let state = &mut *state;
            state.progress = true;
            callers.extend(numbers.map(|number| state.queue.answer(number)));
            // Calls from the backlog may take the free places.
            let woken = state.queue.remove_answered(&mut state.sent);
            let is_unwatched = state.queue.has_unwatched_reservations();
            (woken, state.notify(&self.session, None) == Notified::Full || is_unwatched)
        };
        self.session.saw(op);
        if needs_driver {
            self.session.nudge.notify_one();
        }
    }

    /// Reports that the replica did not accept a copy, but may accept a later one.
    pub(crate) fn refuse(&self, number: u64, refusal: Refusal) {
        if let Some(mut state) = self.state() {
            state.queue.copy_returned(number, Some(refusal));
        }
    }

    /// Reports that the replica will never accept a request, because its size limit is lower than the
    /// client's.
    pub(crate) fn too_large(&self, number: u64, bytes_max: usize) -> Released<R> {
        let released = {
            let Some(mut state) = self.state() else { return Released::default() };
            let state = &mut *state;
            state.queue.copy_returned(number, None);
            let (released, number_is_free) = state.queue.withdraw(number, bytes_max, &mut state.sent);
            // A session cannot skip a number, so it ends if this one cannot be used again.
            if number_is_free { released } else { released.and(state.start_over(None)) }
        };
        self.session.nudge.notify_one();
        released
    }

    /// Reports that copies are lost that may have been proposed.
    ///
    /// A lost registration is repeated only at the driver's next attempt. Repeating it at once would loop
    /// forever if that attempt is what replaced it.
    pub(crate) fn lose(&self, numbers: impl Iterator<Item = u64>) {
        {
            let Some(mut state) = self.state() else { return };
            numbers.for_each(|number| state.queue.copy_lost(number));
        }
        self.session.nudge.notify_one();
    }

    /// Reports that the session was evicted (rule P7).
    ///
    /// `saw_all` says that the replica has applied every operation since it took the requests. `returned`
    /// are copies that it has just taken and did not pass to the protocol.
    pub(crate) fn evict(&self, saw_all: bool, returned: impl Iterator<Item = u64>) -> Released<R> {
        let released = {
            let Some(mut state) = self.state() else { return Released::default() };
            returned.for_each(|number| state.queue.copy_returned(number, None));
            state.start_over(saw_all.then_some(self.connection))
        };
        self.session.nudge.notify_one();
        released
    }
}
