//! Estimates of the work that an operation causes beyond its own length.
//!
//! The store must execute everything that is in the log, as every other version does. So the server asks for
//! an estimate first, and keeps expensive operations out of the log and off the replica's task.

use super::{KEYS_MAX, Operation, Store, glob, map::SHARDS};
use std::collections::BTreeSet;

/// Steps to reach the next key.
const KEY_STEPS: u64 = 32;
const HASHED_BYTES_PER_STEP: u64 = 16;

/// A number of keys, and their total length.
#[derive(Clone, Copy, Default)]
struct KeyTotals {
    count: u64,
    bytes: u64,
}

impl KeyTotals {
    fn with(self, key: &[u8]) -> Self {
        Self { count: self.count + 1, bytes: self.bytes + key.len() as u64 }
    }

    fn steps(self, pattern: &[u8]) -> u64 {
        self.count * (KEY_STEPS + pattern.len() as u64) + self.bytes * glob::steps_per_byte(pattern)
    }
}

impl Operation {
    /// Returns whether this operation modifies an entry without supplying its whole value. The store then
    /// hashes the value again.
    #[must_use]
    pub fn edits_in_place(&self) -> bool {
        matches!(
            self,
            Self::Append { .. }
                | Self::Expire { .. }
                | Self::Persist { .. }
                | Self::GetExpire { .. }
        )
    }
}

impl Store {
    /// Estimates the work of an operation that depends on the stored data: matching keys, and hashing values.
    /// One step is about one comparison of a byte with a pattern.
    #[must_use]
    pub fn work(&self, operation: &Operation) -> u64 {
        let Operation::Transaction { commands, .. } = operation else {
            let edited = operation.keys().take(operation.edits_in_place().into());
            return self.walking(operation, KeyTotals::default()) + self.hashing(edited);
        };
        // Keys that the transaction creates are matched, too.
        let writes = commands.iter().filter(|command| command.growth_max() > 0);
        let created = writes.flat_map(Operation::keys).fold(KeyTotals::default(), KeyTotals::with);
        let walking: u64 = commands.iter().map(|command| self.walking(command, created)).sum();
        let edited =
            commands.iter().filter(|command| command.edits_in_place()).flat_map(Operation::keys);
        walking + self.hashing(edited.collect::<BTreeSet<_>>().into_iter())
    }

    fn hashing<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) -> u64 {
        let bytes: u64 =
            keys.filter_map(|key| self.keys.get(key)).map(|entry| entry.value.len() as u64).sum();
        bytes / HASHED_BYTES_PER_STEP
    }

    fn walking(&self, operation: &Operation, created: KeyTotals) -> u64 {
        let entries = self.keys.entries();
        match operation {
            // It fails before it matches anything.
            Operation::Keys { .. } if entries.len() > KEYS_MAX => 0,
            Operation::Keys { pattern } => {
                let stored =
                    KeyTotals { count: entries.len() as u64, bytes: self.keys.size().keys };
                stored.steps(pattern) + created.steps(pattern)
            }
            Operation::Scan { cursor, count, pattern, .. } => {
                let pattern = pattern.as_deref().unwrap_or_default();
                let shards = self.scanned_shards(*cursor, *count);
                let stored = entries.in_shards(shards).map(|(key, _)| key);
                stored.fold(created, KeyTotals::with).steps(pattern)
            }
            Operation::RandomKey { .. } | Operation::Flush => SHARDS as u64,
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Moment;
    use bytes::Bytes;

    fn transaction(commands: Vec<Operation>) -> Operation {
        Operation::Transaction { watched: Vec::new(), commands }
    }

    #[test]
    fn a_pattern_that_backtracks_over_a_long_key_is_expensive() {
        let set = Operation::SetMany { pairs: vec![vec![b'a'; 1 << 20].into(), Bytes::new()] };
        let pattern = Bytes::from(format!("*{}b", "a".repeat(254)));
        let scan =
            Operation::Scan { cursor: 0, count: 10, pattern: Some(pattern.clone()), strings: true };
        for walk in [Operation::Keys { pattern }, scan] {
            let mut store = Store::default();
            assert_eq!(store.work(&walk), 0);
            assert!(store.work(&transaction(vec![set.clone(), walk.clone()])) > 255 << 20);
            store.apply(Moment::default(), &set);
            assert!(store.work(&walk) > 255 << 20);
            assert!(store.work(&Operation::Keys { pattern: "aaaa*".into() }) < 2 << 20);
        }
    }

    #[test]
    fn a_transaction_hashes_an_edited_value_once() {
        let mut store = Store::default();
        store.apply(
            Moment::default(),
            &Operation::SetMany { pairs: vec!["k".into(), vec![0; 1 << 19].into()] },
        );
        let append = Operation::Append { key: "k".into(), value: "x".into() };
        assert_eq!(store.work(&transaction(vec![append.clone(); 1000])), store.work(&append));
        assert_eq!(store.work(&append), (1 << 19) / HASHED_BYTES_PER_STEP);
    }
}
