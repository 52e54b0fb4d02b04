//! Runs the closure of a step within its span.

use crate::{
    actors::{
        effects::{Attempt, EffectError, Retry},
        spans::{self, attempt::Subject},
        workflow_data::{control::Step, journal::Outcome},
        workflows::replay::StepCode,
    },
    util::Boxed,
};

type Attempted = Result<Outcome, EffectError>;

pub(super) fn attempt_step(
    code: &StepCode,
    step: &Step,
    name: &str,
    mut attempt: Attempt,
) -> Boxed<'static, Attempted> {
    if !spans::are_wanted() {
        return code(attempt);
    }

    let subject = if step.is_undo { Subject::UndoStep(name) } else { Subject::Step(name) };
    let span = attempt.begin_span(subject);
    let code = code.clone();
    // The closure may log before it returns its future.
    Box::pin(span.around(async move { code(attempt).await }, error_type))
}

fn error_type(attempted: &Attempted) -> Option<&'static str> {
    match attempted {
        Ok(Ok(_)) => None,
        Err(error) if Retry::rejection_in(&**error).is_some() => Some("rejected"),
        _ => Some("failed"),
    }
}
