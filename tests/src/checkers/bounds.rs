//! J15: every data structure of a replica is bounded.

use super::Violation;
use std::collections::BTreeMap;
use vsr_core::{Limits, Replica, Status, StatusName, ViewNumber};

#[derive(Debug)]
pub(super) struct Bounds {
    log_ops_max: u64,
    logs: BTreeMap<usize, SeenLog>,
    pipeline_max: u64,
    room_max: usize,
}

/// A replica's log after its last step.
#[derive(Clone, Debug)]
struct SeenLog {
    view: (StatusName, ViewNumber),
    ops: u64,
    /// The length with which it was installed, as far as that was allowed.
    allowed: u64,
}

impl Bounds {
    pub(super) fn new(limits: &Limits) -> Self {
        // What is on its way between the limit and a snapshot that frees something.
        let beyond = limits.pipeline_ops_max + limits.turn_ops_max + 2 * limits.entry_ops_max as u64;
        Self {
            log_ops_max: limits.log_ops_max + limits.snapshot_interval_ops + beyond,
            logs: BTreeMap::new(),
            // One more may change the members.
            pipeline_max: limits.pipeline_ops_max + 1,
            room_max: limits.queue_ops_max.max(limits.forward_ops_max),
        }
    }

    /// Nothing may make a full log longer but a view's log, which is installed whole: then it may hold twice
    /// as much. A log that was not full may also take all the trimmed entries that its source has kept for it.
    pub(super) fn after_step(
        &mut self,
        replica: usize,
        status: &Status,
        core: &Replica,
    ) -> Result<(), Violation> {
        let grows =
            |what: &str| Err(Violation::new("J15 bounded", format!("replica {replica}, {what}: {status:?}")));
        let (max, view) = (self.log_ops_max, (status.status, status.log_view));
        let allowed_after =
            |before: u64| if before <= max { status.log_ops } else { status.log_ops.min(2 * max) };
        let seen = self.logs.entry(replica).or_insert(SeenLog { view, ops: 0, allowed: status.log_ops });
        if seen.view != view {
            // A restart finds the log that was allowed before.
            let allowed = allowed_after(seen.ops).max(seen.allowed.min(status.log_ops));
            (seen.view, seen.allowed) = (view, allowed);
        }
        seen.ops = status.log_ops;
        if status.log_ops > seen.allowed.max(max) {
            return grows("log");
        }
        if status.op.0 - status.commit.0 > self.pipeline_max {
            return grows("pipeline");
        }
        if core.room() > self.room_max {
            return grows("room");
        }
        Ok(())
    }
}
