//! How clients get their replies.

use crate::{Outcome, RequestError};
use bytes::Bytes;
use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll},
};
use tokio::sync::oneshot;

/// The destination of a reply.
#[derive(Debug)]
pub enum ReplyTo<R> {
    /// A caller of [`Client`](crate::Client).
    Waiter(Waiting<R>),
    /// The tag that was passed to [`Handle::try_submit_to`](crate::Handle::try_submit_to), such as a
    /// connection or request id. Only your [`Replies`] interprets it.
    Custom(Bytes),
    /// The reply is discarded.
    Nobody,
}

impl<R> ReplyTo<R> {
    /// Returns whether the recipient may still want the reply.
    pub(crate) fn is_awaited(&self) -> bool {
        match self {
            Self::Waiter(Waiting(Recipient::Caller(caller) | Recipient::Kept(caller))) => {
                !caller.is_closed()
            }
            Self::Waiter(Waiting(Recipient::Callback(told))) => !told.is_abandoned(),
            Self::Custom(_) => true,
            Self::Nobody => false,
        }
    }

    /// Returns the recipient that keeps the reply for `resolve`, once this one has got a timeout instead.
    pub(crate) fn late_recipient(&self) -> Option<(Waiting<R>, ReplyReceiver<R>)> {
        let recipient = match self {
            Self::Waiter(Waiting(Recipient::Caller(_))) => Recipient::Caller,
            Self::Waiter(_) | Self::Custom(_) => Recipient::Kept,
            Self::Nobody => return None,
        };
        let (sender, reply) = oneshot::channel();
        Some((Waiting(recipient(sender)), ReplyReceiver(reply)))
    }

    /// Returns whether the reply must not go through `send_reply`, which gets one answer for each request.
    pub(crate) fn is_kept(&self) -> bool {
        matches!(self, Self::Waiter(Waiting(Recipient::Kept(_))))
    }

    /// Sends the reply to a [`Waiter`](Self::Waiter), unless it is no longer waiting. Only your own code can reach a
    /// [`Custom`](Self::Custom) recipient, so this method logs an error for one.
    pub fn send(self, reply: Result<R, RequestError>) {
        match self {
            Self::Waiter(waiting) => waiting.send(reply),
            Self::Custom(_) => {
                let error = RequestError::NO_SEND_REPLY;
                tracing::error!(target: "vsr::callback", %error, "a reply is dropped");
            }
            Self::Nobody => {}
        }
    }
}

/// A caller in this process that is waiting for a reply.
pub struct Waiting<R>(Recipient<R>);

enum Recipient<R> {
    Caller(oneshot::Sender<Compact<R>>),
    Kept(oneshot::Sender<Compact<R>>),
    Callback(Box<dyn Callback<R>>),
}

/// Takes a reply on the task that has it.
pub(crate) trait Callback<R>: Send {
    /// This must not run the user's code, because the session is locked.
    fn is_abandoned(&self) -> bool;

    fn call(self: Box<Self>, reply: Result<R, RequestError>);
}

impl<R, F: FnOnce(Result<R, RequestError>) + Send> Callback<R> for F {
    fn is_abandoned(&self) -> bool {
        false
    }

    fn call(self: Box<Self>, reply: Result<R, RequestError>) {
        self(reply);
    }
}

impl<R> Waiting<R> {
    /// Creates a waiter and the receiver for its reply.
    pub(crate) fn caller() -> (Self, ReplyReceiver<R>) {
        let (caller, reply) = oneshot::channel();
        (Self(Recipient::Caller(caller)), ReplyReceiver(reply))
    }

    /// Creates a waiter that passes its reply to a callback.
    pub(crate) fn callback(told: impl Callback<R> + 'static) -> Self {
        Self(Recipient::Callback(Box::new(told)))
    }

    /// Sends the reply, unless the caller is no longer waiting.
    pub fn send(self, reply: Result<R, RequestError>) {
        match self.0 {
            Recipient::Caller(caller) | Recipient::Kept(caller) => {
                drop(caller.send(reply.map_err(Box::new)))
            }
            Recipient::Callback(told) => told.call(reply),
        }
    }
}

/// A reply as it is sent between threads. The error is boxed because it is rare, and would add a cache line
/// to every reply.
type Compact<R> = Result<R, Box<RequestError>>;

/// The caller's end of a [`Waiting`].
#[derive(Debug)]
pub(crate) struct ReplyReceiver<R>(oneshot::Receiver<Compact<R>>);

#[cfg(test)]
impl<R> ReplyReceiver<R> {
    pub(crate) fn try_recv(
        &mut self,
    ) -> Result<Result<R, RequestError>, oneshot::error::TryRecvError> {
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

/// Delivers the replies to the requests that were submitted through this replica.
///
/// The default answers the callers of [`Client`](crate::Client). Override [`send_reply`](Self::send_reply) to
/// answer clients that connect through your own protocol.
///
/// ```
/// use tokio::sync::mpsc;
/// use vsr_replica::{ReplicaBuilder, Replies, ReplicaId, ReplyTo, RequestError, Waiting, prelude::*};
///
/// # use vsr_replica::doc_example::Counter;
/// /// Answers custom clients by name.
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
///                 let caller: Waiting<i64> = caller; // the caller of a `Client`
///                 caller.send(reply);
///             }
///             (other, reply) => other.send(reply),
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
    /// Delivers the reply to one request.
    ///
    /// This runs on the replica's task and must not block. A panic stops the replica. It is called at most
    /// once for each request that was submitted through this replica. Each [`Custom`](ReplyTo::Custom) request
    /// gets its reply or an error, unless the replica crashes or panics.
    fn send_reply(&mut self, to: ReplyTo<R>, reply: Result<R, RequestError>) {
        to.send(reply);
    }
}

/// The default [`Replies`], which answers only the callers of [`Client`](crate::Client).
#[derive(Clone, Copy, Debug, Default)]
pub struct InProcessReplies;

impl<R> Replies<R> for InProcessReplies {}
