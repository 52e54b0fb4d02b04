//! Spreads the newest membership, and to its members the log that its epoch starts with (rules R6, R7 and
//! R8). Both are final, so any replica may pass them on.
//!
//! A `Bootstrap` message carries the sender's membership, and a replica with a newer one replies with it. A
//! replica that lacks the log fetches it like that of any later view, and keeps its role until it has it all.

use super::versions::Build;
use crate::{
    change::Outsider,
    event::{Event, Ignored},
    id::{EpochNumber, Hash as LogHash, Incarnation, Nonce, OpNumber, ReplicaId, Time, ViewNumber},
    membership::{Member, Membership},
    message::{Body, Bootstrap, Message, NewState, Part},
    mutation::{Mutation, RuleSwitch},
    replica::{Mode, Replica, durability::Formation, formation::histories::Relation},
    session::Sessions,
    snapshot::Held,
    stop::StopReason,
};
use alloc::{boxed::Box, vec::Vec};
use core::hash::{Hash, Hasher};

/// The number of replicas asking to join that are remembered.
const OUTSIDERS_MAX: usize = 16;

/// The maximum number of replicas that get a reply per heartbeat interval.
const TOLD_MAX: usize = 80;

/// What a replica knows about memberships other than its own.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gossip {
    /// A newer membership that this replica has not entered, because it lacks the log or is not a member.
    newer: Option<Box<Membership>>,
    /// Whether a quorum has entered the epoch of the newest known membership. Once true, this stays true for
    /// that epoch.
    formed: bool,
    /// Whether to broadcast the membership as soon as the record is durable.
    pub(crate) due: bool,
    /// The members that the last reconfiguration removed. They wait to learn that the new epoch is formed.
    pub(crate) former: Vec<ReplicaId>,
    /// The replicas that a new history contacts until it has a second voter (rules R10 and R15).
    pub(crate) expected: Vec<ReplicaId>,
    outside: Vec<Outsider>,
    /// The replicas that got a reply in this heartbeat interval.
    told: Vec<ReplicaId>,
    /// Incremented whenever the host's view of the members should be refreshed.
    pub(crate) version: u64,
    /// The versions that other replicas have reported. Every replica listed here supports reconfiguration.
    pub(crate) builds: Vec<Build>,
    /// When the versions were last requested.
    pub(crate) asked_at: Option<Time>,
    /// When the host last asked to confirm who is running.
    pub(crate) confirmed_since: Time,
    /// The hash of the last boundary that this replica has proposed since it started.
    pub(crate) proposed: Option<LogHash>,
}

/// Ignores timestamps, which the exhaustive search does not compare.
impl Hash for Gossip {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Self {
            newer,
            formed,
            due,
            former,
            expected: _,
            outside,
            told,
            version: _,
            builds,
            asked_at: _,
            confirmed_since: _,
            proposed,
        } = self;
        (newer, formed, due, former, told, builds, proposed).hash(hasher);
        outside.iter().for_each(|outsider| outsider.member.hash(hasher));
    }
}

impl Gossip {
    /// Creates the state at a start. Epoch 0 counts as formed. For a later epoch, the replica must learn that
    /// again.
    pub(crate) fn of(epoch: EpochNumber, expected: Vec<ReplicaId>) -> Self {
        Self { formed: epoch == EpochNumber(0), expected, ..Self::default() }
    }

    /// Records that the replica has entered this epoch.
    pub(crate) fn entered(&mut self, epoch: EpochNumber) {
        self.version += 1;
        match &self.newer {
            Some(newer) if newer.epoch == epoch => self.newer = None,
            Some(newer) if newer.epoch > epoch => {}
            _ => (self.newer, self.formed) = (None, false),
        }
        self.outside.clear();
        self.told.clear();
    }

    /// Whether a quorum of the replica's own epoch may still have to enter it.
    pub(crate) fn awaits_quorum(&self) -> bool {
        !self.formed && self.newer.is_none()
    }

