//! Finds out from receipts whether forwarded requests were lost (rule W3).
//!
//! Both ends sum up digests of the `Request` messages that travel whole. If the difference of their sums
//! changes, any of those may be lost. With plain counts, a duplicate could hide a loss. Requests in the
//! stream need a copy only if the primary has dropped one.

use super::lane::Sent;
use crate::{
    flow::{frame::Receipt, sender::Receipted},
    heads::Origin,
    id::{ReplicaId, Time, ViewNumber},
    message::Body,
    mutation::RuleSwitch,
    replica::Replica,
    run::{Run, checksum},
};

/// Returns the digest of a `Request` message. Peers compare sums of these, so it is part of flow
/// format 1.
fn digest(view: ViewNumber, run: &Run) -> u64 {
    (0..run.len()).fold(view.0, |earlier, index| {
        let words = match run.origin(index) {
            Origin::Request { session, request, .. } => [earlier, session.number.0, request.0],
            Origin::Register { client } => [earlier, client.0 as u64, 0],
            Origin::Tick | Origin::Change => [earlier, 0, 0],
        };
        checksum(words.map(u64::to_le_bytes).as_flattened())
    })
}

impl Replica {
    pub(crate) fn send_requests(&mut self, to: ReplicaId, run: Run) {
        let index = self.lane_to(to);
        if self.reserve_in(index, run.len(), run.body().len()) {
            let requests = &mut self.lanes[index].requests;
            requests.sent = requests.sent.wrapping_add(digest(self.view, &run));
            requests.sent_at = self.now.monotonic;
            self.send_to(to, Body::Request(run));
        } else {
            self.stream_to(to, Body::Request(run));
        }
    }

    /// Returns the time up to which forwarded requests may be lost, if copies of them have room.
    pub(crate) fn requests_lost_until(&self, primary: ReplicaId) -> Option<Time> {
        let lane = &self.lanes[self.lanes.find(primary)?];
        let has_room = lane.sender.waiting_bytes() < self.config.limits.forward_bytes_max as u64;
        lane.requests.lost_until.filter(|_| has_room)
    }

    pub(super) fn check_requests(
        &mut self,
        index: usize,
        receipt: &Receipt,
        receipted: &Receipted<Sent>,
    ) {
        if self.switched_off(RuleSwitch::IgnoreLostRequests) {
            return;
        }

        let requests = &mut self.lanes[index].requests;
        let missing = receipted.note.requests.wrapping_sub(receipt.requests);
        if missing != requests.missing {
            requests.missing = missing;
            requests.lost_until = requests.lost_until.max(Some(receipted.note.requests_until));
        }
        if receipt.dropped_requests != requests.dropped_there {
            requests.dropped_there = receipt.dropped_requests;
            requests.lost_until = requests.lost_until.max(Some(receipted.marked_at));
        }
    }

    pub(crate) fn note_arrived_requests(&mut self, from: ReplicaId, view: ViewNumber, run: &Run) {
        let index = self.lane_to(from);
        let requests = &mut self.lanes[index].requests;
        requests.taken = requests.taken.wrapping_add(digest(view, run));
    }

    pub(crate) fn note_dropped_request(&mut self, from: ReplicaId) {
        let index = self.lane_to(from);
        self.lanes[index].requests.dropped_here += 1;
    }
}
