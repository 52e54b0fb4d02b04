//! Which members can reach each other, and how many more failures the group therefore survives (rule B18).
//!
//! In normal operation backups only talk to the primary, so a broken link between two of them would show only
//! when the primary fails. Each backup therefore pings the other backups about once per timeout, and sends
//! the set that answered, its *row*, to all members. Pings follow the heartbeats, so an idle group notices a
//! broken link later. A recovering voter answers no pings, so it does not count.
//!
//! A voter can lead while it reaches a quorum. The reported figure is the largest f for which more than f
//! voters each reach f more voters than a quorum. Whichever f voters fail, one of those is left with a
//! quorum.
//!
//! Pings are the version question and answer of [`versions`](crate::replica::reconfiguration::versions), with the row in bits that
//! earlier releases ignore. Those releases answer pings, and send no rows.

use crate::{
    id::{Hash, ReplicaId, Time},
    mutation::RuleSwitch,
    nonces::VersionMessage,
    replica::Replica,
};
use alloc::{vec, vec::Vec};
use serde::Serialize;

/// Marks a row as present. A group has at most 63 members, so this bit is free.
const HAS_ROW: u64 = 1 << 63;

/// A row expires after this many rounds without an update.
pub(crate) const ROW_ROUNDS: u32 = 3;

/// How many more failures a group survives right now, as one replica sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct FaultTolerance {
    /// The number of voters that may fail, in any combination, without stopping the group. With several
    /// missing links this is a lower bound.
    pub failures: usize,
    /// The voters that the primary cannot reach.
    pub unreachable: Vec<ReplicaId>,
    /// Pairs of voters that both reach the primary, but are not known to reach each other.
    pub missing_links: Vec<(ReplicaId, ReplicaId)>,
}

/// The state of the links. Sets of members are bit sets by index, so it is reset in each epoch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Links {
    /// The members that answered this replica's pings.
    own: u64,
    /// The members that have not answered in this round.
    pending: u64,
    round_at: Option<Time>,
    /// When a backup last acted on a heartbeat. Under load there are many more commit messages than
    /// heartbeats.
    checked_at: Option<Time>,
    /// The rows of other members, and when they arrived.
    rows: Vec<Option<(u64, Time)>>,
    tolerance: Option<FaultTolerance>,
}

impl Links {
    pub(crate) fn new(places: usize) -> Self {
        Self { rows: vec![None; places], ..Self::default() }
    }

    pub(crate) fn failures(&self) -> Option<usize> {
        self.tolerance.as_ref().map(|tolerance| tolerance.failures)
    }
}

fn has(set: u64, place: usize) -> bool {
    set >> place & 1 == 1
}

impl Replica {
    /// Returns how many more failures the group survives, and which voters and links are missing.
    ///
    /// Returns `None` while this replica knows no primary with a quorum, and unless
    /// [`Config::probes_links`](crate::Config::probes_links) is set.
    /// [`members_version`](Self::members_version) changes whenever the result does.
    #[must_use]
    pub fn fault_tolerance(&self) -> Option<&FaultTolerance> {
        self.links.tolerance.as_ref()
    }

    /// Pings the other backups after a heartbeat. Pings follow the heartbeats, so an idle group
    /// stays quiet.
    pub(crate) fn probe_links(&mut self) {
        let now = self.now.monotonic;
        let interval = self.config.heartbeat_interval;
        let is_due = self.links.checked_at.is_none_or(|at| now >= at.after(interval / 2));
        if !self.config.probes_links
            || !is_due
            || !self.is_member()
            || self.durability.view() < self.view
        {
            return;
        }
        self.links.checked_at = Some(now);

        let primary = self.primary_of(self.view);
        let starts_round =
            self.links.round_at.is_none_or(|at| now >= at.after(self.primary_timeout()));
        if starts_round {
            // A member that did not answer during the whole last round no longer counts as linked.
            self.links.own &= !self.links.pending;
            self.links.pending = self
                .others()
                .filter(|place| *place != primary)
                .fold(0, |set, place| set | 1 << place);
            self.links.round_at = Some(now);
        }

        // Unanswered pings are repeated, so a lost message is not taken for a broken link.
        let unanswered = self.links.pending & self.peers.up();
        for place in self.others() {
            if has(unanswered, place) {
                self.send_row(place, VersionMessage::Question);
            } else if starts_round && place == primary {
                self.send_row(place, VersionMessage::Answer);
            }
        }

        self.update_tolerance();
    }