    /// Records that a quorum has entered the epoch. Returns whether that is new.
    pub(crate) fn forms(&mut self) -> bool {
        self.version += 1;
        !core::mem::replace(&mut self.formed, true)
    }

    pub(crate) fn forget_newer(&mut self) {
        self.newer = None;
        self.version += 1;
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.newer.is_some()
    }

    pub(crate) fn has_gossiped(&self) -> bool {
        !self.told.is_empty()
    }
}

impl Replica {
    pub(crate) fn own(&self) -> Member {
        Member { id: self.config.replica, incarnation: self.incarnation }
    }

    /// Returns the newest membership that this replica knows of.
    pub(crate) fn newest(&self) -> Option<&Membership> {
        self.gossip.newer.as_deref().or(self.membership.as_ref())
    }

    /// Returns the newest known epoch and whether it is formed. A replica replies to senders that know less.
    fn knowledge(&self) -> (Option<EpochNumber>, bool) {
        let newest = self.newest().map(|membership| membership.epoch);
        let formed = match newest {
            None | Some(EpochNumber(0)) => self.durability.formation() == Formation::Formed,
            Some(_) => self.gossip.formed,
        };
        (newest, formed)
    }

    /// Builds the `Bootstrap` message. A replica outside any group sends no membership, which is a request to
    /// join.
    pub(crate) fn gossip_body(&self) -> Body {
        let is_told = self.membership.is_some() && self.durability.formation() >= Formation::Bound;
        let membership = self.newest().filter(|_| is_told).cloned();
        let formed = membership.is_some() && self.knowledge().1;
        Body::Bootstrap(Box::new(Bootstrap { membership, formed }))
    }

    /// Returns all other replicas that this one knows of.
    fn known_replicas(&self) -> Vec<ReplicaId> {
        let newer = self
            .gossip
            .newer
            .iter()
            .flat_map(|membership| membership.everybody())
            .map(|member| member.id);
        let all = self.config.members[..self.roles.members]
            .iter()
            .chain(&self.gossip.former)
            .copied()
            .chain(newer);

        let mut known: Vec<ReplicaId> = all.filter(|id| *id != self.config.replica).collect();
        known.sort_unstable();
        known.dedup();
        known
    }

    /// Returns the replicas that may have the log of `view`, and its primary. The view may belong to the
    /// newest known epoch.
    pub(crate) fn holders_of(&self, view: ViewNumber) -> (Vec<ReplicaId>, ReplicaId) {
        if view.epoch() == self.epoch() && self.is_member() {
            let all = self.config.members[..self.roles.members].to_vec();
            return (all, self.id_of(self.primary_of(view)));
        }

        let voters = self.newest().map_or(&[][..], |newest| &newest.members);
        let primary =
            voters.get(view.in_epoch() as usize % voters.len().max(1)).map(|voter| voter.id);
        (self.known_replicas(), primary.unwrap_or(self.config.replica))
    }

    /// Whether the view and the incarnation that a message names are durable (rule F1).
    pub(crate) fn may_gossip(&self) -> bool {
        self.durability.view() >= self.view && self.durability.formation() > Formation::Unknown
    }

    pub(crate) fn gossip_to_all(&mut self) {
        if self.may_gossip() {
            let body = self.gossip_body();
            self.known_replicas().into_iter().for_each(|to| self.send_to(to, body.clone()));
        }
    }

    /// Contacts the replicas outside the group that a new history must find. A group that an
    /// earlier release forced knows them only from the addresses in its membership.
    pub(crate) fn gossip_to_previous_members(&mut self) {
        let Some(now) =
            self.membership.as_ref().filter(|membership| membership.epoch > EpochNumber(0))
        else {
            return;
        };

        let is_outside = |id: &ReplicaId| now.everybody().all(|member| member.id != *id);
        let known = now.places.iter().map(|(id, _)| id).chain(&self.gossip.expected).copied();
        let mut outside: Vec<_> = known.filter(is_outside).collect();
        outside.sort_unstable();
        outside.dedup();

        if now.history().is_some() {
            // Earlier releases can read this, and a replica answers any message of another epoch with its
            // membership.
            outside.into_iter().for_each(|id| self.send_to(id, Body::Wake));
        } else {
            outside.into_iter().for_each(|id| self.gossip_to(id));
        }
    }

