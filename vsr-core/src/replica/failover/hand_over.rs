//! Hands the primary's role to a chosen replica (rule R12).
//!
//! The primary stops proposing until everything is committed and its successor has the whole log. It then
//! enters the next view that the successor leads, and sends its log for that view to all voters. They enter
//! the view immediately, without votes or timeouts. That also releases the backups from any lease, because
//! its holder has left.
//!
//! On a slow link, committing what is in flight can take minutes, and the primary's own link may be the reason for
//! the handover. So after one timeout it goes ahead without that, if the other voters can start the view
//! without its log. As in a failover, that view may drop uncommitted proposals, and their clients resend them. If the
//! view needs this replica's log, the handover keeps waiting while the log makes progress.

use crate::{
    effect::Effect,
    event::Event,
    id::{Now, OpNumber, ReplicaId, Time},
    message::Body,
    mutation::{Mutation, RuleSwitch},
    quorum::ReplicaSet,
    replica::{Mode, Replica, nonces::WANTS_TO_LEAD, operation::normal::Primary},
};
use alloc::vec::Vec;
use core::cmp::Reverse;

/// Why the primary's role cannot be handed over.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HandOverError {
    /// Only the primary can hand over its role.
    #[error("this replica is not the primary: ask {primary}")]
    NotPrimary {
        /// The current or the next primary.
        primary: ReplicaId,
    },
    /// The requested successor is not a voter, or is unreachable.
    #[error("{id} cannot become primary: it is not a voter, or is unreachable")]
    NotHere {
        /// The requested successor.
        id: ReplicaId,
    },
    /// No other voter is reachable.
    #[error("no other voter is reachable")]
    Nobody,
    /// The successor lacks committed operations, and did not get them within a heartbeat timeout.
    #[error("{id} cannot become primary: it is behind. Let it catch up, or name another voter")]
    Behind {
        /// The successor.
        id: ReplicaId,
    },
    /// The writes in flight made no progress, or the new view did not start in time.
    #[error(
        "{id} has not become primary in time: a disk or a link is slow or stalled. Check which replica leads before you try again"
    )]
    TimedOut {
        /// The successor.
        id: ReplicaId,
    },
}

/// The latest handover of a primary.
#[derive(Clone, Debug)]
pub(crate) enum HandOver {
    None,
    Pending(Pending),
    Failed(HandOverError),
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Pending {
    successor: usize,
    until: Time,
    /// What the successor had acknowledged when this timeout began.
    acked: OpNumber,
    /// The backups that have taken more of the log within this timeout.
    advancing: ReplicaSet,
}

impl HandOver {
    pub(crate) fn is_pending(&self) -> bool {
        matches!(self, Self::Pending(_))
    }

    /// Records that a backup of this view has acknowledged new entries, or has received a part of one.
    #[inline]
    pub(crate) fn note_advance(&mut self, member: usize) {
        if let Self::Pending(pending) = self {
            pending.advancing.insert(member);
        }
    }
}

/// Ignores a failure, which changes nothing in the protocol.
impl core::hash::Hash for HandOver {
    fn hash<H: core::hash::Hasher>(&self, hasher: &mut H) {
        if let Self::Pending(pending) = self {
            pending.hash(hasher);
        }
    }
}

impl Replica {
    /// Starts a handover of the primary's role to `to`, or to the most up-to-date voter if `to` is `None`.
    /// Returns the chosen successor.
    ///
    /// The handover happens once all proposals are committed, or after a heartbeat timeout if the other voters
    /// are a quorum. It fails if the
    /// successor is behind or the log makes no progress, which [`hand_over_failure`](Self::hand_over_failure)
    /// then reports. A backup that names itself asks its primary to hand over.
    ///
    /// # Errors
    /// Returns an error if this replica is not the primary, or if no suitable successor is reachable.
    pub fn hand_over(
        &mut self,
        now: Now,
        to: Option<ReplicaId>,
        effects: &mut Vec<Effect>,
    ) -> Result<ReplicaId, HandOverError> {
        let mut result = Err(HandOverError::Nobody);
        self.within(now, effects, |replica| result = replica.choose_successor(to));
        result
    }

    /// Returns why this primary has given up its latest handover, if it has.
    #[must_use]
    pub fn hand_over_failure(&self) -> Option<HandOverError> {
        let Mode::Primary(primary) = &self.mode else { return None };
        match &primary.hand_over {
            HandOver::Failed(error) => Some(error.clone()),
            HandOver::None | HandOver::Pending(_) => None,
        }
    }

