//! The view change, with a pre-vote (rules C1–C15 and P2).
//!
//! 1. A replica that suspects the primary broadcasts `StartViewChange`. This is only a vote, and the
//!    replica stays in its view (`cast_vote`).
//! 2. With the votes of a quorum, a replica enters the next view, freezes its log, and sends it to that
//!    view's primary in `DoViewChange` (`enter_view`).
//! 3. With the logs of a quorum, the new primary chooses the best one (`choose_log`), makes it durable,
//!    and sends `StartView` (`start_view`).
//! 4. Each backup replaces its uncommitted entries with those of the new view (`on_start_view`).
//!
//! Votes and small logs are resent at every heartbeat interval. A large log is sent once, and only to the
//! next primary. An invitation is repeated in its place (rule W2). A backup installs `StartView` only for a
//! higher view, or for its own view while it is still in the view change.
//!
//! With one-way links, a view survives if its primary has a working link in both directions to a quorum. The
//! next primary sends its own log to the replicas whose logs it lacks, so that they learn of the view. A
//! backup that is still writing the view's log reports that at each heartbeat, because it cannot acknowledge
//! yet.
//!
//! A replica with a hung storage stays in its view. So while all disks are full, the last primary stays, and
//! serves reads for itself and the backups. If it dies in that state, reads also wait for disk space.

use crate::{
    event::{Event, Ignored, StatusName},
    flow::frame::Frame,
    id::{Hash, OpNumber, Time, ViewNumber},
    message::{Body, DoViewChange, StartView},
    mutation::{Mutation, RuleSwitch},
    nonces::VersionMessage,
    quorum::{ReplicaSet, logs_needed},
    replica::{Mode, Replica, operation::normal::Backup},
    suffix::Suffix,
};
use alloc::{boxed::Box, vec, vec::Vec};
use core::time::Duration;

/// The state of a replica that has entered a view, but not installed its log yet.
#[derive(Clone, Debug, Hash)]
pub(crate) struct ViewChange {
    /// The logs received, by sender. Only the next primary has any.
    logs: Vec<Option<DoViewChange>>,
    /// The replicas that have reported a lost log since this view was entered.
    without_log: ReplicaSet,
    /// The sender of the log that the view will start with.
    pub(crate) chosen: Option<usize>,
    /// Since when the next primary fetches what it lacks of that log.
    pub(super) chosen_at: Option<Time>,
    /// The other voters that have sent their logs or have begun to.
    pub(super) callers: ReplicaSet,
    /// Whether this replica announces the view by sending its log to all voters, as in a handover (rule R12).
    pub(crate) calls_all: bool,
    /// Whether a large log is on its way to the next primary, or has arrived there.
    has_streamed_log: bool,
    #[cfg(feature = "inject")]
    received: usize,
    #[cfg(feature = "inject")]
    latest: usize,
}

impl ViewChange {
    pub(crate) fn new(replicas: usize) -> Self {
        Self {
            logs: vec![None; replicas],
            without_log: ReplicaSet::default(),
            chosen: None,
            chosen_at: None,
            callers: ReplicaSet::default(),
            calls_all: false,
            has_streamed_log: false,
            #[cfg(feature = "inject")]
            received: 0,
            #[cfg(feature = "inject")]
            latest: 0,
        }
    }

    /// Returns the uncommitted entries of the chosen log.
    pub(crate) fn chosen_suffix(&self) -> Option<&Suffix> {
        self.logs[self.chosen?].as_ref().map(|log| &log.suffix)
    }

    /// Returns the parts of the received logs that end at `op` with this hash.
    pub(crate) fn logs_to(&self, op: OpNumber, hash: Hash) -> impl Iterator<Item = Suffix> + '_ {
        self.logs.iter().flatten().filter_map(move |log| log.suffix.until(op, hash))
    }
}

/// The time of each replica's vote to leave the current view (rule P2). Cleared with every view.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Votes(Vec<Option<Time>>);

impl Votes {
    pub(crate) fn new(replicas: usize) -> Self {
        Self(vec![None; replicas])
    }

    pub(crate) fn clear(&mut self) {
        self.0.fill(None);
    }

    fn set(&mut self, voter: usize, now: Time) {
        self.0[voter] = Some(now);
    }

