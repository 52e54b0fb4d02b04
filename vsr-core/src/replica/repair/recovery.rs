//! Recovers a log that was lost, because it was in memory during a crash or the storage was damaged (VRR
//! §4.3, rules F8–F11).
//!
//! The replica's view is durable, so it only needs a log that contains everything it acknowledged before the
//! loss. The primary of a view has everything acknowledged in that view, and the view's log has everything
//! committed earlier. The replica therefore fetches the log of a view at or above its own, at least up to the
//! primary's op-number *after* the loss. The nonce proves that the response is that recent. Until the whole
//! log is installed, in one write, the replica neither votes nor serves.
//!
//! `Recovery` is repeated at every heartbeat interval. After a timeout a new round begins with a new nonce,
//! because the view may have ended. A replica that is itself recovering reports that, and does not count as a
//! response. While the log is being fetched, the primary counts the state requests as answers to its
//! heartbeats.

use super::log_loss::{RecoveringPeers, Report};
use crate::{
    event::{Event, Ignored},
    id::{Nonce, OpNumber, ReplicaId, ViewNumber},
    message::{Body, RecoveryResponse, Standing},
    mutation::{Mutation, RuleSwitch},
    quorum::logs_needed,
    replica::{Mode, Replica},
    stop::StopReason,
};
use alloc::{boxed::Box, vec, vec::Vec};

/// The state of a replica that is recovering its log.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Recovering {
    /// The nonce of this round. Responses to earlier rounds are stale.
    nonce: Nonce,
    /// The answers of this round, by sender.
    answers: Vec<Option<RecoveryAnswer>>,
    peers: RecoveringPeers,
    /// Whether the replica still has its committed entries. Otherwise its log is empty.
    pub(crate) keeps_committed: bool,
    /// The record is as old as the log, and may miss views that were promised (rule F13).
    pub(crate) forgot_views: bool,
}

impl Recovering {
    fn new(replicas: usize) -> Self {
        Self {
            nonce: Nonce(0),
            answers: Vec::new(),
            peers: RecoveringPeers::new(replicas),
            keeps_committed: false,
            forgot_views: false,
        }
    }

    /// Creates the state of a running replica that has learned of its rollback.
    pub(crate) fn after_rollback(replicas: usize) -> Self {
        Self { keeps_committed: true, forgot_views: true, ..Self::new(replicas) }
    }
}

/// The response of a replica in normal operation.
#[derive(Clone, Copy, Debug, Hash)]
struct RecoveryAnswer {
    view: ViewNumber,
    /// The op-number, if the sender is the primary.
    op: Option<OpNumber>,
}

impl Replica {
    /// Whether a recovering replica handles this message. A learner has promised nothing, so it may follow
    /// any primary and fetch that view's log (rule R8).
    pub(crate) fn concerns_recovery(&self, body: &Body) -> bool {
        match body {
            Body::Bootstrap(_)
            | Body::Recovery { .. }
            | Body::RecoveryResponse(_)
            | Body::NewState(_) => true,
            Body::Prepare { .. } | Body::Commit { .. } => !self.has_vote(),
            _ => false,
        }
    }

    /// Starts recovery. With `rolled_back`, the record may be stale too.
    pub(crate) fn recover(&mut self, rolled_back: bool) {
        if self.mutated(Mutation::RejoinWithoutLog) {
            self.durability.reset();
            self.durability.record_changed();
            return self.rejoin();
        }

        let recovering =
            Recovering { forgot_views: rolled_back, ..Recovering::new(self.replicas()) };
        self.mode = Mode::Recovering(Box::new(recovering));
        // The other voters are too few to give enough responses, so waiting would never end.
        if self.has_vote() && self.recovery_needs() > self.replicas() - 1 {
            return self.stop_for_memory_loss(&[self.roles.me]);
        }
        self.begin_round();
    }

    /// Returns the number of responses needed. With fewer logs left, no view could start either.
    fn recovery_needs(&self) -> usize {
        logs_needed(self.replicas())
    }

    /// Starts a new round. It aborts any transfer, whose view may have ended.
    pub(crate) fn begin_round(&mut self) {
        // A fresh nonce keeps responses from before the loss out of this round (rule F8).
        let nonce = self.draw_identity();
        let replicas = self.replicas();
        let nonce = if self.mutated(Mutation::ReuseNonce) { 1 } else { nonce };
        self.abort_transfer();

        let Mode::Recovering(recovering) = &mut self.mode else { return };
        recovering.nonce = Nonce(nonce);
        recovering.answers = vec![None; replicas];
        if let Some(lost) = recovering.peers.next_round() {
            return self.stop_for_memory_loss(&lost);
        }

        self.observe(Event::RecoveryStarted { view: self.view });
        self.start_failure_timer();
        self.timers.repeat_at = self.now.monotonic.after(self.config.heartbeat_interval);
        self.send_recovery();
    }

