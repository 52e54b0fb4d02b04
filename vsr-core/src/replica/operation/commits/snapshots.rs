//! Schedules snapshots, and follows the one in progress.
//!
//! A snapshot is due at the end of the entry that completes `snapshot_interval_ops` or
//! `snapshot_interval_bytes`, counted from the last one that was due. All replicas therefore choose the same
//! op-numbers. It is skipped if the previous snapshot is not durable yet, or while a new epoch starts. With
//! the default intervals, it is also skipped while the operations since the last snapshot are less than a
//! quarter of its size, provided that another interval leaves the log at most half full.
//!
//! The host freezes the state and writes it in the background. The session table is shared with the snapshot,
//! not copied. A failed snapshot is retried when the next one is due, or after ten heartbeat timeouts.

use super::Commits;
use crate::{
    config::Limits,
    effect::Effect,
    entry::Entry,
    event::Event,
    id::OpNumber,
    log::Point,
    mutation::Mutation,
    replica::Replica,
    session::Sessions,
    snapshot::{ProtocolPart, Replicated, Snapshot},
    state::{BlobError, State},
};
use alloc::{boxed::Box, sync::Arc};
use core::time::Duration;

/// A failed snapshot is retried after this many heartbeat timeouts. The delay is long because each attempt
/// may fill the disk.
const SNAPSHOT_RETRY_TIMEOUTS: u32 = 10;

/// Snapshots write at most this multiple of the operation bytes between them, as long as the log has
/// capacity.
const SNAPSHOT_MULTIPLE: u64 = 4;

/// A byte of a checkpoint costs about as much as this many bytes of the log, because it also passes
/// through the host's database. So a checkpoint waits for more operations than a whole snapshot.
const CHECKPOINT_COST: u64 = 16;
/// A checkpoint waits for at most this many snapshot intervals, because a restart must replay them.
const CHECKPOINT_INTERVALS: u64 = 5;

/// A snapshot in progress.
#[derive(Clone, Debug, Hash)]
pub(super) struct Writing {
    at: Point,
    protocol: Protocol,
}

/// The state of the protocol part of a snapshot in progress.
#[derive(Clone, Debug, Hash)]
enum Protocol {
    /// The replies of the turn that froze the state are still missing.
    Awaited,
    /// Captured at the snapshot's op-number, but not encoded yet.
    Here(Box<ProtocolPart>),
    /// The host is encoding it.
    Lent,
    /// The host has combined it with the state.
    Done(Arc<Snapshot>),
}

impl Commits {
    /// Whether the host is writing a snapshot.
    pub(crate) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// Whether the state is frozen for a snapshot, but the session table is not captured yet.
    pub(crate) fn awaits_sessions(&self) -> bool {
        matches!(self.writing, Some(Writing { protocol: Protocol::Awaited, .. }))
    }
}

impl Replica {
    /// Starts a snapshot if one is due and need not be skipped. Returns `true` if the state is now frozen,
    /// which ends the turn's commits.
    pub(super) fn take_snapshot_if_due(&mut self, entry: &Entry) -> bool {
        let limits = &self.config.limits;
        let ops = entry.last().0 - self.commits.last_due.0;
        if ops < limits.snapshot_interval_ops
            && self.commits.bytes_since_due < limits.snapshot_interval_bytes
        {
            return false;
        }

        // The schedule advances even if this snapshot is skipped, so that all replicas keep
        // choosing the same op-numbers.
        let op = entry.last();
        self.commits.last_due = op;
        self.commits.bytes_since_due = 0;

        let may_take = self.may_take_snapshot(op);
        if self.snapshot_in_progress() || !may_take {
            self.observe(Event::SnapshotSkipped { op });
            if !may_take {
                self.timers.snapshot_at = Some(self.now.monotonic);
            }
            return false;
        }
        if self.log_is_small_relative_to_state() {
            return false;
        }

        self.take_snapshot(Point::end_of(entry));
        true
    }

