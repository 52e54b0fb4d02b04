//! Polls a workflow's future until it rests, and detects code that is not durable.

use super::{Replay, Started};
use crate::actors::workflow_data::reason::Replaying;
use std::{
    sync::atomic::Ordering::SeqCst,
    task::{Context, Waker},
    thread,
};

pub(super) const NOT_DURABLE: &str = "the code awaits something that is not durable, such as a tokio timer, a task or a socket: \
    move that into a step, or use `cx.sleep`";

const NEVER_RESTS: &str = "the code loops without waiting for anything durable: end the loop at `Cancelled` and \
    `JournalFull`, which every later operation returns too";

/// A future that needs this many polls for one entry never rests.
const POLLS_MAX: usize = 200_000;

/// Up to this many polls do not count, if they only show that the code awaits another outcome.
const IDLE_POLLS_MAX: usize = 20_000_000;

impl Replay {
    /// Polls the future, and shows it outcomes, until it has seen all that it waits for.
    pub(super) fn poll(&mut self) -> Result<(), String> {
        let Some(Started { workflow, future }) = &mut self.started else { return Ok(()) };
        let _replaying = Replaying::begin(workflow.reader());
        let mut log_scope = self.logging.enter(&self.origin.actor);
        let waker = Waker::from(self.woken.clone());
        workflow.lock().poller = Some(thread::current().id());

        let mut polls = 0;
        let mut idle_polls = 0;
        while polls < POLLS_MAX + idle_polls.min(IDLE_POLLS_MAX) {
            if self.woken.0.swap(false, SeqCst) {
                polls += 1;
                _ = future.as_mut().poll(&mut Context::from_waker(&waker));
                continue;
            }

            let mut operations = workflow.lock();
            idle_polls += usize::from(operations.outcomes.hide());
            let is_trial_over = self
                .trial_until
                .is_some_and(|until| operations.moment >= until || operations.returned.is_some());
            let next = if is_trial_over { None } else { operations.show_next() };

            if let Some(next) = next {
                let moment = operations.moment;
                drop(operations);
                if self.logging.ends_silence_at(moment) {
                    drop(log_scope.take());
                    log_scope = self.logging.enter(&self.origin.actor);
                }
                next.wake();
            } else if operations.has_new_state && !is_trial_over {
                drop(operations);
                workflow.check_conditions();
            } else {
                // Nothing is left to show, so a later entry must be able to wake the code.
                operations.poller = None;
                if let Some(mistake) = operations.saga.as_ref().and_then(|saga| saga.mistake) {
                    return Err(mistake.into());
                }

                let waits_durably = is_trial_over
                    || operations.outcomes.are_awaited()
                    || operations.idle_waker.is_some();
                return if waits_durably { Ok(()) } else { Err(NOT_DURABLE.into()) };
            }
        }
        Err(NEVER_RESTS.into())
    }
}
