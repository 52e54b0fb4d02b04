//! Starts, signals and operates workflows, from any process.

use super::{Run, Timeline, Workflow, WorkflowInfo, WorkflowMessage, messages::Untyped};
use crate::actors::{
    client::{ActorSystem, actor_ref::ActorRef, connection::wrong_answer},
    model::{ActorError, ActorId, Position, command::Command, limits::check_key, value::decode},
    wire::read::{Read, ReadAnswer},
    workflow_data::control::encoded,
};
use bytes::Bytes;
use std::fmt;

/// A reference to one workflow, which need not exist yet. It is cheap to create and to clone.
///
/// Besides the errors that they name, its methods have those of [`ActorRef::request`] or of a linearizable read.
pub struct WorkflowRef<W>(pub(super) ActorRef<Run<W>>);

impl<W: Workflow> WorkflowRef<W> {
    /// Starts the workflow. Returns `false` if it was started before, so it is safe to repeat this.
    ///
    /// # Errors
    /// [`WorkflowKeyReused`](crate::actors::Failure::WorkflowKeyReused) if it was started with another input. The key stays taken until the
    /// [retention](Workflow::KEY_RETENTION) has passed.
    pub async fn start(&self, input: W) -> Result<bool, ActorError> {
        self.0.request(WorkflowMessage::Start(input)).await
    }

    /// Queues a signal for [`WorkflowContext::signal`](super::WorkflowContext::signal).
    ///
    /// A repeat queues a second signal, unless both use the same [idempotency
    /// key](Self::with_idempotency_key).
    ///
    /// # Errors
    /// [`NoWorkflow`](crate::actors::Failure::NoWorkflow) before the start,
    /// [`WorkflowEnded`](crate::actors::Failure::WorkflowEnded) after the end, and
    /// [`TooManySignals`](crate::actors::Failure::TooManySignals).
    pub async fn signal(&self, signal: W::Signal) -> Result<(), ActorError> {
        self.0.request(WorkflowMessage::Signal(signal)).await.map(drop)
    }

    /// Starts the workflow unless it exists, and queues a signal, as one operation. That suits a webhook which may overtake
    /// the start. Returns whether it has started the workflow.
    ///
    /// The input must equal that of any other start.
    ///
    /// # Errors
    /// Those of [`start`](Self::start) and [`signal`](Self::signal). Neither happens then.
    pub async fn signal_with_start(&self, input: W, signal: W::Signal) -> Result<bool, ActorError> {
        self.0.request(WorkflowMessage::SignalWithStart(input, signal)).await
    }

    /// Returns a reference whose signal or update is handled [at most once](ActorRef::with_idempotency_key) for this key.
    #[must_use]
    pub fn with_idempotency_key(&self, key: impl AsRef<str>) -> Self {
        Self(self.0.with_idempotency_key(key))
    }

    /// Asks the workflow to [stop](super::WorkflowContext#cancellation), and returns `true`.
    ///
    /// A saga then undoes its work. The workflow may still complete, so read its
    /// [result](Self::result). Returns `false` if it has ended, has committed or was cancelled
    /// before.
    ///
    /// # Errors
    /// [`NoWorkflow`](crate::actors::Failure::NoWorkflow).
    pub async fn cancel(&self) -> Result<bool, ActorError> {
        self.0.request(WorkflowMessage::Cancel).await
    }

    /// Returns how far the workflow has got, or `None` if it does not exist. A saga has a status for as long as its
    /// [key](Workflow::KEY_RETENTION) is taken.
    pub async fn status(&self) -> Result<Option<WorkflowInfo>, ActorError> {
        Ok(self.status_with_position().await?.0)
    }

    /// Like [`status`](Self::status). A watch of `Run<W>` from the position has the workflow's end, if that is still to come.
    pub async fn status_with_position(
        &self,
    ) -> Result<(Option<WorkflowInfo>, Position), ActorError> {
        check_key(self.0.id.key())?;
        match self.0.system.connection.read(Read::Workflow(self.0.id.clone())).await? {
            ReadAnswer::Workflow(Some(info), position) => Ok((Some(*info), position)),
            ReadAnswer::Workflow(None, _) => self.status_of_key().await,
            _ => Err(wrong_answer()),
        }
    }

    /// The first read leaves an expired saga out, because clients of earlier releases would wait forever for an output
    /// that was not kept.
    async fn status_of_key(&self) -> Result<(Option<WorkflowInfo>, Position), ActorError> {
        let (run, position) = self.0.state().await?;
        let mut info = WorkflowInfo::of_any(self.0.id.key(), &run.stored);

        // No check before a deploy reads the kept keys, so the type may have changed since.
        if let Some(info) = info.as_mut().filter(|_| run.has_only_key()) {
            let connection = &self.0.system.connection;
            info.output.take_if(|output| connection.decode::<Run<W>, W::Output>(output).is_err());
        }
        Ok((info, position))
    }
}

