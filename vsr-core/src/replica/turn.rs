//! The end of a turn: what its inputs have led to, in which order, and when the next turn is due.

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
    /// As [`step`](Self::step).
    pub fn end_turn(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.within(now, effects, |replica| {
            replica.resume_heartbeats_if_busy();
            loop {
                replica.advance_commit();
                if replica.ends_epoch {
                    replica.enter_next_epoch();
                    if matches!(replica.mode, Mode::Stopped) {
                        return;
                    }
                }
                replica.hand_over_when_ready();
                replica.propose();
                replica.acknowledge();
                replica.answer_probe();
                if !replica.reads.is_empty() {
                    replica.ask_for_reads();
                }
                replica.forward();
                replica.notify_commit();
                // What was proposed, or has to wait for that, may be the end of a quiet time.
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
            replica.commit_operations();
            if !replica.reads.is_empty() {
                replica.serve_reads();
            }
        });
    }

    /// Same as [`end_turn`](Self::end_turn).
    ///
    /// # Panics
    /// As [`step`](Self::step).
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

    /// Writes what has changed. That is durable as soon as the host has come to it, so what waits for it may come behind it. Whether more may follow than that.
    fn write_at_once(&mut self) -> bool {
        let views_are_durable = self.durability.formation() == Formation::Formed
            && self.durability.view() == self.view
            && self.durability.log_view() == Some(self.log_view);
        let Some(before) = self.flush_at_once() else { return false };
        self.on_durable(before);
        let more = match self.mode {
            Mode::Stopped => false,
            // Nothing but the end of the log was not durable: that is to be acknowledged.
            Mode::Backup(_) if views_are_durable => {
                self.acknowledge();
                self.ends_epoch || !self.durability.is_clean()
            }
            // It needs the others, and they have not heard of it.
            Mode::Primary(_) if views_are_durable && self.replicas() > 1 => !self.durability.is_clean(),
            _ => true,
        };
        self.write_last_if_mutated();
        more
    }

    /// When to say [`Input::Timer`](crate::Input::Timer) next. A time that is past means: there is work left, end another turn.
    #[must_use]
    #[inline]
    pub fn deadline(&self) -> Time {
        if matches!(self.mode, Mode::Stopped) {
            Time(u64::MAX)
        } else if self.commits.emitted() < self.commit || self.reads.has_ready(self.commits.emitted()) {
            Time(0)
        } else {
            self.next_timer().min(self.tick_at())
        }
    }
}
