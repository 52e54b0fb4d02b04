//! Workflows: an `async fn` that survives crashes.
//!
//! The function runs beside the primary. Each operation of its [`WorkflowContext`] is recorded in a replicated
//! *journal*, from which the next primary brings the function back to where it was.
//!
//! ```
//! use std::time::Duration;
//! use vsr_actor::actors::{doc_example::{Account, Message}, prelude::*, workflows::*};
//!
//! #[derive(Serialize, Deserialize)]
//! struct TopUp { account: String, cents: u64 }
//!
//! impl Workflow for TopUp {
//!     const NAME: &str = "top-up";
//!     type Signal = bool; // the reviewer's verdict
//!     type Output = u64;
//! }
//!
//! async fn top_up(input: TopUp, cx: WorkflowContext<TopUp>) -> Result<u64, WorkflowError> {
//!     cx.step("charge", async |attempt| Ok(println!("charging with the key {}", attempt.key))).await?;
//!     cx.undo(|cx| cx.step("refund", async |_| Ok(println!("refunding"))));
//!     if cx.signal(Duration::from_secs(86_400)).await? != Some(true) {
//!         return Err("not approved".into());
//!     }
//!     cx.call::<Account>(input.account, Message::Deposit(input.cents)).await
//! }
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = Cluster::in_process(3, Actors::<(Account, Run<TopUp>)>::default).await?;
//! tokio::spawn(Effects::new().workflow(top_up).run_in(&cluster));
//!
//! let workflow = ActorSystem::new(cluster.client()).workflow::<TopUp>("17");
//! workflow.start(TopUp { account: "ada".into(), cents: 5 }).await?;
//! workflow.signal(true).await?;
//! assert_eq!(workflow.result().await?, Ok(5));
//! # Ok(cluster.shutdown().await?)
//! # }
//! ```
//!
//! # Rules for the code
//! Given the same results, the function must start the same operations in the same order. So it takes time and
//! randomness from its context, does all I/O in [steps](WorkflowContext::step), and awaits nothing else. `join_all`,
//! `FuturesUnordered` and `select!` work. Give `select!` the keyword `biased` if a branch is an async block, or an
//! operation that was created earlier.
//!
//! A workflow that breaks a rule, panics, or no longer matches its journal becomes [stuck](WorkflowStatus::Stuck).
//! Nothing else is affected, and it continues by itself once its code matches again.

mod check;
mod client;
mod context;
mod journal;
mod keeper;
mod messages;
mod operations;
mod replay;
mod run;
mod runner;
mod status;
mod test_workflow;
mod timeline;

#[doc(no_inline)]
pub use super::Retry;
pub use check::WorkflowCheck;
pub use client::WorkflowRef;
pub use context::{Pending, WorkflowContext};
pub use messages::WorkflowMessage;
pub use run::Run;
pub use status::{WorkflowCounts, WorkflowInfo, WorkflowStatus};
pub use test_workflow::TestWorkflow;
pub use timeline::{Timeline, TimelineEntry};

#[cfg(feature = "inject")]
pub(super) mod simulated;
pub(super) use {
    messages::TURN,
    replay::Code,
    runner::{Replays, WorkflowFunction},
    status::{read_page, read_status},
};

use super::{Failure, reads::Reads, state::head::shortened};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::time::Duration;

/// The input of a workflow.
///
/// List [`Run<Self>`] among the group's actor types, and register the code with
/// [`Effects::workflow`](super::Effects::workflow). The input, the signals, the output and the results of steps are
/// stored, so they change [like the types of an actor](super::Actor#changing-a-type).
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a workflow",
    note = "implement `Workflow` for the type of the workflow's input, which is the first argument of its function"
)]
pub trait Workflow: Serialize + DeserializeOwned + Send + 'static {
    /// The name under which workflows of this type are stored. No actor type may have it, and it must never change.
    const NAME: &'static str;

    /// The version that introduced this type. Starts are refused until that version is active.
    const SINCE: u32 = 0;

    /// How long after its end the result is kept, and the key stays taken. `Duration::MAX` keeps both forever.
    const RETENTION: Duration = Duration::from_secs(24 * 3600);

    /// What callers can [send](WorkflowRef::signal) to a running workflow.
    type Signal: Serialize + DeserializeOwned + Send + 'static;

    /// The result of a workflow that completes.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// Declares [indexes and queries](super::reads) of [`Run<Self>`], which has the input, the status and the result.
    fn reads() -> Reads<Run<Self>> {
        Reads::new()
    }
}

/// The error of an operation or of a whole workflow. A workflow that returns one first runs its
/// [undo actions](WorkflowContext::undo).
// Journals store the index of a variant, so a new one comes last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum WorkflowError {
    /// The application's own reason, which is made from a string. Its first 1000 characters are kept.
    #[error("{0}")]
    Failed(String),
    /// A caller or the parent has cancelled the workflow.
    #[error("the workflow was cancelled")]
    Cancelled,
    /// A step will not be tried again. An attempt may still have reached its receiver.
    #[error("the step {step:?} was given up: {reason}")]
    GaveUp {
        /// The name of the step.
        step: String,
        /// The error of the last attempt, or a note that the step was discarded.
        reason: String,
    },
    /// An actor has failed to handle a message, or a value cannot be stored.
    #[error(transparent)]
    Refused(#[from] Failure),
    /// The journal has used up its share of [`state_bytes_max`](super::ActorLimits::state_bytes_max).
    #[error("the workflow's journal is full: move parts into child workflows, or raise state_bytes_max")]
    JournalFull,
    /// An undo action has failed, so something is left half done. The workflow is kept until an operator retries or
    /// deletes it.
    #[error("an undo action has failed: {0}")]
    UndoFailed(String),
}

impl From<String> for WorkflowError {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

impl From<&str> for WorkflowError {
    fn from(reason: &str) -> Self {
        Self::Failed(reason.into())
    }
}

impl WorkflowError {
    fn shortened(mut self) -> Self {
        if let Self::Failed(text) | Self::UndoFailed(text) | Self::GaveUp { reason: text, .. } = &mut self {
            text.truncate(shortened(text).len());
        }
        self
    }
}
