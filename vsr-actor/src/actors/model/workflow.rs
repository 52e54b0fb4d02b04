//! What the layers below the workflows know about them.

use super::{
    ask::AskHeader,
    value::{append, decode},
};
use serde::{Deserialize, Serialize, de::IgnoredAny};
use smol_str::SmolStr;
use std::{fmt, time::Duration};
use vsr_core::checksum;

/// The name of the effect that polls a workflow's future. Each step is an effect with its own name.
pub(in crate::actors) const TURN: &str = "workflow-turn";

/// Whether a workflow's message is `WorkflowMessage::Internal`, which only keeps the journal.
pub(in crate::actors) fn is_internal(message: &[u8]) -> bool {
    let (_, message) = AskHeader::split(message);
    message.starts_with(b"\x81\xa8Internal")
}

/// Whether a workflow's message is one of the variants of `WorkflowMessage` that can start it.
pub(in crate::actors) fn is_start(message: &[u8]) -> bool {
    const STARTS: [&[u8]; 4] =
        [b"\x81\xa5Start", b"\x81\xa8StartFor", b"\x81\xaaStartChild", b"\x81\xafSignalWithStart"];

    // The dead letter of a repeated start carries its refusal, and starts nothing when it is retried.
    let (header, message) = AskHeader::split(message);
    let is_refused = header.is_some_and(|header| header.outcome().is_some());
    !is_refused && STARTS.iter().any(|start| message.starts_with(start))
}

/// Returns the name under which users know this variant of `WorkflowMessage`.
pub(in crate::actors) fn method_of(variant: &str, message: &[u8]) -> SmolStr {
    match variant {
        "StartChild" | "StartFor" => "start".into(),
        "SignalWithStart" => "signal_with_start".into(),
        _ => name_of_update(message).unwrap_or_else(|| variant.to_lowercase().into()),
    }
}

/// Returns `None` for any other message of a workflow. It runs no code of the application.
pub(in crate::actors) fn name_of_update(message: &[u8]) -> Option<SmolStr> {
    /// These variants of `WorkflowMessage`.
    #[derive(Deserialize)]
    enum Sent {
        Update(SmolStr, IgnoredAny),
        QueueUpdate(SmolStr, IgnoredAny, IgnoredAny),
    }

    let (Sent::Update(name, _) | Sent::QueueUpdate(name, ..)) = decode(message).ok()?;
    Some(name)
}

/// How far a workflow has got.
// The log stores the index of a variant, so a new one comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum WorkflowStatus {
    /// It works, waits, or runs its undo actions.
    Running,
    /// It cannot continue until a cause is removed. Nothing is lost or undone, and callers keep
    /// waiting.
    ///
    /// - Its code panics or hangs, is not deterministic, or no longer matches the journal. Deploy a
    ///   fix.
    /// - It has reached a limit. Raise the limit, or cancel the workflow.
    /// - It is a saga that asks a question. [Answer](crate::actors::ActorSystem::answer_saga) it.
    /// - The effect of its step was deleted, or set aside after crashes. Remove the cause, and
    ///   [retry](crate::actors::ActorSystem::retry_workflow) the workflow.
    ///
    /// In the first two cases, the workflow continues by itself. It is tried again after 5 s, and
    /// then at growing intervals of up to 10 minutes.
    Stuck,
    /// It has failed, and its undo is unfinished: an undo action has failed, or the workflow asks what to undo, perhaps
    /// before any action has run. It waits until an operator [retries](crate::actors::ActorSystem::retry_workflow),
    /// [resolves](crate::actors::ActorSystem::resolve_workflow) or deletes it.
    UndoFailed,
    /// It has returned its output.
    Completed,
    /// It has returned an error. A saga has then undone its work.
    Failed,
    /// The same, for [`WorkflowError::Cancelled`](crate::actors::workflows::WorkflowError::Cancelled).
    Cancelled,
    /// It is a saga that has expired without leaving its outcome, as all did up to release 0.1.6. It may have completed.
    Unknown,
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
            Self::Unknown => "unknown",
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
                None | Some(WorkflowStatus::Unknown) => continue,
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

/// How long the workflows of one type are kept after their end.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Retention {
    pub(in crate::actors) result: Duration,
    pub(in crate::actors) key: Duration,
}

impl Retention {
    pub(in crate::actors) fn fingerprint(self) -> u32 {
        let mut bytes = Vec::new();
        append(&self, &mut bytes);
        checksum(&bytes) as u32
    }

    /// Returns `None` if keys are kept forever.
    pub(in crate::actors) fn key_fingerprint(self) -> Option<u32> {
        (self.key != Duration::MAX).then(|| Self { result: Duration::ZERO, ..self }.fingerprint())
    }
}
