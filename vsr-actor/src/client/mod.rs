//! The client's face: requests go in, replies come out; numbers, retries, failover and deadlines are its own business.

mod batches;
mod driver;
pub(crate) mod endpoints;
mod late_replies;
pub(crate) mod local_client;
mod primary;
mod queue;
pub(crate) mod read_job;
mod reads;
mod reply_slots;
mod request_id;
mod resolve;
mod scratch;
mod session;
mod shards;
#[cfg(test)]
pub(crate) mod tests;
mod ticket;
mod turns;
mod wakers;

pub use primary::{PrimaryChanges, PrimaryHint};
pub use request_id::RequestId;
pub use ticket::Ticket;

pub(crate) use driver::Preference;
pub(crate) use queue::Deferred;
pub(crate) use reply_slots::{SlotSender, SlotSenders};
pub(crate) use session::{SessionReady, SessionRef};
pub(crate) use wakers::{Wakers, wake_callers_of_this_thread};

use crate::{
    Config, Outcome, PayloadError, ReplyTo, RequestError, StateMachine,
    client::endpoints::{EndpointsView, version},
    coarse_clock::{TICKS_APART_MAX, lately},
    control::Control,
    encoding,
    hint::{seldom, unlikely},
    observe::RequestSpan,
    replica::inbox::to_the_end_of_the_queue,
    replica::inline::{Inline, Spares},
    replies::{ReplyReceiver, Waiting},
    tasks::Work,
};
use driver::Driver;
use reads::Way;
use reply_slots::SlotReceiver;
use scratch::Scratch;
use session::Session;
use std::{
    fmt,
    future::poll_fn,
    sync::Arc,
    task::{Poll, Waker},
    time::Duration,
};
use tokio::{
    runtime::{Handle as Runtime, RuntimeFlavor},
    sync::{SemaphorePermit, TryAcquireError, mpsc},
    task::{AbortHandle, unconstrained},
    time::{Instant, timeout_at},
};
use turns::{Next, Turns};
use vsr_core::TraceContext;

/// Sends requests to a replicated state machine. Clone it freely and share it between tasks.
///
/// A client and its clones are one session of the group: each request is executed at most once however often it has to be sent, and
/// what one task submits is executed in the order in which it was submitted. Unanswered requests of a session are bounded by the
/// group's `window`; beyond it callers wait.
///
/// The last clone, and the last [`Ticket`], that is dropped ends the session's work: requests that are not answered yet are not sent
/// again, and may or may not be executed.
///
/// ```
/// # use vsr_actor::prelude::*;
/// # use vsr_actor::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Cluster::in_process(3, Counter::default).await?;
/// let counter = cluster.client();
/// assert_eq!(counter.request(5).await?, 5);
/// let ticket = counter.try_submit(7)?; // does not wait for room in the window
/// assert_eq!(ticket.await?, 12);
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
pub struct Client<M: StateMachine> {
    shared: Arc<Shared<M::Reply>>,
    way: Arc<Way<M>>,
    deadline: Duration,
    trace: Option<Arc<TraceContext>>,
}

/// The session, and the task that looks after it for as long as somebody needs an answer.
struct Shared<R> {
    session: Arc<Session<R>>,
    driver: AbortHandle,
    turns: Turns,
    spares: Spares,
    /// The clock of the driver's runtime cannot be paused.
    has_real_time: bool,
}

impl<R> Drop for Shared<R> {
    fn drop(&mut self) {
        self.driver.abort();
        drop(self.session.close());
    }
}

/// From this deadline on, the calls of a batch are timed by the coarse clock: that is wrong by a hundredth of it at most.
const COARSE_FROM: Duration = TICKS_APART_MAX.saturating_mul(100);

/// Where the reply to a request will be, and what the request is called.
type Entered<R> = (ReplyReceiver<R>, RequestId);

impl<M: StateMachine> Client<M> {
    pub(crate) fn start(
        config: &Config,
        endpoints: EndpointsView<M::Reply>,
        preference: Preference,
        runtime: &Runtime,
        custom: Option<mpsc::Sender<Control<M::Reply>>>,
    ) -> Self {
        // The timer of the driver belongs to the runtime, wherever this is called from.
        let _entered = runtime.enter();
        let window = config.replicated.window as usize;
        let session = Session::new(window, config.limits.operation_bytes_max);
        let way =
            Arc::new(Way { endpoints: endpoints.clone(), only: preference.only(), config: config.client });
        let driver = Driver::new(session.clone(), endpoints, preference, config.client, custom);
        let driver: Work = Box::pin(driver.run());
        let driver = runtime.spawn(driver).abort_handle();
        let shared = Arc::new(Shared {
            session,
            driver,
            turns: Turns::new(config, runtime),
            spares: Spares::default(),
            has_real_time: runtime.runtime_flavor() == RuntimeFlavor::MultiThread,
        });
        Self { shared, way, deadline: config.client.deadline, trace: None }
    }