    pub(crate) fn remove(&mut self, voter: usize) {
        self.0[voter] = None;
    }

    pub(crate) fn has(&self, voter: usize) -> bool {
        self.0[voter].is_some()
    }

    /// Returns whether a vote still counts. Votes of other replicas expire after one timeout, or
    /// suspicions from different times would add up to a quorum against a healthy primary. This
    /// replica's vote stands until it is cancelled.
    pub(crate) fn stands(&self, voter: usize, me: usize, now: Time, timeout: Duration) -> bool {
        self.0[voter].is_some_and(|cast| voter == me || now < cast.after(timeout))
    }

    fn count(&self, voters: usize, me: usize, now: Time, timeout: Duration) -> usize {
        (0..voters).filter(|voter| self.stands(*voter, me, now, timeout)).count()
    }
}

impl Replica {
    /// Votes to leave the view. That changes nothing until a quorum agrees, so a partitioned
    /// replica does not raise its view and depose the primary when it returns (rule C3).
    ///
    /// A backup with a hung storage does not vote, because it could not enter the next view. A
    /// primary may still ask the others to leave.
    pub(crate) fn cast_vote(&mut self) {
        let leads = matches!(self.mode, Mode::Primary(_));
        if !self.has_vote()
            || self.is_stalled() && !leads
            || self.transfer.is_some() && self.mutated(Mutation::NoVoteInTransfer)
        {
            return;
        }

        if !self.votes.has(self.roles.me) {
            self.observe(Event::VoteCast { view: self.view });
        }
        self.votes.set(self.roles.me, self.now.monotonic);
        self.send_vote_again();
        self.tally();
    }

    pub(crate) fn cancel_vote(&mut self) {
        if self.votes.has(self.roles.me) {
            self.votes.remove(self.roles.me);
            self.observe(Event::VoteCancelled { view: self.view });
        }
    }

    pub(crate) fn send_vote_again(&mut self) {
        if self.votes.has(self.roles.me) && self.may_vote() {
            self.broadcast(|| Body::StartViewChange);
        }
    }

    /// A vote needs a durable view (rule F1) and, after a loss, a durable recovered log (rule F8).
    fn may_vote(&self) -> bool {
        let has_log =
            self.durability.log_view().is_some() || self.mutated(Mutation::VoteWhileRecovering);
        self.durability.view() >= self.view && has_log
    }

    pub(crate) fn on_start_view_change(
        &mut self,
        from: usize,
        view: ViewNumber,
    ) -> Result<(), Ignored> {
        if view < self.view {
            self.answer_left_behind(from);
            return Err(Ignored::OldView);
        }

        // The sender is already in that view and cannot return, so this replica follows without a
        // quorum of votes. Otherwise replicas in different views might never meet (rule C15).
        if view > self.view {
            if self.mutated(Mutation::IgnoreHigherVotes) {
                return Err(Ignored::NewerView);
            }
            self.follow_into(view)?;
        }

        let counts_again = self.votes.has(from) && self.mutated(Mutation::CountDuplicateLeaves);
        let absent = self.others().find(|voter| counts_again && !self.votes.has(*voter));
        self.votes.set(absent.unwrap_or(from), self.now.monotonic);
        let votes = self.count_votes();
        self.observe(Event::VoteReceived { from: self.id_of(from), view, votes });

        // If the primary itself has voted to leave, there is no need to wait for a timeout.
        let hands_over = from == self.primary_of(view) && !self.mutated(Mutation::NoHandOver);
        if hands_over && !self.votes.has(self.roles.me) {
            self.cast_vote();
            if self.is_stalled() {
                // This backup cannot leave. Its acknowledgement shows the primary that it still
                // follows, so that the primary can resume (rule C18).
                self.owe_acknowledgement();
            }
        }

        self.tally();
        Ok(())
    }

    pub(crate) fn count_votes(&self) -> usize {
        let timeout = self.config.heartbeat_timeout;
        let timeout =
            if self.mutated(Mutation::VotesNeverExpire) { Duration::MAX } else { timeout };
        self.votes.count(self.roles.voters, self.roles.me, self.now.monotonic, timeout)
    }

