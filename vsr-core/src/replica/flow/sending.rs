//! Decides how data leaves: whole, through the stream, or later (rules W1 and W2).

use super::lane::{Release, Sent};
use crate::{
    effect::Effect,
    entry::Entry,
    flow::{frame::Frame, sender::Subject},
    framing::size_hint,
    id::{OpNumber, ReplicaId},
    message::{Body, Message, MessageName},
    mutation::RuleSwitch,
    replica::{Mode, Replica},
    suffix::Suffix,
};

/// A small message has at most this share of a segment, which is 2 KiB.
const SMALL_SHARE: u64 = 16;

impl Replica {
    /// Whether a timer may repeat this many bytes, which then bypass the window.
    pub(crate) fn may_repeat(&self, to: ReplicaId, bytes: u64) -> bool {
        bytes <= self.small_bytes()
            || !self.has_windows()
            || self
                .lanes
                .find(to)
                .is_some_and(|index| self.lanes[index].release == Release::Earlier)
    }

    fn small_bytes(&self) -> u64 {
        self.config.segment_bytes() / SMALL_SHARE
    }

    /// Takes room in a peer's window for entries that the caller sends whole. Returns `false` if there is none, or if
    /// they may not fit into one message.
    pub(crate) fn reserve(&mut self, to: ReplicaId, suffix: &Suffix) -> bool {
        let index = self.lane_to(to);
        let operations = suffix.entries.iter().map(Entry::len).sum();
        let bytes = suffix.entries.iter().map(Entry::bytes).sum();
        self.reserve_hinted(index, operations, bytes, suffix.size_hint())
    }

    /// Like [`reserve`](Self::reserve), for one run of operations with `bytes` in total.
    #[inline]
    pub(super) fn reserve_in(&mut self, index: usize, operations: usize, bytes: usize) -> bool {
        self.reserve_hinted(index, operations, bytes, size_hint(operations, bytes) as u64)
    }

    #[inline]
    fn reserve_hinted(&mut self, index: usize, operations: usize, bytes: usize, hint: u64) -> bool {
        let now = self.now.monotonic;
        let lane = &mut self.lanes.all[index];
        if lane.release == Release::Earlier {
            return true;
        }
        if !self.config.limits.fits_frame(operations, bytes) {
            return false;
        }

        let fits = lane.sender.reserve(now, hint);
        self.lanes.has_work |= lane.sender.is_mark_due(now);
        fits
    }

    /// Sends a new entry to a backup. One that lags, or whose window is full, gets it later from the log.
    #[inline]
    pub(crate) fn send_entry(&mut self, to: usize, entry: &Entry, beat: u64) {
        let index = self.lane_to(self.id_of(to));
        if self.lanes[index].supply.lags_in(self.view) {
            self.lanes.has_work = true;
            return;
        }

        if self.reserve_in(index, entry.len(), entry.bytes())
            || self.switched_off(RuleSwitch::SendBeyondWindow)
        {
            self.lanes[index].log.sent_op = entry.last();
            self.send(to, Body::Prepare { entry: entry.clone(), commit: self.commit, beat });
        } else {
            self.feed_backup(index, OpNumber(entry.first().0 - 1), entry.parent());
        }
    }

    /// A peer that has acknowledged everything needs no mark, so a light load has none.
    #[inline]
    pub(crate) fn note_all_acknowledged(&mut self, peer: ReplicaId) {
        if let Some(index) = self.lanes.find(peer) {
            self.lanes[index].sender.release_unmarked();
        }
    }

    /// Whether a heartbeat may repeat the entries behind `acked`.
    pub(crate) fn may_repeat_entries(&self, to: ReplicaId, acked: OpNumber) -> bool {
        let mut bytes = 0;
        for entry in self.log.entries_after(acked) {
            bytes += size_hint(entry.len(), entry.bytes()) as u64;
            if bytes > self.small_bytes() {
                break;
            }
        }
        self.may_repeat(to, bytes) || self.switched_off(RuleSwitch::RepeatEntries)
    }

    pub(crate) fn count_resent(&mut self, to: ReplicaId, bytes: usize) {
        let index = self.lane_to(to);
        self.lanes[index].sender.resent_bytes += bytes as u64;
    }

    /// Sends a message in segments, which are repeated if they are lost.
    pub(crate) fn stream_to(&mut self, to: ReplicaId, body: Body) {
        let index = self.lane_to(to);
        self.stream(index, self.message(body));
    }

