//! What a replica keeps for the data to and from each peer.

use super::supply::{Next, PeerLog, Supply};
use crate::{
    flow::{receiver::Receiver, sender::Sender, window::Window},
    id::{Nonce, OpNumber, ReplicaId, Time, ViewNumber},
    replica::Replica,
};
use alloc::vec::Vec;
use core::ops::{Index, IndexMut};
use serde::Serialize;

/// The state of the data on its way to one peer: see [`Replica::flows`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PeerFlow {
    /// The receiver.
    pub peer: ReplicaId,
    /// The bytes that have left, and that the peer has not confirmed.
    pub in_flight_bytes: u64,
    /// The limit for those bytes. It follows the measured rate of the link.
    pub window_bytes: u64,
    /// The bytes that were sent again since this replica's start.
    pub resent_bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Lanes {
    pub(super) all: Vec<Lane>,
    opened: u64,
    /// Whether a lane may have something to send at the end of this turn.
    pub(crate) has_work: bool,
    /// Whether a lane may hold data, and so needs the timer.
    pub(crate) are_busy: bool,
    /// Whether a message that has arrived waits for the storage.
    pub(crate) await_storage: bool,
    /// The peer whose entries or snapshot are arriving, and when they last did.
    pub(super) feeder: Option<(ReplicaId, Time)>,
    /// See [`Replica::take_streamed`].
    #[cfg(feature = "inject")]
    pub(crate) streamed: Option<Vec<crate::message::Message>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Lane {
    pub(super) peer: ReplicaId,
    pub(super) release: Release,

    pub(super) sender: Sender<Sent>,
    pub(super) wants_mark: bool,
    /// For how many heartbeat intervals a receipt has been overdue.
    pub(super) silent_intervals: u32,

    pub(super) supply: Supply,
    pub(super) log: PeerLog,
    /// The digest of a snapshot that could not be read, and until when the peer does not get it.
    pub(super) unreadable: Option<(u128, Time)>,

    pub(super) requests: Requests,

    pub(super) receiver: Receiver,
    /// When the last frame of any kind has arrived, and the last new segment.
    pub(super) received_at: Time,
    pub(super) segment_at: Time,
    /// The transfer for which the peer has last sent something useless.
    pub(super) useless_for: Option<Nonce>,
}

/// Whether a peer's binary has flow control (rule W7).
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Release {
    /// The peer has not declared it, although it was asked in this many intervals in which it was
    /// reachable.
    Unknown(u32),
    Current,
    Earlier,
}

/// The whole messages that had left before a mark. Its receipt shows whether they have arrived.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sent {
    pub(super) entries: Option<(ViewNumber, OpNumber)>,
    pub(super) requests: u64,
    pub(super) requests_until: Time,
}

/// Sums of the digests of forwarded requests. They wrap around, because only their difference matters.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Requests {
    pub(super) sent: u64,
    /// When the last whole message has left.
    pub(super) sent_at: Time,
    /// The difference at the last receipt.
    pub(super) missing: u64,
    /// The requests up to this time may be lost.
    pub(super) lost_until: Option<Time>,
    /// The sum for the messages from the peer, now and at its last mark.
    pub(super) taken: u64,
    pub(super) taken_at_mark: u64,
    /// How many of the peer's requests were dropped here, and how many of this replica's the peer has dropped.
    pub(super) dropped_here: u64,
    pub(super) dropped_there: u64,
}

impl Lane {
    pub(super) fn is_sending(&self) -> bool {
        self.supply.feed().is_some() || !self.sender.is_drained()
    }

    /// Forgets a feed once the peer has used its last part.
    pub(super) fn drop_finished_feed(&mut self) {
        let has_ended = self.supply.feed().is_some_and(|feed| feed.next == Next::Nothing);
        if has_ended && self.sender.is_drained() {
            self.supply.drop_feed();
        }
    }

    /// Drops all data for the peer. The protocol asks again for what it still needs.
    pub(super) fn give_up(&mut self, now: Time) {
        self.sender.clear();
        self.supply.drop_feed();
        self.silent_intervals = 0;
        self.requests.lost_until = Some(now);
    }
}

impl Lanes {
    #[inline]
    pub(super) fn find(&self, peer: ReplicaId) -> Option<usize> {
        self.all.iter().position(|lane| lane.peer == peer)
    }

    pub(crate) fn last_segment_from(&self, peer: ReplicaId) -> Time {
        self.find(peer).map_or(Time(0), |index| self.all[index].segment_at)
    }

    pub(crate) fn are_drained(&self) -> bool {
        self.all.iter().all(|lane| lane.sender.is_drained())
    }

    /// A lane affects the replica only once it has sent a mark or holds data.
    #[cfg(feature = "inject")]
    pub(crate) fn fingerprint(&self, hasher: &mut impl core::hash::Hasher) {
        let is_used = |lane: &&Lane| lane.sender.has_sent_a_mark() || !lane.receiver.is_empty();
        for lane in self.all.iter().filter(is_used) {
            hasher.write(alloc::format!("{lane:?}").as_bytes());
        }
    }
}

impl Index<usize> for Lanes {
    type Output = Lane;

    fn index(&self, index: usize) -> &Lane {
        &self.all[index]
    }
}

impl IndexMut<usize> for Lanes {
    fn index_mut(&mut self, index: usize) -> &mut Lane {
        &mut self.all[index]
    }
}

impl Replica {
    /// Returns the state of the data for each peer that this replica has dealt with.
    pub fn flows(&self) -> impl Iterator<Item = PeerFlow> + Clone + '_ {
        self.lanes.all.iter().map(|lane| PeerFlow {
            peer: lane.peer,
            in_flight_bytes: lane.sender.in_flight(),
            window_bytes: lane.sender.window.bytes(self.now.monotonic),
            resent_bytes: lane.sender.resent_bytes,
        })
    }

    /// Returns the index of a peer's lane, which is valid until the next timer.
    #[inline]
    pub(super) fn lane_to(&mut self, peer: ReplicaId) -> usize {
        self.lanes.find(peer).unwrap_or_else(|| self.open_lane(peer))
    }

    #[cold]
    fn open_lane(&mut self, peer: ReplicaId) -> usize {
        self.lanes.opened += 1;
        let stream = self.durability.boot().wrapping_add(self.lanes.opened);
        let window = Window::new(
            self.config.segment_bytes(),
            self.config.limits.segment_bytes_max() as u64,
            self.config.heartbeat_timeout,
        );

        self.lanes.all.push(Lane {
            peer,
            release: if self.has_windows() { Release::Unknown(0) } else { Release::Earlier },
            sender: Sender::new(stream, window),
            wants_mark: false,
            silent_intervals: 0,
            supply: Supply::Replicating,
            log: PeerLog::default(),
            unreadable: None,
            requests: Requests::default(),
            receiver: Receiver::default(),
            received_at: self.now.monotonic,
            segment_at: Time(0),
            useless_for: None,
        });
        self.lanes.all.len() - 1
    }
}
