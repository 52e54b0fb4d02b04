//! Reads. A read changes nothing, so the client tries one replica after the other until one serves it.

use super::Client;
use crate::{
    Outcome, RequestError, Stale, StateMachine, Token,
    client::read_job::{Attempt, ReadJob},
    util::timers::after,
};
use std::sync::Arc;
use tokio::{sync::mpsc, time::Instant};
use vsr_core::{OpNumber, ReadKind, Refusal};

impl<M: StateMachine> Client<M> {
    /// Reads the state as of now: the read reflects every operation and every read, of whatever client, that was answered before
    /// this was called. It has no entry in the log; a quorum of replicas confirms it instead, one round for all reads of a turn.
    /// It works at any replica, primary or backup.
    ///
    /// `read` runs on a replica's task, between two operations: it must not block, and what it returns should be small. It may be
    /// run more than once, at several replicas, if one of them dies or is cut off meanwhile.
    ///
    /// Cancel-safe: a read changes nothing.
    ///
    /// ```
    /// # use vsr_actor::prelude::*;
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(3, Counter::default).await?;
    /// cluster.client().request(5).await?;
    /// assert_eq!(cluster.client().read_linearizable(|counter| counter.total).await?, 5);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`NoPrimary`](RequestError::NoPrimary), if no quorum could be reached before the deadline,
    /// [`Overloaded`](RequestError::Overloaded), [`Behind`](RequestError::Behind), [`Stopped`](RequestError::Stopped), and
    /// [`ReadPanicked`](RequestError::ReadPanicked). The outcome is always [`NotExecuted`](Outcome::NotExecuted).
    pub async fn read_linearizable<T: Send + 'static>(
        &self,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<T, RequestError> {
        self.read(Some(ReadKind::Linearizable), read).await.map(|(value, _)| value)
    }

    /// The same promise as [`read_linearizable`](Self::read_linearizable), as long as clocks keep time: a primary that holds a lease asks
    /// nobody, and a backup asks the primary alone. It holds one while it is asked for such reads. Needs
    /// [`lease_ms`](crate::vsr_core::ReplicatedLimits::lease_ms), equal on all replicas; without it, and where there is no lease at the moment, the
    /// read is an ordinary linearizable one.
    ///
    /// What it takes on trust: no replica's clock gains more than a tenth on that of another while a lease lasts. The time that Linux, macOS
    /// and Windows sleep counts; that in which a virtual machine is stopped from outside may not.
    ///
    /// ```
    /// # use vsr_actor::prelude::*;
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let mut config = vsr_actor::Config::default();
    /// config.replicated.lease_ms = 400; // no more than heartbeat_timeout less heartbeat_interval
    /// let cluster = Cluster::builder(3, Counter::default).config(config).start().await?;
    /// cluster.client().request(5).await?;
    /// assert_eq!(cluster.client().read_leased(|counter| counter.total).await?, 5);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`read_linearizable`](Self::read_linearizable).
    pub async fn read_leased<T: Send + 'static>(
        &self,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<T, RequestError> {
        self.read(Some(ReadKind::Leased), read).await.map(|(value, _)| value)
    }

    /// Reads a state that reflects at least the writes and reads that `token` stands for.
    ///
    /// With this client's own token, it reads its own writes. It may miss later writes of other clients.
    /// A replica that has the state answers without asking the others. A backup that is behind asks the
    /// primary for the commit number first.
    ///
    /// ```
    /// # use vsr_actor::prelude::*;
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(3, Counter::default).await?;
    /// let writer = cluster.client();
    /// writer.request(5).await?;
    /// let token = writer.token(); // it may travel: it is small, and serde knows it
    /// let reader = cluster.client_at(cluster.ids()[2])?;
    /// assert_eq!(reader.read_after(token, |counter| counter.total).await?, 5);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`read_linearizable`](Self::read_linearizable); [`Behind`](RequestError::Behind), if no replica got there in time.
    pub async fn read_after<T: Send + 'static>(
        &self,
        token: Token,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<T, RequestError> {
        self.read(Some(ReadKind::After(token.op())), read).await.map(|(value, _)| value)
    }

    /// Reads the state of the client's replica as it is, and says which op it reflects. Nobody else is asked: a replica that is cut off
    /// answers with what it last knew. A later stale read may reflect an earlier op, if another replica serves it, or this one was started again.
    ///
    /// ```
    /// # use vsr_actor::{Stale, prelude::*};
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(3, Counter::default).await?;
    /// let reader = cluster.client_at(cluster.ids()[2])?;
    /// let seen: Stale<i64> = reader.read_stale(|counter| counter.total).await?;
    /// println!("{} as of {}", seen.value, seen.op);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`read_linearizable`](Self::read_linearizable), except that no quorum is needed.
    pub async fn read_stale<T: Send + 'static>(
        &self,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<Stale<T>, RequestError> {
        self.read(None, read).await.map(|(value, op)| Stale::new(value, op))
    }

    /// Stands for all that this client and its clones were told: every reply, and every read.
    #[must_use]
    pub fn token(&self) -> Token {
        Token::new(self.owner.session.seen())
    }

    async fn read<T: Send + 'static>(
        &self,
        kind: Option<ReadKind>,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<(T, OpNumber), RequestError> {
        let (read, begun) = (Arc::new(read), Instant::now());
        let deadline = after(begun, self.deadline);
        let (session, timers) = (&self.owner.session, &self.owner.timers);
        let mut endpoints = self.route.endpoints.clone();
        let mut backoff = self.route.config.backoff();
        let (mut last, mut refusal) = (None, None);
        loop {
            let found = self.route.choose(&endpoints.borrow_and_update(), session.replica(), last);
            let retry_at = after(Instant::now(), backoff.wait()).min(deadline);
            if let Some((index, queue)) = found {
                last = Some(index);
                let (job, outcome) = ReadJob::new(kind, read.clone());
                match timers.timeout_at(retry_at, attempt(queue, job, outcome)).await {
                    Some(Some(Attempt::Seen(value, op))) => {
                        session.saw(op);
                        session.set_replica(index);
                        return Ok((value, op));
                    }
                    Some(Some(Attempt::Panicked(reason))) => {
                        return Err(RequestError::ReadPanicked { reason });
                    }
                    Some(Some(Attempt::Refused(reason))) => refusal = Some(reason),
                    // The replica is gone, or silent.
                    Some(None) | None => {}
                }
            }
            // The session is closed if its runtime has shut down, and then there are no timers.
            let is_closed = session.state().is_closed();
            if is_closed
                || timers.timeout_at(retry_at, endpoints.changed()).await.is_some_and(|it| it.is_err())
            {
                return Err(RequestError::Stopped { outcome: Outcome::NotExecuted });
            }
            backoff.grow();
            if Instant::now() >= deadline {
                let (waited, hint) = (begun.elapsed(), self.primary_hint());
                return Err(match refusal {
                    Some(Refusal::Overloaded) => RequestError::Overloaded { waited },
                    Some(Refusal::Behind) => RequestError::Behind { waited, hint },
                    _ => RequestError::NoPrimary { waited, hint },
                });
            }
        }
    }
}

/// Hands a read in, and waits for what becomes of it. Nothing: the replica is gone.
async fn attempt<T>(
    queue: mpsc::Sender<ReadJob>,
    job: ReadJob,
    outcome: tokio::sync::oneshot::Receiver<Attempt<T>>,
) -> Option<Attempt<T>> {
    queue.send(job).await.ok()?;
    // The queue is the replica's as long as an endpoint has it, not as long as somebody waits.
    drop(queue);
    outcome.await.ok()
}
