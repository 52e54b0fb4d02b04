//! The part of checkpoints that runs on the replica's task.

use super::{
    CHANGES_SHARE, Checkpoints, HAND_OVER_INTERVAL, LAYERS_MAX, checkpoint_of,
    pacing::Backlog,
    shortages::{REPORT, Room},
};
use crate::{
    Config, ErrorChain, Frozen, ReplicaError, StorageError,
    replica::{
        background::{Job, Prepare},
        task::ReplicaTask,
    },
};
use vsr_core::{BlobError, Message, Now, ReplicaId, Time};
use vsr_disk::Checkpoint;

/// A report of a shortage holds for at least this many heartbeat timeouts.
const REPORT_TIMEOUTS: u32 = 4;

impl Checkpoints {
    pub(in crate::replica) fn note_shortages(
        &mut self,
        messages: &[Message],
        config: &Config,
        now: Time,
    ) {
        let is_of_group =
            |message: &&Message| (message.cluster, message.group) == (config.cluster, config.group);

        for message in messages.iter().filter(is_of_group) {
            if message.as_crash_report() == Some(REPORT) {
                let until = now.after(config.heartbeat_timeout * REPORT_TIMEOUTS);
                self.shortages.note_report(message.from, until);
            } else {
                self.shortages.note_other_message(message.from, now);
            }
        }
    }
}

impl ReplicaTask {
    /// Reports this replica's shortage of space if a report is due. Reports precede other messages,
    /// so that a new primary knows of the shortage before its view begins.
    #[inline]
    pub(in crate::replica) fn report_shortage(
        &mut self,
        to: ReplicaId,
    ) -> Result<(), ReplicaError> {
        if let Some(checkpoints) = &mut self.checkpoints
            && checkpoints.shortages.is_own
            && checkpoints.shortages.take_due_report(
                to,
                self.clock.now().monotonic,
                self.config.heartbeat_timeout,
            )
        {
            return self.user.send_vsr(to, self.core.crash_report_message(REPORT.into()));
        }
        Ok(())
    }

    /// Freezes the changes for a checkpoint, unless the state needs a whole snapshot.
    pub(in crate::replica) fn begin_checkpoint(&mut self, now: Time) -> Option<Prepare> {
        let checkpoints = self.checkpoints.as_mut()?;
        let machine = self.user.machine.on_disk()?;
        let plan = machine.checkpoint()?;
        checkpoints.follow(
            &self.core,
            machine.records(),
            now,
            self.config.actor_memory_bytes / CHANGES_SHARE,
        );

        let previous = self.core.durable_snapshot().and_then(checkpoint_of).cloned();
        let pace = checkpoints.pacing.pace.clone();
        Some(Box::new(checkpoints.pacing.paced(move || {
            previous.iter().for_each(Checkpoint::publish);
            let checkpoint =
                plan().map_err(|error| BlobError::new(ErrorChain(&*error).to_string()))?;
            let whole = checkpoint.full_snapshot();
            Ok((Frozen::new(move |to| pace.run(|| checkpoint.write(to))), Some(whole)))
        })))
    }

    pub(in crate::replica) fn checkpoint_stalled(&self) -> Option<&StorageError> {
        self.checkpoints.as_ref()?.stall.reason()
    }

    /// Advances the background work on the records at the end of a turn, bounds the unsaved
    /// changes, and hands the primary's role over if this replica's disk holds up the group.
    pub(in crate::replica) fn tend_records(&mut self, now: Now) -> Result<(), ReplicaError> {
        let is_stopping = self.is_shutting_down();
        let Self { checkpoints: Some(checkpoints), core, config, .. } = self else { return Ok(()) };
        let Some(machine) = self.user.machine.on_disk() else { return Ok(()) };

        let time = now.monotonic;
        let bytes_max = (config.actor_memory_bytes / CHANGES_SHARE).max(1);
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
            let damage = records.damage();
            let was_reported =
                std::mem::replace(&mut checkpoints.has_reported_damage, damage.is_some());
            if let Some(error) = damage.filter(|_| !was_reported) {
                tracing::error!(target: "vsr::actors", %error, "found damage that no call has needed yet: replace this replica's storage");
            }
        }

        if is_stopping {
            checkpoints.wind_down();
        } else if checkpoints.is_on_disk() {
            checkpoints.tidy(machine, &mut *self.writes.storage, core, config, now);
        }
        checkpoints.start_jobs(core, time);

        // A paused clock stands still while a job runs, so no request could gain anything.
        if self.clock.has_advanced() {
            checkpoints.pacing.adjust(core.last_applied(), || Backlog {
                unsaved: machine.unsaved(),
                bytes_max,
                durable: checkpoints.seen,
                is_snapshot_late: core.snapshot_is_late(),
                is_erasing: !checkpoints.erasing.is_idle(),
                is_rewriting: !checkpoints.rewriting.is_idle(),
                is_disk_nearly_full: machine.disk_status().is_nearly_full(),
            });
        }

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

        checkpoints.shortages.is_own = machine.disk_status().is_nearly_full();
        let room = checkpoints.shortages.room(core, time, config.heartbeat_timeout);
        machine.disk_status().is_quorum_short = matches!(room, Room::InNoQuorum);
        machine.disk_status().has_room_elsewhere =
            matches!(room, Room::Elsewhere(_) | Room::Likely);

        let successor = match room {
            Room::Elsewhere(successor) if core.status().unready.is_none() => Some(successor),
            _ => is_stuck.then_some(None),
        };
        if let Some(successor) = successor
            && core.is_primary()
            && time >= checkpoints.next_hand_over
        {
            checkpoints.next_hand_over = time.after(HAND_OVER_INTERVAL);
            tracing::warn!(target: "vsr::actors", "calls wait for this primary's disk, so it hands over if it can");
            drop(core.hand_over_at_any_rate(now, successor, &mut self.effects));
        }
        Ok(())
    }
}

const DAMAGED: &str = "cannot go on with damaged actors. After a restart, this replica fetches them from the other \
    replicas; a group of one needs its backup";
