//! A client's session: numbers its requests, keeps them until they are answered, and sends them in order (P6).
//!
//! [`Session::submit`] queues a request, and [`State::pump`] notifies the home, which is the
//! replica that the client uses now. There [`SessionReady::take`] gives it out, and a [`SessionRef`] brings back what became of it.

mod busy;
mod home;
#[cfg(test)]
mod tests;

pub(crate) use home::{SessionReady, SessionRef};

use super::{
    RequestId,
    batches::Batches,
    queue::{Deferred, Queue, TimeoutContext, after},
    scratch::store,
    shards::Shards,
};
use crate::{
    Outcome, PrimaryHint, ReplyTo, RequestError,
    hint::{seldom, unlikely},
    random::entropy,
    replies::{Callers, ReplyReceiver},
};
use bytes::Bytes;
use std::{
    mem::take,
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{Notify, Semaphore, mpsc},
    time::Instant,
};
use vsr_core::{
    ClientId, OpNumber, Origin, Refusal, ReplicaId, Request, RequestNumber, SessionId, TraceContext, checksum,
};

pub(crate) type Notifications<R> = mpsc::Sender<SessionReady<R>>;

/// What one client and its clones share.
///
/// Each request writes `room`, and `calls` or `state`, from any thread: they lie together, and `nudge` keeps what a request only reads off their cache lines.
#[repr(C, align(64))]
pub(crate) struct Session<R> {
    /// A permit for each request of the window that is not in use.
    pub(super) room: Semaphore,
    /// Gives the calls in `shards` their order.
    calls: AtomicU64,
    /// Under this lock no code of the user runs, and nothing is dropped that may lead to some: neither a caller nor a reply, and no sender of
    /// a replica's queue, for the last one drops the notifications in the queue, and these lock their sessions. All that leaves the state is
    /// returned, as [`Deferred`] or as the sender itself, and dealt with when the lock is released.
    state: Mutex<State<R>>,
    /// The highest op that is known to the client.
    seen: AtomicU64,
    /// Wakes the driver.
    pub(super) nudge: Notify,
    pub(super) operation_bytes_max: usize,
    /// The replica that reads go to first.
    home: AtomicUsize,
    /// Made when the session is first [`busy`].
    shards: OnceLock<Shards<R>>,
    /// Calls may go to `batches`. Changes under the lock; set only while the session has an id and the whole queue is sent.
    is_busy: AtomicBool,
    /// The home has lately had one request at a time, and all of them from here.
    is_alone: AtomicBool,
    /// How many [`LoneCaller`]s there are. The home cannot tell one caller from several who take turns on a busy runtime.
    lone_callers: AtomicUsize,
}

/// A call that began while its session seemed alone, until it returns. Other calls are not counted: they would all write to one cache line more.
pub(super) struct LoneCaller<'a>(&'a AtomicUsize);

impl LoneCaller<'_> {
    pub(super) fn is_the_only_one(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 1
    }
}

impl Drop for LoneCaller<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What is still to be sent follows from `id`, `registering` and `sent`:
///
/// | `id` | `registering` | `sent` | unsent |
/// |---|---|---|---|
/// | none | no | 0 | a registration, if the queue has requests |
/// | none | yes | 0 | nothing, until the registration is answered or [sent again](Self::resend) |
/// | some | no | up to the queue's length | the requests behind the first `sent`, or those that `batches` has in shards |
///
/// The home is notified if something is unsent, unless it is `notified` already. `generation` and `home_number` change independently: the
/// first tells whether an answer still means something, the second whether a notification does.
pub(super) struct State<R> {
    /// Goes up when a session ends, whatever ends it. What becomes of copies that were given out before means nothing any more.
    generation: u32,
    /// In whose name the session is registered; another one for each session.
    client: ClientId,
    id: Option<SessionId>,
    /// A registration is under way, or was refused and waits for the next attempt.
    registering: bool,
    register_refusal: Option<Refusal>,
    pub(super) queue: Queue<R>,
    /// How many requests at the front of the queue were given out since they were all to be sent last.
    sent: usize,
    /// The requests behind the queue. Unused unless the session [`is_busy`](Session::is_busy).
    batches: Batches<R>,
    /// So many more times the home may find few requests under way before the session stops being busy.
    busy_for: u8,
    /// Where the home takes notifications; nothing while there is no home.
    notifications: Option<Notifications<R>>,
    /// The home has a notification, and has not taken all that is unsent. Only with a home, and then there is no second one.
    notified: bool,
    /// Goes up with each new home. A notification to an earlier one gives nothing out.
    home_number: u32,
    /// An answer came since the driver looked last.
    pub(super) progress: bool,
    /// When the driver looks again by itself; `None`: not before it is nudged.
    pub(super) wake_at: Option<Instant>,
    /// For good: the queue is empty and stays so.
    closed: bool,
}