    /// Votes to leave a view whose primary has lost its log. Half of an even group could never leave alone,
    /// so there the primary's report counts as its vote.
    pub(crate) fn leave_without(&mut self, primary: usize) {
        if self.replicas().is_multiple_of(2) {
            self.votes.set(primary, self.now.monotonic);
        }
        if self.votes.has(self.roles.me) {
            self.tally();
        } else {
            self.cast_vote();
        }
    }

    /// Enters the next view if a quorum has voted to leave this one.
    fn tally(&mut self) {
        let needed = if self.mutated(Mutation::EnterViewAlone) { 1 } else { self.quorum() };
        if self.count_votes() >= needed && self.view.next().is_within_bounds() && !self.is_stalled()
        {
            self.enter_view(self.view.next());
        }
    }

    /// Whether the storage hangs, so that this replica cannot make a new view durable (rule F1). It then
    /// stays in its view, and reads continue (rule C18).
    pub(crate) fn is_stalled(&self) -> bool {
        self.storage_hangs() && !self.mutated(Mutation::LeaveWithoutStorage)
    }

    /// Enters a higher view that another replica is already in, which needs no votes.
    pub(crate) fn follow_into(&mut self, view: ViewNumber) -> Result<(), Ignored> {
        if self.is_stalled() {
            return Err(Ignored::NotDurable);
        }
        self.enter_view(view);
        Ok(())
    }

    /// Enters a higher view. The log is frozen from here on (rule C5): an entry that was
    /// acknowledged after the log was sent could commit in the old view and be missing from the new
    /// one.
    ///
    /// No message carries the view before it is durable, because a crash must not take the replica
    /// back to a view that it promised to leave (rule F1).
    pub(crate) fn enter_view(&mut self, view: ViewNumber) {
        assert!(view > self.view, "views only grow");
        self.observe(Event::ViewEntered { from: self.view, to: view });

        let was_declined = self.is_view_declined() && !self.has_tried_all_primaries();
        let was_normal = matches!(self.mode, Mode::Primary(_) | Mode::Backup(_));
        if was_normal && self.commit > self.start_op {
            self.forget_attempts();
        }
        if matches!(self.mode, Mode::Backup(_)) {
            let primary = self.id_of(self.primary_of(self.view));
            self.timers.former_primary = Some((primary, self.now.monotonic));
        }

        // A transfer for a lower view would change the frozen log (rule D2).
        let stale = self.transfer.as_ref().is_some_and(|transfer| transfer.view < view);
        if stale && !self.mutated(Mutation::KeepStaleTransfer) {
            self.abort_transfer();
        }

        // `log_view` stays as it is until the new view's log is installed. Otherwise an outdated
        // log could win the next view change (rule C6).
        let before = self.view;
        if matches!(self.mode, Mode::ViewChange(_)) && self.mutated(Mutation::LogViewWithoutLog) {
            self.log_view = before;
        }
        self.view = view;
        // The votes were against the previous view's primary, and do not count against this one
        // (rule A3).
        if !self.mutated(Mutation::KeepVotes) {
            self.votes.clear();
        }

        let from = self.mode.name();
        if from != StatusName::ViewChange {
            self.observe(Event::StatusChanged { from, to: StatusName::ViewChange });
        }
        let mode = Mode::ViewChange(Box::new(ViewChange::new(self.replicas())));
        let queue = match core::mem::replace(&mut self.mode, mode) {
            Mode::Primary(primary) => {
                if primary.announced && !primary.abdicated {
                    self.observe(Event::LeadershipStopped { view: before });
                }
                Some(primary.queue)
            }
            _ => None,
        };

        // Queued requests and unconfirmed reads depend on the old primary, so their clients must
        // retry.
        self.drop_requests(queue);
        self.cancel_reads();

        self.durability.record_changed();
        self.update_tolerance();

        // The next primary may be down too, so the view change has a timeout of its own (rule C1).
        self.timers.attempts.all += 1;
        self.timers.attempts.declined += u32::from(was_declined);
        self.start_failure_timer();
        self.send_do_view_change();
    }