    /// Chooses the successor for [`hand_over`](Self::hand_over), and stops proposing.
    pub(crate) fn choose_successor(
        &mut self,
        to: Option<ReplicaId>,
    ) -> Result<ReplicaId, HandOverError> {
        if to == Some(self.config.replica)
            && matches!(self.mode, Mode::Backup(_))
            && self.has_vote()
        {
            let primary = self.primary_of(self.view);
            let end = self.log.end();
            let view = self.view;
            let after = end.op;
            let hash = end.hash;
            if self.durability.view() == view {
                self.send(
                    primary,
                    Body::GetState { view, after, hash, nonce: WANTS_TO_LEAD, held: None },
                );
            }
            return Ok(self.config.replica);
        }

        if !self.is_primary() {
            return Err(HandOverError::NotPrimary {
                primary: self.id_of(self.primary_of(self.view)),
            });
        }
        if to == Some(self.config.replica) {
            return Ok(self.config.replica);
        }

        let Mode::Primary(primary) = &self.mode else { return Err(HandOverError::Nobody) };
        // A voter that has not answered in this view yet is a candidate too. If it is dead, it
        // never acknowledges the log, and so never gets the role.
        let is_new = |place: usize| {
            primary.progress[place].heard.is_none()
                || self.switched_off(RuleSwitch::HandOverToSilent)
        };
        let may_lead =
            |place: &usize| self.is_heard(*place) || is_new(*place) && self.is_awaited(*place);
        let voters = self.other_voters().filter(may_lead);
        let candidates = voters.filter(|place| to.is_none_or(|id| id == self.id_of(*place)));

        // An older binary comes first (rule L5), then the longest acknowledged log. Among equal
        // voters, the next in view order wins.
        let view_order = |place: usize| (place < self.roles.me, place);
        let best = candidates.max_by_key(|place| {
            (
                Reverse(self.rank_of_binary(*place)),
                primary.progress[*place].acked,
                Reverse(view_order(*place)),
            )
        });
        let Some(successor) = best else {
            return Err(to.map_or(HandOverError::Nobody, |id| HandOverError::NotHere { id }));
        };

        // Requests wait during a handover, so it gets only one timeout.
        let until = self.now.monotonic.after(self.config.heartbeat_timeout);
        if let Mode::Primary(primary) = &mut self.mode {
            let acked = primary.progress[successor].acked;
            let advancing = ReplicaSet::default();
            primary.hand_over = HandOver::Pending(Pending { successor, until, acked, advancing });
        }
        Ok(self.id_of(successor))
    }

    /// Called at the end of each turn. Does nothing unless a successor is chosen.
    pub(crate) fn hand_over_when_ready(&mut self) {
        let Mode::Primary(primary) = &self.mode else { return };
        let HandOver::Pending(pending) = &primary.hand_over else { return };
        let successor = pending.successor;

        // With everything committed and the whole log at the successor, the new view has nothing to
        // fetch and drops no proposal.
        let op = self.log.op();
        let is_settled = self.commit == op
            && self.durability.op() == op
            && primary.progress[successor].acked >= op
            && !primary.abdicated;

        if self.now.monotonic < pending.until {
            if is_settled {
                self.pass_role_to(successor);
            }
            return;
        }

        // A primary cannot return to the view that it has left. So it leaves early only if the next view need not
        // wait for its log, which would take as long as committing.
        match self.count_voters_that_keep_up(primary, pending) {
            Ok(others) if is_settled || others >= self.quorum() => self.pass_role_to(successor),
            Ok(others) if others + 1 == self.quorum() && !self.leaving => self.extend_hand_over(),
            Ok(_) => self.give_up_hand_over(HandOverError::TimedOut { id: self.id_of(successor) }),
            Err(error) => self.give_up_hand_over(error),
        }
    }

    /// Counts the other voters that have the whole log or are getting it. Fails unless the successor is one of them.
    fn count_voters_that_keep_up(
        &self,
        primary: &Primary,
        pending: &Pending,
    ) -> Result<usize, HandOverError> {
        let Pending { successor, advancing, .. } = *pending;
        let id = self.id_of(successor);
        if !self.is_heard(successor) {
            return Err(HandOverError::NotHere { id });
        }
        if self.is_far_behind(primary.progress[successor].acked, pending.acked) {
            return Err(HandOverError::Behind { id });
        }

        let op = self.log.op();
        let keeps_up = |voter: &usize| {
            self.is_heard(*voter)
                && (advancing.contains(*voter) || primary.progress[*voter].acked >= op)
        };
        let can_leave = self.durability.op() == op
            && !primary.abdicated
            && !self.switched_off(RuleSwitch::HandOverOnlyWhenCommitted);

        if can_leave && keeps_up(&successor) {
            Ok(self.other_voters().filter(keeps_up).count())
        } else {
            Err(HandOverError::TimedOut { id })
        }
    }

    /// Whether a successor would step aside, because it needs more than half a timeout for the committed entries at
    /// the rate of the last timeout. Even a fast one may lack the latest entry.
    fn is_far_behind(&self, acked: OpNumber, acked_before: OpNumber) -> bool {
        let missing = self.commit.0.saturating_sub(acked.0);
        let gained = acked.0 - acked_before.0;
        let next_entry = self.log.entry_with(acked.next());
        missing > gained / 2 && next_entry.is_none_or(|entry| entry.last() < self.commit)
    }

    fn extend_hand_over(&mut self) {
        if let Mode::Primary(primary) = &mut self.mode
            && let HandOver::Pending(pending) = &mut primary.hand_over
        {
            pending.until = self.now.monotonic.after(self.config.heartbeat_timeout);
            pending.acked = primary.progress[pending.successor].acked;
            pending.advancing = ReplicaSet::default();
        }
    }

    fn give_up_hand_over(&mut self, error: HandOverError) {
        if let Mode::Primary(primary) = &mut self.mode {
            primary.hand_over = HandOver::Failed(error);
        }
        if self.leaving {
            self.abdicate();
        }
    }

    fn pass_role_to(&mut self, successor: usize) {
        // The view number determines the primary, so the views of other voters are skipped.
        let mut view = self.view.next();
        while self.primary_of(view) != successor {
            view = view.next();
        }
        self.observe(Event::HandedOver { to: self.id_of(successor), view });
        self.enter_view(view);
        self.call_all_voters();
    }

    /// Makes this replica send its log for the view that it just entered to all voters, so that
    /// they follow without a vote.
    pub(crate) fn call_all_voters(&mut self) {
        if let Mode::ViewChange(change) = &mut self.mode {
            change.calls_all = !self.config.mutated(Mutation::HandOverInSecret);
        }
    }
}
