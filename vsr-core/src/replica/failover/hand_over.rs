//! Hands the primary's role to a chosen replica (rule R12).
//!
//! The primary stops proposing until everything is committed and its successor has the whole log. It then
//! enters the next view that the successor leads, and sends its log for that view to all voters. They enter
//! the view immediately, without votes or timeouts. That also releases the backups from any lease, because
//! its holder has left.

use crate::{
    effect::Effect,
    event::Event,
    id::{Now, ReplicaId},
    message::Body,
    mutation::{Mutation, RuleSwitch},
    replica::{Mode, Replica, nonces::WANTS_TO_LEAD},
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
}

impl Replica {
    /// Starts a handover of the primary's role to `to`, or to the most up-to-date voter if `to` is `None`.
    /// Returns the chosen successor.
    ///
    /// The handover happens once all proposals are committed. It is abandoned if that takes longer than a
    /// heartbeat timeout, so check the view for the outcome. A backup that names itself asks its primary to
    /// hand over.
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
            primary.successor = Some((successor, until));
        }
        Ok(self.id_of(successor))
    }

    /// Called at the end of each turn. Does nothing unless a successor is chosen.
    pub(crate) fn hand_over_when_ready(&mut self) {
        let now = self.now.monotonic;
        let op = self.log.op();
        let all_is_committed = self.commit == op && self.durability.op() == op;
        let Mode::Primary(primary) = &mut self.mode else { return };
        let Some((successor, until)) = primary.successor else { return };

        if now >= until {
            primary.successor = None;
            if self.leaving {
                self.abdicate();
            }
            return;
        }

        // With everything committed and the whole log at the successor, the new view has nothing to
        // fetch and drops no proposal.
        if !all_is_committed || primary.progress[successor].acked < op || primary.abdicated {
            return;
        }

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
