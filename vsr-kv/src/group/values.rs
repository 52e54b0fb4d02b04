//! Estimates how many bytes of stored values an operation hashes or returns.
//!
//! A value is taken to be as long as it is at the local replica, plus what this port's writes in flight may
//! add. Reading the replica for each operation would end pipelining, so the store publishes the lengths of
//! its large values.

use crate::store::{LargeValues, Operation, REPLY_BYTES_MAX, Store, VALUE_BYTES_MAX};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::{HashMap, hash_map::Entry},
    hash::BuildHasher,
    slice,
    sync::Arc,
};
use vsr_actor::Client;

/// The lengths of small values are not known. This many in one reply are free, and each further one counts as
/// the longest small value.
const FREE_VALUES: usize = 16;

#[derive(Clone, Debug, Default)]
pub(super) struct Values(Arc<Mutex<Estimates>>);

#[derive(Debug, Default)]
struct Estimates {
    stored: LargeValues,
    /// A length was needed, and `stored` belongs to no store.
    is_outdated: bool,
    is_refreshing: bool,
    /// Bytes that writes in flight may add, by the hash of their key.
    growing: HashMap<u64, usize>,
}

/// What one operation may add to values. It must be kept until the reply has arrived: the local replica has
/// applied it by then.
#[derive(Debug)]
pub(super) struct Growth {
    values: Values,
    added: Vec<(u64, usize)>,
}

impl Drop for Growth {
    fn drop(&mut self) {
        let mut state = self.values.lock();
        for &(hash, bytes) in &self.added {
            if let Entry::Occupied(mut entry) = state.growing.entry(hash) {
                *entry.get_mut() -= bytes;
                if *entry.get() == 0 {
                    entry.remove();
                }
            }
        }
    }
}

impl Values {
    fn lock(&self) -> MutexGuard<'_, Estimates> {
        self.0.lock()
    }

    /// Returns the bytes of values that the next operation for the log hashes or returns, and records what it
    /// adds to values.
    pub(super) fn estimate(
        &self,
        operation: &Operation,
        client: &Client<Store>,
    ) -> (usize, Option<Growth>) {
        let commands = match operation {
            Operation::Transaction { commands, .. } => commands,
            command => slice::from_ref(command),
        };
        let mut state = self.lock();
        let (mut hashed, mut returned, mut count, mut added) = (0_usize, 0, 0, Vec::new());
        for command in commands {
            let (edited, read) = used_keys(command);
            hashed = hashed.saturating_add(edited.map_or(0, |key| state.length(key)));
            for key in read {
                if returned >= REPLY_BYTES_MAX {
                    break;
                }
                count += 1;
                returned += state.length(key).max(if count > FREE_VALUES {
                    LargeValues::BYTES_MIN
                } else {
                    0
                });
            }
            state.grow(command, &mut added);
        }
        let refreshes = state.is_outdated && !state.is_refreshing;
        state.is_refreshing |= refreshes;
        drop(state);
        if refreshes {
            tokio::spawn(self.clone().refresh(client.clone()));
        }
        (
            hashed.saturating_add(returned),
            (!added.is_empty()).then(|| Growth { values: self.clone(), added }),
        )
    }

    /// After a failure the next estimate tries again.
    async fn refresh(self, client: Client<Store>) {
        let stored =
            client.read_stale(Store::large_values).await.map(|seen| seen.value).unwrap_or_default();
        let mut state = self.lock();
        (state.stored, state.is_outdated, state.is_refreshing) = (stored, false, false);
    }
}

impl Estimates {
    /// Returns 0 for a small value, and the maximum if the length is not known.
    fn length(&mut self, key: &[u8]) -> usize {
        let Some(stored) = self.stored.length(key) else {
            self.is_outdated = true;
            return VALUE_BYTES_MAX;
        };
        if self.growing.is_empty() {
            return stored;
        }
        let length = stored + self.growing.get(&self.growing.hasher().hash_one(key)).unwrap_or(&0);
        if length < LargeValues::BYTES_MIN { 0 } else { length.min(VALUE_BYTES_MAX) }
    }

    fn grow(&mut self, command: &Operation, added: &mut Vec<(u64, usize)>) {
        let mut add = |key: &[u8], value: &[u8], bytes_min: usize| {
            if value.len() >= bytes_min {
                let hash = self.growing.hasher().hash_one(key);
                *self.growing.entry(hash).or_default() += value.len();
                added.push((hash, value.len()));
            }
        };
        match command {
            // Many short appends can build a large value.
            Operation::Append { key, value } => add(key, value, 1),
            Operation::Set { key, value, .. }
            | Operation::SetIfMissing { key, value }
            | Operation::CompareAndSet { key, new: value, .. } => {
                add(key, value, LargeValues::BYTES_MIN)
            }
            Operation::SetMany { pairs } => {
                for [key, value] in pairs.as_chunks::<2>().0 {
                    add(key, value, LargeValues::BYTES_MIN);
                }
            }
            _ => {}
        }
    }
}

/// Returns the key whose stored value a command hashes, and the keys whose values it returns.
fn used_keys(command: &Operation) -> (Option<&Bytes>, &[Bytes]) {
    match command {
        Operation::Append { key, .. }
        | Operation::Expire { key, .. }
        | Operation::Persist { key } => (Some(key), &[]),
        // `GETEX` also hashes the value, but that costs little next to returning it.
        Operation::Get { key }
        | Operation::GetDelete { key }
        | Operation::GetExpire { key, .. }
        | Operation::Set { key, get: true, .. } => (None, slice::from_ref(key)),
        Operation::GetMany { keys } => (None, keys),
        _ => (None, &[]),
    }
}
