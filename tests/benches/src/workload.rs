//! The replicated workload: a table of 64-byte values with 16-byte keys.

use serde::{Deserialize, Serialize};
use std::{collections::HashMap, future::Future};

/// Keys that operations go to.
const KEYS: u64 = 16_384;

/// The only operation. The value is in two halves for serde, which knows arrays up to 32.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Put {
    pub(crate) key: [u8; 16],
    pub(crate) value: ([u8; 32], [u8; 32]),
}

/// The state of each replica: a map with the standard library's hash function, for everyone.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Table {
    rows: HashMap<[u8; 16], ([u8; 32], [u8; 32])>,
    pub(crate) puts: u64,
}

impl Table {
    /// Executes an operation; the reply is the number of those that were executed.
    pub(crate) fn put(&mut self, put: &Put) -> u64 {
        self.rows.insert(put.key, put.value);
        self.puts += 1;
        self.puts
    }
}

impl Put {
    /// Returns the operation for a random number.
    pub(crate) fn new(random: u64) -> Self {
        let mut key = [0; 16];
        key[..8].copy_from_slice(&(random % KEYS).to_le_bytes());
        let byte = random as u8;
        Self { key, value: ([byte; 32], [byte; 32]) }
    }
}

/// One closed-loop client of a system.
pub(crate) trait Client: Send + 'static {
    /// Has an operation executed, and returns the reply that was made when it was committed and applied.
    fn put(&mut self, put: Put) -> impl Future<Output = Result<u64, String>> + Send;
}
