//! Slows down the heartbeats of an idle group, and restores the normal interval on any activity (rule B14).
//!
//! Each heartbeat announces when the next one is due at the latest, and backups extend their timeout to
//! match. The interval doubles one step at a time, and the announcement is one step ahead, so that a lost
//! heartbeat does not cause a view change. The interval shrinks again before a tick, so that the backups
//! detect a dead primary before the tick is due.
//!
//! A backup with work sends `Wake` to all members. The heartbeat that answers it announces the normal
//! interval even if the primary knows of no work, or the backup would send `Wake` again in an endless loop. A
//! backup that waits for nothing sets no repeat timer, even in a busy group.

use crate::{
    config::PACE_MAX,
    event::Ignored,
    id::{Time, ViewNumber},
    message::Body,
    mutation::{Mutation, RuleSwitch},
    replica::{Mode, Replica},
};
use core::time::Duration;

/// The primary's current heartbeat rate.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Pace {
    /// The next heartbeat is due within 2^`doublings` heartbeat intervals.
    doublings: u8,
    /// When the group last had work.
    busy_at: Time,
}

impl Pace {
    pub(crate) fn usual(now: Time) -> Self {
        Self { doublings: 0, busy_at: now }
    }
}

impl Replica {
    /// Schedules the next heartbeat. The interval starts to grow one timeout after the last work. By then
    /// every backup has finished or dropped its pending work, and knows the commit-number.
    pub(crate) fn choose_pace(&mut self) {
        let idle = self.is_idle()
            && (self.all_answered() || self.mutated(Mutation::QuietThoughUnanswered));
        let now = self.now.monotonic;
        let timeout = self.config.heartbeat_timeout;
        let pace_max = self.slowest_pace();
        let Mode::Primary(primary) = &mut self.mode else { return };

        // The backups were not asked during the long interval, so their silence must not count
        // against them.
        if (!idle || pace_max == 0) && primary.pace.doublings > 0 {
            primary.listening_since = now;
        }

        if !idle {
            primary.pace = Pace::usual(now);
        } else if now >= primary.pace.busy_at.after(timeout) {
            primary.pace.doublings = (primary.pace.doublings + 1).min(pace_max);
        }

        let doublings = primary.pace.doublings;
        self.timers.repeat_at = now.after(self.config.interval_at(doublings));
    }

    /// Returns the slowest pace at which the backups would notice a dead primary before the next
    /// tick is due.
    fn slowest_pace(&self) -> u8 {
        let pace_max = self.config.pace_max();
        if pace_max == 0 || self.switched_off(RuleSwitch::SleepThroughTicks) {
            return pace_max;
        }

        let timeout = self.config.heartbeat_timeout;
        let is_in_time =
            |pace: &u8| self.now.monotonic.after(timeout * (1 << pace)) <= self.tick_at();
        (1..=pace_max).take_while(is_in_time).last().unwrap_or(0)
    }

    /// Returns to the usual pace, so that the primary soon knows which members are running.
    pub(crate) fn wake_up(&mut self) {
        if matches!(&self.mode, Mode::Primary(primary) if primary.pace.doublings > 0) {
            self.resume_heartbeats();
        }
        self.note_work();
    }

    /// Records work that completes between two heartbeats, so that the group does not count as
    /// idle.
    pub(crate) fn note_work(&mut self) {
        if let Mode::Primary(primary) = &mut self.mode {
            primary.pace.busy_at = self.now.monotonic;
        }
    }

    /// Returns the pace that a heartbeat announces. It is one step ahead if the interval may grow next, so
    /// that one lost heartbeat causes no timeout.
    pub(crate) fn promised_pace(&self) -> u8 {
        let (Mode::Primary(primary), pace_max @ 1..) = (&self.mode, self.slowest_pace()) else {
            return 0;
        };

        let Pace { doublings, busy_at } = primary.pace;
        let next = self.now.monotonic.after(self.config.interval_at(doublings));
        let may_grow = next >= busy_at.after(self.config.heartbeat_timeout) && self.is_idle();
        let ahead = u8::from(may_grow && !self.mutated(Mutation::PromiseTooLittle));
        (doublings + ahead).min(pace_max)
    }

    /// Whether this primary knows of no pending work. A backup with pending work sends `Wake`.
    fn is_idle(&self) -> bool {
        let Mode::Primary(primary) = &self.mode else { return false };
        let op = self.log.op();
        let has_votes = self.count_votes() > 0 && !self.mutated(Mutation::SleepThroughVotes);
        primary.announced
            && !primary.abdicated
            && !has_votes
            && self.commits.last_applied() == op
            && primary.commit_sent == op
            && primary.queue.len() == 0
            && primary.execution.is_idle()
            && self.reads.is_empty()
            && self.transfer.is_none()
            && self.lanes.are_drained()
            && !self.digests.are_unsent()
            && self.durability.waiting_since().is_none()
    }

