//! The status of workflows, without their journals.

use super::{
    Timeline, TimelineEntry, WorkflowError, journal::MILLISECOND, messages::Obstacle, stored::Stored,
};
use crate::{
    actors::{
        ActorId, Encoded, Failure,
        state::{State, effects::EffectTable, layers, record::ActorRecord, scans},
        value::decode,
    },
    encoding::on_disk::Reading,
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::fmt;

/// The most workflows of one page.
const PAGE: usize = 250;

/// How far a workflow has got.
// The log stores the index of a variant, so a new one comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum WorkflowStatus {
    /// It works, waits, or runs its undo actions.
    Running,
    /// Its code cannot continue its journal, it has reached a limit, or an operation needs an operator. The first two are
    /// checked again after 5 s, and then less often, down to every 10 minutes.
    Stuck,
    /// It has ended, but an undo action has failed. It waits for an operator.
    UndoFailed,
    /// It has returned its output.
    Completed,
    /// It has returned an error, and its undo actions have run.
    Failed,
    /// The same, for [`WorkflowError::Cancelled`].
    Cancelled,
}

impl fmt::Display for WorkflowStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Running => "running",
            Self::Stuck => "stuck",
            Self::UndoFailed => "undo-failed",
            Self::Completed => "completed",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        })
    }
}

/// The number of workflows of one type with each [status](WorkflowStatus). Ended ones count until they expire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each field is a status")]
pub struct WorkflowCounts {
    pub running: u64,
    pub stuck: u64,
    pub undo_failed: u64,
    pub completed: u64,
    pub failed: u64,
    pub cancelled: u64,
}

impl WorkflowCounts {
    pub(in crate::actors) fn unfinished(&self) -> u64 {
        self.running + self.stuck + self.undo_failed
    }

    pub(in crate::actors) fn change(
        &mut self,
        before: Option<WorkflowStatus>,
        after: Option<WorkflowStatus>,
    ) {
        for (status, change) in [(before, -1), (after, 1)] {
            let count = match status {
                None => continue,
                Some(WorkflowStatus::Running) => &mut self.running,
                Some(WorkflowStatus::Stuck) => &mut self.stuck,
                Some(WorkflowStatus::UndoFailed) => &mut self.undo_failed,
                Some(WorkflowStatus::Completed) => &mut self.completed,
                Some(WorkflowStatus::Failed) => &mut self.failed,
                Some(WorkflowStatus::Cancelled) => &mut self.cancelled,
            };
            *count = count.saturating_add_signed(change);
        }
    }
}

/// Describes one workflow. Times are in nanoseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WorkflowInfo {
    /// Its key.
    pub key: String,
    /// How far it has got.
    pub status: WorkflowStatus,
    /// The [version](super::WorkflowContext::version) that was active at its start.
    pub version: u32,
    /// When it started.
    pub started_at: u64,
    /// When it ended.
    pub ended_at: Option<u64>,
    /// Why it is stuck.
    pub stuck: Option<String>,
    /// Its error, if it has ended with one.
    pub error: Option<WorkflowError>,
    /// Its output, if it has completed. A list leaves this out.
    pub output: Option<Encoded>,
    /// Whether it has passed its [point of no return](super::WorkflowContext::commit).
    #[serde(default)]
    pub committed: bool,
    /// The number of signals that it has accepted, but has not taken before its end. Its timeline has their values.
    #[serde(default)]
    pub unread_signals: u64,
    /// Whether a retry would accept a risk, which `stuck` or `error` describes.
    #[serde(default)]
    pub needs_decision: bool,
    /// Its [state](super::WorkflowState), which is empty while that is the default. A list leaves this out.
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
    /// Since when it is stuck, or its undo has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needs_operator_since: Option<u64>,
    /// In a list and a timeline, the operation that it waits for: one that fails, or else the oldest, with timers last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<Box<TimelineEntry>>,
    /// Whether a step makes it stuck that an operator's cancellation would give up.
    #[serde(default)]
    pub(super) is_blocked: bool,
}

impl WorkflowInfo {
    pub(super) fn of(key: &str, stored: &Stored) -> Option<Self> {
        let Stored { progress, safeguards, .. } = stored;
        let outcome = progress.end.as_ref().map(|(_, outcome)| outcome.clone());
        Some(Self {
            key: key.into(),
            status: progress.status()?,
            version: progress.version,
            started_at: progress.started_at * MILLISECOND,
            ended_at: progress.end.as_ref().map(|(at, _)| at * MILLISECOND),
            stuck: progress.stuck.as_ref().map(|stuck| stuck.reason.clone()),
            error: outcome.clone().and_then(Result::err),
            output: outcome.and_then(Result::ok),
            committed: safeguards.is_committed,
            unread_signals: safeguards.unread_signals,
            needs_decision: safeguards.has_question
                || safeguards.blocked.values().any(Obstacle::needs_decision),
            state: safeguards.state.as_ref().map(|state| state.value.clone()),
            cause: safeguards.cause.clone(),
            cancel_requested: progress.is_cancelled,
            undoing: safeguards.cause.is_some(),
            needs_operator_since: stored.needs_operator_since().map(|time| time * MILLISECOND),
            waits_for: None,
            is_blocked: !safeguards.blocked.is_empty(),
        })
    }

    /// Describes a workflow for a list. `effects` has the errors of its steps.
    pub(super) fn listed(key: &str, stored: &Stored, effects: Option<&EffectTable>) -> Option<Self> {
        let info = if stored.progress.is_unfinished() {
            let mut timeline = Timeline::of(key, stored)?;
            timeline.add_attempts(|id| Some(&**effects?.pending.get(&id)?));
            timeline.info
        } else {
            Self::of(key, stored)?
        };
        Some(Self { output: None, state: None, ..info })
    }

    fn in_record(key: &str, record: Option<Encoded>) -> Result<Option<Self>, Failure> {
        Ok(record.map(|it| Stored::in_record(&it)).transpose()?.and_then(|stored| Self::of(key, &stored)))
    }
}

impl Stored {
    pub(super) fn in_record(record: &[u8]) -> Result<Self, Failure> {
        decode(ActorRecord::of(record).state).map_err(|error| Failure::unencodable::<Self>(error.why))
    }
}

pub(in crate::actors) fn read_status(
    state: &State,
    actor: ActorId,
) -> Reading<Result<Option<WorkflowInfo>, Failure>> {
    state.record(&actor).map(move |record| WorkflowInfo::in_record(actor.key(), record))
}

pub(in crate::actors) fn read_page(
    state: &State,
    type_name: SmolStr,
    mut after: Option<SmolStr>,
) -> Reading<Result<Vec<WorkflowInfo>, Failure>> {
    let store = state.store.clone();
    let below = state.below.clone();
    let effects = state.head.effects.clone();
    Reading::later(move || {
        let mut page = Vec::new();
        // An empty page means the end, but a key that is kept without its workflow is not listed.
        loop {
            let (keys, has_more) =
                scans::actor_keys(&store, below.as_ref(), (type_name.clone(), after), (PAGE, usize::MAX))
                    .wait()?;
            after = keys.last().cloned();
            for key in keys {
                let actor = ActorId { key, type_name: type_name.clone() };
                let Some(record) = layers::record(&store, below.as_ref(), &actor).wait()? else { continue };
                let info = Stored::in_record(&record)
                    .map(|stored| WorkflowInfo::listed(actor.key(), &stored, Some(&effects)));
                page.extend(info.transpose());
            }
            if !page.is_empty() || !has_more {
                return Ok(page.into_iter().collect());
            }
        }
    })
}
