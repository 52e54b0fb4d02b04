//! Reads that bypass the log: at the primary (rule G2), at a backup with a read index from the primary (rule
//! G4), and after a given operation.
//!
//! The reads of one turn form a *round* and share one `Probe` or `ReadIndex`, which is repeated at the
//! heartbeat interval. A response confirms its own round and all earlier ones. A nonce ties a read index to
//! the boot that asked for it. A group of one needs no responses.
//!
//! A primary keeps reads waiting until it has announced its view. After stepping down it accepts no new ones,
//! but a quorum can still confirm those in flight. At most `reads_max` reads wait. A turn serves up to
//! `turn_ops_max` of them, after its commits.
//!
//! A read takes as long as its replica needs, like a write (rule G6). Refusing it sooner would not help, because its
//! retry would begin the same wait again. It expires only if the replica has lost touch with its group, or has never
//! heard of the operation that the read waits for.

use super::{Mode, Replica};
use crate::{
    answer::Refusal,
    effect::Effect,
    event::{Event, Ignored},
    id::{Nonce, OpNumber, ReadId, Time, ViewNumber},
    input::ReadKind,
    message::Body,
    mutation::{Mutation, RuleSwitch},
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec,
    vec::Vec,
};

/// The maximum number of rounds in flight. More would not be answered sooner, and waiting reads share the
/// next round.
const ROUNDS_MAX: usize = 8;

/// Reads that are not served yet.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Reads {
    /// The id of the latest round. It counts through all roles and views since the start.
    last_round: u64,
    /// Reads that are not in a round yet.
    fresh: Vec<Reader>,
    /// The rounds in flight, in order.
    rounds: VecDeque<Round>,
    /// Confirmed reads, by the op-number that they must reflect. They are served once it is applied, even in
    /// a later view.
    indexed: BTreeMap<(OpNumber, ReadId), Time>,
}

/// Reads that share one probe or read index request.
#[derive(Clone, Debug, Hash)]
struct Round {
    id: u64,
    asked_at: Time,
    /// Whether all reads in this round and the earlier ones accept a lease.
    leased: bool,
    /// The op-number that the primary must have committed before it serves these reads. A backup
    /// does not use it.
    floor: OpNumber,
    readers: Vec<Reader>,
}

/// A read that waits for its read index.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Reader {
    source: ReadSource,
    since: Time,
    /// Whether the primary's lease is enough to confirm this read.
    leased: bool,
}

#[derive(Clone, Copy, Debug, Hash)]
enum ReadSource {
    /// A client of this replica.
    Own(ReadId),
    /// A backup, on behalf of one of its rounds.
    Backup { from: usize, nonce: Nonce, id: u64 },
}

/// The latest probe that each backup has answered in this view.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Probes(Vec<u64>);

impl Probes {
    pub(crate) fn new(replicas: usize) -> Self {
        Self(vec![0; replicas])
    }

    /// Returns the latest round that a quorum has confirmed. A response also confirms earlier rounds, whose
    /// reads arrived earlier, but no later ones.
    fn confirmed(&self, me: usize, quorum: usize) -> u64 {
        let mut answered = self.0.clone();
        // The primary confirms all of its own rounds.
        answered[me] = u64::MAX;
        answered.sort_unstable_by(|left, right| right.cmp(left));
        answered[quorum - 1]
    }
}

impl Reads {
    pub(crate) fn is_empty(&self) -> bool {
        self.fresh.is_empty() && self.rounds.is_empty() && self.indexed.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        let in_rounds: usize = self.rounds.iter().map(|round| round.readers.len()).sum();
        self.fresh.len() + in_rounds + self.indexed.len()
    }

    /// Whether a round is in flight.
    pub(super) fn asks(&self) -> bool {
        !self.rounds.is_empty()
    }

    /// Whether a read can be served from the state at `op`.
    pub(crate) fn has_ready(&self, op: OpNumber) -> bool {
        self.indexed.first_key_value().is_some_and(|((at, _), _)| *at <= op)
    }

    /// Removes and returns the oldest round, if it is settled.
    fn take_round(&mut self, is_settled: impl FnOnce(&Round) -> bool) -> Option<Round> {
        let settled = self.rounds.front().is_some_and(is_settled);
        if settled { self.rounds.pop_front() } else { None }
    }