    /// Whether a snapshot would write more than [`SNAPSHOT_MULTIPLE`] times the bytes logged since the last
    /// one. An explicitly configured interval always applies. A snapshot must also start before the log is
    /// half full, because operations continue while it is written.
    fn log_is_small_relative_to_state(&self) -> bool {
        let limits = &self.config.limits;
        let defaults = Limits::default();
        let is_configured = limits.snapshot_interval_ops != defaults.snapshot_interval_ops
            || limits.snapshot_interval_bytes != defaults.snapshot_interval_bytes;

        let log_ops = self.log.op().0 - self.log.base().0;
        let has_room = log_ops + limits.snapshot_interval_ops <= limits.log_ops_max / 2
            && self.log.bytes() + limits.snapshot_interval_bytes <= limits.log_bytes_max / 2;

        let last_bytes = self.snapshot.as_ref().map_or(0, |snapshot| snapshot.header().bytes());
        let logged = self.commits.bytes_since_snapshot;
        let checkpoint =
            self.snapshot.as_ref().filter(|snapshot| !Arc::ptr_eq(snapshot, snapshot.whole()));
        let is_small = match checkpoint {
            Some(checkpoint) => {
                let ops = self.commits.last_due.0.saturating_sub(checkpoint.op().0);
                let replays_quickly = ops < CHECKPOINT_INTERVALS * limits.snapshot_interval_ops
                    && logged < limits.snapshot_interval_bytes / 4 * 5;
                replays_quickly && logged < last_bytes.saturating_mul(CHECKPOINT_COST)
            }
            None => logged.saturating_mul(SNAPSHOT_MULTIPLE) < last_bytes,
        };

        !is_configured && has_room && is_small
    }

    /// Whether this replica still knows the membership that a snapshot at `op` must contain. It
    /// forgets that membership on entering the next epoch, which may happen before it applies the
    /// reconfiguration entry (rule R4).
    fn may_name_members(&self, op: OpNumber) -> bool {
        op >= self.since() || self.mutated(Mutation::SnapshotNamesNext)
    }

    fn may_take_snapshot(&self, op: OpNumber) -> bool {
        self.may_name_members(op) && (self.pause.stop_at.is_none() || self.pause.is_final)
    }

    fn take_snapshot(&mut self, at: Point) {
        self.timers.snapshot_at = None;
        self.commits.bytes_since_snapshot = 0;
        self.commits.memory_since_snapshot = 0;
        self.commits.writing = Some(Writing { at, protocol: Protocol::Awaited });
        self.pause.is_active = self.pause.at_snapshots;
        self.out.push(Effect::TakeSnapshot { op: at.op });
    }

    /// Retries a failed or skipped snapshot. With a full log, no further one would become due.
    pub(crate) fn take_snapshot_again(&mut self) {
        self.timers.snapshot_at = None;
        if !self.may_take_snapshot(self.commits.emitted) || self.pause.is_active {
            self.timers.snapshot_at =
                Some(self.now.monotonic.after(self.config.heartbeat_interval));
            return;
        }

        let latest = self.snapshot.as_ref().map_or(OpNumber(0), |snapshot| snapshot.op());
        let at = self.log.point_at(self.commits.emitted).filter(|at| at.op > latest);
        if let Some(at) = at.filter(|_| !self.snapshot_in_progress()) {
            self.take_snapshot(at);
            // Nothing has been committed since that effect, so no replies are missing.
            self.capture_sessions();
        }
    }

    /// Stops applying permanently, and takes a snapshot of all that was applied, so that the next start has
    /// nothing to replay. [`Status::snapshot`](crate::replica::Status::snapshot) shows when it is durable.
    pub fn take_last_snapshot(&mut self) {
        self.pause.stop_at = Some(self.commits.emitted);
        self.pause.is_final = true;
        self.want_snapshot(self.commits.emitted);
    }

