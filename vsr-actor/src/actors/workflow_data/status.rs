//! The status of workflows, without their journals.

use super::{
    control::Obstacle,
    error::WorkflowError,
    journal::MILLISECOND,
    stored::{Stored, status_after},
    timeline_entry::TimelineEntry,
};
use crate::{
    actors::{
        model::{ActorId, Encoded, Failure, value::decode, workflow::WorkflowStatus},
        state::{State, record::ActorRecord},
    },
    encoding::on_disk::Reading,
};
use serde::{Deserialize, Serialize};

/// Describes one workflow. Times are in nanoseconds since the Unix epoch.
///
/// A saga that has [expired](crate::actors::workflows::Workflow::RETENTION) keeps its status, version, times, commit and
/// result. One whose status is [unknown](WorkflowStatus::Unknown) keeps only the time of its end, and its other numbers are 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WorkflowInfo {
    /// Its key.
    pub key: String,
    /// How far it has got.
    pub status: WorkflowStatus,
    /// The [version](crate::actors::workflows::WorkflowContext::version) that was active at its start.
    pub version: u32,
    /// When it started.
    pub started_at: u64,
    /// When it ended.
    pub ended_at: Option<u64>,
    /// Why it is stuck.
    pub stuck: Option<String>,
    /// Its error, if it has ended with one.
    pub error: Option<WorkflowError>,
    /// Its output, if it has completed. A list leaves this out, and an expired saga keeps only up to 256 bytes.
    pub output: Option<Encoded>,
    /// Whether it has passed its [point of no return](crate::actors::workflows::WorkflowContext::commit).
    #[serde(default)]
    pub committed: bool,
    /// The number of signals that it has accepted, but has not taken before its end. Its timeline has their values.
    #[serde(default)]
    pub unread_signals: u64,
    /// Whether it asks a question, or a retry would accept a risk, which `stuck` or `error` describes.
    #[serde(default)]
    pub needs_decision: bool,
    /// Its [state](crate::actors::workflows::WorkflowState), which is empty while that is the default. A list leaves this out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<Encoded>,
    /// The error that its undo actions follow, while they run and after one has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<WorkflowError>,
    /// Whether a cancellation was accepted, and no commit has lifted it.
    #[serde(default)]
    pub cancel_requested: bool,
    /// Whether it has failed, and has not finished its undo actions.
    #[serde(default)]
    pub undoing: bool,
    /// Since when it is stuck, its undo has failed, or it has a possible loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needs_operator_since: Option<u64>,
    /// In a list and a timeline, the operation that it waits for: one that fails, or else the oldest, with timers last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<Box<TimelineEntry>>,
    /// Whether it is a [saga](crate::actors::workflows::saga). That is known from its first turn on.
    #[serde(default)]
    pub is_saga: bool,
    /// The number of the [question](crate::actors::workflows::Timeline::question) for which it waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub question: Option<u64>,
    /// Why it may have left work half done, or that it has ended with unread signals.
    ///
    /// A saga is marked if it fails after a handler has failed instead of refusing, as by a panic, if an actor has
    /// changed something and then refused, or if it differs from a run that a restore has lost. A failed workflow with the deprecated [undo
    /// actions](crate::actors::workflows::WorkflowContext::undo) is marked in the cases that
    /// `docs/undo-actions.md` lists.
    ///
    /// `workflows attention` lists a marked workflow, and `workflows show` prints any unread
    /// signal. Compare its timeline with the receivers' records, correct any difference by hand,
    /// and [resolve](crate::actors::ActorSystem::resolve_workflow) it. The workflow keeps its status
    /// and its result, and does not expire before that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub possible_loss: Option<String>,
    /// Whether a step makes it stuck that an operator's cancellation would give up.
    #[serde(default)]
    pub(in crate::actors) is_blocked: bool,
}

impl WorkflowInfo {
    /// Returns `None` unless the workflow is stored whole.
    pub(in crate::actors) fn of(key: &str, stored: &Stored) -> Option<Self> {
        Some(Self::with_status(key, stored.progress.status()?, stored))
    }

    /// Like [`of`](Self::of), and also describes a saga of which only the key is left.
    pub(in crate::actors) fn of_any(key: &str, stored: &Stored) -> Option<Self> {
        let safeguards = &stored.safeguards;
        let Some(kept_since) = safeguards.key_kept_since.filter(|_| safeguards.declared.is_saga)
        else {
            return Self::of(key, stored);
        };

        // Programs take a workflow without this time for unfinished. A key that never expires may have lost it.
        let ended_at = Some(kept_since.checked_mul(MILLISECOND).unwrap_or(0));
        let unknown = Self { ended_at, ..Self::with_status(key, WorkflowStatus::Unknown, stored) };
        let Some(end) = &safeguards.kept_end else { return Some(unknown) };
        let result = end.result().cloned();
        Some(Self {
            status: status_after(&end.outcome),
            version: end.version,
            started_at: end.started_at * MILLISECOND,
            ended_at: Some(end.ended_at() * MILLISECOND),
            error: result.clone().and_then(Result::err),
            output: result.and_then(Result::ok),
            committed: end.is_committed,
            ..unknown
        })
    }

    fn with_status(key: &str, status: WorkflowStatus, stored: &Stored) -> Self {
        let Stored { progress, safeguards, .. } = stored;
        let outcome = progress.end.as_ref().map(|(_, outcome)| outcome.clone());
        Self {
            key: key.into(),
            status,
            version: progress.version,
            started_at: progress.started_at * MILLISECOND,
            ended_at: progress.end.as_ref().map(|(at, _)| at * MILLISECOND),
            stuck: progress.stuck.as_ref().map(|stuck| stuck.reason.clone()),
            error: outcome.clone().and_then(Result::err),
            output: outcome.and_then(Result::ok),
            committed: safeguards.is_committed,
            unread_signals: safeguards.unread_signals,
            needs_decision: safeguards.has_question
                || safeguards.declared.question().is_some()
                || safeguards.blocked.values().any(Obstacle::needs_decision),
            state: safeguards.state.as_ref().map(|state| state.value.clone()),
            cause: safeguards.cause.clone(),
            cancel_requested: progress.is_cancelled,
            undoing: safeguards.cause.is_some(),
            needs_operator_since: stored.needs_operator_since().map(|time| time * MILLISECOND),
            waits_for: None,
            is_saga: safeguards.declared.is_saga,
            question: safeguards.declared.question().map(|question| question.number),
            possible_loss: safeguards.declared.possible_loss.clone(),
            is_blocked: !safeguards.blocked.is_empty(),
        }
    }

    fn in_record(key: &str, record: Option<Encoded>) -> Result<Option<Self>, Failure> {
        let Some(record) = record else { return Ok(None) };
        let stored = Stored::in_record(&record)?;
        Ok(Self::of(key, &stored))
    }
}

impl Stored {
    pub(in crate::actors) fn in_record(record: &[u8]) -> Result<Self, Failure> {
        decode(ActorRecord::of(record).state)
            .map_err(|error| Failure::unencodable::<Self>(error.why))
    }
}

pub(in crate::actors) fn read_status(
    state: &State,
    actor: ActorId,
) -> Reading<Result<Option<WorkflowInfo>, Failure>> {
    state.record(&actor).map(move |record| WorkflowInfo::in_record(actor.key(), record))
}
