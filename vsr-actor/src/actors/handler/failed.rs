//! Turns a panic, a hang or a crash of the application's code into a failure.

use crate::{
    actors::model::{ActorId, Encoded, Failure},
    guard::{self, Fault, Site},
};

/// A failure, with the details that only operators may see.
pub(in crate::actors) struct Failed {
    pub(in crate::actors) failure: Failure,
    pub(in crate::actors) fault: Option<Fault>,
    /// The callee of a transaction that has failed.
    pub(in crate::actors) callee: Option<Box<Invocation>>,
}

/// A message that a transaction has passed to another actor.
pub(in crate::actors) struct Invocation {
    pub(in crate::actors) actor: ActorId,
    pub(in crate::actors) message: Encoded,
}

impl Invocation {
    pub(super) fn new(actor: &ActorId, message: &[u8]) -> Box<Self> {
        Box::new(Self { actor: actor.clone(), message: Encoded(message.into()) })
    }
}

impl Failed {
    pub(in crate::actors) fn panicked(text: String) -> Self {
        Fault::Panicked(text).into()
    }

    /// Blames a callee, unless one of its own callees has failed.
    pub(super) fn within(mut self, actor: &ActorId, message: &[u8]) -> Self {
        self.callee.get_or_insert_with(|| Invocation::new(actor, message));
        self
    }

    /// Whether the code hangs or ends the process.
    pub(in crate::actors) fn is_of_culprit(&self) -> bool {
        matches!(self.fault, Some(Fault::TimedOut(_) | Fault::Crashed))
    }

    /// Logs a fault that becomes no dead letter.
    pub(in crate::actors) fn warn_of_fault(&self, actor: &ActorId) {
        let actor = self.callee.as_deref().map_or(actor, |callee| &callee.actor);
        match &self.fault {
            Some(Fault::Panicked(panic)) => {
                tracing::warn!(target: "vsr::actors", %actor, panic, "an actor panicked in a request");
            }
            Some(Fault::TimedOut(_)) => {
                tracing::error!(target: "vsr::actors", %actor, "a handler has timed out")
            }
            Some(reason) => {
                tracing::error!(target: "vsr::actors", %actor, %reason, "a request was refused")
            }
            None => {}
        }
    }

    /// Returns the text for a dead letter.
    pub(in crate::actors) fn reason(&self) -> String {
        let reason = self.fault.as_ref().map_or_else(|| self.failure.to_string(), Fault::to_string);
        match self.callee.as_deref() {
            Some(callee) => format!("in {}: {reason}", callee.actor),
            None => reason,
        }
    }
}

impl From<Fault> for Failed {
    fn from(fault: Fault) -> Self {
        // Replicas and clients of earlier releases could not decode a new variant for a crash.
        let failure = if let Fault::TimedOut(after) = fault {
            Failure::TimedOut { after }
        } else {
            Failure::Panicked
        };
        Self { failure, fault: Some(fault), callee: None }
    }
}

impl From<Failure> for Failed {
    fn from(failure: Failure) -> Self {
        Self { failure, fault: None, callee: None }
    }
}

/// Runs the application's code through the [guard](crate::guard).
#[inline]
pub(in crate::actors) fn guarded<T>(
    site: Site,
    code: impl FnOnce() -> Result<T, Failure>,
) -> Result<T, Failed> {
    Ok(guard::run(site, code)??)
}
