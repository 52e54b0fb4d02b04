//! Serves snapshots in chunks, and keeps each one until its receiver finishes or times out (rule E2).
//!
//! A chunk of a state on disk is only a reference, which the host reads outside the replica's task. If chunks
//! are lost or their sender fails, any replica with the same snapshot continues at the same offset.

use super::Replica;
use crate::{
    id::{OpNumber, ReplicaId, Time},
    mutation::Mutation,
    snapshot::{Held, Piece, Snapshot},
};
use alloc::{sync::Arc, vec::Vec};
use core::{
    hash::{Hash, Hasher},
    time::Duration,
};

/// What each other replica is fetching from this one.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Served(Vec<(ReplicaId, Pin)>);

/// The maximum number of concurrent transfers, to members and to joining replicas.
const SERVED_MAX: usize = 80;

#[derive(Clone, Debug)]
struct Pin {
    /// The log from here on is needed.
    from: OpNumber,
    snapshot: Option<Arc<Snapshot>>,
    /// The pin expires at this time unless the receiver asks again.
    until: Time,
}

impl Served {
    /// Drops expired pins, and returns the lowest op-number that a receiver still needs.
    pub(crate) fn lowest(&mut self, now: Time) -> Option<OpNumber> {
        self.0.retain(|(_, pin)| pin.until > now);
        self.0.iter().map(|(_, pin)| pin.from).min()
    }

    /// Drops the pins below `through`. Their receivers must start again.
    pub(crate) fn release_through(&mut self, through: OpNumber) {
        self.0.retain(|(_, pin)| pin.from >= through);
    }

    fn with_digest(&self, digest: u128) -> Option<&Arc<Snapshot>> {
        let mut snapshots = self.0.iter().filter_map(|(_, pin)| pin.snapshot.as_ref());
        snapshots.find(|snapshot| snapshot.header().digest == digest)
    }
}

/// Ignores the timestamp, which the exhaustive search does not compare.
impl Hash for Pin {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Self { from, snapshot, until: _ } = self;
        (from, snapshot).hash(hasher);
    }
}

impl Replica {
    /// Returns how long one side of a transfer waits for the other. Requests rotate through all replicas, one
    /// per heartbeat interval.
    pub(super) fn transfer_timeout(&self) -> Duration {
        let round = self.config.heartbeat_interval * 2 * self.replicas() as u32;
        self.config.heartbeat_timeout.max(round)
    }

    /// Returns the next chunk for a replica whose log ends at `after`, if it needs a snapshot. It continues
    /// the snapshot that the replica has begun if that is still available, and otherwise starts the newest.
    pub(super) fn piece_for(
        &mut self,
        from: ReplicaId,
        after: OpNumber,
        held: Option<&Held>,
    ) -> Option<Piece> {
        let begun = held.and_then(|held| {
            let same = |snapshot: &&Arc<Snapshot>| snapshot.header().digest == held.digest;
            let newest = self.snapshot.as_ref().filter(same);
            let snapshot = newest.or_else(|| self.served.with_digest(held.digest))?;
            (held.offset < snapshot.header().bytes()).then(|| (snapshot.clone(), held.offset))
        });
        let newest = || self.snapshot.clone().filter(|_| after < self.log.base()).map(|newest| (newest, 0));
        let (snapshot, offset) = begun.or_else(newest)?;
        let piece = snapshot.piece(offset, self.config.limits.transfer_bytes_max);
        self.keep_for(from, snapshot.op(), Some(snapshot));
        Some(piece)
    }

    /// Pins the data that a replica is fetching. Otherwise a transfer that takes longer than two snapshots
    /// would never finish.
    pub(super) fn keep_for(&mut self, to: ReplicaId, from: OpNumber, snapshot: Option<Arc<Snapshot>>) {
        let until = self.now.monotonic.after(self.transfer_timeout());
        let forgetful = self.mutated(Mutation::TrimWhatIsFetched);
        self.served.0.retain(|(of, _)| *of != to);
        if !forgetful && self.served.0.len() < SERVED_MAX {
            self.served.0.push((to, Pin { from, snapshot, until }));
        }
    }
}
