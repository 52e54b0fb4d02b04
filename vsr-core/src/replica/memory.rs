//! Keeps the log, the entries for other replicas and the sessions' replies within the memory that the host allows
//! (rule B19).
//!
//! The [limits](crate::Limits) count operations and their bytes, but a small operation that arrives alone takes several
//! times its size. So these bounds count memory. A limit that is configured explicitly replaces its bound.
//!
//! | part | share of `log_memory_bytes` | beyond that |
//! |---|---|---|
//! | entries applied since the last snapshot | 1/2 | a snapshot begins |
//! | entries below the snapshot | 1/4 | they are trimmed |
//! | the whole log | 1 | appending waits for the snapshot |
//! | trimmed entries for an unreachable member | 1 | it will need a snapshot |
//! | the same for one that is catching up | 3/2 | its transfer starts again |

use super::Replica;
use crate::{config::Limits, log::memory_of, mutation::RuleSwitch};

/// The replies are measured whenever their limit divided by this has been added.
const REPLY_CHECKS: u64 = 8;

impl Replica {
    /// Returns the most memory for the log, or `u64::MAX` if only the limits bound it.
    #[inline]
    pub(crate) fn log_memory_max(&self) -> u64 {
        self.config.log_memory_bytes.unwrap_or(u64::MAX)
    }

    /// Whether the entries that were applied since the last snapshot take so much memory that the next is due.
    #[inline]
    pub(crate) fn memory_needs_snapshot(&self) -> bool {
        self.commits.memory_since_snapshot() >= self.log_memory_max() / 2
            && !self.switched_off(RuleSwitch::SnapshotByIntervalAlone)
    }

    /// Returns how many operations and bytes stay in the log below a snapshot.
    pub(crate) fn tail_to_keep(&self) -> (u64, u64) {
        let limits = &self.config.limits;
        let share = self.log_memory_max() / 8;
        let lone_operations = share / memory_of(1, 1, 0);
        (limits.log_keep_ops.min(lone_operations), limits.log_keep_bytes.min(share))
    }

    /// Returns the most memory for the entries that an unreachable member has missed.
    pub(crate) fn absent_bytes_max(&self) -> u64 {
        let limits = &self.config.limits;
        let is_configured = limits.absent_keep_bytes != Limits::default().absent_keep_bytes;
        let bound = if is_configured { u64::MAX } else { self.log_memory_max() };
        limits.absent_bytes().min(bound)
    }

    /// Drops the replies of the sessions that were used least recently, while all exceed their memory. A repeated
    /// request is still not executed again, but learns that its reply is gone.
    #[inline]
    pub(crate) fn limit_replies(&mut self) {
        let Some(bytes_max) = self.config.reply_memory_bytes else { return };
        if self.commits.take_reply_memory_above(bytes_max / REPLY_CHECKS) {
            self.sessions.forget_oldest_replies(bytes_max);
        }
    }
}
