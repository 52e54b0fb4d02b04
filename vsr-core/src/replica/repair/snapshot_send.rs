//! Serves snapshots in chunks.
//!
//! A chunk of a state on disk is only a reference, which the host reads outside the replica's task. If chunks
//! are lost or their sender fails, any replica with the same snapshot continues at the same offset.

use super::lost_state::requested_snapshot;
use crate::{
    id::{Hash, OpNumber, ReplicaId},
    mutation::RuleSwitch,
    replica::Replica,
    snapshot::{Held, Piece, Snapshot},
};
use alloc::sync::Arc;
use core::time::Duration;

impl Replica {
    /// Returns how long one side of a transfer waits for the other. Requests rotate through all replicas, one
    /// per heartbeat interval.
    pub(crate) fn transfer_timeout(&self) -> Duration {
        let round = self.config.heartbeat_interval * 2 * self.replicas() as u32;
        self.config.heartbeat_timeout.max(round)
    }

    /// Returns the newest snapshot or a pinned one, by its digest.
    pub(crate) fn snapshot_with(&self, digest: u128) -> Option<&Arc<Snapshot>> {
        let newest = self.snapshot.as_ref().map(Snapshot::whole);
        newest
            .filter(|snapshot| snapshot.header().digest == digest)
            .or_else(|| self.served.with_digest(digest))
    }

    /// Returns the next chunk for a replica whose log ends at `after`, if it needs a snapshot. It continues
    /// the snapshot that the replica has begun if that is still available, and otherwise starts the newest.
    pub(crate) fn piece_for(
        &mut self,
        from: ReplicaId,
        (after, hash): (OpNumber, Hash),
        held: Option<&Held>,
    ) -> Option<Piece> {
        let begun = held.and_then(|held| {
            let snapshot = self.snapshot_with(held.digest)?;
            (held.offset < snapshot.header().bytes()).then(|| (snapshot.clone(), held.offset))
        });

        let is_needed = match requested_snapshot((after, hash)) {
            Some(op) => begun.is_some() || self.ensure_snapshot_of(op),
            None => {
                after < self.log.base() && self.trimmed_log(after, hash).is_none()
                    || self.snapshot_replaces_requests(after)
            }
        };
        let newest = || {
            self.snapshot
                .as_ref()
                .filter(|_| is_needed)
                .map(|snapshot| (snapshot.whole().clone(), 0))
        };
        let (snapshot, offset) = begun.or_else(newest)?;

        let piece = snapshot.piece(offset, self.config.limits.transfer_bytes_max);
        self.keep_for(from, snapshot.op(), Some((snapshot, offset)));
        Some(piece)
    }

    /// Returns whether the newest snapshot includes `op`. If not, takes one as soon as that would (rule F14).
    fn ensure_snapshot_of(&mut self, op: OpNumber) -> bool {
        let is_included = self.snapshot.as_ref().is_some_and(|snapshot| snapshot.op() >= op);
        if !is_included
            && self.commits.emitted() >= op
            && !self.switched_off(RuleSwitch::NoSnapshotOnRequest)
        {
            self.request_snapshot();
        }
        is_included
    }
}