    pub(super) fn stream(&mut self, index: usize, message: Message) {
        #[cfg(feature = "inject")]
        if let Some(streamed) = &mut self.lanes.streamed {
            streamed.push(message.clone());
        }

        self.lanes[index].sender.push(message);
        self.lanes.has_work = true;
        self.lanes.are_busy = true;
    }

    pub(crate) fn has_bytes_in_flight_to(&self, peer: ReplicaId) -> bool {
        self.lanes.find(peer).is_some_and(|index| self.lanes[index].sender.in_flight() > 0)
    }

    pub(crate) fn is_streaming_to(&self, peer: ReplicaId) -> bool {
        self.lanes.find(peer).is_some_and(|index| !self.lanes[index].sender.is_drained())
    }

    /// Reports a message that the host has [loaded](Message::load) for `to`. If it is lost, the replica then
    /// repeats it from memory. A [`Blob`](crate::Blob) that can only be read in order needs this.
    pub fn chunk_loaded(&mut self, to: ReplicaId, message: &Message) {
        if let Some(index) = self.lanes.find(to)
            && let Some(Frame::Segment(mark, segment)) = Frame::of(message)
        {
            self.lanes[index].sender.keep_loaded(mark, segment);
        }
    }

    pub(crate) fn ask_for_receipt(&mut self, peer: ReplicaId) {
        let index = self.lane_to(peer);
        self.lanes[index].wants_mark = true;
        self.lanes.has_work = true;
    }

    /// Sends the receipts, segments and marks of a turn.
    #[cold]
    pub(crate) fn serve_lanes(&mut self) {
        for index in 0..self.lanes.all.len() {
            let lane = &self.lanes[index];
            if lane.release == Release::Earlier {
                continue;
            }
            let is_first_use = lane.release != Release::Current && !lane.sender.has_sent_a_mark();

            self.send_receipt(index);
            self.fill_window(index);
            self.send_mark(index);
            if is_first_use && self.lanes[index].sender.has_sent_a_mark() {
                self.ask_for_release(self.lanes[index].peer);
            }
        }
        self.lanes.has_work = false;
    }

    fn fill_window(&mut self, index: usize) {
        let now = self.now.monotonic;
        let is_obsolete = self.obsolete_messages();
        let lane = &mut self.lanes[index];
        lane.wants_mark |= lane.sender.abandon(is_obsolete);

        loop {
            let sent = self.sent_whole(index);
            let sender = &mut self.lanes[index].sender;
            sender.skip_while(is_obsolete);

            if let Some(segment) = sender.next_segment(now, sent) {
                self.send_frame(index, segment);
            } else if !sender.has_room(now) || !self.continue_feed(index) {
                return;
            }
        }
    }

    /// Selects the messages that this replica would no longer send. They would fill the link for nothing, and a
    /// late log could make a replica with a rolled-back storage lead the same view twice.
    fn obsolete_messages(&self) -> impl Fn(Subject) -> bool + Copy + use<> {
        let view = self.view;
        let is_between_views = matches!(self.mode, Mode::ViewChange(_));
        move |message| match message.name {
            MessageName::Request => message.view < view,
            MessageName::DoViewChange => message.view < view || !is_between_views,
            _ => false,
        }
    }

    fn send_mark(&mut self, index: usize) {
        let now = self.now.monotonic;
        let sent = self.sent_whole(index);
        let lane = &mut self.lanes[index];
        if core::mem::take(&mut lane.wants_mark) || lane.sender.is_mark_due(now) {
            let mark = lane.sender.mark(now, sent);
            self.send_frame(index, Frame::Mark(mark));
        }
    }

    fn sent_whole(&self, index: usize) -> Sent {
        let lane = &self.lanes[index];
        let gets_entries = self.has_announced_view() && !lane.supply.lags_in(self.view);
        Sent {
            entries: gets_entries.then(|| (self.view, self.log.op())),
            requests: lane.requests.sent,
            requests_until: lane.requests.sent_at,
        }
    }

    pub(super) fn has_announced_view(&self) -> bool {
        matches!(&self.mode, Mode::Primary(primary) if primary.announced)
    }

    /// A frame promises nothing, so it need not wait until the current view is durable.
    pub(super) fn send_frame(&mut self, index: usize, frame: Frame) {
        let message = self.host_message(frame.into_body());
        self.out.push(Effect::Send { to: self.lanes[index].peer, message });
    }
}
