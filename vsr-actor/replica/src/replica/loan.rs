//! The state machine while a blocking thread freezes it.

use super::{background::Job, control::FrozenBackup, machine::AnyMachine};
use crate::{Frozen, ReplicaError};
use std::time::Duration;
use tokio::sync::oneshot;
use vsr_core::{ProtocolPart, Record, Time};

/// Where a frozen state goes.
pub(super) enum Purpose {
    Snapshot(ProtocolPart),
    Backup(ProtocolPart, Box<Record>, oneshot::Sender<Option<FrozenBackup>>),
}

/// The state machine, its frozen state, and how long that took.
type Returned = (Box<dyn AnyMachine>, Result<Frozen, ReplicaError>, Duration);

pub(super) struct Loan {
    pub(super) job: Job<Returned>,
    pub(super) purpose: Purpose,
    /// The time of the last turn during the loan.
    pub(super) last_turn: Option<Time>,
}

impl Loan {
    /// Returns the time since the last turn, if it must not count towards a timeout. Another replica may have
    /// finished this snapshot, and be busy with a slow operation that this one could not start yet. A failover
    /// would gain nothing meanwhile, because no replica that is still encoding can reply.
    pub(super) fn excused_time(&mut self, now: Time) -> Duration {
        let last =
            self.last_turn.replace(now).filter(|_| matches!(self.purpose, Purpose::Snapshot(_)));
        last.map_or(Duration::ZERO, |last| Duration::from_nanos(now.0.saturating_sub(last.0)))
    }
}
