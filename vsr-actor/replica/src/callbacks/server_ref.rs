//! Sends calls, casts and infos to a server.

use super::{CallError, HandleCall, HandleCast, HandleInfo, Turn};
use crate::{StateMachine, util::timers::Timers};
use std::{
    fmt,
    marker::PhantomData,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::sync::{
    mpsc::{self, error::TrySendError},
    oneshot,
};
use tokio::task;

/// Sends messages to the [`VsrServer`](super::VsrServer) of one replica. It is cheap to clone, and does not
/// keep the replica alive.
///
/// The server's mailbox holds up to [`Mailboxes::calls`](crate::Mailboxes::calls) messages. Each kind of
/// message has three methods: the plain one waits while the mailbox is full, `try_*` fails instead, and
/// `*_timeout` takes a timeout. The messages of one sender are handled in the order in which they were sent.
///
/// ```
/// use std::time::Duration;
/// use vsr_replica::{CallError, ServerRef, prelude::*};
///
/// # use vsr_replica::doc_example::Counter;
/// struct Add(i64);
/// impl HandleCall<Add> for Counter {
///     type Answer = i64;
///     fn handle_call(&mut self, Add(n): Add, from: ReplyToken<i64>, ctx: &mut Context<Self>) -> Next {
///         ctx.request(n, from, |total| total)
///     }
/// }
/// impl HandleCast<Add> for Counter {
///     fn handle_cast(&mut self, Add(n): Add, ctx: &mut Context<Self>) -> Next {
///         ctx.request_detached(n)
///     }
/// }
/// struct Hello;
/// impl HandleInfo<Hello> for Counter {
///     fn handle_info(&mut self, _: Hello, _: &mut Context<Self>) -> Next {
///         Next::Wait
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Cluster::servers(3, Counter::default).await?;
/// let counter: ServerRef<Counter> = cluster.handle(cluster.primary().await?)?.server();
/// counter.cast(Add(1)).await?; // does not wait until it is handled
/// assert_eq!(counter.call(Add(2)).await?, 3);
///
/// let soon = Duration::from_millis(10);
/// counter.try_cast(Add(3))?; // fails if the mailbox is full
/// counter.cast_timeout(Add(4), soon).await?; // fails if the mailbox stays full
/// assert_eq!(counter.try_call(Add(5)).await?, 15);
/// let late = counter.call_timeout(Add(6), Duration::ZERO).await;
/// assert!(matches!(late, Err(CallError::Timeout { .. })), "its outcome is unknown: {late:?}");
///
/// counter.info(Hello).await?;
/// counter.info_timeout(Hello, soon).await?;
/// counter.try_info(Hello)?;
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
pub struct ServerRef<S: StateMachine> {
    /// `None` for a plain state machine.
    queue: Option<mpsc::Sender<Turn>>,
    /// The replica's task, once it is stopping. Its callbacks may still send, to finish what was accepted.
    only_sender: Arc<OnceLock<task::Id>>,
    deadline: Duration,
    timers: Timers,
    server: PhantomData<fn(&mut S)>,
}

impl<S: StateMachine> ServerRef<S> {
    pub(crate) fn new(
        queue: Option<mpsc::Sender<Turn>>,
        deadline: Duration,
        timers: Timers,
    ) -> Self {
        Self { queue, only_sender: Arc::default(), deadline, timers, server: PhantomData }
    }

    /// Sends a call and waits for the answer, for at most
    /// [`ClientConfig::deadline`](crate::ClientConfig::deadline).
    ///
    /// # Cancel safety
    /// If the future is dropped while the mailbox is full, the call is not sent. Once the call is queued, it
    /// is handled anyway.
    ///
    /// # Errors
    /// See [`CallError`]. [`outcome`](CallError::outcome) returns whether the call may have been handled.
    pub async fn call<C: Send + 'static>(&self, call: C) -> Result<S::Answer, CallError>
    where
        S: HandleCall<C>,
    {
        self.call_timeout(call, self.deadline).await
    }

    /// Like [`call`](Self::call), but fails immediately if the mailbox is full.
    ///
    /// # Errors
    /// The same as for [`call`](Self::call), and [`Full`](CallError::Full).
    pub async fn try_call<C: Send + 'static>(&self, call: C) -> Result<S::Answer, CallError>
    where
        S: HandleCall<C>,
    {
        let (turn, answer) = call_turn::<C, S>(call);
        self.try_push(turn)?;
        match self.timers.timeout(self.deadline, answer).await {
            Some(answer) => answer.unwrap_or(Err(CallError::Stopped)),
            None => Err(CallError::Timeout { waited: self.deadline }),
        }
    }

    /// Like [`call`](Self::call), with the given timeout. It covers both the wait for the mailbox and the
    /// wait for the answer.
    ///
    /// # Errors
    /// The same as for [`call`](Self::call).
    pub async fn call_timeout<C: Send + 'static>(
        &self,
        call: C,
        time: Duration,
    ) -> Result<S::Answer, CallError>
    where
        S: HandleCall<C>,
    {
        let (turn, answer) = call_turn::<C, S>(call);
        let mut sent = false;
        let whole = async {
            self.push(turn).await?;
            sent = true;
            answer.await.unwrap_or(Err(CallError::Stopped))
        };
        match self.timers.timeout(time, whole).await {
            Some(answer) => answer,
            None if sent => Err(CallError::Timeout { waited: time }),
            None => Err(CallError::NoRoom { waited: time }),
        }
    }

    /// Sends a cast, and waits without a timeout while the mailbox is full.
    ///
    /// This method is cancel safe: if the future is dropped before it completes, the cast is not sent.
    ///
    /// # Errors
    /// [`Stopped`](CallError::Stopped), [`NotAServer`](CallError::NotAServer).
    pub async fn cast<C: Send + 'static>(&self, cast: C) -> Result<(), CallError>
    where
        S: HandleCast<C>,
    {
        self.push(cast_turn::<C, S>(cast)).await
    }

    /// Like [`cast`](Self::cast), but fails immediately if the mailbox is full.
    ///
    /// # Errors
    /// The same as for [`cast`](Self::cast), and [`Full`](CallError::Full).
    pub fn try_cast<C: Send + 'static>(&self, cast: C) -> Result<(), CallError>
    where
        S: HandleCast<C>,
    {
        self.try_push(cast_turn::<C, S>(cast))
    }

    /// Like [`cast`](Self::cast), but waits for at most `time` while the mailbox is full.
    ///
    /// # Errors
    /// The same as for [`cast`](Self::cast), and [`NoRoom`](CallError::NoRoom).
    pub async fn cast_timeout<C: Send + 'static>(
        &self,
        cast: C,
        time: Duration,
    ) -> Result<(), CallError>
    where
        S: HandleCast<C>,
    {
        self.push_within(cast_turn::<C, S>(cast), time).await
    }

    /// Sends an info, and waits without a timeout while the mailbox is full.
    ///
    /// This method is cancel safe: if the future is dropped before it completes, the info is not sent.
    ///
    /// # Errors
    /// [`Stopped`](CallError::Stopped), [`NotAServer`](CallError::NotAServer).
    pub async fn info<I: Send + 'static>(&self, info: I) -> Result<(), CallError>
    where
        S: HandleInfo<I>,
    {
        self.push(info_turn::<I, S>(info)).await
    }

    /// Like [`info`](Self::info), but fails immediately if the mailbox is full.
    ///
    /// # Errors
    /// The same as for [`info`](Self::info), and [`Full`](CallError::Full).
    pub fn try_info<I: Send + 'static>(&self, info: I) -> Result<(), CallError>
    where
        S: HandleInfo<I>,
    {
        self.try_push(info_turn::<I, S>(info))
    }

    /// Like [`info`](Self::info), but waits for at most `time` while the mailbox is full.
    ///
    /// # Errors
    /// The same as for [`info`](Self::info), and [`NoRoom`](CallError::NoRoom).
    pub async fn info_timeout<I: Send + 'static>(
        &self,
        info: I,
        time: Duration,
    ) -> Result<(), CallError>
    where
        S: HandleInfo<I>,
    {
        self.push_within(info_turn::<I, S>(info), time).await
    }

    /// Refuses the messages of all tasks but the current one.
    pub(super) fn refuse_other_tasks(&self) {
        self.only_sender.get_or_init(task::id);
    }

    fn queue(&self) -> Result<&mpsc::Sender<Turn>, CallError> {
        if self.only_sender.get().is_some_and(|only| Some(*only) != task::try_id()) {
            return Err(CallError::Stopped);
        }
        self.queue.as_ref().ok_or(CallError::NotAServer)
    }

    async fn push(&self, turn: Turn) -> Result<(), CallError> {
        self.queue()?.send(turn).await.map_err(|_| CallError::Stopped)
    }

    async fn push_within(&self, turn: Turn, time: Duration) -> Result<(), CallError> {
        self.timers
            .timeout(time, self.push(turn))
            .await
            .unwrap_or(Err(CallError::NoRoom { waited: time }))
    }

    fn try_push(&self, turn: Turn) -> Result<(), CallError> {
        self.queue()?.try_send(turn).map_err(|error| match error {
            TrySendError::Full(_) => CallError::Full,
            TrySendError::Closed(_) => CallError::Stopped,
        })
    }
}

