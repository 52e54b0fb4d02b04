//! Starts a workflow from a handler.

use super::{Run, Workflow, WorkflowMessage};
use crate::actors::{
    handler::{context::ActorContext, transaction::Transaction},
    model::{Actor, bugs::Bug},
};
use serde::{Deserialize, Serialize};

/// The refusal of [`Transaction::try_start`]. `?` turns it into a `String`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("the workflow key {key:?} is taken: use a new key only if this is new work")]
#[non_exhaustive]
pub struct KeyTaken {
    /// The workflow key.
    pub key: String,
}

impl From<KeyTaken> for String {
    fn from(taken: KeyTaken) -> Self {
        taken.to_string()
    }
}

impl<A: Actor> Transaction<'_, '_, A> {
    /// Starts a workflow as a part of this transaction. The workflow exists once that commits, and never if it does not.
    ///
    /// ```
    /// use vsr_actor::actors::{TestActor, prelude::*, workflows::*};
    /// # #[derive(Serialize, Deserialize)]
    /// # struct Shipment { parcels: u32 }
    /// # impl Workflow for Shipment { const NAME: &str = "shipment"; type Signal = (); type Output = (); }
    ///
    /// #[derive(Default, Serialize, Deserialize)]
    /// struct Depot { parcels: u32 }
    ///
    /// #[vsr_actor::actor(name = "depot")]
    /// impl Depot {
    ///     #[transaction]
    ///     fn ship(&mut self, tx: &mut Transaction<Self>, tour: String) -> Result<(), String> {
    ///         let parcels = std::mem::take(&mut self.parcels);
    ///         tx.try_start(tour, Shipment { parcels })?;
    ///         Ok(())
    ///     }
    /// }
    ///
    /// let mut depot = TestActor::<Depot>::new("north");
    /// assert!(depot.invoke(Ship { tour: "monday".into() })?.is_ok());
    /// assert!(depot.invoke(Ship { tour: "monday".into() })?.is_err());
    /// assert!(depot.actor::<Run<Shipment>>("monday").state().input().is_some());
    /// # Ok::<(), vsr_actor::actors::Failure>(())
    /// ```
    ///
    /// The transaction's changes stay however the workflow ends. So let a saga make its own debit, which it can undo.
    ///
    /// It counts as two towards the transaction's [limit](Self#limits) of invocations and reads.
    ///
    /// # Errors
    /// If the workflow key is taken, whatever the input: by a workflow, by one that has expired and
    /// [keeps its key](Workflow::KEY_RETENTION), or by a start that is still queued. Nothing is started then. Pass the
    /// error on to roll the transaction back, or ignore it to start the workflow only unless it exists.
    pub fn try_start<W: Workflow>(
        &mut self,
        key: impl AsRef<str>,
        input: W,
    ) -> Result<(), KeyTaken> {
        let key = key.as_ref();
        let run = self.state::<Run<W>>(key);
        let is_kept = run.has_only_key() && !Bug::StartKeptKey.is_planted();
        let is_queued = || self.is_start_queued::<Run<W>>(key) && !Bug::OvertakeStart.is_planted();
        let is_running = run.status().is_some() && !run.stored.awaits_start();
        if is_running || is_kept || is_queued() {
            return Err(KeyTaken { key: key.into() });
        }

        self.invoke_message::<Run<W>, bool>(key, "start", &WorkflowMessage::Start(input));
        Ok(())
    }

    /// Queues the start of a workflow, as [`ActorContext::start`] does.
    #[deprecated(
        since = "0.1.7",
        note = "the transaction commits even if the workflow key is taken: use `try_start`, which refuses then"
    )]
    pub fn start<W: Workflow>(&mut self, key: impl AsRef<str>, input: W) {
        self.0.start(key, input);
    }
}

impl<A: Actor> ActorContext<'_, A> {
    /// Queues the start of a workflow. Prefer a transaction with [`try_start`](Transaction::try_start), which learns
    /// whether the workflow key is taken.
    ///
    /// If it is taken, this handler's changes stay, and the start becomes a [dead letter](crate::actors::DeadLetter).
    /// If its input is equal, that letter only reports the start, and a retry never runs it. Repeated starts never pause the workflow's type: once that has half of
    /// [`dead_letters_max`](crate::actors::ActorLimits::dead_letters_max), they are only logged.
    ///
    /// The start is queued like any [message](Self::send). So a caller who learns the key from this handler's reply may
    /// briefly get [`NoWorkflow`](crate::actors::Failure::NoWorkflow), and should then repeat the request.
    pub fn start<W: Workflow>(&mut self, key: impl AsRef<str>, input: W) {
        self.send::<Run<W>>(key, WorkflowMessage::Start(input));
    }
}
