//! Decides which workflows an action applies to, both when they are counted and when they are changed.

use crate::actors::{
    json,
    protocol::bulk::{BulkAction, BulkChange},
    table::short,
    workflows::{
        list::{is_unfinished, needs_operator},
        questions::takes_retry,
    },
};
use vsr_actor::actors::workflows::{
    Timeline,
    saga::{Choice, Question, QuestionKind},
};

pub(super) const ENDED: &str = "has ended";
pub(super) const GONE: &str = "has expired or was deleted";
pub(super) const MISSING: &str = "does not exist";
pub(super) const NO_LOSS: &str = "has no possible loss";

/// Ends each reason for which a saga that asks is skipped.
pub(super) const OWN_ANSWER: &str = "needs its own answer";

const CATCH_UP: &str = "Each saga repeats what the archive has recorded of it. It gets the recorded outcomes of its steps \
    and its signals and cancellation, and calls its actors again. If it then does anything else than in the lost group, it asks again.";

const QUESTION: &str = "Each saga and its children ask before they act, until you answer `resume`, `completed` or `failed`.";

const RETRY: &str = "Each saga runs its operation again, even after a cancellation: with the same key if the outcome is \
    unknown, and with a new one if it was not done. A saga with further questions asks the next one first.";

const CONTINUATION: &str = "Each workflow continues now, or runs its failed undo actions again.";

const RESOLUTION: &str = "The possible loss of each workflow is cleared, so it can expire.";

const CANCELLATION: &str = "Each workflow is asked to stop and to run its undo actions. Steps that have begun are still \
    retried, and if an irreversible one succeeds, nothing is undone. A stuck workflow still needs its answer or its repair.";

impl BulkAction {
    /// Returns why this action leaves a workflow alone.
    pub(super) fn reason_to_skip(&self, timeline: &Timeline) -> Option<&'static str> {
        let info = &timeline.info;
        match self {
            Self::Resolve { .. } if is_unfinished(info) => {
                Some("has not ended: resolve it by its key")
            }
            Self::Resolve { .. } => info.possible_loss.is_none().then_some(NO_LOSS),
            Self::Retry if info.question.is_some() => Some("asks a question"),
            Self::Retry if info.needs_decision => Some("needs a decision: retry it by its key"),
            Self::Retry => {
                (!needs_operator(info)).then_some("is not stuck, and no undo has failed")
            }

            _ if info.ended_at.is_some() => Some(ENDED),
            Self::AnswerRetry { .. } => reason_against_retry(timeline.question.as_ref()),
            Self::AnswerCatchUp { .. } => reason_against_catching_up(timeline.question.as_ref()),
            Self::Cancel if info.committed => Some("has committed"),
            Self::Cancel if info.cancel_requested => Some("was cancelled before"),
            Self::Signal { .. } if info.is_saga && info.cause.is_some() => Some("has aborted"),
            // It would end with an unread signal, or take this one for the answer to a later wait.
            Self::Signal { .. } if timeline.signal_wait.is_none() => {
                Some("waits for no signal now")
            }
            Self::Question | Self::Cancel | Self::Signal { .. } => None,
        }
    }
}

impl BulkChange {
    /// Repeats what the operator has asked for, and says what it does.
    pub(super) fn consequence(&self) -> String {
        let effect = match &self.action {
            BulkAction::AnswerRetry { .. } => RETRY.into(),
            BulkAction::AnswerCatchUp { .. } => CATCH_UP.into(),
            BulkAction::Question => QUESTION.into(),
            BulkAction::Cancel => CANCELLATION.into(),
            BulkAction::Retry => CONTINUATION.into(),
            BulkAction::Resolve { .. } => RESOLUTION.into(),
            BulkAction::Signal { value, .. } => format!(
                "Each workflow gets the signal {}, unless it has had it with this idempotency key.",
                json::harmless(&short(value))
            ),
        };
        match self.filter.describe() {
            filters if filters.is_empty() => effect,
            filters => format!("Filters: {filters}.\n{effect}"),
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

fn reason_against_catching_up(question: Option<&Question>) -> Option<&'static str> {
    match question {
        None => Some("asks no question"),
        Some(question) if question.choices.contains(&Choice::CatchUp) => None,
        Some(question)
            if question.kind == QuestionKind::Restored
                && !question.choices.contains(&Choice::Retry) =>
        {
            Some("waits for its parent or its lost start, or else needs its own answer")
        }
        Some(_) => Some("has no record that it can follow, and needs its own answer"),
    }
}
