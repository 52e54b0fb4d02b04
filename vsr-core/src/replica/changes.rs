//! When the members may change, and who proposes it (rules R3 and R11).

use super::{
    Mode, Replica,
    rollback::{ANSWER, QUESTION},
};
use crate::{
    change::{Change, ChangeError},
    codec::encode_value,
    effect::Effect,
    event::Ignored,
    id::{EpochNumber, Hash, Nonce, Now, OpNumber, ReplicaId, ViewNumber},
    membership::Membership,
    message::Body,
    mutation::Mutation,
    quorum::quorum,
    run::{Origin, Run},
};
use alloc::vec::Vec;

impl Replica {
    /// Proposes other members. The epoch in which the change is true: that of now, if it is so already. It is done when a quorum is in that epoch;
    /// until then it may still fail, as any operation may that is not committed.
    ///
    /// A group that never changed its members may have replicas of earlier programs, so the first call asks, and answers
    /// [`OldVersion`](ChangeError::OldVersion). Call it again after a heartbeat interval: who is still named then does not know epochs.
    ///
    /// # Errors
    /// Why it was not proposed, and what to do.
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

    pub(super) fn propose_change(&mut self, change: &Change) -> Result<EpochNumber, ChangeError> {
        let Some(now) = self.membership.clone().filter(|_| self.is_primary()) else {
            let primary = self.id_of(self.primary_of(self.view));
            let knows_one = matches!(self.mode, Mode::Backup(_)) && primary != self.config.replica;
            return Err(ChangeError::NotPrimary { primary: knows_one.then_some(primary) });
        };
        if self.epoch_is_closing() {
            return Err(ChangeError::UnderWay);
        }
        let next = change.apply(&now, &self.outsiders());
        if next.as_ref() == Ok(&now) {
            return Ok(now.epoch);
        }
        if change.from() != now.epoch {
            return Err(ChangeError::OtherEpoch { now: now.epoch });
        }
        if let Err(ChangeError::NotHeard { id }) = next {
            if self.others().any(|place| self.id_of(place) == id && self.lack_of(place).is_some()) {
                return Err(ChangeError::InItsSeat { id });
            }
            // It may not know where to ask.
            let news = self.news_body();
            self.send_to(id, news);
        }
        let mut next = next?;
        if !self.mutated(Mutation::AnyNewcomers) {
            self.check_next_voters(&now, &next)?;
        }
        self.check_versions()?;
        if next.version > now.version {
            self.check_builds(next.version)?;
        }
        if self.has_no_room() {
            return Err(ChangeError::NoRoom);
        }
        self.put_first(&mut next);
        next.epoch = EpochNumber(now.epoch.0 + 1);
        (next.since, next.since_hash) = (OpNumber(0), Hash::default());
        let epoch = next.epoch;
        let bytes = encode_value(&next);
        let Mode::Primary(primary) = &mut self.mode else { return Err(ChangeError::UnderWay) };
        primary.closing = !self.config.mutated(Mutation::ProposeBehindBoundary);
        primary.pipeline_bytes += bytes.len();
        let boundary = [(Origin::Change, bytes.len(), None)];
        self.propose_run(Run::new(bytes, boundary.into_iter()));
        Ok(epoch)
    }

    /// How many operations each of the other members lacks, as far as it is heard. Only the primary knows.
    #[must_use]
    pub fn behind(&self) -> Vec<(ReplicaId, u64)> {
        let behind = |place| Some((self.id_of(place), self.lack_of(place)?));
        if self.is_primary() { self.others().filter_map(behind).collect() } else { Vec::new() }
    }

    /// How many operations a member lacks, if it is here.
    fn lack_of(&self, place: usize) -> Option<u64> {
        let op = self.log.op();
        if place == self.roles.me {
            return Some(0);
        }
        let Mode::Primary(primary) = &self.mode else { return None };
        self.is_awaited(place).then(|| op.0.saturating_sub(primary.progress[place].acked.0))
    }

    /// A quorum of the next voters is here and has nearly everything. One that lacks the log may only take the seat of somebody who is gone.
    fn check_next_voters(&self, now: &Membership, next: &Membership) -> Result<(), ChangeError> {
        let lack_max = self.config.limits.pipeline_ops_max;
        let lack = |it: &crate::Member| {
            let place = now.everybody().position(|known| known == *it)?;
            self.lack_of(place)
        };
        let is_here = |it: &&crate::Member| lack(it).is_some_and(|ops| ops <= lack_max);
        // A new storage under the same name says that the former one is gone.
        let has_heir = |it: &crate::Member| next.members.iter().any(|new| new.id == it.id && new != it);
        let is_gone =
            |it: &&crate::Member| !next.members.contains(it) && (lack(it).is_none() || has_heir(it));
        let gone = now.members.iter().filter(is_gone).count();
        let late: Vec<_> =
            next.members.iter().filter(|it| !now.members.contains(it) && !is_here(it)).collect();
        if late.len() > gone
            && let Some(first) = late.first()
        {
            let ops = lack(first).unwrap_or(self.log.op().0);
            return Err(ChangeError::Behind { id: first.id, ops });
        }
        let (here, needed) = (next.members.iter().filter(is_here).count(), quorum(next.members.len()));
        if here < needed { Err(ChangeError::NoQuorum { here, needed }) } else { Ok(()) }
    }

    /// The proposer leads the next epoch, or, if it leaves, whoever has most of the log (rule R3).
    fn put_first(&self, next: &mut Membership) {
        let Some(now) = &self.membership else { return };
        let lack = |it: &crate::Member| {
            let place = now.everybody().position(|known| known == *it);
            (it.id != self.config.replica, place.and_then(|place| self.lack_of(place)).unwrap_or(u64::MAX))
        };
        let best = (0..next.members.len()).min_by_key(|place| lack(&next.members[*place]));
        if let Some(best) = best {
            let first = next.members.remove(best);
            next.members.insert(0, first);
        }
    }

    /// Members of earlier programs would not understand the boundary. Whoever is heard must have said that it does; who is down and old is
    /// brought along when it was upgraded.
    fn check_versions(&mut self) -> Result<(), ChangeError> {
        if self.epoch() > EpochNumber(0) {
            return Ok(());
        }
        let silent = |replica: &Self, place: &usize| {
            let id = replica.id_of(*place);
            replica.is_awaited(*place) && replica.news.builds.iter().all(|it| it.id != id)
        };
        let ids: Vec<ReplicaId> =
            self.others().filter(|it| silent(self, it)).map(|it| self.id_of(it)).collect();
        ids.iter().for_each(|id| self.ask_for_build(*id));
        if ids.is_empty() { Ok(()) } else { Err(ChangeError::OldVersion { ids }) }
    }

    /// Another replica asks what this one knows, epochs and versions of the state machine (rule R14), or says it.
    pub(super) fn on_version_message(
        &mut self,
        from: usize,
        nonce: Nonce,
        said: Hash,
    ) -> Result<(), Ignored> {
        if nonce != QUESTION {
            self.on_build(self.id_of(from), said);
        } else if self.durability.view() < self.view {
            return Err(Ignored::NotDurable);
        } else {
            self.send(from, version_message(self.view, self.own_build(), ANSWER));
        }
        Ok(())
    }
}

/// Programs that do not know what it asks have nothing to answer: no log reaches so far.
pub(super) fn version_message(view: ViewNumber, build: Hash, nonce: Nonce) -> Body {
    Body::GetState { view, after: OpNumber(u64::MAX), hash: build, nonce, held: None }
}
