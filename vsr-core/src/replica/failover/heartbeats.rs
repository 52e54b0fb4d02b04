//! The primary's periodic work: heartbeats, commit notifications, retransmission and stepping down (rules
//! B11, B16, C11 and C18).
//!
//! A primary with a hung storage steps down only if a quorum of other replicas can still write. After
//! stepping down, it resumes if no view change is possible. That is the case if enough backups still follow
//! it to form a quorum, or if a quorum is reachable but too few have voted for four timeouts.

use crate::{
    event::Event,
    id::OpNumber,
    message::Body,
    mutation::Mutation,
    replica::{Mode, Replica},
};

/// A primary that stepped down because of its storage, and then had to resume, waits this many timeouts
/// before stepping down again.
const WENT_ON_TIMEOUTS: u32 = 10;

/// After this many timeouts, every replica that can vote to leave has done so.
const VAIN_TIMEOUTS: u32 = 4;

/// In a state of this size, any operation can be slow, for example because a hash table grows. The backups
/// must then apply it while the primary does, or they would take the primary's silence for a failure.
const LARGE_STATE_BYTES: u64 = 16 << 20;

impl Replica {
    /// Runs at every heartbeat interval: checks the backups, sends a heartbeat, and resends unacknowledged
    /// entries.
    pub(crate) fn on_heartbeat(&mut self) {
        self.resume_if_no_view_change();
        self.choose_pace();
        self.check_peers();

        // The heartbeats of a primary that cannot commit would keep the backups from choosing a
        // better one (rule C11).
        if (self.lacks_quorum() || self.storage_blocks_group())
            && !self.mutated(Mutation::NoAbdication)
        {
            self.abdicate();
        }
        self.update_tolerance();

        let now = self.now.monotonic;
        let Mode::Primary(primary) = &mut self.mode else { return };
        if primary.abdicated {
            // A heartbeat would cancel the backups' votes, so the primary repeats its own vote
            // instead.
            return self.send_vote_again();
        }

        if primary.announced {
            primary.beat_at = now;
            self.broadcast_commit(true);
            self.retransmit();
            self.expire_held();
            self.forget_attempts_if_view_lasts();
            self.gossip_to_previous_members();
            self.advance_version();
        }
    }

    /// Whether this primary has lost contact with a quorum, so that it can commit nothing.
    fn lacks_quorum(&self) -> bool {
        let Mode::Primary(primary) = &self.mode else { return false };
        primary.announced && !primary.abdicated && self.heard() < self.quorum()
    }

    /// Whether a write has been pending for so much time that the storage may never complete it.
    pub(crate) fn storage_hangs(&self) -> bool {
        let bound = || self.config.heartbeat_timeout * 2;
        self.durability
            .waiting_since()
            .is_some_and(|since| self.now.monotonic >= since.after(bound()))
    }

    /// A primary with a hung storage soon cannot propose, so it should step down. If the other storages hang
    /// too, no replica would do better, and this one can still serve reads.
    fn storage_blocks_group(&self) -> bool {
        let Mode::Primary(primary) = &self.mode else { return false };
        let pause = self.config.heartbeat_timeout * WENT_ON_TIMEOUTS;
        let resumed_recently =
            primary.went_on_at.is_some_and(|at| self.now.monotonic < at.after(pause));
        self.storage_hangs()
            && !resumed_recently
            && (self.others_keep_up() || self.mutated(Mutation::AbdicateForNobody))
    }

    /// Whether operations are waiting for the local storage while a quorum of other replicas keeps up.
    fn others_keep_up(&self) -> bool {
        let Mode::Primary(primary) = &self.mode else { return false };
        let next = self.durability.op().next();
        let has_waiting_ops = self.log.op() >= next || primary.queue.len() > 0;
        let keeping_up = self
            .other_voters()
            .filter(|other| primary.progress[*other].acked >= next.min(self.log.op()))
            .count();
        primary.announced && !primary.abdicated && has_waiting_ops && keeping_up >= self.quorum()
    }

    /// Resumes leading after stepping down, if the others cannot start a new view (rule C18).
    fn resume_if_no_view_change(&mut self) {
        let now = self.now.monotonic;
        let timeout = self.config.heartbeat_timeout;
        let quorum = self.quorum();
        let voters = self.roles.voters;
        let must_not_resume = self.leaving || self.mutated(Mutation::AbdicateForGood);
        let voted = |voter: usize| self.votes.stands(voter, self.roles.me, now, timeout);
        let Mode::Primary(primary) = &mut self.mode else { return };

        // A backup that still answers a timeout after the primary stepped down has not left the
        // view.
        let follows = |voter: usize| {
            let heard = primary.progress[voter].heard;
            heard.is_some_and(|at| {
                at >= primary.abdicated_at.after(timeout) && now < at.after(timeout)
            })
        };
        let followers = (0..voters).filter(|voter| follows(*voter)).count();

        // A quorum may be reachable and still never vote, because some of its storages hang. The
        // count includes this replica's own vote.
        let reachable = (0..voters).filter(|voter| follows(*voter) || voted(*voter)).count();
        let failed_attempts =
            now >= primary.abdicated_at.after(timeout * VAIN_TIMEOUTS) && reachable >= quorum;

        if primary.abdicated && !must_not_resume && (followers + 1 >= quorum || failed_attempts) {
            primary.abdicated = false;
            primary.went_on_at = Some(now);
            self.observe(Event::LeadershipStarted { view: self.view });
            self.hear_all_now();
            self.cancel_vote();
        }
    }

