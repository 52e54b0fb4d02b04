//! When the log calls fsync.

use std::time::Duration;

/// When a [`FileLog`](crate::FileLog) calls fsync, and so which crashes a completed write survives. The
/// record (the replica's identity and view numbers) is always fsynced.
///
/// # Without `Sync`
/// With `Interval` or `None`, **shut a replica down cleanly before you reboot or unmount its
/// volume.** Otherwise it cannot know which writes reached the disk, and treats its log as lost.
///
/// A replica whose process has crashed must know whether the operating system has kept its cache.
/// Outside Linux and on some file systems, it cannot know that, and treats its log as lost.
/// `docs/reference/server.md` lists the file systems. Use `Sync` on an overlayfs whose underlying volume can
/// be detached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// A write completes after its fsync, so it survives a crash of the machine. Concurrent writes share one
    /// fsync.
    #[default]
    Sync,
    /// A write completes once the operating system has it, and is fsynced within this interval. It survives a
    /// crash of the process. After a crash of its machine, a replica treats its log as lost and recovers it
    /// from the others. If no majority has a log, the group stops, and writes that had not reached every disk
    /// may be lost.
    Interval(Duration),
    /// Like [`Interval`](Self::Interval), but the operating system decides when the data reaches the disk.
    None,
}