type Answer<A> = oneshot::Receiver<Result<A, CallError>>;

/// The token is created only when the call is handled, so that a call that is dropped from the mailbox
/// returns `Stopped` rather than `Unanswered`.
fn call_turn<C: Send + 'static, S: HandleCall<C>>(call: C) -> (Turn, Answer<S::Answer>) {
    let (caller, answer) = oneshot::channel();
    let turn = Turn::new::<C, S, _>("handle_call", move |server, ctx| {
        server.handle_call(call, super::ReplyToken::new(caller), ctx)
    });
    (turn, answer)
}

fn cast_turn<C: Send + 'static, S: HandleCast<C>>(cast: C) -> Turn {
    Turn::new::<C, S, _>("handle_cast", move |server, ctx| server.handle_cast(cast, ctx))
}

pub(super) fn info_turn<I: Send + 'static, S: HandleInfo<I>>(info: I) -> Turn {
    Turn::new::<I, S, _>("handle_info", move |server, ctx| server.handle_info(info, ctx))
}

impl<S: StateMachine> Clone for ServerRef<S> {
    fn clone(&self) -> Self {
        Self {
            queue: self.queue.clone(),
            only_sender: self.only_sender.clone(),
            deadline: self.deadline,
            timers: self.timers.clone(),
            server: PhantomData,
        }
    }
}

impl<S: StateMachine> fmt::Debug for ServerRef<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerRef")
            .field("open", &self.queue.as_ref().is_some_and(|queue| !queue.is_closed()))
            .finish_non_exhaustive()
    }
}
