//! The actor of one workflow, and its stored form. It runs no code of the application.

use super::{
    Workflow, WorkflowError, WorkflowMessage, WorkflowStatus,
    journal::{Entry, Outcome, entries},
    keeper::{Input, Keeper, Rules},
    messages::{Internal, Waiter},
};
use crate::actors::{
    Actor, ActorContext, ActorId, Encoded, Failure, Position, Publish,
    execution::repeats::compare,
    reads::Reads,
    state::record::as_bytes,
    value::{append, encoded_checked},
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use smol_str::SmolStr;
use std::{
    fmt,
    marker::PhantomData,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The format of a stored workflow.
const FORMAT: u8 = 1;

/// The actor type of the workflows `W`, as in `Actors<(Product, Run<Order>)>`. Its event is the workflow's result.
#[derive(Serialize, Deserialize)]
#[serde(transparent, bound = "")]
pub struct Run<W> {
    pub(super) stored: Stored,
    #[serde(skip)]
    workflow: PhantomData<fn(W)>,
}

#[derive(Default)]
pub(super) struct Stored {
    pub(super) progress: Progress,
    /// After the end, it has only the start, and the latest entries without their values.
    pub(super) journal: Vec<u8>,
}

/// Times are in milliseconds since the Unix epoch.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Progress {
    /// See [`Waiter::run`]. It is 0 before the start.
    pub(super) run: u64,
    pub(super) version: u32,
    pub(super) started_at: u64,
    pub(super) input_fingerprint: u64,
    /// The number of the last turn, and the length of the journal at its start.
    pub(super) turn: u64,
    pub(super) turn_length: u64,
    pub(super) is_in_turn: bool,
    pub(super) needs_turn: bool,
    pub(super) is_cancelled: bool,
    pub(super) is_full: bool,
    pub(super) signal_bytes: u64,
    /// The operations without an outcome.
    pub(super) open: Vec<(u32, Open)>,
    pub(super) parents: Vec<(ActorId, Waiter)>,
    /// The time of the actor's only timer.
    pub(super) wake_at: Option<u64>,
    pub(super) stuck: Option<Stuck>,
    pub(super) end: Option<(u64, Outcome)>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Open {
    Timer(u64),
    Call,
    /// It has no effect while the workflow is stuck.
    Step {
        name: SmolStr,
        number: u64,
        effect: Option<Position>,
        is_stopped: bool,
    },
    Child(ActorId),
    Operator,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Stuck {
    pub(super) since: u64,
    pub(super) reason: String,
    pub(super) retry_at: Option<u64>,
}

impl Progress {
    pub(super) fn status(&self) -> Option<WorkflowStatus> {
        Some(match &self.end {
            _ if self.run == 0 => return None,
            None if self.stuck.is_some() => WorkflowStatus::Stuck,
            None => WorkflowStatus::Running,
            Some(_) if !self.open.is_empty() => WorkflowStatus::UndoFailed,
            Some((_, Ok(_))) => WorkflowStatus::Completed,
            Some((_, Err(WorkflowError::Cancelled))) => WorkflowStatus::Cancelled,
            Some((_, Err(_))) => WorkflowStatus::Failed,
        })
    }

    /// Whether its code may run again.
    pub(super) fn is_unfinished(&self) -> bool {
        self.run != 0 && (self.end.is_none() || !self.open.is_empty())
    }
}

impl<W: Workflow> Run<W> {
    /// Returns the status, or `None` if the workflow was never started.
    #[must_use]
    pub fn status(&self) -> Option<WorkflowStatus> {
        self.stored.progress.status()
    }

    /// Returns the input, or `None` if the workflow was never started.
    ///
    /// # Panics
    /// If the stored input is not a `W`. That fails an index, which would otherwise miss this workflow.
    #[must_use]
    pub fn input(&self) -> Option<W> {
        let (_, Entry::Start { input, .. }) = entries(&self.stored.journal).next()?.ok()? else {
            return None;
        };
        Some(input.decode().unwrap_or_else(|error| panic!("the stored input has another type: {error}")))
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

pub(super) fn typed<W: Workflow>(outcome: &Outcome) -> Result<W::Output, WorkflowError> {
    outcome.clone()?.decode().map_err(|error| Failure::unencodable::<W::Output>(error.why).into())
}

impl<W: Workflow> Actor for Run<W> {
    const NAME: &str = W::NAME;
    const SINCE: u32 = W::SINCE;
    const IS_WORKFLOW: bool = true;
    type Message = WorkflowMessage<W>;
    type Reply = bool;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: WorkflowMessage<W>) -> bool {
        let input = || {
            Ok(match message {
                WorkflowMessage::Start(input) => Input::Start(encoded_checked(&input)?, None),
                WorkflowMessage::Signal(signal) => Input::Signal(encoded_checked(&signal)?),
                WorkflowMessage::Cancel => Input::Cancel,
                WorkflowMessage::Retry => Input::Retry,
                WorkflowMessage::Delete => Input::Delete,
                _ if cx.is_request => return Err(Failure::InternalMessage),
                WorkflowMessage::StartChild(input, parent) => {
                    Input::Start(encoded_checked(&input)?, Some(parent))
                }
                WorkflowMessage::Internal(Internal(control)) => Input::Control(control, cx.answer.take()),
            })
        };
        let event = |outcome: &Outcome| encoded_checked(&typed::<W>(outcome));
        let (input, rules) = (input(), Rules { retention: W::RETENTION, compare: compare::<W>, event });
        Keeper::handle(&mut self.stored, &mut cx.call, rules, input)
    }

    fn reads() -> Reads<Self> {
        W::reads()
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

/// The journal comes first, so that a patch keeps it in place.
impl Serialize for Stored {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        #[serde(transparent)]
        struct Raw<'a>(#[serde(serialize_with = "as_bytes")] &'a [u8]);

        let mut progress = Vec::with_capacity(128);
        append(&self.progress, &mut progress);
        (FORMAT, Raw(&self.journal), Raw(&progress)).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Stored {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (format, journal, progress): (u8, Encoded, Encoded) = Deserialize::deserialize(deserializer)?;
        if format != FORMAT {
            return Err(D::Error::custom(format!(
                "the workflow has format {format}, but this binary reads {FORMAT}"
            )));
        }
        let decoded = bincode::serde::decode_from_slice(&progress, bincode::config::standard());
        Ok(Self { progress: decoded.map_err(D::Error::custom)?.0, journal: journal.to_vec() })
    }
}
