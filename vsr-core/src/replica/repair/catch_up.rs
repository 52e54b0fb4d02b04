//! Keeps what other replicas need to catch up: the snapshot that one is fetching, and the entries that the
//! log has trimmed since (rule E2).
//!
//! These entries are in memory, outside the log and its limits, so a slow replica never blocks the others.
//! They may grow as large as the snapshot, unless the host [bounds their memory](crate::replica::memory). A transfer
//! then finishes, however long it takes, if clients write more slowly than the link carries data.

use crate::{
    event::Event,
    id::{Hash as LogHash, OpNumber, ReplicaId, Time},
    log::{ENTRY_BYTES, Log, Point},
    mutation::{Mutation, RuleSwitch},
    replica::Replica,
    snapshot::Snapshot,
};
use alloc::{sync::Arc, vec::Vec};
use core::hash::{Hash, Hasher};

/// The maximum number of concurrent transfers, to members and to joining replicas.
const PINS_MAX: usize = 80;

/// Entries stay for this many transfer timeouts after the last request. The time in which their receiver is
/// unreachable does not count, because it may be restoring its snapshot.
const GRACE_TIMEOUTS: u32 = 10;

/// A transfer may pause for one more timeout for every this many bytes that it has moved.
const BYTES_PER_TIMEOUT: u64 = 16 << 20;

/// A transfer of actors on disk keeps entries up to the size of the whole state divided by this,
/// because the state can be far larger than memory.
const WHOLE_SHARE: u64 = 8;

/// What this replica keeps for the others.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Served {
    pins: Vec<Pin>,
    /// Committed entries that end where the log begins.
    trimmed: Log,
    /// The memory that `trimmed` uses.
    bytes: u64,
    /// The unreachable members for which nothing is kept, because they have missed too much.
    given_up: Vec<ReplicaId>,
}

#[derive(Clone, Debug)]
struct Pin {
    to: ReplicaId,
    /// The entries after this operation are needed.
    from: OpNumber,
    /// The snapshot, and when it is released unless the receiver asks again.
    snapshot: Option<(Arc<Snapshot>, Time)>,
    /// Whether the receiver has asked for anything. If not, it is only unreachable.
    has_asked: bool,
    until: Time,
}

/// Ignores the timestamps, which the exhaustive search does not compare.
impl Hash for Pin {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Self { to, from, snapshot, has_asked, until: _ } = self;
        (to, from, snapshot.as_ref().map(|(snapshot, _)| snapshot), has_asked).hash(hasher);
    }
}

fn memory<'a>(entries: impl Iterator<Item = &'a crate::Entry>) -> u64 {
    entries.map(|entry| ENTRY_BYTES + (entry.bytes() + entry.heads_bytes()) as u64).sum()
}

impl Served {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn with_digest(&self, digest: u128) -> Option<&Arc<Snapshot>> {
        let mut snapshots = self.pins.iter().filter_map(|pin| Some(&pin.snapshot.as_ref()?.0));
        snapshots.find(|snapshot| snapshot.header().digest == digest)
    }

    fn release_through(&mut self, op: OpNumber) {
        let base = self.trimmed.base();
        if op >= self.trimmed.op() {
            self.bytes = 0;
        } else if op > base {
            self.bytes -=
                memory(self.trimmed.entries_after(base).take_while(|entry| entry.last() <= op));
        }
        self.trimmed.trim_through(op);
    }
}

impl Replica {
    /// Pins the data that a replica is fetching. Otherwise a transfer that takes longer than two snapshots
    /// would never finish. A snapshot comes with the offset that the replica has reached.
    pub(crate) fn keep_for(
        &mut self,
        to: ReplicaId,
        from: OpNumber,
        snapshot: Option<(Arc<Snapshot>, u64)>,
    ) {
        let snapshot = snapshot
            .map(|(snapshot, offset)| (snapshot, self.now.monotonic.after(self.patience(offset))));
        let pin = Pin { to, from, snapshot, has_asked: true, until: self.end_of_grace() };

        self.served.pins.retain(|pin| pin.to != to);
        if !self.mutated(Mutation::TrimWhatIsFetched) && self.served.pins.len() < PINS_MAX {
            self.served.pins.push(pin);
        }
    }

    /// Reports that the host could not read a chunk for `to`. If a newer snapshot exists, that replica gets it
    /// next, because a [checkpoint](Snapshot::with_whole_state) that was replaced cannot be read again.
    pub fn chunk_failed(&mut self, to: ReplicaId) {
        self.give_up_unreadable_feed(to);

        let failed =
            self.served.pins.iter().find(|pin| pin.to == to).and_then(|pin| pin.snapshot.clone());
        let Some((failed, _)) = failed else { return };

        for pin in &mut self.served.pins {
            pin.snapshot.take_if(|(snapshot, _)| Arc::ptr_eq(snapshot, &failed));
        }
    }

    /// Returns how long a transfer that has got this far may pause. It would otherwise start again, because no other
    /// replica has the same checkpoint.
    pub(crate) fn patience(&self, bytes: u64) -> core::time::Duration {
        self.transfer_timeout() * (1 + bytes / BYTES_PER_TIMEOUT).min(GRACE_TIMEOUTS.into()) as u32
    }