    /// Repeats the pending request. Runs at every heartbeat interval until the round ends.
    pub(crate) fn ask_again(&mut self) {
        if self.transfer.is_some() {
            self.fetch_again();
        } else {
            self.send_recovery();
        }
    }

    /// Repeats the request to a replica that waits for this one to lead a view, so that it votes at once (rule C19).
    /// This replica is otherwise silent for as long as it fetches a log.
    pub(crate) fn decline_to_lead(&mut self, to: usize, view: ViewNumber) {
        let Mode::Recovering(recovering) = &self.mode else { return };
        let is_silent = self.transfer.as_ref().is_some_and(|transfer| transfer.view < view)
            && !self.switched_off(RuleSwitch::WaitForSlowPrimary);

        if is_silent
            && self.primary_of(view) == self.roles.me
            && self.durability.view() >= self.view
        {
            self.send(to, Body::Recovery { nonce: recovering.nonce, boot: self.durability.boot() });
        }
    }

    fn send_recovery(&mut self) {
        let Mode::Recovering(recovering) = &self.mode else { return };
        let nonce = recovering.nonce;
        // The request names this replica's view, which must survive a crash (rule F1).
        if self.durability.view() < self.view {
            return;
        }

        if !self.has_vote() {
            return self.ask_for_any_log();
        }

        let boot = self.durability.boot();
        self.broadcast(|| Body::Recovery { nonce, boot });
    }

    /// A learner needs no responses, and fetches a log directly.
    fn ask_for_any_log(&mut self) {
        let view = self.view_to_fetch(self.view);
        let source = self.id_of(self.primary_of(view));
        if self.begin_transfer(view, source) {
            self.fetch();
        }
    }

    /// Handles a recovery request. Only a replica in normal operation gives a response that counts.
    pub(crate) fn on_recovery(
        &mut self,
        from: usize,
        view: ViewNumber,
        nonce: Nonce,
        boot: u64,
    ) -> Result<(), Ignored> {
        self.observe(Event::RecoveryReceived { from: self.id_of(from), view });

        if matches!(self.mode, Mode::Recovering(_)) {
            self.note_recovering_peer(from, boot);
            // A replica that is already fetching needs no more responses, so it must not be counted as lost.
            if self.transfer.is_some() && !self.mutated(Mutation::CountFetching) {
                return Err(Ignored::Recovering);
            }
            return self.answer_recovering_peer(from, nonce);
        }

        self.votes.remove(from);
        self.reset_progress(from);

        // The sender cannot recover into a view below its own, so this replica moves up to that
        // view (rule F10).
        let ignore_view = self.mutated(Mutation::IgnoreRecoveryView)
            || self.mutated(Mutation::RecoverFromAnyPrimary);
        if view > self.view && !ignore_view {
            self.follow_into(view)?;
        }
        self.note_lost_log(from);

        // Between views, a replica cannot tell which log the next view will have.
        let answers = self.serves_its_view() || self.mutated(Mutation::AnswerBetweenViews);
        if answers {
            let standing = match &self.mode {
                Mode::Primary(_) => Standing::Primary { op: self.log.op() },
                _ => Standing::Backup,
            };
            self.send(from, Body::RecoveryResponse(Box::new(RecoveryResponse { nonce, standing })));
        }

        // A silent primary may have been rolled back to a record older than the view that it led (rule F13).
        let is_leaving = matches!(self.mode, Mode::ViewChange(_)) || self.votes.has(self.roles.me);
        if (view == self.view || is_leaving) && from == self.primary_of(self.view) {
            self.leave_lost_primary(from);
        }

        if answers { Ok(()) } else { Err(Ignored::NotNormal) }
    }

    /// Votes to leave a view whose primary has lost its log, and so can neither start nor continue it (rule
    /// C13).
    fn leave_lost_primary(&mut self, primary: usize) {
        if !self.mutated(Mutation::WaitForLostPrimary) {
            self.leave_without(primary);
        }
    }

