//! Retries the restore of a snapshot while the disk is failing or full.

use super::{ReplicaTask, Restore};
use crate::{
    ErrorChain, ReplicaError,
    replica::{control::Control, status::Publisher},
};
use std::time::Duration;
use tokio::time::timeout;

/// The first and the longest pause before a restore is retried after a storage error. The pause
/// grows because each attempt may fill the disk.
const RESTORE_RETRY: Duration = Duration::from_millis(250);
const RESTORE_RETRY_MAX: Duration = Duration::from_secs(30);

impl ReplicaTask {
    /// Restores a snapshot. If the disk fails while actors are loaded, retries until the restore
    /// succeeds or the replica is shut down.
    pub(super) async fn restore_with_retries(
        &mut self,
        (mut machine, snapshot): Restore,
        publisher: &Publisher,
    ) -> Result<(), ReplicaError> {
        let mut pause = RESTORE_RETRY;
        let mut snapshot_write = None;

        loop {
            let restored = self.restore((machine.take(), snapshot.clone())).await;
            let Err(ReplicaError::Storage(error)) = &restored else { return restored };
            let Some(checkpoints) = &self.checkpoints else { return restored };
            if error.needs_a_person() {
                return restored;
            }

            tracing::error!(target: "vsr::actors", error = %ErrorChain(error), "the replica waits for its disk");
            publisher.publish(&self.core.status(), Some(error));

            // The old records may occupy the space that the restore needs. But a restart depends on
            // them until the received snapshot is durable in the log, so that write goes first.
            if snapshot_write.is_some_and(|sequence| self.writes.is_durable(sequence)) {
                checkpoints.need_no_records();
            }
            checkpoints.remove_unneeded().done().await;
            if snapshot_write.is_none() {
                snapshot_write = self.append_ahead(snapshot.op())?;
            }

            if timeout(pause, self.shutdown_requested()).await.is_ok() {
                return restored;
            }
            pause = (2 * pause).min(RESTORE_RETRY_MAX);
        }
    }

    /// Waits until a shutdown is requested. Other commands are kept for the next turn.
    async fn shutdown_requested(&mut self) {
        while self.shutdown.is_none() {
            match self.inbox.mailbox.control.try_recv() {
                Ok(Control::Shutdown { .. }) => return,
                Ok(other) => self.inbox.control.push(other),
                // Waiting on the channel would replace the waker of the inbox.
                Err(_) => tokio::time::sleep(RESTORE_RETRY).await,
            }
        }
    }
}
