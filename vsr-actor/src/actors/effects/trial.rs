//! Tells a replica the types of its effects, so that the trial of a version covers those that are pending.

use super::Effects;
use crate::{
    Handle,
    actors::{handler::type_list::ActorTypes, machine::Actors},
};
use std::{future::pending, time::Duration};
use vsr_replica::internal::HandleInternals;

/// The pause after a replica has refused the read that declares the types.
const RETRY_DELAY: Duration = Duration::from_millis(10);

impl Effects {
    /// Declares the types to a state machine. Before its replica starts, no activation can come first.
    #[doc(hidden)]
    pub fn __declare_to<T: ActorTypes, const VERSION: u32>(&self, actors: &Actors<T, VERSION>) {
        for (kind, registered) in &self.functions {
            if let Some(trial) = registered.function.trial() {
                actors.catalog.add_effect(kind.clone(), trial);
            }
        }
    }

    /// Declares the types to a replica that has already started, unless its version is active.
    pub(super) async fn declare_late<T: ActorTypes, const VERSION: u32>(
        self,
        replica: &Handle<Actors<T, VERSION>>,
    ) -> ! {
        let declare = move |actors: &Actors<T, VERSION>| self.__declare_to(actors);
        let is_on_trial = || {
            let (binary, active) = replica.versions();
            binary > active
        };

        while is_on_trial() && replica.client().read_stale(declare.clone()).await.is_err() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        pending().await
    }
}
