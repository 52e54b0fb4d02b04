//! The state machine of `vsr-kv`: a map from byte strings to byte strings, and its operations.
#![deny(missing_docs)]

mod expiry;
pub mod glob;
mod key;
mod keyspace;
mod large_values;
mod listing;
mod map;
mod meter;
mod moment;
mod operation;
mod reply;
mod snapshot;
mod strings;
mod transaction;
mod wire;
mod work;

pub use large_values::LargeValues;
pub use meter::Meter;
pub use moment::{Moment, Version};
pub use operation::{Condition, Expiry, ExpiryCondition, Operation, TimeUnit, When};
pub use reply::{Reply, StoreError, Type};
pub use transaction::COMMANDS_MAX;

use bytes::Bytes;
use keyspace::Keyspace;
use vsr_actor::{Commit, StateMachine};

/// The maximum length of a value.
pub const VALUE_BYTES_MAX: usize = 1 << 20;
/// The maximum bytes of values in one reply. A session stores replies for retried requests, so each reply
/// must fit into that storage.
pub const REPLY_BYTES_MAX: usize = 2 << 20;
/// `KEYS` is refused on a store with more keys, because in a transaction it blocks the replica.
const KEYS_MAX: usize = 1 << 20;
/// The maximum overhead of one part of a reply: a tag and a length.
const PART_BYTES: usize = 8;

/// The state machine behind the server.
///
/// Time advances only with the log. An operation sees the keys that have not expired at its timestamp, and a
/// read that bypasses the log uses the timestamp of the last operation. Ticks remove expired keys.
///
/// Two stores with the same content write the same snapshot.
#[derive(Debug, Default)]
pub struct Store {
    keys: Keyspace,
    meter: Option<Meter>,
}

impl StateMachine for Store {
    type Operation = Operation;
    type Reply = Reply;
    const PREFETCH: usize = map::PREFETCH_MAX;

    fn prefetch(&self, operations: &[Operation]) {
        self.keys.entries().prefetch(operations.iter().flat_map(Operation::keys));
    }

    fn handle_commit(&mut self, commit: &Commit, operation: Operation) -> Reply {
        self.apply(commit.into(), &operation)
    }

    fn next_tick(&self) -> Option<u64> {
        self.due()
    }

    fn handle_tick(&mut self, commit: &Commit) {
        self.tick(commit.into());
    }
}

fn value_or_nil(value: Option<Bytes>) -> Reply {
    value.map_or(Reply::Nil, Reply::Bulk)
}

fn length(length: usize) -> Reply {
    Reply::Int(i64::try_from(length).unwrap_or(i64::MAX))
}

impl Store {
    /// Executes one operation of the log.
    pub fn apply(&mut self, moment: Moment, operation: &Operation) -> Reply {
        self.keys.advance(moment);
        let reply = match operation {
            Operation::Transaction { watched, commands } => self.transaction(watched, commands),
            other => self.execute(other, REPLY_BYTES_MAX),
        };
        self.publish_size();
        reply
    }

    /// Executes a read on the current state, without the log. A write returns [`StoreError::NotARead`].
    #[must_use]
    pub fn read(&self, operation: &Operation) -> Reply {
        if !operation.is_read() {
            return Reply::Error(StoreError::NotARead);
        }
        let room = match operation {
            // Not kept by a session; bounded by the size of a shard.
            Operation::Scan { .. } => usize::MAX,
            _ => REPLY_BYTES_MAX,
        };
        self.try_read(operation, room).unwrap_or(Reply::Error(StoreError::NotARead))
    }

    /// Returns a copy of the current state, which can be read later or on another thread. The copy shares its
    /// entries with the store, so it is cheap.
    #[must_use]
    pub fn view(&self) -> Self {
        Self { keys: self.keys.view(), meter: None }
    }

    /// Returns the current version of a key, for `WATCH`.
    #[must_use]
    pub fn version(&self, key: &[u8]) -> Version {
        self.keys.version(key)
    }

    /// Returns the log position of the last operation that may have changed the state.
    #[must_use]
    pub fn op(&self) -> u64 {
        self.keys.moment().op
    }

    /// Returns the number of keys with an expiry.
    #[must_use]
    pub fn ending(&self) -> usize {
        self.keys.ending()
    }

    /// Checks that the store's derived data matches its entries. It visits every entry, and is meant for
    /// tests.
    ///
    /// # Errors
    /// Returns a description of the mismatch.
    pub fn check(&self) -> Result<(), String> {
        self.keys.check()
    }

