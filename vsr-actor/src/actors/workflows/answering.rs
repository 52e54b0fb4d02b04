//! An operator's commands for sagas.

use super::WorkflowMessage;
use crate::actors::{
    client::ActorSystem,
    model::{ActorError, ActorId, Failure, command::Command},
    workflow_data::question::OperatorAnswer,
};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::Instant;

/// The pause before an answer is sent again, while the saga's code checks its value.
const CHECK_PAUSE: Duration = Duration::from_millis(50);

/// The methods for operators of [sagas](super::saga). They also fail with the errors of a request or of a linearizable read.
impl ActorSystem {
    /// Answers the [question](super::Timeline::question) of a saga.
    ///
    /// `name` is the saga's type, and `key` its workflow key. To answer from a program:
    ///
    /// 1. Find the sagas that ask with
    ///    [`workflows_needing_operator`](Self::workflows_needing_operator). Each row has a `key`,
    ///    and the question's number in `question`.
    /// 2. Read the [`Question`](super::saga::Question) in the saga's
    ///    [`workflow_timeline`](Self::workflow_timeline). It has the `number`, the `text`, the
    ///    `operation` with its step key, and the possible `choices`.
    /// 3. Make the answer with [`OperatorAnswer::new`], and add a
    ///    [value](OperatorAnswer::with_value), a [note](OperatorAnswer::with_note) and your user's
    ///    [name](OperatorAnswer::with_author).
    /// 4. Send it with this method.
    ///
    /// These types are in the prelude of `vsr-server`.
    ///
    /// # Errors
    /// [`Failure::NotApplicable`] if that question is not open or does not offer this choice, or if the value has
    /// another type. Nothing has changed then.
    pub async fn answer_saga(
        &self,
        name: &str,
        key: &str,
        answer: OperatorAnswer,
    ) -> Result<(), ActorError> {
        let began = Instant::now();
        while !self.command_workflow(name, key, WorkflowMessage::Answer(answer.clone())).await? {
            if began.elapsed() >= self.connection.deadline() {
                let reason = "the saga's code has not checked the value in time: resume any held effects, and answer again";
                return Err(Failure::not_applicable(reason).into());
            }
            self.connection.timers().sleep(CHECK_PAUSE).await;
        }
        Ok(())
    }

    /// After a restore or a force, makes a saga and its unfinished descendants ask, because a provider has heard from them
    /// since the backup. Returns those that now ask. It is safe to repeat.
    ///
    /// # Errors
    /// [`Failure::NoWorkflow`], as for one that started after the backup. Start that again during the hold, and repeat this.
    pub async fn question_saga(&self, name: &str, key: &str) -> Result<Vec<ActorId>, ActorError> {
        let topmost = ActorId { key: key.into(), type_name: name.into() };
        let mut found = BTreeSet::from([topmost.clone()]);
        let mut remaining = vec![topmost];
        let mut asking = Vec::new();

        while let Some(workflow) = remaining.pop() {
            let name = workflow.type_name();
            let key = workflow.key();
            let Some(timeline) = self.workflow_timeline(name, key).await? else {
                // A child may have expired while its result waits for its parent.
                if found.len() > 1 {
                    continue;
                }
                return Err(Failure::NoWorkflow.into());
            };
            if self.command_workflow(name, key, WorkflowMessage::Question).await? {
                asking.push(workflow);
            }

            let pending = timeline.entries.into_iter().filter(|entry| entry.ended_at.is_none());
            remaining.extend(
                pending.filter_map(|entry| entry.child).filter(|child| found.insert(child.clone())),
            );
        }
        Ok(asking)
    }

    /// Ends the hold of sagas after a restore or a force, and returns whether any were held.
    ///
    /// A saga that an archive has [recorded](super::saga::Question::recorded) asks by itself. For the time that no archive
    /// covers, first redeliver the signals and updates, and [question](Self::question_saga) the sagas that have gone on.
    ///
    /// # During the hold
    /// A held saga runs no code, and its steps and timers wait. Resuming the effects does not end
    /// the hold.
    ///
    /// Signals and updates that you repeat during the hold count as earlier than the timeouts of
    /// their waits. The deadlines of operations keep counting.
    ///
    /// An update needs the saga's code to have reacted to all earlier input. So an update that
    /// follows the saga's start, a signal or another update fails with
    /// [`UpdateUnanswered`](crate::RequestError::UpdateUnanswered). It stays queued until the saga
    /// continues. Repeat it only with the same idempotency key, which then returns its reply.
    pub async fn release_sagas(&self) -> Result<bool, ActorError> {
        if !self.stats().await?.format().has_sagas() {
            return Ok(false);
        }
        Ok(self.execute(Command::ReleaseSagas).await? > 0)
    }

    /// For `vsr-server`: ends the holds of sagas and effects after a restore or a force. In format 8, it keeps any other hold.
    #[doc(hidden)]
    pub async fn end_restore_holds(&self) -> Result<(), ActorError> {
        self.release_sagas().await?;

        let stats = self.stats().await?;
        if stats.effects_held_after_restore {
            let command = if stats.has_format_8 {
                Command::ResumeAfterRestore
            } else {
                Command::ResumeEffects
            };
            self.execute(command).await?;
        }
        Ok(())
    }
}
