//! The three timers of a replica: one resends unanswered messages, one retries a failed snapshot, and one
//! [detects a failed primary](super::failure_timer) (rules B11 and C1).

use crate::{
    id::{ReplicaId, Time},
    mutation::Mutation,
    replica::{Mode, Replica},
};

#[derive(Clone, Debug)]
pub(crate) struct Timers {
    /// When to resend unanswered messages, which happens every heartbeat interval.
    pub(crate) repeat_at: Time,
    /// When to vote to leave the view. A primary has no such timer.
    pub(crate) failure_at: Option<Time>,
    /// When the vote was last postponed by a sign of progress.
    pub(crate) postponed_at: Time,
    /// When to try again to take a snapshot.
    pub(crate) snapshot_at: Option<Time>,
    /// The end of the lease that this replica has granted (rule G3).
    pub(crate) bound_until: Time,
    pub(crate) attempts: Attempts,
    /// When this replica last entered normal operation.
    pub(crate) normal_since: Time,
    /// The earliest time at which this replica may hand over to an older binary again (rule L5).
    pub(crate) gives_way_at: Time,
    /// The primary that this replica has followed last, and when that ended.
    pub(crate) former_primary: Option<(ReplicaId, Time)>,
}

/// The view changes since a view last proved stable.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Attempts {
    pub(crate) all: u32,
    /// Those that left a view at once, because its primary had declined it.
    pub(crate) declined: u32,
}

impl Timers {
    pub(crate) fn starting(now: Time) -> Self {
        Self {
            repeat_at: now,
            failure_at: None,
            postponed_at: Time(0),
            snapshot_at: None,
            bound_until: Time(0),
            attempts: Attempts::default(),
            normal_since: now,
            gives_way_at: Time(0),
            former_primary: None,
        }
    }
}

impl Replica {
    pub(crate) fn next_timer(&self) -> Time {
        let never = Time(u64::MAX);
        let repeat_at = if self.has_to_repeat() { self.timers.repeat_at } else { never };
        repeat_at
            .min(self.timers.failure_at.unwrap_or(never))
            .min(self.timers.snapshot_at.unwrap_or(never))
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
        if self.declines_to_lead() {
            self.announce_willingness();
        }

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
                self.fetch_lost_state();
                self.send_digests();
            }
            Mode::ViewChange(_) => {
                if !self.mutated(Mutation::SendDoViewChangeOnce) {
                    self.send_do_view_change();
                    self.call_for_logs();
                }
                self.repeat_vote();
                self.fetch_again();
                self.step_aside_if_behind();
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
}