    /// Executes one operation. If its reply would exceed `room` bytes, it fails before it changes anything.
    fn execute(&mut self, operation: &Operation, room: usize) -> Reply {
        if let Some(reply) = self.try_read(operation, room) {
            return reply;
        }
        if let Some(key) = operation.returns_value_of()
            && self.keys.get(key).is_some_and(|entry| entry.value.len() + PART_BYTES > room)
        {
            return Reply::Error(StoreError::ReplyTooLarge);
        }
        self.change(operation)
    }

    /// Executes a read. Returns `None` if the operation is a write.
    fn try_read(&self, operation: &Operation, room: usize) -> Option<Reply> {
        let keys = &self.keys;
        Some(match operation {
            Operation::Get { key } => match keys.get(key) {
                Some(entry) if entry.value.len() + PART_BYTES > room => {
                    Reply::Error(StoreError::ReplyTooLarge)
                }
                entry => value_or_nil(entry.map(|entry| entry.value.clone())),
            },
            Operation::GetMany { keys } => self.get_many(keys, room),
            Operation::Exists { keys: named } => {
                length(named.iter().filter(|key| keys.contains(key)).count())
            }
            Operation::Length { key } => length(keys.get(key).map_or(0, |entry| entry.value.len())),
            Operation::Type { key } => {
                Reply::Type(if keys.contains(key) { Type::String } else { Type::None })
            }
            Operation::Size => length(keys.entries().len()),
            Operation::TimeToLive { key, unit } => self.time_to_live(key, *unit),
            Operation::ExpiryTime { key, unit } => self.expiry_time(key, *unit),
            Operation::Keys { pattern } => self.list(pattern, KEYS_MAX, room),
            Operation::Scan { cursor, count, pattern, strings } => {
                self.scan(*cursor, *count, pattern.as_deref(), *strings, room)
            }
            Operation::RandomKey { seed } => self.random_key(*seed, room),
            _ => return None,
        })
    }

    fn change(&mut self, operation: &Operation) -> Reply {
        match operation {
            Operation::Set { key, value, condition, get, expiry } => {
                self.set(key, value, *condition, *get, *expiry)
            }
            Operation::SetIfMissing { key, value } => self.set_if_missing(key, value),
            Operation::GetDelete { key } => value_or_nil(self.keys.remove(key)),
            Operation::SetMany { pairs } => self.set_many(pairs),
            Operation::Delete { keys } => self.delete(keys),
            Operation::Append { key, value } => self.append(key, value),
            Operation::Add { key, delta } => self.add(key, *delta),
            Operation::CompareAndSet { key, old, new } => self.compare_and_set(key, old, new),
            Operation::Flush => {
                self.keys.clear();
                Reply::Ok
            }
            Operation::GetExpire { key, expiry } => self.get_expire(key, *expiry),
            Operation::Expire { key, when, condition } => self.expire(key, *when, *condition),
            Operation::Persist { key } => self.persist(key),
            Operation::Transaction { .. } => Reply::Error(StoreError::Nested),
            Operation::Get { .. }
            | Operation::GetMany { .. }
            | Operation::Exists { .. }
            | Operation::Length { .. }
            | Operation::Type { .. }
            | Operation::Size
            | Operation::TimeToLive { .. }
            | Operation::ExpiryTime { .. }
            | Operation::Keys { .. }
            | Operation::Scan { .. }
            | Operation::RandomKey { .. } => Reply::Error(StoreError::NotARead),
        }
    }
}

/// Parses an integer exactly as Redis does: no spaces, plus sign, leading zeros or `-0`.
#[must_use]
pub fn parse_integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    match digits {
        // An `i64` has at most 19 digits, and a value may have a million.
        _ if digits.len() > 19 => None,
        b"0" if digits.len() == text.len() => Some(0),
        [b'1'..=b'9', ..] if digits.iter().all(u8::is_ascii_digit) => {
            std::str::from_utf8(text).ok()?.parse().ok()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use vsr_actor::Snapshot;

    fn size(store: &Store) -> usize {
        let mut bytes = Vec::new();
        store.snapshot().write(&mut bytes).expect("a Vec takes all");
        bytes.len()
    }

    #[test]
    fn keys_that_are_gone_leave_nothing_behind() {
        let (mut store, mut moment) = (Store::default(), Moment::default());
        for round in 0..3 {
            for number in 0..30_000 {
                let (key, value) = (Bytes::from(format!("{round}:{number}")), Bytes::from("v"));
                moment.op += 1;
                store.apply(moment, &Operation::SetIfMissing { key: key.clone(), value });
                store.apply(moment, &Operation::Delete { keys: vec![key] });
            }
            // A number and its place for each shard, however many keys were in it. Some never had one.
            let missed =
                store.keys.entries().gone_by_shard().iter().filter(|gone| **gone == 0).count();
            assert_eq!(size(&store), 1 + 4 * 8 + 16 * 16_384 - missed * 16);
        }
    }
}
