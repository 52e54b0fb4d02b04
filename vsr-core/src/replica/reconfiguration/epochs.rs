//! The transition from one epoch to the next (rules R1–R5, R8, R9 and R13).
//!
//! The next membership is a log entry, which the code calls the *boundary*. It is the last entry of its
//! epoch, and that epoch's voters commit it like any other. A replica that commits it immediately enters the
//! first view of the next epoch, with a log that ends at the boundary. That view needs no votes, and no
//! effect of a change is ever undone. Requests that arrive in the meantime wait.
//!
//! The proposer leads the first view. Any other first voter, or a proposer that has restarted, passes the
//! role on with an immediate view change, because its storage may have been rolled back from a time when it
//! led that view (rule R17). If it has also been out of contact, it withholds its log for two timeouts, so
//! that the other voters can start a view from their logs alone.
//!
//! A replica that left the proposer's view before the boundary was committed votes immediately, instead of
//! waiting for the same primary to time out again (rule R13).

use crate::{
    config::Config,
    entry::Entry,
    event::Event,
    id::{EpochNumber, Incarnation, OpNumber, ReplicaId, Time, ViewNumber},
    membership::{Member, Membership},
    mutation::{Mutation, RuleSwitch},
    replica::{
        Mode, Replica,
        durability::Formation,
        failover::{links::Links, peers::Peers, view_change::Votes},
        operation::digests::Digests,
    },
    stop::StopReason,
};
use alloc::vec::Vec;

/// For this many timeouts a first voter that may have been rolled back withholds its log: one for the others
/// to time out, and one for their view change.
const SUSPECT_TIMEOUTS: u32 = 2;

/// The roles, as indices into the list of members.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Roles {
    /// The number of voters, which come first.
    pub(crate) voters: usize,
    /// The number of members: voters, then learners.
    pub(crate) members: usize,
    /// The index of this replica. If it is not a member, it follows all members.
    pub(crate) me: usize,
}

impl Roles {
    /// Computes the roles, and copies the member ids into the configuration. After a reconfiguration, only
    /// the record knows the members.
    pub(crate) fn take(
        config: &mut Config,
        membership: Option<&Membership>,
        incarnation: Incarnation,
    ) -> Self {
        let own = Member { id: config.replica, incarnation };
        if let Some(now) =
            membership.filter(|membership| membership.epoch > EpochNumber(0) || config.joins)
        {
            config.members = now.everybody().map(|member| member.id).collect();
            let voters = now.members.len();
            let members = config.members.len();
            let by_id = config.mutated(Mutation::MemberById);
            // The incarnation must match too, because an empty storage under an old id has
            // forgotten that id's promises (rule R5).
            let me =
                now.everybody().position(|member| member == own || by_id && member.id == own.id);
            if me.is_none() {
                config.members.push(own.id);
            }
            return Self { voters, members, me: me.unwrap_or(members) };
        }

        if config.joins {
            config.members.retain(|id| *id != own.id);
            let members = config.members.len();
            config.members.push(own.id);
            return Self { voters: members, members, me: members };
        }

        let members = config.members.len();
        let me = config.members.iter().position(|id| *id == own.id).unwrap_or_default();
        Self { voters: members, members, me }
    }
}

impl Replica {
    /// Returns the membership of this replica's current epoch, or `None` if it is not in a group yet.
    #[must_use]
    pub fn membership(&self) -> Option<&Membership> {
        self.membership.as_ref()
    }

    /// Returns the epoch that this replica is in.
    #[must_use]
    pub fn epoch(&self) -> EpochNumber {
        self.membership.as_ref().map_or(EpochNumber(0), |membership| membership.epoch)
    }

    /// Returns the op-number of the boundary that began this epoch.
    pub(crate) fn since(&self) -> OpNumber {
        self.membership.as_ref().map_or(OpNumber(0), |membership| membership.since)
    }

    /// Whether this replica is a voter in its epoch (rule R5).
    pub(crate) fn has_vote(&self) -> bool {
        self.roles.me < self.roles.voters
    }

    pub(crate) fn is_member(&self) -> bool {
        self.roles.me < self.roles.members
    }

    /// Whether the log ends with a boundary that is not committed: nothing may follow it (rule R1).
    pub(crate) fn epoch_is_closing(&self) -> bool {
        self.log.ends_with_boundary()
            && self.log.op() > self.since()
            && !self.mutated(Mutation::ProposeBehindBoundary)
    }

    /// Enters the next epoch after committing the boundary, before any message reveals that commit (rule R2).
    pub(crate) fn enter_next_epoch(&mut self) {
        self.ends_epoch = false;
        let boundary =
            self.log.newest().find(|entry| entry.is_boundary() && entry.last() <= self.commit);
        let next = boundary.filter(|entry| entry.last() > self.since()).and_then(Entry::decides);
        let Some(next) = next else { return };

        // Replicas may commit the boundary in different views. All enter the first view of the
        // epoch, so they agree on its primary without a vote (rule R3).
        let view = if self.mutated(Mutation::KeepView) { self.view.in_epoch() } else { 0 };
        let view = ViewNumber(ViewNumber::first_of(next.epoch).0 + u64::from(view));
        let since = next.since;
        self.enter_epoch(next, view, since);
        self.gossip.due = true;
    }

    /// Stops this replica if its binary does not support the state machine version of `next` (rule R14).
    /// Returns whether it stopped.
    pub(crate) fn stops_at(&mut self, next: &Membership) -> bool {
        let version = next.version;
        let known = self.config.version;
        let own = Member { id: self.config.replica, incarnation: self.incarnation };
        let reason = if version > known {
            Some(StopReason::OldBuild { version, known })
        } else {
            (next.logs_results() && !self.config.can_log_results)
                .then_some(StopReason::CannotLogResults)
        };

        let reason = reason.filter(|_| next.lists(own) && !self.mutated(Mutation::RunAnyVersion));
        reason.map(|reason| self.stop(reason)).is_some()
    }

