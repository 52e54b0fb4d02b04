//! Passes each committed operation to the state machine once, in order (rules B8 and P9), and schedules
//! snapshots.
//!
//! A snapshot is due at the end of the entry that completes `snapshot_interval_ops` or
//! `snapshot_interval_bytes`, counted from the last one that was due. All replicas therefore choose the same
//! op-numbers. It is skipped if the previous snapshot is not durable yet, or while a new epoch starts. With
//! the default intervals, it is also skipped while the operations since the last snapshot are less than a
//! quarter of its size, provided that another interval leaves the log at most half full.
//!
//! The host freezes the state and writes it in the background. The session table is shared with the snapshot,
//! not copied. A failed snapshot is retried when the next one is due, or after ten heartbeat timeouts.

use crate::{
    answer::{Answer, Asked},
    config::Limits,
    effect::Effect,
    entry::Entry,
    event::Event,
    heads::Origin,
    id::OpNumber,
    log::Point,
    mutation::{Mutation, RuleSwitch},
    replica::{Mode, Replica},
    session::{Begin, Registered, Sessions},
    snapshot::{Arrived, ProtocolPart, Replicated, Snapshot},
    state::{BlobError, State},
};
use alloc::{boxed::Box, collections::VecDeque, sync::Arc};
use core::{ops::Range, time::Duration};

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

/// The progress of applying committed operations.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Commits {
    /// The last operation passed to the host.
    emitted: OpNumber,
    /// The last operation up to which the host has supplied all replies.
    applied: OpNumber,
    /// The operations that still need replies, in order.
    owed: VecDeque<Owed>,
    /// The last op-number at which a snapshot was due. It is the same on all replicas.
    last_due: OpNumber,
    bytes_since_due: u64,
    /// The size of the operations since the last snapshot that was taken.
    bytes_since_snapshot: u64,
    /// The snapshot that the host is writing.
    writing: Option<Writing>,
    /// Until a snapshot covers this operation, the next snapshot is taken without waiting for an
    /// interval.
    wanted: OpNumber,
}

/// A snapshot in progress.
#[derive(Clone, Debug, Hash)]
struct Writing {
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

/// Operations of one entry that still need replies.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Owed {
    pub(crate) entry: Entry,
    pub(crate) range: Range<usize>,
}

impl Commits {
    pub(crate) fn after(op: OpNumber) -> Self {
        Self {
            emitted: op,
            applied: op,
            owed: VecDeque::new(),
            last_due: op,
            bytes_since_due: 0,
            bytes_since_snapshot: 0,
            writing: None,
            wanted: OpNumber(0),
        }
    }

    pub(crate) fn emitted(&self) -> OpNumber {
        self.emitted
    }

    pub(crate) fn last_applied(&self) -> OpNumber {
        self.applied
    }

    /// Whether the host is writing a snapshot.
    pub(crate) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// Whether the state is frozen for a snapshot, but the session table is not captured yet.
    pub(crate) fn awaits_sessions(&self) -> bool {
        matches!(self.writing, Some(Writing { protocol: Protocol::Awaited, .. }))
    }

    pub(crate) fn owes_replies(&self) -> bool {
        !self.owed.is_empty()
    }

    /// Returns the next operations that need replies, which must start at `first`.
    pub(crate) fn owed_from(&self, first: OpNumber) -> &Owed {
        let owed = self.owed.front().filter(|owed| owed.next() == first);
        owed.expect("replies are handed in once, in the order of the commits")
    }

    /// Records that this many more replies have arrived.
    pub(crate) fn note_replies(&mut self, replies: usize) {
        let Some(owed) = self.owed.front_mut() else { return };
        owed.range.start += replies;
        self.applied = OpNumber(owed.next().0 - 1);

        if !owed.range.is_empty() {
            return;
        }
        self.owed.pop_front();
        if self.owed.is_empty() {
            self.applied = self.emitted;
        }
    }
}

impl Owed {
    fn next(&self) -> OpNumber {
        OpNumber(self.entry.first().0 + self.range.start as u64)
    }
}

