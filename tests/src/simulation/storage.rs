//! Injects disk faults: slowness, stalls, failures, full disks, corruption and replacement.

use super::{Course, Event};
use crate::{
    checkers::Violation,
    disk::{Disk, Fate, Rot},
    faults::Faults,
    host::{Host, Storage},
    prng::Prng,
};
use vsr_core::{StopReason, Unready, WriteId};

/// How long no storage has room. In the second half of that time reads must go on.
const STILL_TIMEOUTS: u64 = 40;

/// How bad the disks of a run are. Odds are per mille.
#[derive(Clone, Debug)]
pub(super) struct DiskFaults {
    /// Odds that a write takes very long, …
    pub(super) stall: u64,
    /// … at most so long.
    pub(super) stall_max: u64,
    /// Odds that a flush fails.
    flush_error: u64,
    /// Mean time between other faults.
    mean: u64,
    /// Whether bits turn.
    rot: bool,
    /// Whether a replica may lose all it has for ever.
    fatal: bool,
}

impl DiskFaults {
    pub(super) fn draw(prng: &mut Prng, timeout: u64, every: u64) -> Self {
        Self {
            stall: prng.pick(&[0, 0, 2, 10]),
            stall_max: timeout * 6,
            flush_error: prng.pick(&[0, 0, 1, 5]),
            mean: timeout * every * prng.pick(&[2, 5, 20]),
            rot: prng.chance(500),
            fatal: prng.chance(400),
        }
    }
}

impl Course {
    /// Something happens to a disk, and to the next one later.
    pub(super) fn disk_fault(&mut self) {
        let Faults { disk, crashes, .. } = self.swarm.faults;
        if !(self.faults && disk && crashes) {
            return;
        }
        let pause = self.prng.delay(self.swarm.disk.mean) + 1;
        self.queue.at(self.now + pause, Event::DiskFault);
        let victim = self.prng.index(self.swarm.hosts());
        if self.world.hosts[victim].is_out() {
            return;
        }
        // A disk whose log is lost with each crash has nothing old to show.
        if !self.world.hosts[victim].disk().forgets() && self.states.chance(300) {
            return self.copy_or_roll_back(victim);
        }
        match self.prng.below(8) {
            0..2 if self.states.chance(300) => {
                let all = self.states.chance(500);
                let until = self.now + self.states.delay(self.swarm.outage_mean);
                self.stand_still(until, |replica| all || replica == victim);
            }
            0..2 if self.can_spare(victim) => {
                self.world.fill(victim, true);
                let outage = self.prng.delay(self.swarm.outage_mean) + 1;
                self.queue.at(self.now + outage, Event::DiskHasRoom { replica: victim });
            }
            2..4 if self.swarm.disk.rot => {
                // The other copy is still there.
                let copy = self.prng.index(2);
                if self.world.hosts[victim].disk().has_copy(1 - copy) {
                    self.world.rot(victim, Rot::Slot(copy));
                }
            }
            4..6 if self.swarm.disk.rot && self.world.may_lose_memory(victim) => {
                let index = self.prng.index(self.world.hosts[victim].disk().frames());
                let zeroed = self.prng.chance(300);
                let rot = if self.prng.chance(300) && !self.swarm.has_records {
                    Rot::Snapshot
                } else {
                    Rot::Frame { index, zeroed }
                };
                self.world.rot(victim, rot);
            }
            6.. if self.swarm.disk.fatal && self.world.can_bear_an_end(victim) => {
                self.lose_everything(victim)
            }
            _ => {}
        }
    }

    /// Somebody copies a disk, and puts the copy back later (rule F13). Only where the others have all that
    /// the replica has: what was committed with its help alone would be gone before anybody could remind it.
    fn copy_or_roll_back(&mut self, victim: usize) {
        let hosts = &self.world.hosts;
        let held = |host: &Host| (host.disk().view(), host.disk().log_view(), host.disk().op());
        let covers = |host: &Host| {
            let ((view, log_view, op), (of_view, of_log, of_op)) =
                (held(host), held(&hosts[victim]));
            host.is_up()
                && !host.is_forgetful()
                && view >= of_view
                && (log_view, op) >= (of_log, of_op)
        };
        // Machines outside the group hold nothing that it depends on.
        let matters = |host: &&Host| {
            let is_outside =
                host.disk().record().is_some_and(|it| it.is_removed() || it.membership.is_none());
            host.index != victim
                && !(self.swarm.drills && is_outside && !self.world.is_member(host))
        };
        // What its disk does not hold any more it may have acknowledged all the same.
        let covered = !hosts[victim].is_forgetful() && hosts.iter().filter(matters).all(covers);
        let members = |disk: &Disk| disk.record().and_then(|it| it.membership.clone());
        let is_usable = hosts[victim].copy.as_ref().and_then(members).is_some_and(|copied| {
            // A sole voter would serve from its copy until it hears of the others: a drill covers that.
            let may_cross = self.swarm.drills && copied.members.len() > 1;
            may_cross || members(hosts[victim].disk()).is_some_and(|now| now.epoch == copied.epoch)
        });
        if !is_usable {
            // Nobody could tell a copy that was made while the group was forming from a replica that is late.
            if hosts[victim].disk().is_formed() {
                self.world.copy_disk(victim);
            }
        } else if covered && self.world.may_lose_memory(victim) {
            self.roll_back(victim);
        }
    }

