//! Executes a tick: fires timers, delivers queued messages, and continues the pass over the actors.

use super::engine::{DELIVERY_TIME, Engine};
use crate::{
    actors::{
        model::command::Command,
        results::Step,
        state::{store::first_at, waiting::Cause},
    },
    guard,
};
use vsr_disk::ReadError;

impl Engine<'_> {
    /// Does the work for which no caller waits.
    pub(super) fn tick(mut self) -> Result<(), ReadError> {
        let count = self.fork.head.limits.deliveries_per_tick;
        let is_over = self.budget.timer(DELIVERY_TIME);

        if self.budget.has_culprits && self.fork.head.pauses.has_trial_due(self.commit.timestamp) {
            guard::pardon_handlers();
        }
        self.emit(&Step::Tick);
        if !self.committed.is_nearly_full && self.fork.head.waiting.has_line(&Cause::DiskSpace) {
            self.emit(&Step::HasSpace);
        }
        self.resume_waiting(count, &is_over)?;
        self.fire_timers(count, &is_over)?;
        self.deliver_queued(count, &is_over)?;
        self.continue_pass(count)?;

        let head = &self.fork.head;
        if self.committed.is_on_disk && head.format.erases() && head.erasures.next_due <= head.time
        {
            self.emit(&Step::Command(Command::Erase, &[]));
        }

        let now = self.commit.timestamp;
        let next = match self.due(now, 1)?.pop_first() {
            // The state must not keep the key of an actor that may be deleted before its timer is due.
            Some((due, _)) if due > now => Some(first_at(due)),
            next => next,
        };
        self.emit(&Step::NextTimer(next.as_ref().map(|(due, actor)| (*due, actor.into()))));
        self.emit(&Step::Reply(&[]));
        Ok(())
    }
}
