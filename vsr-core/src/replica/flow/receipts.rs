//! Acts on receipts, and repeats marks while one is due (rule W3).

use super::{lane::Sent, supply::Next};
use crate::{
    event::{Event, Ignored},
    flow::{
        frame::Receipt,
        receiver::Receiver,
        sender::{Receipted, Used},
    },
    id::{OpNumber, ReplicaId},
    mutation::RuleSwitch,
    replica::{Mode, Replica, failover::failure_timer::Sign},
};

impl Replica {
    /// `member` is the sender's index, if it is a member that is not in a later view.
    pub(super) fn on_receipt(
        &mut self,
        index: usize,
        member: Option<usize>,
        receipt: &Receipt,
    ) -> Result<(), Ignored> {
        let now = self.now.monotonic;
        let lane = &mut self.lanes[index];
        let receipted = lane.sender.on_receipt(now, receipt).ok_or(Ignored::StaleNonce)?;

        lane.silent_intervals = 0;
        if receipted.has_refused {
            lane.give_up(now);
        }
        lane.drop_finished_feed();

        if let Some(member) = member.filter(|_| receipted.has_used_segments) {
            let sign = self.sign_in(member, &receipted);
            self.note_moving_data(member, sign);

            // A replica that recovers or joins takes segments too, but could not help to start a view.
            let is_backup = receipt.log_end.is_some_and(|end| end.view == self.view);
            if is_backup && let Mode::Primary(primary) = &mut self.mode {
                primary.hand_over.note_advance(member);
            }
        }
        self.check_requests(index, receipt, &receipted);
        if self.has_announced_view() {
            self.check_entries(index, receipt, receipted.note);
        }
        Ok(())
    }

    /// Between views, a stream has only answers and this replica's log. An answer belongs to the peer's transfer,
    /// which may take any time, so it postpones no vote here (rule C19).
    fn sign_in(&self, to: usize, receipted: &Receipted<Sent>) -> Option<Sign> {
        if self.switched_off(RuleSwitch::WaitForSlowPrimary) {
            return Some(Sign::LogLeaving { to, is_link_fast: true });
        }

        let is_link_fast = receipted.others? == Used::Whole || receipted.has_opened_window;
        Some(Sign::LogLeaving { to, is_link_fast })
    }

    /// Continues a backup's entries from the end of its log, if some were lost or withheld.
    fn check_entries(&mut self, index: usize, receipt: &Receipt, sent: Sent) {
        let ignores_loss = self.switched_off(RuleSwitch::IgnoreLostEntries);
        let log_end = receipt.log_end.filter(|end| end.view == self.view);
        let lane = &mut self.lanes[index];
        lane.log.arrived_op = log_end.map(|end| end.op);
        lane.log.is_busy = log_end.is_none() || !receipt.arrived.is_empty();
        if lane.supply.feed().is_some() {
            return;
        }

        let sent_op = sent.entries.filter(|(view, _)| *view == self.view).map(|(_, op)| op);
        let Some(end) = log_end else {
            // The backup wants no entries now. It would drop new ones, and then have to fetch them.
            if sent_op.is_some() {
                lane.supply.wait(self.view);
            }
            return;
        };

        let has_lost = Some(end.op) < sent_op && !ignores_loss;
        let lags = has_lost || lane.supply.lags_in(self.view);
        // A backup that refuses the same entries again must not cause a busy loop.
        if lags && lane.log.rewound_to.replace(end.op) != Some(end.op) {
            let to = lane.peer;
            if has_lost {
                self.observe(Event::Retransmitted { to, after: end.op });
            }
            self.feed_backup(index, end.op, end.hash);
        }
    }

    /// Asks whether an entry has arrived, unless a new receipt shows that it only waits for the peer's disk.
    pub(crate) fn check_arrival(&mut self, peer: ReplicaId, op: OpNumber) {
        let index = self.lane_to(peer);
        if self.lanes[index].log.arrived_op.take() < Some(op) {
            self.ask_for_receipt(peer);
        }
    }

    /// Runs at every heartbeat interval, after the protocol has asked for its receipts.
    pub(crate) fn repeat_marks(&mut self) {
        for index in 0..self.lanes.all.len() {
            self.repeat_mark(index);
        }

        let now = self.now.monotonic;
        let patience = self.patience(u64::MAX);
        self.lanes.all.retain_mut(|lane| {
            let is_quiet = now >= lane.received_at.after(patience);
            if is_quiet && !lane.receiver.is_empty() {
                lane.receiver = Receiver::default();
            }
            !is_quiet || lane.is_sending() || self.config.members.contains(&lane.peer)
        });
        self.lanes.are_busy =
            self.lanes.all.iter().any(|lane| lane.is_sending() || !lane.receiver.is_empty());
    }

    fn repeat_mark(&mut self, index: usize) {
        let marks_once = self.switched_off(RuleSwitch::MarkOnce);
        let lane = &mut self.lanes[index];
        lane.log.rewound_to = None;

        let lags = matches!(self.mode, Mode::Primary(_)) && lane.supply.lags_in(self.view);
        lane.wants_mark = (lane.wants_mark || lags || lane.is_sending()) && !marks_once;
        if !lane.wants_mark {
            return;
        }

        // An old snapshot takes space, so it is kept only as long as the peer would keep its part.
        let reached = match lane.supply.feed().map(|feed| feed.next) {
            Some(Next::Chunk { offset }) => offset,
            _ => u64::MAX,
        };
        let silence = self.config.heartbeat_interval * lane.silent_intervals;
        lane.silent_intervals += 1;
        if silence > self.patience(reached) {
            self.lanes[index].give_up(self.now.monotonic);
        }

        self.lanes.has_work = true;
        self.check_release(index);
    }
}
