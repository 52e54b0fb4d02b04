//! The replicated state of the actor layer.

mod checkpoint;
pub(super) mod effects;
mod erasures;
pub(super) mod events;
pub(super) mod fields;
pub(super) mod history;
pub(super) mod idempotency;
pub(super) mod index_key;
pub(super) mod indexes;
pub(super) mod key_tables;
pub(super) mod keys;
pub(super) mod last_restore;
pub(super) mod layers;
pub(super) mod patch;
mod patched;
pub(super) mod pauses;
pub(super) mod record;
pub(super) mod resident;
pub(super) mod sagas;
pub(super) mod scans;
mod snapshot;
mod sorted;
pub(super) mod store;
pub(super) mod versions;
pub(super) mod waiting;

pub(super) use resident::ResidentState;

use super::model::{ActorId, Encoded, bugs::Bug, limits::nanoseconds};
use crate::TraceContext;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A tick for expired keys waits this many nanoseconds, so that it finds many.
const EXPIRY_DELAY: u64 = 1_000_000_000;

/// The nanoseconds between the ticks of a pass over the actors, which leave time for calls.
pub(super) const PASS_INTERVAL: u64 = 10_000_000;

/// A message that waits for delivery.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Envelope {
    pub(super) to: ActorId,
    pub(super) from: Option<ActorId>,
    pub(super) message: Encoded,
    /// The version of the binary that wrote the message, or 0 in format 1.
    pub(super) writer: u32,
    pub(super) trace: Option<TraceContext>,
}

/// A message from an actor, a timer or an effect whose handler failed, or is a transaction that
/// returned `Err`.
///
/// It is kept until an operator retries or discards it. Later messages to the same actor are still
/// delivered, within [`dead_letters_max`](super::ActorLimits::dead_letters_max).
///
/// [`dead_letters`](crate::actors::ActorSystem::dead_letters) lists them. Once you have removed the
/// cause, call [`retry_dead_letters`](crate::actors::ActorSystem::retry_dead_letters), or else
/// [`discard_dead_letters`](crate::actors::ActorSystem::discard_dead_letters). A dead letter for
/// which a workflow is waiting cannot be discarded, and is delivered again instead.
///
/// # The `Err` of a `#[message]`
///
/// A `#[message]` that returns `Err` without a caller commits its changes, so it leaves no dead
/// letter. The primary logs a warning with the actor, the method and the `Err`. It counts it in the
/// metric `vsr_actor_unheard_refusals_total`, and in
/// [`Stats::failures_total`](crate::actors::Stats::failures_total).
#[derive(Clone, Debug, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DeadLetter {
    /// Identifies the dead letter.
    pub id: u64,
    /// The receiver.
    pub to: ActorId,
    /// The sender, if it was an actor.
    pub from: Option<ActorId>,
    /// The message.
    pub message: Encoded,
    /// The failure, including the text of a panic, or the transaction's `Err` value.
    pub reason: String,
    /// When it failed, in nanoseconds since the Unix epoch.
    pub timestamp: u64,
    #[serde(skip)]
    pub(super) writer: u32,
}

/// Compares what a remote client sees too.
impl PartialEq for DeadLetter {
    fn eq(&self, other: &Self) -> bool {
        let Self { id, to, from, message, reason, timestamp, writer: _ } = self;
        (id, to, from, message) == (&other.id, &other.to, &other.from, &other.message)
            && (reason, timestamp) == (&other.reason, &other.timestamp)
    }
}

/// A clone shares almost all of its memory, so a snapshot is written from one.
#[derive(Clone, Debug, Default)]
pub(super) struct State {
    pub(super) head: ResidentState,
    /// Covers every result. In format 1 it covers the outcome of every message, and no encoding.
    pub(super) digest: u64,
    pub(super) store: Arc<store::Store>,
    pub(super) idempotency_keys: Arc<idempotency::IdempotencyKeys>,
    pub(super) events: events::Events,
    /// With it, the three tables above have only what has changed since the last checkpoint.
    pub(super) below: Option<Arc<layers::LowerLayers>>,
    /// Whether checkpoints go to a disk, whose limits then apply.
    pub(super) is_on_disk: bool,
    pub(super) parts: Option<Parts>,
    /// The type of the actor that the last result has ended with. It only saves work, and is not stored.
    pub(super) usual_type: smol_str::SmolStr,
}

