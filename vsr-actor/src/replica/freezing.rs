//! Freezes the state for a snapshot or a backup.
//!
//! Encoding a large state with serde takes longer than a heartbeat timeout. The state machine is therefore
//! lent to a blocking thread, while the protocol runs with applying paused.

use super::{
    background::Job,
    control::FrozenBackup,
    state_machine::{Machine, freeze},
    task::ReplicaTask,
};
use crate::{Frozen, ReplicaError, StateMachine, util::panics::called};
use std::{
    any::type_name,
    future::pending,
    time::{Duration, Instant},
};
use tokio::sync::oneshot;
use vsr_core::{Input, ProtocolPart, Record, Time};

/// Where a frozen state goes.
pub(super) enum Purpose {
    Snapshot(ProtocolPart),
    Backup(ProtocolPart, Box<Record>, oneshot::Sender<Option<FrozenBackup>>),
}

/// The state machine, while a blocking thread freezes it.
pub(super) struct Loan<M> {
    pub(super) job: Job<(M, Result<Frozen, ReplicaError>, Duration)>,
    purpose: Purpose,
    /// The time of the last turn during the loan.
    last_turn: Option<Time>,
}

impl<M> Loan<M> {
    /// Returns the time since the last turn, if it must not count towards a timeout. Another replica may have
    /// finished this snapshot, and be busy with a slow operation that this one could not start yet. A failover
    /// would gain nothing meanwhile, because no replica that is still encoding can reply.
    pub(super) fn excused_time(&mut self, now: Time) -> Duration {
        let last = self.last_turn.replace(now).filter(|_| matches!(self.purpose, Purpose::Snapshot(_)));
        last.map_or(Duration::ZERO, |last| Duration::from_nanos(now.0.saturating_sub(last.0)))
    }
}

impl<M: StateMachine> ReplicaTask<M> {
    /// Freezes the state now, or lends the state machine for that.
    pub(super) fn freeze(&mut self, purpose: Purpose) -> Result<(), ReplicaError> {
        let version = self.user.machine.version;
        let lends = Machine::<M>::is_slow_to_freeze() && self.user.can_send_without_machine();
        self.core.set_applying_paused(lends);
        if lends {
            self.follow_ups.extend(self.user.machine.next_tick_changed()?.map(Input::NextTick));
            let machine = self.user.machine.lend();
            let job = Job::start_now(move || {
                let began = Instant::now();
                let frozen = freeze(&machine, version);
                (machine, frozen, began.elapsed())
            });
            self.loan = Some(Box::new(Loan { job, purpose, last_turn: None }));
            return Ok(());
        }
        let began = Instant::now();
        let frozen = freeze(self.user.machine.state(), version);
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
        let Some((machine, frozen, took)) = self.loan.as_mut().and_then(|loan| loan.job.take().flatten())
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

    fn use_frozen(&mut self, purpose: Purpose, frozen: Frozen, took: Duration) -> Result<(), ReplicaError> {
        self.callback_took("snapshot", type_name::<M>(), took);
        if took > self.config.slow_callback {
            self.telemetry.snapshot_slow(took, M::CLONE_FOR_SNAPSHOT.is_some());
        }
        self.user.machine.check_names(&frozen);
        let types = self.user.machine.types().clone();
        match purpose {
            Purpose::Snapshot(part) => {
                let stage = called("stage", || self.writes.storage.stage())?;
                self.background.snapshots.write(part, frozen, stage, types);
            }
            Purpose::Backup(part, record, result) => {
                drop(result.send(Some(FrozenBackup { record: *record, part, frozen, types })));
            }
        }
        Ok(())
    }
}