    /// Steps down and votes to leave the view. The backups then vote without waiting for their
    /// timeout (rule P2).
    pub(crate) fn abdicate(&mut self) {
        let now = self.now.monotonic;
        if let Mode::Primary(primary) = &mut self.mode {
            primary.abdicated = true;
            primary.abdicated_at = now;
            let was_announced = primary.announced;
            self.observe(Event::Abdicated { view: self.view });
            if was_announced {
                self.observe(Event::LeadershipStopped { view: self.view });
            }
            self.cast_vote();
        }
    }

    /// Prepares for shutdown (rule P2). The primary hands over its role, or steps down if there is no
    /// successor. Any replica declines the role from now on (rule C20).
    pub(crate) fn on_leave(&mut self) {
        self.leaving = true;
        if self.declines_to_lead() {
            self.announce_willingness();
        }

        let leads = matches!(&self.mode, Mode::Primary(primary) if !primary.abdicated);
        if leads && (self.mutated(Mutation::LeaveToAnybody) || self.choose_successor(None).is_err())
        {
            self.abdicate();
        }
    }

    /// Sends the commit-number to all members. Without it, backups would not learn of the last
    /// commit until the next `Prepare` (rule B6).
    pub(crate) fn broadcast_commit(&mut self, heartbeat: bool) {
        let commit =
            if self.mutated(Mutation::HeartbeatWithoutCommit) { OpNumber(0) } else { self.commit };
        let heard = self.heard_peers();
        let Mode::Primary(primary) = &mut self.mode else { return };
        primary.beat += 1;
        primary.commit_sent = self.commit;
        let beat = primary.beat;

        let pace = self.promised_pace();
        self.observe_step(Event::CommitSent { commit, heartbeat });
        self.broadcast(|| Body::Commit { commit, beat, pace, heard });
    }

    /// Returns whether the state is so large that the primary announces every commit at once (rule B16). The
    /// host should let that message leave before it applies the operations.
    #[must_use]
    pub fn has_large_state(&self) -> bool {
        self.snapshot.as_ref().is_some_and(|snapshot| snapshot.state().len() >= LARGE_STATE_BYTES)
    }

    /// Sends the commit-number early if a backup's client is waiting (rule P17), or if the backups have much
    /// to apply and should do so in parallel with the primary (rule B16).
    pub(crate) fn notify_commit(&mut self) {
        let Mode::Primary(primary) = &self.mode else { return };
        let announced = primary.commit_sent.min(self.commit);
        let waited_for =
            announced < primary.forwarded_through && !self.mutated(Mutation::NoCommitNudge);
        let untold_max = if self.has_large_state() { 0 } else { self.config.limits.untold_ops_max };

        // Counts only this view's operations, because a new primary has sent no commit-number yet.
        let is_large = self.commit.0.saturating_sub(announced.max(self.start_op).0) > untold_max
            && !self.mutated(Mutation::LargeCommitWaits);

        if announced < self.commit && (waited_for || is_large) && !primary.abdicated {
            if is_large {
                self.note_work();
            }
            self.broadcast_commit(false);
        }
    }

    /// Resends the entries that a backup has not acknowledged within a heartbeat interval (rule B11), if they
    /// are small. Otherwise a receipt must show first that they are lost (rule W2). A silent backup gets only
    /// heartbeats.
    fn retransmit(&mut self) {
        let op = self.log.op();
        let Mode::Primary(primary) = &mut self.mode else { return };
        // Entries that were proposed since the last heartbeat may still be in flight, so they are
        // not resent yet.
        let until = core::mem::replace(&mut primary.op_at_heartbeat, op);
        if self.mutated(Mutation::NoRetransmission) {
            return;
        }

        for to in self.others() {
            let Mode::Primary(primary) = &self.mode else { return };
            let acked = primary.progress[to].acked;
            let beat = primary.beat;
            let after = self.log.point_at(acked).filter(|after| after.op < until);
            let after = after.filter(|after| !self.snapshot_replaces_requests(after.op));
            let Some(after) = after.filter(|_| self.is_awaited(to)) else { continue };

            if !self.may_repeat_entries(self.id_of(to), acked) {
                self.check_arrival(self.id_of(to), until);
                continue;
            }

            let lost = self.log.suffix(after, until, self.config.limits.retransmit_bytes_max);
            self.observe(Event::Retransmitted { to: self.id_of(to), after: acked });
            for entry in lost.entries {
                self.count_resent(self.id_of(to), entry.bytes());
                // A backup rejects a `Prepare` whose commit-number is beyond its entry.
                let commit = self.commit.min(entry.last());
                self.send(to, Body::Prepare { entry, commit, beat });
            }
        }
    }
}
