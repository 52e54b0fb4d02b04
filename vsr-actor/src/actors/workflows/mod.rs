//! Workflows: an `async fn` that survives crashes.
//!
//! The function runs beside the primary. Each of its operations is recorded in a replicated *journal*, from which
//! the next primary brings the function back to where it was.
//!
//! # What you implement
//!
//! - **A workflow**: put [`#[workflow]`](macro@crate::workflow) on an `impl` block with an `async fn run`, which
//!   implements [`Workflow`]. The function runs steps, calls actors and waits through its [`WorkflowContext`].
//! - **A [saga]** is a workflow that undoes its earlier work after a failure. Its attribute is
//!   [`#[saga]`](macro@crate::saga), and its function takes a [`Saga`](saga::Saga).
//!
//! # Where to go
//!
//! | To | See |
//! |---|---|
//! | add a workflow to a group | [`Run`] among the actor types, and [`Actors::workflows`](super::Actors::workflows) for its code |
//! | start, signal, cancel or await one | [`WorkflowRef`] |
//! | share a state with callers | [`WorkflowState`] and [`WorkflowUpdate`] |
//! | fail with a type of your own | [`FailureReason`] |
//! | see what a workflow has done | [`WorkflowInfo`] and [`Timeline`] |
//! | run one in a unit test | [`TestWorkflow`] |
//!
//! # Rules for the code
//! Given the same results, the function must start the same operations in the same order. So it takes time and
//! randomness from its context, does all I/O in [steps](WorkflowContext::step), and awaits nothing else. `join_all`,
//! `FuturesUnordered` and `select!` work. Give `select!` the keyword `biased` if a branch is an async block.
//! Do not loop over a `HashMap`, whose order differs between replays. Clippy's
//! `iter_over_hash_type` finds such loops.
//!
//! A workflow that panics, reaches a limit or no longer matches its journal becomes
//! [stuck](WorkflowStatus::Stuck). Nothing is undone, and it continues once the cause is gone. A replay cannot
//! detect every broken rule: [`step_with`](WorkflowContext::step_with) lets it compare a step's input too.
//!
//! # A workflow without the attribute
//!
//! You can also implement [`Workflow`], [`WorkflowState`] and [`WorkflowUpdate`] by hand, and
//! register the function. [`call`](WorkflowContext::call) and [`send`](WorkflowContext::send) reach
//! a hand-written actor:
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
//!     if cx.signal(Duration::from_secs(86_400)).await? != Some(true) {
//!         return Err("not approved".into());
//!     }
//!     cx.step_with("mail", input.cents, async |cents, attempt| Ok(println!("{cents} with the key {}", attempt.key))).await?;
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

mod answering;
mod attention;
mod awaiting;
mod check;
mod client;
mod context;
mod describing;
mod journal_writer;
mod messages;
mod pending;
mod registration;
mod replay;
mod reports;
mod run;
mod runner;
pub mod saga;
mod starting;
mod state;
mod stated_value;
mod test_workflow;
mod updating;

#[doc(no_inline)]
pub use super::effects::Retry;
pub use super::model::workflow::{WorkflowCounts, WorkflowStatus};
pub use super::workflow_data::{
    error::WorkflowError,
    reason::FailureReason,
    status::WorkflowInfo,
    timeline::Timeline,
    timeline_entry::{TimelineEntry, TimelineStatus},
};
pub use attention::WorkflowStepInfo;
pub use check::WorkflowCheck;
pub use client::WorkflowRef;
pub use context::WorkflowContext;
pub use messages::WorkflowMessage;
pub use pending::Pending;
pub use registration::{WorkflowCode, WorkflowList};
pub use run::Run;
pub use starting::KeyTaken;
#[doc(hidden)]
pub use state::shown as __shown_state;
pub use state::{WorkflowState, WorkflowUpdate};
pub use test_workflow::TestWorkflow;

#[cfg(feature = "inject")]
pub(super) mod simulated;
pub(super) use replay::Code;
pub(super) use runner::{MissingCode, Replays, WorkflowFunction};
pub(super) use state::DeclaredUpdate;

