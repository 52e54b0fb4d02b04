//! The error of a workflow.

use crate::actors::{
    model::{Encoded, Failure},
    state::resident::shortened,
};
use serde::{Deserialize, Serialize};

/// The error of an operation or of a whole workflow.
///
/// A plain workflow that returns one keeps its earlier work, unless it has registered the
/// deprecated undo actions. A saga undoes its work before it fails.
// Journals store the index of a variant, so a new one comes last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum WorkflowError {
    /// The application's own reason, which is made from a string. Its first 1000 characters are kept.
    #[error("{0}")]
    Failed(String),
    /// A caller or the parent has cancelled this workflow.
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
    /// An actor has failed to handle a message, or a child has refused its start.
    #[error(transparent)]
    Refused(#[from] Failure),
    /// The journal has used up its share of [`state_bytes_max`](crate::actors::ActorLimits::state_bytes_max). Only code
    /// that handles this error receives it. A workflow that would pass it on becomes stuck instead.
    ///
    /// # Winding down
    /// A plain workflow can wind down by itself instead of becoming stuck. If its code matches this
    /// error, or returns `Ok` after the first error, all further operations return `JournalFull`.
    /// The library finds that out in an extra replay, so the code may log an error that it never
    /// really gets.
    ///
    /// # The reserve
    /// No new operation starts in a full journal, but there is a reserve for the work in flight.
    /// Beyond the following sizes, which hold with the default limits, the workflow is stuck.
    ///
    /// - A step's result above 256 bytes may take the journal to 640 KiB. Beyond that, the step
    ///   later runs again with its step key. Timeouts wait for it, and signals get `Overloaded`
    ///   while a timeout is overdue.
    /// - Undo actions may take it to 960 KiB. Beyond that, the remaining actions wait.
    /// - An actor's reply or a child's result may take it to 4 MiB. Beyond that, the value is kept
    ///   as a dead letter until you retry that.
    #[error(
        "the workflow's journal is full: move parts into child workflows, or raise state_bytes_max"
    )]
    JournalFull,
    /// The undo is unfinished, so something may be left half done. Either an undo action has failed, or the workflow
    /// cannot tell what to undo and asks an operator, perhaps before any action has run. The text says which.
    ///
    /// The workflow is kept until an operator [retries](crate::actors::ActorSystem::retry_workflow),
    /// [resolves](crate::actors::ActorSystem::resolve_workflow) or deletes it.
    #[error("an undo action has failed: {0}")]
    UndoFailed(String),
    /// A child was cancelled, but this workflow was not.
    #[error("the child {key:?} was cancelled")]
    #[non_exhaustive]
    ChildCancelled {
        /// The key of the child.
        key: String,
    },
    /// A child has ended with `UndoFailed` or `JournalFull`. Its other errors reach the parent unchanged.
    #[error("the child {key:?} has failed: {reason}")]
    #[non_exhaustive]
    ChildFailed {
        /// The key of the child.
        key: String,
        /// The text of its error.
        reason: String,
    },
    /// The application's own [reason](Self::reason), with a type. From a step, it says that the receiver has refused.
    #[error("{text}")]
    #[non_exhaustive]
    Rejected {
        /// The [name](crate::actors::workflows::FailureReason::REASON) of its type.
        name: String,
        /// How it displays.
        text: String,
        /// The reason itself.
        value: Encoded,
    },
    /// A saga has no result, and its work may or may not stand: an operator has deleted it, or its result has expired.
    ///
    /// Feeds, timelines and a plain parent get this, and that parent may pass it on. A caller that waits for either gets
    /// [`ReplyGone`](crate::RequestError::ReplyGone) instead, and a parent saga asks an operator.
    #[error("the outcome is unknown: {reason}")]
    #[non_exhaustive]
    Unknown {
        /// Why it is unknown.
        reason: String,
    },
}

/// Why a workflow has ended without its code.
pub(in crate::actors) const DELETED: &str = "an operator has deleted the workflow";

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
    pub(in crate::actors) fn unknown(reason: &str) -> Self {
        Self::Unknown { reason: reason.into() }
    }

    /// Returns the end of a deleted saga. A group without the variant for that has only its text.
    pub(in crate::actors) fn of_deleted_saga(has_variant: bool) -> Self {
        let error = Self::unknown(DELETED);
        if has_variant { error } else { Self::Failed(error.to_string()) }
    }

    pub(in crate::actors) fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown { .. }) || *self == Self::of_deleted_saga(false)
    }

    pub(in crate::actors) fn shortened(mut self) -> Self {
        if let Some(text) = self.text_mut() {
            text.truncate(shortened(text).len());
        }
        self
    }

    pub(in crate::actors) fn text_mut(&mut self) -> Option<&mut String> {
        match self {
            Self::Failed(text)
            | Self::Rejected { text, .. }
            | Self::UndoFailed(text)
            | Self::GaveUp { reason: text, .. }
            | Self::ChildFailed { reason: text, .. } => Some(text),
            _ => None,
        }
    }
}
