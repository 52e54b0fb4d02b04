//! The messages and effects of a workflow's actor.

use super::{
    Workflow, WorkflowError,
    journal::{Attempts, Label, Outcome},
};
use crate::actors::{ActorId, Encoded, Failure, value::encode};
use serde::{Deserialize, Serialize};

/// The name of the effect that polls a workflow's future. Each step is an effect with its own name.
pub(in crate::actors) const TURN: &str = "workflow-turn";

/// The messages of a [`Run`](super::Run), for actors and simulations. Callers use a
/// [`WorkflowRef`](super::WorkflowRef), whose methods describe them. The reply says whether anything has changed.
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
}

/// An operation that waits for an outcome.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Waiter {
    /// A random number, which keeps late outcomes from a later workflow with the same key.
    pub(super) run: u64,
    pub(super) id: u32,
}

/// A message that callers may not send.
#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Internal(pub(super) Control);

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Control {
    /// The result of a turn, or why the code cannot continue.
    Decided {
        run: u64,
        turn: u64,
        decision: Result<Decision, String>,
    },
    Done(Waiter, Outcome, Attempts),
    /// The code no longer leads to this step, for this reason.
    StepStuck(Waiter, String),
    /// Follows a call.
    Replied(Waiter),
    CancelChild(Waiter),
    Wake,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Decision {
    pub(super) stops: Vec<u32>,
    pub(super) starts: Vec<(Label, Command)>,
    pub(super) has_more: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Command {
    /// Has the number from which the step's key is made.
    Step(u64),
    /// A call, a message or the start of a child.
    Send(ActorId, Encoded),
    /// In milliseconds: from now, and since the Unix epoch.
    Sleep(u64),
    SleepUntil(u64),
    Refused(Failure),
    End(Outcome),
    /// Ends the workflow until an operator retries it.
    AwaitOperator(WorkflowError),
}

/// Asks for the next [`Decision`].
#[derive(Serialize, Deserialize)]
pub(super) struct Turn {
    pub(super) run: u64,
    pub(super) turn: u64,
    /// The journal from this offset on, so that the runner seldom has to read it.
    pub(super) from: u64,
    pub(super) entries: Encoded,
    /// The most starts and the most stops of the decision.
    pub(super) batch: u64,
    /// How many more steps, calls and children may be in flight.
    pub(super) places: u64,
    /// The size of the largest value.
    pub(super) bytes_max: u64,
}

/// Asks for an attempt at a step.
#[derive(Serialize, Deserialize)]
pub(super) struct Step {
    pub(super) operation: Waiter,
    pub(super) key: String,
    pub(super) bytes_max: u64,
}

/// Stands for any workflow in a message without an input or a signal, because only the names of variants are stored.
#[derive(Serialize, Deserialize)]
pub(super) struct Untyped;

impl Workflow for Untyped {
    const NAME: &str = "";
    type Signal = ();
    type Output = ();
}

/// Encodes one of this module's own values.
pub(super) fn encoded(value: &impl Serialize) -> Encoded {
    let mut bytes = Vec::with_capacity(128);
    encode(value, &mut bytes).expect("these types can always be encoded");
    Encoded(bytes.into())
}

impl Control {
    pub(super) fn into_message(self) -> Encoded {
        encoded(&WorkflowMessage::<Untyped>::Internal(Internal(self)))
    }
}