    /// Takes the leased reads that are not in a round yet.
    pub(super) fn take_leased(&mut self) -> Vec<Reader> {
        self.fresh.extract_if(.., |reader| reader.leased).collect()
    }

    /// Takes all reads that are not confirmed yet.
    fn take_unconfirmed(&mut self) -> impl Iterator<Item = Reader> + use<> {
        let rounds = core::mem::take(&mut self.rounds);
        core::mem::take(&mut self.fresh)
            .into_iter()
            .chain(rounds.into_iter().flat_map(|round| round.readers))
    }

    pub(crate) fn check(&self, view_is_open: bool) {
        assert!(view_is_open || self.rounds.is_empty(), "nobody asks for reads outside of a view");
        let in_order = self
            .rounds
            .iter()
            .zip(self.rounds.iter().skip(1))
            .all(|(earlier, later)| earlier.id < later.id);
        assert!(in_order, "rounds are in their order");
        assert!(self.rounds.len() <= ROUNDS_MAX, "rounds are within their bound");
    }
}

impl Replica {
    /// Handles a read from one of this replica's own clients.
    pub(super) fn on_read(&mut self, id: ReadId, kind: ReadKind) {
        let since = self.now.monotonic;
        if !self.has_room_for_read() {
            return self.refuse_read(id, Refusal::Overloaded);
        }

        if !self.has_state() {
            return self.refuse_read(id, Refusal::NoPrimary);
        }

        // The client has named the op-number that it must see, so this read needs neither a primary
        // nor a quorum.
        if let ReadKind::After(op) = kind
            && !matches!(self.mode, Mode::Recovering(_))
        {
            let op = if self.mutated(Mutation::ReadAfterTooEarly) { OpNumber(0) } else { op };
            self.reads.indexed.insert((op, id), since);
            return;
        }

        let is_accepted = match &self.mode {
            Mode::Primary(primary) => !primary.abdicated,
            Mode::Backup(_) => !self.leaving,
            Mode::Bootstrapping(_) | Mode::ViewChange(_) | Mode::Recovering(_) | Mode::Stopped => {
                false
            }
        };
        if is_accepted {
            self.reads.fresh.push(Reader {
                source: ReadSource::Own(id),
                since,
                leased: kind == ReadKind::Leased,
            });
        } else {
            self.refuse_read(id, Refusal::NoPrimary);
        }
    }

    /// Whether another read may wait. A full queue evicts a read that waits for an op-number unknown to this
    /// replica, because that operation may never come. Otherwise it evicts one that has waited a timeout for this
    /// replica to catch up, whose caller may have gone.
    fn has_room_for_read(&mut self) -> bool {
        if self.reads.len() < self.config.limits.reads_max {
            return true;
        }

        let farthest = self.reads.indexed.last_key_value();
        let unknown = farthest.filter(|((op, _), _)| *op > self.highest_known_op());
        let nearest = self.reads.indexed.first_key_value();
        let late = nearest.filter(|(_, since)| self.has_timeout_passed(**since));

        let Some((&key, _)) = unknown.or(late) else { return false };
        if self.mutated(Mutation::ReadsKeepTheirPlace) {
            return false;
        }

        self.reads.indexed.remove(&key);
        self.refuse_read(key.1, Refusal::Behind);
        true
    }

    fn highest_known_op(&self) -> OpNumber {
        self.mode.commit_target().max(self.log.op())
    }

    fn has_timeout_passed(&self, since: Time) -> bool {
        self.now.monotonic >= since.after(self.config.heartbeat_timeout)
    }

