//! Reads. A read changes nothing, so the client tries one replica after the other until one serves it.

use super::Client;
use crate::{
    Outcome, RequestError, Stale, StateMachine, Token,
    client::{
        endpoints::quiet_since,
        read_job::{Attempt, ReadJob},
        read_route::Asked,
    },
    util::timers::after,
};
use std::{future::poll_fn, pin::Pin, sync::Arc, task::Poll};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use vsr_core::{OpNumber, ReadKind, Refusal};

impl<M: StateMachine> Client<M> {
    /// Runs `read` on the current state and returns its result.
    ///
    /// The read is linearizable: it reflects every operation and every read, from any client, that completed
    /// before this call. It adds no entry to the log. Instead a quorum of replicas confirms it, and reads
    /// that arrive together share one round trip. Both the primary and backup replicas can serve it.
    ///
    /// `read` runs on a replica's task between two operations, so it must not block and should return a small
    /// value. It may run more than once, on different replicas, if a replica fails or becomes unreachable.
    ///
    /// This method is cancel safe, because a read changes nothing.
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
    /// [`NoPrimary`](RequestError::NoPrimary) if no quorum was reachable before the deadline,
    /// [`Overloaded`](RequestError::Overloaded), [`Behind`](RequestError::Behind),
    /// [`Stopped`](RequestError::Stopped) and [`ReadPanicked`](RequestError::ReadPanicked). The outcome is
    /// always [`NotExecuted`](Outcome::NotExecuted).
    pub async fn read_linearizable<T: Send + 'static>(
        &self,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<T, RequestError> {
        self.read(Some(ReadKind::Linearizable), read).await.map(|(value, _)| value)
    }

    /// Like [`read_linearizable`](Self::read_linearizable), but uses the primary's lease to skip the round
    /// trip to a quorum.
    ///
    /// A primary that holds a lease answers without contacting other replicas, and a backup replica contacts
    /// only the primary. The primary renews its lease while it receives leased reads. Leases require
    /// [`lease_ms`](crate::vsr_core::ReplicatedLimits::lease_ms), with the same value on all replicas.
    /// Without that setting, or while the primary holds no lease, this is an ordinary linearizable read.
    ///
    /// The read is linearizable only if no replica's clock runs more than 10% faster than another's during a
    /// lease. The clock includes the time that Linux, macOS or Windows is suspended, but may miss the time
    /// that a hypervisor pauses a virtual machine.
    ///
    /// ```
    /// # use vsr_actor::prelude::*;
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let mut config = vsr_actor::Config::default();
    /// config.replicated.lease_ms = 400; // at most heartbeat_timeout - heartbeat_interval
    /// let cluster = Cluster::builder(3, Counter::default).config(config).start().await?;
    /// cluster.client().request(5).await?;
    /// assert_eq!(cluster.client().read_leased(|counter| counter.total).await?, 5);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as for [`read_linearizable`](Self::read_linearizable).
    pub async fn read_leased<T: Send + 'static>(
        &self,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<T, RequestError> {
        self.read(Some(ReadKind::Leased), read).await.map(|(value, _)| value)
    }

    /// Runs `read` on a state that reflects at least the writes and reads that `token` covers.
    ///
    /// With the client's own [`token`](Self::token), this gives read-your-writes consistency. The read may
    /// miss later writes of other clients. A replica that has reached the token answers without contacting
    /// the others. A backup replica that is behind first asks the primary for the commit number.
    ///
    /// ```
    /// # use vsr_actor::prelude::*;
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(3, Counter::default).await?;
    /// let writer = cluster.client();
    /// writer.request(5).await?;
    /// let token = writer.token(); // serializable, so it can be sent to another process
    /// let reader = cluster.client_at(cluster.ids()[2])?;
    /// assert_eq!(reader.read_after(token, |counter| counter.total).await?, 5);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as for [`read_linearizable`](Self::read_linearizable). [`Behind`](RequestError::Behind) means
    /// that no replica reached the token before the deadline.
    pub async fn read_after<T: Send + 'static>(
        &self,
        token: Token,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<T, RequestError> {
        self.read(Some(ReadKind::After(token.op())), read).await.map(|(value, _)| value)
    }

    /// Runs `read` on the local state of one replica, and returns the result with the op number that it
    /// reflects.
    ///
    /// No other replica is contacted, so a partitioned replica answers with outdated state. Stale reads are
    /// not monotonic: a later one may reflect an earlier op if another replica serves it, or if the replica
    /// has restarted.
    ///
    /// # Errors
    /// The same as for [`read_linearizable`](Self::read_linearizable), except that no quorum is needed.
    pub async fn read_stale<T: Send + 'static>(
        &self,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<Stale<T>, RequestError> {
        self.read(None, read).await.map(|(value, op)| Stale::new(value, op))
    }

    /// Returns a token for [`read_after`](Self::read_after) that covers every reply and every read result
    /// that this client and its clones have received.
    #[must_use]
    pub fn token(&self) -> Token {
        Token::new(self.owner.session.seen())
    }

