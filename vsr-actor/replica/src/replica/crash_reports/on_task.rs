//! The handling of crash reports on the replica's task.

use super::{CrashReports, REPORT_INTERVAL};
use crate::{ReplicaError, replica::task::ReplicaTask};
use vsr_core::{Body, FlowKind, Message, ReplicaId};

impl ReplicaTask {
    /// Sends a report ahead of `message` if one is due. A new primary has it before its view begins.
    #[inline]
    pub(in crate::replica) fn report_crashes(
        &mut self,
        to: ReplicaId,
        message: &Message,
    ) -> Result<(), ReplicaError> {
        let CrashReports { culprits, due } = &mut self.crash_reports;
        if !culprits.is_alert() {
            return Ok(());
        }

        let now = self.clock.now().monotonic;
        let is_view_change = matches!(
            message.body,
            Body::StartViewChange | Body::DoViewChange(_) | Body::StartView(_)
        ) || message.flow_kind() == Some(FlowKind::Invitation);
        if !is_view_change && due.get(&to).is_some_and(|due| now < *due) {
            return Ok(());
        }
        due.insert(to, now.after(REPORT_INTERVAL));
        if is_view_change {
            culprits.stay_careful();
        }

        let Some(report) = culprits.report() else { return Ok(()) };
        self.user.send_vsr(to, self.core.crash_report_message(report.into()))
    }
}
