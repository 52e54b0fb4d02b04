//! The actor of one workflow. Of the application's code, it runs only the updates.

use super::{
    Workflow, WorkflowError, WorkflowMessage, WorkflowState, WorkflowUpdate,
    journal_writer::{Input, JournalWriter, Rules, Starter},
    messages::Internal,
    state::{DeclaredUpdate, shown},
    stated_value::check_value,
};
use crate::actors::{
    handler::{
        context::ActorContext,
        declared::{Index, Reads},
        repeats::compare,
    },
    model::{
        Actor, Encoded, Failure, MigrationRules, Publish,
        actor::{Compare, VisitValue, WorkflowValue},
        losses::decode_received,
        value::{decode, encoded_checked},
        workflow::{Retention, WorkflowStatus},
    },
    state::indexes::NEEDS_OPERATOR,
    workflow_data::{
        control::Parent,
        journal::{Entry, Outcome, entries},
        stored::Stored,
    },
};
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};
use std::{
    any::TypeId,
    fmt,
    marker::PhantomData,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The actor type of the workflows `W`, as in `Actors<(Product, Run<Order>)>`. Its event is the workflow's result.
///
/// # From an actor
/// A transaction starts a workflow with [`try_start`](crate::actors::Transaction::try_start). To signal or cancel one, it sends a
/// [`WorkflowMessage`](super::WorkflowMessage) to this actor type. Send that with `cx.ask` if it
/// can fail, as a late signal does, because a failed `cx.send` becomes a dead letter.
#[derive(Serialize, Deserialize)]
#[serde(transparent, bound = "")]
pub struct Run<W> {
    pub(super) stored: Stored,
    #[serde(skip)]
    workflow: PhantomData<fn(W)>,
}

impl<W: Workflow> Run<W> {
    /// Returns the status, or `None` if the workflow was never started or has expired.
    #[must_use]
    pub fn status(&self) -> Option<WorkflowStatus> {
        self.stored.progress.status()
    }

    /// Returns whether the workflow has expired, but its [key](Workflow::KEY_RETENTION) is still taken.
    #[must_use]
    pub fn has_only_key(&self) -> bool {
        self.stored.safeguards.key_kept_since.is_some()
    }

    /// Returns the input, or `None` if the workflow was never started.
    ///
    /// # Panics
    /// If the stored input is not a `W`. That fails an index, which would otherwise miss this workflow.
    #[must_use]
    pub fn input(&self) -> Option<W> {
        let input = entries(&self.stored.journal).flatten().find_map(|(_, entry)| match entry {
            Entry::Start { input, .. } => Some(input),
            _ => None,
        })?;
        match decode_received(&input, W::MIGRATION) {
            Ok(input) => Some(input),
            Err(error) => panic!("the stored input has another type: {error}"),
        }
    }

    /// Returns the replicated time of the start, or `None` if the workflow was never started.
    #[must_use]
    pub fn started_at(&self) -> Option<SystemTime> {
        self.status().map(|_| UNIX_EPOCH + Duration::from_millis(self.stored.progress.started_at))
    }

    /// Returns the result once the workflow has ended.
    #[must_use]
    pub fn result(&self) -> Option<Result<W::Output, WorkflowError>> {
        self.stored.progress.end.as_ref().map(|(_, outcome)| typed::<W>(outcome))
    }
}

impl<W: WorkflowState> Run<W> {
    /// Returns the state as [`WorkflowRef::state`](super::WorkflowRef::state) does.
    ///
    /// # Panics
    /// If the stored state has another type. That fails an index, which would otherwise miss this workflow.
    #[must_use]
    pub fn state(&self) -> Option<W::State> {
        let state = shown::<W>(&self.stored.safeguards.state.as_ref()?.value);
        Some(state.unwrap_or_else(|error| panic!("the stored state has another type: {error}")))
    }
}

impl<W: Workflow> Reads<Run<W>> {
    /// Adds an update.
    ///
    /// # Panics
    /// If another update has the same name.
    pub fn update<U: Serialize + DeserializeOwned>(mut self) -> Self
    where
        W: WorkflowUpdate<U>,
    {
        let is_new = self.0.updates.insert(W::UPDATE, DeclaredUpdate::of::<W, U>()).is_none();
        assert!(
            is_new,
            "two updates of {:?} are named {:?}: change one `UPDATE`",
            W::NAME,
            W::UPDATE
        );
        self
    }

    /// Returns whether the update `U` is declared.
    #[must_use]
    pub fn has_update<U>(&self) -> bool
    where
        W: WorkflowUpdate<U>,
    {
        self.0.updates.contains_key(W::UPDATE)
    }
}

fn declared_update<W: Workflow>(name: &str) -> Result<DeclaredUpdate, Failure> {
    let declared = W::reads().0.updates.get(name).copied();
    declared.ok_or_else(|| Failure::UnknownUpdate { name: name.into() })
}

/// An update is compared as its own type, because equal values can have different bytes.
fn compare_message<W: Workflow>(
    message: &[u8],
    first: Option<u64>,
) -> Result<(u64, bool), Failure> {
    #[derive(Deserialize)]
    enum Only {
        Update(String, Encoded),
        QueueUpdate(String, Encoded, IgnoredAny),
    }

    let Ok(Only::Update(name, update) | Only::QueueUpdate(name, update, _)) = decode(message)
    else {
        return compare::<WorkflowMessage<W>>(message, first);
    };
    let mask = vsr_core::checksum(name.as_bytes());
    let (fingerprint, is_repeat) =
        (declared_update::<W>(&name)?.compare)(&update, first.map(|first| first ^ mask))?;
    Ok((fingerprint ^ mask, is_repeat))
}

pub(super) fn typed<W: Workflow>(outcome: &Outcome) -> Result<W::Output, WorkflowError> {
    decode_received(&outcome.clone()?, W::MIGRATION)
        .map_err(|error| Failure::unencodable::<W::Output>(error.why).into())
}

const fn retention<W: Workflow>() -> Retention {
    Retention { result: W::RETENTION, key: W::KEY_RETENTION }
}

pub(super) fn start_for<W: Workflow>(input: &Encoded, parent: Parent) -> Result<Encoded, Failure> {
    let input = input.decode().map_err(|error| Failure::unencodable::<W>(error.why))?;
    encoded_checked(&WorkflowMessage::<W>::StartFor(input, parent))
}

fn customer_of<W: Workflow>(message: &WorkflowMessage<W>) -> Option<u64> {
    use WorkflowMessage::{SignalWithStart, Start, StartFor};

    let (Start(input) | SignalWithStart(input, _) | StartFor(input, _)) = message else {
        return None;
    };
    input.fairness_key().map(|key| vsr_core::checksum(key.as_bytes()))
}

/// Encodes the application's values, so that the journal writer need not be generic.
fn input_of<W: Workflow>(
    message: WorkflowMessage<W>,
    cx: &mut ActorContext<Run<W>>,
) -> Result<Input, Failure> {
    Ok(match message {
        // The dead letter of a repeated start carries its refusal.
        WorkflowMessage::Start(_) if cx.answer.is_some() => return Err(Failure::repeated_start()),
        WorkflowMessage::Start(input) => Input::Start(encoded_checked(&input)?, Starter::Caller),
        WorkflowMessage::Signal(signal) => Input::Signal(encoded_checked(&signal)?),
        WorkflowMessage::Cancel => Input::Cancel,
        WorkflowMessage::Retry => Input::Retry,
        WorkflowMessage::Delete => Input::Delete,
        WorkflowMessage::Abandon => Input::Abandon,
        WorkflowMessage::SignalWithStart(input, signal) => {
            Input::SignalWithStart(encoded_checked(&input)?, encoded_checked(&signal)?)
        }
        WorkflowMessage::Update(name, update) => Input::Update(name, update, None),
        WorkflowMessage::QueueUpdate(name, update, patience) => {
            Input::Update(name, update, Some(patience))
        }
        WorkflowMessage::Answer(answer) => Input::Answer(answer),
        WorkflowMessage::Question => Input::Question,
        WorkflowMessage::Refresh => Input::Refresh,
        WorkflowMessage::Resolve(note) => Input::Resolve(note),

        // A caller could forge an outcome with the remaining messages.
        _ if cx.is_request => return Err(Failure::InternalMessage),
        WorkflowMessage::StartChild(input, parent) => {
            Input::Start(encoded_checked(&input)?, Starter::Format1(parent))
        }
        WorkflowMessage::StartFor(input, parent) => {
            Input::Start(encoded_checked(&input)?, Starter::Parent(parent))
        }
        WorkflowMessage::Internal(Internal(control)) => {
            Input::Control(control.unpacked()?, cx.answer.take())
        }
    })
}

impl<W: Workflow> Actor for Run<W> {
    const NAME: &str = W::NAME;
    const SINCE: u32 = W::SINCE;
    // A workflow has no `upgrade` that a skipped version could have had.
    const MIGRATION: MigrationRules = W::MIGRATION.upgrades_from(0);
    const IS_WORKFLOW: bool = true;
    const WORKFLOW_RETENTION: Option<Retention> = Some(retention::<W>());
    const COMPARE_MESSAGES: Option<Compare> = Some(compare_message::<W>);
    // The actor of an expired or deleted workflow may remain, to remember its key.
    const IS_INDEXED: fn(&Self) -> bool = |run| run.status().is_some();
    type Message = WorkflowMessage<W>;
    type Reply = bool;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: WorkflowMessage<W>) -> bool {
        cx.call.outputs.is_retried =
            cx.is_request && matches!(message, WorkflowMessage::Retry | WorkflowMessage::Delete);

        let customer = customer_of(&message);
        let input = input_of(message, cx);
        let rules = Rules {
            retention: retention::<W>(),
            has_unique_keys: W::UNIQUE_KEYS,
            // The signal of a workflow that declares none is `()`, which carries nothing that could be lost.
            ignores_unread_signals: W::IGNORES_UNREAD_SIGNALS
                || TypeId::of::<W::Signal>() == TypeId::of::<()>(),
            customer,
            compare: compare::<W>,
            find_update: declared_update::<W>,
            has_updates: || !W::reads().0.updates.is_empty(),
            event: |outcome| encoded_checked(&typed::<W>(outcome)),
            start_for: start_for::<W>,
            check_output: check_value::<W::Output>,
        };
        JournalWriter::handle(&mut self.stored, &mut cx.call, rules, input)
    }

    fn introduced_in(message: &WorkflowMessage<W>) -> u32 {
        match message {
            WorkflowMessage::Start(input)
            | WorkflowMessage::StartChild(input, _)
            | WorkflowMessage::StartFor(input, _) => <W as Workflow>::introduced_in(input),
            WorkflowMessage::Signal(signal) => W::signal_introduced_in(signal),
            WorkflowMessage::SignalWithStart(input, signal) => {
                <W as Workflow>::introduced_in(input).max(W::signal_introduced_in(signal))
            }
            _ => 0,
        }
    }

    fn reads() -> Reads<Self> {
        W::reads().index::<NeedsOperator<W>>()
    }

    fn __visit_workflow_value(
        which: WorkflowValue,
        stored: &Encoded,
        visitor: &mut impl VisitValue,
    ) {
        match which {
            WorkflowValue::Input => visitor.visit(decode_received::<W>(stored, W::MIGRATION)),
            WorkflowValue::State => W::__visit_state(stored, visitor),
            WorkflowValue::Output => {
                visitor.visit(decode_received::<W::Output>(stored, W::MIGRATION))
            }
        }
    }
}

impl<W: Workflow> Publish for Run<W> {
    type Event = Result<W::Output, WorkflowError>;
}

impl<W> Default for Run<W> {
    fn default() -> Self {
        Self { stored: Stored::default(), workflow: PhantomData }
    }
}

impl<W> fmt::Debug for Run<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Run").field(&self.stored.progress.status()).finish()
    }
}

/// The index that every type of workflow has. Its key is the time since which a workflow has needed an operator.
pub(super) struct NeedsOperator<W>(PhantomData<W>);

impl<W: Workflow> Index for NeedsOperator<W> {
    const NAME: &str = NEEDS_OPERATOR;
    type Actor = Run<W>;
    type Key = u64;

    fn keys(_: &str, run: &Run<W>) -> impl IntoIterator<Item = u64> {
        // Many possible losses must not hide a workflow that is stuck.
        let rank = u64::from(!run.stored.progress.is_unfinished()) << 63;
        run.stored.needs_operator_since().map(|since| rank | since)
    }
}
