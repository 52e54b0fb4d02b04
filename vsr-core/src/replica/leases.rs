//! Read leases (rule G3). No later view can start during a lease, so the primary serves reads without a
//! probe. This is the only place where correctness depends on clocks, and it is off unless `lease_ms` is set.
//!
//! A backup that answers a probe promises not to send its log to a later view for one lease, and no view
//! starts without the logs of a quorum. The backup may still vote, and sends its log as soon as the lease
//! ends. The timeout of the new view only starts then.
//!
//! Backups count the lease from their answer. The primary counts it from the probe and ends it 10% early,
//! which is the clock drift that leases tolerate.

use super::{Mode, Replica};
use crate::{
    event::Event,
    id::{OpNumber, Time},
    mutation::Mutation,
};
use core::time::Duration;

impl Replica {
    fn lease(&self) -> Duration {
        Duration::from_millis(self.config.replicated.lease_ms.into())
    }

    /// Promises the primary to withhold the log for one lease.
    pub(super) fn grant_lease(&mut self) {
        self.timers.bound_until = self.now.monotonic.after(self.lease());
    }

    /// Whether a granted lease is still running, so that the log must be withheld.
    pub(super) fn is_bound(&self) -> bool {
        self.now.monotonic < self.timers.bound_until && !self.mutated(Mutation::BreakLease)
    }

    /// Schedules the log to be sent as soon as the lease ends.
    pub(super) fn withhold_log(&mut self) {
        self.timers.repeat_at = self.timers.repeat_at.min(self.timers.bound_until);
        self.observe(Event::LogWithheld { view: self.view });
    }

    /// Extends the primary's lease, because a quorum has answered a probe that was sent at
    /// `asked_at`.
    pub(super) fn hold_lease(&mut self, asked_at: Time) {
        let lease = self.lease();
        let now = self.now.monotonic;

        // The backups granted the lease after the probe was sent, so a lease that counts from the
        // probe ends before theirs, however long the answers took.
        let from = if self.mutated(Mutation::LeaseFromAnswer) { now } else { asked_at };
        let margin =
            if self.mutated(Mutation::LeaseToTheEnd) { Duration::ZERO } else { lease / 10 };

        let Mode::Primary(primary) = &mut self.mode else { return };
        primary.leased_until = primary.leased_until.max(from.after(lease - margin));
    }

    /// Serves the leased reads. Once the view's initial log is committed, every answered operation is
    /// committed here. Returns `true` if the lease was used and is half over, so that it should be renewed.
    pub(super) fn read_under_lease(&mut self) -> bool {
        let now = self.now.monotonic;
        let floor = self.commit;
        let half_lease = self.lease() / 2;
        let Mode::Primary(primary) = &self.mode else { return false };
        let inherited =
            if self.mutated(Mutation::LeaseWithoutFloor) { OpNumber(0) } else { self.start_op };
        if now >= primary.leased_until || primary.abdicated || floor < inherited {
            return false;
        }

        // Any probe in flight already renews the lease.
        let renews = now.after(half_lease) >= primary.leased_until && !self.reads.asks();
        let readers = self.reads.take_leased();
        if readers.is_empty() {
            return false;
        }

        self.observe_step(Event::ReadsLeased { reads: readers.len() });
        readers.into_iter().for_each(|reader| self.give_index(reader, floor));
        renews
    }
}
