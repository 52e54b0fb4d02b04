//! Runs the effects beside a replica.

use crate::replica::{AnyReplica, BoxFuture, handle};
use std::{future::pending, time::Duration};
use tokio::{sync::watch, time::sleep};
use tracing::warn;
use vsr_actor::actors::{ActorError, ActorSystem, ActorTypes, Actors, Effects};

/// The pause before a hold is sent again.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Becomes `true` when the attempts in flight should finish. The task drops it once they have.
pub(crate) type Stop = watch::Receiver<bool>;

#[derive(Clone)]
pub(crate) struct EffectsTask {
    pub(crate) effects: Effects,
    /// The names to hold before any effect runs here. `None` holds all.
    pub(crate) holds: Vec<Option<String>>,
    run: fn(Self, &AnyReplica, Stop) -> BoxFuture<'static, ()>,
}

impl EffectsTask {
    pub(super) fn new<T: ActorTypes, const VERSION: u32>(effects: Effects) -> Self {
        Self { effects, holds: Vec::new(), run: run::<T, VERSION> }
    }

    pub(crate) fn start(&self, replica: &AnyReplica, stop: Stop) -> BoxFuture<'static, ()> {
        (self.run)(self.clone(), replica, stop)
    }
}

/// Fails unless `name` is one of the `known` names of effects.
pub(crate) fn check_name<'a>(
    name: &str,
    known: impl Iterator<Item = &'a str>,
) -> Result<(), String> {
    let known: std::collections::BTreeSet<_> = known.collect();
    if known.contains(name) {
        return Ok(());
    }

    let known: Vec<_> = known.into_iter().map(super::json::word).collect();
    let advice = if known.is_empty() {
        "this binary has none".into()
    } else {
        format!("use one of {}", known.join(", "))
    };
    Err(format!("there is no effect type {}: {advice}", super::json::string(name)))
}

fn run<T: ActorTypes, const VERSION: u32>(
    EffectsTask { effects, holds, .. }: EffectsTask,
    replica: &AnyReplica,
    mut stop: Stop,
) -> BoxFuture<'static, ()> {
    let replica = handle::<Actors<T, VERSION>>(replica).clone();
    Box::pin(async move {
        // The holds are committed first, because a held effect must not start even once.
        if !holds.is_empty() {
            tokio::select! {
                () = hold(ActorSystem::new(replica.client()), holds) => {}
                () = stopped(&mut stop) => return,
            }
        }

        effects.run_until(replica, stopped(&mut stop)).await;
    })
}

/// Waits for the signal to stop. A dropped sender is not such a signal.
async fn stopped(stop: &mut Stop) {
    if stop.wait_for(|stop| *stop).await.is_err() {
        pending::<()>().await;
    }
}

/// Commits the holds. Never returns if the group refuses them.
async fn hold(system: ActorSystem, holds: Vec<Option<String>>) {
    for name in holds {
        while let Err(error) = system.hold_effects(name.as_deref()).await {
            if let ActorError::Failed(failure) = error {
                warn!(
                    "this replica runs no effects until it restarts without a hold, because {failure}"
                );
                pending::<()>().await;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    warn!(
        "this start has held effects in the whole group: remove the setting, and resume them once the cause is fixed"
    );
}
