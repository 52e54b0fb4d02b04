//! The state is frozen on the replica's task, and everything else that makes a snapshot of it happens beside the task.

use crate::{ReplicaError, StateMachine, control::Copy, panics::called, replica::task::ReplicaTask};
use std::any::type_name;
use vsr_core::{Incarnation, Input, Now, OpNumber, Record};

impl<M: StateMachine> ReplicaTask<M> {
    /// Freezes the state, and what the protocol adds to it.
    pub(crate) fn take_snapshot(&mut self, op: OpNumber) -> Result<(), ReplicaError> {
        // A state that was installed since the protocol asked made this snapshot useless.
        let Some(part) = self.core.protocol_part(op) else { return Ok(()) };
        self.machine.version = self.core.version_at(op.next());
        let frozen = self.timed("snapshot", type_name::<M>(), |task| task.machine.freeze())?;
        self.telemetry.snapshot_begun(&self.core, op);
        let stage = called("stage", || self.writes.storage.stage())?;
        self.background.snapshots.write(part, frozen, stage, self.machine.types().clone());
        Ok(())
    }

    /// The state as it is now, for a backup. `None`: there is none yet.
    pub(crate) fn copy_state(&mut self) -> Result<Option<Copy>, ReplicaError> {
        let part = self.core.part_of_copy().filter(|_| self.restoring.is_none());
        let (Some(part), Some(membership)) = (part, self.core.membership()) else { return Ok(None) };
        let status = self.core.status();
        let own = membership.everybody().find(|it| it.id == status.replica);
        let record = Record {
            cluster: self.config.cluster,
            group: self.config.group,
            replica: status.replica,
            incarnation: own.map_or(Incarnation(0), |it| it.incarnation),
            membership: Some(membership.clone()),
            formed: true,
            view: status.view,
            log_view: status.log_view,
            start_op: part.op(),
        };
        self.machine.version = membership.version;
        let frozen = self.timed("snapshot", type_name::<M>(), |task| task.machine.freeze())?;
        Ok(Some(Copy { record, part, frozen, types: self.machine.types().clone() }))
    }

    /// What the background has got done since the last turn.
    #[cold]
    #[inline(never)]
    pub(crate) fn hear_background(&mut self, now: Now) -> Result<(), ReplicaError> {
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
        while let Some((to, message)) = self.background.pieces.take() {
            match message {
                Ok(message) => self.timed("send_vsr", "Message", |task| task.send(to, message))?,
                Err(reason) => self.telemetry.piece_unreadable(&self.core, to, &reason),
            }
        }
        Ok(())
    }
}
