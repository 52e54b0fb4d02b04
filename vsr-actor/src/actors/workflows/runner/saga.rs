//! Decides whether a step of a saga may be attempted, and what a rejection proves.

use crate::actors::{
    effects::{function::Unfinished, scheduler::Job, shared::Shared},
    model::clauses::Clause,
    workflow_data::{
        control::{Control, Step},
        journal::{Attempts, MILLISECOND},
    },
    workflows::{WorkflowError, reports::with_last_error},
};
use std::sync::atomic::Ordering::Relaxed;

/// The number of an attempt cannot tell this, because it repeats after a failover.
fn may_have_acted(job: &Job, step: &Step) -> bool {
    step.is_repeat || !(job.is_untried || job.config.at_most_once)
}

fn unknown(job: &Job, step: &Step, reason: String, attempts: Attempts) -> Control {
    let error = WorkflowError::GaveUp { step: job.effect.name().into(), reason };
    step.done(Err(error.shortened()), attempts)
}

/// Returns the message for a step of a saga that must not be attempted now.
pub(super) fn instead_of_attempt(shared: &Shared, job: &Job, step: &Step) -> Option<Control> {
    let expiry = step.expiry?;
    // Only its actor knows whether the saga may go on.
    if job.effect.id.op < shared.restored_op.load(Relaxed) {
        return Some(Control::Held(step.operation));
    }
    if !may_have_acted(job, step) {
        return None;
    }

    let reason = if job.config.at_most_once {
        "it may run only once"
    } else if shared.clock.now() / MILLISECOND >= expiry {
        "its receiver may have forgotten its key by now"
    } else {
        return None;
    };
    let attempts = Attempts { count: job.effect.progress.attempts, error: None };
    Some(unknown(job, step, with_last_error(reason, &job.effect), attempts))
}

pub(super) fn rejected(
    job: &Job,
    step: &Step,
    rejection: WorkflowError,
    attempts: Attempts,
) -> Result<Control, Unfinished> {
    if !Clause::DoubtLateRejections.holds() || job.config.at_most_once {
        return Ok(step.done(Err(rejection), attempts));
    }
    if may_have_acted(job, step) {
        let reason = format!(
            "an earlier attempt may have acted, although the last was rejected: {rejection}"
        );
        return Ok(unknown(job, step, reason, attempts));
    }

    // This runner may have been replaced without knowing it.
    Err(Unfinished::Rejected(step.done(Err(rejection), attempts).into_bytes().into()))
}