    /// Enters `view` of a new epoch. The local log must already be that view's, which started at `start_op`.
    /// All changes go into one write (rule R4).
    pub(crate) fn enter_epoch(&mut self, next: Membership, view: ViewNumber, start_op: OpNumber) {
        assert!(view > self.view, "views only grow");
        if self.stops_at(&next) {
            return;
        }
        let epoch = next.epoch;
        let since = next.since;
        let votes_at_once = self.first_primary_was_left(&next);
        let proposed = self.gossip.proposed == Some(next.since_hash)
            || self.switched_off(RuleSwitch::LeadFirstViewAgain);
        let was_away = !self.is_primary() && !self.follows_a_primary();
        let bound_until = self.timers.bound_until;

        // The next epoch exists only if its boundary is committed.
        if self.log.point_at(since).is_some() {
            self.set_commit(since);
        }

        let waiting = self.take_waiting();
        self.become_backup();
        self.observe(Event::EpochEntered { epoch, since });
        self.follow_members(next);
        self.view = view;
        self.log_view = view;
        self.start_op = start_op;
        self.ends_epoch = false;
        self.transfer = None;

        // A lease granted in the previous epoch ends here, because only its holder or a later view can commit
        // the boundary (rule R9).
        self.timers.bound_until =
            if self.mutated(Mutation::KeepLease) { bound_until } else { Time(0) };
        self.timers.attempts = Default::default();

        if self.durability.wanted_formation() < Formation::Formed {
            self.durability.set_formation(Formation::Formed);
        }
        self.durability.record_changed();

        if self.primary_of(view) == self.roles.me && view.in_epoch() > 0 {
            // This replica has led the view and forgotten it. No replica may lead a view twice (rule C10).
            self.skip_own_view(true);
        } else if self.primary_of(view) == self.roles.me && !proposed {
            self.skip_own_view(was_away);
        } else if self.primary_of(view) == self.roles.me {
            self.become_primary(0, self.committed_point());
            self.gossip.due = true;
            self.announce_if_durable();
        } else if votes_at_once {
            self.cast_vote();
        }

        // The requests that waited behind the boundary belong to the new epoch (rule R1).
        waiting.iter().for_each(|request| self.on_request(request));
        if !self.is_member() && self.mutated(Mutation::StopWhenCommitted) {
            self.leave_permanently(epoch);
        }
    }

    /// A replica that enters an epoch in a view of its own passes the role on, because its storage may have
    /// been rolled back from a time when it led this view (rule R17). Only having proposed the boundary since
    /// the last start rules that out.
    fn skip_own_view(&mut self, was_away: bool) {
        if was_away && self.replicas() > 2 && !self.switched_off(RuleSwitch::OfferSuspectLog) {
            // After a rollback, this replica's log could displace one that has the entries it lost.
            // So the other voters get time to start a view without it.
            self.timers.bound_until =
                self.now.monotonic.after(self.config.heartbeat_timeout * SUSPECT_TIMEOUTS);
        }

        self.enter_view(self.view.next());
        // The other voters wait for this replica, and would otherwise need a timeout to move on.
        self.call_all_voters();
    }

    /// Whether the first primary of `next` proposed the boundary in a view that this replica has already
    /// left. The replica then does not wait for it again (rule R13).
    fn first_primary_was_left(&self, next: &Membership) -> bool {
        let follows = next.epoch.0 == self.epoch().0 + 1 && self.membership.is_some();
        let proposed_in = self.log.entry_with(next.since).map(Entry::view);
        let left =
            proposed_in.filter(|view| follows && *view < self.view && view.epoch() == self.epoch());

        let any = self.mutated(Mutation::VoteAtAnyInherited);
        let is_first = |view| {
            next.members.first().map(|voter| voter.id) == Some(self.id_of(self.primary_of(view)))
        };
        let votes = next.members.iter().any(|voter| voter.id == self.config.replica);
        votes
            && left.is_some_and(|view| any || is_first(view))
            && !self.mutated(Mutation::WaitForGivenUp)
    }

    /// Adopts the new membership. Member indices shift, so all state that is kept by index is reset.
    fn follow_members(&mut self, next: Membership) {
        let before =
            self.membership.as_ref().filter(|membership| membership.epoch.0 + 1 == next.epoch.0);
        let is_gone = |id: &ReplicaId| next.everybody().all(|member| member.id != *id);
        self.gossip.former = before.map_or_else(Vec::new, |before| {
            before.everybody().map(|member| member.id).filter(is_gone).collect()
        });

        self.roles = Roles::take(&mut self.config, Some(&next), self.incarnation);
        if self.replicas() > 1 {
            self.gossip.expected.clear();
        }

        self.votes = Votes::new(self.places());
        self.peers = Peers::default();
        self.links = Links::new(self.places());
        self.digests = Digests::new(self.places(), self.digests.rolling()).owing(&self.digests);
        self.membership = Some(next);
        self.gossip.entered(self.epoch());
    }

    /// Marks the epoch as formed once a quorum has acknowledged the boundary. Removed replicas may then stop
    /// (rule R7).
    pub(crate) fn note_entered(&mut self) {
        let since = self.since();
        let quorum = self.quorum();
        let Mode::Primary(primary) = &self.mode else { return };
        let entered = primary.progress[..self.roles.voters]
            .iter()
            .filter(|progress| progress.acked >= since)
            .count();

        if entered >= quorum && self.gossip.forms() {
            self.observe(Event::EpochFormed { epoch: self.epoch() });
            self.gossip_to_all();
        }
    }
}