/// What stopped the sending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pumped {
    /// Nothing: the home will take all that is there, if there is something.
    All,
    /// The home's mailbox is full.
    Full,
    /// There is no home.
    Waiting,
}

impl<R> Session<R> {
    pub(crate) fn new(window: usize, operation_bytes_max: usize) -> Arc<Self> {
        let state = State {
            generation: 0,
            client: draw_client(),
            id: None,
            registering: false,
            register_refusal: None,
            queue: Queue::new(entropy(), window),
            sent: 0,
            batches: Batches::new(),
            busy_for: 0,
            notifications: None,
            notified: false,
            home_number: 0,
            progress: false,
            wake_at: None,
            closed: false,
        };
        Arc::new(Self {
            state: Mutex::new(state),
            nudge: Notify::new(),
            room: Semaphore::new(window),
            calls: AtomicU64::new(0),
            operation_bytes_max,
            shards: OnceLock::new(),
            is_busy: AtomicBool::new(false),
            home: AtomicUsize::new(0),
            seen: AtomicU64::new(0),
            is_alone: AtomicBool::new(false),
            lone_callers: AtomicUsize::new(0),
        })
    }

    /// The state, with all requests in its queue.
    #[inline]
    pub(super) fn state(&self) -> MutexGuard<'_, State<R>> {
        let mut state = self.state_with_batches();
        if self.is_busy() {
            self.unpack(&mut state);
        }
        state
    }

    fn state_with_batches(&self) -> MutexGuard<'_, State<R>> {
        // The library's own code does not panic half-way through a change.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a request, for which a permit of `room` was taken, and sends it if its turn has come. Returns its name.
    pub(super) fn submit(
        self: &Arc<Self>,
        operation: &[u8],
        to: ReplyTo<R>,
        now: Instant,
        deadline: Duration,
        trace: Option<Arc<TraceContext>>,
    ) -> Result<RequestId, (ReplyTo<R>, RequestError)> {
        // Before the lock, for which callers on other threads wait.
        let (checksum, operation, deadline) = (checksum(operation), store(operation), after(now, deadline));
        let (id, nudge) = {
            let mut state = self.state();
            if state.closed {
                return Err((to, RequestError::Stopped { outcome: Outcome::NotExecuted }));
            }
            let id = state.queue.push(operation, checksum, to, now, deadline, trace);
            let pumped = state.pump(self, None);
            let late = state.wake_at.is_none_or(|at| deadline < at);
            (id, late || pumped == Pumped::Full || (state.id.is_none() && !state.registering))
        };
        if nudge {
            self.nudge.notify_one();
        }
        Ok(id)
    }
}

impl<R> State<R> {
    /// Whether the home of now should be given something.
    fn has_unsent(&self) -> bool {
        match self.id {
            None => !self.registering && !self.queue.is_empty(),
            Some(_) => self.sent < self.queue.len() || self.batches.has_unsent(),
        }
    }

    /// Tells the home of now that there is something for it, if there is. Uses `permit`, if there is one.
    #[inline]
    pub(super) fn pump(
        &mut self,
        session: &Arc<Session<R>>,
        permit: Option<mpsc::OwnedPermit<SessionReady<R>>>,
    ) -> Pumped {
        if self.notified || !self.has_unsent() {
            return Pumped::All;
        }
        self.notify_home(session, permit)
    }

    fn notify_home(
        &mut self,
        session: &Arc<Session<R>>,
        permit: Option<mpsc::OwnedPermit<SessionReady<R>>>,
    ) -> Pumped {
        let Some(queue) = &self.notifications else { return Pumped::Waiting };
        // A place is reserved first: a notification that came back from a full queue would be dropped here.
        let ready = || SessionReady::new(session, self.home_number);
        match permit {
            Some(permit) => seldom(|| drop(permit.send(ready()))),
            None => match queue.try_reserve() {
                Ok(permit) => permit.send(ready()),
                Err(mpsc::error::TrySendError::Full(())) => return Pumped::Full,
                Err(mpsc::error::TrySendError::Closed(())) => return Pumped::Waiting,
            },
        }
        self.notified = true;
        Pumped::All
    }

