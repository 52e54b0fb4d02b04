//! Lets the primary's host execute requests before they are logged, so that the log carries their results
//! (rules L1–L3).
//!
//! A result takes the place of its request, with the same origin. It depends on all earlier results, so a
//! commit must skip none of them. All state of this module is in [`Primary`](super::normal::Primary), and
//! ends with the view.

use crate::{
    effect::Effect,
    heads::Origin,
    id::{Now, OpNumber, Time},
    mutation::RuleSwitch,
    replica::{Mode, Replica},
    run::Run,
    work::Work,
};
use alloc::{collections::VecDeque, sync::Arc, vec::Vec};
use bytes::Bytes;
use core::ops::Range;

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Execution {
    /// Nothing is executed until this operation is applied (rules L1 and L3).
    barrier: OpNumber,
    /// Whether the host holds the results of this view that are not applied yet.
    is_continued: bool,
    /// Requests that have left the queue, and how many of them have a result.
    taken: Option<(Arc<Run>, usize)>,
    /// The number of the latest work that the host was given.
    works: u64,
    lent: Option<Lent>,
    /// Results that wait for room in the pipeline, with their timestamps.
    results: VecDeque<(Run, u64)>,
}

/// The work that the host is executing.
#[derive(Clone, Copy, Debug, Hash)]
struct Lent {
    since: Time,
    /// Whether it ends with registrations that may evict a session.
    may_evict: bool,
}

impl Execution {
    /// Creates the state for a view whose log ends at `inherited`.
    pub(crate) fn after(inherited: OpNumber) -> Self {
        Self { barrier: inherited, ..Self::default() }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.taken.is_none() && self.results.is_empty()
    }
}

impl Replica {
    /// Returns whether the group [logs results](crate::Membership::logs_results) in this epoch.
    #[must_use]
    #[inline]
    pub fn logs_results(&self) -> bool {
        self.membership.as_ref().is_some_and(crate::Membership::logs_results)
    }

    /// Returns whether [`take_work`](Self::take_work) is worth calling.
    #[must_use]
    pub fn has_work(&self) -> bool {
        let Mode::Primary(primary) = &self.mode else { return false };
        let execution = &primary.execution;
        self.logs_results()
            && primary.may_propose()
            && (execution.taken.is_some() || primary.queue.has_admitted())
            && execution.lent.is_none()
            && execution.results.is_empty()
            && self.commits.last_applied() >= execution.barrier
            && !self.awaits_older_binary()
            && !self.awaits_clocks()
    }

    /// Returns the next requests to execute, if this is the primary of a group that logs results. Call it
    /// after each turn, when all effects have been performed. Only one work is out at a time.
    ///
    /// # Panics
    /// Panics in the same cases as [`step`](Self::step).
    pub fn take_work(&mut self, now: Now, effects: &mut Vec<Effect>) -> Option<Work> {
        let mut work = None;
        if self.has_work() {
            self.within(now, effects, |replica| work = replica.next_work());
        }
        work
    }

    fn execution(&mut self) -> Option<&mut Execution> {
        match &mut self.mode {
            Mode::Primary(primary) => Some(&mut primary.execution),
            _ => None,
        }
    }

    fn next_work(&mut self) -> Option<Work> {
        let (run, done) = match &self.execution()?.taken {
            Some(taken) => taken.clone(),
            None => (Arc::new(self.build_run()?), 0),
        };
        let (left, skipped, may_evict) = self.plan_work(&run, done);

        let timestamp = self.replicated_now();
        self.compare_clocks(timestamp);

        let outstanding = left.len() + self.requests_beside_work();
        let since = self.now.monotonic;
        let keeps = self.switched_off(RuleSwitch::KeepUnloggedResults);
        let execution = self.execution()?;
        execution.taken = Some((run.clone(), done));
        execution.lent = Some(Lent { since, may_evict });
        execution.works += 1;
        // The host may still hold results of an earlier view that were never logged. The first work
        // of a view tells it to discard them (rule L2).
        let starts_over = !core::mem::replace(&mut execution.is_continued, true) && !keeps;

        Some(Work {
            number: execution.works,
            view: self.view,
            starts_over,
            version: self.version(),
            result_generation: self.result_generation(),
            first: self.log.op().next(),
            timestamp,
            result_bytes_max: self.config.limits.operation_bytes_max,
            outstanding,
            items: Vec::with_capacity(left.len()),
            bytes: Vec::with_capacity(run.body().len()),
            run,
            left,
            skipped,
        })
    }

    fn requests_beside_work(&self) -> usize {
        let Mode::Primary(primary) = &self.mode else { return 0 };
        let unapplied = self.log.op().0 - self.commits.last_applied().0;
        primary.queue.len() + unapplied as usize
    }

