//! The future for the reply to a submitted request.

use super::owner::SessionOwner;
use crate::{
    RequestError, RequestId,
    observe::{RequestSpan, RequestTimer},
    state_machine::replies::ReplyReceiver,
};
use std::{
    fmt,
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

/// A future for the reply to a submitted request. Dropping the ticket does not cancel the request.
///
/// If you call [`id`](Self::id) before you drop the ticket, [`Client::resolve`](crate::Client::resolve) can
/// still return the reply later:
///
/// ```
/// use vsr_replica::{RequestId, Ticket, prelude::*};
///
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let cluster = Cluster::in_process(3, Counter::default).await?;
/// let counter = cluster.client();
/// // Both requests are in flight at the same time.
/// let (first, second): (Ticket<i64>, Ticket<i64>) = (counter.submit(1).await?, counter.submit(2).await?);
/// let id: RequestId = second.id();
/// drop(second);
/// assert_eq!(first.await?, 1);
/// assert_eq!(counter.resolve(id).await?, 3);
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
#[must_use = "await the ticket to receive the reply; dropping it does not cancel the request"]
pub struct Ticket<R> {
    /// `None` after the reply was returned.
    reply: Option<ReplyReceiver<R>>,
    id: RequestId,
    /// Whether `id` was called, so that the caller may resolve the request after the ticket is dropped.
    named: AtomicBool,
    owner: Arc<SessionOwner<R>>,
    /// The request's span, which is closed when the reply arrives.
    span: Option<Box<RequestSpan>>,
    /// Records the metrics of a remote client.
    timer: Option<Box<RequestTimer>>,
}

impl<R> Ticket<R> {
    pub(super) fn new(
        reply: ReplyReceiver<R>,
        id: RequestId,
        named: bool,
        owner: Arc<SessionOwner<R>>,
    ) -> Self {
        Self {
            reply: Some(reply),
            id,
            named: AtomicBool::new(named),
            owner,
            span: None,
            timer: None,
        }
    }

    pub(super) fn within(mut self, span: Option<Box<RequestSpan>>) -> Self {
        self.span = span;
        self
    }

    pub(crate) fn timed(mut self, timer: RequestTimer) -> Self {
        self.timer = Some(Box::new(timer));
        self
    }

    /// Returns the id of the request, for [`Client::resolve`](crate::Client::resolve). After this call, the
    /// client keeps the reply even if the ticket is dropped.
    #[must_use]
    pub fn id(&self) -> RequestId {
        self.named.store(true, Ordering::Relaxed);
        self.id
    }
}

impl<R> Future for Ticket<R> {
    type Output = Result<R, RequestError>;

    /// # Panics
    /// If the ticket is polled again after it has completed.
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let reply = self.reply.as_mut().expect("a ticket is not polled after it was ready");
        let reply = std::task::ready!(Pin::new(reply).poll(context));
        (self.reply, self.span) = (None, None);
        if let Some(timer) = self.timer.take() {
            timer.stop(reply.as_ref().err());
        }
        Poll::Ready(reply)
    }
}

impl<R> Drop for Ticket<R> {
    fn drop(&mut self) {
        if let Some(reply) = self.reply.take().filter(|_| *self.named.get_mut()) {
            self.owner.session.keep(self.id, reply);
        }
    }
}

impl<R> fmt::Debug for Ticket<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ticket").field("id", &self.id).finish_non_exhaustive()
    }
}
