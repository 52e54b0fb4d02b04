//! The last drill: an operator starts other histories in the group's cluster, by force, restore or seed, once
//! or twice, after a disaster or beside the living group (rules R10 and R15).
//!
//! The checkers assume one history, so they are off from here on. The drill tracks which history each machine
//! belongs to, and checks the outcome against that.

use super::Course;
use crate::{checkers::Violation, host::Founding};
use vsr_core::StopReason;

/// How long the replicas get to find each other and to decide. It covers the slowest heartbeats of an idle
/// group.
const SETTLE_TIMEOUTS: u64 = 40;

impl Course {
    pub(super) fn start_other_histories(&mut self) -> Result<(), Violation> {
        let Some(now) = self.world.newest_members() else { return Ok(()) };
        let voters: Vec<usize> = now.members.iter().map(|it| it.id.0 as usize).collect();
        let is_whole = |it: &usize| {
            let host = &self.world.hosts[*it];
            host.is_up()
                && self.world.is_member(host)
                && !host.is_forgetful()
                && host.disk().op().0 > 0
        };
        if self.swarm.forgets || voters.len() < 3 || !voters.iter().all(is_whole) {
            return Ok(());
        }
        self.world.checkers.unchecked = true;
        for replica in (0..self.swarm.hosts()).filter(|it| !voters.contains(it)) {
            self.switch_off(replica);
        }
        let first = self.drills.index(voters.len());
        let (one, other) = (voters[first], voters[(first + 1) % voters.len()]);
        let rest: Vec<usize> = voters.iter().copied().filter(|it| *it != one).collect();
        match self.drills.below(4) {
            0 => self.force_once(one, &rest),
            1 => self.force_twice(one, other, &voters),
            _ => self.found_beside_the_group(one, &rest),
        }
    }

    /// The old members come back, or were never gone. They must all stop, although they are a majority.
    fn force_once(&mut self, forced: usize, rest: &[usize]) -> Result<(), Violation> {
        if self.drills.chance(500) {
            rest.iter().for_each(|it| self.switch_off(*it));
        }
        self.found(forced, Founding::Force)?;
        if self.drills.chance(300) {
            // The operator is not sure that it worked.
            self.found(forced, Founding::Force)?;
        }
        rest.iter().for_each(|it| self.switch_on(*it));
        self.settle()?;
        let running: Vec<_> = rest.iter().filter(|it| !self.is_removed(**it)).collect();
        self.require(running.is_empty(), || {
            format!("{running:?} were not stopped by their successor")
        })?;
        self.require(self.serves(forced), || format!("R{forced} was forced and does not serve"))
    }

    /// Two successors of one group: neither may win by itself, and the one that the operator keeps must
    /// serve.
    fn force_twice(&mut self, one: usize, other: usize, voters: &[usize]) -> Result<(), Violation> {
        voters.iter().for_each(|it| self.switch_off(*it));
        self.found(one, Founding::Force)?;
        if self.drills.chance(500) {
            self.switch_off(one);
        }
        self.found(other, Founding::Force)?;
        self.switch_on(one);
        self.settle()?;
        for rival in [one, other] {
            self.require(!self.is_removed(rival), || {
                format!("R{rival} gave up its data for a rival")
            })?;
        }
        self.require(!(self.serves(one) && self.serves(other)), || {
            format!("R{one} and R{other} both serve")
        })?;
        let (kept, stopped) = if self.drills.chance(500) { (one, other) } else { (other, one) };
        self.switch_off(stopped);
        self.settle()?;
        self.require(self.serves(kept), || {
            format!("R{kept} does not serve although its rival is gone")
        })
    }

    /// One machine loses its disk and starts a group of its own, perhaps twice. The living group must not
    /// notice more than a failure.
    fn found_beside_the_group(&mut self, founder: usize, rest: &[usize]) -> Result<(), Violation> {
        for _ in 0..self.drills.range(1, 2) {
            let founding =
                self.drills.pick(&[Founding::Seed, Founding::Restore(rest[0]), Founding::Alone]);
            self.found(founder, founding)?;
            self.settle()?;
            let ended: Vec<_> = rest.iter().filter(|it| !self.world.hosts[**it].is_up()).collect();
            self.require(ended.is_empty(), || {
                format!("{founding:?} at R{founder} has stopped {ended:?}")
            })?;
            self.require(rest.iter().any(|it| self.serves(*it)), || {
                "the living group does not serve".into()
            })?;
            self.require(!self.serves(founder), || {
                format!("R{founder} serves beside the living group")
            })?;
            self.require(!self.is_removed(founder), || {
                format!("R{founder} claims that it was removed")
            })?;
        }
        Ok(())
    }

    /// Replaces the disk of a machine and starts it. Its clock may be far off, which must not matter.
    fn found(&mut self, replica: usize, founding: Founding) -> Result<(), Violation> {
        self.switch_off(replica);
        self.queue.drop_messages_to(replica);
        self.sites[replica].clock.set_anew(self.now, &mut self.drills);
        let (at, now) = (self.now, self.sites[replica].clock.now(self.now));
        self.world.trace.tell(|| format!("{at}: R{replica} starts a history: {founding:?}"));
        self.world
            .found(replica, founding, now)
            .map_err(|what| Violation::new("R10 history", what))?;
        self.switch_on(replica);
        let pause = self.swarm.heartbeat_timeout * self.drills.range(1, 5);
        self.run_for(pause)
    }

    fn settle(&mut self) -> Result<(), Violation> {
        self.run_for(SETTLE_TIMEOUTS * self.swarm.heartbeat_timeout)
    }

    fn serves(&self, replica: usize) -> bool {
        self.world.hosts[replica].status().is_some_and(|it| it.is_primary && it.unready.is_none())
    }

    fn is_removed(&self, replica: usize) -> bool {
        matches!(self.world.hosts[replica].stopped, Some(StopReason::Removed { .. }))
    }

    fn require(&self, holds: bool, what: impl FnOnce() -> String) -> Result<(), Violation> {
        if holds { Ok(()) } else { Err(Violation::new("R10 history", what())) }
    }
}
