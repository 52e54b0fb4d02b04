//! The checks that keep a membership change from stopping the group (rule R11).
//!
//! The primary changes the voters only if a quorum of the new ones has answered within the last timeout,
//! needs no snapshot, and lacks at most `pipeline_ops_max` operations and `pipeline_bytes_max` bytes.
//! One that is shutting down or has no state does not count. If the primary leaves, one of them must also reach a
//! quorum of the others.
//!
//! The checks only count messages that a member has actually sent, not the grace period that keeps a new
//! primary from stepping down. After a view change or an idle period, the primary may have no recent answers.
//! It then asks for them, and refuses with `Unconfirmed` in the meantime.

use crate::{
    change::ChangeError,
    effect::Effect,
    entry::Entry,
    id::{Now, ReplicaId, Time},
    membership::{Member, Membership},
    mutation::RuleSwitch,
    quorum::quorum,
    replica::{Mode, Replica},
};
use alloc::vec::Vec;

/// What the primary knows about whether a member is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    /// It has answered within a timeout, and since the primary last asked for a confirmation.
    Here,
    /// It has not answered, but has had less than a timeout to do so: the view or the request is new, or the
    /// group was idle.
    Unconfirmed,
    Gone,
}

impl Replica {
    /// Sends a heartbeat to all members, and makes [`change`](Self::change) count only those that answer it.
    ///
    /// Call this once before the first attempt at a change. Otherwise a voter that died less than a heartbeat
    /// timeout ago still counts as present. It has no effect on a backup.
    pub fn confirm_members(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.within(now, effects, |replica| {
            let is_primary = replica.is_primary();
            if let Mode::Primary(primary) = &mut replica.mode
                && is_primary
            {
                primary.progress.iter_mut().for_each(|progress| progress.owes_answer = true);
                replica.gossip.confirmed_since = replica.now.monotonic;
                replica.broadcast_commit(true);
            }
        });
    }

    pub(crate) fn presence(&self, place: usize) -> Presence {
        let Mode::Primary(primary) = &self.mode else { return Presence::Gone };
        let progress = &primary.progress[place];
        let is_recent =
            |heard: Time| self.now.monotonic < heard.after(self.config.heartbeat_timeout);

        if place == self.roles.me || progress.heard.is_some_and(is_recent) && !progress.owes_answer
        {
            Presence::Here
        } else if !self.is_awaited(place) {
            Presence::Gone
        } else if self.switched_off(RuleSwitch::SilenceIsPresence) {
            Presence::Here
        } else {
            Presence::Unconfirmed
        }
    }

    /// Refuses to admit a replica that has not asked since the last confirmation. It may have been killed,
    /// and another started in its place.
    pub(crate) fn check_applicants(
        &self,
        now: &Membership,
        next: Membership,
    ) -> Result<Membership, ChangeError> {
        let is_admitted = |member: Member| next.lists(member) && !now.lists(member);
        let silent = self.outsiders().into_iter().find(|outsider| {
            is_admitted(outsider.member) && outsider.heard < self.gossip.confirmed_since
        });
        silent.map_or(Ok(next), |outsider| Err(ChangeError::NotHeard { id: outsider.member.id }))
    }

    /// Checks that the next voters can serve at once. If that depends on members whose presence is
    /// unconfirmed, the primary asks them.
    pub(crate) fn check_next_voters(
        &mut self,
        now: &Membership,
        next: &Membership,
    ) -> Result<(), ChangeError> {
        // The voters that commit such a change are the same ones that continue after it.
        if now.members == next.members {
            return Ok(());
        }

        let result = self.check_quorum(now, next);
        let unconfirmed =
            self.others().filter(|place| self.presence(*place) == Presence::Unconfirmed);
        let ids: Vec<ReplicaId> = unconfirmed.map(|place| self.id_of(place)).collect();

        if result.is_err() {
            self.wake_up();
        }
        // The check may pass once these members have answered, so the caller should retry.
        if result.is_err() && !ids.is_empty() {
            Err(ChangeError::Unconfirmed { ids })
        } else {
            result
        }
    }

    /// A quorum of the next voters must be reachable and nearly up to date. A lagging new voter may only
    /// replace one that is gone.
    fn check_quorum(&self, now: &Membership, next: &Membership) -> Result<(), ChangeError> {
        let place_of = |member: &Member| now.everybody().position(|known| known == *member);
        let ready = |member: &Member| {
            place_of(member).filter(|place| {
                self.presence(*place) == Presence::Here
                    && self.has_caught_up(*place)
                    && (!self.has_declined(*place)
                        || self.switched_off(RuleSwitch::CountWhoDeclines))
            })
        };

        // A new incarnation under the same id shows that the old one is gone.
        let is_replaced =
            |member: &Member| next.members.iter().any(|new| new.id == member.id && new != member);
        let is_silent = |member: &Member| {
            place_of(member).is_some_and(|place| self.presence(place) == Presence::Gone)
        };
        let is_gone = |member: &&Member| {
            !next.members.contains(member) && (is_silent(member) || is_replaced(member))
        };
        let gone = now.members.iter().filter(is_gone).count();

        // A voter that lags cannot acknowledge new entries, so it must not take the place of one
        // that can.
        let late: Vec<_> = next
            .members
            .iter()
            .filter(|member| !now.members.contains(member) && ready(member).is_none())
            .collect();
        if late.len() > gone {
            let ops =
                place_of(late[0]).and_then(|place| self.lack_of(place)).unwrap_or(self.log.op().0);
            return Err(ChangeError::Behind { id: late[0].id, ops });
        }

        // Without a working quorum, the next epoch could commit nothing, not even a change that
        // undoes this one.
        let here: Vec<usize> = next.members.iter().filter_map(ready).collect();
        let needed = quorum(next.members.len());
        if here.len() < needed {
            return Err(ChangeError::NoQuorum { here: here.len(), needed });
        }
        self.check_links(&here, needed)
    }

    /// One of the next voters must reach a quorum of them. That is only in doubt if this primary leaves.
    fn check_links(&self, here: &[usize], needed: usize) -> Result<(), ChangeError> {
        let can_lead = |one: &usize| {
            here.iter().filter(|other| self.are_linked(*one, **other)).count() >= needed
        };
        if !self.config.probes_links
            || here.iter().any(can_lead)
            || self.switched_off(RuleSwitch::ChangeWithoutLinks)
        {
            return Ok(());
        }

        let unlinked = here.iter().find(|other| !self.are_linked(here[0], **other));
        let other =
            *unlinked.expect("the first one does not reach a quorum, so it misses one of them");
        Err(ChangeError::MissingLink { from: self.id_of(here[0]), to: self.id_of(other) })
    }

    /// Whether a member lacks no more than one pipeline of committed operations, by count and by bytes, and
    /// needs no snapshot.
    fn has_caught_up(&self, place: usize) -> bool {
        let Mode::Primary(primary) = &self.mode else { return false };
        let acked = primary.progress[place].acked;
        let limits = &self.config.limits;
        if place == self.roles.me {
            return true;
        }

        if self.log.op().0.saturating_sub(acked.0) > limits.pipeline_ops_max {
            return false;
        }

        let missing_bytes = || -> usize {
            self.log
                .entries_after(acked)
                .take_while(|entry| entry.last() <= self.commit)
                .map(Entry::bytes)
                .sum()
        };
        acked >= self.log.base() && missing_bytes() <= limits.pipeline_bytes_max
            || self.switched_off(RuleSwitch::CountOpsOnly)
    }
}
