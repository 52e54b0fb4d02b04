//! Idempotency keys, and the replies that are stored with them.

use super::sorted::SortedMap;
use crate::{
    CowMap,
    actors::model::{
        ActorId, Encoded, Failure,
        outputs::ReplySlot,
        value::{decode, encode},
    },
};
use serde::{Deserialize, Serialize};
use smol_str::{SmolStr, format_smolstr};
use vsr_disk::{Bytes, time_of};

/// The memory of an entry apart from its key and its reply.
const ENTRY_OVERHEAD: u64 = 192;

/// Precedes a late failure. MessagePack never uses this byte.
const FAILED: u8 = 0xc1;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) struct Stored {
    /// The fingerprint of the message, or in format 1 the caller's hash.
    pub(in crate::actors) hash: u64,
    pub(in crate::actors) reply: Encoded,
    pub(in crate::actors) size: u64,
    /// The timestamp of its operation. A snapshot has it in `by_time`.
    #[serde(skip)]
    pub(in crate::actors) time: u64,
}

impl Stored {
    /// `reply_size` is what the reply counts towards the limit.
    pub(in crate::actors) fn new(
        key: &str,
        hash: u64,
        reply: &[u8],
        reply_size: u64,
        time: u64,
    ) -> Self {
        Self {
            hash,
            reply: Encoded(reply.into()),
            size: ENTRY_OVERHEAD + key.len() as u64 + reply_size,
            time,
        }
    }

    pub(in crate::actors) fn late(slot: &ReplySlot, reply: &[u8]) -> Self {
        Self::new(&slot.key, slot.fingerprint, reply, reply.len() as u64, slot.time)
    }

    /// Whether its call has changed nothing, so that the key is free again.
    pub(in crate::actors) fn has_failed(&self) -> bool {
        self.reply.first() == Some(&FAILED)
    }

    /// Returns `None` for a failure that only a later release knows.
    pub(in crate::actors) fn outcome(self) -> Option<Result<Encoded, Failure>> {
        if self.has_failed() {
            decode(&self.reply[1..]).ok().map(Err)
        } else {
            Some(Ok(self.reply))
        }
    }

    pub(super) fn to_record(&self) -> Bytes {
        [&self.time.to_be_bytes()[..], &self.hash.to_le_bytes(), &self.reply].concat().into()
    }

    pub(super) fn from_record(key: &[u8], record: &[u8]) -> Option<Self> {
        let (hash, reply) = record.get(8..)?.split_first_chunk()?;
        let hash = u64::from_le_bytes(*hash);
        let scoped_key = str::from_utf8(key.get(1..)?).ok()?;
        Some(Self::new(scoped_key, hash, reply, reply.len() as u64, time_of(record)))
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct IdempotencyKeys {
    by_key: CowMap<SmolStr, Stored>,
    /// The keys by the timestamp of their operation, which is unique.
    pub(in crate::actors) by_time: SortedMap<u64, SmolStr>,
    pub(in crate::actors) bytes: u64,
}

/// Returns what is stored in place of a late reply.
pub(in crate::actors) fn late_failure(failure: &Failure) -> Encoded {
    let mut bytes = Vec::new();
    encode(failure, &mut bytes).expect("a failure can always be encoded");
    bytes.insert(0, FAILED);
    Encoded(bytes.into())
}

/// Combines an actor and its idempotency key. The lengths keep different combinations apart.
pub(in crate::actors) fn scoped(
    ActorId { type_name, key }: &ActorId,
    idempotency_key: &str,
) -> SmolStr {
    format_smolstr!("{},{},{type_name}{key}{idempotency_key}", type_name.len(), key.len())
}

/// Returns the idempotency key that [`scoped`] was given.
#[cfg(feature = "archive")]
pub(in crate::actors) fn unscoped(scoped: &str) -> Option<&str> {
    let (type_length, rest) = scoped.split_once(',')?;
    let (key_length, rest) = rest.split_once(',')?;
    rest.get(type_length.parse().ok()?..)?.get(key_length.parse().ok()?..)
}

impl IdempotencyKeys {
    pub(in crate::actors) fn get(&self, key: &str) -> Option<&Stored> {
        self.by_key.get(key)
    }

    pub(in crate::actors) fn iter(&self) -> impl Iterator<Item = (&SmolStr, &Stored)> {
        self.by_key.iter()
    }

    /// Replaces an earlier entry of the key.
    pub(in crate::actors) fn insert(&mut self, key: SmolStr, stored: Stored) {
        let time = stored.time;
        self.bytes += stored.size;
        if let Some(replaced) = self.by_key.insert(key.clone(), stored) {
            self.bytes -= replaced.size;
            self.by_time.remove(&replaced.time);
        }
        self.by_time.insert(time, key);
    }

    /// Completes a table that was just decoded.
    pub(super) fn finish_restore(&mut self) {
        for (time, key) in self.by_time.iter() {
            if let Some(stored) = self.by_key.get_mut(key.as_str()) {
                stored.time = *time;
            }
        }
    }

    pub(in crate::actors) fn has_expired(&self, now: u64, retention: u64) -> bool {
        self.by_time.first().is_some_and(|(time, _)| time.saturating_add(retention) <= now)
    }

    /// Forgets up to `count` keys that are older than `retention`.
    pub(in crate::actors) fn expire(&mut self, now: u64, retention: u64, count: u64) {
        for _ in 0..count {
            if !self.has_expired(now, retention) {
                return;
            }

            let Some((_, key)) = self.by_time.pop_first() else { return };
            if let Some(stored) = self.by_key.remove(key.as_str()) {
                self.bytes -= stored.size;
            }
        }
    }

    /// Returns the time of the oldest key.
    pub(super) fn oldest(&self) -> Option<u64> {
        self.by_time.first().map(|(time, _)| *time)
    }
}
