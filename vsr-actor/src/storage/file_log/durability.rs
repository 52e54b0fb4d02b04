//! When the log calls fsync.

use std::time::Duration;

/// What it means that a write is done. The record of which views a replica has promised is always flushed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// It survives the machine: it was flushed to the disk. What waits at the same time shares one flush.
    #[default]
    Sync,
    /// It survives the process: the operating system has it, and it is flushed after this time at the latest. A replica whose machine
    /// went down without a clean end takes its log for lost and gets it back from the others; if the machines of so many go down at
    /// once that no majority is left with a log, the group stops and what was not on all disks may be gone.
    Interval(Duration),
    /// As [`Interval`](Self::Interval), but the operating system flushes when it likes.
    None,
}