    /// Starts a round for all new reads that no lease covers. A primary first has to announce its view.
    pub(super) fn ask_for_reads(&mut self) {
        self.confirm_rounds();
        let renews_lease = self.read_under_lease();

        let may_ask = match &self.mode {
            Mode::Primary(primary) => primary.announced && !primary.abdicated,
            Mode::Backup(_) => self.durability.view() >= self.view,
            Mode::Bootstrapping(_) | Mode::ViewChange(_) | Mode::Recovering(_) | Mode::Stopped => {
                false
            }
        };
        if !may_ask
            || self.reads.fresh.is_empty() && !renews_lease
            || self.reads.rounds.len() >= ROUNDS_MAX
        {
            return;
        }

        // Every operation that a client has seen answered is either committed in this view, or in
        // the log that the view started with. A new primary's commit-number alone may be too low.
        let inherited =
            if self.mutated(Mutation::ReadWithoutFloor) { OpNumber(0) } else { self.start_op };
        let floor = self.commit.max(inherited);

        self.reads.last_round += 1;
        let id = self.reads.last_round;
        let readers = core::mem::take(&mut self.reads.fresh);
        let reads = readers.len();
        // The response to this round also confirms the earlier ones, so it may rely on a lease only
        // if all of their reads accept that.
        let leased = readers.iter().all(|reader| reader.leased)
            && self.reads.rounds.iter().all(|round| round.leased);
        self.reads.rounds.push_back(Round {
            id,
            asked_at: self.now.monotonic,
            leased,
            floor,
            readers,
        });

        self.observe_step(Event::ReadsAsked { round: id, reads });
        self.send_round(id);
    }

    /// A primary probes the voters that have not answered yet. A backup asks the primary for a read index.
    fn send_round(&mut self, id: u64) {
        if let Mode::Primary(primary) = &self.mode {
            let missing: Vec<_> =
                self.other_voters().filter(|to| primary.probes.0[*to] < id).collect();
            missing.into_iter().for_each(|to| self.send(to, Body::Probe { id }));
        } else {
            let to = self.primary_of(self.view);
            let nonce = self.read_nonce();
            let leased = self.reads.rounds.back().is_some_and(|round| round.leased);
            self.send(to, Body::ReadIndex { nonce, id, leased });
        }
    }

    /// Distinguishes this boot's rounds from earlier ones, whose responses may still be in flight.
    fn read_nonce(&self) -> Nonce {
        if self.mutated(Mutation::ReadIndexAcrossBoots) {
            Nonce(0)
        } else {
            Nonce(self.durability.boot())
        }
    }

    /// Records a probe, which is answered at the end of the turn.
    pub(super) fn on_probe(
        &mut self,
        from: usize,
        view: ViewNumber,
        id: u64,
    ) -> Result<(), Ignored> {
        if from != self.primary_of(view) {
            return Err(Ignored::NotFromPrimary);
        }
        if self.mutated(Mutation::ProbeAcrossViews) && self.durability.view() >= self.view {
            self.send(from, Body::ProbeOk { id });
            return Ok(());
        }

        // An answer tells the primary that this replica has not left its view, so only a backup in
        // exactly that view may give one (rule G2).
        if view < self.view {
            return Err(Ignored::OldView);
        }
        match &mut self.mode {
            Mode::Backup(backup) if view == self.view => {
                backup.probe = backup.probe.max(id);
                Ok(())
            }
            _ => Err(Ignored::NewerView),
        }
    }

    /// Answers the newest probe once per turn, if the view and its log are durable (rule F1).
    pub(super) fn answer_probe(&mut self) {
        let early = self.mutated(Mutation::ProbeBeforePersisted);
        let Mode::Backup(backup) = &mut self.mode else { return };
        if backup.probe == 0 {
            return;
        }

        // An answer grants a lease. If the stored log were still that of a view which this replica
        // led, it would assume after a crash that it has granted none (rule G3).
        let has_log = self.durability.log_view() == Some(self.view) || early;
        if self.durability.view() == self.view && has_log {
            let id = core::mem::take(&mut backup.probe);
            self.grant_lease();
            self.send(self.primary_of(self.view), Body::ProbeOk { id });
        }
    }

    /// Records that a backup was still in this view after the probe `id` was sent.
    pub(super) fn on_probe_ok(
        &mut self,
        from: usize,
        view: ViewNumber,
        id: u64,
    ) -> Result<(), Ignored> {
        let any_view = self.mutated(Mutation::ProbeAcrossViews);
        if view < self.view && !any_view {
            return Err(Ignored::OldView);
        }
        if view > self.view && !any_view {
            return Err(Ignored::NewerView);
        }

        let id = if self.mutated(Mutation::CountEarlierProbe) { self.reads.last_round } else { id };
        let Mode::Primary(primary) = &mut self.mode else { return Err(Ignored::NotPrimary) };
        if id > self.reads.last_round {
            return Err(Ignored::UnknownOp);
        }
        if id <= primary.probes.0[from] {
            return Err(Ignored::NothingNew);
        }

        primary.probes.0[from] = id;
        self.observe_step(Event::ProbeOkReceived { from: self.id_of(from), round: id });
        Ok(())
    }

