//! The outcome that stays with the key of a saga.

use super::{
    error::WorkflowError,
    journal::{Outcome, no_value},
};
use crate::actors::model::value::append;
use serde::{Deserialize, Serialize};

/// The largest output or error that stays with the key of a saga.
const RESULT_BYTES_MAX: usize = 256;

/// How an expired saga has ended. Times are in milliseconds since the Unix epoch.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct KeptEnd {
    pub(in crate::actors) version: u32,
    pub(in crate::actors) started_at: u64,
    /// In milliseconds since the start, which takes fewer bytes.
    duration: u64,
    pub(in crate::actors) is_committed: bool,
    /// The output is empty if it was too large.
    pub(in crate::actors) outcome: Outcome,
}

impl KeptEnd {
    pub(in crate::actors) fn new(
        version: u32,
        started_at: u64,
        is_committed: bool,
        (ended_at, outcome): &(u64, Outcome),
    ) -> Self {
        let duration = ended_at.saturating_sub(started_at);
        Self { version, started_at, duration, is_committed, outcome: small(outcome) }
    }

    pub(in crate::actors) fn ended_at(&self) -> u64 {
        self.started_at + self.duration
    }

    /// Returns the outcome, unless that is an output which was too large.
    pub(in crate::actors) fn result(&self) -> Option<&Outcome> {
        let is_gone = self.outcome.as_ref().is_ok_and(|output| output.is_empty());
        (!is_gone).then_some(&self.outcome)
    }
}

fn small(outcome: &Outcome) -> Outcome {
    match outcome {
        Ok(output) if output.len() > RESULT_BYTES_MAX => Ok(no_value()),
        Ok(output) => Ok(output.clone()),
        Err(error) => Err(small_error(error)),
    }
}

/// A typed reason outlives its text, because code matches it. Any other large error becomes the start of its text.
fn small_error(error: &WorkflowError) -> WorkflowError {
    let mut text = error.to_string();
    let end = (0..=RESULT_BYTES_MAX).rfind(|end| text.is_char_boundary(*end));
    text.truncate(end.unwrap_or(0));

    let mut bytes = Vec::new();
    append(error, &mut bytes);
    match error {
        _ if bytes.len() <= RESULT_BYTES_MAX => error.clone(),
        WorkflowError::Rejected { name, value, .. } if value.len() <= RESULT_BYTES_MAX => {
            WorkflowError::Rejected { name: name.clone(), text, value: value.clone() }
        }
        _ => WorkflowError::Failed(text),
    }
}
