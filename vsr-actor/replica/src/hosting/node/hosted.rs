//! A replica's handle with the type of its state machine erased.

use crate::{Handle, ReplicaError, StateMachine};
use async_trait::async_trait;
use std::{any::Any, time::Duration};
use tokio::time::{Instant, sleep};
use vsr_core::{ChangeError, Place, ReplicaId};

/// How long a new replica may take to catch up.
const PATIENCE: Duration = Duration::from_secs(600);

/// The methods of a handle that a node needs.
#[async_trait]
pub(super) trait Hosted: Send + Sync {
    fn as_any(&self) -> &dyn Any;
    fn has_ended(&self) -> bool;
    async fn shutdown(&self) -> Result<(), ReplicaError>;
    async fn replace(
        &self,
        old: ReplicaId,
        new: ReplicaId,
        place: Place,
    ) -> Result<(), ChangeError>;
}

#[async_trait]
impl<M: StateMachine> Hosted for Handle<M> {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn has_ended(&self) -> bool {
        Handle::has_ended(self)
    }

    async fn shutdown(&self) -> Result<(), ReplicaError> {
        Handle::shutdown(self).await
    }

    /// Only the primary can reconfigure a group, so this replica becomes the primary temporarily.
    async fn replace(
        &self,
        old: ReplicaId,
        new: ReplicaId,
        place: Place,
    ) -> Result<(), ChangeError> {
        let former = self.status().protocol.primary;
        if former != self.id() && self.hand_over(Some(self.id())).await.is_err() {
            return Err(ChangeError::NotPrimary { primary: Some(former) });
        }
        let replaced = give_seat(self, old, new, &place).await;
        if ![self.id(), old].contains(&former) {
            // The previous primary may have been chosen deliberately, so restore it. A failure is harmless.
            let _ = self.hand_over(Some(former)).await;
        }
        replaced
    }
}

/// Replaces `old` with `new`, which first joins as a learner if it needs to catch up.
async fn give_seat<M: StateMachine>(
    replica: &Handle<M>,
    old: ReplicaId,
    new: ReplicaId,
    place: &Place,
) -> Result<(), ChangeError> {
    let until = Instant::now() + PATIENCE;
    loop {
        let now = replica.members().now;
        let is_given = *place != Place::default();
        let change = now.change().instead_of(old, new);
        // An earlier, successful call would have started an epoch and stored the address.
        let may_be_done = now.epoch.0 > 0 && (!is_given || now.place(new) == Some(place));
        let error = match replica
            .change(if is_given { change.at(new, place.clone()) } else { change })
            .await
        {
            Ok(_) => return Ok(()),
            Err(ChangeError::InItsSeat { .. }) if old == new && may_be_done => return Ok(()),
            Err(error) => error,
        };
        let lacks_log = matches!(error, ChangeError::Behind { .. } | ChangeError::NoQuorum { .. });
        if !lacks_log || old == new || Instant::now() >= until {
            return Err(error);
        }
        let learner = replica.members().now.change().learner(new, place.clone());
        replica.change(learner).await?;
        sleep(replica.heartbeat_timeout()).await;
    }
}
