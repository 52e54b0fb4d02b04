//! The part of checkpoints that runs on the replica's task.

use super::{CHANGES_SHARE, HAND_OVER_INTERVAL, LAYERS_MAX, checkpoint_of};
use crate::{
    ErrorChain, Frozen, ReplicaError, StorageError,
    replica::{
        background::{Job, Prepare},
        task::ReplicaTask,
    },
};
use vsr_core::{BlobError, Now, Time};
use vsr_disk::Checkpoint;

impl ReplicaTask {
    /// Freezes the changes for a checkpoint, unless the state needs a whole snapshot.
    pub(in crate::replica) fn begin_checkpoint(&mut self, now: Time) -> Option<Prepare> {
        let (checkpoints, machine) = (self.checkpoints.as_mut()?, self.user.machine.on_disk()?);
        let plan = machine.checkpoint()?;
        checkpoints.follow(
            &self.core,
            machine.records(),
            now,
            self.config.actor_memory_bytes / CHANGES_SHARE,
        );
        let previous = self.core.durable_snapshot().and_then(checkpoint_of).cloned();
        Some(Box::new(move || {
            previous.iter().for_each(Checkpoint::publish);
            let checkpoint =
                plan().map_err(|error| BlobError::new(ErrorChain(&*error).to_string()))?;
            let whole = checkpoint.full_snapshot();
            Ok((Frozen::new(move |to| checkpoint.write(to)), Some(whole)))
        }))
    }

    pub(in crate::replica) fn checkpoint_stalled(&self) -> Option<&StorageError> {
        self.checkpoints.as_ref()?.stall.reason()
    }

    /// Does what the records need at the end of a turn.
    pub(in crate::replica) fn tend_records(&mut self, now: Now) -> Result<(), ReplicaError> {
        let is_stopping = self.is_shutting_down();
        let Self { checkpoints: Some(checkpoints), core, config, .. } = self else { return Ok(()) };
        let Some(machine) = self.user.machine.on_disk() else { return Ok(()) };
        let (time, bytes_max) = (now.monotonic, (config.actor_memory_bytes / CHANGES_SHARE).max(1));
        checkpoints.follow(core, machine.records(), time, bytes_max);

        let was_stalled = checkpoints.stall.reason().is_some();
        checkpoints.take_outcomes(time);
        checkpoints.stall.watch_reads(machine.records(), time);
        if was_stalled && checkpoints.stall.reason().is_none() {
            core.retry_snapshot();
        }

        machine.release().into_iter().for_each(|layers| drop(Job::start(move || drop(layers))));
        if let Some(records) = machine.records() {
            if let Some(error) = records.fault() {
                return Err(StorageError::caused_by(DAMAGED, error.clone()).into());
            }
            checkpoints.scrub.advance(records, time);
            if let Some(error) = records.damage().filter(|_| !checkpoints.has_reported_damage) {
                checkpoints.has_reported_damage = true;
                tracing::error!(target: "vsr::actors", %error, "found damage that no call has needed yet: replace this replica's storage");
            }
        }
        if is_stopping {
            checkpoints.wind_down();
        } else if checkpoints.is_on_disk() {
            checkpoints.tidy(machine, &mut *self.writes.storage, core, config, now);
        }
        checkpoints.start_jobs(core, time);

        let unsaved = machine.unsaved();
        if unsaved.newest >= bytes_max
            || checkpoints.until_retired > 0 && machine.records().is_some()
        {
            core.request_snapshot();
        }
        let is_held = unsaved.layers >= LAYERS_MAX
            || unsaved.layers > 0 && unsaved.newest + unsaved.behind_first >= 2 * bytes_max;
        core.set_applying_held(is_held);

        let cannot_read = self.executing.has_failed_read()
            && checkpoints.stall.have_reads_failed_for(config.heartbeat_timeout, time);
        let is_stuck = cannot_read
            || is_held && self.background.snapshots.failed.is_some()
            || self.executing.waits_for_disk();
        let is_short = machine.disk_status().is_nearly_full() && core.status().unready.is_none();
        let may_hand_over = core.is_primary() && time >= checkpoints.next_hand_over;
        if may_hand_over && (is_stuck || is_short && checkpoints.space.take_hand_over(time)) {
            checkpoints.next_hand_over = time.after(HAND_OVER_INTERVAL);
            tracing::warn!(target: "vsr::actors", "calls wait for this primary's disk, so it hands over if it can");
            drop(core.hand_over(now, None, &mut self.effects));
        }
        Ok(())
    }
}

const DAMAGED: &str = "cannot go on with damaged actors. After a restart, this replica fetches them from the other \
    replicas; a group of one needs its backup";
