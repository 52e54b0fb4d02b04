//! Hands the primary's role to a chosen replica (rule R12).
//!
//! The primary stops proposing until everything is committed and its successor has the whole log. It then
//! enters the next view that the successor leads, and sends its log for that view to all voters. They enter
//! the view immediately, without votes or timeouts. That also releases the backups from any lease, because
//! its holder has left.
//!
//! On a slow link, committing what is in flight can take minutes, and the primary's own link may be the reason for
//! the handover. So after one timeout it goes ahead, and drops its uncommitted entries as it leaves the view.
//! The new view thus never waits for them, whichever other replicas take part. That is safe because only this primary
//! could have committed them in this view, and a later view that keeps them outranks its log. Their clients resend the
//! requests, as after a failover.

use crate::{
    effect::Effect,
    event::{Event, Ignored},
    id::{Now, OpNumber, ReplicaId, Time, ViewNumber},
    message::Body,
    mutation::{Mutation, RuleSwitch},
    nonces::GetStateKind,
    quorum::ReplicaSet,
    replica::{Mode, Replica},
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
    /// The requested successor is not a voter, is unreachable or shutting down, or has a damaged state.
    #[error(
        "{id} cannot become primary: it is not a voter, or is unreachable, stopping or damaged"
    )]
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
    /// The successor would give the role away again at once, because the oldest binary leads during a deploy.
    #[error(
        "{id} cannot stay primary while {older} runs a binary with a lower version: upgrade or stop {older} first"
    )]
    OlderBinary {
        /// The successor.
        id: ReplicaId,
        /// The voter to which the role would go.
        older: ReplicaId,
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
    /// What the successor had acknowledged at the start.
    acked: OpNumber,
    /// The backups that have taken more of the log since the start.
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
    /// The handover happens once all proposals are committed, or else after a heartbeat timeout. It fails if the
    /// successor is behind or the log makes no progress, which [`hand_over_failure`](Self::hand_over_failure) then
    /// reports. A backup that names itself asks its primary to hand over.
    ///
    /// # Errors
    /// Returns an error if this replica is not the primary, if no suitable successor is reachable, or if the successor
    /// would not keep the role.
    pub fn hand_over(
        &mut self,
        now: Now,
        to: Option<ReplicaId>,
        effects: &mut Vec<Effect>,
    ) -> Result<ReplicaId, HandOverError> {
        let mut result = Err(HandOverError::Nobody);
        self.within(now, effects, |replica| {
            result = replica.check_successor_stays(to).and_then(|()| replica.choose_successor(to));
        });
        result
    }

    /// For `vsr-actor`: like [`hand_over`](Self::hand_over), for a primary whose disk holds up the group. Even a newer
    /// binary leads better than that.
    #[doc(hidden)]
    pub fn hand_over_at_any_rate(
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

    /// Handles a backup's request for the role of the primary (rule R12).
    pub(crate) fn on_wants_to_lead(
        &mut self,
        from: usize,
        view: ViewNumber,
    ) -> Result<(), Ignored> {
        if view < self.view {
            return Err(Ignored::OldView);
        }
        if self.rank_of_binary(from) > self.config.version {
            // The sender has a newer binary, and would hand the role back at once (rule L5).
            return Ok(());
        }

        self.choose_successor(Some(self.id_of(from))).map(drop).map_err(|_| Ignored::NotPrimary)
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
                let nonce = GetStateKind::WantsToLead.nonce();
                self.send(primary, Body::GetState { view, after, hash, nonce, held: None });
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

        let Some(successor) = self.best_successor(to) else {
            return Err(to.map_or(HandOverError::Nobody, |id| HandOverError::NotHere { id }));
        };

        // Requests wait during a handover, so the writes in flight get only one timeout.
        let until = self.now.monotonic.after(self.config.heartbeat_timeout);
        if let Mode::Primary(primary) = &mut self.mode {
            let acked = primary.progress[successor].acked;
            let advancing = ReplicaSet::default();
            primary.hand_over = HandOver::Pending(Pending { successor, until, acked, advancing });
        }
        Ok(self.id_of(successor))
    }

    /// Refuses a successor that would give way to an older binary (rule L5).
    fn check_successor_stays(&self, to: Option<ReplicaId>) -> Result<(), HandOverError> {
        let Some(successor) = self.best_successor(to) else { return Ok(()) };
        match self.older_binary_than(successor) {
            Some(older) if !self.switched_off(RuleSwitch::HandOverInVain) => {
                Err(HandOverError::OlderBinary {
                    id: self.id_of(successor),
                    older: self.id_of(older),
                })
            }
            _ => Ok(()),
        }
    }

    /// Returns the voter that this primary would hand over to.
    fn best_successor(&self, to: Option<ReplicaId>) -> Option<usize> {
        let Mode::Primary(primary) = &self.mode else { return None };
        // A voter that has not answered in this view yet is a candidate too. If it is dead, it
        // never acknowledges the log, and so never gets the role.
        let is_new = |place: usize| {
            primary.progress[place].heard.is_none()
                || self.switched_off(RuleSwitch::HandOverToSilent)
        };
        let may_lead =
            |place: &usize| self.is_heard(*place) || is_new(*place) && self.is_awaited(*place);
        let voters =
            self.other_voters().filter(may_lead).filter(|place| !self.has_declined(*place));
        let candidates = voters.filter(|place| to.is_none_or(|id| id == self.id_of(*place)));

        // An older binary comes first (rule L5), then the longest acknowledged log. Among equal
        // voters, the next in view order wins.
        let view_order = |place: usize| (place < self.roles.me, place);
        candidates.max_by_key(|place| {
            (
                Reverse(self.rank_of_binary(*place)),
                primary.progress[*place].acked,
                Reverse(view_order(*place)),
            )
        })
    }

    /// Called at the end of each turn. Does nothing unless a successor is chosen.
    pub(crate) fn hand_over_when_ready(&mut self) {
        let Mode::Primary(primary) = &self.mode else { return };
        let HandOver::Pending(pending) = &primary.hand_over else { return };
        let successor = pending.successor;

        // With everything committed and the whole log at the successor, the new view has nothing to
        // fetch and drops no proposal.
        let op = self.log.op();
        let all_is_committed = self.commit == op && self.durability.op() == op;
        let is_settled =
            all_is_committed && primary.progress[successor].acked >= op && !primary.abdicated;

        let now = self.now.monotonic;
        if now < pending.until {
            if is_settled {
                self.pass_role_to(successor);
            }
            return;
        }

        // While writes are in flight, an obstacle may be only a slow flush or an acknowledgement on its way.
        let may_wait = !all_is_committed
            && !self.leaving
            && now < pending.until.after(self.config.heartbeat_timeout);
        match self.check_hand_over(pending) {
            Ok(()) => self.pass_role_to(successor),
            Err(_) if may_wait => {}
            Err(error) => self.give_up_hand_over(error),
        }
    }

    /// Checks that the successor's view can start, because a primary cannot return to the view that it has left.
    fn check_hand_over(&self, pending: &Pending) -> Result<(), HandOverError> {
        let Mode::Primary(primary) = &self.mode else { return Err(HandOverError::Nobody) };
        let Pending { successor, advancing, .. } = *pending;
        let id = self.id_of(successor);
        if !self.is_heard(successor) {
            return Err(HandOverError::NotHere { id });
        }

        // A successor steps aside if it needs more than half a timeout for the committed entries.
        let acked = primary.progress[successor].acked;
        let missing = self.commit.0.saturating_sub(acked.0);
        let gained = acked.0 - pending.acked.0;
        if missing > gained / 2 {
            return Err(HandOverError::Behind { id });
        }

        let op = self.log.op();
        let keeps_up = |voter: &usize| {
            self.is_heard(*voter)
                && (advancing.contains(*voter) || primary.progress[*voter].acked >= op)
        };
        let has_quorum = keeps_up(&successor)
            && 1 + self.other_voters().filter(keeps_up).count() >= self.quorum();

        // An earlier view may have committed the entries that this one has inherited, so they must not be dropped.
        let can_leave = self.commit >= self.start_op
            && self.durability.op() == op
            && !primary.abdicated
            && !self.switched_off(RuleSwitch::HandOverOnlyWhenCommitted);

        if has_quorum && can_leave { Ok(()) } else { Err(HandOverError::TimedOut { id }) }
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
        self.truncate_above(self.commit);
        self.forget_attempts();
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