    /// Announces a newly entered epoch, once its record is durable.
    pub(crate) fn send_due_gossip(&mut self) {
        if self.may_gossip() {
            self.gossip.due = false;
            self.gossip_to_all();
        }
    }

    /// Sends the membership to one replica, at most once per heartbeat interval.
    pub(crate) fn gossip_to(&mut self, to: ReplicaId) {
        let asks_for_admission = self.membership.is_none() && self.config.joins;
        if self.membership.is_none() && !asks_for_admission {
            return;
        }

        // Every message of another epoch gets this reply, so a busy sender would otherwise cause a
        // flood.
        let is_quiet = self.gossip.told.contains(&to) || self.gossip.told.len() >= TOLD_MAX;
        if !self.may_gossip() || is_quiet && !self.mutated(Mutation::NewsForEachMessage) {
            return;
        }

        // Rivals answer each other, so they need the limit in any epoch.
        let has_rivals = !self.foreign_replicas.is_empty();
        if asks_for_admission
            || has_rivals
            || self.newest().is_some_and(|newest| newest.epoch > EpochNumber(0))
        {
            self.gossip.told.push(to);
        }

        let body = self.gossip_body();
        self.send_to(to, body);
    }

    /// Lifts the limit on replies, and asks again for the log of a newer epoch. Runs at every
    /// heartbeat interval.
    pub(crate) fn repeat_gossip(&mut self) {
        self.gossip.told.clear();
        self.watch_rivals();

        let Some(newer) = self.gossip.newer.as_ref().map(|newer| newer.epoch) else { return };
        let is_fetching =
            self.transfer.as_ref().is_some_and(|transfer| transfer.view.epoch() >= newer);
        if !is_fetching && !self.mutated(Mutation::AskOnce) {
            // Any replica may be down, so each attempt asks a random one.
            let known = self.known_replicas();
            let turn = self.rng.next() as usize % known.len().max(1);
            known.get(turn).into_iter().for_each(|source| self.consider(*source));
        }
    }

    /// Handles a message that does not come from a member of this epoch.
    pub(crate) fn on_message_from_outside(
        &mut self,
        message: Message,
        reason: Ignored,
    ) -> Result<(), Ignored> {
        let Message { epoch, from, incarnation, view, body, .. } = message;
        let is_foreign = !matches!(
            reason,
            Ignored::OtherEpoch(_)
                | Ignored::NotAMember
                | Ignored::OtherIncarnation
                | Ignored::Bootstrapping
        );
        if is_foreign || from == self.config.replica && incarnation == self.incarnation {
            return Err(reason);
        }

        if self.replaces_storage(incarnation) {
            self.on_predecessor(from, false);
            return Err(reason);
        }

        // Replicas in different epochs exchange only memberships and the log that an epoch begins
        // with (rule R6).
        match body {
            Body::Bootstrap(body) => self.on_gossip(from, incarnation, *body),
            Body::NewState(body)
                if self.transfer.as_ref().is_some_and(|transfer| transfer.nonce == body.nonce) =>
            {
                self.on_new_state(from, view, *body)
            }
            Body::GetState { view, after, hash, nonce, held }
                if view.epoch() == self.epoch() && epoch <= self.epoch() =>
            {
                self.give_final_log(from, view, after, hash, nonce, held.as_deref())
            }
            _ => {
                // A sender in another epoch, or outside this one, is either behind or ahead. Exchanging
                // memberships settles which.
                let older = epoch < self.epoch() && self.mutated(Mutation::SilentToOlder);
                // In epoch 0 only a sole voter answers: it may have founded a group that exists already.
                if (epoch != self.epoch() || epoch > EpochNumber(0) || self.is_sole_voter())
                    && !older
                {
                    self.gossip_to(from);
                }
                Err(reason)
            }
        }
    }

