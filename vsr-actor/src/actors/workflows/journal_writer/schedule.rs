//! Requests turns, and keeps the actor's only timer at the next time at which something is due.

use super::{JournalWriter, room::IN_FLIGHT_MAX};
use crate::actors::{
    model::{Encoded, outputs::Output, workflow::TURN},
    workflow_data::{
        control::{Control, Turn, encoded},
        journal::{MILLISECOND, no_value},
        stored::{PendingOperation, Safeguards},
    },
};
use std::mem;

/// The most operations that one turn starts or stops.
pub(super) const BATCH_MAX: u64 = 128;

/// A turn carries the whole journal up to the first size, and the new entries up to the second.
const WHOLE_BYTES: usize = 512;
pub(super) const NEW_BYTES: usize = 4096;

impl JournalWriter<'_, '_> {
    pub(super) fn wake(&mut self) {
        self.progress.wake_at = None;
        self.end_due_timers();
        self.enforce_deadlines();

        if let Some(stuck) = &mut self.progress.stuck
            && stuck.retry_at.is_some_and(|time| time <= self.now)
        {
            stuck.retry_at = None;
            self.progress.needs_turn = true;
            self.unblock(false);
        }
        if self.expires_at().is_some_and(|time| time <= self.now) {
            self.expire();
        }
    }

    pub(super) fn end_due_timers(&mut self) {
        if self.is_held() {
            return;
        }

        let mut due: Vec<_> = self.timers().filter(|(due, _)| *due <= self.now).collect();
        due.sort_unstable();
        for (_, id) in due {
            self.done(id, Ok(no_value()));
        }
    }

    /// Requests the next turn and sets the timer, if they are needed.
    pub(super) fn schedule(&mut self) {
        if self.progress.run == 0 && *self.safeguards == Safeguards::default() {
            self.call.outputs.deletes = true;
            return;
        }

        let declared = &self.safeguards.declared;
        let is_due = match declared.question() {
            Some(_) => declared.unchecked_value().is_some(),
            None => self.progress.needs_turn && self.safeguards.blocked.is_empty(),
        };
        if is_due && !self.progress.is_in_turn {
            self.progress.needs_turn = false;
            if self.progress.end.is_none() {
                self.request_turn();
            }
        }
        self.set_timer();
    }

    fn set_timer(&mut self) {
        let retry_at = self.progress.stuck.as_ref().and_then(|stuck| stuck.retry_at);
        let timers = self.timers().map(|(due, _)| due);
        let deadline =
            self.safeguards.declared.next_deadline().filter(|_| !self.suspends_deadlines());
        let others = [deadline, retry_at, self.expires_at(), self.safeguards.inbox.next_expiry()];
        let wake_at = timers.chain(others.into_iter().flatten()).min();
        if mem::replace(&mut self.progress.wake_at, wake_at) == wake_at {
            return;
        }

        let name = "wake".into();
        let note = self.call.writer.unwrap_or_default().into();
        // A time beyond the end of the clock never comes.
        self.call.emit(|_| match wake_at.and_then(|time| time.checked_mul(MILLISECOND)) {
            Some(due) => Ok(Output::SetTimer {
                name,
                due,
                period: 0,
                note,
                message: Control::Wake.into_message(),
            }),
            None => Ok(Output::CancelTimer(name)),
        });
    }

    fn request_turn(&mut self) {
        let length = self.journal.len();
        let from = match self.progress.turn_length as usize {
            _ if length <= WHOLE_BYTES => 0,
            seen if length - seen <= NEW_BYTES => seen,
            _ => length,
        };

        self.progress.turn += 1;
        self.progress.turn_length = length as u64;
        self.progress.is_in_turn = true;
        if self.format().has_state() {
            self.safeguards.turn_era = self.call.position.era;
        }

        let turn = encoded(&Turn {
            run: self.progress.run,
            turn: self.progress.turn,
            from: from as u64,
            entries: Encoded(self.journal[from..].into()),
            batch: self.within_outputs(BATCH_MAX),
            places: self.within_outputs(IN_FLIGHT_MAX).saturating_sub(self.in_flight()),
            bytes_max: self.call.limits.message_bytes_max,
            is_format_2: self.format().is_announced(),
            lacks_room: self.safeguards.lacks_room,
            check: self.safeguards.declared.unchecked_value(),
            seen: self.progress.seen,
        });
        self.call.emit_numbered(|_| Ok(Output::Effect(TURN.into(), turn)));
    }

    /// There are none while a limit holds back the result of an operation that was in time, while a saga asks, or while
    /// the record of its lost run says which of them have fired.
    fn timers(&self) -> impl Iterator<Item = (u64, u32)> {
        let are_running = self.safeguards.succeeded.is_empty()
            && self.safeguards.declared.question().is_none()
            && !self.is_catching_up();
        self.progress.open.iter().filter_map(move |(id, open)| match open {
            PendingOperation::Timer(due) if are_running => Some((*due, *id)),
            _ => None,
        })
    }

    fn expires_at(&self) -> Option<u64> {
        self.rules.retention.expiry(self.progress, self.safeguards)
    }
}
