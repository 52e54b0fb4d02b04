//! The caller's side of the state and of updates.

use super::{
    Run, WorkflowInfo, WorkflowMessage, WorkflowRef, WorkflowState, WorkflowUpdate,
    describing::milliseconds,
    messages::Untyped,
    state::{Verdict, shown, typed_verdict},
};
use crate::{
    PayloadError, RequestError,
    actors::{
        client::{
            ActorSystem,
            connection::{READ_INTERVAL, is_temporary},
        },
        model::{
            ActorError, ActorId, Encoded, Failure,
            command::{Command, Idempotency},
            limits::{check_idempotency_key, check_key},
            value::{decode, encode, encoded_checked},
        },
        wire::read::{Read, ReadAnswer},
        workflow_data::{control::encoded, inbox::UpdateReply},
    },
};
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use smol_str::SmolStr;
use std::{sync::atomic::Ordering::Relaxed, time::Duration};
use tokio::time::Instant;

/// The longest pause between two questions about an update.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// How long after its deadline a caller still waits to learn that its update has left the queue.
const GRACE: Duration = Duration::from_secs(2);

impl WorkflowInfo {
    /// Decodes its [state](WorkflowRef::state).
    ///
    /// # Errors
    /// If that is not the state of a `W`.
    pub fn state_of<W: WorkflowState>(&self) -> Result<Option<W::State>, PayloadError> {
        self.state.as_ref().map(shown::<W>).transpose()
    }
}

impl<W: WorkflowState> WorkflowRef<W> {
    /// Returns the state. The read is linearizable and replays nothing, so it also works for a workflow that is stuck or
    /// has ended.
    ///
    /// It is `None` if the workflow does not exist. It is also `None` until the code first uses it, unless the type had
    /// an update when the workflow started, and always for a workflow of format 1.
    pub async fn state(&self) -> Result<Option<W::State>, ActorError> {
        Ok(match self.status().await?.and_then(|info| info.state) {
            None => None,
            Some(state) if state.is_empty() => Some(W::State::default()),
            Some(state) => Some(self.0.system.connection.decode::<Run<W>, _>(&state)?),
        })
    }

    /// Asks for a change of the state, and returns the reply of [`WorkflowUpdate::update`].
    ///
    /// It waits in a queue until the code has reacted to all that came before, but not for a step
    /// or a sleep. With an [idempotency key](Self::with_idempotency_key), a repeat gets the first
    /// reply, even after the workflow has ended.
    ///
    /// # Many updates
    /// Later outcomes and signals queue behind a waiting update, so a "stop" reaches a loop of a
    /// thousand calls after the next call. A cancellation does not queue.
    ///
    /// The reply to an update that had to wait is stored like that of an idempotency key. If half
    /// of that space is used, updates without an idempotency key do not queue: the client repeats
    /// them, and may get `WorkflowBusy`. The same holds for all updates if `idempotency_retention`
    /// is below 20 s.
    ///
    /// # Errors
    /// After these failures, the update never takes effect:
    ///
    /// - [`Failure::NoWorkflow`], [`Failure::WorkflowEnded`]: the workflow does not exist, or has
    ///   ended.
    /// - [`Failure::NotUpdatable`]: the workflow is stuck, cancelled, undoing its work, or about to
    ///   end.
    /// - [`Failure::WorkflowBusy`]: the function has not caught up within the caller's deadline, as
    ///   while effects are held. Retry.
    /// - [`Failure::UnknownUpdate`]: the primary's binary does not have this update.
    /// - [`Failure::TooManyUpdates`], [`Failure::TooManySignals`], [`Failure::TooLarge`]: a limit
    ///   is reached. The last applies to the update and to the new state.
    ///
    /// After an [`ActorError::Request`], such as a timeout or [`RequestError::UpdateUnanswered`],
    /// the update may or may not have run, as for any call. The same holds if the future is
    /// dropped.
    pub async fn update<U: Serialize + DeserializeOwned>(
        &self,
        update: U,
    ) -> Result<Result<W::Accepted, W::Refused>, ActorError>
    where
        W: WorkflowUpdate<U>,
    {
        let value = encoded_checked(&update)?;
        drop(update);

        let actor = &self.0;
        let idempotency_key = actor.idempotency_key.as_deref();
        let verdict =
            actor.system.send_update(&actor.id, W::UPDATE, value, idempotency_key).await?;
        Ok(typed_verdict::<W, U>(verdict)?)
    }
}

