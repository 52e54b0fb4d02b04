//! The public types of reads, and the job that carries a read to a replica.

use crate::{
    RequestError,
    encoding::on_disk::{Answering, ReadError},
    util::{
        panics::{caught, caught_future},
        tasks::Boxed,
    },
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::{any::Any, marker::PhantomData, sync::Arc};
use tokio::sync::oneshot;
use vsr_core::{OpNumber, ReadKind, Refusal};

/// A position in the log that a client has observed.
///
/// Pass it to [`Client::read_after`](crate::Client::read_after), on any client, to read a state that is at
/// least as recent. A token is only valid for the group that it came from.
///
/// To combine two tokens, take the greater one: `a.max(b)`.
///
/// ```
/// # use vsr_replica::{Token, prelude::*};
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let cluster = Cluster::in_process(3, Counter::default).await?;
/// let (mine, yours) = (cluster.client(), cluster.client());
/// mine.request(5).await?;
/// yours.request(7).await?;
/// let both: Token = mine.token().max(yours.token());
/// assert!(both.op() >= mine.token().op());
/// assert_eq!(mine.read_after(both, |counter| counter.total).await?, 12);
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Token(OpNumber);

impl Token {
    pub(crate) fn new(op: OpNumber) -> Self {
        Self(op)
    }

    /// Returns the lowest op number that a read with this token can reflect.
    #[must_use]
    pub fn op(self) -> OpNumber {
        self.0
    }
}

/// The result of a stale read. It is correct as of `op`, but may be arbitrarily old.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stale<T> {
    /// The value that the read returned.
    pub value: T,
    /// The op number of the last operation that the state reflected.
    pub op: OpNumber,
}

impl<T> Stale<T> {
    pub(crate) fn new(value: T, op: OpNumber) -> Self {
        Self { value, op }
    }
}

/// The result of one attempt at a read. A replica that has stopped sends none.
pub(crate) enum Attempt<T> {
    /// The value that was read, and the op that the state reflected.
    Seen(T, OpNumber),
    /// The replica runs the read on another thread, and its result follows here.
    Started(oneshot::Receiver<Attempt<T>>),
    /// The replica refused to run the read.
    Refused(Refusal),
    /// Another attempt would fail too.
    Failed(RequestError),
}

/// A read in a replica's mailbox.
/// It does not name the state machine, so that queues of them are compiled once.
pub(crate) struct ReadJob {
    /// The required consistency, or `None` for a stale read.
    pub(crate) kind: Option<ReadKind>,
    /// A stale read stays at the replica until that has applied this operation.
    pub(crate) waits_for: OpNumber,
    pub(crate) work: Box<dyn Work>,
}

/// The caller's closure, with its types erased.
pub(crate) trait Work: Send {
    fn is_wanted(&self) -> bool;
    /// Returns the name and the bytes of a remote client's query.
    fn query(&self) -> Option<(&'static str, &Bytes)> {
        None
    }
    /// Runs the closure on the state machine of the replica that received the job. A remote client's query
    /// gets the port's answer instead.
    fn run(self: Box<Self>, machine: &dyn Any, at: OpNumber);
    fn refuse(self: Box<Self>, reason: Refusal);
}

struct Typed<M, T, F> {
    read: Arc<F>,
    to: oneshot::Sender<Attempt<T>>,
    machine: PhantomData<fn(&M)>,
}

impl<M, T, F> Work for Typed<M, T, F>
where
    M: 'static,
    T: Send + 'static,
    F: Fn(&M) -> T + Send + Sync + 'static,
{
    fn is_wanted(&self) -> bool {
        !self.to.is_closed()
    }

    fn run(self: Box<Self>, machine: &dyn Any, at: OpNumber) {
        let machine = machine.downcast_ref().expect("a client knows replicas of its own type only");
        // The closure has a shared reference, so a panic leaves the state unchanged. A closure that uses
        // interior mutability would make the replicas diverge with or without a panic.
        let attempt = match caught(|| (self.read)(machine)) {
            Ok(value) => Attempt::Seen(value, at),
            Err(reason) => Attempt::Failed(RequestError::ReadPanicked { reason }),
        };
        (*self).answer(attempt);
    }

    fn refuse(self: Box<Self>, reason: Refusal) {
        (*self).answer(Attempt::Refused(reason));
    }
}

