//! Makes the messages that report the end of a turn or a step to the workflow's actor.

use super::WorkflowError;
use crate::actors::{
    model::{ActorError, GaveUp, limits::at_most, workflow::TURN},
    state::{
        effects::{EffectStatus, PendingEffect},
        resident::shortened,
    },
    workflow_data::{
        control::{Control, Decision, Obstacle, Step, Turn},
        journal::{Attempts, Outcome},
        terms::NOT_IN_TIME,
    },
};

impl Turn {
    pub(super) fn decided(&self, decision: Result<Decision, String>) -> Control {
        Control::Decided {
            run: self.run,
            turn: self.turn,
            decision: decision.map(Box::new).map_err(|reason| shortened(&reason).into()),
        }
    }
}

impl Step {
    /// A result that cannot be stored blocks the step, or in format 1 becomes its error.
    pub(super) fn done(&self, outcome: Outcome, attempts: Attempts) -> Control {
        let size = outcome.as_ref().map_or(0, |value| value.len() as u64);
        let fits = at_most("message_bytes_max", size, self.bytes_max);

        if self.is_format_2 {
            if fits.is_err() {
                return Control::Blocked(self.operation, Obstacle::LargeResult(size));
            }
            if let Err(WorkflowError::Refused(failure)) = &outcome {
                let reason = shortened(&failure.to_string()).into();
                return Control::Blocked(self.operation, Obstacle::Unencodable(reason));
            }
        }
        Control::Done(self.operation, fits.map_err(Into::into).and(outcome), attempts)
    }
}

/// Returns the message for an effect of a workflow that is not tried again.
pub(super) fn given_up(
    effect: &PendingEffect,
    GaveUp { reason }: GaveUp,
) -> Result<Control, ActorError> {
    if effect.name() == TURN {
        let turn: Turn = effect.effect.decode()?;
        return Ok(turn.decided(Err(format!("its turn was given up: {reason}"))));
    }

    let count = effect.progress.attempts + u32::from(effect.status == EffectStatus::Active);
    let step: Step = effect.effect.decode()?;
    let is_stopped_by_saga = effect.progress.is_cancelled && step.expiry.is_some();
    let reason = match effect.status {
        EffectStatus::Discarded if is_stopped_by_saga => with_last_error(NOT_IN_TIME, effect),
        EffectStatus::Discarded => with_last_error(&reason, effect),
        _ => reason,
    };

    let error = WorkflowError::GaveUp { step: effect.name().into(), reason };
    Ok(step.done(Err(error), Attempts { count, error: None }))
}

pub(super) fn with_last_error(reason: &str, effect: &PendingEffect) -> String {
    match &effect.progress.last_error {
        Some(error) => format!("{reason}. Its last error was: {error}"),
        None => reason.into(),
    }
}

/// Tells the workflow if the step that has ended may not run again.
pub(super) fn marked(control: Control, runs_once: bool) -> Control {
    match control {
        Control::Done(operation, outcome, attempts) if runs_once => {
            Control::DoneOnce(operation, outcome, attempts)
        }
        control => control,
    }
}