    /// Sends the log to the view's primary, once both the log and the view are durable (rule P3). Repeated
    /// until the view starts.
    pub(crate) fn send_do_view_change(&mut self) {
        let Mode::ViewChange(change) = &self.mode else { return };
        if self.is_suspended() {
            return;
        }

        let to = self.primary_of(self.view);
        let calls_all = change.calls_all && to != self.roles.me;
        let has_own_log = change.logs.get(self.roles.me).is_some_and(Option::is_some);
        if !self.log_is_durable() && !self.mutated(Mutation::DoViewChangeBeforePersisted) {
            return;
        }

        if self.declines_view() {
            return;
        }

        // The old primary may still serve reads under a lease that this replica granted, so the new
        // view must not start with this log yet (rule G3).
        if self.is_bound() && !(to == self.roles.me && self.mutated(Mutation::LeadWhileBound)) {
            return self.withhold_log();
        }

        if calls_all {
            self.other_voters().for_each(|voter| self.send_log_to(voter));
        } else if to != self.roles.me {
            self.send_log_to(to);
        } else if !has_own_log || self.mutated(Mutation::CountDuplicateVotes) {
            // The next primary counts its own log like any other: once, and only when it is durable
            // (rules A3 and A4).
            let log = self.own_log();
            self.note_log(self.roles.me, log);
        }
    }

    /// The next primary sends its log to the replicas whose logs it lacks, at every heartbeat interval (rule
    /// C17). A replica that receives only from it could not otherwise learn of the view before the others
    /// move on. The receivers may ignore the log itself.
    pub(crate) fn call_for_logs(&mut self) {
        let Mode::ViewChange(change) = &self.mode else { return };
        let leads = self.primary_of(self.view) == self.roles.me
            && self.log_is_durable()
            && !self.is_bound();

        if leads && !self.mutated(Mutation::LeadInSecret) {
            let missing: Vec<_> =
                self.other_voters().filter(|other| change.logs[*other].is_none()).collect();
            missing.into_iter().for_each(|other| self.send_log_to(other));
        }
    }

    pub(crate) fn calls_all_voters(&self) -> bool {
        matches!(&self.mode, Mode::ViewChange(change) if change.calls_all)
    }

    fn send_log_to(&mut self, to: usize) {
        let log = self.own_log();
        self.observe(Event::DoViewChangeSent {
            to: self.id_of(to),
            view: self.view,
            log_view: log.log_view,
            op: log.suffix.op(),
            commit: log.suffix.base,
        });

        // The next primary may have just started, and must not jump to a wrong clock of its own, so
        // it receives this replica's time first (rule B8).
        if self.config.probes_links && to == self.primary_of(self.view) {
            self.send(to, self.version_message(VersionMessage::Answer));
        }

        if self.may_repeat(self.id_of(to), log.suffix.size_hint())
            || self.switched_off(RuleSwitch::RepeatLogs)
        {
            return self.send(to, Body::DoViewChange(Box::new(log)));
        }

        // Copies of a large log would congest the link, so it is streamed once, and only to the
        // next primary. The small invitation announces the view in its place (rule W2).
        self.send(to, Frame::Invitation.into_body());
        if to == self.primary_of(self.view)
            && let Mode::ViewChange(change) = &mut self.mode
            && !core::mem::replace(&mut change.has_streamed_log, true)
        {
            self.stream_to(self.id_of(to), Body::DoViewChange(Box::new(log)));
        }
    }

    /// Returns this replica's log for a view change. It holds only the entries above the
    /// commit-number, because committed entries never differ between replicas, and can be fetched
    /// if they are missing (rule P3).
    fn own_log(&self) -> DoViewChange {
        let commit = self
            .log
            .point_at(self.commit)
            .expect("the commit-number is the end of an entry that is held");
        let suffix = self.log.suffix(commit, self.log.op(), usize::MAX);
        DoViewChange { log_view: self.log_view, timestamp: self.log.end().timestamp, suffix }
    }

    /// Helps a replica in a lower view to reach this one (rule P2).
    pub(crate) fn answer_left_behind(&mut self, from: usize) {
        if self.durability.view() < self.view || self.mutated(Mutation::NoStartViewAnswer) {
            return;
        }

        let while_bound = self.mutated(Mutation::AnswerWhileBound);
        match &self.mode {
            Mode::Primary(primary) if primary.announced => self.send_start_view(from, true),
            // A vote or a log carries this view, which makes the receiver enter it.
            _ if self.votes.has(self.roles.me) && self.may_vote() => {
                self.send(from, Body::StartViewChange)
            }
            Mode::ViewChange(_) if self.log_is_durable() && (!self.is_bound() || while_bound) => {
                self.send_log_to(from);
            }
            _ => {}
        }
    }

