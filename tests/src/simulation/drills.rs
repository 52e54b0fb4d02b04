//! Drills: operator procedures that run after the random faults have ended and the group has converged.
//!
//! During the random faults almost any outcome is allowed, so a guard that decides wrongly or a timer that
//! fires late goes unnoticed. A drill starts from a quiet group, so it can say exactly what must happen.

use super::{Course, Event, network::STRAGGLER_TIMEOUTS};
use crate::{
    checkers::Violation,
    host::Host,
    orders::Order,
    prng::Prng,
    subject::{Hosted, Numbers, Subject},
};
use bytes::Bytes;
use std::{mem, rc::Rc};
use vsr_core::{Member, Membership, ReplicaId};

/// After this many timeouts of silence a replica must count as dead. An idle group takes longer, by its
/// slower heartbeats.
const DEAD_AFTER_TIMEOUTS: u64 = 3;

/// How long a group is left alone so that its heartbeats reach their slowest pace.
const IDLE_TIMEOUTS: u64 = 30;

/// A due tick must trigger a failover within this many timeouts: one to detect the failure, and the rest for
/// clock drift and slow disks.
const TICK_LATE_TIMEOUTS: u64 = 4;

/// A workload that only sets an alarm, in milliseconds.
#[derive(Debug)]
struct Alarm(u64);

impl Subject for Alarm {
    fn machine(&self) -> Box<dyn Hosted> {
        Numbers.machine()
    }

    fn operation(&self, _: &mut Prng, _: usize) -> Bytes {
        format!("alarm {}", self.0).into()
    }
}

impl Course {
    /// Runs a random sequence of drills.
    pub(super) fn drill(&mut self) -> Result<(), Violation> {
        if !self.swarm.drills || !self.swarm.faults.crashes {
            return Ok(());
        }
        for _ in 0..self.drills.range(1, 3) {
            match self.drills.below(5) {
                0 => self.change_members_beside_a_dead_voter()?,
                1 | 2 => self.roll_back_across_a_change()?,
                3 => self.cut_links_between_backups()?,
                _ => self.crash_an_idle_primary_before_a_tick()?,
            }
            self.come_to_rest()?;
        }
        // Scenarios cannot replay this drill, so a recording ends before it.
        if self.world.recording.is_none() && self.drills.chance(500) {
            self.start_other_histories()?;
        }
        Ok(())
    }

    /// Issues changes back to back while a voter is long dead. The primary must refuse each one that would
    /// leave no live quorum.
    fn change_members_beside_a_dead_voter(&mut self) -> Result<(), Violation> {
        // A message that was delayed during the faults would arrive after its sender's death, and no primary
        // can tell it from a fresh one.
        self.run_for(self.swarm.heartbeat_timeout * STRAGGLER_TIMEOUTS)?;
        let Some(dead) = self.draw_voter().filter(|it| self.world.can_bear_an_end(*it)) else {
            return Ok(());
        };
        self.switch_off(dead);
        let silence = self.drills.pick(&[DEAD_AFTER_TIMEOUTS, IDLE_TIMEOUTS]);
        self.run_for(silence * self.swarm.heartbeat_timeout)?;
        if self.drills.chance(500) {
            self.work()?;
        }
        for _ in 0..self.drills.range(2, 8) {
            if let Some((order, voters)) = self.try_any_change()? {
                let alive = voters.iter().filter(|it| self.world.hosts[**it].is_up()).count();
                if alive <= voters.len() / 2 {
                    let what = format!(
                        "`{order}` was accepted, but R{dead} is long dead: no quorum of {voters:?} is left"
                    );
                    return Err(Violation::new("R11 guard", what));
                }
            }
            let pause = self.drills.below(self.swarm.heartbeat_interval * 2);
            self.run_for(pause)?;
        }
        self.switch_on(dead);
        Ok(())
    }

