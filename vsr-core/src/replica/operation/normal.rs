//! Normal operation: `Prepare`, `PrepareOk` and `Commit` (rules B1–B13). The primary's periodic work is in
//! [`heartbeats`](crate::replica::failover::heartbeats).
//!
//! A backup appends a `Prepare` only in exactly that view, and only at the next op-number. It acknowledges a
//! duplicate again, and fetches a gap by state transfer. An acknowledgement counts once per sender, and only
//! in its own view. The commit-number never decreases, and never passes the log of the current view.

use super::{execution::Execution, queue::RequestQueue};
use crate::{
    entry::Entry,
    event::{Event, Ignored},
    id::{Hash, OpNumber, Time, ViewNumber},
    log::Point,
    message::Body,
    mutation::{Mutation, RuleSwitch},
    replica::{Mode, Replica, failover::idle_heartbeats::Pace, nonces::WRITING, reads::Probes},
    stop::StopReason,
};
use alloc::{boxed::Box, vec, vec::Vec};
use core::cmp::Ordering;

#[derive(Clone, Debug, Hash)]
pub(crate) struct Primary {
    /// Whether the view is durable and `StartView` was sent. Only then may the primary propose (rule C7).
    pub(crate) announced: bool,
    /// Whether it has stepped down. It then sends no heartbeats, which would cancel the backups' votes.
    pub(crate) abdicated: bool,
    /// When it last stepped down.
    pub(crate) abdicated_at: Time,
    /// When it last resumed because no other replica could lead.
    pub(crate) went_on_at: Option<Time>,
    /// What each replica has acknowledged in this view (rule B4).
    pub(crate) progress: Vec<Progress>,
    /// The start of the grace period in which a silent backup still counts as reachable.
    pub(crate) listening_since: Time,
    /// When the last heartbeat went out.
    pub(crate) beat_at: Time,
    pub(crate) pace: Pace,
    /// The successor in a handover, and the deadline. Nothing is proposed in the meantime (rule R12).
    pub(crate) successor: Option<(usize, Time)>,
    /// Whether the log ends with a reconfiguration entry, so that requests must wait (rule R1).
    pub(crate) closing: bool,
    /// The probes that the backups have answered in this view.
    pub(crate) probes: Probes,
    /// The end of the lease.
    pub(crate) leased_until: Time,
    /// Counts broadcasts.
    pub(crate) beat: u64,
    pub(crate) queue: RequestQueue,
    pub(crate) execution: Execution,
    pub(crate) tick_in_flight: bool,
    /// The newest forwarded operation. Its commit is announced immediately (rule P17).
    pub(crate) forwarded_through: OpNumber,
    /// The end of the log at the last heartbeat. Older unacknowledged entries are presumed lost.
    pub(crate) op_at_heartbeat: OpNumber,
    /// The commit-number broadcast last.
    pub(crate) commit_sent: OpNumber,
    /// Bytes of the uncommitted entries.
    pub(crate) pipeline_bytes: usize,
    /// No operation of this view is older (rule B8).
    pub(crate) timestamp_floor: u64,
    /// The last reported relation of the wall clock to replicated time.
    pub(crate) clock_reported: Ordering,
    /// Where the log in `StartView` begins: the lowest commit-number among the logs received in the view
    /// change.
    pub(crate) announce_from: Point,
    #[cfg(feature = "inject")]
    pub(crate) acks_counted: usize,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    pub(crate) acked: OpNumber,
    pub(crate) heard: Option<Time>,
    /// The primary has asked for a sign of life since `heard` (rule R11).
    pub(crate) owes_answer: bool,
    /// How much log it must have according to its acknowledgements, unless it reports a loss (rule F13).
    pub(crate) must_hold: OpNumber,
    /// When it was last reminded of that.
    pub(crate) reminded: Option<Time>,
    /// Its latest state request, and when it first sent it.
    pub(crate) question: Option<(OpNumber, u64, Time)>,
}

