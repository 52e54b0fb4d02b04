//! What a replica does when it meets another history in its cluster (rules R10, R15 and R16).
//!
//! Epochs only order the memberships of one history. So a replica first finds out how a membership is related
//! to its own, and only then compares epochs. It gives up its data only for its own history or for a
//! successor that names it.
//!
//! A successor names up to five ancestors, by 32 bits each: the ids of earlier histories, nearest first, and
//! then incarnations of the founded group. So forcing a replica twice still stops the original members.
//!
//! A founded group has no history id, so that earlier releases can still read its files and messages. Two
//! such memberships belong to the same history if they have a common member, or if the sender is a known
//! member. Earlier releases cannot read a membership with a history, so a forced replica makes contact with a
//! message in the old format. It also answers a member of a founded predecessor in the old format.

use crate::{
    config::{Config, ReplicatedLimits},
    event::Event,
    history::History,
    id::{Incarnation, ReplicaId, Time},
    membership::{Member, Membership, Place},
    membership_extras::Extras,
    message::{Body, Bootstrap},
    mutation::RuleSwitch,
    replica::{Mode, Replica, durability::Formation},
    stop::StopReason,
};
use alloc::{boxed::Box, vec, vec::Vec};

/// A rival counts as gone after this many timeouts of silence, which outlasts a reconnect. Warnings repeat at
/// the same interval.
const SILENT_TIMEOUTS: u32 = 10;

/// The number of replicas of other histories that are remembered.
const REMEMBERED_MAX: usize = 64;

/// A release without histories raised the epoch by at least this much when it forced a group.
const OLD_FORCE_EPOCHS: u64 = 1 << 16;

/// How the history of a received membership is related to this replica's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    Same,
    /// It was forced from this replica's group.
    Successor,
    /// This replica's group was forced from it.
    Predecessor,
    /// Unrelated, or not provably related.
    Rival,
}

/// A replica of another history that sent a message recently.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ForeignReplica {
    id: ReplicaId,
    is_rival: bool,
    heard: Time,
    reported: Time,
}

/// The replicas that the only voter of a new history contacts: the members of its predecessor, and those in
/// its configuration. A rival or an old majority that does not list it would never make contact.
pub(crate) fn to_contact(config: &Config, membership: Option<&Membership>) -> Vec<ReplicaId> {
    let Some(now) = membership
        .filter(|membership| membership.history().is_some() && membership.members.len() == 1)
    else {
        return Vec::new();
    };
    if config.switched_off(RuleSwitch::StartInSecret) {
        return Vec::new();
    }
    now.places.iter().map(|(id, _)| *id).chain(config.members.iter().copied()).collect()
}

impl Replica {
    pub(crate) fn relation_to(&self, theirs: &Membership, sender: Member) -> Relation {
        // Until its group is formed, a replica has no history and no data to protect.
        let is_formed = self.durability.wanted_formation() == Formation::Formed;
        let Some(ours) = self.membership.as_ref().filter(|_| is_formed) else {
            return Relation::Same;
        };

        match (ours.history(), theirs.history()) {
            _ if self.switched_off(RuleSwitch::OrderHistoriesByEpoch) => Relation::Same,
            (Some(own), Some(other)) if own.id() == other.id() => Relation::Same,
            (_, Some(other)) if ours.is_replaced_by(other) => Relation::Successor,
            (Some(own), _) if theirs.is_replaced_by(own) => Relation::Predecessor,
            (None, None) => self.relation_without_ids(ours, theirs, sender),
            _ => Relation::Rival,
        }
    }

    /// Founded groups, and those of earlier releases, have no history id. Incarnations are random, so one
    /// common member proves a common history.
    fn relation_without_ids(
        &self,
        ours: &Membership,
        theirs: &Membership,
        sender: Member,
    ) -> Relation {
        let is_known = |member: Member| {
            ours.lists(member) || self.newest().is_some_and(|newest| newest.lists(member))
        };

        // An older membership has no effect here, whatever its origin.
        if theirs.epoch < ours.epoch || theirs.everybody().chain([sender]).any(is_known) {
            return Relation::Same;
        }

        // A forced group of an earlier release names the members that it replaces by keeping their addresses.
        let own = self.config.replica;
        let is_named =
            theirs.place(own).is_some() && theirs.everybody().all(|member| member.id != own);
        if is_named && theirs.epoch.0 >= OLD_FORCE_EPOCHS && theirs.epoch > ours.epoch {
            Relation::Successor
        } else {
            Relation::Rival
        }
    }

    pub(crate) fn on_rival(&mut self, from: ReplicaId, theirs: Membership) {
        // A founder that lost its disk founds the group again, while the original group still lists its id.
        let has_seat = theirs.everybody().any(|member| member.id == self.config.replica);
        let founded_again = self.history().is_none() && has_seat && theirs.epoch > self.epoch();
        if founded_again && self.is_sole_voter() && !self.switched_off(RuleSwitch::ServeFromFork) {
            return self.stop_forked(theirs);
        }

        if self.note_foreign_replica(from, true) {
            self.observe(Event::RivalHeard { peer: from });
        }
        self.gossip_to(from);

        // Between views a replica serves nothing, and it stays there while it is suspended.
        if self.is_suspended() && matches!(self.mode, Mode::Primary(_)) {
            self.enter_view(self.view.next());
        }
    }