impl Replica {
    /// Passes committed operations to the host. Stops at a snapshot, or at the limit for one turn.
    pub(crate) fn commit_operations(&mut self) {
        self.log.free_some();
        self.review_pins();

        let mut room = self.config.limits.turn_ops_max;
        if self.mutated(Mutation::SkipUnapplied) && self.commits.emitted < self.commit {
            let newest = self.log.entry_with(self.commit).map(|entry| entry.first().0 - 1);
            self.commits.emitted = OpNumber(newest.unwrap_or_default()).max(self.commits.emitted);
        }

        // A snapshot must see the state at exactly its op-number, so it ends the commits of this
        // turn.
        let mut frozen = false;
        while self.can_apply() && room > 0 && !frozen {
            let next = self.commits.emitted.next();
            let entry = self
                .log
                .entry_with(next)
                .expect("what is committed and not applied is in the log")
                .clone();
            self.commit_entry(&entry);

            room = room.saturating_sub(entry.len() as u64);
            self.commits.emitted = entry.last();
            self.commits.bytes_since_due += entry.bytes() as u64;
            self.commits.bytes_since_snapshot += entry.bytes() as u64;
            frozen = self.take_snapshot_if_due(&entry);
        }

        if self.commits.owed.is_empty() {
            self.commits.applied = self.commits.emitted;
        }
    }

    /// Commits the operations of one entry. Those that the state machine must execute go to the
    /// host in as few effects as possible.
    fn commit_entry(&mut self, entry: &Entry) {
        let interval = u64::from(self.config.replicated.digest_interval_ops);
        let mut digest_at = entry.first().0.next_multiple_of(interval);

        // The first operation that has not been passed to the host.
        let mut begin = 0;
        let count = entry.len();
        let mut done = 0;
        while done < count {
            let next = entry.op(done);
            // The fast path updates the session table once for consecutive requests of one session,
            // up to the next digest. Credits are returned one at a time, which rules it out.
            let consecutive = if done + 1 == count || self.credits.are_used() {
                0
            } else {
                let until = done + ((count - done - 1) as u64).min(digest_at - next.0) as usize;
                self.sessions.begin_consecutive(entry.run(), done..until + 1, next)
            };

            // The state machine must not see a registration, a reconfiguration, a duplicate or a
            // request of an evicted session, so such an operation splits the range.
            if consecutive == 0
                && !self.commit_operation(next, entry.timestamp(done), entry.origin(done))
            {
                self.emit_run(entry, begin..done);
                begin = done + 1;
            }
            done += consecutive.max(1);

            // All replicas must take their digests at the same op-numbers to compare them, even
            // inside an entry (rule P14).
            let op = entry.op(done - 1);
            if op.0 == digest_at {
                self.emit_run(entry, begin..done);
                begin = done;
                self.digests.expect(op);
                self.out.push(Effect::TakeDigest { op });
                digest_at = digest_at.saturating_add(interval);
            }
        }

        self.emit_run(entry, begin..entry.len());
    }

    fn emit_run(&mut self, entry: &Entry, range: Range<usize>) {
        if !range.is_empty() {
            self.commits.owed.push_back(Owed { entry: entry.clone(), range: range.clone() });
            self.out.push(Effect::Commit { entry: entry.clone(), range });
        }
    }