    pub(super) fn roll_back(&mut self, victim: usize) {
        self.crash(victim);
        self.world.roll_back(victim);
        // Putting a copy back takes longer than any message.
        self.queue.drop_messages_to(victim);
    }

    /// Storages wait for room: none of their writes is done before that time.
    fn stand_still(&mut self, until: u64, which: impl Fn(usize) -> bool) {
        let now = self.now;
        for (replica, site) in
            self.sites.iter_mut().enumerate().filter(|(replica, _)| which(*replica))
        {
            site.write_done_at = site.write_done_at.max(until);
            self.world
                .trace
                .tell(|| format!("{now}: R{replica}: the storage is full until {until}"));
        }
    }

    /// No storage takes a write: what was written is read all the same, at any replica (rule C18). Then there
    /// is room again.
    pub(super) fn reads_go_on_without_room(&mut self) -> Result<(), Violation> {
        let waits = self.swarm.faults.disk && self.swarm.storage == Storage::Delayed;
        // One that is about to end, and was not told to yet, neither follows nor leads.
        let leaves =
            |host: &Host| host.status().is_some_and(|it| it.unready == Some(Unready::Leaving));
        // A learner may lack what is committed: nobody waits for it.
        let has_learners = self.world.newest_members().is_some_and(|it| !it.learners.is_empty());
        if !waits || has_learners || self.world.hosts.iter().any(leaves) || !self.states.chance(300)
        {
            return Ok(());
        }
        let timeout = self.swarm.heartbeat_timeout.max(self.swarm.client_timeout);
        let end = self.now + STILL_TIMEOUTS * timeout;
        while !self.is_in_one_view() {
            if self.now > end {
                // A replica whose snapshots are overtaken faster than it gets them joins when the clients
                // rest.
                return Ok(());
            }
            self.advance()?;
        }
        let (until, patience) =
            (self.now + STILL_TIMEOUTS * timeout, self.now + STILL_TIMEOUTS / 2 * timeout);
        self.stand_still(until, |_| true);
        // Whoever would give up because of it has done so by then.
        while self.now < patience {
            self.advance()?;
        }
        // Votes were on their way when the storages stood still, or the end of an epoch: what comes next
        // waits for room, and its reads with it.
        let enters = |host: &Host| {
            host.status().is_some_and(|it| it.view.epoch() > host.disk().view().epoch())
        };
        if !self.is_in_one_view() || self.world.hosts.iter().any(enters) {
            return Ok(());
        }
        self.workload.all_read = true;
        let goal: Vec<_> = self.workload.reads_served().map(|served| served + 2).collect();
        while self.workload.reads_served().zip(&goal).any(|(served, goal)| served < *goal) {
            if self.now >= until {
                let states: Vec<_> = self.world.hosts.iter().map(Host::status).collect();
                let what = format!("reads are not served while all storages are full; {states:#?}");
                return Err(Violation::new("J14 progress", what));
            }
            self.advance()?;
        }
        self.workload.all_read = false;
        Ok(())
    }

    /// The end of a storage: replaced by an empty one, or unreadable.
    fn lose_everything(&mut self, victim: usize) {
        self.crash(victim);
        if self.prng.chance(500) {
            if self.swarm.replicas == 1 {
                // Who founded the group alone would do so again, and has nobody to ask: only an operator can
                // tell it to join.
                self.world.join(victim);
            }
            self.world.wipe(victim);
        } else {
            self.world.rot(victim, Rot::Slot(0));
            self.world.rot(victim, Rot::Slot(1));
        }
    }

    /// Whether the flush of a write fails; then the process ends.
    pub(super) fn flush_fails(&mut self, replica: usize, id: WriteId) -> bool {
        let waits =
            self.world.hosts[replica].is_up() && self.world.hosts[replica].disk().is_pending(id);
        if !waits
            || !self.faults
            || !self.swarm.faults.crashes
            || !self.prng.chance(self.swarm.disk.flush_error)
            || !self.can_spare(replica)
        {
            return false;
        }
        self.world.fail_flush(replica);
        !self.world.hosts[replica].is_up()
    }

    /// What a crash leaves of what was not flushed.
    pub(super) fn draw_fate(&mut self, replica: usize) -> Fate {
        let disk = self.world.hosts[replica].disk();
        // With one copy of the record rotten the other may be torn: that is the end of a replica.
        let is_spared = if disk.has_copy(0) && disk.has_copy(1) {
            self.world.may_lose_memory(replica)
        } else {
            self.world.can_bear_an_end(replica)
        };
        let may_mangle = self.swarm.disk.rot && self.faults && is_spared;
        Fate::Drawn { seed: self.prng.bits(), may_mangle }
    }

    /// Whether a replica was refused for good: there is no use in starting it again.
    pub(super) fn is_buried(&self, replica: usize) -> bool {
        let host = &self.world.hosts[replica];
        matches!(host.stopped, Some(StopReason::Removed { .. } | StopReason::Forked { .. }))
            || host.is_out() && (host.stopped.is_some() || host.failed().is_some())
    }
}
