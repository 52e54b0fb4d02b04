//! A task that starts and stops with its replica, such as the effects of actors.

use super::control::Control;
use crate::{
    Handle, StateMachine,
    util::{panics::caught_future, tasks::Work},
};
use tokio_util::sync::CancellationToken;

/// Creates the companion's future, which must end when the replica has stopped, or soon after the
/// token is cancelled.
pub(crate) type Companion<M> = Box<dyn FnOnce(Handle<M>, CancellationToken) -> Work + Send>;

/// A state machine whose replicas can run [effects](crate::ReplicaBuilder::effects). Only `Actors` is one.
#[doc(hidden)]
pub trait HasEffects: StateMachine {
    /// The code of the effects and workflows.
    type Effects: Send + 'static;

    /// Tells the state machine the types of the effects, before its replica starts.
    fn declare_effects(&self, effects: &Self::Effects);

    /// Runs the effects whenever `replica` is the primary. It must return when the replica has stopped, or soon
    /// after `stop` is cancelled.
    fn run_effects(
        effects: Self::Effects,
        replica: Handle<Self>,
        stop: CancellationToken,
    ) -> impl Future<Output = ()> + Send + 'static;
}

/// Spawns a companion. A graceful shutdown cancels `stop`, and the replica itself is shut down only
/// after the companion has ended.
pub(super) fn spawn<M: StateMachine>(
    companion: Companion<M>,
    replica: &Handle<M>,
    stop: CancellationToken,
) {
    let replica = replica.without_ownership();
    let work = companion(replica.clone(), stop);

    // Boxed, so that tokio's task code is not compiled for each state machine.
    let task: Work = Box::pin(async move {
        match caught_future(work).await {
            Ok(()) => replica.tell(Control::Shutdown { hand_over: true }).await,
            // A primary without its effects would look healthy, and run nothing.
            Err(_panic) => replica.abort(),
        }
    });
    tokio::spawn(task);
}