impl ActorSystem {
    /// Like [`WorkflowRef::update`], with the names of the workflow's type and of the update.
    ///
    /// # Errors
    /// The same, and [`Failure::UnknownUpdate`].
    pub async fn update_workflow(
        &self,
        name: &str,
        key: &str,
        update_name: &str,
        update: impl Serialize,
        idempotency_key: Option<&str>,
    ) -> Result<Result<Encoded, Encoded>, ActorError> {
        let mut value = Vec::new();
        encode(&update, &mut value)?;
        self.update_encoded(name, key, update_name, Encoded(value.into()), idempotency_key).await
    }

    #[doc(hidden)]
    pub async fn update_encoded(
        &self,
        name: &str,
        key: &str,
        update_name: &str,
        update: Encoded,
        idempotency_key: Option<&str>,
    ) -> Result<Verdict, ActorError> {
        check_key(key)?;

        // An actor type may have a message with the same name.
        let to = ActorId { key: key.into(), type_name: name.into() };
        self.connection.read(Read::Workflow(to.clone())).await?;
        self.send_update(&to, update_name, update, idempotency_key).await
    }

    async fn send_update(
        &self,
        to: &ActorId,
        name: &str,
        value: Encoded,
        idempotency_key: Option<&str>,
    ) -> Result<Verdict, ActorError> {
        check_key(to.key())?;
        if let Some(key) = idempotency_key {
            check_idempotency_key(key)?;
        }

        let idempotency = idempotency_key
            .map(|key| Idempotency { key: key.into(), hash: vsr_core::checksum(&value) });
        let send = |message: &WorkflowMessage<Untyped>, idempotency| {
            self.connection.execute(
                Command::Call { to: to.clone(), idempotency },
                Bytes::from_owner(encoded(message).0),
            )
        };

        let began = Instant::now();
        let time_left = || self.connection.deadline().saturating_sub(began.elapsed());
        let has_queue = self.queues_updates().await?;
        loop {
            let update = if has_queue {
                WorkflowMessage::QueueUpdate(name.into(), value.clone(), milliseconds(time_left()))
            } else {
                WorkflowMessage::Update(name.into(), value.clone())
            };
            let verdict = match send(&update, idempotency.clone()).await {
                Ok(reply) => self.await_verdict(decode(&reply)?, time_left()).await,
                Err(error) => Err(error),
            };

            // Without format 7, or without room for its reply, the update is not queued, so the caller sends it again.
            match verdict {
                Err(ActorError::Failed(Failure::WorkflowBusy { needs_turn }))
                    if time_left() > READ_INTERVAL =>
                {
                    if needs_turn {
                        // Its error says nothing about the update.
                        _ = send(&WorkflowMessage::Refresh, None).await;
                    }
                }
                verdict => return verdict,
            }
            self.pause(began).await;
        }
    }

    async fn queues_updates(&self) -> Result<bool, ActorError> {
        if !self.queues_updates.load(Relaxed) && self.stats().await?.format().queues_updates() {
            self.queues_updates.store(true, Relaxed);
        }
        Ok(self.queues_updates.load(Relaxed))
    }

    async fn await_verdict(
        &self,
        mut reply: UpdateReply,
        patience: Duration,
    ) -> Result<Verdict, ActorError> {
        let began = Instant::now();
        let verdict = async {
            loop {
                let key = match reply {
                    UpdateReply::Ok(accepted) => return Ok(Ok(accepted)),
                    UpdateReply::Err(refused) => return Ok(Err(refused)),
                    UpdateReply::Queued(key) => key,
                };
                self.pause(began).await;
                reply = self.stored_reply(key).await?;
            }
        };
        self.connection
            .timers()
            .timeout(patience.saturating_add(GRACE), verdict)
            .await
            .unwrap_or(Err(RequestError::UpdateUnanswered.into()))
    }

    async fn stored_reply(&self, key: SmolStr) -> Result<UpdateReply, ActorError> {
        match self.connection.read(Read::Reply(key.clone())).await {
            Ok(ReadAnswer::Reply(Some(outcome))) => Ok(decode(&outcome?)?),
            // The error of a read would claim that nothing was executed.
            Err(error) if !is_temporary(&error) => Err(RequestError::UpdateUnanswered.into()),
            _ => Ok(UpdateReply::Queued(key)),
        }
    }

    /// The pause grows with the wait, so that the callers in a long queue cause few reads.
    async fn pause(&self, waiting_since: Instant) {
        let pause = (waiting_since.elapsed() / 4).clamp(READ_INTERVAL, PAUSE_MAX);
        self.connection.timers().sleep(pause).await;
    }
}
