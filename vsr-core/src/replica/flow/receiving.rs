//! Takes frames, hands complete messages to the protocol, and writes receipts.

use super::lane::Release;
use crate::{
    event::Ignored,
    flow::{
        frame::{Frame, LogEnd, Mark, Receipt, Segment},
        receiver::Current,
    },
    id::ReplicaId,
    message::{Body, Message, Part},
    mutation::RuleSwitch,
    replica::{Mode, Replica, durability::Formation, failover::failure_timer::Sign},
};

/// Bounds the lanes that replicas outside the membership can open.
const LANES_MAX: usize = 128;

impl Replica {
    #[cold]
    pub(crate) fn on_frame(&mut self, message: &Message) -> Result<(), Ignored> {
        let frame = Frame::of(message).ok_or(Ignored::Malformed)?;
        let admitted = self.admit(message);
        let index = self.admit_frame(message, admitted)?;
        let member = admitted.ok().filter(|_| message.view <= self.view);

        self.lanes[index].release = Release::Current;
        self.lanes[index].received_at = self.now.monotonic;
        self.lanes.has_work = true;

        match frame {
            Frame::Receipt(receipt) => return self.on_receipt(index, member, &receipt),
            Frame::Invitation => return self.on_invitation(message),
            Frame::Mark(mark) => self.on_mark(index, mark),
            Frame::Segment(mark, segment) => {
                self.on_mark(index, mark);
                self.on_segment(index, member, segment);
            }
        }
        self.deliver_from(index);
        Ok(())
    }

    /// Replicas of different epochs exchange logs too. Each message in the stream is checked by itself.
    fn admit_frame(
        &mut self,
        message: &Message,
        admitted: Result<usize, Ignored>,
    ) -> Result<usize, Ignored> {
        if self.durability.formation() == Formation::Unknown {
            return Err(Ignored::NotDurable);
        }

        let has_room = self.lanes.all.len() < LANES_MAX || self.lanes.find(message.from).is_some();
        match admitted {
            Err(
                reason @ (Ignored::OtherCluster | Ignored::OtherGroup | Ignored::OtherIncarnation),
            ) => Err(reason),
            Err(reason) if !has_room || message.from == self.config.replica => Err(reason),
            _ => Ok(self.lane_to(message.from)),
        }
    }

    /// An invitation has the same effects as a `DoViewChange` at a replica that does not read its log.
    fn on_invitation(&mut self, message: &Message) -> Result<(), Ignored> {
        let sender = match self.admit(message) {
            Ok(sender) => sender,
            Err(reason) => return self.on_message_from_outside(message.clone(), reason),
        };
        self.note_heard(sender);

        if sender >= self.roles.voters || !self.has_vote() {
            Err(Ignored::NoVote)
        } else if matches!(self.mode, Mode::Recovering(_)) {
            self.decline_to_lead(sender, message.view);
            Err(Ignored::Recovering)
        } else {
            self.on_do_view_change(sender, message.view, None)
        }
    }

    fn on_mark(&mut self, index: usize, mark: Mark) {
        let lane = &mut self.lanes[index];
        lane.receiver.on_mark(mark);
        lane.requests.taken_at_mark = lane.requests.taken;
    }

    fn on_segment(&mut self, index: usize, member: Option<usize>, segment: Segment) {
        let is_answer = segment.is_answer;
        if !self.lanes[index].receiver.on_segment(segment) {
            return;
        }

        self.lanes[index].segment_at = self.now.monotonic;
        self.lanes.are_busy = true;
        if is_answer {
            self.note_arriving_answer(index);
        } else if let Some(member) = member {
            // Between views, logs are the only messages in a stream besides answers.
            self.note_moving_data(member, Some(Sign::LogArriving));
        }
    }

    /// A message can take longer than any timeout, so its progress counts as a sign of life (rule W6).
    pub(super) fn note_moving_data(&mut self, member: usize, sign: Option<Sign>) {
        if self.switched_off(RuleSwitch::SegmentsAreNoLife) {
            return;
        }

        if let Mode::Primary(primary) = &mut self.mode {
            primary.progress[member].hear(self.now.monotonic);
        } else if let Some(sign) = sign {
            self.postpone_vote(sign);
        }
    }

    /// Counts a segment of a transfer as a sign of life (rule W6). A source that has sent something
    /// useless must not keep the transfer from timing out.
    fn note_arriving_answer(&mut self, index: usize) {
        let lane = &self.lanes[index];
        let is_useless =
            self.transfer.as_ref().is_some_and(|transfer| lane.useless_for == Some(transfer.nonce));
        let has_other = self.feeder().is_some_and(|feeder| feeder != lane.peer);
        if is_useless || has_other || self.switched_off(RuleSwitch::SegmentsAreNoLife) {
            return;
        }

        self.lanes.feeder = Some((lane.peer, self.now.monotonic));
        self.note_arriving_chunk(self.lanes[index].peer);
        self.postpone_vote(Sign::AnswerArriving(self.lanes[index].peer));
    }

    /// Returns the peer whose entries or snapshot are arriving. A second source would only send the same.
    pub(crate) fn feeder(&self) -> Option<ReplicaId> {
        let (peer, at) = self.lanes.feeder?;
        let awaits_storage = self.lanes[self.lanes.find(peer)?].receiver.current.is_some();
        (awaits_storage || self.now.monotonic < at.after(self.config.heartbeat_timeout))
            .then_some(peer)
    }