    /// Restores a voter, most often the primary, from a copy that is older than a membership change.
    /// Sometimes all replicas restart with it.
    fn roll_back_across_a_change(&mut self) -> Result<(), Violation> {
        let victim = if self.drills.chance(700) { self.primary() } else { self.draw_voter() };
        let is_alone = self.world.newest_members().is_none_or(|it| it.members.len() == 1);
        let Some(victim) = victim.filter(|_| !self.swarm.forgets && !is_alone) else {
            return Ok(());
        };
        if self.world.hosts[victim].is_forgetful() {
            return Ok(());
        }
        self.world.copy_disk(victim);
        for _ in 0..self.drills.range(2, 4) {
            self.try_any_change()?;
            self.run_for(self.swarm.heartbeat_interval * 3)?;
        }
        self.work()?;
        self.come_to_rest()?;
        self.run_for(self.swarm.heartbeat_timeout)?;
        // The protocol makes no promise for an operation that was committed with the victim's help and is
        // missing on another disk.
        let op = self.world.hosts[victim].status().map(|it| it.op);
        let is_covered = self.members().all(|host| Some(host.disk().op()) >= op);
        if !is_covered
            || !self.world.is_member(&self.world.hosts[victim])
            || !self.world.may_lose_memory(victim)
        {
            return Ok(());
        }
        if self.drills.chance(300) && !self.members().any(Host::is_forgetful) {
            (0..self.swarm.hosts()).for_each(|replica| self.crash(replica));
        }
        self.roll_back(victim);
        self.run_for(self.swarm.heartbeat_timeout * DEAD_AFTER_TIMEOUTS)?;
        self.work()
    }

    /// An idle group watches its primary less closely. That must not delay a tick.
    fn crash_an_idle_primary_before_a_tick(&mut self) -> Result<(), Violation> {
        let timeout = self.swarm.heartbeat_timeout;
        if self.swarm.idle_heartbeat_interval.is_none() {
            return Ok(());
        }
        let usual =
            mem::replace(&mut self.subject, Rc::new(Alarm(IDLE_TIMEOUTS * timeout / 1_000_000)));
        self.work()?;
        self.subject = usual;
        let lead = self.drills.below(timeout * 4);
        let (primary, left) = loop {
            let Some((primary, left)) = self.time_to_tick() else { return Ok(()) };
            if left <= lead || left > 2 * IDLE_TIMEOUTS * timeout {
                break (primary, left);
            }
            self.run_for((left - lead).max(timeout / 10))?;
        };
        if left > lead || !self.world.can_bear_an_end(primary) {
            return Ok(());
        }
        let timeouts = |this: &Self| this.world.checkers.coverage().of("PrimaryTimedOut");
        let before = timeouts(self);
        self.switch_off(primary);
        self.run_for(left + TICK_LATE_TIMEOUTS * timeout)?;
        if timeouts(self) == before {
            let what = format!(
                "a tick is {TICK_LATE_TIMEOUTS} timeouts late, and no backup has missed R{primary}"
            );
            return Err(Violation::new("B14 late tick", what));
        }
        self.switch_on(primary);
        Ok(())
    }

    /// Every member must report the true fault tolerance, and the primary must name the broken links.
    fn cut_links_between_backups(&mut self) -> Result<(), Violation> {
        // A report that was delayed during the faults would be believed for one round.
        self.run_for(self.swarm.heartbeat_timeout * STRAGGLER_TIMEOUTS)?;
        let (Some(primary), Some(now)) = (self.primary(), self.world.newest_members()) else {
            return Ok(());
        };
        let voters: Vec<usize> = now.members.iter().map(|it| it.id.0 as usize).collect();
        let up: Vec<usize> =
            self.members().map(|host| host.index).filter(|it| voters.contains(it)).collect();
        let mut cut = Vec::new();
        for _ in 0..self.drills.below(4) {
            let (one, other) = (self.drills.pick(&up), self.drills.pick(&up));
            if one != other && one != primary && other != primary {
                self.network.cut(one, other);
                cut.push((one.min(other), one.max(other)));
            }
        }
        cut.sort_unstable();
        cut.dedup();
        let view = self.world.hosts[primary].status().map(|it| it.view);
        let slowest =
            self.swarm.idle_heartbeat_interval.map_or(1, |it| it / self.swarm.heartbeat_interval);
        // It takes two rounds of pings to miss a link, and the pace slows down in powers of two.
        self.run_for(self.swarm.heartbeat_timeout * slowest.next_power_of_two() * 4)?;
        // A slow disk may have caused a view change, and then the broken links were not between backups all
        // the time.
        let is_steady = self.primary() == Some(primary)
            && self.world.hosts[primary].status().map(|it| it.view) == view;
        let truth = failures_survived(&up, voters.len() / 2 + 1, &cut);
        for host in self.members().filter(|_| is_steady) {
            let Some(told) = host.core.as_ref().and_then(|core| core.fault_tolerance()) else {
                continue;
            };
            let mut named: Vec<_> =
                told.missing_links.iter().map(|(a, b)| (a.0 as usize, b.0 as usize)).collect();
            named.sort_unstable();
            let is_exact =
                host.index != primary || named == cut && (cut.len() > 1 || told.failures == truth);
            if told.failures > truth || !is_exact {
                let what = format!(
                    "{} reports {told:?}; the links {cut:?} are cut, and {truth} failures are survived",
                    host.id()
                );
                return Err(Violation::new("B18 fault tolerance", what));
            }
        }
        self.network.heal();
        Ok(())
    }