    /// Takes a snapshot soon, unless one is in progress or waits for its retry, or nothing was applied since the
    /// last.
    pub fn request_snapshot(&mut self) {
        let latest = self.snapshot.as_ref().map_or(OpNumber(0), |snapshot| snapshot.op());
        if self.commits.emitted > latest && !self.snapshot_in_progress() && !self.snapshot_is_owed()
        {
            self.timers.snapshot_at = Some(self.now.monotonic);
        }
    }

    /// Drops this replica's copy of the replies of the sessions that have had no request after `op`, so that later
    /// snapshots lack them. A repeated request is still not executed again, but learns that its reply is gone.
    ///
    /// The snapshots of the replicas may then differ, so this is only for a host that takes checkpoints.
    pub fn forget_replies(&mut self, op: OpNumber) {
        self.sessions.forget_replies(op.min(self.commits.applied));
    }

    /// Retries a failed snapshot now, because the host knows that the cause has passed.
    pub fn retry_snapshot(&mut self) {
        if self.snapshot_is_owed() {
            self.timers.snapshot_at = Some(self.now.monotonic);
        }
    }

    /// Returns the newest snapshot that is durable.
    #[must_use]
    pub fn durable_snapshot(&self) -> Option<&Arc<Snapshot>> {
        self.snapshot.as_ref()
    }

    /// Returns whether so much was applied since the snapshot in progress began that it should not be delayed. Until it
    /// is durable, the log grows, and a restart must replay it.
    #[doc(hidden)]
    #[must_use]
    pub fn snapshot_is_late(&self) -> bool {
        let limits = &self.config.limits;
        self.commits.writing.as_ref().is_some_and(|writing| {
            self.commits.emitted.0.saturating_sub(writing.at.op.0) >= limits.snapshot_interval_ops
                || self.commits.bytes_since_snapshot >= limits.snapshot_interval_bytes / 2
                || self.commits.memory_since_snapshot >= self.log_memory_max() / 8
        })
    }