    /// Handles another replica's newest known membership.
    pub(crate) fn on_gossip(
        &mut self,
        from: ReplicaId,
        incarnation: Incarnation,
        body: Bootstrap,
    ) -> Result<(), Ignored> {
        let sender = Member { id: from, incarnation };
        if body.membership.is_none() {
            self.note_outsider(sender);
        }

        // Epochs can be compared only within one history, so the relation is settled first (rule
        // R10).
        match body.membership.as_ref().map(|theirs| (self.relation_to(theirs, sender), theirs)) {
            None => {}
            Some((Relation::Same, theirs)) => self.prefer_group_that_lists_it(theirs)?,
            Some((Relation::Successor, theirs)) => {
                let replica = self.config.replica;
                let epoch = theirs.epoch;
                self.stop_permanently(theirs.clone(), StopReason::Removed { replica, epoch });
                return Ok(());
            }
            Some((Relation::Predecessor, theirs)) => {
                self.on_predecessor(from, theirs.history().is_some());
                return Ok(());
            }
            Some((Relation::Rival, theirs)) => {
                self.on_rival(from, theirs.clone());
                return Ok(());
            }
        }

        // Only a sender that knows less gets a reply, so replies never loop.
        let theirs = (body.membership.as_ref().map(|theirs| theirs.epoch), body.formed);
        let mine = self.knowledge();
        if theirs < mine {
            self.gossip_to(from);
        }
        let Some(membership) = body.membership.filter(|_| theirs > mine) else {
            return Err(Ignored::AlreadyFormed);
        };

        if self.membership.is_none() && !self.switched_off(RuleSwitch::KeepOwnLimits) {
            // With different limits, this replica's state would diverge from the group's (rule P10).
            self.config.replicated = membership.limits;
            self.sessions = Sessions::new(membership.limits);
        }
        if Some(membership.epoch) > mine.0 {
            self.gossip.newer = Some(Box::new(membership));
            self.gossip.formed = body.formed;
        } else {
            self.gossip.formed |= body.formed;
        }

        self.gossip.version += 1;
        self.consider(from);
        Ok(())
    }

    /// A replica that waits to join may hear from several histories, whose epochs cannot be compared. It
    /// follows the one that has added it.
    fn prefer_group_that_lists_it(&mut self, theirs: &Membership) -> Result<(), Ignored> {
        let Some(known) = self.gossip.newer.as_ref().filter(|_| self.membership.is_none()) else {
            return Ok(());
        };
        if known.history() == theirs.history() {
            return Ok(());
        }
        if known.lists(self.own()) {
            return Err(Ignored::NotAMember);
        }
        self.gossip.forget_newer();
        Ok(())
    }

    /// Remembers a replica that asks to join. Only such a replica can be added (rule R11).
    fn note_outsider(&mut self, member: Member) {
        if self.membership.as_ref().is_none_or(|membership| membership.lists(member)) {
            return;
        }

        let heard = self.now.monotonic;
        if let Some(known) =
            self.gossip.outside.iter_mut().find(|outsider| outsider.member.id == member.id)
        {
            *known = Outsider { member, heard };
            return;
        }

        if self.gossip.outside.len() == OUTSIDERS_MAX {
            let longest =
                self.gossip.outside.iter().enumerate().min_by_key(|(_, outsider)| outsider.heard);
            longest.map(|(place, _)| place).into_iter().for_each(|place| {
                self.gossip.outside.remove(place);
            });
        }

        self.gossip.outside.push(Outsider { member, heard });
        self.gossip.version += 1;
        self.observe(Event::Outside { replica: member.id });
    }

    /// Returns a counter that changes whenever the members or the formation of their epoch change, or a
    /// replica first asks to join. It does not change when such a request expires or is renewed.
    #[must_use]
    pub fn members_version(&self) -> u64 {
        self.gossip.version << 1 | u64::from(self.has_committed_in_epoch())
    }

