//! What format 4 adds to a stored workflow: the updates that wait for its code.

use crate::actors::model::{Encoded, Failure, outputs::ReplySlot};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::collections::VecDeque;

#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Inbox {
    /// In the order of arrival. The first is an update.
    pub(super) queue: VecDeque<Queued>,
    /// The state that the journal's last difference leads to.
    pub(super) last_state: Option<Encoded>,
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(super) enum Queued {
    Update(QueuedUpdate),
    Entry(QueuedEntry),
}

/// A signal, or the outcome of an operation.
#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct QueuedEntry {
    pub(super) operation: Option<u32>,
    /// An encoded entry of the journal.
    pub(super) bytes: Encoded,
    /// In milliseconds since the Unix epoch, like all times here.
    pub(super) arrived_at: u64,
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct QueuedUpdate {
    pub(super) name: SmolStr,
    pub(super) value: Encoded,
    pub(super) slot: ReplySlot,
    pub(super) arrived_at: u64,
    /// When its caller stops waiting.
    pub(super) expires_at: u64,
}

/// The reply to an update. Its first two variants are encoded like those of a `Result`, which older clients expect.
#[derive(Serialize, Deserialize)]
pub(super) enum UpdateReply {
    Ok(Encoded),
    Err(Encoded),
    /// One of the others will be stored under this key.
    Queued(SmolStr),
}

pub(super) const BUSY: Failure = Failure::WorkflowBusy { needs_turn: false };

impl Inbox {
    pub(super) fn updates(&self) -> impl Iterator<Item = &QueuedUpdate> {
        self.queue.iter().filter_map(|queued| match queued {
            Queued::Update(update) => Some(update),
            Queued::Entry(_) => None,
        })
    }

    /// Returns the bytes that the journal has yet to take.
    pub(super) fn entry_bytes(&self) -> usize {
        let size = |queued: &Queued| match queued {
            Queued::Update(_) => 0,
            Queued::Entry(entry) => entry.bytes.len(),
        };
        self.queue.iter().map(size).sum()
    }

    pub(super) fn take_outcome_of(&mut self, id: u32) -> Option<QueuedEntry> {
        let is_outcome =
            |queued: &Queued| matches!(queued, Queued::Entry(entry) if entry.operation == Some(id));
        match self.queue.remove(self.queue.iter().position(is_outcome)?)? {
            Queued::Entry(entry) => Some(entry),
            Queued::Update(_) => None,
        }
    }

    pub(super) fn next_expiry(&self) -> Option<u64> {
        self.updates().map(|update| update.expires_at).min()
    }
}
