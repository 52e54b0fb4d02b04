//! A storage that was rolled back (rule F13): an older copy of a directory, a machine that was reset to a snapshot, a disk that lost what it
//! had flushed. Log and record fit together, so the replica itself cannot notice.
//!
//! Its primary can. It knows what the replica has acknowledged in this view, and reminds it when the replica seems to have less. Most
//! often that is an old message, and the reminder says nothing new. A replica that does not have what it acknowledged stops voting and
//! acknowledging, and gets the group's log like one that lost its own.
//!
//! Its record may be as old as its log, so it does not know which views it has promised. Votes of a quorum come before each view, so no
//! promise of anybody is more than [`VIEWS_AHEAD`] above the highest view that enough others are in. The replica enters a view beyond that
//! before it recovers: a view change that still has its former log cannot end any more.
//!
//! There is no message for reminders: a request for state with the nonce [`REMINDER`] is one. Programs of message format 4 that do not know
//! it cannot answer it, for they do not have what it names, or drop their answer.

use super::{Mode, Replica, nonces::REMINDER, recovery::Recovering};
use crate::{
    event::{Event, Ignored, StatusName},
    id::{Hash, OpNumber, ViewNumber},
    input::{LogState, Restored},
    message::Body,
    mutation::Mutation,
};
use alloc::boxed::Box;

/// Where a view starts whose log the storage does not have. No log reaches it, so a start on such a record knows that its log is not to be
/// trusted, whatever the storage says.
pub(super) const NO_LOG: OpNumber = OpNumber(u64::MAX);

/// How far a promise can be above the views of a quorum: a view is entered with the votes of the one before it, or alone by the primary of
/// the one before it after a restart.
const VIEWS_AHEAD: u64 = 2;

/// Whether the storage holds less than its own record says.
pub(super) fn is_rolled_back(restored: &Restored) -> bool {
    let end = restored.entries.last().map(crate::entry::Entry::last);
    let snapshot = restored.snapshot.as_ref().map(|snapshot| snapshot.op());
    let end = end.max(snapshot).unwrap_or_default();
    restored.log != LogState::Lost
        && restored.record.as_ref().is_some_and(|it| it.formed && it.start_op > end)
}

impl Replica {
    /// A backup says that its log ends at `op`.
    pub(super) fn remind_if_behind(&mut self, from: usize, op: OpNumber) {
        let (now, interval) = (self.now.monotonic, self.config.heartbeat_interval);
        let Mode::Primary(primary) = &mut self.mode else { return };
        let progress = &mut primary.progress[from];
        let after = progress.must_hold;
        if op >= after || progress.reminded.is_some_and(|at| now < at.after(interval)) {
            return;
        }
        progress.reminded = Some(now);
        let (view, hash) = (self.view, Hash::default());
        self.send(from, Body::GetState { view, after, hash, nonce: REMINDER, held: None });
    }

    /// A backup has lost its log, and knows.
    pub(super) fn reset_progress(&mut self, from: usize) {
        if let Mode::Primary(primary) = &mut self.mode {
            primary.progress[from].must_hold = OpNumber(0);
        }
    }

    /// The primary of `view` says that this replica has acknowledged its log up to `op`.
    pub(super) fn on_reminder(&mut self, from: usize, view: ViewNumber, op: OpNumber) -> Result<(), Ignored> {
        if from != self.primary_of(view) {
            return Err(Ignored::NotFromPrimary);
        }
        // Within a view a log only grows, and the log of a later view has all that matters of this one.
        let has_it = self.log_view > view || self.log_view == view && self.log.op() >= op;
        if has_it || self.mutated(Mutation::IgnoreReminder) {
            return Err(Ignored::NothingNew);
        }
        self.observe(Event::RolledBack { view, op });
        self.recover_from_rollback();
        Ok(())
    }

    /// What is committed here is right, and stays; all else comes from the others.
    fn recover_from_rollback(&mut self) {
        if self.log.op() > self.commit {
            self.observe(Event::Truncated { above: self.commit, until: self.log.op() });
            self.log.truncate_above(self.commit);
            self.durability.truncated(self.commit);
        }
        self.votes.clear();
        let recovering = Mode::Recovering(Box::new(Recovering::after_rollback(self.replicas())));
        let before = core::mem::replace(&mut self.mode, recovering);
        self.observe(Event::StatusChanged { from: before.name(), to: StatusName::Recovering });
        self.drop_requests(None);
        self.cancel_reads();
        // From here on the record says that there is no log.
        self.durability.disown_log();
        self.durability.record_changed();
        self.begin_round();
    }

    /// Enough others are in views up to `highest`: enters one that is above all that this replica can have promised. Its primary is that of
    /// `highest`, which has the log.
    pub(super) fn leave_forgotten_views(&mut self, highest: ViewNumber) {
        let replicas = self.replicas() as u64;
        // Half of an even group may have left the views of those who had lost their logs (rule C13), each with one vote less than a quorum.
        let left = if replicas.is_multiple_of(2) { replicas / 2 } else { 0 };
        let beyond = (VIEWS_AHEAD + left + 1).div_ceil(replicas) * replicas;
        let view = ViewNumber(highest.0 + beyond);
        self.observe(Event::ViewEntered { from: self.view, to: view });
        self.view = view;
        if let Mode::Recovering(recovering) = &mut self.mode {
            recovering.forgot_views = false;
        }
        self.durability.record_changed();
        self.begin_round();
    }
}
