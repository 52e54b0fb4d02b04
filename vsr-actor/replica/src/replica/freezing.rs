//! Freezes the state for a snapshot or a backup.
//!
//! Encoding a large state with serde takes longer than a heartbeat timeout. The state machine is therefore
//! lent to a blocking thread, while the protocol runs with applying paused.

use super::{
    background::Job,
    control::FrozenBackup,
    loan::{Loan, Purpose},
    machine::freeze,
    task::ReplicaTask,
};
use crate::{Frozen, ReplicaError};
use std::{
    future::pending,
    time::{Duration, Instant},
};
use vsr_core::Input;

impl ReplicaTask {
    /// Freezes the state now, or lends the state machine for that.
    pub(super) fn freeze(&mut self, purpose: Purpose) -> Result<(), ReplicaError> {
        let version = self.user.machine.version;
        let lends =
            self.user.machine.of_type.is_slow_to_freeze() && self.user.sends_without_machine;
        self.core.set_applying_paused(lends);

        if lends {
            // The state machine cannot be asked for its next tick while it is lent, so ask now.
            self.follow_ups.extend(self.user.machine.next_tick_changed()?.map(Input::NextTick));
            let machine = self.user.machine.lend();
            let job = Job::start_now(move || {
                let began = Instant::now();
                let frozen = freeze(&*machine, version);
                (machine, frozen, began.elapsed())
            });
            self.loan = Some(Box::new(Loan { job, purpose, last_turn: None }));
            return Ok(());
        }

        let began = Instant::now();
        let frozen = freeze(self.user.machine.get(), version);
        let took = began.elapsed();
        if took > self.config.heartbeat_interval {
            // The other replicas take their snapshots at the same operation.
            self.was_held(took);
        }
        self.use_frozen(purpose, frozen?, took)
    }

    /// Takes the state machine back if its thread is done, and resumes applying.
    pub(super) fn end_loan_if_done(&mut self) -> Result<(), ReplicaError> {
        // A job ends without a result only if the runtime is shutting down, which drops this task.
        let Some((machine, frozen, took)) =
            self.loan.as_mut().and_then(|loan| loan.job.take().flatten())
        else {
            return Ok(());
        };

        self.user.machine.give_back(machine);
        self.core.set_applying_paused(false);
        self.loan.take().map_or(Ok(()), |loan| self.use_frozen(loan.purpose, frozen?, took))?;
        self.send_replies()
    }

    /// Waits until the state machine is back. The protocol does not run meanwhile.
    pub(super) async fn end_loan(&mut self) -> Result<(), ReplicaError> {
        let Some(loan) = &mut self.loan else { return Ok(()) };
        loan.job.done().await;
        self.end_loan_if_done()?;
        if self.loan.is_some() { pending().await } else { Ok(()) }
    }

    fn use_frozen(
        &mut self,
        purpose: Purpose,
        frozen: Frozen,
        took: Duration,
    ) -> Result<(), ReplicaError> {
        self.callback_took("snapshot", self.user.machine.of_type.name, took);
        if took > self.config.slow_callback {
            self.telemetry.snapshot_slow(took, self.user.machine.of_type.clones_for_snapshot);
        }
        self.user.machine.check_names(&frozen);

        match purpose {
            Purpose::Snapshot(part) => {
                self.write_snapshot(part, Box::new(|| Ok((frozen, None))))?
            }
            Purpose::Backup(part, record, result) => {
                let types = self.user.machine.types().clone();
                drop(result.send(Some(FrozenBackup { record: *record, part, frozen, types })));
            }
        }
        Ok(())
    }
}
