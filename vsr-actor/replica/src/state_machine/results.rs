//! The interface of a state machine whose log carries results instead of requests.
//!
//! Only `Actors` and its simulation use it, and it may change in any release.
#![allow(missing_debug_implementations, missing_docs, reason = "these items are hidden")]

use super::on_disk::{ReadError, Reading};
use crate::{Commit, StateMachine, guard::Guard};
use smol_str::SmolStr;
use std::{
    any::Any,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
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
    /// `None` in the simulation.
    pub guarded: Option<fn(&mut M) -> &mut dyn Guarded>,
    /// Reports the active version, for reads that come before the next operation.
    pub enter_version: fn(&mut M, u32),
    /// Starts reading what has followed a restored state, unless that state cannot record it.
    pub sequel: fn(&M) -> Option<Box<dyn Sequel>>,
}

/// Applies a committed result.
pub type Apply<M> =
    fn(&mut M, &Commit, &[u8]) -> Result<Applied<<M as StateMachine>::Reply>, String>;

pub const PREFETCH_RESULTS: usize = 16;

pub type Lent = Box<dyn Any + Send>;

/// Turns requests into results, on the state that its earlier results lead to.
pub trait Executor: Send {
    /// Adds the results of at least the first request. After an error, neither the work nor this executor may be used.
    fn execute(
        &mut self,
        work: &mut Work,
        committed: Lent,
        budget: &ExecutionBudget,
    ) -> Result<(), ReadError>;
}

/// Reads the results that a restore leaves out, and turns what they show into the first results of the new group.
pub trait Sequel: Send {
    /// Takes the next operation behind the cut.
    fn follow(&mut self, commit: &Commit, operation: &[u8]) -> Result<(), String>;
    /// Comes after the last of them. `cut_op` is the last operation that is restored.
    fn finish(&mut self, cut_op: u64, horizon: Horizon);
    /// Returns the next result to apply, or `None` after the last.
    fn next_result(&mut self, committed: Lent) -> Result<Option<(Commit, &[u8])>, String>;
}

/// How much an archive knows about the time after a cut.
#[derive(Clone, Debug)]
pub struct Horizon {
    /// The archive and its line, as an operator names them.
    pub archive: String,
    pub line: String,
    /// The last operation that was read, and its time.
    pub end_op: u64,
    pub end_time: u64,
    /// Whether the archive has nothing later, neither behind a gap nor in another line.
    pub is_last: bool,
    /// Whether effects were waiting for the archive at its end (rule A8).
    pub has_held_effects: bool,
}

/// A state machine that runs the application's code only through a guard. None of its methods blocks.
pub trait Guarded {
    /// Comes before the first restore.
    fn set_guard(&mut self, guard: Arc<Guard>);
    /// Whether any effect is pending.
    fn has_effects(&self) -> bool;
    /// Whether the stored values are being brought into the shape of the active version.
    fn is_migrating(&self) -> bool;
    /// Returns whether a survey would check more types than at the last call.
    fn take_new_types(&mut self) -> bool;
    /// Returns a job that decodes some values of each type.
    fn sample(&self) -> Inspection;
    /// Returns a job that decodes the next values.
    fn survey(&self, so_far: Findings) -> Inspection;
    /// Takes the findings of a whole survey.
    fn set_findings(&mut self, findings: Findings);
}

pub type Inspection = Box<dyn FnOnce() -> Result<Findings, ReadError> + Send>;

/// What this binary makes of the stored values.
#[derive(Clone, Default)]
pub struct Findings {
    /// The type and the key behind which a survey continues. `None` at its start and at its end.
    pub place: Option<(SmolStr, Option<SmolStr>)>,
    pub unreadable: u64,
    /// Those of the current type that hang or crash.
    pub culprits: usize,
    /// Names the first unreadable values, and says what to do.
    pub reasons: Vec<String>,
    /// Whether it could migrate a value that a pass has left behind.
    pub has_outdated: bool,
    /// Whether an index lists a value under other keys than this binary would.
    pub has_stale_keys: bool,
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
pub struct ExecutionBudget {
    pub holds_deliveries: bool,
    /// Whether the results are those of a [`Sequel`], whose messages cannot wait.
    pub is_restoring: bool,
    /// `None` where behaviour must not depend on the speed of the machine.
    pub(crate) began: Option<Instant>,
    /// See `Culprits::is_stepwise`.
    pub is_stepwise: bool,
    /// Whether the guard may refuse any code.
    pub has_culprits: bool,
    pub(crate) progress: Arc<Progress>,
}

/// Shows the replica's task whether the handlers wait for the disk.
#[derive(Default)]
pub(crate) struct Progress {
    /// Counts the starts and the ends of reads, so it is odd during one.
    pub(crate) read_edges: AtomicU64,
    /// The moving average of the latest reads of single records, in nanoseconds.
    read_nanos: AtomicU64,
}

impl ExecutionBudget {
    /// A work may last this long, however many requests it has.
    pub const SHORT: Duration = Duration::from_millis(1);

