//! Repairs a replica whose state is damaged while its log is intact (rule F14).
//!
//! Votes and acknowledgements are promises about the log, and not about the state. So such a replica keeps all of
//! them: it votes, sends its log in a view change, acknowledges entries and serves them to others. It only does
//! nothing that needs the state. It applies no operation, serves no client and no snapshot, and
//! [declines to lead](crate::replica::failover::declining).
//!
//! As a backup it fetches a snapshot that is at least as new as its own, and a source that has none takes one. A
//! snapshot within the log replaces only the state, because the entries above it may have been acknowledged. One
//! beyond the log is installed as by any lagging replica. Until that write is durable, the storage names the old
//! snapshot, so a restart finds the damage again.

use crate::{
    event::Ignored,
    id::{Hash, OpNumber},
    mutation::RuleSwitch,
    replica::Replica,
    snapshot::Arrived,
};

/// A request for a snapshot asks for the log from its start, with this in the upper half of the hash. Earlier releases
/// answer with their newest snapshot if they have trimmed their log.
const WANTS_SNAPSHOT: u128 = (u64::MAX as u128) << 64;

/// Returns the op-number and the hash with which a `GetState` asks for a snapshot that includes `op`.
pub(super) fn snapshot_request(op: OpNumber) -> (OpNumber, Hash) {
    (OpNumber(0), Hash(WANTS_SNAPSHOT | u128::from(op.0)))
}

/// The inverse of [`snapshot_request`].
pub(super) fn requested_snapshot((after, hash): (OpNumber, Hash)) -> Option<OpNumber> {
    let is_request = after == OpNumber(0) && hash.0 & WANTS_SNAPSHOT == WANTS_SNAPSHOT;
    is_request.then_some(OpNumber(hash.0 as u64))
}

impl Replica {
    /// Returns `false` from [`start_without_state`](Self::start_without_state) until a snapshot has arrived. The state
    /// machine must not be read meanwhile.
    #[must_use]
    #[inline]
    pub fn has_state(&self) -> bool {
        self.lost_state.is_none()
    }

    /// Starts the transfer of a backup that has no state. Runs at every heartbeat interval.
    pub(crate) fn fetch_lost_state(&mut self) {
        if !self.has_state() && self.transfer.is_none() {
            self.fetch_missing(self.primary_of(self.view), OpNumber(0));
        }
    }

    /// Whether a backup takes the entries that it lacks. Without a state, only a snapshot can make room in its log, and a
    /// feed that waited for room would hold that up.
    pub(crate) fn takes_missing_entries(&self) -> bool {
        self.has_state()
            || !self.log_is_oversized() && !self.switched_off(RuleSwitch::GapWaitsForState)
    }

    /// Whether a backup asks for entries, rather than for its lost state. The group may need its acknowledgements, and
    /// an earlier release may not have a snapshot for a long time.
    pub(super) fn asks_for_entries(&self) -> bool {
        let has_gap =
            self.transfer.as_ref().is_some_and(|transfer| self.log.op() < transfer.target);
        self.has_state() || has_gap && self.incoming.is_none() && self.takes_missing_entries()
    }

    /// Takes the state of a snapshot that the log already reaches, and keeps the log.
    pub(super) fn adopt_state(&mut self, arrived: Arrived) -> Result<(), Ignored> {
        let snapshot = &arrived.snapshot;
        if self.log.hash_at(snapshot.op()) != Some(snapshot.hash()) {
            return Err(Ignored::ChainBroken);
        }
        if self.switched_off(RuleSwitch::CutLogAtRepair) {
            self.replace_log(arrived);
            return Ok(());
        }

        // A snapshot holds only committed operations.
        self.set_commit(snapshot.op());
        self.durability.snapshot_taken(snapshot.clone());
        self.resume_from(arrived);
        Ok(())
    }
}