    /// Continues with the messages that have waited for the storage.
    #[cold]
    pub(crate) fn deliver_waiting(&mut self) {
        self.lanes.await_storage = false;
        for index in 0..self.lanes.all.len() {
            self.deliver_from(index);
        }
    }

    /// The stream stops at a message for which the storage has no room, which in turn stops the sender.
    fn deliver_from(&mut self, index: usize) {
        let bytes_max = self.config.limits.whole_bytes_max().saturating_mul(2);
        while !matches!(self.mode, Mode::Stopped) {
            let receiver = &mut self.lanes[index].receiver;
            let next = receiver
                .current
                .take()
                .or_else(|| receiver.next_message(bytes_max).map(Current::Waiting));
            let unfinished = match next {
                None => return,
                Some(Current::Storing) => self.host_is_busy().then_some(Current::Storing),
                Some(Current::Waiting(message)) => self.deliver(index, message),
            };
            if self.ends_epoch {
                self.enter_next_epoch();
            }

            if unfinished.is_some() {
                self.lanes[index].receiver.current = unfinished;
                self.lanes.await_storage = true;
                return;
            }
            self.lanes[index].receiver.owe_receipt();
            self.lanes.has_work = true;
        }
    }

    fn deliver(&mut self, index: usize, message: Message) -> Option<Current> {
        let peer = self.lanes[index].peer;
        if message.from != peer {
            self.lanes[index].receiver.refuse();
            return None;
        }
        let Body::NewState(answer) = &message.body else {
            let name = message.body.name();
            let result = self.on_protocol_message(message);
            self.report_ignored(peer, name, result);
            return None;
        };

        let result = self.use_answer(&message);
        if result == Err(Ignored::Full) {
            return Some(Current::Waiting(message));
        }
        self.report_ignored(peer, message.body.name(), result);

        let is_chunk = matches!(answer.part, Part::Snapshot(_));
        if result.is_ok() && (is_chunk || self.has_room_to_stage()) {
            self.lanes[index].useless_for = None;
            self.lanes.feeder = Some((peer, self.now.monotonic));
            return (is_chunk && self.host_is_busy()).then_some(Current::Storing);
        }

        self.lanes[index].receiver.refuse();
        self.lanes[index].useless_for = Some(answer.nonce);
        self.lanes.feeder.take_if(|(feeder, _)| *feeder == peer);

        // The source may have mistaken this older feed for its answer, so it is asked again instead
        // of being replaced.
        if let Some(transfer) = &mut self.transfer
            && transfer.source == peer
            && transfer.nonce != answer.nonce
        {
            transfer.asked_at = None;
        }
        None
    }

    /// A feed outlives the transfer that has asked for it. So two kinds of parts need no nonce: entries
    /// of this backup's view, which the hash chain proves, and chunks of the snapshot that is arriving.
    fn use_answer(&mut self, message: &Message) -> Result<(), Ignored> {
        let Body::NewState(answer) = &message.body else { return Err(Ignored::Malformed) };
        let is_asked_for =
            self.transfer.as_ref().is_some_and(|transfer| transfer.nonce == answer.nonce);
        let is_of_own_view = matches!(self.mode, Mode::Backup(_))
            && answer.normal
            && answer.view == self.view
            && message.view == self.view
            && self.transfer.as_ref().is_none_or(|transfer| transfer.view == self.view)
            && self.admit(message).is_ok();

        // Two sources whose parts overlap would both seem useful.
        let is_from_primary = message.from == self.id_of(self.primary_of(answer.view));
        let is_second_source =
            !is_from_primary && self.feeder().is_some_and(|feeder| feeder != message.from);

        match &answer.part {
            Part::Entries(_) if is_second_source => Err(Ignored::NothingNew),
            Part::Entries(suffix) if is_of_own_view => {
                match self.append_fed(message.from, answer.commit, suffix) {
                    // A refusal would restart the feed while its entries are still in flight, and
                    // those would be refused again.
                    Err(Ignored::NothingNew) if is_from_primary => Ok(()),
                    result => result,
                }
            }
            Part::Snapshot(piece) if !is_asked_for => self.continue_snapshot(message.from, piece),
            _ => self.on_protocol_message(message.clone()),
        }
    }

    pub(super) fn send_receipt(&mut self, index: usize) {
        let Some(mut receipt) = self.lanes[index].receiver.take_receipt() else { return };
        receipt.arrived.truncate(self.config.limits.receipt_segments_max());
        let lane = &self.lanes[index];

        let has_other_source =
            self.transfer.is_some() && self.feeder().is_some_and(|feeder| feeder != lane.peer);
        let wants_entries = matches!(self.mode, Mode::Backup(_))
            && self.is_member()
            && self.takes_missing_entries()
            && !has_other_source;
        let end = self.log.end();
        let log_end =
            wants_entries.then_some(LogEnd { view: self.view, op: end.op, hash: end.hash });

        let receipt = Receipt {
            log_end,
            requests: lane.requests.taken_at_mark,
            dropped_requests: lane.requests.dropped_here,
            ..receipt
        };
        self.send_frame(index, Frame::Receipt(receipt));
    }
}