    /// Queues a backup's request for a read index like a local read.
    pub(super) fn on_read_index(
        &mut self,
        from: usize,
        view: ViewNumber,
        nonce: Nonce,
        id: u64,
        leased: bool,
    ) -> Result<(), Ignored> {
        if view < self.view {
            return Err(Ignored::OldView);
        }
        if view > self.view {
            return Err(Ignored::NewerView);
        }

        let Mode::Primary(primary) = &self.mode else { return Err(Ignored::NotPrimary) };
        if primary.abdicated {
            return Err(Ignored::NotPrimary);
        }
        if !self.has_room_for_read() {
            return Err(Ignored::Full);
        }

        let source = ReadSource::Backup { from, nonce, id };
        self.reads.fresh.push(Reader { source, since: self.now.monotonic, leased });
        Ok(())
    }

    /// Applies a read index to its round and to all earlier ones, whose reads arrived earlier.
    pub(super) fn on_read_index_ok(
        &mut self,
        from: usize,
        view: ViewNumber,
        nonce: Nonce,
        id: u64,
        index: OpNumber,
    ) -> Result<(), Ignored> {
        if from != self.primary_of(view) {
            return Err(Ignored::NotFromPrimary);
        }
        if view < self.view {
            return Err(Ignored::OldView);
        }
        if view > self.view || !matches!(self.mode, Mode::Backup(_)) {
            return Err(Ignored::NewerView);
        }

        // Round ids begin again at each start. An index for an earlier start may be older than the
        // reads that now have its id.
        if nonce != self.read_nonce() {
            return Err(Ignored::StaleNonce);
        }
        if self.reads.rounds.front().is_none_or(|round| round.id > id) {
            return Err(Ignored::NothingNew);
        }

        self.observe_step(Event::ReadIndexReceived { from: self.id_of(from), round: id, index });

        // The index is committed in this view, so the reads need not wait for the next heartbeat.
        self.learn_commit(index);
        if index > self.log.op() {
            self.fetch_missing(from, index);
        }

        let at = if self.mutated(Mutation::ReadBeforeIndex) { OpNumber(0) } else { index };
        while let Some(round) = self.reads.take_round(|round| round.id <= id) {
            round.readers.into_iter().for_each(|reader| self.give_index(reader, at));
        }
        Ok(())
    }

    /// Confirms the rounds that a quorum has answered, once their floor is committed (rule G2).
    ///
    /// A later view needs the log of a replica in that quorum. So no later view can have answered a
    /// client before the probe was sent, and the reads miss nothing.
    fn confirm_rounds(&mut self) {
        let Mode::Primary(primary) = &self.mode else { return };
        if self.reads.rounds.is_empty() {
            return;
        }

        let mut confirmed = primary.probes.confirmed(self.roles.me, self.quorum());
        if self.mutated(Mutation::ReadWithoutQuorum) {
            confirmed = u64::MAX;
        }

        let asked_at = self
            .reads
            .rounds
            .iter()
            .take_while(|round| round.id <= confirmed)
            .last()
            .map(|round| round.asked_at);
        asked_at.into_iter().for_each(|asked_at| self.hold_lease(asked_at));

        let commit = self.commit;
        while let Some(round) =
            self.reads.take_round(|round| round.id <= confirmed && round.floor <= commit)
        {
            round.readers.into_iter().for_each(|reader| self.give_index(reader, round.floor));
        }
    }

    /// Gives a confirmed read the op-number that it must reflect. A local read then waits until
    /// that operation is applied, and a backup receives the op-number as its read index.
    pub(super) fn give_index(&mut self, reader: Reader, index: OpNumber) {
        match reader.source {
            ReadSource::Own(id) => drop(self.reads.indexed.insert((index, id), reader.since)),
            ReadSource::Backup { from, nonce, id } => {
                self.send(from, Body::ReadIndexOk { nonce, id, index })
            }
        }
    }

