//! A queued callback of an actor.

use super::{Context, Next};
use crate::StateMachine;
use std::any::{Any, type_name};

/// Takes the actor and its [`Context`].
pub(super) type Callback = dyn FnOnce(&mut dyn Any, &mut dyn Any) -> Next + Send;

/// One callback about to run. It does not name the actor, so that queues of them are compiled once.
pub(crate) struct Turn {
    pub(super) callback: &'static str,
    pub(super) message: &'static str,
    pub(super) run: Box<Callback>,
}

impl Turn {
    /// Wraps the callback for a message of type `C`. It must only be sent to an actor of type `M`.
    pub(super) fn new<C, M: StateMachine>(
        callback: &'static str,
        run: impl FnOnce(&mut M, &mut Context<M>) -> Next + Send + 'static,
    ) -> Self {
        const OWN: &str = "an actor takes its own callbacks only";
        let run = move |server: &mut dyn Any, context: &mut dyn Any| {
            run(server.downcast_mut().expect(OWN), context.downcast_mut().expect(OWN))
        };
        Self { callback, message: type_name::<C>(), run: Box::new(run) }
    }
}
