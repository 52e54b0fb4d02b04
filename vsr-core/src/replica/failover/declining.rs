//! Keeps the primary's role from a replica that could not keep it: one that is shutting down, or has
//! [no state](crate::replica::repair::lost_state) (rule C20).
//!
//! Such a replica tells the others in its version messages, so that no handover chooses it. The view number may still
//! make it the next primary. It then passes the role on: it enters the view after that one, and calls all voters into
//! it, as in a handover.
//!
//! Once every voter has had its turn, a replica that is shutting down leads after all. One without a state passes the
//! role on only after a timeout, or a group in which all lack it would change its view as fast as it can write.

use crate::{
    mutation::RuleSwitch,
    nonces::VersionMessage,
    replica::{Mode, Replica},
};

impl Replica {
    /// Whether this replica asks the others not to make it the primary.
    #[inline]
    pub(crate) fn declines_to_lead(&self) -> bool {
        let is_leaving =
            self.leaving && self.has_windows() && !self.switched_off(RuleSwitch::LeaveInSilence);
        is_leaving || !self.has_state()
    }

    /// Tells the other voters whether this replica declines. That is repeated at every heartbeat interval while it does.
    pub(crate) fn announce_willingness(&mut self) {
        let takes_part =
            matches!(self.mode, Mode::Primary(_) | Mode::Backup(_) | Mode::ViewChange(_));
        if takes_part && self.is_member() && self.durability.view() >= self.view {
            for voter in self.other_voters() {
                self.send(voter, self.version_message(VersionMessage::Answer));
            }
        }
    }

    /// For `vsr-actor`: returns whether every other voter declines, or has left after that. A primary that shuts down
    /// then has no successor to wait for.
    #[doc(hidden)]
    #[must_use]
    pub fn all_others_decline(&self) -> bool {
        let is_primary = matches!(self.mode, Mode::Primary(_));
        let has_left = |voter| is_primary && self.declined_last(voter) && !self.is_awaited(voter);
        self.other_voters().all(|voter| self.has_declined(voter) || has_left(voter))
    }

    /// Whether this replica is the next primary, and will not start its view.
    #[inline]
    pub(super) fn declines_view(&self) -> bool {
        self.declines_to_lead()
            && matches!(self.mode, Mode::ViewChange(_))
            && self.primary_of(self.view) == self.roles.me
            && !(self.has_state() && self.has_tried_all_primaries())
            && !self.switched_off(RuleSwitch::LeadAlthoughDeclining)
    }

    /// Whether the next primary, which may be this replica, will not start its view.
    pub(super) fn is_view_declined(&self) -> bool {
        let primary = self.primary_of(self.view);
        let is_other = matches!(self.mode, Mode::ViewChange(_)) && primary != self.roles.me;
        if is_other { self.has_declined(primary) } else { self.declines_view() }
    }

    /// Passes on the role of a view that this replica declines. Called at the end of each turn.
    #[inline]
    pub(crate) fn skip_declined_view(&mut self) {
        if self.declines_view()
            && !self.has_tried_all_primaries()
            && !self.switched_off(RuleSwitch::DeclineInSilence)
        {
            self.skip_view();
        }
    }

    pub(super) fn skip_view(&mut self) {
        if self.view.next().is_within_bounds() && self.follow_into(self.view.next()).is_ok() {
            self.call_all_voters();
            self.send_do_view_change();
        }
    }
}
