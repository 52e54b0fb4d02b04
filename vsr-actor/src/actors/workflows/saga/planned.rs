//! The future of an operation that has a role.

use super::running::Verdict;
use crate::actors::{
    model::clauses::Clause,
    workflow_data::terms::Role,
    workflows::{WorkflowError, replay::LoadedWorkflow},
};
use futures_util::{FutureExt, future::BoxFuture};
use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll},
};

const DROPPED: &str = "the code has dropped an undoable or irreversible operation: await it, and limit its time with `.deadline(…)`";

/// Proof that the saga has aborted. Pass it on with `?`. The saga keeps the cause, and fails with that.
#[derive(Debug)]
#[non_exhaustive]
pub struct Aborted;

/// An operation that has started, and that borrows its [`Saga`](super::Saga). If it fails, the saga aborts.
#[must_use = "await it: only an independent operation may be dropped, which stops it"]
#[non_exhaustive]
pub struct Planned<'a, T> {
    pub(super) workflow: &'a LoadedWorkflow,
    pub(super) id: u32,
    pub(super) role: Role,
    pub(super) verdict: BoxFuture<'a, Verdict<T>>,
}

impl<'a, T: 'a> Planned<'a, T> {
    /// Returns a failure of this operation as a value, so that the saga goes on without it. For a step with an unknown
    /// outcome, that is [`GaveUp`](WorkflowError::GaveUp).
    ///
    /// # Errors
    /// If the saga has aborted for another reason, such as a cancellation. An independent operation that was done
    /// returns its value even then, because its work stays.
    pub fn catch(
        self,
    ) -> impl Future<Output = Result<Result<T, WorkflowError>, Aborted>> + Send + Unpin + 'a {
        let Self { workflow, id, role, verdict } = self;
        workflow.lock().note_caught(id);
        verdict.map(move |verdict| match verdict {
            Verdict::Done(value) if role == Role::Independent && workflow.shows_lasting_work() => {
                Ok(Ok(value))
            }
            _ => unless_aborted(workflow, verdict),
        })
    }
}

fn unless_aborted<T>(
    workflow: &LoadedWorkflow,
    verdict: Verdict<T>,
) -> Result<Result<T, WorkflowError>, Aborted> {
    if workflow.lock().has_aborted() {
        return Err(Aborted);
    }
    match verdict {
        Verdict::Done(value) => Ok(Ok(value)),
        Verdict::NotDone(error) | Verdict::Unknown(error) => Ok(Err(error)),
    }
}

impl<T> Future for Planned<'_, T> {
    type Output = Result<T, Aborted>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.verdict.as_mut().poll(context).map(|verdict| {
            unless_aborted(self.workflow, verdict)?.map_err(|error| {
                self.workflow.lock().abort(error);
                Aborted
            })
        })
    }
}

impl<T> fmt::Debug for Planned<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Planned").field(&self.id).finish()
    }
}

/// Makes the saga stuck if it is dropped early. That is the part of rule 1 which the compiler misses.
pub(super) struct MustFinish<'a>(pub(super) &'a LoadedWorkflow);

impl MustFinish<'_> {
    pub(super) fn finish(self) {
        std::mem::forget(self);
    }
}

impl Drop for MustFinish<'_> {
    fn drop(&mut self) {
        if Clause::RefuseDropping.holds() {
            self.0.lock().note_mistake(DROPPED);
        }
    }
}
