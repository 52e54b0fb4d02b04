//! The members of a group. `tracker` publishes them from the replica's task, and `reconfigure` has the
//! methods of a handle that read and change them.

mod reconfigure;
pub(super) mod tracker;

use crate::util::watch_cell::{WatchCell, Watcher};
use std::sync::Arc;
use vsr_core::{FaultTolerance, Membership, Replica, ReplicaId};

/// The members of a group, as one replica knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Members {
    /// The newest membership that this replica has adopted. Empty until the replica is in a group.
    pub now: Membership,
    /// Whether a quorum has entered that membership's epoch, which completes the reconfiguration.
    pub settled: bool,
    /// Replicas that have asked this replica to join the group.
    pub outside: Vec<ReplicaId>,
    /// The [version](crate::StateMachine::VERSION) of the state machine that each member's binary supports,
    /// if it was reported to this replica. Only the primary asks for it. The active version is in `now`.
    pub programs: Vec<(ReplicaId, u32)>,
    /// The members that [hold](crate::Config::hold_version) the active version, as far as reported.
    pub holding: Vec<ReplicaId>,
    /// The members of a group of actors that would run handlers again at their next start,
    /// as far as reported. That ends with their first snapshot after the group has begun to [log
    /// results](Membership::logs_results).
    pub replaying: Vec<ReplicaId>,
    /// How many more failures the group survives right now, and which voters and links are missing. `None`
    /// while this replica knows no primary with a quorum, and after it has stopped.
    pub fault_tolerance: Option<FaultTolerance>,
}

impl Members {
    pub(crate) fn of(core: &Replica) -> Self {
        Self {
            now: core.membership().cloned().unwrap_or_default(),
            settled: core.epoch_is_formed(),
            outside: core.outsiders().iter().map(|outsider| outsider.member.id).collect(),
            programs: core.builds(),
            holding: core.members_holding(),
            replaying: core.members_replaying(),
            fault_tolerance: core.fault_tolerance().cloned(),
        }
    }
}

/// Watches the members of a group. It returns copies, so holding a value never blocks the replica.
#[derive(Clone, Debug)]
pub struct WatchMembers(pub(crate) Watcher<Members>);

impl WatchMembers {
    /// Returns the current members.
    #[must_use]
    pub fn latest(&mut self) -> Members {
        self.0.latest()
    }

    /// Waits for a change that this watcher has not seen yet. Returns `None` once the replica's task has
    /// exited. Cancel-safe.
    pub async fn next(&mut self) -> Option<Members> {
        self.0.next().await
    }
}

pub(crate) type MembersCell = Arc<WatchCell<Members>>;
