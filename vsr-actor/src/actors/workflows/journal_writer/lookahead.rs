//! Lets a step and the turn behind it share one commit.
//!
//! The step's job shows the result to the code before the journal has it. Its decision counts only if the journal then gets
//! exactly the entry that the code has seen. Otherwise the result counts alone, and an ordinary turn follows.

use super::{
    JournalWriter,
    room::IN_FLIGHT_MAX,
    schedule::{BATCH_MAX, NEW_BYTES},
};
use crate::actors::{
    model::Encoded,
    workflow_data::{
        control::{Decision, Lookahead, NextTurn, TurnLimits},
        journal::Attempts,
    },
};
use std::mem;

/// The most milliseconds by which the timeline may show the end of a step before its commit.
const AGE_MAX: u64 = 10_000;

impl JournalWriter<'_, '_> {
    /// Returns `None` if something else is likely to happen first, because each wrong guess costs a replay.
    pub(super) fn offer_next_turn(&self, step: u32) -> Option<NextTurn> {
        let from = self.progress.turn_length;
        let entries = self.journal.get(from as usize..)?;
        let is_offered =
            self.format().looks_ahead() && self.waits_only_for(step) && entries.len() <= NEW_BYTES;
        is_offered.then(|| NextTurn(from, Encoded(entries.into()), self.limits_when_idle()))
    }

    pub(super) fn finish_ahead(
        &mut self,
        step: u32,
        value: Encoded,
        ahead: Lookahead,
        decision: Decision,
    ) {
        let Lookahead(length, time, _) = ahead;
        if length == self.journal.len() as u64 {
            // The code has seen the next entry, even if its decision does not count.
            self.progress.seen = length + 1;
        }
        if !self.waits_only_for(step) || !self.still_holds(ahead) {
            return self.finish(step, Ok(value), Attempts::FIRST);
        }

        let now = mem::replace(&mut self.now, time);
        self.finish(step, Ok(value), Attempts::FIRST);
        self.now = now;

        // The journal may have had no room for the result.
        if self.journal.len() as u64 == decision.seen {
            // The next job compares the entries from here on with what the code was shown.
            self.progress.turn_length = length;
            self.progress.needs_turn = false;
            self.progress.is_in_turn = true;
            self.end_turn(Ok(decision));
        }
    }

    fn waits_only_for(&self, step: u32) -> bool {
        let progress = &self.progress;
        matches!(progress.open[..], [(only, _)] if only == step)
            && !progress.is_in_turn
            && !progress.needs_turn
            && !self.has_queue()
            && progress.stuck.is_none()
    }

    fn still_holds(&self, Lookahead(length, time, limits): Lookahead) -> bool {
        let earliest = self.now.saturating_sub(AGE_MAX).max(self.progress.started_at);
        length == self.journal.len() as u64
            && (earliest..=self.now).contains(&time)
            && limits == self.limits_when_idle()
            && !self.call.are_turns_held
            // Another primary may have other code.
            && self.safeguards.turn_era == self.call.position.era
    }

    fn limits_when_idle(&self) -> TurnLimits {
        [
            self.within_outputs(BATCH_MAX),
            self.within_outputs(IN_FLIGHT_MAX),
            self.call.limits.message_bytes_max,
        ]
    }
}