    /// Returns to the normal interval if the turn has brought work.
    #[inline]
    pub(crate) fn resume_heartbeats_if_busy(&mut self) {
        let wakes = match &self.mode {
            Mode::Primary(primary) => primary.pace.doublings > 0 && !self.is_idle(),
            Mode::Backup(backup) => backup.pace > 0 && self.has_pending_work(),
            _ => false,
        };
        if wakes {
            self.end_idle_time();
        }
    }

    #[cold]
    fn end_idle_time(&mut self) {
        if matches!(self.mode, Mode::Primary(_)) {
            return self.resume_heartbeats();
        }

        self.expect_normal_interval();
        if self.durability.view() >= self.view && !self.mutated(Mutation::WakeNobody) {
            self.broadcast(|| Body::Wake);
        }
    }

    /// Sends a heartbeat at the normal pace. After a long interval, the backups get a fresh timeout to
    /// answer.
    fn resume_heartbeats(&mut self) {
        let now = self.now.monotonic;
        let Mode::Primary(primary) = &mut self.mode else { return };
        if primary.pace.doublings > 0 {
            primary.listening_since = now;
        }
        primary.pace = Pace::usual(now);
        self.timers.repeat_at = now.after(self.config.heartbeat_interval);
        self.broadcast_commit(true);
    }

    /// Whether this backup has pending work that its primary may not know about.
    fn has_pending_work(&self) -> bool {
        let has_work = self.credits.are_used()
            || !self.reads.is_empty()
            || self.transfer.is_some()
            || self.count_votes() > 0 && !self.mutated(Mutation::SleepThroughVotes);
        has_work && !self.mutated(Mutation::WaitAsPromised)
    }

    /// Returns to the normal timeout, so that a dead primary is detected quickly.
    fn expect_normal_interval(&mut self) {
        let Mode::Backup(backup) = &mut self.mode else { return };
        backup.pace = 0;
        backup.waking = true;

        // The new deadline must not be later than the old one, or waking would delay a failover.
        let promised = self.timers.failure_at;
        self.start_failure_timer();
        self.timers.failure_at = self.timers.failure_at.min(promised);
    }

    /// Repeats `Wake` at each interval until the primary responds, because messages can be lost.
    pub(crate) fn wake_again(&mut self) {
        let waking = matches!(&self.mode, Mode::Backup(backup) if backup.waking);
        if waking && self.durability.view() >= self.view {
            self.send(self.primary_of(self.view), Body::Wake);
        }
    }

    /// Asks for a heartbeat, because a restarted backup does not know which interval its primary
    /// announced.
    pub(crate) fn wake_after_start(&mut self) {
        if self.config.pace_max() > 0 {
            self.expect_normal_interval();
            self.wake_again();
        }
    }

    /// Handles `Wake`: a backup has work, or does not know when the next heartbeat is due.
    pub(crate) fn on_wake(&mut self, view: ViewNumber) -> Result<(), Ignored> {
        if view < self.view {
            return Err(Ignored::OldView);
        }
        if view > self.view {
            return Err(Ignored::NewerView);
        }
        match &self.mode {
            Mode::Primary(primary) if primary.announced && !primary.abdicated => {
                self.resume_heartbeats()
            }
            Mode::Backup(backup) if backup.pace > 0 => self.expect_normal_interval(),
            _ => {}
        }
        Ok(())
    }

    /// Records the pace that a heartbeat announced. It is capped, so that a primary cannot disable failure
    /// detection.
    pub(crate) fn note_promised_interval(&mut self, pace: u8) {
        let bound = if self.mutated(Mutation::BelieveAnyPromise) { 30 } else { PACE_MAX };
        let ignored = self.mutated(Mutation::ExpectTheUsualPace);
        if let Mode::Backup(backup) = &mut self.mode {
            backup.pace = if ignored { 0 } else { pace.min(bound) };
            backup.waking = false;
        }
    }

    /// Returns how long this replica waits for its primary, without jitter.
    pub(crate) fn primary_timeout(&self) -> Duration {
        match &self.mode {
            Mode::Backup(backup) if backup.pace > 0 => {
                self.config.heartbeat_timeout * (1 << backup.pace)
            }
            _ => self.config.heartbeat_timeout,
        }
    }

    /// Whether the repeat timer has anything to do. A backup that waits for nothing sleeps until its primary
    /// is overdue.
    pub(crate) fn has_to_repeat(&self) -> bool {
        match &self.mode {
            Mode::Backup(backup) => {
                backup.waking
                    || self.declines_to_lead()
                    || self.credits.are_used()
                    || !self.reads.is_empty()
                    || self.transfer.is_some()
                    || self.lanes.are_busy
                    || self.incoming.is_some()
                    || self.arrived.is_some()
                    || self.votes.has(self.roles.me)
                    || self.digests.are_unsent()
                    || self.gossip.is_behind()
                    || self.gossip.has_gossiped()
            }
            _ => true,
        }
    }
}