impl<M, T, F> Typed<M, T, F> {
    /// Sends the result. If the caller is gone, the result and the closure are dropped here, so panics in
    /// their `Drop` are caught.
    fn answer(self, attempt: Attempt<T>) {
        let Self { read, to, .. } = self;
        let _ = caught(|| drop(to.send(attempt)));
        let _ = caught(|| drop(read));
    }
}

/// A read that may finish on another thread.
struct OffTask<M, T, F>(Typed<M, T, F>);

impl<M, T, F> Work for OffTask<M, T, F>
where
    M: 'static,
    T: Send + 'static,
    F: Fn(&M) -> Answering<T> + Send + Sync + 'static,
{
    fn is_wanted(&self) -> bool {
        !self.0.to.is_closed()
    }

    fn run(mut self: Box<Self>, machine: &dyn Any, at: OpNumber) {
        let machine = machine.downcast_ref().expect("a client knows replicas of its own type only");
        let answering = caught(|| (self.0.read)(machine));
        if matches!(answering, Ok(Answering::Later(_))) {
            let (to, outcome) = oneshot::channel();
            _ = std::mem::replace(&mut self.0.to, to).send(Attempt::Started(outcome));
        }

        finish_read(answering, move |answer| {
            let attempt = match answer {
                Ok(Ok(value)) => Attempt::Seen(value, at),
                Ok(Err(_)) => Attempt::Refused(Refusal::Overloaded),
                Err(reason) => Attempt::Failed(RequestError::ReadPanicked { reason }),
            };
            self.0.answer(attempt);
        });
    }

    fn refuse(self: Box<Self>, reason: Refusal) {
        self.0.answer(Attempt::Refused(reason));
    }
}

/// Calls `send` with the answer or the text of a panic: at once, or from a task that waits for it.
pub(crate) fn finish_read<T: Send + 'static>(
    answering: Result<Answering<T>, String>,
    send: impl FnOnce(Result<Result<T, ReadError>, String>) + Send + 'static,
) {
    match answering {
        Ok(Answering::Now(answer)) => send(Ok(Ok(answer))),
        Ok(Answering::Later(answer)) => {
            // Boxed, so that tokio's task code is compiled only once.
            let waiting: Boxed<'static, ()> =
                Box::pin(async move { send(caught_future(answer).await) });
            tokio::spawn(waiting);
        }
        Err(panic) => send(Err(panic)),
    }
}

impl ReadJob {
    /// Like [`new`](Self::new). If the disk cannot be read, the job is refused, so that its client tries again.
    pub(crate) fn off_task<M, T, F>(
        kind: Option<ReadKind>,
        read: Arc<F>,
    ) -> (Self, oneshot::Receiver<Attempt<T>>)
    where
        T: Send + 'static,
        F: Fn(&M) -> Answering<T> + Send + Sync + 'static,
        M: 'static,
    {
        let (to, outcome) = oneshot::channel();
        let work = Box::new(OffTask(Typed { read, to, machine: PhantomData }));
        (Self { kind, waits_for: OpNumber(0), work }, outcome)
    }

    /// Creates a job and the receiver for its result.
    pub(crate) fn new<M, T, F>(
        kind: Option<ReadKind>,
        read: Arc<F>,
    ) -> (Self, oneshot::Receiver<Attempt<T>>)
    where
        T: Send + 'static,
        F: Fn(&M) -> T + Send + Sync + 'static,
        M: 'static,
    {
        let (to, outcome) = oneshot::channel();
        (
            Self {
                kind,
                waits_for: OpNumber(0),
                work: Box::new(Typed { read, to, machine: PhantomData }),
            },
            outcome,
        )
    }

    /// Reads a state that reflects `at`.
    pub(crate) fn run(self, machine: &dyn Any, at: OpNumber) {
        if self.work.is_wanted() {
            self.work.run(machine, at);
        } else {
            self.refuse(Refusal::NoPrimary);
        }
    }

    pub(crate) fn refuse(self, reason: Refusal) {
        self.work.refuse(reason);
    }
}