    /// Handles a `DoViewChange`, or an invitation, which has no log.
    pub(crate) fn on_do_view_change(
        &mut self,
        from: usize,
        view: ViewNumber,
        body: Option<DoViewChange>,
    ) -> Result<(), Ignored> {
        if body.as_ref().is_some_and(|body| !body.suffix.is_intact() || body.log_view >= view) {
            return Err(Ignored::Malformed);
        }

        if view < self.view {
            self.answer_left_behind(from);
            return Err(Ignored::OldView);
        }

        if view > self.view {
            if self.mutated(Mutation::IgnoreHigherVotes) {
                return Err(Ignored::NewerView);
            }
            let was_led =
                matches!(self.mode, Mode::Backup(_)) && from == self.primary_of(self.view);
            if was_led && self.follows_a_primary() {
                self.forget_attempts();
            }
            if was_led && !self.mutated(Mutation::BoundAfterHandOver) {
                // The primary has left its view, so its lease is over (rule R9).
                self.timers.bound_until = Time(0);
            }
            self.follow_into(view)?;
        }

        let next_primary = self.primary_of(view);
        match &mut self.mode {
            // The sender missed `StartView`.
            Mode::Primary(primary) if primary.announced => {
                self.answer_left_behind(from);
                Err(Ignored::AlreadyStarted)
            }
            Mode::Primary(_) => Err(Ignored::NotDurable),
            Mode::ViewChange(change) if next_primary == self.roles.me => {
                change.callers.insert(from);
                let Some(body) = body else { return Ok(()) };
                self.observe(Event::DoViewChangeReceived {
                    from: self.id_of(from),
                    log_view: body.log_view,
                    op: body.suffix.op(),
                    commit: body.suffix.base,
                });
                self.note_log(from, body);
                Ok(())
            }
            Mode::Backup(_) => Err(Ignored::AlreadyStarted),
            // The next primary is calling for logs, so it still lacks this one. Unless the log is
            // in flight, it goes out again at the next interval.
            Mode::ViewChange(_) if next_primary == from => {
                let is_in_flight = self.is_streaming_to(self.id_of(from));
                if let Mode::ViewChange(change) = &mut self.mode {
                    change.has_streamed_log &= is_in_flight;
                }
                Ok(())
            }
            _ => Err(Ignored::NotPrimary),
        }
    }

    /// Records the log of one replica. Each sender counts once, or a view could start without a
    /// quorum and lose committed operations (rule A3).
    fn note_log(&mut self, from: usize, log: DoViewChange) {
        let Mode::ViewChange(change) = &mut self.mode else { return };
        if change.chosen.is_some() {
            if change.logs[from].is_none() {
                // The choice stands, but a late log may contain missing entries that precede the
                // chosen one.
                change.logs[from] = Some(log);
                self.complete_choice(false);
            }
            return;
        }

        change.logs[from].get_or_insert(log);
        // Only counted under these mutations, because a counter would make every state distinct in the
        // exhaustive search.
        #[cfg(feature = "inject")]
        {
            let mutations = self.config.mutations;
            change.received += usize::from(mutations.contains(Mutation::CountDuplicateVotes));
            change.latest = if mutations.contains(Mutation::ChooseLast) { from } else { 0 };
        }

        self.choose_log();
    }

    /// Stops waiting for a replica that has lost its log. This only matters in an even group, where half of
    /// the logs can suffice.
    pub(crate) fn note_lost_log(&mut self, from: usize) {
        if logs_needed(self.replicas()) == self.quorum() {
            return;
        }
        if let Mode::ViewChange(change) = &mut self.mode {
            change.without_log.insert(from);
            self.choose_log();
        }
    }

