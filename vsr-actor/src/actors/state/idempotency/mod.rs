//! Idempotency keys, and the replies that are stored with them.

mod prefix_sort;
mod table;

pub(in crate::actors) use table::IdempotencyKeys;

use crate::actors::model::{
    ActorId, Encoded, Failure,
    outputs::ReplySlot,
    value::{decode, encode},
};
use bytes::BufMut;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::fmt::Write;
use vsr_disk::time_of;

/// What an entry counts towards the limit, apart from its key and its reply.
const ENTRY_OVERHEAD: u64 = 192;

/// Precedes a late failure. MessagePack never uses this byte.
const FAILED: u8 = 0xc1;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct Stored<Reply = Encoded> {
    /// The fingerprint of the message, or in format 1 the caller's hash.
    pub(in crate::actors) hash: u64,
    pub(in crate::actors) reply: Reply,
    pub(in crate::actors) size: u64,
    /// The timestamp of its operation. A snapshot has it in `by_time`.
    #[serde(skip)]
    pub(in crate::actors) time: u64,
}

impl<'a> Stored<&'a [u8]> {
    /// `reply_size` is what the reply counts towards the limit.
    pub(in crate::actors) fn new(
        key: &str,
        hash: u64,
        reply: &'a [u8],
        reply_size: u64,
        time: u64,
    ) -> Self {
        Self { hash, reply, size: ENTRY_OVERHEAD + key.len() as u64 + reply_size, time }
    }

    pub(in crate::actors) fn late(slot: &ReplySlot, reply: &'a [u8]) -> Self {
        Self::new(&slot.key, slot.fingerprint, reply, reply.len() as u64, slot.time)
    }

    /// Also returns the scoped key.
    pub(super) fn from_record(key: &'a [u8], record: &'a [u8]) -> Option<(&'a str, Self)> {
        let (hash, reply) = record.get(8..)?.split_first_chunk()?;
        let hash = u64::from_le_bytes(*hash);
        let scoped_key = str::from_utf8(key.get(1..)?).ok()?;
        Some((scoped_key, Self::new(scoped_key, hash, reply, reply.len() as u64, time_of(record))))
    }

    fn record_length(self) -> usize {
        size_of_val(&self.time) + size_of_val(&self.hash) + self.reply.len()
    }

    fn write_record(self, to: &mut impl BufMut) {
        to.put_u64(self.time);
        to.put_u64_le(self.hash);
        to.put_slice(self.reply);
    }

    pub(in crate::actors) fn owned(self) -> Stored {
        let Self { hash, reply, size, time } = self;
        Stored { hash, reply: Encoded(reply.into()), size, time }
    }
}

impl Stored {
    fn borrowed(&self) -> Stored<&[u8]> {
        let Self { hash, ref reply, size, time } = *self;
        Stored { hash, reply, size, time }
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
    // Formatting all parts at once would grow the text several times.
    let parts = [type_name.as_str(), key, idempotency_key];
    let mut text = String::with_capacity(16 + parts.iter().map(|part| part.len()).sum::<usize>());
    _ = write!(text, "{},{},", type_name.len(), key.len());
    text.extend(parts);
    text.into()
}

/// Returns the idempotency key that [`scoped`] was given.
#[cfg(feature = "archive")]
pub(in crate::actors) fn unscoped(scoped: &str) -> Option<&str> {
    let (type_length, rest) = scoped.split_once(',')?;
    let (key_length, rest) = rest.split_once(',')?;
    rest.get(type_length.parse().ok()?..)?.get(key_length.parse().ok()?..)
}
