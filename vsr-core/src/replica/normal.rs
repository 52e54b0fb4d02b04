//! Normal operation: prepare, prepare-ok, commit (rules B1–B13). What a primary repeats is in [`heartbeats`](super::heartbeats).

use super::{Mode, Replica, idle_heartbeats::Pace, nonces::WRITING, queue::RequestQueue, reads::Probes};
use crate::{
    entry::Entry,
    event::{Event, Ignored},
    id::{Hash, OpNumber, Time, ViewNumber},
    log::Point,
    message::Body,
    mutation::{Mutation, RuleSwitch},
    stop::StopReason,
};
use alloc::{boxed::Box, vec, vec::Vec};
use core::cmp::Ordering;

#[derive(Clone, Debug, Hash)]
pub(crate) struct Primary {
    /// The view's record and log are durable and its start was sent: only now may it propose (rule C7).
    pub(crate) announced: bool,
    /// It has voted itself out, and is silent so that the backups' votes stand.
    pub(crate) abdicated: bool,
    /// When it did, last.
    pub(super) abdicated_at: Time,
    /// When it went on after that, last: nobody else could lead then.
    pub(super) went_on_at: Option<Time>,
    /// What each replica has acknowledged in this view (rule B4).
    pub(super) progress: Vec<Progress>,
    /// Who is silent since before this may not have been asked.
    pub(super) listening_since: Time,
    /// When the last heartbeat went out.
    pub(super) beat_at: Time,
    pub(super) pace: Pace,
    /// Who leads as soon as it has everything, unless it takes until then: nothing is proposed meanwhile (rule R12).
    pub(super) successor: Option<(usize, Time)>,
    /// The log ends with a boundary: nothing is proposed behind it, and requests wait (rule R1).
    pub(super) closing: bool,
    /// Who has confirmed the reads of this view.
    pub(crate) probes: Probes,
    /// Until then no later view starts.
    pub(super) leased_until: Time,
    /// Counts broadcasts.
    pub(super) beat: u64,
    pub(crate) queue: RequestQueue,
    pub(super) tick_in_flight: bool,
    /// The newest op that a backup's client asked for: its commit is told at once (P17).
    pub(super) forwarded_through: OpNumber,
    /// Where the log ended at the last heartbeat: what is older and not acknowledged is taken for lost.
    pub(super) op_at_heartbeat: OpNumber,
    /// The commit-number broadcast last.
    pub(super) commit_sent: OpNumber,
    /// Bytes of the uncommitted entries.
    pub(super) pipeline_bytes: usize,
    /// No operation of this view is older (rule B8).
    pub(super) timestamp_floor: u64,
    /// What its clock was last told to be, compared with replicated time.
    pub(super) clock_reported: Ordering,
    /// Where the log of start-view begins: what every replica heard in the view change has committed.
    pub(crate) announce_from: Point,
    #[cfg(feature = "inject")]
    pub(super) acks_counted: usize,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    pub(super) acked: OpNumber,
    pub(super) heard: Option<Time>,
    /// The primary has asked for a sign of life since `heard` (rule R11).
    pub(super) owes_answer: bool,
    /// What its log must hold by what it has acknowledged, unless it says that it has lost it (rule F13).
    pub(super) must_hold: OpNumber,
    /// When it was last reminded of that.
    pub(super) reminded: Option<Time>,
    /// What it asked for last, and since when.
    pub(super) question: Option<(OpNumber, u64, Time)>,
}

impl Progress {
    pub(super) fn hear(&mut self, now: Time) {
        (self.heard, self.owes_answer) = (Some(now), false);
    }
}

/// When it was heard is a matter of clocks.
impl core::hash::Hash for Progress {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.acked.hash(state);
    }
}

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Backup {
    /// The newest broadcast seen: an older one is no sign of life (rule B11).
    beat: u64,
    /// Answer the primary at the end of the turn.
    pub(crate) ack_due: bool,
    /// The last broadcast that was answered by [`WRITING`], for there was nothing to acknowledge yet.
    excused: u64,
    /// The newest probe to answer at the end of the turn.
    pub(crate) probe: u64,
    /// Known committed, perhaps beyond the own log.
    pub(super) commit_target: OpNumber,
    /// How long the primary may be silent: doublings of the heartbeat interval.
    pub(super) pace: u8,
    /// The primary was asked for its usual pace, and not heard since.
    pub(super) waking: bool,
}

/// What a heartbeat says of the primary beside the commit-number. A proposal says that there is work: the usual pace.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HeartbeatInfo {
    /// The next heartbeat comes within the heartbeat interval times two to the power of this.
    pub(crate) pace: u8,
    /// Whom the primary hears, if it says so.
    pub(crate) heard: Option<u64>,
}

