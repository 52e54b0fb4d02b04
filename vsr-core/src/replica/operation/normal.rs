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
    nonces::GetStateKind,
    replica::{
        Mode, Replica,
        failover::{failure_timer::Sign, hand_over::HandOver, idle_heartbeats::Pace},
        reads::Probes,
    },
    stop::StopReason,
};
use alloc::{boxed::Box, vec, vec::Vec};
use core::cmp::Ordering;

/// The state that only a primary has. It ends with the view.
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
    /// Nothing is proposed while a handover is pending (rule R12).
    pub(crate) hand_over: HandOver,
    /// Whether the log ends with a reconfiguration entry, so that requests must wait (rule R1).
    pub(crate) closing: bool,
    /// The probes that the backups have answered in this view.
    pub(crate) probes: Probes,
    /// The end of the lease.
    pub(crate) leased_until: Time,
    /// The number of the latest broadcast, by which backups recognize a delayed one (rule B11).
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
    /// The lowest timestamp that an operation of this view may have (rule B8).
    pub(crate) timestamp_floor: u64,
    /// The last reported relation of the wall clock to replicated time.
    pub(crate) clock_reported: Ordering,
    /// Where the log in `StartView` begins: the lowest commit-number among the logs received in the view
    /// change.
    pub(crate) announce_from: Point,
    #[cfg(feature = "inject")]
    pub(crate) acks_counted: usize,
}

/// What the primary knows about one replica in this view.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The highest op-number that the replica has acknowledged.
    pub(crate) acked: OpNumber,
    /// When the replica last answered.
    pub(crate) heard: Option<Time>,
    /// Whether the primary has asked for a sign of life since `heard` (rule R11).
    pub(crate) owes_answer: bool,
    /// The op-number that the replica's log must reach, given its acknowledgements. A shorter log
    /// without a reported loss means that its storage was rolled back (rule F13).
    pub(crate) must_hold: OpNumber,
    /// When the replica was last reminded of `must_hold`.
    pub(crate) reminded: Option<Time>,
    /// The op-number and offset of the replica's latest state request, and when that request first
    /// arrived.
    pub(crate) question: Option<(OpNumber, u64, Time)>,
}

impl Progress {
    pub(crate) fn hear(&mut self, now: Time) {
        self.heard = Some(now);
        self.owes_answer = false;
    }
}

/// Ignores timestamps, which the exhaustive search does not compare.
impl core::hash::Hash for Progress {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.acked.hash(state);
    }
}

