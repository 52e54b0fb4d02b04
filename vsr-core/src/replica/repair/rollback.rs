//! Handles a storage that was rolled back (rule F13): an old copy of a directory, a reset virtual machine, or
//! a disk that lost data after fsync. The log and the record are consistent, so the replica cannot detect
//! this itself.
//!
//! The primary knows what each backup has acknowledged in this view, and sends a reminder when a backup
//! appears to have less. Usually the backup's message was only delayed, and the reminder has no effect. A
//! replica that really lacks acknowledged entries stops voting and acknowledging, and recovers like one that
//! lost its log. It first records that it has no log, so a crash during recovery is safe.
//!
//! The record may be as old as the log, so the replica does not know which views it has promised. Each view
//! needs the votes of a quorum, so no promise is more than [`VIEWS_AHEAD`] above the highest view among
//! enough responses. The replica enters a view beyond that before it recovers. Any view change that still
//! holds its old log can then no longer complete.
//!
//! A [reminder](GetStateKind::Reminder) travels as a state request. An older release of message format 4 treats it
//! as a normal request. That is harmless: it either lacks the named entries, or its response is dropped.

use super::recovery::Recovering;
use crate::{
    event::{Event, Ignored, StatusName},
    id::{Hash, OpNumber, ViewNumber},
    input::{LogState, Restored},
    message::Body,
    mutation::Mutation,
    nonces::GetStateKind,
    replica::{Mode, Replica},
};
use alloc::boxed::Box;

/// The `start_op` of a record whose log is missing. No log reaches it, so a replica that starts with this
/// record distrusts its log, whatever the storage reports.
pub(crate) const NO_LOG: OpNumber = OpNumber(u64::MAX);

/// How far a promise can be above the views of a quorum. A view is entered with the votes of the previous
/// one, or alone by the previous primary after a restart.
const VIEWS_AHEAD: u64 = 2;

/// Whether the stored log ends before the `start_op` in its own record.
pub(crate) fn is_rolled_back(restored: &Restored) -> bool {
    let end = restored.entries.last().map(crate::entry::Entry::last);
    let snapshot = restored.snapshot.as_ref().map(|snapshot| snapshot.op());
    let end = end.max(snapshot).unwrap_or_default();
    restored.log != LogState::Lost
        && restored.record.as_ref().is_some_and(|record| record.formed && record.start_op > end)
}

impl Replica {
    /// Sends a reminder if a backup reports that its log ends at `op`, below what it has acknowledged.
    pub(crate) fn remind_if_behind(&mut self, from: usize, op: OpNumber) {
        let now = self.now.monotonic;
        let interval = self.config.heartbeat_interval;
        let Mode::Primary(primary) = &mut self.mode else { return };
        let progress = &mut primary.progress[from];
        let after = progress.must_hold;
        // A delayed message also looks like a rollback, so reminders are limited to one per
        // interval.
        if op >= after || progress.reminded.is_some_and(|at| now < at.after(interval)) {
            return;
        }

        progress.reminded = Some(now);
        let view = self.view;
        let hash = Hash::default();
        let nonce = GetStateKind::Reminder.nonce();
        self.send(from, Body::GetState { view, after, hash, nonce, held: None });
    }

    /// Stops reminding a backup that has reported the loss of its log.
    pub(crate) fn reset_progress(&mut self, from: usize) {
        if let Mode::Primary(primary) = &mut self.mode {
            primary.progress[from].must_hold = OpNumber(0);
        }
    }

    /// Handles a reminder from the primary of `view` that this replica has acknowledged the log up to `op`.
    pub(crate) fn on_reminder(
        &mut self,
        from: usize,
        view: ViewNumber,
        op: OpNumber,
    ) -> Result<(), Ignored> {
        if from != self.primary_of(view) {
            return Err(Ignored::NotFromPrimary);
        }

        // A log only grows within a view, and a later view's log contains everything committed in this one.
        let has_entries = self.log_view > view || self.log_view == view && self.log.op() >= op;
        if has_entries || self.mutated(Mutation::IgnoreReminder) {
            return Err(Ignored::NothingNew);
        }

        self.observe(Event::RolledBack { view, op });
        self.recover_from_rollback();
        Ok(())
    }

    /// Keeps the committed entries, which are still valid, and recovers the rest from the other replicas.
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

        // The record marks the log as missing, so that a restart continues the recovery.
        self.durability.disown_log();
        self.durability.record_changed();
        self.begin_round();
    }

    /// Enters a view above any that this replica can have promised, given that the responses are from views
    /// up to `highest`. The new view has the same primary as `highest`, which has the log.
    pub(crate) fn leave_forgotten_views(&mut self, highest: ViewNumber) {
        let replicas = self.replicas() as u64;
        // In an even group, half of the voters can leave a view whose primary has lost its log
        // (rule C13). That is one vote less than a quorum, so each lost log allows one more view.
        let left = if replicas.is_multiple_of(2) { replicas / 2 } else { 0 };

        // A multiple of the group's size keeps the same primary.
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
