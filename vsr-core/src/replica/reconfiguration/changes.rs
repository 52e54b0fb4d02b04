//! Proposes reconfigurations (rules R3 and R11). The safety checks are in
//! [`change_guards`](super::change_guards).

use super::change_guards::Presence;
use super::versions::HAS_WINDOWS;
use crate::{
    change::{Change, ChangeError},
    codec::encode_value,
    effect::Effect,
    event::Ignored,
    frames::MESSAGE_BYTES,
    heads::Origin,
    id::{EpochNumber, Hash, Now, OpNumber, ReplicaId},
    membership::Membership,
    message::Body,
    mutation::Mutation,
    nonces::{GetStateKind, VersionMessage},
    replica::{Mode, Replica},
    run::Run,
    snapshot::Held,
};
use alloc::vec::Vec;

/// For this many timeouts an answer proves that a member's release supports membership changes. An operator
/// needs time to repeat the command.
const KNOWS_EPOCHS_TIMEOUTS: u32 = 10;

impl Replica {
    /// Proposes a membership change, and returns the epoch in which it will hold. That is the current epoch
    /// if there is nothing to change.
    ///
    /// The change is complete once a quorum has entered that epoch. Until it is committed, it can be lost
    /// like any other operation.
    ///
    /// A group that has never changed its members may contain replicas of older releases. The first call
    /// therefore asks the members, and returns [`OldVersion`](ChangeError::OldVersion). Call it again after a
    /// heartbeat interval: any replica that is still listed does not support membership changes.
    ///
    /// # Errors
    /// Returns the reason if the change was not proposed.
    pub fn change(
        &mut self,
        now: Now,
        change: &Change,
        effects: &mut Vec<Effect>,
    ) -> Result<EpochNumber, ChangeError> {
        let mut result = Err(ChangeError::NotPrimary { primary: None });
        self.within(now, effects, |replica| result = replica.propose_change(change));
        result
    }

    pub(crate) fn propose_change(&mut self, change: &Change) -> Result<EpochNumber, ChangeError> {
        let Some(now) = self.membership.clone().filter(|_| self.is_primary()) else {
            let primary = self.id_of(self.primary_of(self.view));
            let knows_one = matches!(self.mode, Mode::Backup(_)) && primary != self.config.replica;
            return Err(ChangeError::NotPrimary { primary: knows_one.then_some(primary) });
        };

        // The boundary of an earlier change must stay the last entry of its epoch (rule R1).
        if self.epoch_is_closing() {
            return Err(ChangeError::UnderWay);
        }

        let next = change
            .apply(&now, &self.outsiders())
            .and_then(|next| self.check_applicants(&now, next));
        // A new group may log results from its first operation on, without a version.
        let begins_results = next.as_ref().is_ok_and(|next| self.begins_to_log_results(next));
        // This comes before the epoch is compared, so that repeating a finished change succeeds.
        if next.as_ref() == Ok(&now) && !begins_results {
            return Ok(now.epoch);
        }

        // The caller based the change on a membership that another change has since replaced.
        if change.from() != now.epoch {
            return Err(ChangeError::OtherEpoch { now: now.epoch });
        }

        if let Err(ChangeError::NotHeard { id }) = next {
            self.wake_up();
            if self
                .others()
                .any(|place| self.id_of(place) == id && self.presence(place) == Presence::Here)
            {
                return Err(ChangeError::InItsSeat { id });
            }
            // The new replica may not know which members to ask.
            let gossip = self.gossip_body();
            self.send_to(id, gossip);
        }
        let mut next = next?;

        // Both checks ask their questions before either fails, so that one retry is enough.
        let versions = self.check_versions();
        if !self.mutated(Mutation::AnyNewcomers) {
            self.check_next_voters(&now, &next)?;
        }
        versions?;
        if next.version > now.version {
            self.check_builds(next.version)?;
        }
        if self.has_no_room() {
            return Err(ChangeError::NoRoom);
        }
        if self.awaits_clocks() {
            return Err(ChangeError::Unconfirmed { ids: self.unreported_voters() });
        }

        self.put_first(&mut next);
        next.limits.extras.logs_results |= begins_results;
        next.epoch = EpochNumber(now.epoch.0 + 1);
        // An entry cannot contain its own hash, so `Entry::decides` fills these in.
        next.since = OpNumber(0);
        next.since_hash = Hash::default();
        let epoch = next.epoch;
        let bytes = encode_value(&next);
        self.check_size(&now, bytes.len())?;

        let Mode::Primary(primary) = &mut self.mode else { return Err(ChangeError::UnderWay) };
        primary.closing = !self.config.mutated(Mutation::ProposeBehindBoundary);
        let boundary = [(Origin::Change, bytes.len(), None)];
        self.propose_run(Run::new(bytes, boundary.into_iter()));

        // Only the proposer may lead the first view of the next epoch (rule R17).
        self.gossip.proposed = Some(self.log.end().hash);
        Ok(epoch)
    }