    /// Answers requests of the queue. How many have left it.
    #[inline]
    fn answer(&mut self, numbers: Range<u64>, callers: &mut Vec<Callers<R>>) -> usize {
        callers.extend(numbers.map(|number| Callers::One(self.queue.answer(number))));
        let freed = self.queue.let_go();
        self.sent = self.sent.saturating_sub(freed);
        freed
    }

    /// Gives out what was not sent, in order.
    fn hand_out(&mut self, max: usize, into: &mut Vec<Request>) {
        let Some(id) = self.id else {
            unlikely();
            if self.has_unsent() && max > 0 {
                self.registering = true;
                into.push(Request::new(Origin::Register { client: self.client }, Bytes::new()));
            }
            return;
        };
        let (acked_below, home) = (RequestNumber(self.queue.base()), self.home_number);
        let until = into.len() + max;
        while self.sent < self.queue.len() && into.len() < until {
            let request = RequestNumber(self.queue.base() + self.sent as u64);
            self.sent += 1;
            let item = self.queue.at(self.sent - 1);
            if !item.is_answered() {
                let checksum = item.checksum();
                let origin = Origin::Request { session: id, request, acked_below, checksum };
                into.push(Request { origin, operation: item.operation(), trace: item.trace() });
                item.went_out(home);
            }
        }
    }
}

/// What the driver, tickets and reads need beside.
impl<R> Session<R> {
    pub(super) fn home(&self) -> usize {
        self.home.load(Ordering::Relaxed)
    }

    pub(super) fn set_home(&self, home: usize) {
        self.home.store(home, Ordering::Relaxed);
    }

    pub(super) fn seen(&self) -> OpNumber {
        OpNumber(self.seen.load(Ordering::Acquire))
    }

    /// The client is about to be told something that was so at `op`.
    pub(super) fn saw(&self, op: OpNumber) {
        self.seen.fetch_max(op.0, Ordering::AcqRel);
    }

    pub(super) fn is_alone(&self) -> bool {
        self.is_alone.load(Ordering::Relaxed)
    }

    pub(super) fn lone_caller(&self) -> Option<LoneCaller<'_>> {
        self.is_alone().then(|| {
            self.lone_callers.fetch_add(1, Ordering::Relaxed);
            LoneCaller(&self.lone_callers)
        })
    }

    /// Keeps the place of a reply for whoever resolves the request.
    pub(super) fn keep(&self, request: RequestId, reply: ReplyReceiver<R>) {
        let _outdated = {
            let mut state = self.state();
            match request.serial_at(state.queue.client()) {
                Some(serial) => state.queue.kept.keep_reply(serial, reply),
                None => Some(reply),
            }
        };
    }

    /// Lets others have the room of requests that left. Whom to tell is up to the caller.
    pub(super) fn make_room(&self, mut deferred: Deferred<R>) -> Deferred<R> {
        self.room.add_permits(take(&mut deferred.freed));
        deferred
    }

    /// Nobody will answer any more.
    pub(super) fn close(&self) -> Deferred<R> {
        let (deferred, _notifications) = {
            let mut state = self.state();
            state.closed = true;
            state.generation = state.generation.wrapping_add(1);
            (state.queue.close(), state.notifications.take())
        };
        self.room.close();
        deferred
    }
}

impl<R> State<R> {
    /// Begins a new session with what was surely not executed in the old one. The rest leaves.
    fn start_over(&mut self, witness: Option<u32>) -> Deferred<R> {
        self.generation = self.generation.wrapping_add(1);
        self.client = draw_client();
        self.id = None;
        self.registering = false;
        self.sent = 0;
        self.queue.evict(witness)
    }

    /// Everything unanswered is to be sent again.
    pub(super) fn resend(&mut self) {
        self.queue.unshare();
        self.sent = 0;
        self.registering = false;
    }

    /// Sets where requests go from now on. Returns the old sender.
    #[must_use]
    pub(super) fn set_notifications(&mut self, new: Option<Notifications<R>>) -> Option<Notifications<R>> {
        self.home_number = self.home_number.wrapping_add(1);
        self.notified = false;
        std::mem::replace(&mut self.notifications, new)
    }

    pub(super) fn notifications(&self) -> Option<&Notifications<R>> {
        self.notifications.as_ref()
    }

    /// Gives up requests whose deadline has passed.
    pub(super) fn expire(
        &mut self,
        now: Instant,
        hint: Option<PrimaryHint>,
        failure: Option<(ReplicaId, Arc<str>)>,
    ) -> Deferred<R> {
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
