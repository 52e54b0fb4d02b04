//! Tracks which members are reachable (rules B15 and C11).
//!
//! The primary's heartbeat lists the backups that answer it, so every replica knows about every other.
//! Without a primary, a replica counts the members that it receives messages from. Changes are reported as
//! `PeerUp` and `PeerDown`. No vote or commit depends on this set.
//!
//! The primary also counts a backup that is still fetching or writing the view's log. It stops counting one
//! that keeps repeating the same state request, because that backup evidently receives no responses.

use crate::{
    event::Event,
    id::{OpNumber, ReplicaId},
    mutation::Mutation,
    replica::{Mode, Replica},
};

/// For this many timeouts, a backup that is writing a view's initial log counts as reachable.
const WRITING_TIMEOUTS: u32 = 20;

/// The other members that count as reachable, as bit sets by index.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Peers {
    up: u64,
    /// The members that sent a message since the last timeout, while there is no primary to report them.
    heard: u64,
}

impl Peers {
    pub(crate) fn up(self) -> u64 {
        self.up
    }
}

/// Returns the bit of a member index.
fn bit(index: usize) -> u64 {
    1 << index
}

impl Replica {
    /// Returns whether this replica or its primary has received a message from `peer` within a timeout. An
    /// idle group detects a failure later, in proportion to its longer heartbeat interval.
    #[must_use]
    pub fn is_up(&self, peer: ReplicaId) -> bool {
        let index = self.config.members.iter().position(|member| *member == peer);
        index.is_some_and(|index| self.peers.up & bit(index) != 0)
    }

    /// Records a message from a member. While there is a working primary, only its reports count.
    pub(crate) fn note_heard(&mut self, from: usize) {
        let direct = match &self.mode {
            Mode::Primary(_) => false,
            Mode::Backup(_) => self.votes.has(self.roles.me),
            _ => true,
        };
        if direct {
            self.peers.heard |= bit(from);
            self.set_up(self.peers.up | bit(from));
        }
    }

    /// Records that the primary is alive, and which members it reports as reachable.
    pub(crate) fn note_peers_of_primary(&mut self, primary: usize, heard: Option<u64>) {
        self.peers.heard = 0;
        if let Some(heard) = heard {
            self.note_whether_heard(heard & bit(self.roles.me) != 0);
        }
        let told = heard.unwrap_or(self.peers.up);
        self.set_up(told | bit(primary));
    }

    /// Runs when the primary times out. The first timeout marks the primary as down, and the next one marks
    /// all silent members.
    pub(crate) fn mark_silent_peers_down(&mut self) {
        let suspects_all =
            self.votes.has(self.roles.me) || matches!(self.mode, Mode::Recovering(_));
        let suspects = if suspects_all { u64::MAX } else { bit(self.primary_of(self.view)) };
        let kept = self.peers.up & (!suspects | self.peers.heard);
        self.peers.heard = 0;
        self.set_up(kept);
    }

    /// Runs at the primary's heartbeat. Members that were reachable before get one timeout to answer.
    pub(crate) fn check_peers(&mut self) {
        let heard = self.others().filter(|index| self.is_heard(*index));
        let up = heard.fold(0, |up, index| up | bit(index));
        let Mode::Primary(primary) = &self.mode else { return };
        if !primary.announced {
            return;
        }

        let is_grace_period =
            self.now.monotonic < primary.listening_since.after(self.config.heartbeat_timeout);
        self.set_up(if is_grace_period { self.peers.up | up } else { up });
    }

    fn set_up(&mut self, up: u64) {
        let loses_peer = up & self.peers.up != self.peers.up;
        if up == self.peers.up || loses_peer && self.mutated(Mutation::NeverMissAnybody) {
            return;
        }

        let before = self.peers.up;
        self.peers.up = self.others().fold(0, |kept, index| kept | up & bit(index));
        for index in self.others() {
            let was_up = before & bit(index) != 0;
            let is_up = self.peers.up & bit(index) != 0;
            let peer = self.id_of(index);
            match (was_up, is_up) {
                (false, true) => {
                    // The peer may have restarted, and then needs the digests again to check its
                    // replay (rule P14).
                    self.digests.send_again();
                    self.observe(Event::PeerUp { peer });
                }
                (true, false) => self.observe(Event::PeerDown { peer }),
                _ => {}
            }
        }
        self.update_tolerance();
    }

    /// Returns the set of reachable members to send in a heartbeat.
    pub(crate) fn heard_peers(&self) -> u64 {
        if self.mutated(Mutation::TellOfNobody) { 0 } else { self.peers.up }
    }

    /// Whether a backup has answered within a timeout, or since the last heartbeat.
    pub(crate) fn is_heard(&self, index: usize) -> bool {
        let Mode::Primary(primary) = &self.mode else { return false };
        let timeout = self.config.heartbeat_timeout;
        primary.progress[index].heard.is_some_and(|heard| {
            self.now.monotonic < heard.after(timeout) || heard >= primary.beat_at
        })
    }

    /// Whether all reachable backups have answered the last heartbeat.
    pub(crate) fn all_answered(&self) -> bool {
        let Mode::Primary(primary) = &self.mode else { return false };
        let answered = |index: usize| {
            primary.progress[index].heard.is_some_and(|heard| heard >= primary.beat_at)
        };
        self.others().all(|index| self.peers.up & bit(index) == 0 || answered(index))
    }

    /// Returns the number of voters that the primary reaches, including itself. All get a new grace period
    /// when it announces its view, and after it has been silent itself.
    pub(crate) fn heard(&self) -> usize {
        1 + self.other_voters().filter(|index| self.is_awaited(*index)).count()
    }

    /// Whether a backup is reachable, or is still within its grace period.
    pub(crate) fn is_awaited(&self, index: usize) -> bool {
        let Mode::Primary(primary) = &self.mode else { return false };
        let is_grace_period =
            self.now.monotonic < primary.listening_since.after(self.config.heartbeat_timeout);
        is_grace_period || self.is_heard(index)
    }

    /// Restarts the grace period. It begins when the view is announced, however long the storage took before.
    pub(crate) fn hear_all_now(&mut self) {
        let now = self.now.monotonic;
        if let Mode::Primary(primary) = &mut self.mode {
            primary.listening_since = now;
        }
    }

    /// Counts a state request as an answer to a heartbeat, as long as the transfer makes progress (rule P4).
    /// A backup that repeats the same request does not receive this primary's messages, and must not keep it
    /// from stepping down (rule C17). Offset `u64::MAX` marks a backup that is writing the view's log. It
    /// gets more time, but not unlimited time, because its storage may hang.
    pub(crate) fn heard_question(&mut self, from: usize, after: OpNumber, offset: u64) {
        let now = self.now.monotonic;
        let timeout = self.config.heartbeat_timeout;
        let timeout = if offset == u64::MAX {
            timeout * WRITING_TIMEOUTS
        } else {
            self.transfer_timeout().max(timeout * 2)
        };

        let Mode::Primary(primary) = &mut self.mode else { return };
        let last = &mut primary.progress[from].question;
        let since = last
            .filter(|(last_after, last_offset, _)| (*last_after, *last_offset) == (after, offset))
            .map_or(now, |(_, _, since)| since);
        *last = Some((after, offset, since));
        if now < since.after(timeout) || self.mutated(Mutation::CountWhoLeaves) {
            self.heard_from(from);
        }
    }

    fn heard_from(&mut self, from: usize) {
        let now = self.now.monotonic;
        if let Mode::Primary(primary) = &mut self.mode {
            primary.progress[from].hear(now);
        }
    }
}
