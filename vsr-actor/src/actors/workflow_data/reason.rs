//! Failures that have a type of the application.

use super::{error::WorkflowError, reading::JournalReader};
use crate::actors::model::value::encoded_checked;
use serde::{Serialize, de::DeserializeOwned};
use std::{cell::Cell, fmt::Display};

/// A journal takes an error even when it is full, so that must be small.
const REASON_BYTES_MAX: usize = 4096;

thread_local! {
    /// Set while the code of a workflow runs.
    static READER: Cell<Option<JournalReader>> = const { Cell::new(None) };
}

/// Why a workflow or a step has failed, as a value that its code, its parent, callers and feeds can
/// [match](WorkflowError::reason).
///
/// `?` turns it into [`WorkflowError::Rejected`], and a step returns it with [`Retry::reject`](crate::actors::Retry::reject). A
/// value above 4 KiB becomes [`Failed`](WorkflowError::Failed) with its text.
///
/// If a deploy makes a stored value undecodable, [`WorkflowError::reason`] returns `None` to a
/// caller, and makes a workflow that calls it stuck.
#[diagnostic::on_unimplemented(
    message = "a saga or a workflow cannot fail with `{Self}` until that implements `FailureReason`",
    label = "this refuses with `{Self}`",
    note = "add `impl FailureReason for {Self} {{ const REASON: &str = \"a name that never changes\"; }}`",
    note = "that needs `Serialize`, `Deserialize` and `Display`"
)]
pub trait FailureReason: Serialize + DeserializeOwned + Display + Send + 'static {
    /// The name under which values of this type are stored. No other type may have it, and it must never change.
    const REASON: &'static str;
}

impl<E: FailureReason> From<E> for WorkflowError {
    fn from(reason: E) -> Self {
        let text = reason.to_string();
        match encoded_checked(&reason).ok().filter(|value| value.len() <= REASON_BYTES_MAX) {
            Some(value) => Self::Rejected { name: E::REASON.into(), text, value },
            None => Self::Failed(text),
        }
        .shortened()
    }
}

impl WorkflowError {
    /// Returns the reason, if this is a [rejection](Self::Rejected) of that type which this binary can decode.
    ///
    /// # Panics
    /// In the code of a workflow, if it cannot be decoded. The workflow then becomes stuck, and takes no other branch.
    #[must_use]
    pub fn reason<E: FailureReason>(&self) -> Option<E> {
        let Self::Rejected { name, value, .. } = self else { return None };
        if name != E::REASON {
            return None;
        }
        match READER.get() {
            Some(reader) => Some(reader.decode(value)),
            None => value.decode().ok(),
        }
    }

    /// Returns the error as a workflow of format 1 can store it.
    pub(in crate::actors) fn untyped(self) -> Self {
        if let Self::Rejected { text, .. } = self { Self::Failed(text) } else { self }
    }
}

/// Marks this thread as running the code of a workflow, until it is dropped.
pub(in crate::actors) struct Replaying {
    outer: Option<JournalReader>,
}

impl Replaying {
    pub(in crate::actors) fn begin(reader: JournalReader) -> Self {
        Self { outer: READER.replace(Some(reader)) }
    }
}

impl Drop for Replaying {
    fn drop(&mut self) {
        READER.set(self.outer);
    }
}
