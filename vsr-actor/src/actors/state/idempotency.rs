//! Idempotency keys, and the replies that are stored with them.

use super::sorted::SortedMap;
use crate::{
    CowMap,
    actors::{ActorId, Encoded, types::Reply},
};
use serde::{Deserialize, Serialize};
use smol_str::{SmolStr, format_smolstr};

/// The memory of an entry apart from its key and its reply.
const ENTRY_OVERHEAD: u64 = 192;

/// A tick for expired keys waits this many nanoseconds, so that it finds many.
const EXPIRY_DELAY: u64 = 1_000_000_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Stored {
    /// The hash of the message.
    pub(super) hash: u64,
    pub(super) reply: Encoded,
    size: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct IdempotencyKeys {
    by_key: CowMap<SmolStr, Stored>,
    /// The keys by the timestamp of their operation, which is unique.
    pub(in crate::actors) by_time: SortedMap<u64, SmolStr>,
    pub(in crate::actors) bytes: u64,
}

/// Combines an actor and its idempotency key. The lengths keep different combinations apart.
pub(super) fn scoped(ActorId { type_name, key }: &ActorId, idempotency_key: &str) -> SmolStr {
    format_smolstr!("{},{},{type_name}{key}{idempotency_key}", type_name.len(), key.len())
}

impl IdempotencyKeys {
    pub(super) fn get(&self, key: &str) -> Option<&Stored> {
        self.by_key.get(key)
    }

    pub(super) fn insert(&mut self, key: SmolStr, hash: u64, reply: &Reply, now: u64) {
        let size = ENTRY_OVERHEAD + key.len() as u64 + reply.summary.size;
        self.bytes += size;
        self.by_time.insert(now, key.clone());
        self.by_key.insert(key, Stored { hash, reply: Encoded(reply.bytes.as_slice().into()), size });
    }

    /// Forgets up to `count` keys that are older than `retention`.
    pub(super) fn expire(&mut self, now: u64, retention: u64, count: u64) {
        for _ in 0..count {
            let is_due = self.by_time.first().is_some_and(|(time, _)| time.saturating_add(retention) <= now);
            let Some((_, key)) = is_due.then(|| self.by_time.pop_first()).flatten() else { return };
            self.bytes -= self.by_key.remove(key.as_str()).map_or(0, |stored| stored.size);
        }
    }

    pub(super) fn next_expiry(&self, retention: u64) -> Option<u64> {
        self.by_time.first().map(|(time, _)| time.saturating_add(retention).saturating_add(EXPIRY_DELAY))
    }
}