    /// Returns the bits that this replica adds to a version message.
    pub(crate) fn own_row(&self) -> u128 {
        let is_probing = self.links.round_at.is_some();
        if is_probing { u128::from(self.links.own | HAS_ROW) << 64 } else { 0 }
    }

    fn send_row(&mut self, to: usize, kind: VersionMessage) {
        self.send(to, self.version_message(kind));
    }

    /// Takes the row out of a version message, and counts an answer.
    pub(crate) fn on_row(&mut self, from: usize, kind: VersionMessage, bits: Hash) {
        if !self.config.probes_links {
            return;
        }

        let row = (bits.0 >> 64) as u64;
        self.links.rows[from] = (row & HAS_ROW != 0).then_some((row, self.now.monotonic));

        if kind == VersionMessage::Answer && has(self.links.pending, from) {
            let is_new = !has(self.links.own, from);
            self.links.pending &= !(1 << from);
            self.links.own |= 1 << from;
            if is_new && self.durability.view() >= self.view {
                self.others().for_each(|place| self.send_row(place, VersionMessage::Answer));
            }
        }
        self.update_tolerance();
    }

    fn row_of(&self, place: usize) -> Option<u64> {
        if place == self.roles.me {
            return self.links.round_at.map(|_| self.links.own);
        }
        let lifetime = self.config.heartbeat_timeout * (1 << self.config.pace_max()) * ROW_ROUNDS;
        let (row, at) = self.links.rows[place]?;
        (self.now.monotonic < at.after(lifetime)).then_some(row)
    }

    /// Whether two members that the primary hears can reach each other. A link without evidence counts as
    /// missing.
    pub(crate) fn are_linked(&self, one: usize, other: usize) -> bool {
        let primary = self.primary_of(self.view);
        if one == other
            || one == primary
            || other == primary
            || self.switched_off(RuleSwitch::AssumeLinks)
        {
            return true;
        }

        let says = |from: usize, of: usize| self.row_of(from).map(|row| has(row, of));
        matches!(
            (says(one, other), says(other, one)),
            (Some(true), Some(true) | None) | (None, Some(true))
        )
    }

    pub(crate) fn update_tolerance(&mut self) {
        if !self.config.probes_links {
            return;
        }
        let tolerance = self.compute_tolerance();
        if tolerance != self.links.tolerance {
            self.links.tolerance = tolerance;
            self.gossip.version += 1;
        }
    }

    fn compute_tolerance(&self) -> Option<FaultTolerance> {
        if !self.is_primary() && !self.follows_a_primary() {
            return None;
        }
        let (up, down): (Vec<usize>, Vec<usize>) = (0..self.replicas())
            .partition(|voter| *voter == self.roles.me || has(self.peers.up(), *voter));

        // A voter can lead while it reaches a quorum (rule C17). If more than `failures` voters each reach
        // `failures` more than a quorum, one of them survives with a quorum, whichever voters fail.
        let reached =
            |one: &usize| up.iter().filter(|other| self.are_linked(*one, **other)).count();
        let reached: Vec<usize> = up.iter().map(reached).collect();
        let survives = |failures: &usize| {
            reached.iter().filter(|count| **count >= self.quorum() + failures).count() > *failures
        };

        let pairs = up.iter().flat_map(|one| up.iter().map(move |other| (*one, *other)));
        let missing = pairs.filter(|(one, other)| {
            self.id_of(*one) < self.id_of(*other) && !self.are_linked(*one, *other)
        });
        Some(FaultTolerance {
            failures: (0..up.len()).take_while(survives).last()?,
            unreachable: down.iter().map(|voter| self.id_of(*voter)).collect(),
            missing_links: missing
                .map(|(one, other)| (self.id_of(one), self.id_of(other)))
                .collect(),
        })
    }
}