impl Progress {
    pub(crate) fn hear(&mut self, now: Time) {
        (self.heard, self.owes_answer) = (Some(now), false);
    }
}

/// Ignores timestamps, which the exhaustive search does not compare.
impl core::hash::Hash for Progress {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.acked.hash(state);
    }
}

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Backup {
    /// The newest broadcast seen. An older one does not show that the primary is alive (rule B11).
    beat: u64,
    /// Answer the primary at the end of the turn.
    pub(crate) ack_due: bool,
    /// The last broadcast that was answered with [`WRITING`], because nothing could be acknowledged yet.
    excused: u64,
    /// The newest probe to answer at the end of the turn.
    pub(crate) probe: u64,
    /// The highest op-number known to be committed, which may be beyond the local log.
    pub(crate) commit_target: OpNumber,
    /// The heartbeat interval that the primary announced, in doublings.
    pub(crate) pace: u8,
    /// Whether this backup has sent `Wake` and received no heartbeat since.
    pub(crate) waking: bool,
}

/// The contents of a heartbeat other than the commit-number. A `Prepare` implies the defaults.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HeartbeatInfo {
    /// The next heartbeat is due within 2^`pace` heartbeat intervals.
    pub(crate) pace: u8,
    /// The members that the primary can reach, if the message includes them.
    pub(crate) heard: Option<u64>,
}

impl Primary {
    #[cfg(feature = "inject")]
    pub(crate) fn acknowledged(&self) -> impl Iterator<Item = OpNumber> + '_ {
        self.progress.iter().map(|progress| progress.acked)
    }

    /// Returns the highest op-number that a quorum of voters has acknowledged (rule R5), or `known` if that
    /// is higher. Replica `me` counts with `own`.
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
            if op > highest
                && (0..voters.len()).filter(|index| acked(*index) >= op).nth(quorum - 1).is_some()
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
    /// Creates a backup that has just installed a view's log, and must acknowledge it (rule C8).
    pub(crate) fn following() -> Self {
        Self { ack_due: true, ..Self::default() }
    }
}

impl Replica {
    pub(crate) fn become_primary(&mut self, timestamp_floor: u64, announce_from: Point) {
        let now = self.now.monotonic;
        self.time.learn(timestamp_floor, now);
        let mut queue = RequestQueue::new(self.places());
        let sessions_max = self.config.replicated.sessions_max;
        let forgets = self.mutated(Mutation::ProposeLoggedAgain);
        for entry in self.log.entries_after(self.commits.emitted()).filter(|_| !forgets) {
            for head in entry.run().heads() {
                queue.note_logged(head.origin, sessions_max, self.commits.emitted());
            }
        }
        let is_hasty = self.switched_off(RuleSwitch::ExecuteBeforeInherited);
        let inherited = if is_hasty { OpNumber(0) } else { self.log.op() };
        self.credits = crate::replica::Credits::default();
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
            execution: Execution::after(inherited),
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

    /// Commits what a quorum has (rule B5). The local log counts as far as it is durable (rule A4).
    pub(crate) fn advance_commit(&mut self) {
        if !matches!(&self.mode, Mode::Primary(primary) if primary.announced) {
            return;
        }
        let (own, quorum, me) = (self.own_acknowledgement(), self.commit_quorum(), self.roles.me);
        let voters =
            if self.mutated(Mutation::LearnersCount) { self.places() } else { self.roles.voters };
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
            let committed =
                self.log.entries_after(self.commit).take_while(|entry| entry.last() <= op);
            let bytes: usize = committed.map(Entry::bytes).sum();
            self.set_commit(op);
            if let Mode::Primary(primary) = &mut self.mode {
                primary.pipeline_bytes -= bytes;
            }
        }
    }

    /// Returns the number of this primary's entries that a quorum has not acknowledged yet, or 0 on any other
    /// replica.
    ///
    /// While this is high, a host may hold back requests so that they form one entry. A few large entries
    /// cost less than many small ones.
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