    fn end_of_grace(&self) -> Time {
        self.now.monotonic.after(self.transfer_timeout() * GRACE_TIMEOUTS)
    }

    /// Returns the trimmed entries if they continue a log that ends at `after`. An empty log is continued by a
    /// snapshot, because that is how a replica asks for one.
    pub(crate) fn trimmed_log(&self, after: OpNumber, hash: LogHash) -> Option<(&Log, Point)> {
        let trimmed = &self.served.trimmed;
        let is_kept =
            OpNumber(0) < after && after < trimmed.op() && trimmed.op() == self.log.base();

        // Equal op-numbers do not prove equal logs, so the hash must match too (rule D7).
        let start = is_kept.then(|| trimmed.point_at(after))??;
        (start.hash == hash).then_some((trimmed, start))
    }

    /// Trims the log, and keeps the entries that other replicas need.
    pub(crate) fn trim_and_keep(&mut self, through: OpNumber) {
        self.renew_pins();
        self.pin_for_absent_members();

        let base = self.log.base();
        let needed = self.served.pins.iter().map(|pin| pin.from.max(base)).min();
        if let Some(start) = needed.filter(|op| *op < through).and_then(|op| self.log.point_at(op))
        {
            let served = &mut self.served;
            // The kept entries must be one chain, so older ones that end elsewhere are dropped.
            if (served.trimmed.op(), served.trimmed.end().hash) != (start.op, start.hash) {
                served.trimmed.restart(start);
                served.bytes = 0;
            }

            let entries =
                || self.log.entries_after(start.op).take_while(|entry| entry.last() <= through);
            served.bytes += memory(entries());
            entries().for_each(|entry| served.trimmed.append(entry.clone()));
        }

        self.log.trim_through(through);
        self.release_unneeded();
    }

    /// Frees what no replica needs any more. Called in each turn.
    #[inline]
    pub(crate) fn review_pins(&mut self) {
        self.served.trimmed.free_some();
        if !self.served.pins.is_empty() || !self.served.given_up.is_empty() {
            self.renew_pins();
            self.release_unneeded();
        }
    }

    fn is_absent(&self, id: ReplicaId) -> bool {
        self.others().any(|place| self.id_of(place) == id) && !self.is_up(id)
    }

    fn renew_pins(&mut self) {
        let now = self.now.monotonic;
        let until = self.end_of_grace();
        let mut pins = core::mem::take(&mut self.served.pins);
        let mut given_up = core::mem::take(&mut self.served.given_up);

        pins.retain_mut(|pin| {
            pin.snapshot.take_if(|(_, until)| *until <= now);
            // An unreachable receiver may be busy restoring its snapshot, so its grace period
            // starts again.
            if self.is_absent(pin.to) {
                pin.until = until;
            }
            pin.until > now
        });

        given_up.retain(|id| self.is_absent(*id));
        self.served.pins = pins;
        self.served.given_up = given_up;
    }

    /// A member that is restarting should not need a snapshot when it returns.
    fn pin_for_absent_members(&mut self) {
        if self.absent_bytes_max() == 0 || self.switched_off(RuleSwitch::KeepNothingForAbsent) {
            return;
        }

        let from = self.log.base();
        let until = self.end_of_grace();

        let Served { pins, given_up, .. } = &self.served;
        let is_new =
            |id: &ReplicaId| !given_up.contains(id) && pins.iter().all(|pin| pin.to != *id);
        let absent = self.others().map(|place| self.id_of(place)).filter(|id| !self.is_up(*id));

        let pin = |to| Pin { to, from, snapshot: None, has_asked: false, until };
        let new: Vec<_> = absent.filter(is_new).map(pin).collect();
        self.served.pins.extend(new);
    }

    /// Returns the most memory for the entries that a replica needs after its transfer.
    pub(crate) fn catch_up_bytes_max(&self) -> u64 {
        if let Some(log_bytes) = self.config.log_memory_bytes {
            return log_bytes.saturating_add(log_bytes / 2);
        }

        let allowance = |snapshot: &Arc<Snapshot>| {
            snapshot.header().bytes().max(snapshot.whole().header().bytes() / WHOLE_SHARE)
        };
        self.config.limits.log_bytes_max.max(self.snapshot.as_ref().map_or(0, allowance))
    }

    /// Releases the entries below all pins, and then the lowest pins until the entries are within their limit.
    fn release_unneeded(&mut self) {
        // The kept entries are useless once they no longer lead up to the log.
        if self.served.trimmed.op() != self.log.base() {
            self.served.release_through(OpNumber(u64::MAX));
        }

        while self.served.bytes > 0 {
            let lowest = self.served.pins.iter().enumerate().min_by_key(|(_, pin)| pin.from);
            let Some((index, &Pin { to, from, has_asked, .. })) = lowest else {
                return self.served.release_through(OpNumber(u64::MAX));
            };
            self.served.release_through(from);

            let bytes = self.served.bytes;
            let bytes_max =
                if has_asked { self.catch_up_bytes_max() } else { self.absent_bytes_max() };
            if bytes <= bytes_max {
                return;
            }

            self.served.pins.swap_remove(index);
            self.served.given_up.push(to);
            if has_asked {
                self.observe(Event::CatchUpAbandoned { replica: to, bytes });
            }
        }
    }
}