impl ActorSystem {
    /// Returns a reference to the [workflow](crate::actors::workflows) with this key, which need not exist yet.
    #[must_use]
    pub fn workflow<W: Workflow>(&self, key: impl AsRef<str>) -> WorkflowRef<W> {
        WorkflowRef(self.actor(key))
    }
}

/// The methods for operators of workflows, which name a type by its [`NAME`](Workflow::NAME). They fail with the
/// errors of a request or of a linearizable read.
impl ActorSystem {
    /// Returns the next page of the workflows of one type, behind the key `after`. It is empty at the end.
    pub async fn workflows(
        &self,
        name: &str,
        after: Option<&str>,
    ) -> Result<Vec<WorkflowInfo>, ActorError> {
        let read = Read::Workflows { type_name: name.into(), after: after.map(Into::into) };
        match self.connection.read(read).await? {
            ReadAnswer::Workflows(page) => Ok(page),
            _ => Err(wrong_answer()),
        }
    }

    /// Returns the operations of one workflow with their attempts and errors, or `None` if it does not exist.
    pub async fn workflow_timeline(
        &self,
        name: &str,
        key: &str,
    ) -> Result<Option<Timeline>, ActorError> {
        let overview = self.overview(name, key).await?;
        let stored = overview.actor.map(|actor| actor.state.decode()).transpose()?;
        let Some(mut timeline) = stored.and_then(|stored| Timeline::of(key, &stored)) else {
            return Ok(None);
        };

        // The overview has only the first effects.
        let mut effects = overview.effects.first;
        while let Some(last) = effects.last().map(|effect| effect.id) {
            timeline.add_attempts(|id| {
                effects.get(effects.binary_search_by_key(&id, |effect| effect.id).ok()?)
            });

            let in_flight = timeline.entries.iter().filter_map(|entry| entry.effect);
            let Some(next) = in_flight.filter(|id| *id > last).min() else { break };
            effects = self.effects(Some(next.previous())).await?;
        }
        Ok(Some(timeline))
    }

    /// Like [`WorkflowRef::cancel`]. It also gives up the steps that make the workflow stuck, such as one whose result
    /// cannot be stored, although they may have succeeded.
    ///
    /// If the code does not match the journal, the cancellation waits until that is fixed.
    pub async fn cancel_workflow(&self, name: &str, key: &str) -> Result<bool, ActorError> {
        self.command_workflow(name, key, WorkflowMessage::Cancel).await
    }

    /// Continues a stuck workflow now, or runs the failed undo actions of one again. Returns `false` if it has ended.
    pub async fn retry_workflow(&self, name: &str, key: &str) -> Result<bool, ActorError> {
        self.command_workflow(name, key, WorkflowMessage::Retry).await
    }

    /// Ends a workflow whose undo has failed or is stuck, because an operator has done the rest by hand. It gets the error that it was
    /// undoing, and its timeline keeps the note, of up to 4 KiB. It also clears a [possible loss](WorkflowInfo::possible_loss).
    /// Returns `false` for any other workflow.
    ///
    /// A saga that is stuck while it undoes its work can be resolved only if it asks no question.
    pub async fn resolve_workflow(
        &self,
        name: &str,
        key: &str,
        note: &str,
    ) -> Result<bool, ActorError> {
        self.command_workflow(name, key, WorkflowMessage::Resolve(note.into())).await
    }

    /// Removes a workflow without running its undo actions, and frees its key. Its steps are not tried again, its
    /// children run on, and those who await it get an error. For a saga, that says that the outcome is unknown.
    ///
    /// A repeated start then does the work again, with new step keys. The command
    /// `workflows delete` also names the operations that an unfinished workflow leaves behind.
    pub async fn delete_workflow(&self, name: &str, key: &str) -> Result<(), ActorError> {
        self.command_workflow(name, key, WorkflowMessage::Delete).await.map(drop)
    }

    pub(super) async fn command_workflow(
        &self,
        name: &str,
        key: &str,
        message: WorkflowMessage<Untyped>,
    ) -> Result<bool, ActorError> {
        // An actor type may have a message with the same name.
        let to = ActorId { key: key.into(), type_name: name.into() };
        check_key(key)?;
        let message = match (message, self.connection.read(Read::Workflow(to.clone())).await?) {
            (WorkflowMessage::Cancel, ReadAnswer::Workflow(Some(info), _)) if info.is_blocked => {
                WorkflowMessage::Abandon
            }
            (message, _) => message,
        };

        let call = Command::Call { to, idempotency: None };
        let reply = self.connection.execute(call, Bytes::from_owner(encoded(&message).0)).await?;
        Ok(decode(&reply)?)
    }
}

impl<W> Clone for WorkflowRef<W> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<W> fmt::Debug for WorkflowRef<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("WorkflowRef").field(&self.0.id).finish()
    }
}
