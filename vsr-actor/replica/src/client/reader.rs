//! Runs one read. It changes nothing, so the client tries one replica after the other until one serves it.

use super::{
    endpoints::{Endpoint, explain, primary_hint, quiet_since},
    read_job::{Attempt, ReadJob},
    read_route::{Asked, ReadRoute},
    session::Session,
};
use crate::{
    Outcome, RequestError,
    util::timers::{Timers, after},
};
use std::{future::poll_fn, pin::Pin, sync::atomic::Ordering, task::Poll, time::Duration};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use vsr_core::{OpNumber, Refusal};

/// Creates the job for one attempt, and the receiver of its result.
pub(crate) type NewJob<'a, T> = &'a (dyn Fn() -> (ReadJob, oneshot::Receiver<Attempt<T>>) + Sync);

/// What a read needs of a [`Session`].
pub(super) trait ReadSession: Sync {
    fn preferred_replica(&self) -> usize;
    fn report_stall(&self);
    fn report_answer(&self, replica: usize, op: OpNumber);
    fn is_closed(&self) -> bool;
    fn refusal(&self) -> Option<String>;
}

impl<R: Send> ReadSession for Session<R> {
    fn preferred_replica(&self) -> usize {
        self.replica()
    }

    fn report_stall(&self) {
        self.stalled.notify_one();
    }

    fn report_answer(&self, replica: usize, op: OpNumber) {
        self.saw(op);
        self.set_replica(replica);
    }

    fn is_closed(&self) -> bool {
        self.state().is_closed()
    }

    fn refusal(&self) -> Option<String> {
        self.state().refused.clone()
    }
}

/// A client without its types, so that the retry loop is compiled once per type of answer instead of once per closure.
pub(crate) struct Reader<'a> {
    pub(super) session: &'a dyn ReadSession,
    pub(super) timers: &'a Timers,
    pub(super) route: &'a ReadRoute,
    pub(super) deadline: Duration,
}

impl Reader<'_> {
    /// Sends a new job to one replica after the other, until one serves it or the deadline passes.
    pub(crate) async fn run<T>(
        self,
        new_job: NewJob<'_, T>,
    ) -> Result<(T, OpNumber), RequestError> {
        let begun = Instant::now();
        let deadline = after(begun, self.deadline);
        let (session, timers) = (self.session, self.timers);
        let mut endpoints = self.route.endpoints.clone();
        let mut backoff = self.route.config.backoff();
        let (mut last, mut refusal) = (None, None);
        let mut attempts = Attempts { newest: None, earlier: Vec::new(), is_long_poll: false };
        let mut asked = None;
        loop {
            let (found, is_patient) = {
                let endpoints = endpoints.borrow_and_update();
                let open = last
                    .filter(|index| attempts.is_open(*index) && !attempts.is_long_poll)
                    .zip(asked);
                let kept = open.and_then(|(index, asked)| {
                    self.route.keep(&endpoints, index, asked, self.deadline)
                });
                let is_patient = kept.is_some();
                if !is_patient {
                    let now = if last.is_none() { begun } else { Instant::now() };
                    asked = self.route.config.is_remote.then(|| Asked::at(now, &endpoints));
                }
                (
                    kept.or_else(|| {
                        self.route.choose(&endpoints, session.preferred_replica(), last)
                    }),
                    is_patient,
                )
            };
            if last.is_some() && !is_patient && !attempts.is_long_poll {
                session.report_stall();
            }
            let retry_at = after(Instant::now(), backoff.wait()).min(deadline);
            if let Some((index, queue)) = found {
                last = Some(index);
                let answered = async {
                    attempts.ask(index, queue, new_job).await?;
                    loop {
                        match attempts.next().await {
                            (from, Some(Attempt::Seen(value, op))) => {
                                return Some(Ok((from, value, op)));
                            }
                            (_, Some(Attempt::Failed(error))) => return Some(Err(error)),
                            (_, Some(Attempt::Refused(reason))) => refusal = Some(reason),
                            (from, Some(Attempt::Started(outcome))) => {
                                // If the deadline passes now, the quorum is not to blame.
                                refusal = Some(Refusal::Overloaded);
                                attempts.earlier.extend(attempts.newest.replace((from, outcome)));
                            }
                            (_, None) => {}
                        }
                        attempts.is_open(index).then_some(())?;
                    }
                };
                if let Some(answer) = timers.timeout_at(retry_at, answered).await.flatten() {
                    let (from, value, op) = answer?;
                    session.report_answer(from, op);
                    return Ok((value, op));
                }
            }
            // The session is closed if its runtime has shut down, and then there are no timers.
            if session.is_closed()
                || timers
                    .timeout_at(retry_at, endpoints.changed())
                    .await
                    .is_some_and(|it| it.is_err())
            {
                return Err(RequestError::Stopped { outcome: Outcome::NotExecuted });
            }
            if !is_patient {
                backoff.grow();
            }
            if Instant::now() >= deadline {
                if let Some(reason) = session.refusal() {
                    return Err(RequestError::Refused { reason });
                }
                let (waited, hint) =
                    (begun.elapsed(), primary_hint(&endpoints.borrow(), self.route.only));
                let is_moving =
                    |index: usize| quiet_since(&endpoints.borrow()[index], begun) > begun;
                return Err(match refusal {
                    // A replica that is catching up keeps the read, so it has given no reason.
                    None | Some(Refusal::NoPrimary)
                        if attempts.wait_for_lag(&endpoints.borrow()) =>
                    {
                        RequestError::Behind { waited, hint }
                    }
                    None if last.is_some_and(is_moving) => RequestError::Overloaded { waited },
                    Some(Refusal::Overloaded) => RequestError::Overloaded { waited },
                    Some(Refusal::Behind) => RequestError::Behind { waited, hint },
                    _ => explain(RequestError::NoPrimary { waited, hint }, &endpoints),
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

    /// Whether an attempt is open at a replica that is known to lag.
    fn wait_for_lag(&self, endpoints: &[Endpoint]) -> bool {
        let mut open = self.newest.iter().chain(&self.earlier);
        open.any(|(index, _)| endpoints[*index].is_behind.load(Ordering::Relaxed))
    }

    /// Sends a job to a replica, unless that has one already. Returns `None` if the replica has stopped.
    async fn ask(
        &mut self,
        replica: usize,
        queue: mpsc::Sender<ReadJob>,
        new_job: NewJob<'_, T>,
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