    /// The same session, with another deadline: this is how a single call gets one of its own. It costs two reference counts, and goes
    /// for everything that is asked of the returned clone: requests, the wait for room in the window, reads of every kind,
    /// [`resolve`](Self::resolve). The default is [`ClientConfig::deadline`]; `Duration::MAX` is none. In a client with many requests under way, on a
    /// multi-threaded runtime, one of 2 s or more may pass up to 20 ms late.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use vsr_actor::prelude::*;
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = Cluster::in_process(3, Counter::default).await?;
    /// # let counter = cluster.client();
    /// let soon = Duration::from_millis(200);
    /// assert_eq!(counter.with_deadline(soon).request(5).await?, 5);
    /// assert_eq!(counter.with_deadline(soon).read_linearizable(|counter| counter.total).await?, 5);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// [`ClientConfig::deadline`]: crate::ClientConfig::deadline
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        Self { deadline, ..self.clone() }
    }

    /// The same session; requests of this clone belong to the caller's trace. It goes with them to whichever replica executes them,
    /// where spans and events name it; the state machine does not see it. A read beside the log has none.
    ///
    /// ```
    /// # use vsr_actor::{Client, StateMachine};
    /// # fn incoming<M: StateMachine>(client: &Client<M>, header: Option<&str>) -> Client<M> {
    /// match header.and_then(|traceparent| traceparent.parse().ok()) {
    ///     Some(trace) => client.with_trace(trace),
    ///     None => client.clone(),
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn with_trace(&self, trace: TraceContext) -> Self {
        Self { trace: Some(Arc::new(trace)), ..self.clone() }
    }

    /// Executes an operation on the group and waits for the reply.
    ///
    /// Cancel-safe in this sense: dropped before the window had room, the request was never sent; after that it is executed all the
    /// same, and later requests are not disturbed.
    ///
    /// # Errors
    /// See [`RequestError`]; [`outcome`](RequestError::outcome) says whether the operation may have been executed.
    #[expect(clippy::manual_async_fn, reason = "the future of an `async fn` would hold the operation twice")]
    pub fn request(&self, operation: M::Operation) -> impl Future<Output = Result<M::Reply, RequestError>> {
        async move {
            // Apart from the rest, so that many callers keep little while they wait: theirs is memory that the processor has to fetch again.
            if self.shared.session.is_busy() {
                let waker = own_waker().await;
                if let Some(reply) = self.try_enter_batch(&operation, waker) {
                    drop(operation);
                    return reply.await.map_err(|error| *error);
                }
            }
            let span = RequestSpan::new(self.trace.as_ref());
            if M::VERSION > 0 && self.usable_version(M::introduced_in(&operation)).is_err() {
                // Behind a pointer: all other requests are smaller for it.
                Box::pin(self.await_version(M::introduced_in(&operation))).await?;
            }
            let (room, since) = self.room().await?;
            if self.shared.session.is_busy() && span.is_none() && self.trace.is_none() {
                let waker = own_waker().await;
                let reply = seldom(|| self.enter_batch(&operation, room, since, waker));
                drop(operation);
                return reply.await.map_err(|error| *error);
            }
            // Not so for `submit`, whose caller need not wait for anything: a loop of it would never let others go on.
            let lone = self.shared.session.lone_caller();
            let inline =
                lone.as_ref().filter(|caller| caller.is_the_only_one()).and_then(|_| Inline::begin());
            let (reply, _) = self.enter(&operation, room, since, span.as_deref())?;
            // Not kept while it is waited for.
            drop(operation);
            if let Some(inline) = inline {
                inline.run(&self.shared.spares, self.shared.turns.is_undisputed(), || reply.has_reply());
                match reply.has_reply().then(|| self.shared.turns.count(since)) {
                    Some(Next::GiveWay) => to_the_end_of_the_queue().await,
                    Some(Next::GoOn) => return unconstrained(reply).await,
                    Some(Next::AskTheRuntime) | None => {}
                }
            }
            reply.await
        }
    }

    /// Submits an operation, as soon as the window has room, and returns without waiting for the reply. Several submissions of one
    /// task are under way at once and are executed in order.
    ///
    /// Cancel-safe: dropped before it is ready, nothing was submitted.
    ///
    /// # Errors
    /// [`Overloaded`](RequestError::Overloaded), if the window has no room before the deadline, [`TooLarge`](RequestError::TooLarge),
    /// [`NotInForce`](RequestError::NotInForce) and [`Stopped`](RequestError::Stopped). The operation was not executed.
    pub async fn submit(&self, operation: M::Operation) -> Result<Ticket<M::Reply>, RequestError> {
        let span = RequestSpan::new(self.trace.as_ref());
        if M::VERSION > 0 && self.usable_version(M::introduced_in(&operation)).is_err() {
            // Behind a pointer: all other requests are smaller for it.
            Box::pin(self.await_version(M::introduced_in(&operation))).await?;
        }
        let (room, since) = self.room().await?;
        let (reply, id) = self.enter(&operation, room, since, span.as_deref())?;
        Ok(Ticket::new(reply, id, false, self.shared.clone()).within(span))
    }

    /// Submits an operation if the window has room now.
    ///
    /// # Errors
    /// As [`submit`](Self::submit), without waiting.
    pub fn try_submit(&self, operation: M::Operation) -> Result<Ticket<M::Reply>, RequestError> {
        let (waiting, reply) = Waiting::caller();
        let span = RequestSpan::new(self.trace.as_ref());
        let id = self
            .try_send(&operation, ReplyTo::Waiter(waiting), span.as_deref())
            .map_err(|(_, error)| error)?;
        Ok(Ticket::new(reply, id, false, self.shared.clone()).within(span))
    }

    /// The same, answering somebody else, who comes back with an error.
    pub(crate) fn try_submit_to(
        &self,
        operation: M::Operation,
        to: ReplyTo<M::Reply>,
    ) -> Result<RequestId, (ReplyTo<M::Reply>, RequestError)> {
        self.try_send(&operation, to, None)
    }

    fn try_send(
        &self,
        operation: &M::Operation,
        to: ReplyTo<M::Reply>,
        span: Option<&RequestSpan>,
    ) -> Result<RequestId, (ReplyTo<M::Reply>, RequestError)> {
        match self.shared.session.room.try_acquire() {
            Ok(permit) => {
                let id = self.send(operation, to, Instant::now(), span)?;
                permit.forget();
                Ok(id)
            }
            Err(TryAcquireError::NoPermits) => Err((to, RequestError::Overloaded { waited: Duration::ZERO })),
            Err(TryAcquireError::Closed) => {
                Err((to, RequestError::Stopped { outcome: Outcome::NotExecuted }))
            }
        }
    }

    /// Waits until a version is in force. It is not given the operation: a reference to that would have to be `Sync`.
    async fn await_version(&self, needed: u32) -> Result<(), RequestError> {
        let mut endpoints = self.way.endpoints.clone();
        let in_force = endpoints.wait_for(|endpoints| Self::usable(needed, version(endpoints)).is_ok());
        match timeout_at(queue::after(Instant::now(), self.deadline), in_force).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_closed)) => Err(RequestError::Stopped { outcome: Outcome::NotExecuted }),
            Err(_elapsed) => self.usable_version(needed).map(drop),
        }
    }

    /// Returns the active version, if an operation that was introduced in `needed` can be encoded now.
    #[inline]
    fn usable_version(&self, needed: u32) -> Result<u32, RequestError> {
        Self::usable(needed, if M::VERSION > 0 { version(&self.way.endpoints.borrow()) } else { Some(0) })
    }

    #[inline]
    fn usable(needed: u32, known: Option<u32>) -> Result<u32, RequestError> {
        // The group may have names and changed types already, so without its version nothing may be written unnamed.
        let needed = if known.is_none() { needed.max(M::NAMED_SINCE.unwrap_or(0)) } else { needed };
        let in_force = known.unwrap_or(0);
        if needed > in_force { Err(RequestError::NotInForce { needed, in_force }) } else { Ok(in_force) }
    }

    /// Room for one request in the window, and since when it was waited for.
    async fn room(&self) -> Result<(SemaphorePermit<'_>, Instant), RequestError> {
        let (room, now) = (&self.shared.session.room, Instant::now());
        if let Ok(permit) = room.try_acquire() {
            return Ok((permit, now));
        }
        unlikely();
        // Behind a pointer: the futures of all other requests are smaller for it.
        match Box::pin(timeout_at(queue::after(now, self.deadline), room.acquire())).await {
            Ok(Ok(permit)) => Ok((permit, now)),
            Ok(Err(_closed)) => Err(RequestError::Stopped { outcome: Outcome::NotExecuted }),
            Err(_elapsed) => Err(RequestError::Overloaded { waited: self.deadline }),
        }
    }

    /// Sends a request of one who waits for the reply.
    fn enter(
        &self,
        operation: &M::Operation,
        room: SemaphorePermit<'_>,
        since: Instant,
        span: Option<&RequestSpan>,
    ) -> Result<Entered<M::Reply>, RequestError> {
        let (waiting, reply) = Waiting::caller();
        let id = self.send(operation, ReplyTo::Waiter(waiting), since, span).map_err(|(_, error)| error)?;
        // The queue gives it back with the answer.
        room.forget();
        Ok((reply, id))
    }

    /// [`enter_batch`](Self::enter_batch), unless there is something to wait for or to trace.
    #[inline(never)]
    fn try_enter_batch(&self, operation: &M::Operation, waker: Waker) -> Option<SlotReceiver<M::Reply>> {
        if self.trace.is_some()
            || RequestSpan::is_wanted()
            || self.usable_version(M::introduced_in(operation)).is_err()
        {
            return None;
        }
        let since = if self.has_coarse_batches() { lately().into() } else { Instant::now() };
        Some(self.enter_batch(operation, self.shared.session.room.try_acquire().ok()?, since, waker))
    }

    fn has_coarse_batches(&self) -> bool {
        self.shared.has_real_time && self.deadline >= COARSE_FROM
    }

    /// [`enter`](Self::enter) in a busy session. An error comes where the reply would. The task of `waker` has to poll the result at once.
    #[inline(always)]
    fn enter_batch(
        &self,
        operation: &M::Operation,
        room: SemaphorePermit<'_>,
        since: Instant,
        waker: Waker,
    ) -> SlotReceiver<M::Reply> {
        let session = &self.shared.session;
        let order = session.next_call();
        // `since` may be too early, and the deadline must not be.
        let margin = if self.has_coarse_batches() { TICKS_APART_MAX } else { Duration::ZERO };
        let deadline = self.deadline.saturating_add(margin);
        let mut scratch = Scratch::new();
        let encoded = self.encode(operation, None, &mut scratch.0);
        if encoded.is_ok()
            && let Some(reply) = session.add_to_batch(order, &scratch.0, since, deadline, waker)
        {
            room.forget();
            return reply;
        }
        unlikely();
        let (caller, reply) = reply_slots::single();
        let sent = match encoded {
            Ok(()) => session.submit(&scratch.0, caller.into(), since, deadline, None).map(drop),
            Err(error) => Err((caller.into(), error)),
        };
        match sent {
            Ok(()) => room.forget(),
            Err((to, error)) => to.send(Err(error)),
        }
        reply
    }

    /// Encodes and queues a request; the deadline counts from `since`.
    fn send(
        &self,
        operation: &M::Operation,
        to: ReplyTo<M::Reply>,
        since: Instant,
        span: Option<&RequestSpan>,
    ) -> Result<RequestId, (ReplyTo<M::Reply>, RequestError)> {
        let trace = span.map_or(&self.trace, |span| &span.trace).clone();
        let mut scratch = Scratch::new();
        if let Err(error) = self.encode(operation, span, &mut scratch.0) {
            return Err((to, error));
        }
        self.shared.session.submit(&scratch.0, to, since, self.deadline, trace)
    }

    /// Writes an operation that the group will take. Checked before it gets a number: a number must not be skipped later.
    #[inline(always)]
    fn encode(
        &self,
        operation: &M::Operation,
        span: Option<&RequestSpan>,
        into: &mut Vec<u8>,
    ) -> Result<(), RequestError> {
        let in_force = self.usable_version(M::introduced_in(operation))?;
        let mut write = || encoding::write_operation::<M>(operation, in_force, into);
        let encoded = match span {
            None => write(),
            Some(span) => seldom(|| span.in_scope(write)),
        };
        let (bytes, bytes_max) = (into.len(), self.shared.session.operation_bytes_max);
        if bytes > bytes_max {
            return Err(RequestError::TooLarge { bytes, bytes_max });
        }
        encoded.map_err(|PayloadError { wanted, why }| RequestError::Unreadable { operation: wanted, why })
    }
}

/// That of the task which asks. Ready at once.
fn own_waker() -> impl Future<Output = Waker> {
    poll_fn(|context| Poll::Ready(context.waker().clone()))
}

impl<M: StateMachine> Clone for Client<M> {
    fn clone(&self) -> Self {
        let Self { shared, way, deadline, trace } = self;
        Self { shared: shared.clone(), way: way.clone(), deadline: *deadline, trace: trace.clone() }
    }
}

impl<M: StateMachine> fmt::Debug for Client<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("deadline", &self.deadline).finish_non_exhaustive()
    }
}