/// The state that only a backup has. It ends with the view.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Backup {
    /// The newest broadcast seen. An older one does not show that the primary is alive (rule B11).
    beat: u64,
    /// Whether to answer the primary at the end of the turn.
    pub(crate) ack_due: bool,
    /// The last broadcast that was answered with [`GetStateKind::Writing`], because nothing could be acknowledged yet.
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

        // An acknowledgement is cumulative, so a voter counts for every op-number up to its own.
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
    /// Becomes the primary of the current view, whose log must be installed. The primary proposes
    /// nothing until the view is durable and announced (rule C7).
    pub(crate) fn become_primary(&mut self, timestamp_floor: u64, announce_from: Point) {
        let now = self.now.monotonic;
        self.time.learn(timestamp_floor, now);

        // Clients resend their requests when a view starts. The session table does not know those
        // that are logged but not applied, so the queue must, or they would be proposed twice
        // (rule B1).
        let mut queue = RequestQueue::new(self.places());
        let sessions_max = self.config.replicated.sessions_max;
        let forgets = self.mutated(Mutation::ProposeLoggedAgain);
        for entry in self.log.entries_after(self.commits.emitted()).filter(|_| !forgets) {
            for head in entry.run().heads() {
                queue.note_logged(head.origin, sessions_max, self.commits.emitted());
            }
        }

        // A result depends on all earlier ones, so nothing is executed until the inherited log is
        // applied (rule L1).
        let is_hasty = self.switched_off(RuleSwitch::ExecuteBeforeInherited);
        let inherited = if is_hasty { OpNumber(0) } else { self.log.op() };

        self.credits = crate::replica::Credits::default();
        self.votes.clear();
        self.timers.failure_at = None;
        self.timers.normal_since = now;

        // Every backup starts with nothing acknowledged, because an acknowledgement from an earlier
        // view may refer to entries that were replaced since (rule B4).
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
            hand_over: HandOver::None,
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

    /// Commits the operations that a quorum has acknowledged (rule B5). The local log counts only
    /// as far as it is durable, because a crash would lose the rest (rule A4).
    pub(crate) fn advance_commit(&mut self) {
        if !matches!(&self.mode, Mode::Primary(primary) if primary.announced) {
            return;
        }

        let own = self.own_acknowledgement();
        let quorum = self.commit_quorum();
        let me = self.roles.me;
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

        // Entries from earlier views commit in the same way. Unlike in Raft, they need no new entry
        // on top: a backup acknowledges only once its `log_view` is this view, and a view change
        // prefers the highest `log_view` (rules C6 and C9).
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

        let quorum = self.commit_quorum();
        let voters = self.replicas();
        let own = self.own_acknowledgement();
        let acknowledged =
            primary.acknowledged_by((quorum, voters), (self.roles.me, own), self.commit);
        self.log.newest().take_while(|entry| entry.last() > acknowledged).count()
    }

    /// Returns the quorum for a commit. It depends on the membership and not on which replicas are
    /// connected, or both sides of a partition could commit (rule A6).
    fn commit_quorum(&self) -> usize {
        if self.mutated(Mutation::QuorumOfConnected) { self.heard() / 2 + 1 } else { self.quorum() }
    }

    /// Appends an entry to the log in memory, and adds it to the next write.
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

        // Only a backup with the log of exactly this view gets past this step, because a log from
        // another view may differ at the same op-numbers (rule B3).
        self.thaw_if_mutated(view, &entry);
        self.on_primary_broadcast(from, view, beat, HeartbeatInfo::default())?;

        let end = self.log.end();
        let first = entry.first();
        let last = entry.last();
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
            // The primary repeats an entry when the acknowledgement is lost, so a duplicate is
            // acknowledged again.
            self.owe_acknowledgement();
        } else if self.mutated(Mutation::AppendOverGap) {
            self.append(entry);
        }

        self.learn_commit(commit);
        self.follow();

        // An entry after a gap is not kept. A state transfer fetches the missing entries (rule D1).
        if first > end.op.next() {
            self.fetch_missing(from, OpNumber(first.0 - 1));
        }
        result
    }

    /// Handles a heartbeat or a commit notification.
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

        // A backup answers even without new entries, or an idle primary would conclude that it has
        // lost its quorum, and step down (rule C11).
        if !self.mutated(Mutation::NoHeartbeatAnswer) {
            self.owe_acknowledgement();
        }

        self.learn_commit(commit);
        self.follow();
        if fresh {
            self.probe_links();
        }

        // If the last `Prepare` was lost, no later one shows the gap, but the commit-number does.
        if commit > self.log.op() {
            self.fetch_missing(from, commit);
        }
        Ok(())
    }

    /// Checks that the sender is the primary of `view` (rule A2).
    pub(crate) fn check_primary(&self, from: usize, view: ViewNumber) -> Result<(), Ignored> {
        let is_primary = from == self.primary_of(view) || self.mutated(Mutation::AcceptFromAnybody);
        if is_primary { Ok(()) } else { Err(Ignored::NotFromPrimary) }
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

        // The view has started without this replica, which must first fetch that view's log. A
        // learner that lost its log does the same for its own or any later view (rule R8).
        let is_between_views = matches!(self.mode, Mode::ViewChange(_) | Mode::Recovering(_));
        if (view > self.view || is_between_views) && !self.takes_any_view(view) {
            self.learn_of_view(view, from);
            return Err(Ignored::NewerView);
        }

        // Only a new broadcast restarts the timeout. A delayed or duplicated one could make a dead
        // primary look alive (rule B11).
        let Mode::Backup(backup) = &mut self.mode else { return Err(Ignored::NotFromPrimary) };
        let fresh = beat > backup.beat;
        backup.beat = backup.beat.max(beat);
        if fresh || self.mutated(Mutation::StaleHeartbeatCounts) {
            self.note_promised_interval(info.pace);
            self.note_peers_of_primary(from, info.heard);
            self.forget_attempts_if_view_lasts();
            self.postpone_vote(Sign::Broadcast);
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

            // A commit-number must be the end of an entry, because an entry commits as a whole
            // (rule P18).
            if is_news && self.log.ends_at(known) {
                self.set_commit(known);
            }
        }
    }

    /// Sends one cumulative acknowledgement per turn. It covers only the durable log, because the
    /// primary commits on the strength of it (rules B2 and F1).
    pub(crate) fn acknowledge(&mut self) {
        let eager = self.mutated(Mutation::AckBeforePersisted);
        let is_member = self.is_member();
        let Mode::Backup(backup) = &mut self.mode else { return };
        if !backup.ack_due || !is_member {
            return;
        }

        // The stored log must also belong to this view. Otherwise, after a crash, the replica would
        // report an older `log_view` in a view change, and its log could lose to a log that lacks
        // the acknowledged entries.
        let view = self.view;
        let op = if eager { self.log.op() } else { self.durability.op() };
        let durable =
            (eager || self.durability.log_view() == Some(view)) && self.durability.view() == view;

        // The hash can be missing if a snapshot that is still being written has replaced the durable log.
        if durable && let Some(hash) = self.log.hash_at(op) {
            backup.ack_due = false;
            let to = self.primary_of(view);
            self.observe_step(Event::PrepareOkSent { to: self.id_of(to), op });
            self.send(to, Body::PrepareOk { op, hash });
        } else if backup.excused < backup.beat && self.durability.view() == view {
            // The backup cannot acknowledge yet. It answers each broadcast once anyway, or the
            // primary would count it as unreachable and might step down (rule C17).
            backup.excused = backup.beat;
            let Point { op: after, hash, .. } = self.log.end();
            if !self.mutated(Mutation::RequestIsNoLife) {
                let to = self.primary_of(view);
                let nonce = GetStateKind::Writing.nonce();
                self.send(to, Body::GetState { view, after, hash, nonce, held: None });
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

        // An acknowledgement from another view says nothing about the log of this view.
        if view < self.view && !any_view {
            if view.in_epoch() == 0 && from < voters && self.calls_all_voters() {
                // The sender has entered the epoch after this replica called all voters into a
                // later view. Without an answer it would wait for the next call.
                self.answer_left_behind(from);
            }
            return Err(Ignored::OldView);
        }
        if view > self.view {
            return Err(Ignored::NewerView);
        }

        let own_hash = self.log.hash_at(op);
        let now = self.now.monotonic;
        // A backup with another log in this view cannot help to commit anything, and must not keep this
        // primary from abdicating (rule R17).
        let follows = own_hash == Some(hash)
            || op < self.log.base()
            || self.switched_off(RuleSwitch::OtherLogIsAlive);
        let Mode::Primary(primary) = &mut self.mode else { return Err(Ignored::NotPrimary) };
        if follows {
            primary.progress[from].hear(now);
        }

        // The hash proves that the backup has the same entries up to `op`, and not just as many
        // (rule B13).
        if own_hash != Some(hash) && !(any_log && op <= self.log.op()) {
            // An acknowledgement of entries that were trimmed since is late, not wrong.
            return if op < self.log.base() {
                Err(Ignored::NothingNew)
            } else {
                Err(Ignored::UnknownOp)
            };
        }

        // Only the highest op-number of each sender is kept, so a duplicate never counts twice.
        let fresh = op > primary.progress[from].acked;
        if fresh {
            primary.progress[from].acked = op;
            primary.hand_over.note_advance(from);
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

        // A lower op-number than before is usually a delayed message, but it can also mean that the
        // backup's storage was rolled back (rule F13).
        self.remind_if_behind(from, op);
        Err(Ignored::NothingNew)
    }
}