impl Primary {
    #[cfg(feature = "inject")]
    pub(super) fn acknowledged(&self) -> impl Iterator<Item = OpNumber> + '_ {
        self.progress.iter().map(|progress| progress.acked)
    }

    /// The highest op that so many voters have acknowledged (rule R5), if that is above `known`. Replica `me` has `own`.
    fn acknowledged_by(
        &self,
        (quorum, voters): (usize, usize),
        (me, own): (usize, OpNumber),
        known: OpNumber,
    ) -> OpNumber {
        let voters = &self.progress[..voters];
        let acked = |index: usize| if index == me { own } else { voters[index].acked };
        let mut highest = known;
        for op in (0..voters.len()).map(acked) {
            if op > highest && (0..voters.len()).filter(|index| acked(*index) >= op).nth(quorum - 1).is_some()
            {
                highest = op;
            }
        }
        highest
    }

    pub(crate) fn pipeline_bytes(&self) -> usize {
        self.pipeline_bytes
    }
}

impl Backup {
    /// Of a view whose log was just installed: the primary waits for the acknowledgement of it (rule C8).
    pub(crate) fn following() -> Self {
        Self { ack_due: true, ..Self::default() }
    }
}

impl Replica {
    pub(super) fn become_primary(&mut self, timestamp_floor: u64, announce_from: Point) {
        let now = self.now.monotonic;
        self.time.learn(timestamp_floor, now);
        let mut queue = RequestQueue::new(self.places());
        let sessions_max = self.config.replicated.sessions_max;
        let forgets = self.mutated(Mutation::ProposeLoggedAgain);
        for entry in self.log.entries_after(self.commits.emitted()).filter(|_| !forgets) {
            entry.run().heads().iter().for_each(|head| queue.note_logged(head.origin, sessions_max));
        }
        self.credits = super::Credits::default();
        self.votes.clear();
        self.timers.failure_at = None;
        self.timers.normal_since = now;
        self.set_mode(Mode::Primary(Box::new(Primary {
            announced: false,
            abdicated: false,
            abdicated_at: now,
            went_on_at: None,
            progress: vec![Progress::default(); self.places()],
            listening_since: now,
            beat_at: now,
            pace: Pace::usual(now),
            closing: self.epoch_is_closing(),
            successor: None,
            probes: Probes::new(self.replicas()),
            leased_until: Time(0),
            beat: 0,
            queue,
            tick_in_flight: false,
            forwarded_through: OpNumber(0),
            op_at_heartbeat: OpNumber(0),
            commit_sent: OpNumber(0),
            pipeline_bytes: self.log.entries_after(self.commit).map(Entry::bytes).sum(),
            timestamp_floor,
            clock_reported: Ordering::Equal,
            announce_from,
            #[cfg(feature = "inject")]
            acks_counted: 0,
        })));
    }

    /// Commits what a quorum has (rule B5): the own log counts as far as it is durable (rule A4).
    pub(super) fn advance_commit(&mut self) {
        if !matches!(&self.mode, Mode::Primary(primary) if primary.announced) {
            return;
        }
        let (own, quorum, me) = (self.own_acknowledgement(), self.commit_quorum(), self.roles.me);
        let voters = if self.mutated(Mutation::LearnersCount) { self.places() } else { self.roles.voters };
        let Mode::Primary(primary) = &mut self.mode else { return };
        primary.progress[me].acked = own;
        if self.gossip.awaits_quorum() {
            self.note_entered();
        }
        let Mode::Primary(primary) = &self.mode else { return };
        if self.commit == self.log.op() {
            return;
        }
        let op = primary.acknowledged_by((quorum, voters), (me, own), self.commit);
        if self.mutated(Mutation::CommitOwnViewOnly)
            && self.log.entry_with(op).is_some_and(|entry| entry.view() < self.view)
        {
            return;
        }
        let inside = self.mutated(Mutation::CommitInsideEntry)
            && self.log.entry_with(op).is_some_and(|entry| entry.len() > 1);
        let op = OpNumber(op.0 - u64::from(inside));
        if op > self.commit {
            self.observe_step(Event::QuorumReached { op });
            let committed = self.log.entries_after(self.commit).take_while(|entry| entry.last() <= op);
            let bytes: usize = committed.map(Entry::bytes).sum();
            self.set_commit(op);
            if let Mode::Primary(primary) = &mut self.mode {
                primary.pipeline_bytes -= bytes;
            }
        }
    }

