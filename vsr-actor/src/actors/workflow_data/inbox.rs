//! What format 4 adds to a stored workflow: the updates that wait for its code.

use crate::actors::model::{Encoded, Failure, outputs::ReplySlot};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::collections::VecDeque;

#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct Inbox {
    /// In the order of arrival. The first is an update.
    pub(in crate::actors) queue: VecDeque<Queued>,
    /// The state that the journal's last difference leads to.
    pub(in crate::actors) last_state: Option<Encoded>,
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(in crate::actors) enum Queued {
    Update(QueuedUpdate),
    Entry(QueuedEntry),
}

/// A signal, or the outcome of an operation.
#[derive(PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct QueuedEntry {
    pub(in crate::actors) operation: Option<u32>,
    /// An encoded entry of the journal.
    pub(in crate::actors) bytes: Encoded,
    /// In milliseconds since the Unix epoch, like all times here.
    pub(in crate::actors) arrived_at: u64,
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct QueuedUpdate {
    pub(in crate::actors) name: SmolStr,
    pub(in crate::actors) value: Encoded,
    pub(in crate::actors) slot: ReplySlot,
    pub(in crate::actors) arrived_at: u64,
    /// When its caller stops waiting.
    pub(in crate::actors) expires_at: u64,
}

/// The reply to an update. Its first two variants are encoded like those of a `Result`, which older clients expect.
#[derive(Serialize, Deserialize)]
pub(in crate::actors) enum UpdateReply {
    Ok(Encoded),
    Err(Encoded),
    /// One of the others will be stored under this key.
    Queued(SmolStr),
}

pub(in crate::actors) const BUSY: Failure = Failure::WorkflowBusy { needs_turn: false };

impl Inbox {
    pub(in crate::actors) fn updates(&self) -> impl Iterator<Item = &QueuedUpdate> {
        self.queue.iter().filter_map(|queued| match queued {
            Queued::Update(update) => Some(update),
            Queued::Entry(_) => None,
        })
    }

    /// Returns the bytes that the journal has yet to take.
    pub(in crate::actors) fn entry_bytes(&self) -> usize {
        let size = |queued: &Queued| match queued {
            Queued::Update(_) => 0,
            Queued::Entry(entry) => entry.bytes.len(),
        };
        self.queue.iter().map(size).sum()
    }

    pub(in crate::actors) fn take_outcome_of(&mut self, id: u32) -> Option<QueuedEntry> {
        let is_outcome =
            |queued: &Queued| matches!(queued, Queued::Entry(entry) if entry.operation == Some(id));
        match self.queue.remove(self.queue.iter().position(is_outcome)?)? {
            Queued::Entry(entry) => Some(entry),
            Queued::Update(_) => None,
        }
    }

    pub(in crate::actors) fn next_expiry(&self) -> Option<u64> {
        self.updates().map(|update| update.expires_at).min()
    }
}
