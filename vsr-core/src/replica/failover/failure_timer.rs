//! The timer that makes a replica vote against its primary, or against a view that does not start (rules C1, C16
//! and C19).
//!
//! The timer starts when a replica becomes a backup, enters a view, or begins a step of its recovery. A quorum
//! must vote before a view ends, so whatever postpones one vote can stop the group. This file has all of it:
//!
//! | what postpones a vote | for how long | in |
//! |---|---|---|
//! | a [`Sign`] of progress in what the replica waits for | a new timeout, each time | `postpone_vote` |
//! | the primary of an idle group has announced slower heartbeats | as announced, or until there is work | `start_failure_timer` |
//! | earlier view changes have failed | up to eight timeouts | `with_backoff` |
//! | the replica has granted a lease | until the lease ends | `start_failure_timer` |
//! | the host was blocked by an operation | as long as it was | `was_held` |
//! | the replica's storage hangs, or it has met a rival | while that lasts | `on_failure_timeout` |
//!
//! Feeding another replica is not in this list, because that can take any time. So a quorum with the whole log
//! passes over a next primary that is behind, and over one whose link is too slow for their logs.

use super::timers::Attempts;
use crate::{
    event::Event,
    id::{Now, ReplicaId, Time, ViewNumber},
    mutation::{Mutation, RuleSwitch},
    replica::{Mode, Replica},
};
use core::time::Duration;

/// The wait for a new view doubles with each failed attempt, up to this many times.
const BACKOFF_DOUBLINGS_MAX: u32 = 3;

/// A view that survives this many timeouts is stable, because a primary without a quorum steps down sooner.
const LASTING_TIMEOUTS: u32 = 2;

/// An event that may show that a replica does not wait in vain.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sign {
    /// The primary has sent a heartbeat or an entry that is newer than its earlier ones (rule B11).
    Broadcast,
    /// This replica has taken entries or a snapshot chunk for the log of a view (rule P4).
    Fetched(ViewNumber),
    /// A segment of such entries or of such a chunk has arrived from a peer (rule W6).
    AnswerArriving(ReplicaId),
    /// A segment of a `DoViewChange` has arrived (rule W6).
    LogArriving,
    /// A member has received a segment of this replica's `DoViewChange` (rule W6).
    LogLeaving {
        to: usize,
        /// Whether the link is not what the view waits for: the log is complete, or the window is still opening.
        is_link_fast: bool,
    },
}

impl Replica {
    /// Restarts the timer if this replica is waiting for what has made progress.
    #[inline]
    pub(crate) fn postpone_vote(&mut self, sign: Sign) {
        if !self.waits_for(sign) {
            return;
        }

        let now = self.now.monotonic;
        self.timers.postponed_at = now;
        if matches!(self.mode, Mode::Backup(_)) {
            self.start_failure_timer();
        } else {
            // The start of the attempt has had its jitter, and has allowed for a lease.
            let until = now.after(self.with_backoff(self.config.heartbeat_timeout));
            self.timers.failure_at = self.timers.failure_at.max(Some(until));
        }

        // A vote that was cast must not help to form a quorum later (rule P2). A segment is not enough to take it
        // back, because its message may turn out to be useless.
        match sign {
            Sign::Broadcast if self.mutated(Mutation::KeepOwnVote) => {}
            Sign::Broadcast | Sign::Fetched(_) => self.cancel_vote(),
            Sign::AnswerArriving(_) | Sign::LogArriving | Sign::LogLeaving { .. } => {}
        }
    }

