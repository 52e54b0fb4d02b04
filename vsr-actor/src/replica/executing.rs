//! Runs the primary's [`Executor`] on a thread of its own, and gives up a handler that does not return.
//!
//! The thread reads the committed state while it has a work. Applying pauses for that time, unless the work
//! is slow: then the task continues with a copy-on-write clone, which costs more.

use crate::{
    Config, ReplicaError,
    encoding::results::{Executor, Lent, Overdue, Progress, Slice},
    util::{clock::is_paused, panics::called},
};
use std::{
    sync::{
        Arc,
        atomic::Ordering::{Relaxed, SeqCst},
    },
    task::{Context, Poll},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};
use tokio::{runtime, sync::mpsc};
use vsr_core::{Replica, Time, Work};

/// How long applying waits for a work.
const PAUSE_MAX: Duration = Duration::from_millis(5);

/// A handler has timed out when it was seen running this many times. Unlike one deadline, that does not
/// expire while the whole process is suspended.
const CHECKS: u32 = 10;

/// A thread without work ends after this long, because a process may host thousands of groups.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// The replica stops when this many handlers that have timed out are still running.
const LOST_THREADS_MAX: usize = 8;

/// As much as the main thread has, on which a handler may have been tested.
const STACK_BYTES: usize = 8 << 20;

pub(super) struct Executing {
    timeout: Duration,
    holds_deliveries: bool,
    /// `None` while the thread has it, and on a backup.
    executor: Option<Box<dyn Executor>>,
    worker: Option<Worker>,
    out: Option<Out>,
    lost: Vec<Lost>,
}

/// The thread of a handler that has timed out. Its message fails once, and then until the thread has ended.
struct Lost {
    thread: JoinHandle<()>,
    overdue: Arc<Overdue>,
    /// Whether a result with that failure has reached the protocol.
    is_reported: bool,
}

struct Worker {
    jobs: std::sync::mpsc::Sender<Job>,
    results: mpsc::UnboundedReceiver<Done>,
    arrived: Option<Done>,
    thread: JoinHandle<()>,
    progress: Arc<Progress>,
    used_at: Time,
}

/// The work that the thread has.
struct Out {
    pauses_until: Option<Time>,
    check_at: Time,
    /// The count of handlers at the last check, and how often it was the same.
    seen: (u64, u32),
}

struct Job {
    executor: Box<dyn Executor>,
    work: Work,
    committed: Lent,
    slice: Slice,
}

/// `None` if a read has failed. The records know why, unless they were only replaced meanwhile.
type Done = Result<Option<(Box<dyn Executor>, Work)>, ReplicaError>;

impl Job {
    fn run(self) -> Done {
        let Self { mut executor, mut work, committed, slice } = self;
        called("execute", || executor.execute(&mut work, committed, &slice))
            .map(|read| read.ok().map(|()| (executor, work)))
    }
}

impl Worker {
    fn start(now: Time) -> Result<Self, ReplicaError> {
        let ((jobs, inbox), (done, results)) = (std::sync::mpsc::channel::<Job>(), mpsc::unbounded_channel());
        // Handlers log to the subscriber of the replica's task, and may read the clock of its runtime.
        let (runtime, logs) = (runtime::Handle::current(), tracing::dispatcher::get_default(Clone::clone));
        let is_silent = logs.is::<tracing::subscriber::NoSubscriber>();
        let run = move || {
            let _context = (runtime.enter(), (!is_silent).then(|| tracing::dispatcher::set_default(&logs)));
            for mut job in inbox {
                job.slice.began = Some(Instant::now());
                drop(done.send(job.run()));
            }
        };
        let thread = thread::Builder::new().name("vsr-handlers".into()).stack_size(STACK_BYTES).spawn(run);
        let thread =
            thread.map_err(|error| failed(format!("cannot start a thread for the handlers: {error}")))?;
        Ok(Self { jobs, results, arrived: None, thread, progress: Arc::default(), used_at: now })
    }
}

impl Executing {
    pub(super) fn new(config: &Config) -> Self {
        let (timeout, holds_deliveries) = (config.handler_timeout, config.hold_deliveries);
        Self { timeout, holds_deliveries, executor: None, worker: None, out: None, lost: Vec::new() }
    }

    /// Whether the thread has a work, which may be from an earlier view.
    pub(super) fn is_busy(&self) -> bool {
        self.out.is_some()
    }

    pub(super) fn pauses_applying(&self) -> bool {
        self.out.as_ref().is_some_and(|out| out.pauses_until.is_some())
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        match &self.out {
            Some(out) => Some(out.pauses_until.map_or(out.check_at, |until| until.min(out.check_at))),
            None => self.worker.as_ref().map(|worker| worker.used_at.after(IDLE_MAX)),
        }
    }