    /// Updates the session table, and returns whether the state machine must execute the operation.
    ///
    /// The table changes only at a commit, because a view change can still drop a logged request,
    /// and because all replicas must evict the same sessions (rule H3).
    fn commit_operation(&mut self, op: OpNumber, timestamp: u64, origin: Origin) -> bool {
        match origin {
            Origin::Change => {
                if let Some(next) = self.log.entry_with(op).and_then(Entry::decides) {
                    let had_requests = op > OpNumber(1) && !self.logs_results_at(op);
                    self.activate_version(op, &next);

                    // A later binary may execute requests differently, so a snapshot replaces those
                    // in the log once the group logs results (rule L4).
                    if had_requests
                        && next.logs_results()
                        && !self.switched_off(RuleSwitch::KeepRequests)
                    {
                        self.want_snapshot(op);
                    }
                }

                if self.mutated(Mutation::EnterWhenApplied) {
                    self.ends_epoch |= op > self.since();
                }
                false
            }
            Origin::Tick => {
                // In a group that logs results, this origin also marks a part of a result, which
                // must not cancel the requested tick.
                if !self.logs_results_at(op) {
                    self.next_tick.take_if(|at| *at <= timestamp);
                }
                self.tick_committed();
                true
            }
            Origin::Register { client } => {
                self.settled(Asked::Register(client));
                let Registered { session, fresh, evicted } = self.sessions.register(client, op);
                if let Mode::Primary(primary) = &mut self.mode {
                    primary.queue.opened(op, session);
                }

                if let Some(session) = evicted {
                    self.observe(Event::SessionEvicted { session });
                }
                if fresh {
                    self.observe(Event::SessionRegistered { client, session });
                }

                self.answer(Asked::Register(client), Answer::Registered(session));
                false
            }
            Origin::Request { session, request, acked_below, checksum } => {
                let of = Asked::Request(session, request);
                self.settled(of);

                // A request that is in the log twice is executed only once (rule H5).
                let any_session = self.mutated(Mutation::AnySessionInSlot);
                let session = self.sessions.meant(session, any_session);
                match self.sessions.begin(session, request, acked_below, checksum, op) {
                    Begin::Execute => return true,
                    Begin::Duplicate if self.mutated(Mutation::ForgetSessions) => return true,
                    Begin::Duplicate => {
                        self.observe_step(Event::Duplicate { of });
                        if let Some(answer) = self.answer_for(session, request, checksum) {
                            self.answer(of, answer);
                        }
                    }
                    Begin::NoSession => self.answer(of, Answer::Evicted),
                }
                false
            }
        }
    }