impl State {
    /// Whether a result was ever applied, which ends format 1.
    pub(super) fn has_results(&self) -> bool {
        self.head.format.logs_results()
    }

    /// Returns when the next tick is due. With `redefines`, this binary has other indexes than the state.
    pub(super) fn next_tick(&self, redefines: bool) -> Option<u64> {
        let head = &self.head;
        let delivery = self.next_delivery();
        let expiry = self.next_key_expiry();

        let is_indexed = head.indexes.passes.is_empty() && !redefines;
        let pass = (self.has_results() && !is_indexed).then(|| head.last_tick + PASS_INTERVAL);

        let erases = self.is_on_disk && head.format.erases();
        let erasure = erases.then(|| head.erasures.next_tick(head.last_tick));

        let due = delivery
            .into_iter()
            .chain(expiry)
            .chain(pass)
            .chain(erasure)
            .chain(head.pauses.next_change())
            .min()?;
        // A replica asks for another tick only if this value has changed.
        Some(due.max(head.last_tick + 1))
    }

    /// Returns when a queued message or a timer is due.
    fn next_delivery(&self) -> Option<u64> {
        let is_paused = !self.has_results() && self.head.has_too_many_dead_letters();
        if is_paused {
            return None;
        }

        let is_queued = self.head.has_deliveries() && !Bug::ForgetQueue.is_planted();
        if is_queued { Some(0) } else { self.store.first_due() }
    }

    /// Returns when a tick should forget the oldest idempotency keys.
    fn next_key_expiry(&self) -> Option<u64> {
        let retention = nanoseconds(self.head.limits.idempotency_retention);
        let in_memory = self.idempotency_keys.oldest();
        let on_disk = self.next_stored_keys(self.head.key_retention(self.head.last_tick));

        let oldest = in_memory.into_iter().chain(on_disk).min()?;
        let due = oldest.saturating_add(retention).max(self.head.keys_stay_until());
        due.checked_add(EXPIRY_DELAY)
    }

    /// Returns the number that `dead_letters_max` limits. Format 1 does not count by type.
    pub(super) fn limited_dead_letters(&self) -> u64 {
        if self.has_results() {
            self.head.most_letters_of_a_type()
        } else {
            self.head.dead_letters.len()
        }
    }

    /// Builds the indexes of a state that was restored into memory.
    pub(super) fn finish_restore(&mut self) -> Result<(), String> {
        let limit = self.head.limits.state_bytes_max;
        let mut too_large = None;
        let store = Arc::make_mut(&mut self.store);
        store.index_all(|actor: &ActorId, record: &record::ActorRecord<'_>| {
            if record.written_by.is_none() && record.bytes() > limit {
                too_large.get_or_insert_with(|| (actor.clone(), record.bytes()));
            }
            Ok(())
        })?;

        // The timers of a waiting actor must not fire.
        for (actor, _) in self.head.waiting.actors.iter() {
            if let Some(due) = store.get(actor).first_due() {
                store.set_indexed((due, actor.clone()), false);
            }
        }

        if let Some((actor, bytes)) = too_large {
            tracing::warn!(
                target: "vsr::actors", %actor, bytes, limit,
                "an actor has more bytes than state_bytes_max, and cannot grow in format 2: raise that limit"
            );
        }
        Ok(())
    }

    /// Iterates over the receivers, senders, messages and writers of all undelivered messages and dead letters.
    pub(super) fn undelivered(
        &self,
    ) -> impl Iterator<Item = (&ActorId, Option<&ActorId>, &Encoded, u32)> {
        let parked = self.head.waiting.messages.iter().map(|(_, parked)| &parked.envelope);
        let queued = parked.chain(self.head.queue.iter().map(|(_, envelope)| envelope));
        let letters = self.head.dead_letters.iter().map(|(_, letter)| letter);
        queued
            .map(|Envelope { to, from, message, writer, .. }| (to, from.as_ref(), message, *writer))
            .chain(letters.map(|DeadLetter { to, from, message, writer, .. }| {
                (to, from.as_ref(), message, *writer)
            }))
    }
}

/// The parts of a result whose last part has not arrived.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Parts {
    /// The op-number, time and seed of the first part, with which the handler has run.
    pub(super) first: (u64, u64, u64),
    pub(super) bytes: Vec<Encoded>,
}
