//! Determines which memberships a group still depends on, and which replicas it can afford to lose.

use crate::{host::Host, host::Outbox, world::World};
use vsr_core::{Body, EpochNumber, Member, Membership};

/// The memberships that may still decide something: the newest whose epoch a quorum has entered, and all that
/// were proposed after it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Members {
    /// A quorum has entered it, durably.
    formed: Option<Membership>,
    proposed: Vec<Membership>,
}

impl Members {
    /// Looks at what was sent, and at what is durable now.
    pub(crate) fn note(&mut self, sent: &Outbox, hosts: &[Host]) {
        for (_, message) in &sent.sent {
            let Body::Prepare { entry, .. } = &message.body else { continue };
            // A former one may be sent again.
            let is_new = |it: &Membership| {
                !self.proposed.contains(it)
                    && self.formed.as_ref().is_none_or(|formed| it.epoch > formed.epoch)
            };
            let new = entry.decides().filter(is_new);
            self.proposed.extend(new);
        }
        let Some(newest) = self.proposed.iter().max_by_key(|it| it.epoch) else { return };
        if self.formed.as_ref().is_some_and(|it| it.epoch >= newest.epoch) {
            return;
        }
        let entered = |it: &Membership| {
            let voters =
                hosts.iter().filter(|host| votes_in(host, it) && !host.is_out() && is_in(host, it));
            voters.count() > it.members.len() / 2
        };
        let formed =
            self.proposed.iter().filter(|it| entered(it)).max_by_key(|it| it.epoch).cloned();
        if let Some(formed) = formed {
            self.proposed.retain(|it| it.epoch > formed.epoch);
            self.formed = Some(formed);
        }
    }
}

/// Which life of a replica its disk holds.
pub(crate) fn life(host: &Host) -> Option<Member> {
    host.disk()
        .record()
        .map(|record| Member { id: record.replica, incarnation: record.incarnation })
}

fn votes_in(host: &Host, members: &Membership) -> bool {
    life(host).is_some_and(|own| members.members.contains(&own))
}

fn epoch(host: &Host) -> Option<EpochNumber> {
    let record = host.disk().record().filter(|record| record.formed)?;
    record.membership.as_ref().map(|it| it.epoch)
}

/// Of an epoch there may be several boundaries: all but one were dropped by view changes.
fn is_in(host: &Host, members: &Membership) -> bool {
    let record = host.disk().record().filter(|record| record.formed);
    let own = record.and_then(|record| record.membership.as_ref());
    own.is_some_and(|own| own.epoch > members.epoch || own == members)
}

impl World {
    /// Returns whether a reconfiguration has happened or is pending, or a member has a new storage.
    #[must_use]
    pub fn has_changed_members(&self) -> bool {
        let founders = self.hosts[0].founders.len();
        let has_new_life = self.hosts[..founders].iter().any(|host| host.config.joins);
        has_new_life || self.members.formed.is_some() || !self.members.proposed.is_empty()
    }

    /// Returns the newest membership that any replica has entered.
    #[must_use]
    pub fn newest_members(&self) -> Option<&Membership> {
        let known = self.hosts.iter().filter_map(|host| host.core.as_ref()?.membership());
        known.max_by_key(|it| it.epoch)
    }

    /// Returns whether the replica's current incarnation belongs to the newest membership.
    #[must_use]
    pub fn is_member(&self, host: &Host) -> bool {
        let Some(newest) = self.newest_members() else { return !host.config.joins };
        life(host).is_some_and(|own| newest.lists(own))
    }

    /// Returns whether every membership that is still needed keeps a quorum if the replicas in `gone` lose
    /// their logs or their disks.
    #[must_use]
    pub fn can_do_without(&self, gone: &[usize]) -> bool {
        let founders =
            || self.hosts.iter().find_map(|host| host.disk().record()?.membership.clone());
        let Some(formed) = self.members.formed.clone().or_else(founders) else { return false };
        let keeps = |members: &Membership, has_entered: bool| {
            let stays = |host: &&Host| {
                // Who lacks its log, or will at its next start, needs the others of any epoch that it gets
                // to.
                !gone.contains(&host.index)
                    && votes_in(host, members)
                    && !host.is_forgetful()
                    && (!has_entered || is_in(host, members))
            };
            self.hosts.iter().filter(stays).count() > members.members.len() / 2
                && self.keeps_a_state(|host| stays(&host), None)
        };
        keeps(&formed, true) && self.members.proposed.iter().all(|it| keeps(it, false))
    }

    /// Returns whether a group with these voters could make progress.
    #[must_use]
    pub fn could_go_on_as(&self, voters: &[usize]) -> bool {
        let is_whole = |host: &&Host| {
            voters.contains(&host.index) && !host.is_forgetful() && epoch(host).is_some()
        };
        self.hosts.iter().filter(is_whole).count() > voters.len() / 2
            && self.keeps_a_state(|host| is_whole(&host), None)
    }

    /// Returns whether every membership that is still needed keeps a state if that of `victim` is damaged.
    pub(crate) fn can_bear_damage(&self, victim: usize) -> bool {
        let disk = self.hosts[victim].disk();
        let current = self
            .members
            .formed
            .as_ref()
            .or(disk.record().and_then(|record| record.membership.as_ref()));
        let keeps =
            |members: &Membership| self.keeps_a_state(|host| votes_in(host, members), Some(victim));
        disk.snapshot_op().0 > 0
            && current.is_some_and(keeps)
            && self.members.proposed.iter().all(keeps)
    }

    /// Returns whether one of the `keepers` has a state that the log of each damaged replica continues, with `victim` as
    /// one more of those. It always does while no state is damaged.
    pub(crate) fn keeps_a_state(
        &self,
        keepers: impl Fn(&Host) -> bool,
        victim: Option<usize>,
    ) -> bool {
        let is_damaged = |host: &Host| host.disk().lacks_state() || Some(host.index) == victim;
        let damaged = self.hosts.iter().filter(|host| is_damaged(host) && !host.is_out());
        let Some(needed) = damaged.map(|host| host.disk().log_start()).max() else { return true };

        let can_repair = |host: &Host| {
            !is_damaged(host) && !host.is_forgetful() && host.disk().commit() >= needed
        };
        self.hosts.iter().any(|host| keepers(host) && can_repair(host))
    }
}