    /// A membership is never cut into segments, so the members that miss its boundary would stay behind (rule W8). A
    /// change that does not enlarge it is accepted, so that a group can get back below the limit.
    fn check_size(&self, now: &Membership, next_bytes: usize) -> Result<(), ChangeError> {
        let bytes = MESSAGE_BYTES + next_bytes;
        let bytes_max = self.config.limits.frame_bytes_max;
        let grows = next_bytes > encode_value(now).len();
        if self.config.limits.has_small_frames() && bytes > bytes_max && grows {
            return Err(ChangeError::TooLarge { bytes, bytes_max });
        }
        Ok(())
    }

    /// Returns how many operations each reachable member lacks. The result is empty unless this replica is
    /// the primary.
    #[must_use]
    pub fn behind(&self) -> Vec<(ReplicaId, u64)> {
        let behind = |place| Some((self.id_of(place), self.lack_of(place)?));
        if self.is_primary() { self.others().filter_map(behind).collect() } else { Vec::new() }
    }

    /// Returns how many operations a member lacks, or `None` if it is unreachable.
    pub(crate) fn lack_of(&self, place: usize) -> Option<u64> {
        let op = self.log.op();
        if place == self.roles.me {
            return Some(0);
        }
        let Mode::Primary(primary) = &self.mode else { return None };
        self.is_awaited(place).then(|| op.0.saturating_sub(primary.progress[place].acked.0))
    }

    /// Orders the voters so that the proposer leads the next epoch (rule R3). If it leaves, the first voter
    /// passes the role on to the second (rule R17), so the second is the one with most of the log.
    fn put_first(&self, next: &mut Membership) {
        let Some(now) = &self.membership else { return };
        let lack = |member: &crate::Member| {
            let place = now.everybody().position(|known| known == *member);
            let place = place.filter(|place| self.presence(*place) == Presence::Here);
            (
                member.id != self.config.replica,
                place.and_then(|place| self.lack_of(place)).unwrap_or(u64::MAX),
            )
        };
        let take_best = |voters: &mut Vec<crate::Member>| {
            let best = (0..voters.len()).min_by_key(|place| lack(&voters[*place]))?;
            Some(voters.remove(best))
        };

        let Some(leader) = take_best(&mut next.members) else { return };
        let first =
            if leader.id == self.config.replica { None } else { take_best(&mut next.members) };
        next.members.splice(..0, first.into_iter().chain([leader]));
    }

    /// Older releases cannot read a reconfiguration entry, so every reachable member must have confirmed its
    /// support. An old member that is down catches up after its upgrade.
    fn check_versions(&mut self) -> Result<(), ChangeError> {
        if self.epoch() > EpochNumber(0) {
            return Ok(());
        }
        let silent = |replica: &Self, place: &usize| {
            let id = replica.id_of(*place);
            replica.is_awaited(*place) && replica.version_of(id, KNOWS_EPOCHS_TIMEOUTS).is_none()
        };

        let ids: Vec<ReplicaId> = self
            .others()
            .filter(|place| silent(self, place))
            .map(|place| self.id_of(place))
            .collect();
        ids.iter().for_each(|id| self.ask_for_build(*id));
        if ids.is_empty() { Ok(()) } else { Err(ChangeError::OldVersion { ids }) }
    }

    /// Handles a request for this replica's version, or the response to one (rule R14).
    pub(crate) fn on_version_message(
        &mut self,
        from: usize,
        kind: VersionMessage,
        (after, report): (OpNumber, Hash),
        held: Option<&Held>,
    ) -> Result<(), Ignored> {
        self.hear_readings(self.id_of(from), after, held);
        self.note_release(self.id_of(from), report.0 & HAS_WINDOWS != 0);
        self.on_row(from, kind, report);
        if kind == VersionMessage::Answer {
            self.on_build(self.id_of(from), report);
        } else if self.durability.view() < self.view {
            return Err(Ignored::NotDurable);
        } else {
            self.send(from, self.version_message(VersionMessage::Answer));
        }
        Ok(())
    }

    /// Builds a version request or response. It also carries this replica's clocks (rule B8). Older releases
    /// ignore those, or do not answer because no log reaches its op-number.
    pub(crate) fn version_message(&self, kind: VersionMessage) -> Body {
        let (after, held) = self.own_readings();
        Body::GetState {
            view: self.view,
            after,
            hash: self.own_build(),
            nonce: GetStateKind::Version(kind).nonce(),
            held,
        }
    }
}
