//! Finds out whether a peer has flow control (rule W7).
//!
//! A binary declares that by a bit in its version messages, and by a tag in the nonces of its transfers,
//! because a replica that joins or recovers exchanges no versions. An earlier release gets all data at
//! once, and again at each heartbeat.

use super::lane::Release;
use crate::{
    id::{Nonce, ReplicaId},
    mutation::RuleSwitch,
    nonces::{GetStateKind, TRANSFER_MIN},
    replica::Replica,
};

/// The top bits of a nonce. An earlier release draws them for one transfer in 65 536, which then times out.
const TAG: u64 = 0x5749;
const RANDOM_BITS: u32 = 48;

impl Replica {
    pub(crate) fn has_windows(&self) -> bool {
        self.config.segment_bytes() > 0
    }

    pub(crate) fn draw_transfer_nonce(&mut self) -> Nonce {
        let random = self.draw_identity();
        if self.has_windows() {
            Nonce(TAG << RANDOM_BITS | random >> (u64::BITS - RANDOM_BITS))
        } else {
            Nonce(random.max(TRANSFER_MIN.0))
        }
    }

    pub(super) fn note_transfer_nonce(&mut self, peer: ReplicaId, nonce: Nonce) {
        if let GetStateKind::Transfer(nonce) = GetStateKind::of(nonce) {
            self.note_release(peer, nonce.0 >> RANDOM_BITS == TAG);
        }
    }

    /// The latest declaration counts, because a binary can be rolled back.
    pub(crate) fn note_release(&mut self, peer: ReplicaId, has_windows: bool) {
        // Whole messages would not fit into small frames, and no earlier release accepts such limits (rule W8).
        let is_current = has_windows
            || self.config.limits.has_small_frames()
            || self.switched_off(RuleSwitch::AssumeWindows);
        let index = self.lane_to(peer);
        if is_current && self.has_windows() {
            self.lanes[index].release = Release::Current;
            return;
        }

        let lane = &mut self.lanes[index];
        lane.release = Release::Earlier;
        lane.supply.resume_entries();
        lane.wants_mark = false;
        lane.give_up(self.now.monotonic);
    }

    pub(super) fn ask_for_release(&mut self, peer: ReplicaId) {
        if self.config.members.contains(&peer) && self.is_member() && self.may_gossip() {
            self.ask_for_build(peer);
        }
    }

    /// Runs in each heartbeat interval in which a receipt is due.
    pub(super) fn check_release(&mut self, index: usize) {
        let peer = self.lanes[index].peer;
        let interval = self.config.heartbeat_interval;
        let timeout = self.config.heartbeat_timeout;
        if !self.is_up(peer) {
            return;
        }

        match self.lanes[index].release {
            // Release 0.1.0 has no version messages.
            Release::Unknown(asked) if interval * asked > timeout * 2 => {
                self.note_release(peer, false)
            }
            Release::Unknown(asked) => {
                self.lanes[index].release = Release::Unknown(asked + 1);
                self.ask_for_release(peer);
            }
            Release::Current if self.lanes[index].silent_intervals > 2 => {
                self.ask_for_release(peer)
            }
            Release::Current | Release::Earlier => {}
        }
    }
}