    async fn read<T: Send + 'static>(
        &self,
        kind: Option<ReadKind>,
        read: impl Fn(&M) -> T + Send + Sync + 'static,
    ) -> Result<(T, OpNumber), RequestError> {
        let read = Arc::new(read);
        self.run_read(|| ReadJob::new(kind, read.clone())).await
    }

    /// Sends a new job to one replica after the other, until one serves it or the deadline passes.
    pub(crate) async fn run_read<T>(
        &self,
        new_job: impl Fn() -> (ReadJob, oneshot::Receiver<Attempt<T>>),
    ) -> Result<(T, OpNumber), RequestError> {
        let begun = Instant::now();
        let deadline = after(begun, self.deadline);
        let (session, timers) = (&self.owner.session, &self.owner.timers);
        let mut endpoints = self.route.endpoints.clone();
        let mut backoff = self.route.config.backoff();
        let (mut last, mut refusal) = (None, None);
        let mut attempts = Attempts { newest: None, earlier: Vec::new(), is_long_poll: false };
        let mut asked = None;
        loop {
            let (found, is_patient) = {
                let endpoints = endpoints.borrow_and_update();
                let open = last.filter(|index| attempts.is_open(*index) && !attempts.is_long_poll).zip(asked);
                let kept = open.and_then(|(index, asked)| self.route.keep(&endpoints, index, asked));
                let is_patient = kept.is_some();
                if !is_patient {
                    let now = if last.is_none() { begun } else { Instant::now() };
                    asked = self.route.config.is_remote.then(|| Asked::at(now, &endpoints));
                }
                (kept.or_else(|| self.route.choose(&endpoints, session.replica(), last)), is_patient)
            };
            if last.is_some() && !is_patient && !attempts.is_long_poll {
                session.stalled.notify_one();
            }
            let retry_at = after(Instant::now(), backoff.wait()).min(deadline);
            if let Some((index, queue)) = found {
                last = Some(index);
                let answered = async {
                    attempts.ask(index, queue, &new_job).await?;
                    loop {
                        match attempts.next().await {
                            (from, Some(Attempt::Seen(value, op))) => return Some(Ok((from, value, op))),
                            (_, Some(Attempt::Failed(error))) => return Some(Err(error)),
                            (_, Some(Attempt::Refused(reason))) => refusal = Some(reason),
                            (_, None) => {}
                        }
                        attempts.is_open(index).then_some(())?;
                    }
                };
                if let Some(answer) = timers.timeout_at(retry_at, answered).await.flatten() {
                    let (from, value, op) = answer?;
                    session.saw(op);
                    session.set_replica(from);
                    return Ok((value, op));
                }
            }
            // The session is closed if its runtime has shut down, and then there are no timers.
            let is_closed = session.state().is_closed();
            if is_closed
                || timers.timeout_at(retry_at, endpoints.changed()).await.is_some_and(|it| it.is_err())
            {
                return Err(RequestError::Stopped { outcome: Outcome::NotExecuted });
            }
            if !is_patient {
                backoff.grow();
            }
            if Instant::now() >= deadline {
                if let Some(reason) = session.state().refused.clone() {
                    return Err(RequestError::Refused { reason });
                }
                let (waited, hint) = (begun.elapsed(), self.primary_hint());
                let is_moving = |index: usize| quiet_since(&endpoints.borrow()[index], begun) > begun;
                return Err(match refusal {
                    None if last.is_some_and(is_moving) => RequestError::Overloaded { waited },
                    Some(Refusal::Overloaded) => RequestError::Overloaded { waited },
                    Some(Refusal::Behind) => RequestError::Behind { waited, hint },
                    _ => RequestError::NoPrimary { waited, hint },
                });
            }
        }
    }
}

/// The unanswered attempts of one read, each with the index of its replica. The first answer counts, so a
/// read succeeds even if it takes longer than the delay between retries.
struct Attempts<T> {
    /// Kept apart so that a read without a retry allocates no list.
    newest: Option<(usize, oneshot::Receiver<Attempt<T>>)>,
    earlier: Vec<(usize, oneshot::Receiver<Attempt<T>>)>,
    /// The read waits for an operation, so silence says nothing about its replica.
    is_long_poll: bool,
}

impl<T> Attempts<T> {
    fn is_open(&self, replica: usize) -> bool {
        self.newest.iter().chain(&self.earlier).any(|(index, _)| *index == replica)
    }

    /// Sends a job to a replica, unless that has one already. Returns `None` if the replica has stopped.
    async fn ask(
        &mut self,
        replica: usize,
        queue: mpsc::Sender<ReadJob>,
        new_job: impl Fn() -> (ReadJob, oneshot::Receiver<Attempt<T>>),
    ) -> Option<()> {
        if !self.is_open(replica) {
            let (job, outcome) = new_job();
            self.is_long_poll = job.waits_for > OpNumber(0);
            queue.send(job).await.ok()?;
            self.earlier.extend(self.newest.replace((replica, outcome)));
        }
        Some(())
    }

    /// Waits until an attempt ends. It has no result if its replica has stopped.
    async fn next(&mut self) -> (usize, Option<Attempt<T>>) {
        let (replica, attempt) = poll_fn(|context| {
            let mut open = self.newest.iter_mut().chain(&mut self.earlier);
            let ended = open.find_map(|(replica, outcome)| match Pin::new(outcome).poll(context) {
                Poll::Ready(attempt) => Some((*replica, attempt.ok())),
                Poll::Pending => None,
            });
            ended.map_or(Poll::Pending, Poll::Ready)
        })
        .await;
        self.newest.take_if(|(index, _)| *index == replica);
        self.earlier.retain(|(index, _)| *index != replica);
        (replica, attempt)
    }
}
