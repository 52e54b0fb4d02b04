//! What the handlers of one transaction share: their uncommitted changes, their budget, and their failure.

use super::failed::Failed;
use crate::{
    actors::model::{
        ActorId, Encoded, Failure,
        bugs::Bug,
        error::{TRANSACTION_BYTES, TRANSACTION_CALLS, TRANSACTION_DEPTH},
        limits::at_most,
        outputs::{Output, Outputs},
    },
    guard::{Fault, Stopwatch},
};
use std::cell::{Cell, OnceCell};
use vsr_disk::ReadError;

// These are constants, because a new field of `ActorLimits` would be a new format.
const CALLS_MAX: u64 = 1000;
const BYTES_MAX: u64 = 16 << 20;
const DEPTH_MAX: u64 = 8;

/// Everything that one message has invoked. It stays empty for a plain message.
///
/// The handler of that message is the *outer* one, and all others are *callees*.
#[derive(Default)]
pub(in crate::actors) struct Scope {
    /// The callees that were not rolled back, in the order in which they returned.
    pub(in crate::actors) invoked: Vec<Invoked>,
    /// The outputs of all handlers up to the last invocation, in the order in which they were emitted. Replicas number
    /// effects and events in this order, which gives them the ids that the handlers saw.
    pub(in crate::actors) emitted: Vec<(ActorId, Output)>,
    /// The actors whose handlers wait for a callee.
    pub(super) callers: Vec<ActorId>,
    /// Whether a workflow must learn if anything has changed, so that each handler compares its state.
    pub(super) compares_states: bool,
    /// Counts invocations and reads.
    calls: Cell<u64>,
    bytes: Cell<u64>,
    stopwatch: Option<Stopwatch>,
    /// It is kept here, so that a handler which catches the unwinding cannot commit.
    abort: OnceCell<Box<Abort>>,
}

/// A callee that has returned.
pub(in crate::actors) struct Invoked {
    pub(in crate::actors) actor: ActorId,
    /// Its record before and after. `None` stands for an actor that does not exist.
    pub(in crate::actors) old: Option<Encoded>,
    pub(in crate::actors) new: Option<Encoded>,
    pub(in crate::actors) outputs: Outputs,
}

/// Why a whole transaction has ended without a reply.
pub(in crate::actors) enum Abort {
    Failed(Failed),
    /// No handler has exceeded the timeout, but all together have.
    TooSlow(Fault),
    /// The code of a callee is paused.
    Paused(Failure),
    /// An actor could not be read from the disk.
    Unread(ReadError),
}

impl<F: Into<Failed>> From<F> for Abort {
    fn from(failed: F) -> Self {
        Self::Failed(failed.into())
    }
}

impl Scope {
    /// Starts the shared timeout, unless an enclosing transaction has.
    pub(super) fn start_clock(&mut self) {
        if self.stopwatch.is_none() {
            self.stopwatch = Stopwatch::start();
        }
    }

    /// Returns the last invocation of an actor.
    pub(super) fn last_of(&self, actor: &ActorId) -> Option<&Invoked> {
        let last = self.invoked.iter().rfind(|invoked| invoked.actor == *actor);
        last.filter(|_| !Bug::InvokeStaleActor.is_planted())
    }

    /// Copies the latest outputs of a handler, before another one runs.
    pub(super) fn collect(&mut self, actor: &ActorId, outputs: &mut Outputs) {
        let latest = outputs.uncollected().iter();
        self.emitted.extend(latest.map(|output| (actor.clone(), output.clone())));
        outputs.collected = outputs.list.len();
    }

    /// Returns the outputs of all handlers in running order, once the outer one has returned.
    pub(in crate::actors) fn all_outputs<'a>(
        &'a self,
        outer: &'a ActorId,
        outputs: &'a Outputs,
    ) -> impl Iterator<Item = (&'a ActorId, &'a Output)> {
        let collected = self.emitted.iter().map(|(actor, output)| (actor, output));
        collected.chain(outputs.uncollected().iter().map(move |output| (outer, output)))
    }

    /// Counts one invocation or read.
    pub(super) fn count_call(&self) -> Result<(), Failure> {
        self.calls.update(|calls| calls + 1);
        within_budget(TRANSACTION_CALLS, self.calls.get(), CALLS_MAX)
    }

    /// Counts a record that was read or written.
    pub(super) fn count_bytes(&self, record: Option<&[u8]>) -> Result<(), Failure> {
        self.bytes.update(|bytes| bytes + record.unwrap_or_default().len() as u64);
        within_budget(TRANSACTION_BYTES, self.bytes.get(), BYTES_MAX)
    }

    /// Checks that the running handler may have a callee.
    pub(super) fn check_depth(&self) -> Result<(), Failure> {
        within_budget(TRANSACTION_DEPTH, self.callers.len() as u64 + 1, DEPTH_MAX)
    }

    /// Checks the number of all outputs, including those of the running handler.
    pub(super) fn check_outputs(&self, running: &Outputs, max: u64) -> Result<(), Failure> {
        let kept = (self.emitted.len() + running.uncollected().len()) as u64;
        let count = if kept > max { kept + running.excess() } else { kept };
        within_budget("outputs_max", count, max)
    }

    /// The watchdog starts anew with each callee, so it would never notice many slow ones.
    pub(super) fn check_time(&self) -> Result<(), Abort> {
        match &self.stopwatch {
            Some(stopwatch) if !Bug::RestartTimeout.is_planted() => {
                stopwatch.check().map_err(Abort::TooSlow)
            }
            _ => Ok(()),
        }
    }

    /// Fails the whole transaction. Only the first cause is kept.
    pub(super) fn abort(&self, cause: Abort) {
        if !Bug::CatchFailure.is_planted() {
            _ = self.abort.set(Box::new(cause));
        }
    }

    pub(super) fn is_aborted(&self) -> bool {
        self.abort.get().is_some()
    }

    /// Returns how a handler has really ended. After an abort, it has either unwound or caught the unwinding.
    #[inline]
    pub(in crate::actors) fn outcome(&mut self, handled: Result<(), Failed>) -> Result<(), Abort> {
        match self.abort.take() {
            Some(cause) => Err(*cause),
            None => Ok(handled?),
        }
    }
}

impl Abort {
    /// Returns the failure where there is no disk, no pause and no watchdog: in a test, and in format 1.
    pub(in crate::actors) fn into_failed(self) -> Failed {
        let Self::Failed(failed) = self else { unreachable!("only a primary has other causes") };
        failed
    }
}

fn within_budget(limit: &str, size: u64, max: u64) -> Result<(), Failure> {
    if Bug::UnlimitedTransaction.is_planted() { Ok(()) } else { at_most(limit, size, max) }
}
