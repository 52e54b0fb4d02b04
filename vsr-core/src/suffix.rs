//! A contiguous part of a log, as sent in view changes and state transfers.

use crate::{
    entry::Entry,
    id::{Hash, OpNumber},
};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Entries that follow a point of a log without a gap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Suffix {
    /// The op-number before the first entry.
    pub base: OpNumber,
    /// The log hash at `base`.
    pub base_hash: Hash,
    /// The entries, in order.
    pub entries: Vec<Entry>,
}

impl Suffix {
    /// Returns the op-number of the last operation, or `base` if there are no entries.
    #[must_use]
    pub fn op(&self) -> OpNumber {
        self.entries.last().map_or(self.base, Entry::last)
    }

    /// Returns the hash of the last entry, or `base_hash` if there are no entries.
    #[must_use]
    pub fn hash(&self) -> Hash {
        self.entries.last().map_or(self.base_hash, Entry::hash)
    }

    /// Returns the prefix that ends at `op`, if the entry there has the given hash.
    pub(crate) fn until(&self, op: OpNumber, hash: Hash) -> Option<Self> {
        let end =
            self.entries.iter().position(|entry| (entry.last(), entry.hash()) == (op, hash))?;
        Some(Self { entries: self.entries[..=end].to_vec(), ..*self })
    }

    /// Returns whether the entries are intact and form a chain. Every received suffix is checked this way.
    #[must_use]
    pub fn is_intact(&self) -> bool {
        let mut op = self.base;
        let mut hash = self.base_hash;
        for entry in &self.entries {
            if !entry.is_intact()
                || entry.parent() != hash
                || op.0.checked_add(1) != Some(entry.first().0)
            {
                return false;
            }
            op = entry.last();
            hash = entry.hash();
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        heads::Origin,
        id::ViewNumber,
        run::{Request, RunBuilder},
    };
    use alloc::vec;

    fn entry(first: u64, parent: Hash, ops: usize) -> Entry {
        let mut run = RunBuilder::default();
        for _ in 0..ops {
            run.push(&Request::new(Origin::Tick, bytes::Bytes::new()));
        }
        Entry::new(OpNumber(first), ViewNumber(0), 0, parent, run.finish())
    }

    #[test]
    fn a_suffix_is_a_chain_from_its_base() {
        let first = entry(1, Hash(0), 2);
        let second = entry(3, first.hash(), 1);
        let suffix = |base, entries| Suffix { base: OpNumber(base), base_hash: Hash(0), entries };
        assert!(suffix(0, vec![first.clone(), second.clone()]).is_intact());
        assert!(!suffix(1, vec![first.clone()]).is_intact(), "begins elsewhere");
        assert!(!suffix(0, vec![second.clone()]).is_intact(), "has a gap");
        assert!(!suffix(0, vec![first, entry(3, Hash(1), 1)]).is_intact(), "is no chain");
    }

    #[test]
    fn no_garbage_makes_a_suffix_panic() {
        for (base, first, ops) in
            [(u64::MAX, 0, 1), (0, 0, 0), (u64::MAX, u64::MAX, 2), (0, u64::MAX, 2), (0, 1, 0)]
        {
            let suffix = Suffix {
                base: OpNumber(base),
                base_hash: Hash(0),
                entries: vec![entry(first, Hash(0), ops)],
            };
            assert!(!suffix.is_intact());
        }
    }
}