    /// Starts a snapshot if one is due and need not be skipped. Returns `true` if the state is now frozen,
    /// which ends the turn's commits.
    fn take_snapshot_if_due(&mut self, entry: &Entry) -> bool {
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
        })
    }

    /// Estimates the size of a snapshot: that of the last one, and of the operations since.
    #[must_use]
    pub fn snapshot_bytes(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |snapshot| snapshot.header().bytes())
            + self.commits.bytes_since_snapshot
    }

    fn want_snapshot(&mut self, op: OpNumber) {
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
        if self.commits.owes_replies() || !self.may_name_members(op) {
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

    /// Raises the commit-number. It never decreases (rule B7).
    pub(crate) fn set_commit(&mut self, to: OpNumber) {
        if to < self.commit && self.mutated(Mutation::LowerCommit) {
            let to = to.max(self.log.base());
            self.commit = to;
            self.commits = Commits::after(to);
        }

        if to > self.commit {
            assert!(to <= self.log.op(), "the commit-number never passes the op-number");
            self.observe_step(Event::CommitAdvanced { from: self.commit, to });
            self.commit = to;

            // A reconfiguration takes effect when its entry is committed, without waiting until it
            // is applied (rule R2).
            if to == self.log.op()
                && self.log.ends_with_boundary()
                && !self.mutated(Mutation::EnterWhenApplied)
            {
                self.ends_epoch |= to > self.since();
            }
        }
    }

    /// Replaces the applied state with a received snapshot. The sessions and the digest change with
    /// it, or this replica would execute duplicates and differ from the others (rule D6).
    pub(crate) fn resume_from(&mut self, arrived: Arrived) {
        let Arrived { snapshot, replicated } = arrived;
        self.activate_version(snapshot.op(), &replicated.membership);
        self.sessions = replicated.sessions;
        self.digests.resume(replicated.replies);
        self.commits = Commits::after(snapshot.op());
        self.timers.snapshot_at = None;

        self.observe(Event::SnapshotInstalled { op: snapshot.op() });
        self.out.push(Effect::InstallSnapshot(snapshot));
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        ClientId, Config, Effect, Entry, Input, Now, OpNumber, Origin, Replica, ReplicaId, Request,
        RequestNumber, Restored, SessionId, checksum,
    };
    use alloc::{format, vec, vec::Vec};
    use bytes::Bytes;

    fn ask(replica: &mut Replica, origin: Origin, operation: Bytes, effects: &mut Vec<Effect>) {
        replica.step(Now::default(), Input::Request(Request::new(origin, operation)), effects);
    }

    /// Ends turns with a storage that writes at once, and returns what was committed.
    fn settle(replica: &mut Replica, effects: &mut Vec<Effect>) -> Option<Entry> {
        loop {
            replica.end_turn(Now::default(), effects);
            let done: Vec<_> = core::mem::take(effects);
            for effect in &done {
                match effect {
                    Effect::Append(write) => {
                        replica.step(Now::default(), Input::Persisted(write.id), effects);
                    }
                    Effect::Commit { entry, .. } => return Some(entry.clone()),
                    _ => {}
                }
            }
            if done.is_empty() {
                return None;
            }
        }
    }

    #[test]
    fn a_snapshot_is_late_once_another_interval_is_applied() {
        let mut effects = Vec::new();
        let mut config = Config::new(ReplicaId(0), vec![ReplicaId(0)]);
        config.limits.snapshot_interval_ops = 4;
        let started = Replica::start(Now::default(), config, Restored::default(), &mut effects);
        let mut replica = started.expect("a valid configuration");
        settle(&mut replica, &mut effects);

        // The host never finishes the snapshot that begins at the fourth operation.
        let is_late_after = |client| {
            ask(
                &mut replica,
                Origin::Register { client: ClientId(client) },
                Bytes::new(),
                &mut effects,
            );
            settle(&mut replica, &mut effects);
            replica.snapshot_is_late()
        };
        assert_eq!((1..=9).map(is_late_after).position(|is_late| is_late), Some(7));
    }

    /// A host that observes each operation supplies replies one by one, and others supply them
    /// together. That must not make their replicas differ.
    #[test]
    fn replies_may_be_handed_in_one_by_one_or_together() {
        let mut effects = Vec::new();
        let config = Config::new(ReplicaId(0), vec![ReplicaId(0)]);
        let started = Replica::start(Now::default(), config, Restored::default(), &mut effects);
        let mut replica = started.expect("a valid configuration");
        assert!(settle(&mut replica, &mut effects).is_none());

        ask(&mut replica, Origin::Register { client: ClientId(1) }, Bytes::new(), &mut effects);
        assert!(
            settle(&mut replica, &mut effects).is_none(),
            "the machine never sees a registration"
        );

        let session = SessionId { slot: 0, number: OpNumber(1) };
        for number in 1..=3 {
            let operation = Bytes::from(vec![number as u8]);
            let request = RequestNumber(number);
            let checksum = checksum(&operation);
            let origin =
                Origin::Request { session, request, acked_below: RequestNumber(1), checksum };
            ask(&mut replica, origin, operation, &mut effects);
        }
        let entry = settle(&mut replica, &mut effects).expect("three operations");
        let replies: [&[u8]; 3] = [b"one", b"another", b""];

        let mut one_by_one = replica.clone();
        for (index, reply) in replies.iter().enumerate() {
            one_by_one.applied(entry.op(index), reply);
        }

        let mut together = replica.clone();
        together.applied_all(entry.first(), replies);
        assert_eq!(format!("{together:?}"), format!("{one_by_one:?}"));

        let mut packed = replica.clone();
        let ends = [3, 3 + replies[1].len()];
        packed.applied_packed(entry.first(), &replies.concat(), &ends);
        assert_eq!(packed.status().applied, entry.op(1));
        packed.applied_packed(entry.op(2), &[], &[0]);
        assert_eq!(format!("{packed:?}"), format!("{one_by_one:?}"));

        let mut in_two = replica.clone();
        in_two.applied_all(entry.first(), replies[..2].iter().copied());
        assert_eq!(in_two.status().applied, entry.op(1));
        in_two.applied_all(entry.op(2), replies[2..].iter().copied());
        assert_eq!(format!("{in_two:?}"), format!("{one_by_one:?}"));

        assert_ne!(format!("{replica:?}"), format!("{one_by_one:?}"), "replies leave a trace");
    }
}