    #[inline]
    fn waits_for(&self, sign: Sign) -> bool {
        let primary = || self.primary_of(self.view);
        let fetched_view = || self.transfer.as_ref().map(|transfer| transfer.view);

        match (sign, &self.mode) {
            (Sign::Broadcast, _) => true,

            (Sign::Fetched(_), _) if self.mutated(Mutation::TransferIsNoLife) => false,
            (Sign::Fetched(_), Mode::Recovering(_)) => true,
            // A backup that fetches only its state has the whole log, and may be needed to replace its primary.
            (Sign::Fetched(_), Mode::Backup(_))
                if !self.has_state() && !self.switched_off(RuleSwitch::RepairPostponesVote) =>
            {
                false
            }
            (Sign::Fetched(view), _) => view == self.view,

            (Sign::AnswerArriving(_), Mode::Recovering(_)) => fetched_view().is_some(),
            (Sign::AnswerArriving(_), Mode::ViewChange(_)) => fetched_view() == Some(self.view),
            (Sign::AnswerArriving(from), Mode::Backup(_)) => from == self.id_of(primary()),

            (Sign::LogArriving, Mode::ViewChange(_)) => primary() == self.roles.me,
            (Sign::LogLeaving { to, is_link_fast }, Mode::ViewChange(_)) => {
                to == primary() && (is_link_fast || self.has_tried_all_primaries())
            }

            _ => false,
        }
    }

    /// Whether every voter has had its turn. Then no single replica is to blame, and a view must get the time that it
    /// needs (rule C19).
    pub(super) fn has_tried_all_primaries(&self) -> bool {
        self.timers.attempts.all as usize > self.replicas()
    }

    /// Makes a next primary that is far behind vote against its own view, which the others join at once (rule C19).
    /// They would leave anyway, but each log that arrives here has postponed that.
    pub(super) fn step_aside_if_behind(&mut self) {
        let Mode::ViewChange(change) = &self.mode else { return };
        let Some(chosen_at) = change.chosen_at else { return };

        let is_behind = self.now.monotonic >= chosen_at.after(self.config.heartbeat_timeout / 2);
        let others_are_a_quorum = change.callers.len() >= self.quorum();
        if is_behind
            && others_are_a_quorum
            && !self.has_tried_all_primaries()
            && !self.switched_off(RuleSwitch::WaitForSlowPrimary)
        {
            self.cast_vote();
        }
    }

    /// Reports that the host was blocked for `time`, until `now`, while applying an operation. Call it before
    /// the next input.
    ///
    /// The other replicas apply the same slow operation, so their silence during that time does not count
    /// towards a timeout.
    pub fn was_held(&mut self, now: Now, time: Duration) {
        match &mut self.mode {
            Mode::Backup(_) => {
                self.timers.failure_at =
                    self.timers.failure_at.map(|failure_at| failure_at.after(time));
            }
            Mode::Primary(primary) => primary.listening_since = now.monotonic,
            _ => {}
        }
    }

    /// Handles the timeout of the primary, of a view change, or of a round of recovery.
    pub(super) fn on_failure_timeout(&mut self) {
        self.mark_silent_peers_down();

        // A recovering replica has no vote, so it asks the others again.
        if matches!(self.mode, Mode::Recovering(_)) {
            if self.mutated(Mutation::NoRecoveryRetry) {
                return self.start_failure_timer();
            }
            return self.begin_round();
        }

        if self.is_suspended() {
            return self.start_failure_timer();
        }
        if self.is_stalled() {
            // The next view needs a write, so the vote waits until the storage works again.
            self.timers.failure_at = Some(self.now.monotonic.after(self.config.heartbeat_interval));
            return;
        }

        let is_in_view_change = matches!(self.mode, Mode::ViewChange(_));
        let timeout = self.primary_timeout();
        self.observe(Event::PrimaryTimedOut { view: self.view, timeout });
        self.note_promised_interval(0);
        self.start_failure_timer();

        if !self.has_vote() && !self.mutated(Mutation::LearnersWait) {
            // A learner cannot vote, but the group may have moved on without it (rule R6).
            return self.gossip_to_all();
        }
        if self.declines_view() {
            return self.skip_view();
        }
        if !(is_in_view_change && self.mutated(Mutation::NoViewChangeTimeout)) {
            self.cast_vote();
        }
        self.update_tolerance();
    }

