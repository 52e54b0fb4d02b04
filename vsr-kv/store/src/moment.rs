//! The log position and timestamp of an operation, and the key versions that are derived from them.

use vsr_actor::Commit;

/// The log position and time at which an operation is executed. Both are the same on every replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moment {
    /// Nanoseconds since 1970, in log time.
    pub timestamp: u64,
    /// The position in the log.
    pub op: u64,
}

const NANOSECONDS: u64 = 1_000_000;

impl Moment {
    /// Returns the timestamp in milliseconds, the unit of deadlines.
    #[must_use]
    pub fn milliseconds(self) -> u64 {
        self.timestamp / NANOSECONDS
    }

    /// Returns the first timestamp that reaches a deadline given in milliseconds.
    pub(super) fn timestamp_of(milliseconds: u64) -> u64 {
        milliseconds.saturating_mul(NANOSECONDS)
    }
}

impl From<&Commit> for Moment {
    fn from(commit: &Commit) -> Self {
        Self { timestamp: commit.timestamp, op: commit.op.0 }
    }
}

/// The version of a key, for `WATCH`. Every change produces a new version, even if the key is removed and
/// written again, or written and removed again.
///
/// It consists of the op of the last change and whether the key exists. Each shard keeps only one op for all
/// its removed keys, so a removed key takes no memory. As a result, a missing key falsely appears changed
/// once in many thousand removals of other keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Version(u64);

impl Version {
    pub(super) fn present(changed: u64) -> Self {
        Self(changed << 1 | 1)
    }

    pub(super) fn absent(changed: u64) -> Self {
        Self(changed << 1)
    }

    pub(super) fn number(self) -> u64 {
        self.0
    }

    pub(super) fn from_number(number: u64) -> Self {
        Self(number)
    }
}
