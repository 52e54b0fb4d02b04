//! Runs the primary's [`Executor`] through the [guard](crate::guard).
//!
//! The executor runs one batch of requests, a [`Work`], at a time. Its thread reads the committed
//! state meanwhile, so applying pauses. If the batch is slow, the task resumes applying on a
//! copy-on-write clone, which costs more.

use crate::{
    Config, ReplicaError,
    encoding::{
        on_disk::ReadError,
        results::{ExecutionBudget, Executor, Lent, Progress},
    },
    guard::{Class, Code, Guard, Running, Stopped},
    util::{clock::is_paused, panics::caught},
};
use std::{
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};
use vsr_core::{Replica, Time, Work};

/// The longest time that applying pauses for a batch. It leaves time for the last handler of a long batch, because
/// resuming before its end copies the pointers to all shards of the actors.
const PAUSE_MAX: Duration = ExecutionBudget::LONG.saturating_mul(2);

/// A read from disk counts as hanging once this many checks, spread over the handler timeout, have
/// found it in progress. Unlike a single deadline, the count does not advance while the whole
/// process is suspended.
const CHECKS: u32 = 10;

/// The pause before a batch is repeated after a read from disk has failed.
const READ_RETRY: Duration = Duration::from_millis(100);

const HANDLERS: Class = Class { code: Code::Handler, name: 0 };

pub(super) struct Executing {
    guard: Arc<Guard>,
    holds_deliveries: bool,
    /// `None` while the thread has it, and on a backup.
    executor: Option<Box<dyn Executor>>,
    progress: Arc<Progress>,
    in_flight: Option<BatchInFlight>,
    /// Whether a read from disk has failed in the last batch.
    has_failed_read: bool,
    /// When that batch may be repeated.
    rests_until: Option<Time>,
}

/// The batch that the thread is executing.
struct BatchInFlight {
    running: Running<Done>,
    /// The result, from when `poll` receives it until `step` takes it.
    arrived: Option<Result<Done, Stopped>>,
    /// Until when applying pauses. `None` once it has resumed.
    pauses_until: Option<Time>,
    /// When to check next whether a read hangs.
    check_at: Time,
    /// [`Progress::read_edges`] at the last check, and how many checks in a row have found the same
    /// read in progress.
    read_edges: u64,
    checks_in_read: u32,
}

type Done = Result<(Box<dyn Executor>, Work), ReadError>;

impl Executing {
    pub(super) fn new(config: &Config, guard: Arc<Guard>) -> Self {
        Self {
            guard,
            holds_deliveries: config.hold_deliveries,
            executor: None,
            progress: Arc::default(),
            in_flight: None,
            has_failed_read: false,
            rests_until: None,
        }
    }

    /// Returns whether the next batch must wait: for the one in flight, which may be from an
    /// earlier view, or for the pause after a failed read.
    pub(super) fn is_busy(&self) -> bool {
        self.in_flight.is_some() || self.rests_until.is_some()
    }

    pub(super) fn pauses_applying(&self) -> bool {
        self.in_flight.as_ref().is_some_and(|batch| batch.pauses_until.is_some())
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        let Some(batch) = &self.in_flight else { return self.rests_until };
        Some(batch.pauses_until.map_or(batch.check_at, |until| until.min(batch.check_at)))
    }

