//! The third step of a turn: carries out the protocol's effects until none are left, and then runs
//! the handlers, reads and callbacks that need the resulting state.
//!
//! The code for each single effect is in [`effects`](crate::replica::effects).

use super::ReplicaTask;
use crate::ReplicaError;
use vsr_core::{Body, Effect, Input, Now, Replica};

impl ReplicaTask {
    /// Carries out the effects of a turn and their follow-ups, and then runs the work that needs
    /// the resulting state. Returns false if the replica has shut down.
    pub(super) fn finish_turn(&mut self, now: Now) -> Result<bool, ReplicaError> {
        self.settle(now)?;

        if self.user.machine.of_type.can_log_results && self.restoring.is_none() {
            self.tend_records(now)?;
            self.enter_version_after(self.core.last_applied());
            self.tend_survey(now.monotonic);
            self.check_runner(now.monotonic);

            // A new version or the survey may have asked for a migration.
            if let Some(next) = self.user.machine.next_tick_changed()? {
                self.follow_ups.push(Input::NextTick(next));
                self.settle(now)?;
            }

            self.execute(now)?;
        }

        // Reads and callbacks must not see the state until its replay has passed the check.
        if self.replay.is_checking() {
            return Ok(true);
        }
        self.note_applied(now.monotonic)?;

        // Only now does the state reflect the op that the protocol reports as applied.
        if !self.user.machine.is_lent() {
            self.enter_version_after(self.core.last_applied());
            self.reads.end_turn(&self.core, self.user.machine.get());

            let wants_to_stop = self.user.run_callbacks(
                now.monotonic,
                || self.core.status(),
                &mut self.telemetry,
            )?;
            if wants_to_stop && self.shutdown.is_none() {
                self.begin_shutdown(now, true);
            }
        }

        Ok(self.shutdown.is_none() || !self.advance_shutdown(now)?)
    }

    /// Finishes the turn that the replica's start or a restore has left open. Returns false if the
    /// replica has shut down.
    pub(in crate::replica) fn resume_turn(&mut self) -> Result<bool, ReplicaError> {
        let now = self.read_clock();
        self.carry_out(self.effects.len())?;
        if self.restoring.is_some() {
            return Ok(true);
        }

        self.core.end_turn(now, &mut self.effects);
        self.finish_turn(now)
    }

    /// Carries out effects and steps the protocol with their follow-ups, until none are left or a
    /// snapshot must be restored first.
    pub(super) fn settle(&mut self, now: Now) -> Result<(), ReplicaError> {
        loop {
            if !self.effects.is_empty() {
                self.carry_out(self.effects.len())?;
            }
            if self.follow_ups.is_empty() || self.restoring.is_some() {
                return Ok(());
            }

            for input in self.follow_ups.drain(..) {
                self.core.step(now, input, &mut self.effects);
            }
            self.core.end_turn(now, &mut self.effects);
        }
    }

    /// Starts executing the primary's next batch of requests, in a group that logs results.
    fn execute(&mut self, now: Now) -> Result<(), ReplicaError> {
        let machine = &mut self.user.machine;
        // An ignored result was computed from another state than the committed one, so the executor
        // must start over from the committed state.
        if std::mem::take(&mut machine.applied.has_ignored_result) {
            self.core.start_work_over();
        }

        let is_free = !self.executing.is_busy() && !machine.is_lent() && !self.survey.owes_sample();
        let work = is_free.then(|| self.core.take_work(now, &mut self.effects)).flatten();
        let is_done = match work {
            Some(work) => {
                let fork = || machine.get().fork();
                let committed = machine.get().share();
                self.executing.start(work, fork, committed, now.monotonic, &mut self.core)?
            }
            None => false,
        };

        // Taking a batch may also trim the log, and only the end of a turn writes that.
        if is_done || !self.effects.is_empty() {
            self.core.end_turn(now, &mut self.effects);
            self.settle(now)?;
        }

        self.has_more_work = is_done && self.core.has_work();
        Ok(())
    }
}

/// Returns how many effects precede the first commit, if they include a message that another
/// replica is waiting for: an acknowledgement, or the commit-number of a large state. That replica
/// should not have to wait for this replica's `handle_commit` too.
pub(super) fn effects_before_applying(effects: &[Effect], core: &Replica) -> Option<usize> {
    let mut is_awaited = false;
    for (index, effect) in effects.iter().enumerate() {
        match effect {
            Effect::Send { message, .. } => match message.body {
                Body::PrepareOk { .. } => is_awaited = true,
                Body::Commit { .. } => is_awaited |= core.has_large_state(),
                _ => {}
            },
            Effect::Append(_) | Effect::Observe(_) => {}
            Effect::Commit { .. } if is_awaited => return Some(index),
            _ => return None,
        }
    }

    None
}
