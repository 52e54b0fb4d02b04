//! Rule B8: under one primary, replicated time advances with that primary's monotonic clock to within 1%,
//! whatever the wall clock does. Only the first operation of a view may jump, after the group was stopped.

use super::Violation;
use std::collections::BTreeMap;
use vsr_core::{Entry, Event, Now, OpNumber, Status, Time, ViewNumber, Write};

/// The last operation that a replica proposed.
#[derive(Clone, Copy, Debug)]
struct Proposed {
    boot: u64,
    view: ViewNumber,
    op: OpNumber,
    timestamp: u64,
    at: Time,
}

/// When a primary that logs results has executed its requests. A result keeps that time, however late it is proposed.
#[derive(Clone, Debug, Default)]
struct Executions {
    boot: u64,
    view: ViewNumber,
    /// By the first operation of each work.
    times: BTreeMap<OpNumber, Time>,
    /// The operation that the latest result is meant to become.
    last: OpNumber,
}

#[derive(Debug)]
pub(super) struct SteadyTime {
    proposed: Vec<Option<Proposed>>,
    executions: Vec<Executions>,
    /// The first operations of the current turn's proposals, and their entries.
    announced: Vec<OpNumber>,
    written: Vec<Entry>,
}

impl SteadyTime {
    pub(super) fn new(replicas: usize) -> Self {
        Self {
            proposed: vec![None; replicas],
            executions: vec![Executions::default(); replicas],
            announced: Vec::new(),
            written: Vec::new(),
        }
    }

    /// A replica has taken a work, whose results will follow the end of its log.
    pub(super) fn on_work(
        &mut self,
        replica: usize,
        boot: u64,
        now: Now,
        status: &Status,
        results: usize,
    ) {
        let executions = &mut self.executions[replica];
        if (executions.boot, executions.view) != (boot, status.view) {
            *executions = Executions { boot, view: status.view, ..Executions::default() };
        }
        executions.times.insert(status.op.next(), now.monotonic);
        executions.last = OpNumber(status.op.0 + results as u64);
    }

    pub(super) fn on_event(&mut self, event: &Event) {
        if let Event::PrepareSent { first, .. } = event {
            self.announced.push(*first);
        }
    }

    /// An entry may wait for a window before it is sent, but it is written in the turn that proposes it.
    pub(super) fn on_write(&mut self, write: &Write) {
        let proposed = write.entries.iter().filter(|entry| self.announced.contains(&entry.first()));
        self.written.extend(proposed.cloned());
    }

    pub(super) fn after_turn(
        &mut self,
        replica: usize,
        boot: u64,
        now: Now,
    ) -> Result<(), Violation> {
        self.announced.clear();
        let entries = std::mem::take(&mut self.written);
        entries.iter().try_for_each(|entry| self.on_proposal(replica, boot, now, entry))
    }

    fn on_proposal(
        &mut self,
        replica: usize,
        boot: u64,
        now: Now,
        entry: &Entry,
    ) -> Result<(), Violation> {
        let view = entry.view();
        let last = self.proposed[replica].filter(|last| last.boot == boot && last.view == view);

        let at = self.executions[replica].time_of(boot, entry).unwrap_or(now.monotonic);
        self.proposed[replica] =
            Some(Proposed { boot, view, op: entry.last(), timestamp: entry.last_timestamp(), at });
        let displaced = self.executions[replica].displaced_by(boot, entry);
        last.map_or(Ok(()), |last| last.check(entry, at, displaced))
    }
}

impl Executions {
    /// Returns the number of results that are never proposed, because this entry ends the epoch before them.
    fn displaced_by(&self, boot: u64, entry: &Entry) -> u64 {
        if (self.boot, self.view) != (boot, entry.view()) || !entry.is_boundary() {
            return 0;
        }
        self.last.next().0.saturating_sub(entry.first().0)
    }

    /// Returns `None` for an entry that holds no results.
    fn time_of(&self, boot: u64, entry: &Entry) -> Option<Time> {
        if (self.boot, self.view) != (boot, entry.view()) || entry.is_boundary() {
            return None;
        }
        self.times.range(..=entry.first()).next_back().map(|(_, time)| *time)
    }
}

impl Proposed {
    /// Every operation takes a nanosecond of its own, including the `displaced` ones between the two entries.
    fn check(&self, entry: &Entry, at: Time, displaced: u64) -> Result<(), Violation> {
        let passed = at.0 - self.at.0;
        let gained = entry.timestamp(0).saturating_sub(self.timestamp);
        let slack = passed / 100 + 1;
        if (passed.saturating_sub(slack)..=passed + slack + displaced).contains(&gained) {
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
