//! The reads that wait at a replica.

use super::machine::AnyMachine;
use crate::client::read_job::ReadJob;
use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};
use tokio::time::Instant;
use vsr_core::{Effect, Input, Now, OpNumber, ReadId, ReadKind, Refusal, Replica, StatusName};

/// A turn starts no further read after this time, so that many short reads cannot delay heartbeats.
const TURN_TIME_MAX: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct Reads {
    /// Reads that the protocol has not answered yet. Its `reads_max` bounds them.
    waiting: HashMap<ReadId, ReadJob>,
    /// The id that was last given to a read.
    last: ReadId,
    /// The stale reads of this turn, which see the state at its end, and those that wait for an operation.
    stale: Vec<ReadJob>,
    /// Reads that did not fit into their turn's time. Any later state is recent enough for them.
    postponed: VecDeque<ReadJob>,
    /// When this turn began to run reads.
    began: Option<Instant>,
}

impl Reads {
    /// Passes `jobs` to the protocol, and returns their count.
    pub(super) fn take(
        &mut self,
        jobs: &mut Vec<ReadJob>,
        now: Now,
        core: &mut Replica,
        effects: &mut Vec<Effect>,
    ) -> usize {
        let count = jobs.len();
        let mut highest_awaited = None;

        for job in jobs.drain(..) {
            // A stale read needs no confirmation from the protocol.
            let Some(kind) = job.kind else {
                self.stale.push(job);
                continue;
            };

            if let ReadKind::After(op) = kind {
                highest_awaited = highest_awaited.max(Some(op));
            }
            let id = self.next_id();
            self.waiting.insert(id, job);
            core.step(now, Input::Read { id, kind }, effects);
        }

        // A backup of an idle group would learn of the commit only with the next heartbeat. A read without
        // a caller makes it ask the primary now.
        if highest_awaited.is_some_and(|op| op > core.status().commit) && !core.is_primary() {
            core.step(
                now,
                Input::Read { id: self.next_id(), kind: ReadKind::Linearizable },
                effects,
            );
        }

        count
    }

    fn next_id(&mut self) -> ReadId {
        self.last.0 += 1;
        self.last
    }

    pub(super) fn remove(&mut self, id: ReadId) -> Option<ReadJob> {
        self.waiting.remove(&id)
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len() + self.postponed.len()
    }

    pub(super) fn has_postponed(&self) -> bool {
        !self.postponed.is_empty()
    }

    fn has_time(&mut self) -> bool {
        let now = Instant::now();
        now - *self.began.get_or_insert(now) < TURN_TIME_MAX
    }

    /// Runs a read on the state after `at`, or postpones it.
    pub(super) fn run(&mut self, job: ReadJob, machine: &dyn AnyMachine, at: OpNumber) {
        if self.postponed.is_empty() && self.has_time() {
            job.run(machine.state(), at);
        } else {
            self.postponed.push_back(job);
        }
    }

    /// Runs the stale and the postponed reads. All effects of the turn must have been carried out,
    /// so that the state includes the last applied operation.
    pub(super) fn end_turn(&mut self, core: &Replica, machine: &dyn AnyMachine) {
        if !self.stale.is_empty() || !self.postponed.is_empty() {
            let status = core.status();
            let is_recovering = status.status == StatusName::Recovering || !core.has_state();
            let is_due = |job: &mut ReadJob| {
                is_recovering || job.waits_for <= status.applied || !job.work.is_wanted()
            };
            self.postponed.extend(self.stale.extract_if(.., is_due));

            while self.has_time()
                && let Some(job) = self.postponed.pop_front()
            {
                if is_recovering {
                    job.refuse(Refusal::NoPrimary);
                } else {
                    job.run(machine.state(), status.applied);
                }
            }
        }

        self.began = None;
    }
}
