//! The ways in which a replica's process can fail.

use super::{Host, Watch};
use crate::{
    checkers::Violation,
    disk::{Failure, Fate},
    states::States,
};
use vsr_core::Write;

impl Host {
    /// The storage engine gives up, and the process with it.
    pub(crate) fn fail(&mut self, failure: Failure, watch: &mut Watch<'_>) {
        let id = self.id();
        watch.trace.note(|| format!("  {id} fails: {failure}"));
        watch.checkers.on_failure(failure);
        self.failed = Some(failure);
        self.core = None;
    }

    /// A flush fails. A careful engine ends its process; a careless one flushes again (rule F6).
    pub(crate) fn fail_flush(&mut self, watch: &mut Watch<'_>) {
        if self.disk.retries_failed_flush() {
            self.disk.forget_pending();
        } else {
            self.disk.fail_flush();
            self.fail(Failure::FlushFailed, watch);
        }
    }

    /// A crash: the process is gone, and what was not durable has its fate.
    pub(crate) fn crash(&mut self, fate: Fate) {
        self.core = None;
        self.crash_after = None;
        if self.failed == Some(Failure::FlushFailed) && self.disk.is_open() {
            // What is left of a process that has ended by itself. Its machine is up.
            self.disk.end(fate);
        } else {
            self.disk.crash_with(fate);
        }
        self.disk_changed = true;
        self.states = States::default();
        self.waiters.clear();
        self.readers.clear();
        self.effects.clear();
        self.follow_ups.clear();
    }

    /// The file log refuses a record whose log view falls, and stops the replica (rule F4).
    pub(super) fn check_record(&self, write: &Write) -> Result<(), Violation> {
        let Some((stored, next)) = self.disk.record().zip(write.record.as_deref()) else {
            return Ok(());
        };
        if next.log_view >= stored.log_view || next.is_removed() {
            return Ok(());
        }
        let what =
            format!("{} writes the log view {} over {}", self.id(), next.log_view, stored.log_view);
        Err(Violation::new("F4 record", what))
    }
}
