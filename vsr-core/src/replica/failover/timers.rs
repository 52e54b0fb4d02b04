//! The three timers of a replica: one resends unanswered messages, one detects a failed primary (rules B11,
//! C1 and C16), and one retries a failed snapshot.

use crate::{
    event::Event,
    id::{Now, Time},
    mutation::Mutation,
    replica::{Mode, Replica},
};
use core::time::Duration;

#[derive(Clone, Debug)]
pub(crate) struct Timers {
    /// When to resend unanswered messages, which happens every heartbeat interval.
    pub(crate) repeat_at: Time,
    /// When to vote to leave the view. A primary has no such timer.
    pub(crate) failure_at: Option<Time>,
    /// When to try again to take a snapshot.
    pub(crate) snapshot_at: Option<Time>,
    /// The end of the lease that this replica has granted (rule G3).
    pub(crate) bound_until: Time,
    /// The number of view changes since a view last survived for [`LASTING_TIMEOUTS`]. Each attempt waits
    /// longer.
    pub(crate) attempts: u32,
    /// When this replica last entered normal operation.
    pub(crate) normal_since: Time,
    /// The earliest time at which this replica may hand over to an older binary again (rule L5).
    pub(crate) gives_way_at: Time,
}

impl Timers {
    pub(crate) fn starting(now: Time) -> Self {
        Self {
            repeat_at: now,
            failure_at: None,
            snapshot_at: None,
            bound_until: Time(0),
            attempts: 0,
            normal_since: now,
            gives_way_at: Time(0),
        }
    }
}

/// The wait for a new view doubles with each failed attempt, up to this many times.
const BACKOFF_DOUBLINGS_MAX: u32 = 3;

/// A view that survives this many timeouts is stable, because a primary without a quorum steps down sooner.
const LASTING_TIMEOUTS: u32 = 2;

impl Replica {
    pub(crate) fn next_timer(&self) -> Time {
        let never = Time(u64::MAX);
        let repeat_at = if self.has_to_repeat() { self.timers.repeat_at } else { never };
        repeat_at
            .min(self.timers.failure_at.unwrap_or(never))
            .min(self.timers.snapshot_at.unwrap_or(never))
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

    /// The repeat timer does not run while there is nothing to repeat. Restarting it gives new work a full
    /// interval to be answered.
    pub(crate) fn postpone_repeat_if_idle(&mut self) {
        let now = self.now.monotonic;
        if now >= self.timers.repeat_at && !self.has_to_repeat() {
            self.timers.repeat_at = now.after(self.config.heartbeat_interval);
        }
    }

    pub(crate) fn on_timer(&mut self) {
        let now = self.now.monotonic;
        if now >= self.timers.repeat_at {
            self.timers.repeat_at = now.after(self.config.heartbeat_interval);
            self.forget_overtaken_snapshots();
            self.repeat_gossip();
            self.on_repeat();
            self.repeat_marks();
        }

        if self.timers.snapshot_at.is_some_and(|snapshot_at| now >= snapshot_at) {
            self.take_snapshot_again();
        }

        let stopped = matches!(self.mode, Mode::Stopped);
        if !stopped && self.timers.failure_at.is_some_and(|failure_at| now >= failure_at) {
            self.on_failure_timeout();
        }
    }

    /// Resends whatever is still unanswered. Any message can be lost, so no step of the protocol
    /// may depend on a single copy (rules B11 and C1).
    fn on_repeat(&mut self) {
        self.repeat_reads();

        match &self.mode {
            Mode::Bootstrapping(_) => {
                self.send_bootstrap();
                self.fetch_again();
            }
            Mode::Primary(_) => {
                self.on_heartbeat();
                // A primary may be fetching the log of a newer view.
                self.fetch_again();
                self.send_digests();
            }
            Mode::Backup(_) => {
                self.expire_credits();
                self.wake_again();
                self.repeat_vote();
                self.fetch_again();
                self.send_digests();
            }
            Mode::ViewChange(_) => {
                if !self.mutated(Mutation::SendDoViewChangeOnce) {
                    self.send_do_view_change();
                    self.call_for_logs();
                }
                self.repeat_vote();
                self.fetch_again();
            }
            Mode::Recovering(_) => self.ask_again(),
            Mode::Stopped => {}
        }
    }

    fn repeat_vote(&mut self) {
        if self.is_stalled() && !self.mutated(Mutation::KeepVainVote) {
            // The replica voted before its storage hung. It cannot leave now, and the primary must
            // learn that it stays (rule C18).
            return self.cancel_vote();
        }
        if !self.mutated(Mutation::SendVotesOnce) {
            self.send_vote_again();
        }
    }

    /// Handles the timeout of the primary, of a view change, or of a round of recovery.
    fn on_failure_timeout(&mut self) {
        self.mark_silent_peers_down();

        // A recovering replica has no vote, so it asks the others again.
        if matches!(self.mode, Mode::Recovering(_)) {
            if self.mutated(Mutation::NoRecoveryRetry) {
                return self.restart_failure_timer();
            }
            return self.begin_round();
        }

        if self.is_suspended() {
            return self.restart_failure_timer();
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
        self.restart_failure_timer();

        if !self.has_vote() && !self.mutated(Mutation::LearnersWait) {
            // A learner cannot vote, but the group may have moved on without it (rule R6).
            return self.gossip_to_all();
        }
        if !(is_in_view_change && self.mutated(Mutation::NoViewChangeTimeout)) {
            self.cast_vote();
        }
        self.update_tolerance();
    }

    /// Restarts the timer that detects a failed primary or a failed view change.
    ///
    /// A backup waits exactly one timeout, so all backups detect a dead primary together. Their votes do not
    /// compete, because the next primary is known in advance (rule C16).
    ///
    /// A replica that waits for a view or for recovery uses backoff and jitter, so that its attempts stop
    /// colliding with each other or with a periodic fault.
    ///
    /// A view's timeout starts only when no lease withholds the log (rule G3). Otherwise a long lease could
    /// make the views of the same primaries expire every time.
    pub(crate) fn restart_failure_timer(&mut self) {
        let timeout = self.primary_timeout();
        if matches!(self.mode, Mode::Backup(_)) && !self.mutated(Mutation::JitterAtOnce) {
            self.timers.failure_at = Some(self.now.monotonic.after(timeout));
            return;
        }

        let wait = self.with_backoff(timeout);
        let withheld =
            matches!(self.mode, Mode::ViewChange(_)) && !self.mutated(Mutation::HurryUnderLease);
        let from = if withheld { self.timers.bound_until } else { Time(0) };
        self.timers.failure_at = Some(self.now.monotonic.max(from).after(wait));
    }

    /// Resets the backoff once the view has proved stable. A view that a primary led only briefly, because of
    /// one-way links, counts as a failed attempt.
    pub(crate) fn forget_attempts_if_view_lasts(&mut self) {
        if self.timers.attempts == 0 && self.timers.gives_way_at == Time(0) {
            return;
        }

        let bound = self.config.heartbeat_timeout * LASTING_TIMEOUTS;
        if self.now.monotonic >= self.timers.normal_since.after(bound) {
            self.timers.attempts = 0;
            if matches!(self.mode, Mode::Backup(_)) {
                self.timers.gives_way_at = Time(0);
            }
        }
    }

    fn with_backoff(&mut self, timeout: Duration) -> Duration {
        let doublings = self.timers.attempts.saturating_sub(1).min(BACKOFF_DOUBLINGS_MAX);
        let jitter = self.rng.next() % (timeout.as_nanos() as u64 / 4).max(1);
        timeout * (1 << doublings) + Duration::from_nanos(jitter)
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