    /// Starts the timer that detects a failed primary or a failed view change.
    ///
    /// A backup waits exactly one timeout, so all backups detect a dead primary together. Their votes do not
    /// compete, because the next primary is known in advance (rule C16).
    ///
    /// A replica that waits for a view or for recovery uses backoff and jitter, so that its attempts stop
    /// colliding with each other or with a periodic fault.
    ///
    /// A view's timeout starts only when no lease withholds the log (rule G3). Otherwise a long lease could
    /// make the views of the same primaries expire every time.
    pub(crate) fn start_failure_timer(&mut self) {
        let timeout = self.primary_timeout();
        if matches!(self.mode, Mode::Backup(_)) && !self.mutated(Mutation::JitterAtOnce) {
            self.timers.failure_at = Some(self.now.monotonic.after(timeout));
            return;
        }

        let jitter = self.rng.next() % (timeout.as_nanos() as u64 / 4).max(1);
        let wait = self.with_backoff(timeout) + Duration::from_nanos(jitter);
        let withheld =
            matches!(self.mode, Mode::ViewChange(_)) && !self.mutated(Mutation::HurryUnderLease);
        let from = if withheld { self.timers.bound_until } else { Time(0) };
        self.timers.failure_at = Some(self.now.monotonic.max(from).after(wait));
    }

    /// Resets the backoff once the view has proved stable. A view that a primary led only briefly, because of
    /// one-way links, counts as a failed attempt.
    pub(crate) fn forget_attempts_if_view_lasts(&mut self) {
        if self.timers.attempts.all == 0 && self.timers.gives_way_at == Time(0) {
            return;
        }

        let bound = self.config.heartbeat_timeout * LASTING_TIMEOUTS;
        if self.now.monotonic >= self.timers.normal_since.after(bound) {
            self.timers.attempts = Attempts::default();
            if matches!(self.mode, Mode::Backup(_)) {
                self.timers.gives_way_at = Time(0);
            }
        }
    }

    /// Resets the backoff, because the view that ends has worked: it has committed operations of its own, or its
    /// primary has handed over (rule C21).
    pub(super) fn forget_attempts(&mut self) {
        if !self.switched_off(RuleSwitch::CountViewsThatWorked) {
            self.timers.attempts = Attempts::default();
        }
    }

    fn with_backoff(&self, timeout: Duration) -> Duration {
        let Attempts { all, declined } = self.timers.attempts;
        let doublings = (all - declined).saturating_sub(1).min(BACKOFF_DOUBLINGS_MAX);
        timeout * (1 << doublings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{input::Input, replica::tests::divergence::restarted};
    use alloc::vec::Vec;

    #[test]
    fn a_backup_extends_its_primary_timeout_by_the_time_it_was_blocked() {
        let mut backup = restarted(1, Vec::new(), 0);
        let timeout = backup.config.heartbeat_timeout;
        let failure_at = backup.timers.failure_at.expect("it waits for its primary");
        let held = timeout * 3;
        let mut effects = Vec::new();
        let now = Now { monotonic: failure_at.after(held - timeout / 2), unix: 0 };

        let mut as_before = backup.clone();
        as_before.step(now, Input::Timer, &mut effects);
        assert!(as_before.count_votes() > 0, "without a word of its host it votes");

        backup.was_held(now, held);
        backup.step(now, Input::Timer, &mut effects);
        assert_eq!(backup.count_votes(), 0);
    }

    #[test]
    fn a_view_that_ends_at_once_is_one_more_attempt() {
        let mut backup = restarted(1, Vec::new(), 0);
        let timeout = backup.config.heartbeat_timeout;
        let mut waits_in_next_view = |lasted: Duration| {
            backup.enter_view(backup.view.next());
            backup.become_backup();
            backup.now.monotonic = backup.now.monotonic.after(lasted);
            backup.forget_attempts_if_view_lasts();
            backup.enter_view(backup.view.next());
            let failure_at = backup.timers.failure_at.expect("it waits for the view");
            Duration::from_nanos(failure_at.0 - backup.now.monotonic.0)
        };
        assert!(waits_in_next_view(timeout * 3) < timeout * 2);
        assert!(waits_in_next_view(timeout) >= timeout * 2);
    }
}
