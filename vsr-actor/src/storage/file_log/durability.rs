//! When the log calls fsync.

use std::time::Duration;

/// What it means that a write is done. The record of which views a replica has promised is always flushed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// It survives the machine: it was flushed to the disk. What waits at the same time shares one flush.
    #[default]
    Sync,
    /// The write survives a crash of the process: the operating system has it, and it is flushed within this
    /// interval. After a crash of its machine, a replica treats its log as lost and recovers it from the
    /// others. If no majority is left with a log, the group stops, and writes that had not reached every disk
    /// may be lost.
    Interval(Duration),
    /// As [`Interval`](Self::Interval), but the operating system flushes when it likes.
    None,
}