    /// Whether the state reflects a confirmed read, and the host has that state at hand.
    #[inline]
    pub(super) fn can_serve_read(&self) -> bool {
        self.reads.has_ready(self.commits.emitted()) && !self.pause.is_active
    }

    /// Serves the reads that the state reflects after this turn's commits, up to the limit for a turn. A
    /// group of one confirms a round in the turn that starts it.
    pub(super) fn serve_reads(&mut self) {
        self.confirm_rounds();
        let at = self.commits.emitted();
        for _ in 0..self.config.limits.turn_ops_max {
            if !self.can_serve_read() {
                return;
            }
            if let Some(((_, id), _)) = self.reads.indexed.pop_first() {
                self.out.push(Effect::Read { id, at });
            }
        }
    }

    /// Refuses the unconfirmed reads when the view ends, because a later view may already have
    /// answered writes that this replica lacks (rule G2). Confirmed reads stay valid.
    pub(super) fn cancel_reads(&mut self) {
        for reader in self.reads.take_unconfirmed() {
            match reader.source {
                ReadSource::Own(_) if self.mutated(Mutation::ReadSurvivesView) => {
                    self.give_index(reader, OpNumber(0));
                }
                ReadSource::Own(id) => self.refuse_read(id, Refusal::NoPrimary),
                // The backup will ask the next primary.
                ReadSource::Backup { .. } => {}
            }
        }
    }

    /// Runs at every heartbeat interval. Repeats the latest round, which covers all earlier ones.
    pub(super) fn repeat_reads(&mut self) {
        if self.reads.is_empty() {
            return;
        }
        self.expire_reads();

        let has_stepped_down = matches!(&self.mode, Mode::Primary(primary) if primary.abdicated);
        if let Some(id) =
            self.reads.rounds.back().map(|round| round.id).filter(|_| !has_stepped_down)
        {
            self.send_round(id);
        }
    }

    /// Refuses the reads that have waited for a timeout and may wait in vain, so that their clients try elsewhere.
    fn expire_reads(&mut self) {
        let now = self.now.monotonic;
        let timeout = self.config.heartbeat_timeout;
        let is_in_touch = self.is_in_touch() && !self.switched_off(RuleSwitch::ExpireReadsInTouch);
        let is_answered = is_in_touch && (self.is_primary() || self.follows_a_primary());
        let highest_known = self.highest_known_op();
        let is_late = |since: Time| now >= since.after(timeout);

        let mut discarded = Vec::new();
        let mut keep = |reader: &Reader| {
            if let (true, ReadSource::Own(id)) = (is_late(reader.since), reader.source) {
                discarded.push((id, Refusal::NoPrimary));
            }
            !is_late(reader.since)
        };
        if !is_answered {
            self.reads.fresh.retain(&mut keep);
            self.reads.rounds.retain_mut(|round| {
                round.readers.retain(&mut keep);
                // A round without readers may still renew the lease.
                !round.readers.is_empty() || !is_late(round.asked_at)
            });
        }

        self.reads.indexed.retain(|(op, id), since| {
            let is_expected = is_in_touch && *op <= highest_known;
            let expires = !is_expected && is_late(*since);
            if expires {
                discarded.push((*id, Refusal::Behind));
            }
            !expires
        });

        for (id, reason) in discarded {
            self.refuse_read(id, reason);
        }
    }

    /// Whether this replica is a primary that hears a quorum, or a backup that receives heartbeats or its log.
    fn is_in_touch(&self) -> bool {
        if self.is_primary() {
            let heard = self.other_voters().filter(|voter| self.is_heard(*voter)).count();
            return 1 + heard >= self.quorum();
        }
        matches!(self.mode, Mode::Backup(_)) && !self.has_timeout_passed(self.timers.postponed_at)
    }

    fn refuse_read(&mut self, id: ReadId, reason: Refusal) {
        self.observe(Event::ReadRefused { reason });
        self.out.push(Effect::ReadRefused { id, reason });
    }
}