    /// Chooses the best log among those of a quorum, including the local one (rule C6).
    ///
    /// A quorum has acknowledged each committed operation, and any two quorums intersect, so at
    /// least one of these logs contains it. Half of an even group also intersects every quorum, and
    /// suffices if the rest of a quorum has lost its logs. A replica that is merely silent is
    /// waited for, because it may have the only complete log.
    fn choose_log(&mut self) {
        let me = self.roles.me;
        let quorum = self.quorum();
        let wants_more = self.mutated(Mutation::WantMoreLogs);
        let skips_waiting = self.mutated(Mutation::WaitForNoLog);
        let needed = if wants_more { quorum } else { logs_needed(self.replicas()) };
        let by_op = self.mutated(Mutation::ChooseByOp);
        let base_max = if self.mutated(Mutation::ChooseWhatJoins) {
            self.log.op()
        } else {
            OpNumber(u64::MAX)
        };

        let Mode::ViewChange(change) = &mut self.mode else { return };
        if change.chosen.is_some() {
            return;
        }

        let count = change.logs.iter().flatten().count();
        let lost = (0..change.logs.len())
            .filter(|index| change.without_log.contains(*index) && change.logs[*index].is_none())
            .count();
        #[cfg(feature = "inject")]
        let count = if self.config.mutations.contains(Mutation::CountDuplicateVotes) {
            change.received
        } else {
            count
        };
        if count < needed || count + lost < quorum && !skips_waiting || change.logs[me].is_none() {
            return;
        }

        // The highest `log_view` wins before the length, because a longer log from an older view
        // may hold entries that a later view has replaced. Of two logs with the same `log_view`,
        // the shorter is a prefix of the longer (rule P20).
        let rank = |(_, log): &(usize, &DoViewChange)| {
            (if by_op { ViewNumber(0) } else { log.log_view }, log.suffix.op())
        };
        let logs = change
            .logs
            .iter()
            .enumerate()
            .filter_map(|(index, log)| log.as_ref().map(|log| (index, log)));
        let logs = logs.filter(|(_, log)| log.suffix.base <= base_max);
        change.chosen = logs.max_by_key(rank).map(|(index, _)| index);
        change.chosen_at = change.chosen.map(|_| self.now.monotonic);
        #[cfg(feature = "inject")]
        if self.config.mutations.contains(Mutation::ChooseLast) {
            change.chosen = Some(change.latest);
        }

        self.report_choice();
        self.complete_choice(false);
    }

    fn report_choice(&mut self) {
        let Mode::ViewChange(change) = &self.mode else { return };
        if let Some((chosen, log)) =
            change.chosen.and_then(|chosen| Some((chosen, change.logs[chosen].as_ref()?)))
        {
            let view = self.view;
            let of = self.id_of(chosen);
            let log_view = log.log_view;
            let op = log.suffix.op();
            let commit = log.suffix.base;
            self.observe(Event::LogChosen { view, of, log_view, op, commit });
        }
    }

    /// Installs the complete chosen log, and announces the view once that is durable (rule C7).
    pub(crate) fn start_view(&mut self) {
        let Mode::ViewChange(change) = &self.mode else { return };
        let Some(transfer) = self.transfer.take() else { return };
        let logs = || change.logs.iter().flatten();

        // Replicated time must not fall below that of any received log, whichever was chosen
        // (rule B8).
        let forgets = self.mutated(Mutation::ForgetTimeOfLogs);
        let timestamp =
            logs().map(|log| log.timestamp).max().filter(|_| !forgets).unwrap_or_default();

        // Each log begins at its sender's commit-number. The highest one is known to be committed.
        // `StartView` begins at the lowest, so that it connects to the log of every sender.
        let commit = logs().map(|log| log.suffix.base).max().unwrap_or_default();
        let lowest_commit = logs().map(|log| log.suffix.base).min().unwrap_or_default();

        if !self.install_log(transfer) {
            return;
        }
        self.log_view = self.view;
        self.start_op = self.log.op();
        self.set_commit(commit.min(self.log.op()));
        self.durability.record_changed();

        let announce_from = self.log.point_at(lowest_commit).unwrap_or_else(|| self.log.end());
        self.become_primary(timestamp, announce_from);
        self.announce_if_durable();
    }