    /// How many entries this replica has proposed as primary that no quorum has yet, as far as it has heard. A host may leave requests
    /// where they are meanwhile: what waits becomes one entry, and many small ones cost more than a few large ones.
    #[must_use]
    pub fn proposals_in_flight(&self) -> usize {
        let Mode::Primary(primary) = &self.mode else { return 0 };
        if self.log.op() == self.commit {
            return 0;
        }
        let (voters, own) = ((self.commit_quorum(), self.replicas()), self.own_acknowledgement());
        let acknowledged = primary.acknowledged_by(voters, (self.roles.me, own), self.commit);
        self.log.newest().take_while(|entry| entry.last() > acknowledged).count()
    }

    /// By the configuration, whoever is connected (rule A6).
    fn commit_quorum(&self) -> usize {
        if self.mutated(Mutation::QuorumOfConnected) { self.heard() / 2 + 1 } else { self.quorum() }
    }

    pub(super) fn append(&mut self, entry: Entry) {
        self.observe_step(Event::Appended { first: entry.first(), last: entry.last() });
        self.remember_at_append_if_mutated(&entry);
        self.time.learn(entry.last_timestamp(), self.now.monotonic);
        self.log.append(entry.clone());
        self.durability.appended(entry);
    }

    /// VRR §4.1: a backup appends what follows its log in its view, and nothing else (rule B2).
    pub(super) fn on_prepare(
        &mut self,
        from: usize,
        view: ViewNumber,
        entry: Entry,
        commit: OpNumber,
        beat: u64,
    ) -> Result<(), Ignored> {
        self.check_primary(from, view)?;
        if !entry.is_intact() || commit > entry.last() {
            return Err(Ignored::Malformed);
        }
        self.thaw_if_mutated(view, &entry);
        self.on_primary_broadcast(from, view, beat, HeartbeatInfo::default())?;
        let end = self.log.end();
        let (first, last) = (entry.first(), entry.last());
        self.observe_step(Event::PrepareReceived { from: self.id_of(from), first, last, commit });
        let mut result = Ok(());
        if first == end.op.next() {
            if entry.parent() != end.hash {
                if self.mutated(Mutation::StopAtBrokenChain) {
                    self.stop(StopReason::Divergence { op: first });
                }
                // Nothing of what it says is about this log, its commit-number included.
                return Err(Ignored::ChainBroken);
            } else if self.has_no_room() {
                result = Err(Ignored::Full);
            } else {
                self.time.follow(entry.last_timestamp(), self.now.monotonic);
                self.append(entry);
            }
        } else if last <= end.op && !self.mutated(Mutation::AckOnce) {
            self.owe_acknowledgement();
        } else if self.mutated(Mutation::AppendOverGap) {
            self.append(entry);
        }
        self.learn_commit(commit);
        self.follow();
        if first > end.op.next() {
            self.fetch_missing(from, OpNumber(first.0 - 1));
        }
        result
    }

    /// A heartbeat: the primary lives, and this much is committed. Answered whatever it says (P2).
    pub(super) fn on_commit(
        &mut self,
        from: usize,
        view: ViewNumber,
        commit: OpNumber,
        beat: u64,
        info: HeartbeatInfo,
    ) -> Result<(), Ignored> {
        self.check_primary(from, view)?;
        let fresh = self.on_primary_broadcast(from, view, beat, info)?;
        self.observe_step(Event::CommitReceived { from: self.id_of(from), commit, fresh });
        if !self.mutated(Mutation::NoHeartbeatAnswer) {
            self.owe_acknowledgement();
        }
        self.learn_commit(commit);
        self.follow();
        if fresh {
            self.probe_links();
        }
        if commit > self.log.op() {
            self.fetch_missing(from, commit);
        }
        Ok(())
    }

    /// Rule A2: nobody else may say it.
    pub(super) fn check_primary(&self, from: usize, view: ViewNumber) -> Result<(), Ignored> {
        let fine = from == self.primary_of(view) || self.mutated(Mutation::AcceptFromAnybody);
        if fine { Ok(()) } else { Err(Ignored::NotFromPrimary) }
    }

    /// What every broadcast of a primary means, whatever it holds: a sign of life, or of a view that has started (rule B3). Whether
    /// it is news.
    fn on_primary_broadcast(
        &mut self,
        from: usize,
        view: ViewNumber,
        beat: u64,
        info: HeartbeatInfo,
    ) -> Result<bool, Ignored> {
        if view < self.view {
            return Err(Ignored::OldView);
        }
        // Who lost its log and has no vote takes that of any view from its own on (rule R8).
        let between = matches!(self.mode, Mode::ViewChange(_) | Mode::Recovering(_));
        if (view > self.view || between) && !self.takes_any_view(view) {
            self.learn_of_view(view, from);
            return Err(Ignored::NewerView);
        }
        let Mode::Backup(backup) = &mut self.mode else { return Err(Ignored::NotFromPrimary) };
        let fresh = beat > backup.beat;
        backup.beat = backup.beat.max(beat);
        if fresh || self.mutated(Mutation::StaleHeartbeatCounts) {
            self.note_promised_interval(info.pace);
            self.note_peers_of_primary(from, info.heard);
            self.forget_attempts_if_view_lasts();
            self.restart_failure_timer();
            if !self.mutated(Mutation::KeepOwnVote) {
                self.cancel_vote();
            }
        }
        Ok(fresh)
    }

