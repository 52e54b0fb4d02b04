//! Takes and restores snapshots. Other threads encode, write and read the state.

use super::{
    background::{Job, Prepare},
    loan::Purpose,
    machine::{AnyMachine, StateReader, restore},
    replay::unordered::UnorderedReplies,
    task::ReplicaTask,
};
use crate::{
    ReplicaError, StorageError,
    codec::Description,
    error::called,
    replica::control::{BackupCheckpoint, FrozenBackup},
    storage::BackupReader,
};
use std::{future::pending, sync::Arc, time::Instant};
use tokio::sync::oneshot;
use vsr_core::{Incarnation, Input, Membership, Now, OpNumber, ProtocolPart, Record, Snapshot};

/// A state up to this size is restored on the task, because that is faster than waking a thread.
const SMALL_BYTES: u64 = 64 << 10;

impl ReplicaTask {
    /// Starts a snapshot of the state and of the protocol's part.
    pub(super) fn take_snapshot(&mut self, op: OpNumber) -> Result<(), ReplicaError> {
        // A snapshot that was installed in the meantime makes this one unnecessary.
        let Some(part) = self.core.protocol_part(op) else {
            self.core.set_applying_paused(false);
            return Ok(());
        };

        self.user.machine.enter_version(self.core.version_at(op.next()));
        if let Some(replies) = &mut self.user.machine.unordered_replies {
            let durable = self.core.durable_snapshot().map(|snapshot| snapshot.op());
            replies.begin(op, durable.unwrap_or_default());
        }

        self.telemetry.snapshot_begun(&self.core, op);
        let now = self.clock.now().monotonic;
        match self.begin_checkpoint(now) {
            Some(prepare) => self.write_snapshot(part, prepare),
            None => self.freeze(Purpose::Snapshot(part)),
        }
    }

    /// Starts writing a frozen state or a checkpoint on another thread.
    pub(super) fn write_snapshot(
        &mut self,
        part: ProtocolPart,
        prepare: Prepare,
    ) -> Result<(), ReplicaError> {
        let stage = called("stage", || self.writes.storage.stage())?;
        let on_disk = self.checkpoints.as_ref().is_some_and(|checkpoints| checkpoints.is_on_disk());
        self.background.snapshots.write(
            part,
            prepare,
            stage,
            self.user.machine.types().clone(),
            on_disk,
        );
        Ok(())
    }

    /// Freezes the state for a backup. Answers `None` if the state is not available now.
    pub(super) fn freeze_for_backup(
        &mut self,
        result: oneshot::Sender<Option<FrozenBackup>>,
    ) -> Result<(), ReplicaError> {
        let part =
            self.core.part_of_copy().filter(|_| self.restoring.is_none() && self.loan.is_none());
        let (Some(part), Some(membership)) = (part, self.core.membership()) else {
            drop(result.send(None));
            return Ok(());
        };

        let record = self.record_for_backup(membership, part.op());
        self.user.machine.enter_version(membership.version);
        self.freeze(Purpose::Backup(part, Box::new(record), result))
    }

    /// Returns a durable checkpoint that includes `op`, or requests one.
    pub(super) fn checkpoint_for_backup(&mut self, op: OpNumber) -> BackupCheckpoint {
        let is_on_disk =
            self.checkpoints.as_ref().is_some_and(|checkpoints| checkpoints.is_on_disk())
                && self.core.logs_results();
        if !is_on_disk {
            return BackupCheckpoint::None;
        }

        self.snapshot_through(op, &Description::default())
    }

    /// Returns a durable snapshot that includes `op` as a backup with these `types`, or requests one.
    pub(super) fn snapshot_through(
        &mut self,
        op: OpNumber,
        types: &Description,
    ) -> BackupCheckpoint {
        let Some(membership) = self.core.membership() else { return BackupCheckpoint::None };

        if let Some(snapshot) = self.core.durable_snapshot().filter(|snapshot| snapshot.op() >= op)
        {
            let record = self.record_for_backup(membership, snapshot.op());
            return BackupCheckpoint::Ready(BackupReader::new(&record, snapshot.whole(), types));
        }

        self.core.request_snapshot();
        self.checkpoints.iter_mut().for_each(|checkpoints| checkpoints.hurry_through(op));
        match &self.background.snapshots.failed {
            Some(error) => BackupCheckpoint::Failed(StorageError::new(format!(
                "cannot take a checkpoint, so use another replica: {error}"
            ))),
            None => BackupCheckpoint::NotYet,
        }
    }

