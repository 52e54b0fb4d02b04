//! Decides which workflows an action applies to, both when they are counted and when they are changed.

use crate::actors::{protocol::bulk::BulkAction, workflows::questions::takes_retry};
use vsr_actor::actors::workflows::{
    WorkflowInfo,
    saga::{Question, QuestionKind},
};

pub(super) const ENDED: &str = "has ended";
pub(super) const GONE: &str = "has expired or was deleted";

impl BulkAction {
    /// Returns why this action leaves a workflow alone.
    pub(super) fn reason_to_skip(
        &self,
        info: &WorkflowInfo,
        question: Option<&Question>,
    ) -> Option<&'static str> {
        match self {
            _ if info.ended_at.is_some() => Some(ENDED),
            Self::AnswerRetry { .. } => reason_against_retry(question),
            Self::Cancel if info.committed => Some("has committed"),
            Self::Cancel if info.cancel_requested => Some("was cancelled before"),
            Self::Signal { .. } if info.is_saga && info.cause.is_some() => Some("has aborted"),
            Self::Cancel | Self::Signal { .. } => None,
        }
    }

    pub(super) fn consequence(&self) -> &'static str {
        match self {
            Self::AnswerRetry { .. } => {
                "Each saga runs its operation again: with the same key if the outcome is unknown, and with a new one if it was not done."
            }
            Self::Cancel => {
                "Each workflow undoes its work, and gives up any step that makes it stuck. A saga that asks a question waits for its answer first."
            }
            Self::Signal { .. } => {
                "Each workflow gets the signal, unless it has had it with this idempotency key within the keys' retention."
            }
        }
    }
}

fn reason_against_retry(question: Option<&Question>) -> Option<&'static str> {
    match question {
        None => Some("asks no question"),
        // There, a retry declares that the operator has compared this saga with the provider's records.
        Some(question) if question.kind == QuestionKind::Restored => {
            Some("asks after a restore, and needs its own answer")
        }
        Some(question) if !takes_retry(question) => {
            Some("cannot be retried safely, and needs its own answer")
        }
        Some(_) => None,
    }
}
