//! The caller's side of waiting for a workflow's end.

use super::{Run, Workflow, WorkflowError, WorkflowInfo, WorkflowRef, WorkflowStatus};
use crate::{
    RequestError,
    actors::model::{ActorError, Encoded, Failure, Position},
};

/// The result of a workflow, unless that could not be obtained.
type Awaited<W> = Result<Result<<W as Workflow>::Output, WorkflowError>, ActorError>;

/// A workflow's status, and the position at which it was read.
type Status = (Option<WorkflowInfo>, Position);

/// What is known about a start that was committed.
#[derive(Clone, Copy)]
struct Started {
    /// A position before the start.
    before: Position,
    /// The start has this op-number at most. `None` if an earlier call may have started the workflow.
    latest_op: Option<u64>,
}

impl<W: Workflow> WorkflowRef<W> {
    /// Starts the workflow unless it was started before, waits for its end, and returns its result.
    ///
    /// Use it to await I/O and then reply. It waits for as long as the workflow takes, also while that is stuck, and
    /// through failovers. It survives an outage of about twice the original client's deadline.
    ///
    /// Callers that repeat it with the same key and input get the same result, within the workflow's
    /// [retention](Workflow::RETENTION), and for a saga [as long as its key](Workflow::KEY_RETENTION). Give each input a key of its own: like [`result`](Self::result), a caller that is
    /// later than the retention would get the result of the workflow that has the key by then.
    ///
    /// A concurrent [`signal`](Self::signal) may overtake the start. [`signal_with_start`](Self::signal_with_start) is
    /// safe in either order.
    ///
    /// # Timeouts
    /// It waits in the same way on a remote client. To give up sooner, wrap it in
    /// `tokio::time::timeout`, which does not stop the workflow.
    ///
    /// After `WorkflowUnanswered`, call it again with the same workflow key. To avoid `ReplyGone`,
    /// choose a retention that outlasts a failover and the callers' retries.
    ///
    /// # Cancel safety
    /// If the future is dropped, the workflow may have been started, and then runs on. Nothing remains of the wait.
    ///
    /// # Errors
    /// Those of [`start`](Self::start). After the start, it fails only with an error whose
    /// [outcome](ActorError::outcome) is unknown: [`RequestError::WorkflowUnanswered`] if the group cannot be read,
    /// [`RequestError::ReplyGone`] if the result has expired or was deleted, and [`ActorError::Unreadable`].
    pub async fn run(&self, input: W) -> Result<Result<W::Output, WorkflowError>, ActorError> {
        let (_, result) = self.start_with_result(input).await?;
        result.await
    }

    /// Like [`start`](Self::start), and returns the rest of [`run`](Self::run) as a future.
    #[doc(hidden)]
    pub async fn start_with_result(
        &self,
        input: W,
    ) -> Result<(bool, impl Future<Output = Awaited<W>> + Send), ActorError> {
        let system = &self.0.system;
        let before = system.next_events.recent_position(&*system.connection).await?;
        let is_new = self.start(input).await?;

        // With an idempotency key, the reply may be that of an earlier call.
        let is_own = is_new && self.0.idempotency_key.is_none();
        let latest_op = is_own.then(|| system.connection.seen().0);
        let started = Started { before, latest_op };
        Ok((is_new, async move { self.result_since(started).await.map_err(after_start) }))
    }

    /// Waits for the workflow's end, and returns its result. This only reads, so any process can call it at any time,
    /// and may drop the future.
    ///
    /// # Errors
    /// [`Failure::NoWorkflow`] if it was never started, if it is a plain workflow that has expired, or while the start
    /// that an actor has sent is queued.
    ///
    /// [`RequestError::ReplyGone`] if it is a saga that is deleted during the wait, or that has expired without keeping
    /// its result. That is no failure: its work may stand. [`status`](Self::status) says what is known.
    pub async fn result(&self) -> Result<Result<W::Output, WorkflowError>, ActorError> {
        self.result_after(self.status_with_position().await?).await
    }

    async fn result_after(&self, mut status: Status) -> Awaited<W> {
        loop {
            let (info, position) = status;
            match info.ok_or(Failure::NoWorkflow)? {
                WorkflowInfo { output: Some(output), .. } => {
                    return Ok(Ok(self.0.system.connection.decode::<Run<W>, _>(&output)?));
                }
                WorkflowInfo { error: Some(error), .. } => return failed::<W>(error),
                WorkflowInfo {
                    status: WorkflowStatus::Completed | WorkflowStatus::Unknown,
                    ..
                } => {
                    return Err(RequestError::ReplyGone.into());
                }
                _ => {}
            }

            if let Some((_, end)) = self.first_end_after(position).await? {
                return self.decode_end(&end);
            }
            status = self.status_during_wait().await?;
        }
    }

    /// Reads with at least the original client's deadline, so that a short `with_deadline` does not end a long wait.
    async fn status_during_wait(&self) -> Result<Status, ActorError> {
        let system = &self.0.system;
        let deadline = system.connection.deadline().max(system.next_events.deadline());
        let workflow = system.with_deadline(deadline).workflow::<W>(self.0.id.key());
        workflow.status_with_position().await
    }

    async fn result_since(&self, Started { before, latest_op }: Started) -> Awaited<W> {
        // An end that does not surely follow the start may be that of an earlier workflow with this key.
        if let Some(latest_op) = latest_op
            && let Some((position, end)) = self.first_end_after(before).await?
            && position.op > latest_op
        {
            return self.decode_end(&end);
        }
        self.result_after(self.status_during_wait().await?).await
    }

    async fn first_end_after(
        &self,
        position: Position,
    ) -> Result<Option<(Position, Encoded)>, ActorError> {
        self.0.system.next_events.first_after(&self.0.id, position).await
    }

    fn decode_end(&self, event: &[u8]) -> Awaited<W> {
        match self.0.system.connection.decode::<Run<W>, Result<_, WorkflowError>>(event)? {
            Ok(output) => Ok(Ok(output)),
            Err(error) => failed::<W>(error),
        }
    }
}

/// Callers take an error for a failure that has left nothing, so an unknown outcome must not be one.
fn failed<W: Workflow>(error: WorkflowError) -> Awaited<W> {
    if error.is_unknown() { Err(RequestError::ReplyGone.into()) } else { Ok(Err(error)) }
}

/// Replaces the error of a read, which would claim that nothing was executed.
fn after_start(error: ActorError) -> ActorError {
    match error {
        ActorError::Unreadable(_) | ActorError::Request(RequestError::ReplyGone) => error,
        ActorError::Failed(Failure::NoWorkflow) => RequestError::ReplyGone.into(),
        _ => RequestError::WorkflowUnanswered { reason: error.to_string() }.into(),
    }
}
