//! One line of a timeline.

use super::terms::Role;
use crate::actors::model::{ActorId, Encoded, Position};
use serde::{Deserialize, Serialize};
use std::fmt;

/// One line of a [`Timeline`](crate::actors::workflows::Timeline). It displays as `undo: step refund`. Times are in nanoseconds since the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TimelineEntry {
    pub(in crate::actors) text: String,
    /// What is known about its outcome.
    pub status: TimelineStatus,
    /// When it began.
    pub started_at: u64,
    /// When it ended, or `None` while it is in flight or an open question.
    pub ended_at: Option<u64>,
    /// Whether it has ended with an error. It may still have been done: see [`status`](Self::status).
    pub has_failed: bool,
    /// That error, or else the error of the last attempt that has failed.
    pub error: Option<String>,
    /// The attempts at a step that have ended.
    pub attempts: u32,
    /// Its result, the signal, the state after an update, or an operator's note.
    pub value: Option<Encoded>,
    /// When a sleep or a wait ends, or when the next attempt at a step is due.
    pub due: Option<u64>,
    /// When a saga stops retrying a step in flight at the latest: at its deadline, or at the end of its key's lifetime.
    pub retry_until: Option<u64>,
    /// The [author](crate::actors::workflows::saga::OperatorAnswer::with_author) of an answer.
    pub author: Option<String>,
    /// The effect of a step in flight.
    pub effect: Option<Position>,
    /// The input of a [step that has one](crate::actors::workflows::WorkflowContext::step_with), or the message of a
    /// saga's call or child if that has up to 1 KiB.
    pub input: Option<Encoded>,
    /// Whether it is a step whose outcome is unknown, because the workflow has ended without it, or a sleep that the
    /// code has given up.
    pub is_dropped: bool,
    /// The [key](crate::actors::Attempt::key) of a step. In format 1, it is known only while the step is in flight.
    pub key: Option<String>,
    /// The child that it starts or awaits.
    pub child: Option<ActorId>,
    /// Whether it is a step, a message or a child, and so can change something outside of the workflow.
    pub has_effect: bool,
    /// Whether it belongs to an undo action.
    pub is_undo: bool,
    /// Its role in a saga.
    pub role: Option<Role>,
    /// Whether it is an undoable or irreversible operation that was or may have been done, and is not undone.
    pub stands: bool,
    /// For a call that has its reply: whether it has changed its actor or emitted anything.
    #[serde(skip)]
    pub(in crate::actors) has_changed: Option<bool>,
}

impl fmt::Display for TimelineEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// What is known about a [`TimelineEntry`]. It displays as the word that `workflows show` prints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TimelineStatus {
    /// The operation is in flight. A failing step also shows until when it is retried. Its
    /// `attempts_max` can end that sooner.
    #[default]
    Pending,
    /// The operation was done, according to its receiver or to an operator. Outside a saga, any
    /// answer counts, even an `Err`.
    Done,
    /// The operation was refused or has failed, or an operator has answered that it was not done.
    Failed,
    /// The operation has ended without an answer, as a step that was given up does. **It may have
    /// been done.** A retry gets an entry of its own.
    Unknown,
    /// A wait for a signal or a condition is over, with or without it. Each signal and update has an entry of its own.
    ///
    /// In the JSON of `workflows show`, this is `done` with `"ended_wait":true`.
    Ended,
    /// The workflow has given up a sleep or a question.
    Dropped,
    /// The question waits for an operator.
    Open,
    /// An operator has answered the question. The entry of the answer names its
    /// [author](TimelineEntry::author).
    Answered,
}

impl fmt::Display for TimelineStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pending => "pending",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
            Self::Ended => "ended",
            Self::Dropped => "dropped",
            Self::Open => "open",
            Self::Answered => "answered",
        })
    }
}
