//! A queued callback of a server.

use super::Next;
use std::any::{Any, type_name};

/// Takes the server and its [`Context`](super::Context).
pub(super) type Callback = dyn FnOnce(&mut dyn Any, &mut dyn Any) -> Next + Send;

/// One callback about to run. It does not name the server, so that queues of them are compiled once.
pub(crate) struct Turn {
    pub(super) callback: &'static str,
    pub(super) message: &'static str,
    pub(super) run: Box<Callback>,
}

impl Turn {
    /// Wraps the callback for a message of type `C`. It must only be sent to a server of type `M`, whose context is `X`.
    pub(super) fn new<C, M: 'static, X: 'static>(
        callback: &'static str,
        run: impl FnOnce(&mut M, &mut X) -> Next + Send + 'static,
    ) -> Self {
        const OWN: &str = "a server takes its own callbacks only";
        let run = move |server: &mut dyn Any, context: &mut dyn Any| {
            run(server.downcast_mut().expect(OWN), context.downcast_mut().expect(OWN))
        };
        Self { callback, message: type_name::<C>(), run: Box::new(run) }
    }
}