    /// Returns whether a quorum is known to have entered this replica's epoch. The last reconfiguration is
    /// then complete, and the replicas that it removed may be shut down.
    #[must_use]
    pub fn epoch_is_formed(&self) -> bool {
        self.gossip.newer.is_none() && (self.knowledge().1 || self.has_committed_in_epoch())
    }

    /// Whether an operation after the boundary is committed, which proves that a quorum has entered
    /// the epoch. A restarted backup has no other way to learn that.
    fn has_committed_in_epoch(&self) -> bool {
        self.membership.as_ref().is_some_and(|membership| {
            membership.epoch > EpochNumber(0) && self.commit > membership.since
        })
    }

    /// Returns a membership that this replica knows of but has not entered. Its transport must be able to
    /// reach those members.
    #[must_use]
    pub fn newer_membership(&self) -> Option<&Membership> {
        self.gossip.newer.as_deref()
    }

    /// Returns the replicas that have asked to join within the last four heartbeat timeouts.
    #[must_use]
    pub fn outsiders(&self) -> Vec<Outsider> {
        let timeout = self.config.heartbeat_timeout * 4;
        let is_here = |outsider: &&Outsider| self.now.monotonic < outsider.heard.after(timeout);
        self.gossip.outside.iter().filter(is_here).copied().collect()
    }

    /// Acts on the newest known membership: enters its epoch, fetches its log, stops, or does nothing.
    fn consider(&mut self, source: ReplicaId) {
        let Some(newest) = self.newest() else { return };
        let own = self.own();
        let epoch = newest.epoch;
        let belongs = newest.lists(own)
            || self.mutated(Mutation::MemberById)
                && newest.everybody().any(|member| member.id == own.id);
        let was_member = self.membership.is_some();

        if was_member && epoch > self.epoch() && self.has_forked_from(newest) {
            return self.stop_forked(newest.clone());
        }

        // A removed replica stops only when the new epoch is formed. Until then it may be needed to
        // supply that epoch's log (rule R7).
        if !belongs && was_member && self.gossip.formed {
            return self.leave_permanently(epoch);
        }

        if !belongs && !was_member {
            return self.refuse_to_found(source, epoch);
        }
        if !was_member && epoch == EpochNumber(0) && !self.mutated(Mutation::MemberById) {
            // Founders that were wiped have mistaken this replica for one of them. A joining
            // replica is admitted only by a reconfiguration.
            return self.gossip.forget_newer();
        }

        let Some(newer) = &self.gossip.newer else { return };
        let recovers = matches!(self.mode, Mode::Recovering(_));
        // The hash must match, because the local entry at that op-number may be from a view that
        // never committed it (rule R6).
        let has_boundary = match self.log.hash_at(newer.since) {
            Some(hash) => hash == newer.since_hash || self.mutated(Mutation::BoundaryByNumber),
            None => belongs && self.mutated(Mutation::EnterWithoutLog),
        };
        if has_boundary && !recovers {
            let next = (**newer).clone();
            let view = ViewNumber::first_of(epoch);
            let since = next.since.min(self.log.op());
            // The first view of an epoch starts with a log that ends at the boundary (rule R3).
            if self.log.op() > since {
                self.observe(Event::Truncated { above: since, until: self.log.op() });
                self.log.truncate_above(since);
                self.durability.truncated(since);
            }
            return self.enter_epoch(next, view, since);
        }

        let view = self.view_to_fetch(ViewNumber::first_of(epoch));
        if (belongs || recovers) && self.begin_transfer(view, source) {
            self.fetch();
        }
    }

    /// Handles a group that does not list this new replica. A joining replica keeps waiting. Any other stops
    /// instead of founding a second group.
    fn refuse_to_found(&mut self, peer: ReplicaId, epoch: EpochNumber) {
        if self.config.joins {
            return;
        }

        let replica = self.config.replica;
        let seat =
            self.newest().and_then(|newest| newest.everybody().find(|member| member.id == replica));
        if epoch == EpochNumber(0) && !(seat.is_some() && self.gossip.formed) {
            // The membership belongs to an unrelated group, so it is no later state of the group that this
            // replica is founding.
            return self.gossip.forget_newer();
        }

        self.stop(match seat {
            Some(Member { incarnation: expected, .. }) => {
                StopReason::StrangeIncarnation { peer, replica, expected, found: self.incarnation }
            }
            None => StopReason::Removed { replica, epoch },
        });
    }