    /// Returns whether the thread has finished its work.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> bool {
        let Some(worker) = self.worker.as_mut().filter(|_| self.out.is_some()) else { return false };
        if worker.arrived.is_none()
            && let Poll::Ready(done) = worker.results.poll_recv(context)
        {
            worker.arrived =
                Some(done.unwrap_or_else(|| Err(failed("the handlers' thread has ended".into()))));
        }
        worker.arrived.is_some()
    }

    /// Starts a work. Returns whether its results are already with the protocol.
    pub(super) fn start(
        &mut self,
        work: Work,
        fork: impl FnOnce() -> Box<dyn Executor>,
        committed: Lent,
        now: Time,
        core: &mut Replica,
    ) -> Result<bool, ReplicaError> {
        let executor = self.executor.take().filter(|_| !work.starts_over()).unwrap_or_else(fork);
        self.lost.retain(|lost| !(lost.is_reported && lost.thread.is_finished()));
        let timed_out = self.lost.iter().map(|lost| lost.overdue.clone()).collect();
        let slice =
            |progress| Slice { holds_deliveries: self.holds_deliveries, began: None, progress, timed_out };
        // A paused clock would advance past every timeout while the thread works.
        if is_paused() {
            let done = Job { executor, work, committed, slice: slice(Arc::default()) }.run();
            return self.finish(done, core).map(|()| true);
        }
        let worker = match &mut self.worker {
            Some(worker) => worker,
            none => none.insert(Worker::start(now)?),
        };
        let seen = (worker.progress.handlers.load(Relaxed), 0);
        drop(worker.jobs.send(Job { executor, work, committed, slice: slice(worker.progress.clone()) }));
        let (pauses_until, check_at) = (Some(now.after(PAUSE_MAX)), now.after(self.timeout / CHECKS));
        self.out = Some(Out { pauses_until, check_at, seen });
        Ok(false)
    }

    fn finish(&mut self, done: Done, core: &mut Replica) -> Result<(), ReplicaError> {
        let Some((executor, work)) = done? else {
            core.start_work_over();
            return Ok(());
        };
        self.executor = Some(executor);
        core.executed(work);
        self.lost.iter_mut().for_each(|lost| lost.is_reported |= lost.overdue.has_failed.load(Relaxed));
        Ok(())
    }

    /// Passes the results of a finished work to the protocol, or gives up a handler that has timed out.
    pub(super) fn step(&mut self, now: Time, core: &mut Replica) -> Result<(), ReplicaError> {
        let (Some(out), Some(worker)) = (&mut self.out, &mut self.worker) else {
            self.worker.take_if(|worker| now >= worker.used_at.after(IDLE_MAX));
            if !core.is_leading() {
                self.executor = None;
                self.lost.retain(|lost| !lost.thread.is_finished());
            }
            return Ok(());
        };
        if let Some(done) = worker.arrived.take().or_else(|| worker.results.try_recv().ok()) {
            (self.out, worker.used_at) = (None, now);
            return self.finish(done, core);
        }
        out.pauses_until.take_if(|until| now >= *until);
        if now >= out.check_at {
            let handlers = worker.progress.handlers.load(Relaxed);
            out.seen = (handlers, if handlers == out.seen.0 { out.seen.1 + 1 } else { 0 });
            out.check_at = now.after(self.timeout / CHECKS);
        }
        // The count changes before a read ends, so it is loaded last.
        let is_stuck = out.seen.1 >= CHECKS
            && !worker.progress.is_reading.load(SeqCst)
            && worker.progress.handlers.load(SeqCst) == out.seen.0;
        if is_stuck { self.abandon(core) } else { Ok(()) }
    }

    /// Whether one read has taken as long as a handler may.
    pub(super) fn waits_for_disk(&self) -> bool {
        self.out.as_ref().is_some_and(|out| out.seen.1 >= CHECKS)
    }

    /// A thread cannot be stopped, so it is left running. The results of its work are lost with it.
    fn abandon(&mut self, core: &mut Replica) -> Result<(), ReplicaError> {
        let Some(Worker { thread, progress, .. }) = self.worker.take() else { return Ok(()) };
        let (message, timeout) = (progress.message.load(Relaxed), self.timeout);
        self.out = None;
        core.start_work_over();
        self.lost.iter().for_each(|lost| lost.overdue.has_failed.store(false, Relaxed));
        let overdue = Arc::new(Overdue { message, timeout, has_failed: false.into() });
        self.lost.push(Lost { thread, overdue, is_reported: false });
        let running = self.lost.iter().filter(|lost| !lost.thread.is_finished()).count();
        tracing::error!(target: "vsr::actors", ?timeout, running, "gave up the thread of a handler that did not return");
        if running < LOST_THREADS_MAX {
            return Ok(());
        }
        Err(failed(format!(
            "{running} handlers have not returned within {timeout:?}, and their threads are still running: \
             restart the process, and fix the handlers of the actors that the log names"
        )))
    }
}

fn failed(reason: String) -> ReplicaError {
    ReplicaError::Handlers { reason }
}
