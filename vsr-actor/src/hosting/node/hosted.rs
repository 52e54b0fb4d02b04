//! A handle whose state machine does not matter.

use crate::{Handle, ReplicaError, StateMachine};
use async_trait::async_trait;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use vsr_core::{ChangeError, Place, ReplicaId};

/// How long a new replica may take to fetch what the others have.
const PATIENCE: Duration = Duration::from_secs(600);

/// What a node needs of a replica, whatever it replicates.
#[async_trait]
pub(super) trait Hosted: Send + Sync {
    fn has_ended(&self) -> bool;
    async fn shutdown(&self) -> Result<(), ReplicaError>;
    async fn replace(&self, old: ReplicaId, new: ReplicaId, place: Place) -> Result<(), ChangeError>;
}

#[async_trait]
impl<M: StateMachine> Hosted for Handle<M> {
    fn has_ended(&self) -> bool {
        Handle::has_ended(self)
    }

    async fn shutdown(&self) -> Result<(), ReplicaError> {
        Handle::shutdown(self).await
    }

    /// Only a primary can change members, so this replica leads for as long as that takes.
    async fn replace(&self, old: ReplicaId, new: ReplicaId, place: Place) -> Result<(), ChangeError> {
        let former = self.status().protocol.primary;
        if former != self.id() && self.hand_over(Some(self.id())).await.is_err() {
            return Err(ChangeError::NotPrimary { primary: Some(former) });
        }
        let replaced = give_seat(self, old, new, &place).await;
        if ![self.id(), old].contains(&former) {
            // It was chosen by somebody, or by chance. Without it the group goes on as well.
            let _ = self.hand_over(Some(former)).await;
        }
        replaced
    }
}

/// Gives a seat to another replica, which may have to get the log first.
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
        // An earlier call would have begun an epoch, and stored the address.
        let may_be_done = now.epoch.0 > 0 && (!is_given || now.place(new) == Some(place));
        let error = match replica.change(if is_given { change.at(new, place.clone()) } else { change }).await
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