    /// Announces the view once its record and its log are durable here. Otherwise this replica
    /// could crash, and start the same view again with another log (rule C7).
    pub(crate) fn announce_if_durable(&mut self) {
        let ready = self.durability.log_view() == Some(self.view)
            && self.durability.op() >= self.start_op
            || self.mutated(Mutation::StartViewBeforePersisted);
        let Mode::Primary(primary) = &mut self.mode else { return };
        if primary.announced || !ready {
            return;
        }

        primary.announced = true;
        self.hear_all_now();
        self.clocks.begin_term();
        let view = self.view;
        let start_op = self.start_op;
        self.observe(Event::LeadershipStarted { view });
        self.observe(Event::ViewStarted { view, primary: self.config.replica, start_op });

        // An epoch's first view needs no `StartView`, because its log is the one that the epoch began with
        // (rule R3).
        if view.in_epoch() > 0 {
            self.others().for_each(|to| self.send_start_view(to, false));
        }

        // The shutdown may have begun after the log was chosen. Without a successor, this replica keeps the role.
        if self.declines_to_lead() && !self.has_tried_all_primaries() {
            _ = self.choose_successor(None);
        }
    }

    fn send_start_view(&mut self, to: usize, is_repeat: bool) {
        let Mode::Primary(primary) = &self.mode else { return };
        let commit = self.log.point_at(self.commit).unwrap_or_else(|| self.log.end());
        // The log may have been trimmed beyond `announce_from` since the view started.
        let from = primary.announce_from;
        let from = if self.log.point_at(from.op).is_some() { from } else { commit };
        let mut suffix =
            self.log.suffix(from, self.log.op(), self.config.limits.transfer_bytes_max);

        let peer = self.id_of(to);
        let bytes = suffix.size_hint();
        let has_room = self.may_repeat(peer, bytes) || !is_repeat && self.reserve(peer, &suffix);
        if !has_room {
            // The window has no room for the entries. The hash is enough for a backup that has
            // them, and any other backup fetches them.
            let start = self.log.point_at(self.start_op).unwrap_or(commit);
            suffix = Suffix { base: start.op, base_hash: start.hash, entries: Vec::new() };
        }

        self.observe(Event::StartViewSent { to: self.id_of(to), op: suffix.op() });
        let body = StartView { start_op: self.start_op, commit: self.commit, suffix };
        self.send(to, Body::StartView(Box::new(body)));
    }

    /// Accepts `StartView` for a higher view, or for the current one if it has not started here (rule C8).
    /// The log is then staged as in rule P4.
    pub(crate) fn on_start_view(
        &mut self,
        from: usize,
        view: ViewNumber,
        body: StartView,
    ) -> Result<(), Ignored> {
        self.check_primary(from, view)?;
        if !body.suffix.is_intact() {
            return Err(Ignored::Malformed);
        }

        // A late or repeated `StartView` must not replace the log, which may have grown by entries
        // that this replica has acknowledged since.
        if view < self.view && self.mutated(Mutation::AcceptOldStartView) {
            self.transfer = None;
        } else if view < self.view {
            return Err(Ignored::OldView);
        } else if view == self.view && !matches!(self.mode, Mode::ViewChange(_)) {
            return Err(Ignored::AlreadyStarted);
        }

        self.observe(Event::StartViewReceived {
            from: self.id_of(from),
            view,
            op: body.suffix.op(),
        });

        // The message may hold only a part of the log. The replica keeps its own log and view until
        // the new log is complete, so that it never takes part in a view change with a partial one
        // (rule D3).
        if !self.begin_transfer(view, self.id_of(from)) {
            return Err(Ignored::OldView);
        }
        self.note_view(Some(body.start_op), body.commit);
        self.stage(self.id_of(from), &body.suffix)
    }

    /// Becomes a backup, once the log of the view is installed.
    pub(crate) fn become_backup(&mut self) {
        self.votes.clear();
        self.timers.normal_since = self.now.monotonic;

        let before = core::mem::replace(&mut self.mode, Mode::Backup(Backup::following()));
        if before.name() != self.mode.name() {
            self.observe(Event::StatusChanged { from: before.name(), to: self.mode.name() });
        }

        if let Mode::Primary(primary) = before {
            if !primary.abdicated {
                self.observe(Event::LeadershipStopped { view: self.log_view });
            }
            self.drop_requests(Some(primary.queue));
        } else {
            self.drop_requests(None);
        }

        self.cancel_reads();
        self.start_failure_timer();
    }
}
