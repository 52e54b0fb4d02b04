//! The replicated state of the actor layer, and its snapshot format.

pub(super) mod effects;
mod engine;
pub(super) mod events;
mod history;
mod idempotency;
pub(super) mod record;
mod sorted;
mod store;

pub(super) use engine::{Buffers, Engine};

use super::{ActorId, ActorLimits, Encoded, limits::nanoseconds, operation::FORMAT, types::Find};
use serde::{Deserialize, Serialize};
use sorted::SortedMap;
use std::io::{self, BufReader, BufWriter, Read, Write};

/// Starts a snapshot, followed by the format number.
const MAGIC: [u8; 10] = *b"vsr-actors";

/// A message that waits for delivery.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Envelope {
    pub(super) to: ActorId,
    pub(super) from: Option<ActorId>,
    pub(super) message: Encoded,
}

/// A message from an actor, a timer or an effect whose handler failed.
///
/// It is kept until an operator retries or discards it. Later messages to the same actor are still delivered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The failure, including the text of a panic.
    pub reason: String,
    /// When it failed, in nanoseconds since the Unix epoch.
    pub timestamp: u64,
}

/// A clone shares almost all of its memory, so a snapshot is written from one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) limits: ActorLimits,
    /// The active version at the last operation.
    pub(super) version: u32,
    pub(super) history: history::History,
    last_tick: u64,
    /// Covers the outcome of every message, and nothing that depends on an encoding.
    pub(super) digest: u64,
    /// Counts the messages that were handled, including those that failed.
    pub(super) handled: u64,
    pub(super) failed: u64,
    pub(super) store: store::Store,
    pub(super) queue: SortedMap<u64, Envelope>,
    pub(super) dead_letters: SortedMap<u64, DeadLetter>,
    pub(super) effects: effects::EffectTable,
    pub(super) idempotency_keys: idempotency::IdempotencyKeys,
    pub(super) events: events::Events,
}

impl State {
    fn enqueue(&mut self, envelope: Envelope) {
        self.queue.insert(self.queue.last().map_or(0, |(number, _)| number + 1), envelope);
    }

    /// Whether deliveries wait for an operator, because another dead letter would not fit.
    pub(super) fn is_paused(&self) -> bool {
        self.dead_letters.len() > self.limits.dead_letters_max
    }

    pub(super) fn next_tick(&self) -> Option<u64> {
        let delivery = if self.queue.len() > 0 { Some(0) } else { self.store.first_due() };
        #[cfg(feature = "inject")]
        let delivery = if super::inject::has(super::inject::Bug::ForgetQueue) {
            self.store.first_due()
        } else {
            delivery
        };
        let expiry = self.idempotency_keys.next_expiry(nanoseconds(self.limits.idempotency_retention));
        let due = delivery.filter(|_| !self.is_paused()).into_iter().chain(expiry).min()?;
        // A replica asks for another tick only if this value has changed.
        Some(due.max(self.last_tick + 1))
    }

    pub(super) fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        let mut to = BufWriter::with_capacity(64 << 10, to);
        to.write_all(&MAGIC)?;
        to.write_all(&[FORMAT])?;
        match bincode::serde::encode_into_std_write(self, &mut to, bincode::config::standard()) {
            Ok(_) => to.flush(),
            // The replica retries later if the error says that the disk is full.
            Err(bincode::error::EncodeError::Io { inner, .. }) => Err(inner),
            Err(error) => Err(io::Error::other(error)),
        }
    }

    /// Reads a snapshot, and decodes every actor and message in it. A value that only some replicas can
    /// decode must never decide the outcome of a message, so such a replica stops here.
    pub(super) fn read(from: &mut dyn Read, find: Find) -> Result<Self, String> {
        let (mut from, mut header) = (BufReader::with_capacity(64 << 10, from), [0; MAGIC.len() + 1]);
        let [magic @ .., format] = from.read_exact(&mut header).map_or([0; _], |()| header);
        if magic != MAGIC {
            return Err("the state was not written by `Actors`: check the data directory".into());
        }
        if format != FORMAT {
            return Err(format!(
                "the actors have format {format}, but this binary reads {FORMAT}: upgrade it"
            ));
        }
        let mut state: Self = bincode::serde::decode_from_std_read(&mut from, bincode::config::standard())
            .map_err(|error| format!("the state of the actors is damaged: {error}"))?;
        state.store.finish_restore(find).and_then(|()| state.check_messages(find)).map_err(|reason| {
            format!(
                "this binary cannot decode the stored actors: {reason}. Keep the types and variants that are \
                 in use, and add `#[serde(default)]` to new fields"
            )
        })?;
        Ok(state)
    }

    /// Iterates over the receivers and messages of the queue and of the dead letters.
    pub(super) fn undelivered(&self) -> impl Iterator<Item = (&ActorId, &Encoded)> {
        let queued = self.queue.iter().map(|(_, it)| (&it.to, &it.message));
        queued.chain(self.dead_letters.iter().map(|(_, it)| (&it.to, &it.message)))
    }

    fn check_messages(&self, find: Find) -> Result<(), String> {
        self.undelivered().try_for_each(|(to, message)| {
            let decoded = find(&to.type_name).and_then(|receiver| (receiver.decode_message)(message));
            decoded
                .map(drop)
                .map_err(|failure| format!("a queued message or dead letter for {to}: {failure}"))
        })
    }
}
