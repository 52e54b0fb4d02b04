//! Drives a graceful shutdown from the replica's task. [`Shutdown`] tracks its phases.

use super::ReplicaTask;
use crate::{
    ReplicaError,
    callbacks::Host,
    replica::{background::Job, shutdown::Shutdown},
};
use std::time::Duration;
use vsr_core::{Input, Now};

impl ReplicaTask {
    /// Begins a shutdown, or hurries the one in progress. With `hand_over`, the replica first waits
    /// up to two heartbeat timeouts for the requests that it has accepted. A primary then waits as
    /// long again for another replica to take over.
    pub(super) fn begin_shutdown(&mut self, now: Now, hand_over: bool) {
        if let Some(shutdown) = &mut self.shutdown {
            if !hand_over {
                shutdown.hurry(now.monotonic);
            }
            return;
        }

        self.user.stop_accepting();
        self.requests.only_new_of = Some(self.user.own_session.clone());

        let patience = if hand_over { self.config.heartbeat_timeout * 2 } else { Duration::ZERO };
        self.shutdown = Some(Shutdown::new(now.monotonic, patience));
    }

    pub(in crate::replica) fn is_shutting_down(&self) -> bool {
        self.shutdown.is_some()
    }

    /// Moves a shutdown to its next phase if the current one is over. Returns whether the replica
    /// may stop.
    pub(super) fn advance_shutdown(&mut self, now: Now) -> Result<bool, ReplicaError> {
        let status = self.core.status();
        let is_idle = self.requests.pending.len() == 0 && self.user.close_if_idle();
        let wants_snapshot = self.wants_last_snapshot();

        let Some(shutdown) = &mut self.shutdown else { return Ok(false) };
        shutdown.note_waiting(self.user.host.as_deref().map_or(0, Host::waiting), now.monotonic);
        if shutdown.begin_leaving(&status, now.monotonic, is_idle) {
            // The replica has finished waiting for its requests. A primary now hands its role over, and any other declines it.
            if status.is_primary {
                self.telemetry.handing_over(&self.core, status.view);
            }
            self.follow_ups.push(Input::Leave);
            if self.restoring.is_some() {
                return Ok(false);
            }
            self.settle(now)?;
        }

        let Some(shutdown) = &mut self.shutdown else { return Ok(false) };
        Ok(shutdown.advance(&mut self.core, now.monotonic, wants_snapshot))
    }

    /// Returns whether a graceful stop should end with a snapshot.
    fn wants_last_snapshot(&self) -> bool {
        // This binary may have dropped a field that its predecessor needs after a rollback.
        let own = &self.user.machine.of_type;
        let may_drop_fields = own.named_since.is_some()
            && !own.can_log_results
            && own.version > self.core.status().version;

        let has_failed =
            self.writes.stalled.is_some() || self.background.snapshots.failed.is_some();
        !self.writes.are_relied_on && !may_drop_fields && !has_failed
    }

    /// Finishes the files beside the log, before a graceful stop.
    pub(super) async fn write_last_files(&mut self) -> Result<(), ReplicaError> {
        let types = self.user.machine.types().clone();
        if types.is_storing() {
            // A failure was logged already, and the next start completes the description from the log.
            Job::start(move || drop(types.store())).done().await;
        }

        if let Some(checkpoints) = &mut self.checkpoints {
            checkpoints.finish().await;
        }

        self.note_last().await
    }
}
