//! The last step of a turn: publishes the replica's status to its watchers and clients.

use super::ReplicaTask;
use crate::{
    ReplicaError,
    replica::{limits::keep_limits, status::Publisher},
};
use vsr_core::{StatusName, Unready};

impl ReplicaTask {
    /// Publishes changes of the status to watchers and clients.
    pub(super) fn publish_status(&mut self, publisher: &Publisher) -> Result<(), ReplicaError> {
        self.adopt_limits();
        self.telemetry.flows(self.core.flows());

        let status = self.core.status();
        if publisher.publish(&status, self.writes.stalled.as_ref().or(self.checkpoint_stalled())) {
            self.telemetry.status(&status);
        }

        let has_primary = matches!(status.unready, None | Some(Unready::Behind { .. }));
        self.endpoint.set_behind(has_primary && status.applied < status.commit_target);

        if status.status == StatusName::Normal {
            self.endpoint.announce(status.view, status.primary);
            if status.is_primary {
                for (to, message) in
                    self.exchange.announcements(status.view, &self.core, &mut self.user.machine)
                {
                    self.send(to, message)?;
                }
            }
        }

        if self.user.machine.of_type.version > 0 {
            self.endpoint.announce_version(self.core.membership().map(|_| status.version));
        }
        Ok(())
    }

    /// Adopts the group's limits once they are known. A replica that joins learns them only from
    /// its first membership.
    fn adopt_limits(&mut self) {
        if self.formed_with.get().is_none()
            && let Some(membership) = self.core.membership()
        {
            keep_limits(
                &mut self.config,
                membership.limits,
                &self.formed_with,
                &self.writes.persisted,
            );
            self.requests.pending.sessions_max = membership.limits.sessions_max as usize;
        }
    }
}