    /// The primary, and the replicated time until its next tick.
    fn time_to_tick(&self) -> Option<(usize, u64)> {
        let primary = self.primary()?;
        let host = &self.world.hosts[primary];
        let now = host.status()?.time.at(self.sites[primary].clock.now(self.now));
        Some((primary, host.machine().next_tick().ok()??.saturating_sub(now)))
    }

    /// Gives the primary a random change, without checking who is running. Returns it with the next voters if
    /// it was proposed.
    fn try_any_change(&mut self) -> Result<Option<(Order, Vec<usize>)>, Violation> {
        // Without spare machines the world does not follow memberships.
        let Some(primary) = self.primary().filter(|_| self.swarm.order_mean > 0) else {
            return Ok(None);
        };
        let Some(core) = &self.world.hosts[primary].core else { return Ok(None) };
        let Some(now) = core.membership().cloned() else { return Ok(None) };
        // A late message may tell of a machine that has stopped since.
        let is_up = |it: &Member| self.world.hosts[it.id.0 as usize].is_up();
        let outside: Vec<Member> =
            core.outsiders().iter().map(|it| it.member).filter(is_up).collect();
        let drills = &mut self.drills;
        let mut one_of =
            |list: &[Member]| (!list.is_empty()).then(|| list[drills.index(list.len())].id);
        let is_new = |id: &ReplicaId| now.everybody().all(|it| it.id != *id);
        let orders = [
            one_of(&outside).filter(is_new).map(Order::Add),
            one_of(&now.learners).map(Order::Promote),
            one_of(&now.learners).map(Order::Remove),
            one_of(&now.members).map(Order::Remove),
        ];
        let orders: Vec<Order> = orders.into_iter().flatten().collect();
        let order = self.drills.pick(&orders);
        let voters = voters_after(order, &now);
        if !self.world.could_go_on_as(&voters) {
            return Ok(None);
        }
        Ok(self.give_order(primary, order)?.ok().map(|_| (order, voters)))
    }

    fn draw_voter(&mut self) -> Option<usize> {
        let voters = &self.world.newest_members()?.members;
        let voter = voters[self.drills.index(voters.len())].id.0 as usize;
        self.members().any(|host| host.index == voter).then_some(voter)
    }

    /// Crashes a replica and keeps it down.
    pub(super) fn switch_off(&mut self, replica: usize) {
        self.crash(replica);
        self.sites[replica].banned = true;
    }

    pub(super) fn switch_on(&mut self, replica: usize) {
        self.sites[replica].banned = false;
        self.queue.at(self.now, Event::Restart { replica });
    }

    pub(super) fn run_for(&mut self, time: u64) -> Result<(), Violation> {
        let end = self.now + time;
        self.queue.at(end, Event::Nothing);
        while self.now < end {
            self.advance()?;
        }
        Ok(())
    }

    /// Lets the clients work until the group has executed a few operations.
    fn work(&mut self) -> Result<(), Violation> {
        let goal = self.workload.answered().sum::<u64>() + 2;
        self.workload.draining = false;
        self.within_patience("clients are served in a drill", |this| {
            Ok(this.workload.answered().sum::<u64>() >= goal)
        })?;
        self.workload.draining = true;
        Ok(())
    }
}

fn voters_after(order: Order, now: &Membership) -> Vec<usize> {
    let mut voters: Vec<ReplicaId> = now.members.iter().map(|it| it.id).collect();
    match order {
        Order::Promote(id) => voters.push(id),
        Order::Remove(id) => voters.retain(|it| *it != id),
        _ => {}
    }
    voters.iter().map(|id| id.0 as usize).collect()
}

/// Tries every set of failed voters: the group survives if one of the others still reaches a quorum.
fn failures_survived(up: &[usize], quorum: usize, cut: &[(usize, usize)]) -> usize {
    let stops = |failed: &u32| {
        let left = || {
            up.iter().enumerate().filter(|(bit, _)| failed >> bit & 1 == 0).map(|(_, voter)| *voter)
        };
        let reached = |one: usize| {
            left().filter(|other| !cut.contains(&(one.min(*other), one.max(*other)))).count()
        };
        left().all(|one| reached(one) < quorum)
    };
    let fewest = (0..1 << up.len()).filter(stops).map(u32::count_ones).min().unwrap_or(0);
    (fewest as usize).saturating_sub(1)
}