    /// Makes a member of the predecessor stop. If its release cannot read the message, only the warning
    /// helps.
    pub(crate) fn on_predecessor(&mut self, from: ReplicaId, has_history: bool) {
        if self.note_foreign_replica(from, false) {
            self.observe(Event::PredecessorHeard { peer: from });
        }

        if has_history {
            self.gossip_to(from);
        } else if self.may_gossip() {
            // The sender may run a release without histories, which closes the connection on a
            // membership that has one. So it gets the encoding in which that release announced a
            // force.
            let places = vec![(from, Place::default())];
            let notice = Membership {
                epoch: self.epoch(),
                members: vec![self.own()],
                places,
                // The receiver stores this notice in place of its own membership, and needs the
                // limits to replay its log.
                limits: ReplicatedLimits { extras: Extras::NONE, ..self.config.replicated },
                ..Membership::default()
            };
            self.send_to(
                from,
                Body::Bootstrap(Box::new(Bootstrap { membership: Some(notice), formed: true })),
            );
        }
    }

    /// Whether this history names the storage as a member of the founded group that it replaces.
    pub(crate) fn replaces_storage(&self, incarnation: Incarnation) -> bool {
        self.history().is_some_and(|history| history.replaces_storage(incarnation))
    }

    /// Remembers a replica of another history, and returns whether it is time to report it.
    fn note_foreign_replica(&mut self, id: ReplicaId, is_rival: bool) -> bool {
        let now = self.now.monotonic;
        let silence = self.config.heartbeat_timeout * SILENT_TIMEOUTS;
        let known = self
            .foreign_replicas
            .iter()
            .position(|foreign| (foreign.id, foreign.is_rival) == (id, is_rival));
        let before = known.map(|place| self.foreign_replicas.remove(place).reported);
        let reported = before.filter(|at| now < at.after(silence));

        if self.foreign_replicas.len() == REMEMBERED_MAX {
            self.foreign_replicas.remove(0);
        }
        self.foreign_replicas.push(ForeignReplica {
            id,
            is_rival,
            heard: now,
            reported: reported.unwrap_or(now),
        });
        reported.is_none()
    }

    /// Runs at every heartbeat interval. A suspended replica keeps asking its rivals, so that their silence
    /// means that they are gone.
    pub(crate) fn watch_rivals(&mut self) {
        let now = self.now.monotonic;
        let silence = self.config.heartbeat_timeout * SILENT_TIMEOUTS;
        self.foreign_replicas.retain(|foreign| now < foreign.heard.after(silence));

        if self.is_suspended() {
            let rivals: Vec<_> = self
                .foreign_replicas
                .iter()
                .filter(|foreign| foreign.is_rival)
                .map(|foreign| foreign.id)
                .collect();
            rivals.into_iter().for_each(|id| self.gossip_to(id));
        }
    }

    /// Whether this replica refuses to serve because of a rival (rule R15). Every new history starts with one
    /// voter, so this stops a mistaken restore, seed or force without letting it stop a group that has
    /// several voters.
    pub(crate) fn is_suspended(&self) -> bool {
        self.foreign_replicas.iter().any(|foreign| foreign.is_rival)
            && self.is_sole_voter()
            && !self.switched_off(RuleSwitch::ServeBesideRival)
    }

    /// Whether this replica has continued an epoch that its group ended on the way to `newer` (rule R16). A
    /// sole voter takes part in every end of its epoch, so it can only miss one if its storage was rolled
    /// back.
    pub(crate) fn has_forked_from(&self, newer: &Membership) -> bool {
        let missed_the_end = self.is_sole_voter() && !self.epoch_is_closing();
        (missed_the_end || self.commit > newer.since)
            && !self.switched_off(RuleSwitch::ServeFromFork)
    }

    /// Stops permanently and keeps the log. The record lists this replica although it is not formed, which
    /// tells a fork from a removal at the next start.
    pub(crate) fn stop_forked(&mut self, mut theirs: Membership) {
        let own = self.own();
        let epoch = theirs.epoch;
        if !theirs.lists(own) {
            theirs.learners.push(own);
        }
        self.stop_permanently(theirs, StopReason::Forked { replica: own.id, epoch });
    }

    /// Stores the membership that excludes this replica, so that it never starts again, and stops.
    pub(crate) fn stop_permanently(&mut self, theirs: Membership, reason: StopReason) {
        self.membership = Some(theirs);
        self.gossip.forget_newer();
        self.durability.set_formation(Formation::Bound);
        self.flush();
        self.stop(reason);
    }

    fn history(&self) -> Option<History> {
        self.membership.as_ref()?.history()
    }

    pub(crate) fn is_sole_voter(&self) -> bool {
        self.membership.is_some() && self.replicas() == 1 && self.has_vote()
    }
}