    /// The quorum depends on the membership, not on which replicas are connected (rule A6).
    fn commit_quorum(&self) -> usize {
        if self.mutated(Mutation::QuorumOfConnected) { self.heard() / 2 + 1 } else { self.quorum() }
    }

    pub(crate) fn append(&mut self, entry: Entry) {
        self.observe_step(Event::Appended { first: entry.first(), last: entry.last() });
        self.remember_at_append_if_mutated(&entry);
        self.time.learn(entry.last_timestamp(), self.now.monotonic);
        self.log.append(entry.clone());
        self.durability.appended(entry);
    }

    /// Appends an entry only if it directly follows the log, in the same view (VRR §4.1, rule B2).
    pub(crate) fn on_prepare(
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
                // The message describes another log, so its commit-number is ignored too.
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

    /// Handles a heartbeat, and always answers it (rule P2).
    pub(crate) fn on_commit(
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

    /// Checks that the sender is the primary of `view` (rule A2).
    pub(crate) fn check_primary(&self, from: usize, view: ViewNumber) -> Result<(), Ignored> {
        let fine = from == self.primary_of(view) || self.mutated(Mutation::AcceptFromAnybody);
        if fine { Ok(()) } else { Err(Ignored::NotFromPrimary) }
    }

    /// Handles what all of a primary's broadcasts imply: that it is alive, or that a new view has started
    /// (rule B3). Returns whether the broadcast is new.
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
        // A learner that lost its log accepts the log of its own or any later view (rule R8).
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

    pub(crate) fn owe_acknowledgement(&mut self) {
        if let Mode::Backup(backup) = &mut self.mode {
            backup.ack_due = true;
        }
    }

    /// Advances the commit-number, but never beyond the log of this view (rule B6).
    pub(crate) fn learn_commit(&mut self, commit: OpNumber) {
        let op = self.log.op();
        if let Mode::Backup(backup) = &mut self.mode {
            backup.commit_target = backup.commit_target.max(commit);
            let known = backup.commit_target.min(op);
            let is_news = known > self.commit || self.mutated(Mutation::LowerCommit);
            // A commit-number must be the end of an entry. One from beyond a gap may fall inside the last
            // local entry.
            if is_news && self.log.ends_at(known) {
                self.set_commit(known);
            }
        }
    }

    /// Sends one cumulative acknowledgement per turn, for the durable log (rules B2 and F1).
    pub(crate) fn acknowledge(&mut self) {
        let (eager, is_member) = (self.mutated(Mutation::AckBeforePersisted), self.is_member());
        let Mode::Backup(backup) = &mut self.mode else { return };
        if !backup.ack_due || !is_member {
            return;
        }
        let (view, op) = (self.view, if eager { self.log.op() } else { self.durability.op() });
        let durable =
            (eager || self.durability.log_view() == Some(view)) && self.durability.view() == view;
        // The hash can be missing if a snapshot that is still being written has replaced the durable log.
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

    /// Counts an acknowledgement, for this view only and once per sender (rules A3 and B4).
    pub(crate) fn on_prepare_ok(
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
        // A backup with another log in this view cannot help to commit anything, and must not keep this
        // primary from abdicating (rule R17).
        let follows = found == Some(hash)
            || op < self.log.base()
            || self.switched_off(RuleSwitch::OtherLogIsAlive);
        let Mode::Primary(primary) = &mut self.mode else { return Err(Ignored::NotPrimary) };
        if follows {
            primary.progress[from].hear(now);
        }
        if found != Some(hash) && !(any_log && op <= self.log.op()) {
            // An acknowledgement of what was trimmed since is late, not wrong.
            return if op < self.log.base() {
                Err(Ignored::NothingNew)
            } else {
                Err(Ignored::UnknownOp)
            };
        }
        let fresh = op > primary.progress[from].acked;
        if fresh {
            primary.progress[from].acked = op;
            // A learner may come back with a shorter log, because no quorum relies on it.
            primary.progress[from].must_hold = if from < voters { op } else { OpNumber(0) };
        }
        if op == self.log.op() {
            self.note_all_acknowledged(self.id_of(from));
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
