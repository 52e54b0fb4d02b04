//! The end of a workflow: its output, or its undo actions and its error.

use super::{
    LoadedWorkflow, Returned,
    end::{end, idle},
    inferred,
};
use crate::actors::{workflow_data::control::Command, workflows::WorkflowError};
use std::sync::Arc;

/// Ends the workflow, after its undo actions if the function has failed.
pub(super) async fn finish(workflow: &Arc<LoadedWorkflow>, returned: Returned) {
    let of_saga = workflow.lock().saga.as_mut().map(|saga| saga.result.take());
    if let Some(expected) = of_saga {
        assert!(
            expected.as_ref() == Some(&returned),
            "the code has dropped `cx.saga` or changed its result: return that as it is"
        );
        let outcome = returned.map_or_else(|error| Ok(Err(error)), |output| output.map(Ok));
        _ = end(workflow, outcome.map_or_else(Command::Refused, Command::End)).await;
        return;
    }

    let error = match returned {
        Ok(Err(failure)) if !workflow.format().waits_at_limits() => failure.into(),
        Ok(output) => {
            workflow.lock().succeed(workflow.origin.actor.type_name());
            let command = output.map_or_else(Command::Refused, |output| Command::End(Ok(output)));
            end(workflow, command).await.expect_err("an accepted end has no outcome")
        }
        Err(WorkflowError::Cancelled) if workflow.lock().is_committed => {
            "an operation was cancelled before the workflow committed".into()
        }
        Err(error) if !workflow.format().has_typed_failures() => error.untyped().shortened(),
        Err(error) => error.shortened(),
    };
    workflow.lock().cause = Some(error.clone());

    let committed_before = workflow.lock().committed_before;
    workflow.lock().stop_children(true);
    workflow.lock().send_withheld(|id, _| id < committed_before);
    idle(workflow).await;

    // Boxed, so that the future of a workflow that succeeds stays small.
    Box::pin(inferred::undo_all(workflow, &error)).await;
    _ = end(workflow, Command::End(Err(error))).await;
}
