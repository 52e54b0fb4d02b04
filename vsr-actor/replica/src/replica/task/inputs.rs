//! The second step of a turn: steps the protocol with the inputs that have arrived.

use super::ReplicaTask;
use crate::ReplicaError;
use vsr_core::{Input, Now};

impl ReplicaTask {
    /// Steps the protocol with all inputs, the most important first. Overload therefore delays
    /// clients, and never heartbeats.
    pub(super) fn take_inputs(&mut self, now: Now) -> Result<(), ReplicaError> {
        self.core.set_observed(self.telemetry.is_heard());

        // The protocol must learn how long the task was blocked before it gets the next input.
        if let Some(loan) = &mut self.loan {
            self.held += loan.excused_time(now.monotonic);
            self.end_loan_if_done()?;
        }
        if !self.held.is_zero() {
            self.core.was_held(now, std::mem::take(&mut self.held));
        }

        if self.user.machine.of_type.can_log_results {
            self.executing.step(now.monotonic, &mut self.core)?;
            self.core.set_applying_paused(self.executing.pauses_applying() || self.loan.is_some());
        }

        for control in std::mem::take(&mut self.inbox.control) {
            self.handle_control(now, control)?;
        }

        self.take_storage_progress(now)?;
        if self.background.is_busy() {
            self.take_background_results(now)?;
        }

        // Messages come before the timer, so that a heartbeat that has already arrived prevents a
        // timeout.
        let messages = self.take_messages(now)?;
        if self.core.deadline() <= now.monotonic {
            self.core.step(now, Input::Timer, &mut self.effects);
        }

        let requests = self.take_requests(now)?;
        let reads = self.reads.take(&mut self.inbox.reads, now, &mut self.core, &mut self.effects);

        let waiting = || self.inbox.mailbox.clients.len();
        self.telemetry.mailbox_taken(&self.core, messages, requests, reads, waiting);

        // The turn's requests become one entry, and its changes one write.
        self.core.end_turn(now, &mut self.effects);
        Ok(())
    }

    /// Steps the protocol with the writes that have become durable. A storage error stops the
    /// replica.
    fn take_storage_progress(&mut self, now: Now) -> Result<(), ReplicaError> {
        if let Some(events) = self.writes.persisted.take_events() {
            self.telemetry.storage(&self.core, &events);
            self.writes.stalled = events.stalled;
        }

        if let Some(error) = self.writes.persisted.error() {
            return Err(error.clone().into());
        }

        if let Some(id) = self.writes.newly_durable() {
            self.core.step(now, Input::Persisted(id), &mut self.effects);
        }
        Ok(())
    }

    /// Steps the protocol with the messages of peers, and returns their count.
    fn take_messages(&mut self, now: Now) -> Result<usize, ReplicaError> {
        let Self { core, user, exchange, inbox, telemetry, members, effects, .. } = self;
        let count = inbox.peers.len();
        if count > 0 {
            // Reports of shortages and of crashes share one kind of message. `receive` removes all
            // of them, so the shortages are noted first.
            if user.machine.of_type.can_log_results {
                if let Some(checkpoints) = &mut self.checkpoints {
                    checkpoints.note_shortages(&inbox.peers, &self.config, now.monotonic);
                }
                self.crash_reports.receive(&mut inbox.peers, &self.config);
            }

            inbox.peers.iter().for_each(|message| telemetry.message(core, message));
            exchange.incoming(&mut inbox.peers, core, &mut user.machine, members.ids(), effects)?;
            core.step_all(now, inbox.peers.drain(..).map(Input::Message), effects);
        }

        Ok(count)
    }

    /// Steps the protocol with the requests of clients, and returns their count.
    fn take_requests(&mut self, now: Now) -> Result<usize, ReplicaError> {
        if self.inbox.clients.is_empty() || self.requests_held_back_until().is_some() {
            return Ok(0);
        }

        let Self { core, inbox, requests, effects, telemetry, .. } = self;
        let count = requests.take(&mut inbox.clients, now, core, effects, telemetry);
        self.send_replies()?;
        Ok(count)
    }
}
