//! Sends a snapshot or a log without waiting for a request for each part (rule W5).
//!
//! A feed begins with a large answer to a state request, or when a backup falls behind its primary. It
//! ends at the end of the log, or when the peer refuses a part. The peer keeps asking meanwhile, which
//! tells this replica what it must not trim.

use super::supply::{Feed, Next};
use crate::{
    event::Event,
    id::{Hash, Nonce, OpNumber, ReplicaId, ViewNumber},
    message::{Body, Message, NewState, Part},
    mutation::RuleSwitch,
    nonces::NewStateKind,
    replica::{Mode, Replica},
    snapshot::{Held, Piece},
    suffix::Suffix,
};
use alloc::boxed::Box;

/// Chunks stay in memory until the peer has stored them. With their default size, this many fill the largest window.
const OPEN_CHUNKS_MAX: u64 = 32;

impl Next {
    fn behind(part: &Part) -> Self {
        match part {
            Part::Entries(suffix) => Self::Entries { after: suffix.op(), hash: suffix.hash() },
            Part::Snapshot(Piece { header, offset, bytes }) => match offset + bytes.len() {
                offset if offset < header.bytes() => Self::Chunk { offset },
                _ => Self::Entries { after: header.op, hash: header.hash },
            },
        }
    }
}

impl Replica {
    /// Takes note of a state request, and returns whether a feed already has its answer on the way.
    pub(crate) fn feed_covers(
        &mut self,
        peer: ReplicaId,
        (view, nonce): (ViewNumber, Nonce),
        after: OpNumber,
        held: Option<&Held>,
    ) -> bool {
        self.note_transfer_nonce(peer, nonce);
        let is_own_view = view == self.view && self.has_announced_view();
        let repeats = self.switched_off(RuleSwitch::RepeatAnswers);

        let index = self.lane_to(peer);
        let lane = &mut self.lanes[index];
        let is_idle = lane.sender.is_drained() && lane.sender.has_room(self.now.monotonic);
        let Some(feed) = lane.supply.feed_mut().filter(|_| !is_idle && !repeats) else {
            return false;
        };

        // The peer accepts a snapshot's chunks and its primary's entries under any nonce.
        feed.snapshot.take_if(|snapshot| snapshot.op() <= after);
        let is_same_data = match &feed.snapshot {
            Some(snapshot) => held.is_some_and(|held| held.digest == snapshot.header().digest),
            None => is_own_view && feed.view == view,
        };
        if feed.nonce != nonce && !is_same_data {
            return false;
        }

        lane.silent_intervals = 0;
        let offset = held.map_or(0, |held| held.offset);
        match feed.snapshot.clone() {
            Some(snapshot) => self.keep_for(peer, snapshot.op(), Some((snapshot, offset))),
            None => self.keep_for(peer, after, None),
        }
        true
    }

    /// Returns the size of the entries in an answer. A feed begins with a small part, because the peer may have asked
    /// several replicas, and can refuse only a complete message.
    pub(crate) fn first_part_bytes_max(&self, to: ReplicaId) -> usize {
        let bytes_max = self.config.limits.transfer_bytes_max;
        if self.may_repeat(to, bytes_max as u64) {
            return bytes_max;
        }
        bytes_max.min(self.config.segment_bytes() as usize)
    }

    /// Answers a state request. A large answer begins a feed.
    pub(crate) fn send_state(&mut self, to: ReplicaId, answer: NewState) {
        let index = self.lane_to(to);
        if self.lanes[index].supply.feed().is_some() {
            self.lanes[index].give_up(self.now.monotonic);
        }

        let (bytes, snapshot) = match &answer.part {
            Part::Entries(suffix) => (suffix.size_hint(), None),
            Part::Snapshot(piece) => {
                (piece.header.bytes(), self.snapshot_with(piece.header.digest).cloned())
            }
        };
        if self.may_repeat(to, bytes) {
            if self.lanes[index].supply.lags_in(self.view) {
                self.ask_for_receipt(to);
            }
            return self.send_to(to, Body::NewState(Box::new(answer)));
        }

        if let Part::Snapshot(piece) = &answer.part
            && let Some((digest, until)) = self.lanes[index].unreadable
            && digest == piece.header.digest
            && self.now.monotonic < until
        {
            return;
        }

        let feed = Feed { snapshot, ..self.feed_behind(&answer) };
        self.begin_feed(index, feed);
        self.count_sent_entries(index, &answer.part);
        self.stream_to(to, Body::NewState(Box::new(answer)));

        // The peer may have asked several replicas, and will refuse all but one.
        self.lanes[index].sender.window.forget();
        self.lanes[index].log.is_busy = true;
    }

    /// Withholds the snapshot until the peer has turned to another source. Each new attempt would send the
    /// readable segments, which the peer takes for progress.
    pub(crate) fn give_up_unreadable_feed(&mut self, peer: ReplicaId) {
        let now = self.now.monotonic;
        let Some(index) = self.lanes.find(peer) else { return };

        let feed = self.lanes[index].supply.feed();
        if let Some(snapshot) = feed.and_then(|feed| feed.snapshot.clone()) {
            let until = now.after(self.patience(snapshot.header().bytes()) * 2);
            self.lanes[index].unreadable = Some((snapshot.header().digest, until));
        }
        self.lanes[index].give_up(now);
    }

