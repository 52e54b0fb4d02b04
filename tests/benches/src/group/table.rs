//! The benchmarked state machine: values by number, in copy-on-write shards, as an application with a large
//! state would store them.

use bytes::{Buf, Bytes};
use std::{
    collections::BTreeMap,
    io::{self, BufReader, BufWriter, Read, Write},
    sync::Arc,
};
use vsr_actor::{Commit, Frozen, Payload, PayloadError, Snapshot, StateMachine};

/// Writes a value. It is encoded without serde, so that a large value is copied in one step.
#[derive(Clone, Debug)]
pub(crate) struct Put {
    pub(crate) key: u64,
    pub(crate) value: Bytes,
}

/// The length of an encoded key, padded to match the other benchmarks.
const KEY_BYTES: usize = 16;

impl Payload for Put {
    fn encode(&self, into: &mut Vec<u8>) {
        into.reserve(KEY_BYTES + self.value.len());
        into.extend_from_slice(&u128::from(self.key).to_le_bytes());
        into.extend_from_slice(&self.value);
    }

    fn decode(mut from: Bytes) -> Result<Self, PayloadError> {
        if from.len() < KEY_BYTES {
            return Err(PayloadError {
                wanted: "Put",
                why: format!("{} bytes are too few for a key", from.len()),
            });
        }
        let key = from.get_u128_le() as u64;
        Ok(Self { key, value: from })
    }
}

/// Shards that a snapshot shares with the state. A write during a snapshot copies one shard.
#[derive(Debug)]
pub(crate) struct Table {
    shards: Vec<Arc<Shard>>,
    puts: u64,
}

type Shard = BTreeMap<u64, Arc<[u8]>>;

/// The approximate number of keys per shard. It is small, because a write may copy the shard.
const SHARD_KEYS: u64 = 64;

impl Table {
    /// Creates an empty table that is sized for `keys` keys.
    pub(crate) fn for_keys(keys: u64) -> Self {
        let shards = (0..keys.div_ceil(SHARD_KEYS).max(1)).map(|_| Arc::default()).collect();
        Self { shards, puts: 0 }
    }

    /// Creates a table with `keys` values.
    pub(crate) fn filled(keys: u64, value_bytes: usize) -> Self {
        let mut table = Self::for_keys(keys);
        let value = vec![7; value_bytes];
        for key in 0..keys {
            // Each value is a separate allocation, so that the state has its real size.
            table.insert(key, &value);
        }
        table
    }

    fn insert(&mut self, key: u64, value: &[u8]) {
        let shard = key % self.shards.len() as u64;
        Arc::make_mut(&mut self.shards[shard as usize]).insert(key, value.into());
    }
}

impl StateMachine for Table {
    type Operation = Put;
    type Reply = u64;
    const PREFETCH: usize = 32;

    fn prefetch(&self, puts: &[Put]) {
        let shard = |put: &Put| &self.shards[(put.key % self.shards.len() as u64) as usize];
        for put in puts {
            std::hint::black_box(shard(put).len());
        }
        let mut found = [None; Self::PREFETCH];
        for (put, found) in puts.iter().zip(&mut found) {
            *found = shard(put).get(&put.key);
        }
        for value in found.into_iter().flatten() {
            std::hint::black_box(Arc::strong_count(value));
        }
    }

    fn handle_commit(&mut self, _: &Commit, put: Put) -> u64 {
        // Copied: the operation is a part of its entry, and would keep all of it in memory.
        self.insert(put.key, &put.value);
        self.puts += 1;
        self.puts
    }
}

impl Snapshot for Table {
    fn snapshot(&self) -> Frozen {
        let (shards, puts) = (self.shards.clone(), self.puts);
        Frozen::new(move |to| {
            let mut to = BufWriter::with_capacity(1 << 16, to);
            let rows: usize = shards.iter().map(|shard| shard.len()).sum();
            for number in [puts, rows as u64] {
                to.write_all(&number.to_le_bytes())?;
            }
            for (key, value) in shards.iter().flat_map(|shard| shard.iter()) {
                to.write_all(&key.to_le_bytes())?;
                to.write_all(&(value.len() as u64).to_le_bytes())?;
                to.write_all(value)?;
            }
            to.flush()
        })
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<()> {
        let mut from = BufReader::with_capacity(1 << 16, from);
        let number = |from: &mut BufReader<&mut dyn Read>| {
            let mut bytes = [0; 8];
            from.read_exact(&mut bytes).map(|()| u64::from_le_bytes(bytes))
        };
        self.puts = number(&mut from)?;
        self.shards.fill_with(Arc::default);
        let rows = number(&mut from)?;
        let mut value = Vec::new();
        for _ in 0..rows {
            let key = number(&mut from)?;
            value.resize(number(&mut from)? as usize, 0);
            from.read_exact(&mut value)?;
            self.insert(key, &value);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_restored_as_it_was_frozen() {
        let mut table = Table::filled(10_000, 5);
        let frozen = table.snapshot();
        table.insert(3, b"changed since");
        let mut bytes = Vec::new();
        frozen.write(&mut bytes).expect("a Vec takes all");
        let mut restored = Table::for_keys(10_000);
        restored.restore(&mut bytes.as_slice()).expect("it was just written");
        assert_eq!(restored.shards, Table::filled(10_000, 5).shards);
    }

    #[test]
    fn an_operation_is_read_as_it_was_written() {
        let mut bytes = Vec::new();
        Put { key: 7, value: Bytes::from_static(b"seven") }.encode(&mut bytes);
        let put = Put::decode(bytes.into()).expect("it was just written");
        assert_eq!((put.key, put.value.as_ref()), (7, b"seven".as_slice()));
        assert!(Put::decode(Bytes::from_static(b"short")).is_err());
    }
}
