//! Idempotency keys, and the replies that are stored with them.

use super::sorted::SortedMap;
use crate::{
    CowMap,
    actors::{ActorId, Encoded},
};
use serde::{Deserialize, Serialize};
use smol_str::{SmolStr, format_smolstr};

/// The memory of an entry apart from its key and its reply.
const ENTRY_OVERHEAD: u64 = 192;

/// A tick for expired keys waits this many nanoseconds, so that it finds many.
const EXPIRY_DELAY: u64 = 1_000_000_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) struct Stored {
    /// The fingerprint of the message, or in format 1 the caller's hash.
    pub(in crate::actors) hash: u64,
    pub(in crate::actors) reply: Encoded,
    pub(in crate::actors) size: u64,
}

impl Stored {
    /// `reply_size` is what the reply counts towards the limit.
    pub(in crate::actors) fn new(key: &str, hash: u64, reply: &[u8], reply_size: u64) -> Self {
        Self { hash, reply: Encoded(reply.into()), size: ENTRY_OVERHEAD + key.len() as u64 + reply_size }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct IdempotencyKeys {
    by_key: CowMap<SmolStr, Stored>,
    /// The keys by the timestamp of their operation, which is unique.
    pub(in crate::actors) by_time: SortedMap<u64, SmolStr>,
    pub(in crate::actors) bytes: u64,
}

/// Combines an actor and its idempotency key. The lengths keep different combinations apart.
pub(in crate::actors) fn scoped(ActorId { type_name, key }: &ActorId, idempotency_key: &str) -> SmolStr {
    format_smolstr!("{},{},{type_name}{key}{idempotency_key}", type_name.len(), key.len())
}

impl IdempotencyKeys {
    pub(in crate::actors) fn get(&self, key: &str) -> Option<&Stored> {
        self.by_key.get(key)
    }

    pub(in crate::actors) fn insert(&mut self, key: SmolStr, hash: u64, reply: &[u8], size: u64, now: u64) {
        let stored = Stored::new(&key, hash, reply, size);
        self.bytes += stored.size;
        self.by_time.insert(now, key.clone());
        self.bytes -= self.by_key.insert(key, stored).map_or(0, |replaced| replaced.size);
    }

    pub(in crate::actors) fn has_expired(&self, now: u64, retention: u64) -> bool {
        self.by_time.first().is_some_and(|(time, _)| time.saturating_add(retention) <= now)
    }

    /// Forgets up to `count` keys that are older than `retention`.
    pub(in crate::actors) fn expire(&mut self, now: u64, retention: u64, count: u64) {
        for _ in 0..count {
            let is_due = self.has_expired(now, retention);
            let Some((_, key)) = is_due.then(|| self.by_time.pop_first()).flatten() else { return };
            self.bytes -= self.by_key.remove(key.as_str()).map_or(0, |stored| stored.size);
        }
    }

    pub(in crate::actors) fn next_expiry(&self, retention: u64) -> Option<u64> {
        self.by_time.first().map(|(time, _)| time.saturating_add(retention).saturating_add(EXPIRY_DELAY))
    }
}