    /// Returns the requests from `start` on that may be executed now, those among them that the commit will
    /// skip, and whether the last ones may evict a session.
    ///
    /// A commit skips the requests of an evicted session, but later results would depend on them. So the
    /// requests behind a registration that may evict wait until it is applied (rule L3).
    fn plan_work(&self, run: &Run, start: usize) -> (Range<usize>, Vec<usize>, bool) {
        let Mode::Primary(primary) = &self.mode else { return Default::default() };
        let is_full = self.sessions.len() + primary.queue.registering.len()
            > self.config.replicated.sessions_max as usize
            && !self.switched_off(RuleSwitch::ExecutePastEviction);

        let mut end = start;
        let mut skipped = Vec::new();
        let mut may_evict = false;
        while end < run.len() {
            match run.origin(end) {
                Origin::Register { .. } => {
                    may_evict = is_full;
                    skipped.push(end);
                }
                _ if may_evict => break,
                Origin::Request { session, .. } if self.sessions.last(session).is_none() => {
                    skipped.push(end)
                }
                _ => {}
            }
            end += 1;
        }
        (start..end, skipped, may_evict)
    }

    /// Takes the results of a work. Requests without a result are offered again. End a turn after this.
    ///
    /// The results of an earlier view are dropped, and their clients resend the requests (rule L2).
    pub fn executed(&mut self, work: Work) {
        let limits = &self.config.limits;
        let log_end = self.log.op();
        let Mode::Primary(primary) = &mut self.mode else { return };
        let execution = &mut primary.execution;
        let is_awaited = work.view == self.view && work.number == execution.works;
        let Some(lent) = execution.lent.take_if(|_| is_awaited) else { return };

        let Work { run, left, timestamp, bytes, items, .. } = work;
        let Some(last) = items.len().checked_sub(1) else { return };
        self.time.follow(timestamp.saturating_add(last as u64), lent.since);

        // Later requests may belong to a session that this registration evicts, so they wait until
        // it is applied (rule L3).
        if lent.may_evict
            && items
                .iter()
                .any(|(_, index)| index.is_some_and(|index| is_registration(&run, index)))
        {
            execution.barrier = OpNumber(log_end.0 + items.len() as u64);
        }

        // The extra parts of large results take op-numbers too, which moves the forwarded requests
        // to later ones.
        if primary.forwarded_through > log_end {
            primary.forwarded_through.0 +=
                items.iter().filter(|(_, index)| index.is_none()).count() as u64;
        }

        let mut rest = &items[..];
        let mut body = &bytes[..];
        while !rest.is_empty() {
            let (count, length) = next_entry(rest, limits.entry_ops_max, limits.entry_bytes_max);
            let heads = rest[..count].iter().map(|(length, index)| match *index {
                Some(index) => (run.origin(index), *length, run.trace(index)),
                None => (Origin::Tick, *length, None),
            });
            let timestamp = timestamp.saturating_add((items.len() - rest.len()) as u64);
            execution
                .results
                .push_back((Run::new(Bytes::copy_from_slice(&body[..length]), heads), timestamp));
            rest = &rest[count..];
            body = &body[length..];
        }

        execution.taken = (left.start < run.len()).then_some((run, left.start));
    }

    /// Gives up the work that is out, if any, and makes the next one [start over](Work::starts_over). That
    /// waits until all results so far are applied. A host calls this if it has lost track of them.
    pub fn start_work_over(&mut self) {
        let log_end = self.log.op();
        let Some(execution) = self.execution() else { return };
        let waiting: usize = execution.results.iter().map(|(run, _)| run.len()).sum();
        execution.barrier = OpNumber(log_end.0 + waiting as u64);
        execution.is_continued = false;
        execution.lent = None;
    }

    /// Proposes the waiting results, as far as the pipeline, the log and the storage have capacity.
    pub(crate) fn propose_results(&mut self) {
        while self.next_results_fit() && !self.has_no_room() {
            let Some((run, timestamp)) =
                self.execution().and_then(|execution| execution.results.pop_front())
            else {
                return;
            };
            self.propose_run_at(run, timestamp);
        }
    }

    fn next_results_fit(&self) -> bool {
        let Mode::Primary(primary) = &self.mode else { return false };
        let limits = &self.config.limits;
        let uncommitted = self.log.op().0 - self.commit.0;
        primary.execution.results.front().is_some_and(|(run, _)| {
            primary.may_propose()
                && uncommitted + run.len() as u64 <= limits.pipeline_ops_max
                && primary.pipeline_bytes + run.body().len() <= limits.pipeline_bytes_max
        })
    }
}

fn is_registration(run: &Run, index: usize) -> bool {
    matches!(run.origin(index), Origin::Register { .. })
}

/// Returns the number and total size of the first results that fit in one entry.
fn next_entry(
    items: &[(usize, Option<usize>)],
    ops_max: usize,
    bytes_max: usize,
) -> (usize, usize) {
    let mut count = 0;
    let mut bytes = 0;
    for (length, _) in items.iter().take(ops_max) {
        if count > 0 && bytes + length > bytes_max {
            break;
        }
        count += 1;
        bytes += length;
    }
    (count, bytes)
}