    pub(super) fn owe_acknowledgement(&mut self) {
        if let Mode::Backup(backup) = &mut self.mode {
            backup.ack_due = true;
        }
    }

    /// Rule B6: never beyond the log installed in this view.
    pub(super) fn learn_commit(&mut self, commit: OpNumber) {
        let op = self.log.op();
        if let Mode::Backup(backup) = &mut self.mode {
            backup.commit_target = backup.commit_target.max(commit);
            let known = backup.commit_target.min(op);
            let is_news = known > self.commit || self.mutated(Mutation::LowerCommit);
            // A commit-number is the end of an entry; one from beyond a gap may be inside of the last entry held.
            if is_news && self.log.ends_at(known) {
                self.set_commit(known);
            }
        }
    }

    /// One cumulative acknowledgement a turn, for what is durable (rules B2, F1).
    pub(super) fn acknowledge(&mut self) {
        let (eager, is_member) = (self.mutated(Mutation::AckBeforePersisted), self.is_member());
        let Mode::Backup(backup) = &mut self.mode else { return };
        if !backup.ack_due || !is_member {
            return;
        }
        let (view, op) = (self.view, if eager { self.log.op() } else { self.durability.op() });
        let durable = (eager || self.durability.log_view() == Some(view)) && self.durability.view() == view;
        // A snapshot that is being written may have taken the place of what was durable.
        if durable && let Some(hash) = self.log.hash_at(op) {
            backup.ack_due = false;
            let to = self.primary_of(view);
            self.observe_step(Event::PrepareOkSent { to: self.id_of(to), op });
            self.send(to, Body::PrepareOk { op, hash });
        } else if backup.excused < backup.beat && self.durability.view() == view {
            backup.excused = backup.beat;
            let Point { op: after, hash, .. } = self.log.end();
            if !self.mutated(Mutation::RequestIsNoLife) {
                let to = self.primary_of(view);
                self.send(to, Body::GetState { view, after, hash, nonce: WRITING, held: None });
            }
        }
    }

    /// Counts for this view only, and once for each sender (rules A3, B4).
    pub(super) fn on_prepare_ok(
        &mut self,
        from: usize,
        view: ViewNumber,
        op: OpNumber,
        hash: Hash,
    ) -> Result<(), Ignored> {
        let any_view = self.mutated(Mutation::AckAcrossViews);
        let any_log = any_view || self.mutated(Mutation::AckWithoutHash);
        let voters = self.roles.voters;
        if view < self.view && !any_view {
            if view.in_epoch() == 0 && from < voters && self.calls_all_voters() {
                // It has entered the epoch after this replica's call, and would wait for the next one.
                self.answer_left_behind(from);
            }
            return Err(Ignored::OldView);
        }
        if view > self.view {
            return Err(Ignored::NewerView);
        }
        let found = self.log.hash_at(op);
        let now = self.now.monotonic;
        // A backup with another log in this view cannot help to commit anything, and must not keep this primary from abdicating (rule R17).
        let follows =
            found == Some(hash) || op < self.log.base() || self.switched_off(RuleSwitch::OtherLogIsAlive);
        let Mode::Primary(primary) = &mut self.mode else { return Err(Ignored::NotPrimary) };
        if follows {
            primary.progress[from].hear(now);
        }
        if found != Some(hash) && !(any_log && op <= self.log.op()) {
            // An acknowledgement of what was trimmed since is late, not wrong.
            return if op < self.log.base() { Err(Ignored::NothingNew) } else { Err(Ignored::UnknownOp) };
        }
        let fresh = op > primary.progress[from].acked;
        if fresh {
            primary.progress[from].acked = op;
            // Who has no vote may come back with less: nobody relies on it.
            primary.progress[from].must_hold = if from < voters { op } else { OpNumber(0) };
        }
        self.count_each_ack_if_mutated(op);
        self.observe_step(Event::PrepareOkReceived { from: self.id_of(from), op });
        if fresh {
            return Ok(());
        }
        self.remind_if_behind(from, op);
        Err(Ignored::NothingNew)
    }
}
