//! Keeps the state that the code has reached, and applies the updates of callers to it.

use super::JournalWriter;
use crate::actors::{
    model::{Encoded, Failure, limits::at_most, value::append},
    workflow_data::{
        control::{Decision, encoded},
        journal::Entry,
        state_change::{StateChange, StateDifference, StoredState},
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

    pub(super) fn update(
        &mut self,
        name: SmolStr,
        value: Encoded,
        patience: Option<u64>,
    ) -> Result<bool, Failure> {
        (self.rules.find_update)(&name)?;
        self.check_updatable()?;

        let reply = if self.has_caught_up() && !self.has_overdue_timer() && !self.has_queue() {
            self.apply_update(name, &value, self.now)?
        } else if let Some((wanted, most)) = patience.zip(self.patience_max()) {
            // The release takes longer than any caller waits, and a timeout would overtake a later repeat.
            let patience = if self.awaits_lost_input() { u64::MAX } else { wanted.min(most) };
            self.queue_update(name, value, patience)?
        } else {
            return Err(Failure::WorkflowBusy { needs_turn: !self.awaits_turn() });
        };
        self.call.outputs.reply = Some(reply);
        Ok(true)
    }

    /// Returns the encoded verdict. A failure changes nothing.
    pub(super) fn apply_update(
        &mut self,
        name: SmolStr,
        value: &Encoded,
        arrived_at: u64,
    ) -> Result<Encoded, Failure> {
        let declared = (self.rules.find_update)(&name)?;
        let state = self.safeguards.state.clone().unwrap_or_default();
        let (verdict, states) =
            (declared.apply)(&state, value, self.call.writer.unwrap_or_default())?;
        let reply = encoded(&verdict);
        at_most("state_bytes_max", reply.len() as u64, self.call.limits.state_bytes_max)?;

        if let Some([before, after]) = states {
            at_most(
                "message_bytes_max",
                after.value.len() as u64,
                self.call.limits.message_bytes_max,
            )?;
            self.record_update(name, &before, after, arrived_at)?;
        }
        Ok(reply)
    }

    fn record_update(
        &mut self,
        name: SmolStr,
        before: &StoredState,
        after: StoredState,
        arrived_at: u64,
    ) -> Result<(), Failure> {
        let stores_differences = self.call.format.stores_state_differences();
        let entry = if stores_differences {
            let last = self.safeguards.inbox.last_state.as_deref().unwrap_or_default();
            Entry::UpdateDifference(name, StateDifference::new(last, before, &after))
        } else {
            Entry::Update(name, StateChange::between(before, after.clone()))
        };

        let mut bytes = Vec::new();
        append(&entry, &mut bytes);
        self.take_room_for_input(bytes.len(), 0)?;
        self.feed_encoded(arrived_at, &bytes);

        self.safeguards.inbox.last_state = stores_differences.then(|| after.value.clone());
        self.safeguards.state = Some(after);
        Ok(())
    }

    pub(super) fn check_updatable(&self) -> Result<(), Failure> {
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
        } else if progress.stuck.is_some() && !self.awaits_lost_input() {
            return refused("it is stuck");
        }
        Ok(())
    }

    /// Whether the stored state is the one that the code reaches with the whole journal.
    pub(super) fn has_caught_up(&self) -> bool {
        if self.awaits_lost_input() {
            // No turn can confirm the state now. If the code has changed it since, the replay finds the conflict.
            return !self.progress.is_in_turn && !self.progress.needs_turn;
        }
        !self.awaits_turn() && !self.is_state_stale()
    }

    fn awaits_turn(&self) -> bool {
        self.progress.is_in_turn || self.progress.needs_turn || self.call.are_turns_held
    }

    /// Another primary may have other code, which writes more into the state.
    pub(super) fn is_state_stale(&self) -> bool {
        self.safeguards.turn_era != self.call.position.era
    }

    /// Lets the code catch up for an update that is not queued.
    pub(super) fn refresh(&mut self) -> bool {
        if self.progress.end.is_none() {
            self.end_due_timers();
            self.progress.needs_turn |= self.is_state_stale();
        }
        true
    }
}
