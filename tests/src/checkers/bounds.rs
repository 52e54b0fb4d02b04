//! J15: every data structure of a replica is bounded.

use super::Violation;
use std::collections::BTreeMap;
use vsr_core::{Limits, Replica, Status, StatusName, ViewNumber};

#[derive(Debug)]
pub(super) struct Bounds {
    log_ops_max: u64,
    /// How long the log of each replica was when it came to its status and view.
    installed: BTreeMap<usize, (StatusName, ViewNumber, u64)>,
    pipeline_max: u64,
    room_max: usize,
}

impl Bounds {
    pub(super) fn new(limits: &Limits) -> Self {
        // What is on its way between the limit and a snapshot that frees something.
        let beyond =
            limits.pipeline_ops_max + limits.turn_ops_max + 2 * limits.entry_ops_max as u64;
        Self {
            log_ops_max: limits.log_ops_max + limits.snapshot_interval_ops + beyond,
            installed: BTreeMap::new(),
            // One more may change the members.
            pipeline_max: limits.pipeline_ops_max + 1,
            room_max: limits.queue_ops_max.max(limits.forward_ops_max),
        }
    }

    /// Nothing may make a full log longer but a view's log, which is installed whole: then it may hold twice
    /// as much.
    pub(super) fn after_step(
        &mut self,
        replica: usize,
        status: &Status,
        core: &Replica,
    ) -> Result<(), Violation> {
        let grows = |what: &str| {
            Err(Violation::new("J15 bounded", format!("replica {replica}, {what}: {status:?}")))
        };
        let installed = self.installed.entry(replica).or_insert((
            status.status,
            status.log_view,
            status.log_ops,
        ));
        if (installed.0, installed.1) != (status.status, status.log_view) {
            *installed = (status.status, status.log_view, status.log_ops);
        }
        if status.log_ops > installed.2.clamp(self.log_ops_max, 2 * self.log_ops_max) {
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
