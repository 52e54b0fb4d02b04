//! The interface of a state machine whose log carries results instead of requests.
//!
//! Only `Actors` and its simulation use it, and it may change in any release.
#![allow(missing_debug_implementations, missing_docs, reason = "these items are hidden")]

use super::on_disk::{ReadError, Reading};
use crate::{Commit, StateMachine};
use std::{
    any::Any,
    sync::{
        Arc,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{Relaxed, Release},
        },
    },
    time::{Duration, Instant},
};
use vsr_core::Work;

pub struct ResultHooks<M: StateMachine> {
    /// Starts executing on top of the committed state, which must reflect the whole log.
    pub fork: fn(&M) -> Box<dyn Executor>,
    /// Shares the committed state with the executor for one work.
    pub lend: fn(&M) -> Lent,
    /// Loads the memory that the first `PREFETCH_RESULTS` of these results will write.
    pub prefetch: fn(&M, &mut dyn Iterator<Item = &[u8]>),
    pub apply: Apply<M>,
    /// Checks that this binary can decode what the replayed results have written.
    pub check_replayed: fn(&mut M) -> Result<(), String>,
    /// Reports the active version, for reads that come before the next operation.
    pub enter_version: fn(&mut M, u32),
}

/// Applies a committed result. The flag says that it was in the log when the replica started.
pub type Apply<M> = fn(&mut M, &Commit, &[u8], bool) -> Result<Applied<<M as StateMachine>::Reply>, String>;

pub(crate) const PREFETCH_RESULTS: usize = 16;

pub type Lent = Box<dyn Any + Send>;

/// Turns requests into results, on the state that its earlier results lead to.
pub trait Executor: Send {
    /// Adds the results of at least the first request. After an error, neither the work nor this executor may be used.
    fn execute(&mut self, work: &mut Work, committed: Lent, slice: &Slice) -> Result<(), ReadError>;
}

/// The outcome of applying one logged operation.
pub enum Applied<R> {
    Result(R),
    /// A leading part of a result.
    Part,
    /// A result that does not follow the previous one. It has changed nothing, and the primary must start
    /// over.
    Ignored(R),
}

impl<R> Applied<R> {
    pub fn map<S>(self, change: impl FnOnce(R) -> S) -> Applied<S> {
        match self {
            Self::Result(reply) => Applied::Result(change(reply)),
            Self::Part => Applied::Part,
            Self::Ignored(reply) => Applied::Ignored(change(reply)),
        }
    }
}

/// The conditions under which one work is executed. By default there are no limits in time.
#[derive(Default)]
pub struct Slice {
    pub holds_deliveries: bool,
    /// `None` where behaviour must not depend on the speed of the machine.
    pub(crate) began: Option<Instant>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) timed_out: Vec<Arc<Overdue>>,
}

/// Shows the replica's task which handler is running.
#[derive(Default)]
pub(crate) struct Progress {
    pub(crate) handlers: AtomicU64,
    pub(crate) message: AtomicU64,
    /// Whether the thread waits for the disk instead.
    pub(crate) is_reading: AtomicBool,
    /// The moving average of its latest reads of single records, in nanoseconds.
    read_nanos: AtomicU64,
}

/// A message whose handler has timed out, and which must fail instead of running again.
pub(crate) struct Overdue {
    pub(crate) message: u64,
    pub(crate) timeout: Duration,
    pub(crate) has_failed: AtomicBool,
}

/// The timeout that a handler has exceeded.
pub struct TimedOut(pub Duration);

impl Slice {
    /// A work should end after this long, because replies and reads wait for that.
    pub const LENGTH: Duration = Duration::from_millis(1);

    pub fn is_over(&self) -> bool {
        self.began.is_some_and(|began| began.elapsed() >= Self::LENGTH)
    }

    /// Returns a function that says whether `time` has passed since this call.
    pub fn timer(&self, time: Duration) -> impl Fn() -> bool + use<> {
        let began = self.began.map(|_| Instant::now());
        move || began.is_some_and(|began| began.elapsed() >= time)
    }

    /// Runs code that may wait for the disk, which no handler must be blamed for.
    pub(crate) fn reading<T>(&self, read: impl FnOnce() -> T) -> T {
        let next = || self.progress.handlers.store(self.progress.handlers.load(Relaxed) + 1, Relaxed);
        next();
        self.progress.is_reading.store(true, Relaxed);
        let value = read();
        next();
        self.progress.is_reading.store(false, Release);
        value
    }

    #[inline]
    pub(crate) fn wait_for<T>(&self, reading: Reading<T>) -> Result<T, ReadError> {
        match reading {
            Reading::Now(value) => Ok(value),
            Reading::Later(read) => {
                let (began, value, mean) =
                    (self.began.map(|_| Instant::now()), self.reading(read), &self.progress.read_nanos);
                let took = began.map_or(0, |began| began.elapsed().as_nanos() as u64);
                mean.store(mean.load(Relaxed) / 64 * 63 + took / 64, Relaxed);
                value
            }
        }
    }

    pub(crate) fn mean_read(&self) -> Duration {
        Duration::from_nanos(self.progress.read_nanos.load(Relaxed))
    }

    /// Announces that code of the application is about to run for the message with this identity.
    pub fn enter(&self, message: u64) -> Result<(), TimedOut> {
        if let Some(overdue) = self.timed_out.iter().find(|it| it.message == message) {
            overdue.has_failed.store(true, Relaxed);
            return Err(TimedOut(overdue.timeout));
        }
        self.progress.message.store(message, Relaxed);
        self.progress.handlers.store(self.progress.handlers.load(Relaxed) + 1, Relaxed);
        Ok(())
    }
}