    fn record_for_backup(&self, membership: &Membership, op: OpNumber) -> Record {
        let status = self.core.status();
        let own = membership.everybody().find(|member| member.id == status.replica);
        Record {
            cluster: self.config.cluster,
            group: self.config.group,
            replica: status.replica,
            incarnation: own.map_or(Incarnation(0), |member| member.incarnation),
            membership: Some(membership.clone()),
            formed: true,
            view: status.view,
            log_view: status.log_view,
            start_op: op,
        }
    }

    /// Steps the protocol with the background work that has finished since the last turn.
    pub(super) fn take_background_results(&mut self, now: Now) -> Result<(), ReplicaError> {
        if let Some((op, written)) = self.background.snapshots.take() {
            let state = written?.map(|snapshot| {
                let state = snapshot.state().clone();
                self.core.snapshot_written(snapshot);
                state
            });
            self.core.step(now, Input::SnapshotTaken { op, state }, &mut self.effects);
        }

        if let Some(staged) = self.background.staging.take() {
            self.core.step(now, staged, &mut self.effects);
        }

        while let Some((to, message)) = self.background.chunks.take() {
            match message {
                Ok(message) => {
                    self.core.chunk_loaded(to, &message);
                    self.send(to, message)?;
                }
                Err(reason) => {
                    self.telemetry.piece_unreadable(&self.core, to, &reason);
                    self.core.chunk_failed(to);
                }
            }
        }

        Ok(())
    }

    /// Installs a snapshot, or leaves it to [`restore`](Self::restore) if it is large or the state machine is
    /// lent. Later effects then wait for it.
    pub(super) fn install(&mut self, snapshot: Arc<Snapshot>) -> Result<(), ReplicaError> {
        self.user.machine.version = self.core.version_at(snapshot.op().next());
        self.user.machine.reply_digest.iter_mut().for_each(|digest| digest.skip_interval());
        if let Some(replies) = &mut self.user.machine.unordered_replies {
            *replies = UnorderedReplies::after(snapshot.op());
        }

        let uses_disk =
            self.checkpoints.as_ref().is_some_and(|checkpoints| checkpoints.is_on_disk());
        if snapshot.state().len() > SMALL_BYTES || uses_disk || self.loan.is_some() {
            // The state machine is taken away now, so that nothing mistakes the old state for the new one.
            self.restoring =
                Some((self.loan.is_none().then(|| self.user.machine.lend()), snapshot));
            return Ok(());
        }

        let state = StateReader::new(snapshot.state());
        let types = self.user.machine.types().clone();
        self.timed("restore", self.user.machine.of_type.name, |task| {
            restore(task.user.machine.get_mut(), &types, state)
        })?;
        self.installed()
    }

    /// Restores a large snapshot on a blocking thread, so that other tasks keep running. If the future is
    /// dropped, the thread stops reading and drops the state machine.
    pub(super) async fn restore(
        &mut self,
        (machine, snapshot): (Option<Box<dyn AnyMachine>>, Arc<Snapshot>),
    ) -> Result<(), ReplicaError> {
        self.end_loan().await?;
        let mut machine = machine.unwrap_or_else(|| self.user.machine.lend());

        // `wanted` lives in this future, so dropping the future cancels the thread's reads.
        let wanted = Arc::new(());
        let is_wanted = Arc::downgrade(&wanted);
        let types = self.user.machine.types().clone();
        let mut job = Job::start(move || {
            let began = Instant::now();
            let restored = restore(
                &mut *machine,
                &types,
                StateReader::new(snapshot.state()).while_wanted(is_wanted),
            );
            (machine, restored, began.elapsed())
        });
        job.done().await;

        drop(wanted);
        let Some(Some((machine, restored, took))) = job.take() else {
            // The runtime is shutting down, and will drop this task.
            return pending().await;
        };

        self.user.machine.give_back(machine);
        self.callback_took("restore", self.user.machine.of_type.name, took);
        restored?;
        self.installed()
    }

    /// Restarts the survey on the restored state, and answers the requests that the snapshot
    /// covers.
    fn installed(&mut self) -> Result<(), ReplicaError> {
        self.survey.start_over();
        let answered = self.requests.snapshot_installed(&self.core, &mut self.telemetry);
        answered.and(self.send_replies())
    }
}
