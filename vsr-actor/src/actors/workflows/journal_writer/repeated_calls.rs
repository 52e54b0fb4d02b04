//! The calls of a saga that catches up with its lost run.
//!
//! The sagas of a rewind do not call their actors in the original order. So a call that was refused gets its recorded
//! reply, and one that has changed something is repeated until it does that again. Any other is sent once, because
//! it may have changed nothing only through the mistake that the rewind takes back.

use super::{Answer, JournalWriter};
use crate::actors::{
    model::{ActorId, Encoded, outputs::Output},
    workflow_data::{lost_run::RepeatedCall, trail::Trail},
};

impl JournalWriter<'_, '_> {
    /// Keeps a call back until the record says whether to send it.
    pub(super) fn hold_call(&mut self, id: u32, to: ActorId, message: Encoded) {
        if let Some(lost) = &mut self.safeguards.lost {
            lost.calls.insert(id, RepeatedCall { to, message, is_in_flight: false });
        }
    }

    pub(super) fn is_call_held(&self, id: u32) -> bool {
        let call = self.safeguards.lost.as_ref().and_then(|lost| lost.calls.get(&id));
        call.is_some_and(|call| !call.is_in_flight)
    }

    /// Does nothing for any other operation.
    pub(super) fn send_held_call(&mut self, id: u32) {
        let call = self.safeguards.lost.as_mut().and_then(|lost| lost.calls.get_mut(&id));
        if let Some(call) = call.filter(|call| !call.is_in_flight) {
            call.is_in_flight = true;
            self.call.emit(|_| Ok(Output::Send(call.to.clone(), call.message.clone())));
        }
    }

    pub(super) fn send_held_calls(&mut self) {
        for id in self.open_ids() {
            self.send_held_call(id);
        }
    }

    /// Takes back a call that has changed nothing, if it has changed something in the lost run, and asks.
    pub(super) fn puts_off_call(&mut self, id: u32, answer: Option<&Answer>) -> bool {
        // A question about another call pauses the catching up while this one is in flight.
        let is_repeated = self.is_catching_up() || self.asks_about_restore();
        if self.safeguards.lost.is_none() || !is_repeated || !self.contradicts_record(id, answer) {
            return false;
        }
        let Some(call) = self.safeguards.lost.as_mut().and_then(|lost| lost.calls.get_mut(&id))
        else {
            return false;
        };

        call.is_in_flight = false;
        let reason = format!(
            "{} has refused its call, unlike in the lost group. Let the other sagas catch up, repeat any lost change \
             that the call relies on, and answer catch-up again",
            call.to
        );
        if self.is_catching_up() {
            self.pause_catching_up(reason);
        }
        true
    }

    fn contradicts_record(&self, id: u32, answer: Option<&Answer>) -> bool {
        let Some(run) = self.safeguards.lost.as_ref().and_then(|lost| lost.only_run()) else {
            return false;
        };
        let recorded = Trail::of(&run.journal);
        let Some(id) = recorded.align(&Trail::of(self.journal).operations).recorded_id(id) else {
            return false;
        };

        let reply = answer.and_then(|answer| answer.as_ref().ok());
        let recorded_reply = recorded.outcomes.get(&id).and_then(|outcome| outcome.as_ref().ok());
        recorded.has_changed.get(&id) == Some(&true) && reply != recorded_reply
    }
}