    /// Returns whether the batch in flight has ended.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> bool {
        let Some(batch) = &mut self.in_flight else { return false };
        if batch.arrived.is_none()
            && let Poll::Ready(done) = Pin::new(&mut batch.running).poll(context)
        {
            batch.arrived = Some(done);
        }
        batch.arrived.is_some()
    }

    /// Starts executing a batch. Returns whether its results are already with the protocol, which
    /// happens only under a paused clock.
    pub(super) fn start(
        &mut self,
        mut work: Work,
        fork: impl FnOnce() -> Box<dyn Executor>,
        committed: Lent,
        now: Time,
        core: &mut Replica,
    ) -> Result<bool, ReplicaError> {
        // The executor holds the results that are not committed yet, so it is kept between batches.
        let mut executor =
            self.executor.take().filter(|_| !work.starts_over()).unwrap_or_else(fork);

        let budget = ExecutionBudget {
            is_restoring: false,
            holds_deliveries: self.holds_deliveries,
            began: None,
            is_stepwise: self.guard.culprits.is_stepwise(),
            has_culprits: self.guard.culprits.is_alert(),
            progress: self.progress.clone(),
        };
        let execute = move |began| {
            executor.execute(&mut work, committed, &ExecutionBudget { began, ..budget })?;
            Ok((executor, work))
        };

        // Under a paused clock, behaviour must not depend on the speed of the machine.
        if is_paused() {
            let done = caught(|| execute(None)).map_err(Stopped::Panicked);
            return self.finish(done, now, core).map(|()| !self.has_failed_read);
        }

        self.in_flight = Some(BatchInFlight {
            running: self.guard.spawn(HANDLERS, || execute(Some(Instant::now()))),
            arrived: None,
            pauses_until: Some(now.after(PAUSE_MAX)),
            check_at: now.after(self.guard.culprits.timeout / CHECKS),
            read_edges: 0,
            checks_in_read: 0,
        });
        Ok(false)
    }

    /// Passes the results of a batch to the protocol, or makes the protocol start over if there are
    /// none.
    fn finish(
        &mut self,
        done: Result<Done, Stopped>,
        now: Time,
        core: &mut Replica,
    ) -> Result<(), ReplicaError> {
        self.has_failed_read = matches!(done, Ok(Err(ReadError::Failed)));
        self.rests_until = self.has_failed_read.then(|| now.after(READ_RETRY));

        match done {
            Ok(Ok((executor, work))) => {
                self.executor = Some(executor);
                core.executed(work);
            }
            Ok(Err(_)) => core.start_work_over(),
            // The results of the batch are lost with its thread. When the batch is repeated, the
            // guard refuses the handler that hung.
            Err(Stopped::At(..)) => {
                let timeout = self.guard.culprits.timeout;
                let (running, _) = self.guard.culprits.counts();
                tracing::error!(target: "vsr::actors", ?timeout, running, "gave up the thread of a handler that did not return");
                core.start_work_over();
            }
            Err(Stopped::Panicked(reason)) => {
                return Err(ReplicaError::Callback { callback: "execute", reason });
            }
            Err(Stopped::NoThread(reason)) => return Err(ReplicaError::Handlers { reason }),
        }

        Ok(())
    }

    /// Passes the results to the protocol if the batch has ended, and otherwise checks its
    /// deadlines.
    pub(super) fn step(&mut self, now: Time, core: &mut Replica) -> Result<(), ReplicaError> {
        // No waker is needed here, because the task polls again before it waits.
        self.poll(&mut Context::from_waker(Waker::noop()));

        let Some(batch) = &mut self.in_flight else {
            self.rests_until.take_if(|until| now >= *until);
            self.has_failed_read &= core.is_leading();
            self.executor.take_if(|_| !core.is_leading());
            return Ok(());
        };

        if let Some(done) = batch.arrived.take() {
            self.in_flight = None;
            return self.finish(done, now, core);
        }

        batch.pauses_until.take_if(|until| now >= *until);
        if now >= batch.check_at {
            let read_edges = self.progress.read_edges.load(Relaxed);
            // The counter is odd during a read.
            let is_same_read = read_edges % 2 == 1 && read_edges == batch.read_edges;
            batch.checks_in_read = if is_same_read { batch.checks_in_read + 1 } else { 0 };
            batch.read_edges = read_edges;
            batch.check_at = now.after(self.guard.culprits.timeout / CHECKS);
        }
        Ok(())
    }

    pub(super) fn has_failed_read(&self) -> bool {
        self.has_failed_read
    }

    /// Returns whether a single read from disk has taken as long as the handler timeout.
    pub(super) fn waits_for_disk(&self) -> bool {
        self.in_flight.as_ref().is_some_and(|batch| batch.checks_in_read >= CHECKS)
    }
}
