//! Keeps the state that the code has reached, and applies the updates of callers to it.

use super::JournalWriter;
use crate::actors::{
    model::{Encoded, Failure, limits::at_most},
    workflows::{
        journal::Entry,
        messages::{Decision, encoded},
        state::DeclaredUpdate,
    },
};
use smol_str::SmolStr;

impl JournalWriter<'_, '_> {
    /// Takes what a turn says beside its operations. Returns why the workflow is stuck, if that cannot be stored.
    pub(super) fn publish(&mut self, decision: &mut Decision) -> Result<(), String> {
        match decision.state.take() {
            Some(Ok(state)) => self.safeguards.state = Some(state),
            // No update follows, and the undo actions matter more than what callers read.
            Some(Err(_)) if self.progress.is_cancelled => {}
            Some(Err(failure)) => return Err(format!("its state cannot be recorded: {failure}")),
            // After a deploy, the code may not have used its state yet.
            None => {
                if let Some(state) = &mut self.safeguards.state {
                    *state = Default::default();
                }
            }
        }

        self.safeguards.has_returned = decision.has_returned;
        self.safeguards.cause = decision.cause.take();
        Ok(())
    }

    /// Returns whether the update is accepted.
    pub(super) fn update(
        &mut self,
        name: SmolStr,
        declared: DeclaredUpdate,
        update: &Encoded,
    ) -> Result<bool, Failure> {
        self.check_updatable()?;
        let state = self.safeguards.state.clone().unwrap_or_default();
        let (verdict, changed) =
            (declared.apply)(&state, update, self.call.writer.unwrap_or_default())?;
        self.call.outputs.reply = Some(encoded(&verdict));
        let Some(change) = changed else { return Ok(false) };
        let state = change.after.clone();

        at_most("message_bytes_max", state.value.len() as u64, self.call.limits.message_bytes_max)?;
        self.take_room_for_signal(name.len() + change.bytes())?;
        self.feed(&Entry::Update(name, change));
        self.safeguards.state = Some(state);
        Ok(true)
    }

    fn check_updatable(&self) -> Result<(), Failure> {
        let refused = |reason: &str| Err(Failure::NotUpdatable { reason: reason.into() });
        let progress = &self.progress;
        if progress.end.is_some() {
            return Err(Failure::WorkflowEnded);
        } else if !self.format().has_state() {
            return refused("it has started before the group got format 6");
        } else if progress.is_cancelled {
            return refused("it was cancelled");
        } else if self.safeguards.has_returned {
            return refused("it undoes its work, or is about to end");
        } else if progress.stuck.is_some() {
            return refused("it is stuck");
        } else if self.is_held() {
            return refused("it is held after a restore");
        }

        // The code must have seen all that came before, and that includes a deadline whose timer is late.
        let is_in_turn = progress.is_in_turn || progress.needs_turn || self.call.are_turns_held;
        if is_in_turn || self.is_state_stale() || self.has_overdue_timer() {
            return Err(Failure::WorkflowBusy { needs_turn: !is_in_turn });
        }
        Ok(())
    }

    /// Another primary may have other code, which writes more into the state.
    pub(super) fn is_state_stale(&self) -> bool {
        self.safeguards.turn_era != self.call.position.era
    }

    /// Lets the code catch up for an update.
    pub(super) fn refresh(&mut self) -> bool {
        if self.progress.end.is_none() {
            self.end_due_timers();
            self.progress.needs_turn |= self.is_state_stale();
        }
        true
    }
}
