//! The caller's side of the state and of updates.

use super::{
    WorkflowMessage, WorkflowRef, WorkflowState, WorkflowUpdate,
    messages::{Untyped, encoded},
    state::{Verdict, shown, typed_verdict},
};
use crate::actors::{
    client::{ActorSystem, connection::READ_INTERVAL},
    model::{
        ActorError, ActorId, Encoded, Failure,
        command::{Command, Idempotency},
        limits::{check_idempotency_key, check_key},
        value::{decode, encode, encoded_checked},
    },
    wire::read::Read,
};
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest pause before an update is sent again to a workflow that is busy.
const PAUSE_MAX: Duration = Duration::from_millis(50);

impl<W: WorkflowState> WorkflowRef<W> {
    /// Returns the state. The read is linearizable and replays nothing, so it also works for a workflow that is stuck or
    /// has ended.
    ///
    /// It is `None` if the workflow does not exist. It is also `None` until the code first uses it, unless the type had
    /// an update when the workflow started, and always for a workflow of format 1.
    pub async fn state(&self) -> Result<Option<W::State>, ActorError> {
        let state = self.status().await?.and_then(|info| info.state);
        Ok(state.as_ref().map(shown::<W>).transpose()?)
    }

    /// Asks for a change of the state, and returns the reply of [`WorkflowUpdate::update`]. It first waits until the code has
    /// reacted to all that came before, but not for a step or a sleep.
    ///
    /// # Errors
    /// [`Failure::NoWorkflow`], [`Failure::WorkflowEnded`], [`Failure::NotUpdatable`], [`Failure::WorkflowBusy`],
    /// [`Failure::TooManySignals`], and [`Failure::TooLarge`] for the update or the new state. Nothing has changed then.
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
        check_key(key)?;

        // An actor type may have a message with the same name.
        let to = ActorId { key: key.into(), type_name: name.into() };
        self.connection.read(Read::Workflow(to.clone())).await?;
        self.send_update(&to, update_name, Encoded(value.into()), idempotency_key).await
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
        let update = WorkflowMessage::Update(name.into(), value);
        let send = |message: &WorkflowMessage<Untyped>, idempotency| {
            self.connection.execute(
                Command::Call { to: to.clone(), idempotency },
                Bytes::from_owner(encoded(message).0),
            )
        };

        let began = Instant::now();
        let mut pause = READ_INTERVAL;
        loop {
            match send(&update, idempotency.clone()).await {
                Err(ActorError::Failed(Failure::WorkflowBusy { needs_turn }))
                    if began.elapsed() < self.connection.deadline() =>
                {
                    if needs_turn {
                        // Its error says nothing about the update.
                        _ = send(&WorkflowMessage::Refresh, None).await;
                    }
                }
                reply => return Ok(decode(&reply?)?),
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(pause + pause / 2);
        }
    }
}