    /// Estimates the size of a snapshot: that of the last one, and of the operations since.
    #[must_use]
    pub fn snapshot_bytes(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |snapshot| snapshot.header().bytes())
            + self.commits.bytes_since_snapshot
    }

    pub(super) fn want_snapshot(&mut self, op: OpNumber) {
        self.commits.wanted = op;
        self.timers.snapshot_at = Some(self.now.monotonic);
    }

    /// Whether a snapshot of an operation after `op` was requested.
    pub(crate) fn wants_snapshot_after(&self, op: OpNumber) -> bool {
        self.commits.wanted > op
    }

    /// Whether a snapshot will be due without another entry.
    pub(crate) fn snapshot_is_due_in_the_log(&self) -> bool {
        self.log.op().0 - self.commits.last_due.0 >= self.config.limits.snapshot_interval_ops
    }

    /// Whether a failed or skipped snapshot is waiting for its retry.
    pub(crate) fn snapshot_is_owed(&self) -> bool {
        self.timers.snapshot_at.is_some()
    }

    /// Whether a snapshot is being written, or is not durable yet.
    pub(crate) fn snapshot_in_progress(&self) -> bool {
        self.commits.is_writing() || self.durability.snapshot_in_flight() > OpNumber(0)
    }

    /// Captures the session table, once all replies of the turn that froze the state have arrived.
    pub(crate) fn capture_sessions(&mut self) {
        let Some(Writing { at, protocol: Protocol::Awaited }) = self.commits.writing else {
            return;
        };
        let Some(membership) = self.membership.clone() else { return };

        let sessions = if self.mutated(Mutation::SnapshotWithoutSessions) {
            Sessions::new(self.config.replicated)
        } else {
            self.sessions.share()
        };
        let replies =
            if self.mutated(Mutation::DigestNotInSnapshot) { 0 } else { self.digests.rolling() };

        let part = ProtocolPart::new(at, Replicated { membership, sessions, replies });
        self.commits.writing = Some(Writing { at, protocol: Protocol::Here(Box::new(part)) });
        if self.mutated(Mutation::TrimBeforeDurable) {
            self.trim_behind(at.op);
        }
    }

    /// Takes the protocol part of the snapshot at `op`, so that the host can encode it on another thread.
    /// Returns `None` if that snapshot is not in progress, or its part was already taken.
    ///
    /// Call this while performing [`TakeSnapshot`](Effect::TakeSnapshot). It is cheap. Combine the part with
    /// the written state, and pass the result to [`snapshot_written`](Self::snapshot_written). If the host
    /// never calls this, the replica encodes the part itself when it receives
    /// [`SnapshotTaken`](crate::Input::SnapshotTaken).
    ///
    /// # Panics
    /// Panics if replies to commits before that effect are missing.
    pub fn protocol_part(&mut self, op: OpNumber) -> Option<ProtocolPart> {
        if self.commits.awaits_sessions() {
            assert!(
                !self.commits.owes_replies(),
                "the replies before a snapshot are handed in before its part is taken"
            );
            self.capture_sessions();
        }

        let writing = self.commits.writing.as_mut().filter(|writing| writing.at.op == op)?;
        match core::mem::replace(&mut writing.protocol, Protocol::Lent) {
            Protocol::Here(part) => Some(*part),
            other => {
                writing.protocol = other;
                None
            }
        }
    }

    /// Returns the protocol part for an exported copy of the current state. It has no sessions, because a
    /// group created from the copy starts without any.
    ///
    /// Returns `None` if this replica has no state of its group yet, is waiting for replies, or has not yet
    /// applied the entry that began its epoch.
    #[must_use]
    pub fn part_of_copy(&self) -> Option<ProtocolPart> {
        let op = self.commits.emitted;
        if self.commits.owes_replies() || !self.may_name_members(op) || !self.has_state() {
            return None;
        }

        let at = self.log.point_at(op)?;
        let membership = self.membership.clone()?;
        let sessions = Sessions::new(self.config.replicated);
        Some(ProtocolPart::new(at, Replicated { membership, sessions, replies: 0 }))
    }

    /// Supplies the snapshot that was built from a [`protocol_part`](Self::protocol_part). Follow it with
    /// [`SnapshotTaken`](crate::Input::SnapshotTaken) for the same state. An obsolete snapshot is ignored.
    pub fn snapshot_written(&mut self, snapshot: Arc<Snapshot>) {
        if let Some(writing) = &mut self.commits.writing
            && matches!(writing.protocol, Protocol::Lent)
            && writing.at == snapshot.point()
        {
            writing.protocol = Protocol::Done(snapshot);
        }
    }

    /// Adds a written snapshot to the next write, or schedules a retry. The log is trimmed only
    /// when that write is durable (rule E1).
    pub(crate) fn on_snapshot_taken(&mut self, op: OpNumber, state: Result<State, BlobError>) {
        // The result is obsolete if a received snapshot has replaced the state in the meantime.
        let is_current = |writing: &mut Writing| {
            writing.at.op == op && !matches!(writing.protocol, Protocol::Awaited)
        };
        let Some(Writing { protocol, .. }) = self.commits.writing.take_if(is_current) else {
            return;
        };

        let snapshot = state.and_then(|state| match protocol {
            Protocol::Here(part) => Ok(Arc::new(part.with(state))),
            Protocol::Done(snapshot) if *snapshot.state() == state => Ok(snapshot),
            Protocol::Awaited | Protocol::Lent | Protocol::Done(_) => Err(BlobError::new(
                "the host did not pass the assembled snapshot to `snapshot_written`",
            )),
        });

        match snapshot {
            Ok(snapshot) => {
                self.observe(Event::SnapshotTaken { op, bytes: snapshot.state().len() });
                self.durability.snapshot_taken(snapshot);
            }
            Err(reason) => {
                self.observe(Event::SnapshotFailed { op, reason });
                let for_good = self.mutated(Mutation::SnapshotFailsForGood);
                let wait = self.config.heartbeat_timeout * SNAPSHOT_RETRY_TIMEOUTS;
                let wait = if for_good { Duration::MAX } else { wait };
                self.timers.snapshot_at = Some(self.now.monotonic.after(wait));
            }
        }
    }
}