    pub(crate) fn on_recovery_response(
        &mut self,
        from: usize,
        view: ViewNumber,
        body: RecoveryResponse,
    ) -> Result<(), Ignored> {
        let sender = self.id_of(from);
        let Mode::Recovering(recovering) = &mut self.mode else { return Err(Ignored::StaleNonce) };
        if body.nonce != recovering.nonce {
            return Err(Ignored::StaleNonce);
        }

        let op = match body.standing {
            Standing::Recovering { boot, heard } => {
                return self.on_recovering_peer(from, view, boot, &heard);
            }
            Standing::Primary { op } => Some(op),
            Standing::Backup => None,
        };

        // This response may have been sent before its sender lost its log too.
        if recovering.peers.heard_in_round(from) {
            return Err(Ignored::Recovering);
        }
        if self.transfer.is_some() {
            return Err(Ignored::NothingNew);
        }

        recovering.answers[from] = Some(RecoveryAnswer { view, op });
        self.observe(Event::RecoveryResponseReceived { from: sender, view, op });
        self.begin_recovery();
        Ok(())
    }

    /// Starts fetching once there are enough responses, including one from the primary of their highest view.
    fn begin_recovery(&mut self) {
        let Mode::Recovering(recovering) = &self.mode else { return };
        let answers = || recovering.answers.iter().flatten();
        let Some(highest) = answers().map(|answer| answer.view).max() else { return };
        // A view below this replica's own may lack entries that it has acknowledged (rule F10).
        if answers().count() < self.recovery_needs() || highest < self.view {
            return;
        }

        let any_primary = self.mutated(Mutation::RecoverFromAnyPrimary);
        if recovering.forgot_views && !self.mutated(Mutation::TrustOldRecord) {
            return self.leave_forgotten_views(highest);
        }

        // Only the primary of the highest view is sure to have everything that this replica
        // acknowledged. A deposed primary may not (rule F8).
        let best = answers()
            .filter(|answer| answer.view == highest || any_primary)
            .filter_map(|answer| answer.op.map(|op| (answer.view, op)))
            .max();
        let Some((view, op)) = best else { return };

        self.observe(Event::RecoveryTargetKnown { view, op });
        self.start_failure_timer();
        if self.begin_transfer(view, self.id_of(self.primary_of(view)))
            && let Some(transfer) = &mut self.transfer
        {
            transfer.target = op;
            self.fetch();
        }
    }

    /// Records that another replica is also recovering, and checks whether too many are.
    fn on_recovering_peer(
        &mut self,
        from: usize,
        view: ViewNumber,
        boot: u64,
        heard: &[(ReplicaId, u64)],
    ) -> Result<(), Ignored> {
        self.note_recovering_peer(from, boot);
        let voters = &self.config.members[..self.roles.voters];
        let position = |id: &ReplicaId| voters.iter().position(|member| member == id);
        let heard = heard.iter().filter_map(|(id, boot)| Some((position(id)?, *boot))).collect();

        let me = self.roles.me;
        let needs = self.recovery_needs();
        let one_round = self.mutated(Mutation::StopAfterOneRound);
        let counts_recovering = self.mutated(Mutation::CountRecovering);

        let Mode::Recovering(recovering) = &mut self.mode else { return Err(Ignored::StaleNonce) };
        recovering.peers.report(from, Report { boot, heard });
        if let Some(replicas) = recovering.peers.judge(me, needs, one_round) {
            self.observe(Event::MemoryLossProven { replicas });
        } else if counts_recovering {
            recovering.answers[from] = Some(RecoveryAnswer { view, op: None });
            self.begin_recovery();
        }
        Ok(())
    }

    fn stop_for_memory_loss(&mut self, lost: &[usize]) {
        let recovering = lost.iter().map(|index| self.id_of(*index)).collect();
        let needed = self.recovery_needs();
        let replicas = self.replicas();
        self.stop(StopReason::MemoryLost { recovering, needed, replicas });
    }

    fn note_recovering_peer(&mut self, from: usize, boot: u64) {
        let Mode::Recovering(recovering) = &mut self.mode else { return };
        recovering.answers[from] = None;
        recovering.peers.note(from, boot);
    }

    fn answer_recovering_peer(&mut self, to: usize, nonce: Nonce) -> Result<(), Ignored> {
        if self.durability.view() < self.view {
            return Err(Ignored::NotDurable);
        }

        let Mode::Recovering(recovering) = &self.mode else { return Err(Ignored::NotNormal) };
        let heard = recovering.peers.heard().map(|(peer, boot)| (self.id_of(peer), boot)).collect();
        let standing = Standing::Recovering { boot: self.durability.boot(), heard };
        self.send(to, Body::RecoveryResponse(Box::new(RecoveryResponse { nonce, standing })));
        Ok(())
    }
}
