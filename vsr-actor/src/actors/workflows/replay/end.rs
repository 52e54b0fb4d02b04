//! What a workflow awaits once its function has returned.

use super::{LoadedWorkflow, Signature};
use crate::actors::{
    workflow_data::{control::Command, journal::Kind},
    workflows::Pending,
};
use std::{future::poll_fn, sync::Arc, task::Poll};

/// The end completes only if an operator retries the workflow, or if format 1 refuses its value.
pub(super) fn end(workflow: &Arc<LoadedWorkflow>, command: Command) -> Pending<()> {
    let ticket = workflow.lock().prepare(Signature::unnamed(Kind::End));
    Pending::start(workflow, &ticket, command, |_, _| ())
}

/// Waits until no step, call or child is in flight.
pub(in crate::actors::workflows) fn idle(workflow: &LoadedWorkflow) -> impl Future<Output = ()> {
    poll_fn(|context| {
        let mut operations = workflow.lock();
        operations.idle_waker = (!operations.is_idle()).then(|| context.waker().clone());
        if operations.idle_waker.is_some() { Poll::Pending } else { Poll::Ready(()) }
    })
}
