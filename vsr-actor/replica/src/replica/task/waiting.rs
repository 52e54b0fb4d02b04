//! The first step of a turn: waits until there is something to do.

use super::ReplicaTask;
use crate::{
    Config,
    client::SessionReady,
    replica::{
        inbox::{Inbox, yield_once},
        shutdown::Shutdown,
        user_code::UserCode,
    },
};
use std::{future::Future, pin::pin, task::Context, time::Duration};
use tokio::task::yield_now;
use vsr_core::Time;

impl ReplicaTask {
    /// Waits until an input has arrived, a deadline has passed, or work on another thread has
    /// ended.
    pub(super) async fn wait(&mut self) {
        // While the protocol takes no requests, they stay queued and do not end the wait.
        let held_back_until = self.requests_held_back_until();
        let takes_requests = held_back_until.is_none() && self.core.room() > 0;

        let Self {
            core,
            inbox,
            background,
            user: UserCode { host, .. },
            shutdown,
            loan,
            executing,
            ..
        } = self;
        let mut checkpoints = self.checkpoints.as_deref_mut();
        // Callbacks need the state machine, so they cannot run while it is lent.
        let mut host = host.as_mut().filter(|_| loan.is_none());

        // `Time(0)` has always passed. It stands for work that the last turn has left over.
        let deadlines = [
            held_back_until,
            shutdown.as_ref().map(Shutdown::deadline),
            host.as_ref().and_then(|host| host.deadline()),
            self.replay.deadline(core),
            self.survey.rests_until,
            checkpoints.as_ref().and_then(|checkpoints| checkpoints.deadline()),
            (self.reads.has_postponed() && loan.is_none()).then_some(Time(0)),
            if self.has_more_work { Some(Time(0)) } else { executing.deadline() },
        ];
        let deadline = deadlines.into_iter().flatten().fold(core.deadline(), Time::min);

        // `|` does not short-circuit, so every source is polled and registers the waker.
        let poll_others = |context: &mut Context<'_>| {
            let has_callback = host.as_mut().is_some_and(|host| host.poll_next(context).is_ready());
            let is_loan_over =
                loan.as_mut().is_some_and(|loan| pin!(loan.job.done()).poll(context).is_ready());
            has_callback
                | is_loan_over
                | executing.poll(context)
                | self.survey.poll(context)
                | checkpoints.as_mut().is_some_and(|checkpoints| checkpoints.poll(context))
                | (background.is_busy() && pin!(background.done()).poll(context).is_ready())
        };

        inbox.ready(deadline, takes_requests, poll_others).await;
        if takes_requests && !self.inbox.clients.is_empty() {
            self.gather_batch().await;
        }
    }

    /// Lets the callers that were just answered queue their next requests, for as long as more arrive.
    /// Otherwise the first callers to run would get batch after batch, while the others wait for a thread.
    async fn gather_batch(&mut self) {
        let expected = self.requests.outbox.take_sent_count();
        let queued = |inbox: &Inbox<_, SessionReady, _>| {
            inbox.clients.iter().map(SessionReady::unsent).sum()
        };
        if expected <= queued(&self.inbox) {
            return;
        }

        let until = self.clock.now().monotonic.after(gather_max(&self.config));
        let mut previous_count = 0;
        yield_once().await;
        loop {
            self.inbox.top_up();
            let count: usize = queued(&self.inbox);
            // Stop once all callers are back, no more requests arrive, or the time is up.
            if count >= expected || count == previous_count || self.clock.now().monotonic >= until {
                return;
            }

            previous_count = count;
            yield_now().await;
        }
    }

    /// Returns until when new requests are held back to form a larger batch. Only a storage that
    /// finishes its writes at once needs that.
    pub(super) fn requests_held_back_until(&self) -> Option<Time> {
        self.requests
            .held_back_until(&self.core, self.inbox.now)
            .filter(|_| self.writes.are_done_at_once)
    }
}

/// Returns the longest time that a turn waits for a larger batch. The wait is bounded because the
/// runtime's other tasks may be slow, and heartbeats are delayed meanwhile.
fn gather_max(config: &Config) -> Duration {
    (config.heartbeat_interval / 25).max(Duration::from_millis(4))
}
