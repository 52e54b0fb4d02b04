//! The operations of the store.

mod codec;

use super::Version;
use bytes::Bytes;

/// The condition of a `SET`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// Always.
    #[default]
    Always,
    /// Only if the key is missing (`NX`).
    Missing,
    /// Only if the key exists (`XX`).
    Present,
}

/// A time as the client gave it, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// Relative to the timestamp of the operation.
    In(i64),
    /// Absolute, since 1970.
    At(i64),
}

/// What a write does to the expiry of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Expiry {
    /// Removes the expiry.
    #[default]
    Clear,
    /// Keeps the expiry (`KEEPTTL`). A new key has none.
    Keep,
    /// Sets the expiry (`EX`, `PX`, `EXAT`, `PXAT`).
    At(When),
}

/// The condition of an `EXPIRE`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpiryCondition {
    /// Always.
    #[default]
    Always,
    /// Only if the key has no deadline (`NX`).
    Missing,
    /// Only if the key has a deadline (`XX`).
    Present,
    /// Only if the new deadline is later (`GT`, with or without `XX`).
    Later,
    /// Only if the new deadline is sooner, or the key has none (`LT`).
    Sooner,
    /// Only if the key has a deadline, and the new one is sooner (`XX LT`).
    PresentAndSooner,
}

/// The unit of a time in a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeUnit {
    /// Seconds, rounded as in Redis.
    Seconds,
    /// Milliseconds.
    Milliseconds,
}

impl TimeUnit {
    /// Converts milliseconds to this unit.
    #[must_use]
    pub fn of(self, milliseconds: u64) -> i64 {
        let time = match self {
            Self::Milliseconds => milliseconds,
            Self::Seconds => milliseconds.saturating_add(500) / 1000,
        };
        i64::try_from(time).unwrap_or(i64::MAX)
    }
}

/// One operation of the log. Equivalent commands share a variant; for example, `INCR` is `Add` with a delta
/// of 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// `GET`: returns the value, or nil.
    Get {
        /// The key.
        key: Bytes,
    },
    /// `SET` with its options.
    Set {
        /// The key.
        key: Bytes,
        /// Its new value.
        value: Bytes,
        /// When to set it.
        condition: Condition,
        /// Whether the old value is the reply (`GET`).
        get: bool,
        /// What happens to the key's expiry.
        expiry: Expiry,
    },
    /// `SETNX`: returns 1 if the key was set, and 0 if it already existed.
    SetIfMissing {
        /// The key.
        key: Bytes,
        /// Its value.
        value: Bytes,
    },
    /// `GETDEL`: removes the key and returns its value.
    GetDelete {
        /// The key.
        key: Bytes,
    },
    /// `MGET`.
    GetMany {
        /// The keys.
        keys: Vec<Bytes>,
    },
    /// `MSET`. Like every operation, it is atomic.
    SetMany {
        /// Alternating keys and values.
        pairs: Vec<Bytes>,
    },
    /// `DEL` and `UNLINK`: returns the number of removed keys.
    Delete {
        /// The keys.
        keys: Vec<Bytes>,
    },
    /// `EXISTS`: returns how many of the keys exist. A key that is named twice counts twice.
    Exists {
        /// The keys.
        keys: Vec<Bytes>,
    },
    /// `STRLEN`.
    Length {
        /// The key.
        key: Bytes,
    },
    /// `APPEND`: returns the new length.
    Append {
        /// The key.
        key: Bytes,
        /// The bytes to append.
        value: Bytes,
    },
    /// `INCR`, `DECR`, `INCRBY` and `DECRBY`: returns the new number.
    Add {
        /// The key.
        key: Bytes,
        /// The number to add.
        delta: i64,
    },
    /// `TYPE`.
    Type {
        /// The key.
        key: Bytes,
    },
    /// `DBSIZE`.
    Size,
    /// `FLUSHDB` and `FLUSHALL`.
    Flush,
    /// `CAS key old new`: returns 1 if the value was `old` and is now `new`, 0 if it differs, and nil if the
    /// key is missing.
    CompareAndSet {
        /// The key.
        key: Bytes,
        /// The expected value.
        old: Bytes,
        /// The new value.
        new: Bytes,
    },
    /// `GETEX`: returns the value, and changes the expiry.
    GetExpire {
        /// The key.
        key: Bytes,
        /// What happens to the key's expiry.
        expiry: Expiry,
    },
    /// `EXPIRE` and its variants: returns 1 if the deadline was set, and 0 otherwise.
    Expire {
        /// The key.
        key: Bytes,
        /// The new deadline. A time in the past removes the key.
        when: When,
        /// The condition for setting it.
        condition: ExpiryCondition,
    },
    /// `PERSIST`: returns 1 if the key had a deadline.
    Persist {
        /// The key.
        key: Bytes,
    },
    /// `TTL` and `PTTL`.
    TimeToLive {
        /// The key.
        key: Bytes,
        /// The unit of the reply.
        unit: TimeUnit,
    },
    /// `EXPIRETIME` and `PEXPIRETIME`.
    ExpiryTime {
        /// The key.
        key: Bytes,
        /// The unit of the reply.
        unit: TimeUnit,
    },
    /// `KEYS`.
    Keys {
        /// The glob pattern to match.
        pattern: Bytes,
    },
    /// `SCAN`.
    Scan {
        /// The cursor from the previous call, or 0 to start.
        cursor: u64,
        /// The approximate number of keys to visit.
        count: u64,
        /// The glob pattern to match. `None` matches every key.
        pattern: Option<Bytes>,
        /// Whether the `TYPE` filter admits strings, which are the only type.
        strings: bool,
    },
    /// `RANDOMKEY`.
    RandomKey {
        /// A random number chosen by the caller, so that every replica picks the same key.
        seed: u64,
    },
    /// `EXEC`: returns all replies in order. If a watched key has changed, it executes nothing and returns
    /// [`Aborted`](super::Reply::Aborted).
    Transaction {
        /// The keys that must still have these versions.
        watched: Vec<(Bytes, Version)>,
        /// The commands. A nested transaction is refused.
        commands: Vec<Operation>,
    },
}

