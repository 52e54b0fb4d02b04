//! Passes each committed operation to the state machine once, in order (rules B8 and P9).

mod snapshots;
#[cfg(test)]
mod tests;

use crate::{
    answer::{Answer, Asked},
    effect::Effect,
    entry::Entry,
    event::Event,
    heads::Origin,
    id::OpNumber,
    kept_replies::reply_memory,
    log::memory_of,
    mutation::{Mutation, RuleSwitch},
    replica::{Mode, Replica},
    session::{Begin, Registered},
    snapshot::Arrived,
};
use alloc::collections::VecDeque;
use core::ops::Range;
use snapshots::Writing;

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
    /// The memory of their entries.
    memory_since_snapshot: u64,
    /// The memory of the replies since the session table was last measured.
    reply_memory: u64,
    /// The snapshot that the host is writing.
    writing: Option<Writing>,
    /// Until a snapshot covers this operation, the next snapshot is taken without waiting for an
    /// interval.
    wanted: OpNumber,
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
            memory_since_snapshot: 0,
            reply_memory: 0,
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

    pub(crate) fn memory_since_snapshot(&self) -> u64 {
        self.memory_since_snapshot
    }

    /// Returns whether more than `bytes` of replies have arrived since this last returned `true`.
    pub(crate) fn take_reply_memory_above(&mut self, bytes: u64) -> bool {
        let is_above = self.reply_memory > bytes;
        if is_above {
            self.reply_memory = 0;
        }
        is_above
    }

    pub(crate) fn owes_replies(&self) -> bool {
        !self.owed.is_empty()
    }

    /// Returns the next operations that need replies, which must start at `first`.
    pub(crate) fn owed_from(&self, first: OpNumber) -> &Owed {
        let owed = self.owed.front().filter(|owed| owed.next() == first);
        owed.expect("replies are handed in once, in the order of the commits")
    }

    /// Records that this many more replies have arrived, with `bytes` bytes in all.
    pub(crate) fn note_replies(&mut self, replies: usize, bytes: usize) {
        self.reply_memory += reply_memory(replies, bytes);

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
        self.limit_replies();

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
            self.commits.memory_since_snapshot +=
                memory_of(1, entry.len() as u64, entry.bytes() as u64);
            frozen = self.take_snapshot_if_due(&entry);
        }

        if self.memory_needs_snapshot() {
            self.request_snapshot();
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

        if self.lost_state.take().is_some() {
            self.announce_willingness();
        }
    }
}
