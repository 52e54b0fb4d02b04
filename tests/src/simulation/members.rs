//! A simulated operator, which adds, promotes, replaces and removes members, hands over the primary role, and
//! brings removed machines back with new incarnations.

use super::{Course, Event};
use crate::{checkers::Violation, host::Host, orders::Order};
use std::mem;
use vsr_core::{Member, ReplicaId};

/// No group grows beyond this.
const VOTERS_MAX: usize = 7;

/// Whether this machine runs nothing, and will not before it gets a new life.
fn is_gone(host: &Host) -> bool {
    host.is_out() || host.stopped.is_some()
}

impl Course {
    /// Gives an order, and decides when the next one comes.
    pub(super) fn operate(&mut self) -> Result<(), Violation> {
        if !self.faults {
            return Ok(());
        }
        let back_to_back = self.swarm.drills && self.drills.chance(400);
        let mean = if back_to_back { self.swarm.heartbeat_interval } else { self.swarm.order_mean };
        let pause = self.operator.delay(mean) + 1;
        self.queue.at(self.now + pause, Event::Operator);
        if self.operator.chance(300) {
            self.give_new_life();
        }
        let leader = self.primary();
        let anybody = self.operator.index(self.world.hosts.len());
        // Now and then somebody asks the wrong replica.
        let at = if self.operator.chance(50) { anybody } else { leader.unwrap_or(anybody) };
        let Some(order) = self.draw_order(at) else { return Ok(()) };
        self.give_order(at, order).map(drop)
    }

    /// The primary of the newest view.
    pub(super) fn primary(&self) -> Option<usize> {
        let leaders =
            self.world.hosts.iter().filter(|host| host.status().is_some_and(|it| it.is_primary));
        leaders.max_by_key(|host| host.status().map(|it| it.view)).map(|host| host.index)
    }

    /// Gives an order to a replica, and returns its answer.
    pub(super) fn give_order(
        &mut self,
        at: usize,
        order: Order,
    ) -> Result<Result<String, String>, Violation> {
        let now = self.sites[at].clock.now(self.now);
        let mut out = mem::take(&mut self.out);
        let result = self.world.order(at, now, order, &mut out);
        self.dispatch(at, &mut out)?;
        self.out = out;
        let answer = result?;
        let now = self.now;
        self.world.trace.tell(|| format!("{now}: R{at} receives the command {order}: {answer:?}"));
        self.after_turn(at)?;
        Ok(answer)
    }

    /// A machine that starts may have a newer program. It must have, where the group has changed over
    /// meanwhile (rule R14). Until then, a subject that allows it may also be rolled back.
    pub(super) fn replace_program(&mut self, replica: usize) {
        let Some((old, new)) = self.swarm.versions.filter(|_| self.world.checkers.executed() > 0)
        else {
            return;
        };
        let host = &self.world.hosts[replica];
        // The replicas that know of an activation may all be down.
        let stored =
            host.disk.record().and_then(|it| it.membership.as_ref()).map_or(0, |it| it.version);
        let active = self.world.version().max(stored);
        let (known, is_old) =
            (host.config.version, host.config.version < new || host.is_rolled_back);
        let may_roll_back = self.world.checkers.old_builds_allowed && self.faults && active <= old;
        if is_old && (self.programs.chance(400) || active > known) {
            self.world.replace_program(replica, new);
        } else if !is_old && may_roll_back && self.rollbacks_left > 0 && self.programs.chance(400) {
            self.rollbacks_left -= 1;
            self.world.replace_program(replica, old);
            self.world.hosts[replica].is_rolled_back = true;
            self.world.trace.tell(|| format!("R{replica} is rolled back to the previous release"));
        }
    }

    /// A machine that is out for good gets an empty disk, and joins.
    fn give_new_life(&mut self) {
        let gone: Vec<usize> =
            self.world.hosts.iter().filter(|host| is_gone(host)).map(|host| host.index).collect();
        if gone.is_empty() {
            return;
        }
        let replica = gone[self.operator.index(gone.len())];
        self.crash(replica);
        self.world.wipe(replica);
        self.world.join(replica);
        if let Some((_, new)) = self.swarm.versions {
            self.world.replace_program(replica, new);
        }
        // What was sent to the former storage does not find the new one: an operator takes longer than any
        // message.
        self.queue.drop_messages_to(replica);
        let pause = self.operator.delay(self.swarm.outage_mean) + 1;
        self.queue.at(self.now + pause, Event::Restart { replica });
    }

    /// Something that a careful operator may want: the group must be able to go on.
    fn draw_order(&mut self, at: usize) -> Option<Order> {
        let core = self.world.hosts[at].core.as_ref()?;
        let now = core.membership()?.clone();
        // A late message may tell of a machine that is gone since.
        let is_there = |id: &ReplicaId| !is_gone(&self.world.hosts[id.0 as usize]);
        let outside: Vec<ReplicaId> =
            core.outsiders().iter().map(|it| it.member.id).filter(is_there).collect();
        let ids = |list: &[Member]| -> Vec<ReplicaId> { list.iter().map(|it| it.id).collect() };
        let (voters, learners) = (ids(&now.members), ids(&now.learners));
        let operator = &mut self.operator;
        let mut one_of =
            |list: &[ReplicaId]| (!list.is_empty()).then(|| list[operator.index(list.len())]);
        let (voter, learner, outsider) = (one_of(&voters)?, one_of(&learners), one_of(&outside));
        let order = match self.operator.below(10) {
            0..2 => Order::Add(outsider?),
            2..4 => Order::Promote(learner.or(outsider)?),
            4 => Order::Remove(if self.operator.chance(300) { learner? } else { voter }),
            5 => Order::Replace(voter, learner.or(outsider)?),
            6..8 => {
                // A seat whose machine has a new disk.
                let heir = outside.iter().find(|id| voters.contains(id))?;
                Order::Replace(*heir, *heir)
            }
            8 => Order::Lead(Some(voter)),
            _ => Order::Lead(None),
        };
        let next: Vec<usize> = match order {
            Order::Promote(id) => voters.iter().chain([&id]).map(|id| id.0 as usize).collect(),
            Order::Remove(id) => {
                voters.iter().filter(|it| **it != id).map(|id| id.0 as usize).collect()
            }
            Order::Replace(old, new) => voters
                .iter()
                .map(|id| if *id == old { new } else { *id })
                .map(|id| id.0 as usize)
                .collect(),
            Order::Keep(id) => vec![id.0 as usize],
            Order::Add(_) | Order::Version(_) | Order::Lead(_) => return Some(order),
        };
        (next.len() <= VOTERS_MAX && self.world.could_go_on_as(&next)).then_some(order)
    }
}