    /// Sends a backup the entries that follow a point of its log, in place of `Prepare` messages.
    #[cold]
    pub(super) fn feed_backup(&mut self, index: usize, base: OpNumber, base_hash: Hash) {
        let part = Part::Entries(Suffix { base, base_hash, ..Suffix::default() });
        let answer = self.answer_in_own_view(NewStateKind::Unasked.nonce(), part);
        self.begin_feed(index, self.feed_behind(&answer));
    }

    fn feed_behind(&self, answer: &NewState) -> Feed {
        let empty = NewState { part: Part::Entries(Suffix::default()), ..*answer };
        let stops = self.switched_off(RuleSwitch::OnePartPerRequest);
        Feed {
            answer: self.message(Body::NewState(Box::new(empty))),
            view: answer.view,
            nonce: answer.nonce,
            snapshot: None,
            next: if stops { Next::Nothing } else { Next::behind(&answer.part) },
        }
    }

    fn begin_feed(&mut self, index: usize, feed: Feed) {
        let led_view = self.has_announced_view().then_some(self.view);
        self.lanes[index].supply.begin_feed(feed, led_view);
        self.lanes.has_work = true;
    }

    fn answer_in_own_view(&self, nonce: Nonce, part: Part) -> NewState {
        NewState {
            view: self.view,
            nonce,
            normal: true,
            start_op: self.start_op,
            commit: self.commit,
            part,
        }
    }

    /// Puts the next part of a feed into the stream. Returns `false` if there is none now.
    pub(super) fn continue_feed(&mut self, index: usize) -> bool {
        let lane = &self.lanes[index];
        let has_room = lane.sender.open_bytes() / OPEN_CHUNKS_MAX
            < self.config.limits.transfer_bytes_max as u64;
        let may_continue = |feed: &&Feed| has_room || !matches!(feed.next, Next::Chunk { .. });
        let Some(feed) = lane.supply.feed().filter(may_continue).cloned() else { return false };

        let answer = self.next_answer(index, &feed);
        let has_more = answer.is_some();
        let next = match answer {
            Some((message, next)) => {
                self.stream(index, message);
                next
            }
            None => self.end_feed(index, &feed),
        };

        let lane = &mut self.lanes[index];
        if let Some(feed) = lane.supply.feed_mut() {
            feed.next = next;
        }
        lane.drop_finished_feed();
        has_more
    }

    /// Returns what is left of a feed that has no part now. A primary returns to `Prepare` only when the backup
    /// can take that, and feeds it new entries until then.
    fn end_feed(&mut self, index: usize, feed: &Feed) -> Next {
        let end = self.log.end();
        let has_caught_up = self.has_announced_view()
            && feed.view == self.view
            && feed.next == Next::Entries { after: end.op, hash: end.hash };
        if !has_caught_up {
            return Next::Nothing;
        }

        let lane = &mut self.lanes[index];
        if lane.log.is_busy {
            return feed.next;
        }
        lane.supply.resume_entries();
        Next::Nothing
    }

    /// Returns the next part of a feed. It is what a request would get now, or would have got
    /// together with the first answer.
    fn next_answer(&mut self, index: usize, feed: &Feed) -> Option<(Message, Next)> {
        let Body::NewState(first) = &feed.answer.body else { return None };
        let is_own_view = feed.view == self.view && self.serves_its_view();
        let is_unasked = NewStateKind::of(feed.nonce) == NewStateKind::Unasked;
        if matches!(self.mode, Mode::Recovering(_)) || is_unasked && !is_own_view {
            return None;
        }

        // Uncommitted entries belong to one view (rule P5).
        let until = if is_own_view { self.log.op() } else { first.commit };
        let part = self.next_part(index, feed, until)?;
        let next = Next::behind(&part);
        self.count_sent_entries(index, &part);

        let message = if is_own_view {
            self.message(Body::NewState(Box::new(self.answer_in_own_view(feed.nonce, part))))
        } else {
            Message { body: Body::NewState(Box::new(NewState { part, ..**first })), ..feed.answer }
        };
        Some((message, next))
    }

    fn next_part(&mut self, index: usize, feed: &Feed, until: OpNumber) -> Option<Part> {
        let to = self.lanes[index].peer;
        let bytes_max = self.config.limits.transfer_bytes_max;
        match feed.next {
            Next::Nothing => None,
            Next::Chunk { offset } => {
                let piece = feed.snapshot.as_ref()?.piece(offset, bytes_max);
                self.observe(Event::PieceSent { to, op: piece.header.op, offset });
                Some(Part::Snapshot(piece))
            }
            Next::Entries { after, .. } if self.snapshot_replaces_requests(after) => None,
            Next::Entries { after, hash } => {
                // No entry is acknowledged before its whole message has arrived, so a message takes
                // only a part of the window.
                let share = self.lanes[index].sender.window.bytes(self.now.monotonic) / 8;
                let (log, start) = self.log_behind(after, hash)?;
                let suffix = log.suffix(start, until, bytes_max.min(share as usize));

                let op = suffix.entries.last()?.last();
                self.observe(Event::NewStateSent { to, after, op });
                Some(Part::Entries(suffix))
            }
        }
    }

    fn count_sent_entries(&mut self, index: usize, part: &Part) {
        let Part::Entries(suffix) = part else { return };
        let lane = &mut self.lanes[index];

        let repeated = suffix.entries.iter().filter(|entry| entry.last() <= lane.log.sent_op);
        lane.sender.resent_bytes += repeated.map(|entry| entry.bytes() as u64).sum::<u64>();
        lane.log.sent_op = lane.log.sent_op.max(suffix.op());
    }
}