    /// A work ends after this long, because replies and reads wait for that.
    pub const LONG: Duration = Duration::from_millis(4);

    /// Returns whether a work should end before its next request.
    pub fn is_over(&self, work: &Work) -> bool {
        self.began.is_some_and(|began| {
            is_enough(began.elapsed(), work.result_count(), work.outstanding())
        })
    }

    /// Returns a function that says whether `time` has passed since this call.
    pub fn timer(&self, time: Duration) -> impl Fn() -> bool + use<> {
        let began = self.began.map(|_| Instant::now());
        move || began.is_some_and(|began| began.elapsed() >= time)
    }

    /// Runs code, and adds its nanoseconds to `total`.
    #[inline]
    pub fn timing<T>(&self, total: &AtomicU64, code: impl FnOnce() -> T) -> T {
        let began = self.began.map(|_| Instant::now());
        let value = code();
        if let Some(began) = began {
            total.fetch_add(began.elapsed().as_nanos() as u64, Relaxed);
        }
        value
    }

    /// Runs code that may wait for the disk.
    pub fn reading<T>(&self, read: impl FnOnce() -> T) -> T {
        self.progress.read_edges.fetch_add(1, Relaxed);
        let value = read();
        self.progress.read_edges.fetch_add(1, Relaxed);
        value
    }

    #[inline]
    pub fn wait_for<T>(&self, reading: Reading<T>) -> Result<T, ReadError> {
        match reading {
            Reading::Now(value) => Ok(value),
            Reading::Later(read) => {
                let (began, value, mean) = (
                    self.began.map(|_| Instant::now()),
                    self.reading(read),
                    &self.progress.read_nanos,
                );
                let took = began.map_or(0, |began| began.elapsed().as_nanos() as u64);
                mean.store(mean.load(Relaxed) / 64 * 63 + took / 64, Relaxed);
                value
            }
        }
    }

    pub fn mean_read(&self) -> Duration {
        Duration::from_nanos(self.progress.read_nanos.load(Relaxed))
    }
}

/// While one work is executed, a second is replicated, and the callers of a third get their replies.
const WORKS_IN_FLIGHT: usize = 3;

/// Each work becomes a log entry, which costs all replicas about a millisecond together, so slow handlers continue for
/// longer. But a work that took all outstanding requests would leave the handlers idle until those are answered.
fn is_enough(elapsed: Duration, done: usize, outstanding: usize) -> bool {
    let has_its_share = done * WORKS_IN_FLIGHT >= outstanding;
    elapsed >= if has_its_share { ExecutionBudget::SHORT } else { ExecutionBudget::LONG }
}

/// The timeout that a handler has exceeded.
#[derive(Debug)]
#[deprecated(note = "use `Failure::TimedOut`")]
pub struct TimedOut(pub Duration);

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the size of a work whose handlers take this long each.
    fn size_of_work(handler_micros: u64, outstanding: usize) -> usize {
        let is_last = |done: &usize| {
            is_enough(Duration::from_micros(handler_micros * *done as u64), *done, outstanding)
        };
        (1..outstanding).find(is_last).unwrap_or(outstanding)
    }

    #[test]
    fn a_work_grows_with_the_outstanding_requests_up_to_its_longest_time() {
        assert_eq!(
            [10, 60, 150, 3000].map(|outstanding| size_of_work(50, outstanding)),
            [10, 20, 50, 80]
        );
    }

    #[test]
    fn fast_handlers_leave_requests_for_the_next_work() {
        assert_eq!(size_of_work(5, 256), 200);
    }
}