impl Operation {
    /// Returns its approximate encoded size in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        let all = |list: &[Bytes]| list.iter().map(|bytes| bytes.len() + 5).sum();
        let parts: usize = match self {
            Self::Get { key }
            | Self::GetDelete { key }
            | Self::Length { key }
            | Self::Type { key } => key.len(),
            Self::Add { key, .. } => key.len() + 10,
            Self::Set { key, value, .. }
            | Self::SetIfMissing { key, value }
            | Self::Append { key, value } => key.len() + value.len(),
            Self::GetMany { keys: list }
            | Self::SetMany { pairs: list }
            | Self::Delete { keys: list } => all(list),
            Self::Exists { keys } => all(keys),
            Self::CompareAndSet { key, old, new } => key.len() + old.len() + new.len(),
            Self::Size | Self::Flush | Self::RandomKey { .. } => 0,
            Self::GetExpire { key, .. }
            | Self::Expire { key, .. }
            | Self::Persist { key }
            | Self::TimeToLive { key, .. }
            | Self::ExpiryTime { key, .. } => key.len(),
            Self::Keys { pattern } => pattern.len(),
            Self::Scan { pattern, .. } => pattern.as_ref().map_or(0, Bytes::len) + 16,
            Self::Transaction { watched, commands } => {
                let keys: usize = watched.iter().map(|(key, _)| key.len() + 15).sum();
                keys + commands.iter().map(Self::size).sum::<usize>()
            }
        };
        parts + 32
    }

    /// Returns whether the operation can bypass the log: it changes nothing, and needs no time newer than
    /// that of the last operation.
    ///
    /// `TTL` cannot bypass the log, because the store's time does not advance while the log is idle.
    #[must_use]
    pub fn is_read(&self) -> bool {
        match self {
            Self::Get { .. }
            | Self::GetMany { .. }
            | Self::Exists { .. }
            | Self::Length { .. }
            | Self::Type { .. }
            | Self::Size
            | Self::ExpiryTime { .. }
            | Self::Keys { .. }
            | Self::Scan { .. }
            | Self::RandomKey { .. } => true,
            Self::Set { .. }
            | Self::SetIfMissing { .. }
            | Self::GetDelete { .. }
            | Self::SetMany { .. }
            | Self::Delete { .. }
            | Self::Append { .. }
            | Self::Add { .. }
            | Self::Flush
            | Self::CompareAndSet { .. }
            | Self::GetExpire { .. }
            | Self::Expire { .. }
            | Self::Persist { .. }
            | Self::TimeToLive { .. }
            | Self::Transaction { .. } => false,
        }
    }

    /// Returns whether the operation visits many keys, so that its length says nothing about its cost.
    #[must_use]
    pub fn is_walk(&self) -> bool {
        matches!(self, Self::Keys { .. } | Self::Scan { .. } | Self::RandomKey { .. } | Self::Flush)
    }

    /// Returns the keys that it names, excluding those inside a transaction.
    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let (words, step) = match self {
            Self::Get { key }
            | Self::Set { key, .. }
            | Self::SetIfMissing { key, .. }
            | Self::GetDelete { key }
            | Self::Length { key }
            | Self::Append { key, .. }
            | Self::Add { key, .. }
            | Self::Type { key }
            | Self::CompareAndSet { key, .. }
            | Self::GetExpire { key, .. }
            | Self::Expire { key, .. }
            | Self::Persist { key }
            | Self::TimeToLive { key, .. }
            | Self::ExpiryTime { key, .. } => (std::slice::from_ref(key), 1),
            Self::GetMany { keys } | Self::Delete { keys } | Self::Exists { keys } => {
                (keys.as_slice(), 1)
            }
            Self::SetMany { pairs } => (pairs.as_slice(), 2),
            Self::Size
            | Self::Flush
            | Self::Keys { .. }
            | Self::Scan { .. }
            | Self::RandomKey { .. }
            | Self::Transaction { .. } => (&[][..], 1),
        };
        words.iter().step_by(step).map(|key| &key[..])
    }

    /// Returns the key whose value this write returns, if any.
    pub(super) fn returns_value_of(&self) -> Option<&Bytes> {
        match self {
            Self::Set { key, get: true, .. }
            | Self::GetDelete { key }
            | Self::GetExpire { key, .. } => Some(key),
            _ => None,
        }
    }
}
