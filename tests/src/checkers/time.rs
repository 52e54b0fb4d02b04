//! Rule B8: under one primary, replicated time advances with that primary's monotonic clock to within 1%,
//! whatever the wall clock does. Only the first operation of a view may jump, after the group was stopped.

use super::Violation;
use vsr_core::{Body, Entry, Message, Now, OpNumber, Time, ViewNumber};

/// The last operation that a replica proposed.
#[derive(Clone, Copy, Debug)]
struct Proposed {
    boot: u64,
    view: ViewNumber,
    op: OpNumber,
    timestamp: u64,
    at: Time,
}

#[derive(Debug)]
pub(super) struct SteadyTime(Vec<Option<Proposed>>);

impl SteadyTime {
    pub(super) fn new(replicas: usize) -> Self {
        Self(vec![None; replicas])
    }

    /// What a replica sent in a turn that began at `now`.
    pub(super) fn on_sent(
        &mut self,
        replica: usize,
        (boot, logs_results): (u64, bool),
        now: Now,
        message: &Message,
    ) -> Result<(), Violation> {
        let Body::Prepare { entry, .. } = &message.body else { return Ok(()) };
        let view = message.view;
        let last = self.0[replica].filter(|last| last.boot == boot && last.view == view);
        if entry.view() != view || last.is_some_and(|last| entry.first() <= last.op) {
            return Ok(()); // It was proposed before, and is sent again.
        }
        // A result keeps the time at which its request was executed.
        if logs_results {
            return Ok(());
        }
        let at = now.monotonic;
        self.0[replica] =
            Some(Proposed { boot, view, op: entry.last(), timestamp: entry.last_timestamp(), at });
        last.map_or(Ok(()), |last| last.check(entry, at))
    }
}

impl Proposed {
    fn check(&self, entry: &Entry, at: Time) -> Result<(), Violation> {
        let passed = at.0 - self.at.0;
        let gained = entry.timestamp(0).saturating_sub(self.timestamp);
        if gained.abs_diff(passed) <= passed / 100 + 1 {
            return Ok(());
        }
        let what = format!(
            "{} comes {passed} ns after {}, and replicated time has gained {gained} ns",
            entry.first(),
            self.op
        );
        Err(Violation::new("B8 steady time", what))
    }
}