use super::{
    handler::declared::Reads,
    model::{Encoded, MigrationRules, actor::VisitValue},
};
use serde::{Serialize, de::DeserializeOwned};
use std::time::Duration;

/// The input of a workflow. [`#[workflow]`](macro@crate::workflow) implements this trait.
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

    /// How long after its end a workflow is kept, with its result, state and timeline. It then *expires*, unless it is a
    /// [possible loss](WorkflowInfo::possible_loss). `Duration::MAX` keeps it forever.
    const RETENTION: Duration = Duration::from_secs(24 * 3600);

    /// How long after its end the key stays taken, if that is longer than [`RETENTION`](Self::RETENTION), so that a late
    /// repeat of the start does nothing.
    ///
    /// The default is zero, and forever with [`#[saga]`](macro@crate::saga). With `Duration::MAX`,
    /// a repeated start never runs again.
    ///
    /// A saga keeps its status, its times and its result with the key, so keep personal data out of its output and its
    /// errors. An output above 256 bytes is dropped, as is one whose type no longer fits, and a larger error is shortened. Callers then still learn from
    /// [`status`](WorkflowRef::status) that the saga has completed.
    ///
    /// A plain workflow keeps only a fingerprint of its input. `status()` then returns `None` although `start` returns
    /// `false`, and `result()` and `cancel()` fail with [`NoWorkflow`](super::Failure::NoWorkflow).
    const KEY_RETENTION: Duration = Duration::ZERO;

    /// Whether a key is never used again for other work, as holds for order numbers.
    ///
    /// The keys of steps and the random numbers then follow from the workflow's type and key alone. So the receivers
    /// recognise a workflow that is started again after a restore has lost it. A key gets new ones once its workflow was
    /// deleted, or has expired after an undo. A completed key stays taken, unless [`KEY_RETENTION`](Self::KEY_RETENTION) is set.
    /// `docs/reference/limits.md` says how many bytes it takes.
    ///
    /// [`#[saga]`](macro@crate::saga) sets it. Without it, each start draws new step keys, and a
    /// child derives its step keys from its parent's.
    const UNIQUE_KEYS: bool = false;

    /// Whether a signal may go unread, as a second approval may. Otherwise a workflow that ends with one is shown to an
    /// operator as a [possible loss](WorkflowInfo::possible_loss), because its sender was told that it was accepted.
    /// A signal of the type `()` may always go unread.
    const IGNORES_UNREAD_SIGNALS: bool = false;

    /// Which fields of its input, signals, state and results a higher version may drop. With
    /// [`CHECKED`](MigrationRules::CHECKED), the default of [`#[saga]`](macro@crate::saga), a field that may have been renamed
    /// makes a workflow stuck, and fails a start or a signal.
    const MIGRATION: MigrationRules = MigrationRules::LENIENT;

    /// What callers can [send](WorkflowRef::signal) to a running workflow.
    type Signal: Serialize + DeserializeOwned + Send + 'static;

    /// The result of a workflow that completes.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// Names the customer of all its steps, like [`Effect::fairness_key`](super::Effect::fairness_key). It is asked once, at the start.
    fn fairness_key(&self) -> Option<String> {
        None
    }

    /// Returns the version that an input needs, like [`Actor::introduced_in`](super::Actor::introduced_in). Its start then
    /// waits for that version. Without this, an older primary refuses an input with a field that it does not know.
    fn introduced_in(input: &Self) -> u32 {
        let _ = input;
        0
    }

    /// The same for a signal.
    fn signal_introduced_in(signal: &Self::Signal) -> u32 {
        let _ = signal;
        0
    }

    /// Declares [indexes and queries](super::reads) of [`Run<Self>`], which has the input, the status, the state and the
    /// result. It also declares the [updates](WorkflowUpdate).
    fn reads() -> Reads<Run<Self>> {
        Reads::new()
    }

    /// Decodes the state. Only the attribute knows whether there is a [`WorkflowState`].
    #[doc(hidden)]
    fn __visit_state(_stored: &Encoded, _: &mut impl VisitValue) {}
}
