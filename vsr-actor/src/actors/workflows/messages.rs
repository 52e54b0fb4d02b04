//! The messages of a workflow's actor.

use super::Workflow;
use crate::actors::{
    model::Encoded,
    workflow_data::{
        control::{Control, Parent, Waiter},
        question::OperatorAnswer,
    },
};
use serde::{Deserialize, Serialize};

/// The messages of a [`Run`](crate::actors::workflows::Run), for actors and simulations. Callers use a
/// [`WorkflowRef`](crate::actors::workflows::WorkflowRef), whose methods describe them. The reply says whether anything has changed.
#[derive(Debug, Serialize, Deserialize)]
#[serde(bound = "")]
#[non_exhaustive]
pub enum WorkflowMessage<W: Workflow> {
    /// Starts the workflow, unless it exists.
    Start(W),
    /// Queues a signal.
    Signal(W::Signal),
    /// Cancels the workflow.
    Cancel,
    /// Continues a stuck workflow now, or runs its failed undo actions again.
    Retry,
    /// Removes the workflow without running its undo actions.
    Delete,
    #[doc(hidden)]
    StartChild(W, Waiter),
    #[doc(hidden)]
    Internal(Internal),
    #[doc(hidden)]
    StartFor(W, Parent),
    /// An operator's cancellation, which also gives up the steps that make the workflow stuck.
    #[doc(hidden)]
    Abandon,
    /// Starts the workflow unless it exists, and queues a signal. The reply says whether it was started.
    SignalWithStart(W, W::Signal),
    /// The name of an update, and its value. It fails unless the code has caught up.
    #[doc(hidden)]
    Update(String, Encoded),
    /// Lets the code catch up for an update.
    #[doc(hidden)]
    Refresh,
    /// Ends a workflow whose undo has failed, with this note.
    #[doc(hidden)]
    Resolve(String),
    /// Answers a saga's question. The reply is `false` while its value is being checked, and it must then be sent again.
    #[doc(hidden)]
    Answer(OperatorAnswer),
    /// Makes a saga from before a restore ask.
    #[doc(hidden)]
    Question,
    /// Like `Update`, but waits in a queue for up to this many milliseconds. Since format 7.
    #[doc(hidden)]
    QueueUpdate(String, Encoded, u64),
}

/// A message that callers may not send.
#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Internal(pub(super) Control);

/// Stands for any workflow in a message without an input or a signal, because only the names of variants are stored.
#[derive(Serialize, Deserialize)]
pub(super) struct Untyped;

impl Workflow for Untyped {
    const NAME: &str = "";
    type Signal = ();
    type Output = ();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actors::workflow_data::control::encoded;

    #[test]
    fn a_control_is_encoded_as_the_internal_message() {
        let control = || Control::Replied(Waiter { run: 7, id: 3 });
        let message = WorkflowMessage::<Untyped>::Internal(Internal(control()));

        assert_eq!(control().into_bytes(), encoded(&message).to_vec());
    }
}
