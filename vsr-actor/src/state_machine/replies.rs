//! How clients get their replies.

use crate::{Outcome, RequestError};
use bytes::Bytes;
use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll},
};
use tokio::sync::oneshot;

/// Who waits for a reply.
#[derive(Debug)]
pub enum ReplyTo<R> {
    /// A caller of [`Client`](crate::Client).
    Waiter(Waiting<R>),
    /// Whatever [`Handle::try_submit_to`](crate::Handle::try_submit_to) was given: a connection, a request id. Means something to [`Replies`] only.
    Custom(Bytes),
    /// Nobody.
    Nobody,
}

impl<R> ReplyTo<R> {
    /// Whether somebody may still want the reply.
    pub(crate) fn is_awaited(&self) -> bool {
        match self {
            Self::Waiter(Waiting(Recipient::Caller(caller))) => !caller.is_closed(),
            Self::Waiter(Waiting(Recipient::Callback(_))) | Self::Custom(_) => true,
            Self::Nobody => false,
        }
    }

    /// Whether it is a caller of a client that can resolve the request later.
    pub(crate) fn is_caller(&self) -> bool {
        matches!(self, Self::Waiter(Waiting(Recipient::Caller(_))))
    }

    /// Answers a waiter; does nothing for the others. A caller that is gone is no error.
    pub fn send(self, reply: Result<R, RequestError>) {
        if let Self::Waiter(waiting) = self {
            waiting.send(reply);
        }
    }
}

/// Somebody of this process that waits.
pub struct Waiting<R>(Recipient<R>);

enum Recipient<R> {
    Caller(oneshot::Sender<Compact<R>>),
    Callback(Box<dyn FnOnce(Result<R, RequestError>) + Send>),
}

impl<R> Waiting<R> {
    /// A caller, and where it waits.
    pub(crate) fn caller() -> (Self, ReplyReceiver<R>) {
        let (caller, reply) = oneshot::channel();
        (Self(Recipient::Caller(caller)), ReplyReceiver(reply))
    }

    /// Whoever is told by a call.
    pub(crate) fn callback(told: impl FnOnce(Result<R, RequestError>) + Send + 'static) -> Self {
        Self(Recipient::Callback(Box::new(told)))
    }

    /// Answers it, if it still waits.
    pub fn send(self, reply: Result<R, RequestError>) {
        match self.0 {
            Recipient::Caller(caller) => drop(caller.send(reply.map_err(Box::new))),
            Recipient::Callback(told) => told(reply),
        }
    }
}

/// A reply on its way between threads. An error is rare, and would make each a cache line longer.
type Compact<R> = Result<R, Box<RequestError>>;

/// The caller's end of a [`Waiting`].
#[derive(Debug)]
pub(crate) struct ReplyReceiver<R>(oneshot::Receiver<Compact<R>>);

#[cfg(test)]
impl<R> ReplyReceiver<R> {
    pub(crate) fn try_recv(&mut self) -> Result<Result<R, RequestError>, oneshot::error::TryRecvError> {
        Ok(self.0.try_recv()?.map_err(|error| *error))
    }
}

impl<R> Future for ReplyReceiver<R> {
    type Output = Result<R, RequestError>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map(|reply| match reply {
            Ok(reply) => reply.map_err(|error| *error),
            Err(_gone) => Err(RequestError::Stopped { outcome: Outcome::Unknown }),
        })
    }
}

impl<R> fmt::Debug for Waiting<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Waiting")
    }
}

/// Gives replies to those who asked this replica. The default answers the callers of [`Client`](crate::Client); override it to
/// answer clients that a transport of your own brought.
///
/// ```
/// use tokio::sync::mpsc;
/// use vsr_actor::{ReplicaBuilder, Replies, ReplicaId, ReplyTo, RequestError, Waiting, prelude::*};
///
/// # use vsr_actor::doc_example::Counter;
/// /// Answers clients of its own by their names.
/// struct Post(mpsc::UnboundedSender<(String, i64)>);
///
/// impl Replies<i64> for Post {
///     fn send_reply(&mut self, to: ReplyTo<i64>, reply: Result<i64, RequestError>) {
///         match (to, reply) {
///             (ReplyTo::Custom(name), Ok(total)) => {
///                 let _ = self.0.send((String::from_utf8_lossy(&name).into(), total));
///             }
///             (ReplyTo::Custom(_), Err(error)) => println!("{error}"),
///             (ReplyTo::Waiter(caller), reply) => {
///                 let caller: Waiting<i64> = caller; // of a `Client`
///                 caller.send(reply);
///             }
///             (nobody, reply) => nobody.send(reply),
///         }
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let (post, mut sent) = mpsc::unbounded_channel();
/// let id = ReplicaId(0);
/// let replica = ReplicaBuilder::new(id, [id], Counter::default()).replies(Post(post)).start().await?;
/// replica.try_submit_to(5, ReplyTo::Custom("Ada".into()))?;
/// assert_eq!(sent.recv().await, Some(("Ada".into(), 5)));
/// # Ok(replica.shutdown().await?)
/// # }
/// ```
pub trait Replies<R>: Send + 'static {
    /// Answers one request. Called on the replica's task: it must not block. A panic stops the replica. Called at most once for each
    /// request that was submitted through this replica; not at all for those [`Custom`](ReplyTo::Custom) ones that are under way when
    /// the replica ends.
    fn send_reply(&mut self, to: ReplyTo<R>, reply: Result<R, RequestError>) {
        to.send(reply);
    }
}

/// Answers the callers of [`Client`](crate::Client), and nobody else.
#[derive(Clone, Copy, Debug, Default)]
pub struct InProcessReplies;

impl<R> Replies<R> for InProcessReplies {}