    /// Records that the group has removed this replica, and stops permanently (rule R7).
    pub(crate) fn leave_permanently(&mut self, epoch: EpochNumber) {
        let newest = self.newest().cloned().unwrap_or_default();
        self.stop_permanently(newest, StopReason::Removed { replica: self.config.replica, epoch });
    }

    /// Serves the log that this epoch began with to a replica outside the epoch (rule R6). That log is final,
    /// so it can be served in any role. If the boundary was trimmed, the response is the log of a later view,
    /// which the receiver then enters.
    fn give_final_log(
        &mut self,
        to: ReplicaId,
        wanted: ViewNumber,
        after: OpNumber,
        hash: LogHash,
        nonce: Nonce,
        held: Option<&Held>,
    ) -> Result<(), Ignored> {
        let is_whole =
            matches!(self.mode, Mode::Primary(_) | Mode::Backup(_) | Mode::ViewChange(_))
                && self.durability.view() >= self.view
                && self.durability.log_view() == Some(self.log_view)
                && self.durability.op() >= self.start_op;
        if self.epoch() == EpochNumber(0) || !is_whole {
            return Err(Ignored::NotDurable);
        }

        self.observe(Event::GetStateReceived {
            from: to,
            view: ViewNumber::first_of(self.epoch()),
            after,
        });
        if self.feed_covers(to, (wanted, nonce), after, held) {
            return Ok(());
        }

        let since = self.since();
        // A response names the view that its log belongs to, with that view's start and
        // commit-number.
        let first_view = (ViewNumber::first_of(self.epoch()), since, since);
        let own_view = (self.log_view, self.start_op, self.commit);
        let has_entries = after >= self.log.base() && !self.snapshot_replaces_requests(after);
        let start = has_entries.then(|| self.log.point_at(after)).flatten();
        // A replica that has begun to fetch a later view's log must continue with it.
        let start =
            start.filter(|point| point.hash == hash && after < since && wanted == first_view.0);

        let (served_view, part) = if let Some(start) = start {
            // Entries after the boundary belong to some view of the new epoch, and must not pass
            // for the log that it began with.
            let until =
                if self.mutated(Mutation::CarryBeyondBoundary) { self.log.op() } else { since };
            let suffix = self.log.suffix(start, until, self.config.limits.transfer_bytes_max);
            self.observe(Event::NewStateSent { to, after, op: suffix.op() });
            self.keep_for(to, after, None);
            (first_view, Part::Entries(suffix))
        } else if let Some(piece) = self.piece_for(to, (after, hash), held) {
            self.observe(Event::PieceSent { to, op: piece.header.op, offset: piece.offset });
            (if piece.header.op <= since { first_view } else { own_view }, Part::Snapshot(piece))
        } else {
            (own_view, Part::Entries(self.entries_for(to, after, hash, true)?))
        };

        let (view, start_op, commit) = served_view;
        self.send_state(to, NewState { view, nonce, normal: true, start_op, commit, part });
        Ok(())
    }

    /// Returns the newer membership if it belongs to `epoch`.
    pub(crate) fn take_newer(&mut self, epoch: EpochNumber) -> Option<Membership> {
        self.gossip
            .newer
            .as_ref()
            .filter(|newer| newer.epoch == epoch)
            .map(|newer| (**newer).clone())
    }

    /// Whether a snapshot with this membership may be installed. It must be the current or the newer known
    /// membership, or belong to an older epoch.
    pub(crate) fn may_install(&self, theirs: &Membership) -> bool {
        let known = [self.gossip.newer.as_deref(), self.membership.as_ref()];
        let same = known.into_iter().flatten().any(|membership| membership == theirs);
        same || theirs.epoch < self.newest().map_or(EpochNumber(0), |membership| membership.epoch)
    }
}
