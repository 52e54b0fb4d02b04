//! The reads that wait at a replica.

use crate::client::read_job::ReadJob;
use std::{any::Any, collections::HashMap};
use vsr_core::{Effect, Input, Now, ReadId, ReadKind, Refusal, Replica, StatusName};

#[derive(Default)]
pub(super) struct Reads {
    /// Reads that the protocol has not answered yet. Its `reads_max` bounds them.
    waiting: HashMap<ReadId, ReadJob>,
    last: ReadId,
    /// The stale reads of this turn, which see the state at its end, and those that wait for an operation.
    stale: Vec<ReadJob>,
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
        let (count, mut wanted) = (jobs.len(), None);
        for job in jobs.drain(..) {
            let Some(kind) = job.kind else {
                self.stale.push(job);
                continue;
            };
            if let ReadKind::After(op) = kind {
                wanted = wanted.max(Some(op));
            }
            let id = self.next_id();
            self.waiting.insert(id, job);
            core.step(now, Input::Read { id, kind }, effects);
        }
        // A backup of an idle group would learn of the commit only with the next heartbeat. A read without
        // a caller makes it ask the primary now.
        if wanted.is_some_and(|op| op > core.status().commit) && !core.is_primary() {
            core.step(now, Input::Read { id: self.next_id(), kind: ReadKind::Linearizable }, effects);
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
        self.waiting.len()
    }

    /// Runs the stale reads. All effects of the turn must be done, so that `state` reflects the applied op.
    pub(super) fn serve_stale(&mut self, core: &Replica, state: &dyn Any) {
        if self.stale.is_empty() {
            return;
        }
        let status = core.status();
        let is_recovering = status.status == StatusName::Recovering;
        let is_done =
            |job: &mut ReadJob| is_recovering || job.waits_for <= status.applied || !job.work.is_wanted();
        for job in self.stale.extract_if(.., is_done) {
            if is_recovering {
                job.refuse(Refusal::NoPrimary);
            } else {
                job.run(state, status.applied);
            }
        }
    }
}
