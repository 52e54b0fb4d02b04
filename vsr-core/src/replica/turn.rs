//! The end of a turn: the order in which the replica acts on the turn's inputs, and when the next turn is
//! due.

use super::{Mode, Replica, durability::Formation};
use crate::{
    effect::Effect,
    id::{Now, Time},
};
use alloc::vec::Vec;

impl Replica {
    /// Ends a turn. Its requests become one entry, its acknowledgements one message and its changes one
    /// write. Committed operations are then passed to the state machine.
    ///
    /// # Panics
    /// Panics in the same cases as [`step`](Self::step).
    pub fn end_turn(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.within(now, effects, |replica| {
            replica.resume_heartbeats_if_busy();

            // A host whose writes are durable at once may need several passes, because a write can
            // allow an acknowledgement or a commit.
            loop {
                // Committing comes first: it frees the pipeline, and this turn's messages then
                // carry the new commit-number.
                replica.advance_commit();
                if replica.ends_epoch {
                    replica.enter_next_epoch();
                    if matches!(replica.mode, Mode::Stopped) {
                        return;
                    }
                }

                // A handover stops proposals, so it is decided before them.
                if replica.logs_results() {
                    replica.give_way_to_older_binary();
                }
                replica.hand_over_when_ready();
                replica.skip_declined_view();

                replica.propose();
                replica.acknowledge();
                replica.answer_probe();
                if !replica.reads.is_empty() {
                    replica.ask_for_reads();
                }
                replica.forward();
                replica.notify_commit();

                // A new proposal, or a request that waits for one, ends an idle period.
                replica.resume_heartbeats_if_busy();

                if !replica.writes_at_once {
                    replica.flush();
                    break;
                }
                if !replica.write_at_once() {
                    break;
                }
            }

            if matches!(replica.mode, Mode::Stopped) {
                return;
            }

            if replica.lanes.has_work {
                replica.serve_lanes();
            }

            // Reads are served after the commits, so that they need not wait for another turn.
            replica.commit_operations();
            if !replica.reads.is_empty() {
                replica.serve_reads();
            }
        });
    }

    /// Same as [`end_turn`](Self::end_turn).
    ///
    /// # Panics
    /// Panics in the same cases as [`step`](Self::step).
    #[deprecated(note = "use `end_turn`: backups no longer defer applying")]
    pub fn end_turn_deferring(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.end_turn(now, effects);
    }

    /// Always returns `false`.
    #[deprecated(note = "backups no longer defer applying")]
    #[must_use]
    pub fn has_deferred(&self) -> bool {
        false
    }

    /// Writes the changes for a host whose writes are durable at once, and runs the actions that depend on
    /// them. Returns whether the turn needs another pass.
    fn write_at_once(&mut self) -> bool {
        let views_are_durable = self.durability.formation() == Formation::Formed
            && self.durability.view() == self.view
            && self.durability.log_view() == Some(self.log_view);
        let Some(before) = self.flush_at_once() else { return false };
        self.on_durable(before);

        let needs_another_pass = match self.mode {
            Mode::Stopped => false,
            // Only new entries became durable, so an acknowledgement is all that follows.
            Mode::Backup(_) if views_are_durable => {
                self.acknowledge();
                self.ends_epoch || !self.durability.is_clean()
            }
            // The primary cannot commit before the backups respond.
            Mode::Primary(_) if views_are_durable && self.replicas() > 1 => {
                !self.durability.is_clean()
            }
            _ => true,
        };

        self.write_last_if_mutated();
        needs_another_pass
    }

    /// Returns when the host must next report [`Input::Timer`](crate::Input::Timer). A time in the past means
    /// that work is left, and that the host should run another turn.
    #[must_use]
    #[inline]
    pub fn deadline(&self) -> Time {
        if matches!(self.mode, Mode::Stopped) {
            Time(u64::MAX)
        } else if self.can_apply() || self.can_serve_read() {
            Time(0)
        } else {
            self.next_timer().min(self.tick_at())
        }
    }
}
