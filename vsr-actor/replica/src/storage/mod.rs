//! The interface to a replica's durable storage, and its implementations.

mod file_log;
mod memory;
mod stage;
pub(crate) mod types_file;

#[cfg(feature = "archive")]
pub(crate) use file_log::{BackupCheck, Directory, Files, owner_only};
pub use file_log::{BackupReader, Durability, FileLog, Inspection, remove_large_file};
pub(crate) use file_log::{Pinned, failed_at, read_whole, records_damage, write_alone};
pub use memory::MemoryStorage;
pub use stage::{MemoryStage, Stage};

use crate::StorageError;
use parking_lot::{Mutex, MutexGuard};
use std::{
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::{Notify, futures::OwnedNotified};
use vsr_core::{Restored, Write, WriteId};

/// The file beside [`LogStorage::types_file`] in which a replica notes its digests, to check its next replay.
pub(crate) const APPLIED_FILE: &str = "applied";

/// The file that tells a start of a crash, and which code of the application was running.
pub(crate) const RUNNING_FILE: &str = "running";

/// The version that has last served before it was active.
pub(crate) const SERVED_FILE: &str = "served";

/// Stores the log, the snapshot and the record (identity and view numbers) of one replica.
///
/// The replica's task calls these methods, so [`append`](Self::append) must not block. A storage on disk
/// passes the write to another thread, returns [`Appended::Pending`], and advances the [`Persisted`]
/// watermark once the write is durable. Until then the protocol holds back every message that depends on the
/// write.
///
/// `examples/log_on_disk.rs` is a complete storage. Test yours with
/// `vsr_test::storage_conformance!`. With a custom storage, actors stay in memory.
///
/// ```
/// use std::{io, sync::mpsc};
/// use vsr_replica::vsr_core::{Restored, Write};
/// use vsr_replica::{Appended, LogStorage, MemoryStage, Persisted, Stage, StorageError};
///
/// fn save(write: &Write) -> io::Result<()> {
///     # let _ = write;
///     // Write to the disk atomically.
///     Ok(())
/// }
///
/// #[derive(Default)]
/// struct Disk { writer: Option<mpsc::Sender<Write>> }
///
/// #[async_trait::async_trait]
/// impl LogStorage for Disk {
///     async fn open(&mut self, persisted: Persisted) -> Result<Restored, StorageError> {
///         let (writer, writes) = mpsc::channel::<Write>();
///         self.writer = Some(writer);
///         std::thread::spawn(move || { // exits when the storage is dropped
///             for write in writes {
///                 match save(&write) {
///                     Ok(()) => persisted.advance(write.id),
///                     Err(error) => return persisted.fail(StorageError::caused_by("cannot write the log", error)),
///                 }
///             }
///         });
///         Ok(Restored::default()) // the data of earlier runs
///     }
///
///     fn append(&mut self, write: Write) -> Result<Appended, StorageError> {
///         let writer = self.writer.as_ref().ok_or_else(|| StorageError::new("the log is not open"))?;
///         writer.send(write).map_err(|_| StorageError::new("the writer is gone"))?;
///         Ok(Appended::Pending)
///     }
///
///     async fn close(&mut self) {
///         self.writer = None; // a real storage also waits for its thread here
///     }
///
///     fn stage(&mut self) -> Box<dyn Stage> {
///         Box::new(MemoryStage::default()) // or a file, for states larger than memory
///     }
/// }
/// # use vsr_replica::{ReplicaBuilder, ReplicaId, prelude::*};
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let id = ReplicaId(0);
/// # let replica = ReplicaBuilder::new(id, [id], Counter::default()).storage(Disk::default()).start().await?;
/// # assert_eq!(replica.client().request(5).await?, 5);
/// # Ok(replica.shutdown().await?)
/// # }
/// ```
#[async_trait::async_trait]
pub trait LogStorage: Send + 'static {
    /// Returns the data that earlier runs have stored. The replica calls this once, before any write. The
    /// storage reports the writes of this run through `persisted`.
    ///
    /// If entries that were reported as durable may be missing, the storage must return
    /// [`LogState::Lost`](vsr_core::LogState::Lost), at every start until a write with
    /// [`reset`](Write::reset) is durable. The replica then recovers its log from the other replicas. The
    /// storage must never lose the record.
    ///
    /// # Errors
    /// Returns an error if the storage cannot be read. The replica then does not start.
    async fn open(&mut self, persisted: Persisted) -> Result<Restored, StorageError>;

    /// Makes a write durable, atomically and after all earlier writes. A write with [`reset`](Write::reset)
    /// first discards everything except the record.
    ///
    /// # Errors
    /// Returns an error if the write fails. The replica then stops, and does not retry the write.
    fn append(&mut self, write: Write) -> Result<Appended, StorageError>;

    /// Returns whether [`append`](Self::append) always returns [`Appended::Done`]. The replica can then
    /// acknowledge a write without waiting for its completion, which saves a step. If `append` returns
    /// `Pending` anyway, the replica stops before it acknowledges the write. The default is `false`.
    fn writes_at_once(&self) -> bool {
        false
    }

    /// Returns a [`Stage`] for a state that is about to be serialized or received. The state may become the
    /// snapshot of a later write, or be discarded. This method must not block. By default the whole state is
    /// kept in memory.
    fn stage(&mut self) -> Box<dyn Stage> {
        Box::new(MemoryStage::default())
    }

    /// Returns the path of a file in which the replica stores the [layout of its serde
    /// types](crate::StateMachine::NAMED_SINCE). A binary that would misread the stored data then refuses to
    /// start. Beside that file, the replica notes its digests, so that it also refuses to replay the log with
    /// other results. With `None`, the default, neither is checked.
    fn types_file(&self) -> Option<PathBuf> {
        None
    }

    /// Returns where actors keep their records. With `None`, they stay in memory and take whole snapshots.
    #[doc(hidden)]
    fn engine_set(&self) -> Option<Arc<dyn vsr_disk::EngineSet>> {
        None
    }

    /// Starts to remove all that is stored now, as soon as newer snapshots allow it.
    #[doc(hidden)]
    fn begin_erasure(&mut self) {}

    /// Returns whether that needs more snapshots.
    #[doc(hidden)]
    fn is_erasing(&self) -> bool {
        false
    }

    /// Finishes the writes in flight. The replica calls this after its last write, when it is shut down or
    /// removed from its group. Durability must not depend on this call, because a storage may also be dropped
    /// without it.
    async fn close(&mut self) {}
}

/// The state of a write when [`LogStorage::append`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Appended {
    /// The write is durable.
    Done,
    /// The write is in flight. The storage reports its completion through [`Persisted`].
    Pending,
}

/// Reports to a replica which writes are durable. The position is a watermark that only advances, so no
/// report is lost and reporting never waits for the replica.
#[derive(Clone, Debug, Default)]
pub struct Persisted(Arc<Watermark>);

#[derive(Debug, Default)]
struct Watermark {
    sequence: AtomicU64,
    error: OnceLock<StorageError>,
    /// Events for the replica's observers.
    events: Mutex<StorageEvents>,
    /// Whether `events` may have changed. The replica checks this in each turn.
    has_news: AtomicBool,
    notify: Arc<Notify>,
}

/// What has happened in a storage since the replica last took its events.
#[derive(Clone, Debug, Default)]
pub(crate) struct StorageEvents {
    /// The number of bytes and the duration of each fsync.
    pub(crate) flushes: Vec<(u64, Duration)>,
    pub(crate) notes: Vec<String>,
    /// Why the storage is stalled. The error stays here until the stall ends.
    pub(crate) stalled: Option<StorageError>,
    pub(crate) stall_changed: bool,
}

/// The number of fsyncs that are remembered until the replica takes them.
const FLUSHES_MAX: usize = 1024;

impl Persisted {
    /// Reports that this write and all earlier ones are durable. This also ends a [stall](Self::stalled).
    pub fn advance(&self, write: WriteId) {
        self.0.sequence.fetch_max(write.sequence, Ordering::AcqRel);
        let mut events = self.events();
        events.stall_changed |= events.stalled.take().is_some();
        drop(events);
        self.0.notify.notify_one();
    }

    /// Reports that writes are waiting for a resource that may become available again, such as disk space.
    /// The replica acknowledges no writes but still serves reads, and resumes when the next write is durable.
    pub fn stalled(&self, error: StorageError) {
        let mut events = self.events();
        events.stall_changed |= events.stalled.is_none();
        events.stalled = Some(error);
        drop(events);
        self.0.notify.notify_one();
    }

    /// Reports the size and the duration of an fsync, for the metrics.
    pub fn flushed(&self, bytes: u64, took: Duration) {
        let mut events = self.events();
        if events.flushes.len() < FLUSHES_MAX {
            events.flushes.push((bytes, took));
        }
    }

    /// Logs a warning for the operator, such as which file is damaged and what the storage has done about it.
    pub fn note(&self, what: impl Into<String>) {
        self.events().notes.push(what.into());
        self.0.notify.notify_one();
    }

    fn events(&self) -> MutexGuard<'_, StorageEvents> {
        // Every change under the lock is a single assignment, so a panic leaves nothing half changed.
        let events = self.0.events.lock();
        self.0.has_news.store(true, Ordering::Release);
        events
    }

    /// Reports that a pending write has failed, which stops the replica. Only the first error is kept.
    pub fn fail(&self, error: StorageError) {
        let _ = self.0.error.set(error);
        self.0.notify.notify_one();
    }

    /// Returns the events since the last call, if there are any.
    #[inline]
    pub(crate) fn take_events(&self) -> Option<StorageEvents> {
        if !self.0.has_news.load(Ordering::Acquire) {
            return None;
        }
        let mut events = self.events();
        self.0.has_news.store(false, Ordering::Release);
        let stalled = events.stalled.clone();
        Some(std::mem::replace(&mut *events, StorageEvents { stalled, ..StorageEvents::default() }))
    }

    /// Returns why the storage is stalled, if it is.
    pub(crate) fn why_stalled(&self) -> Option<StorageError> {
        self.events().stalled.clone()
    }

    /// Returns the sequence number of the latest durable write, or 0 before the first. Intended for tests of
    /// a storage.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.0.sequence.load(Ordering::Acquire)
    }

    /// Returns the error of a failed write, if there is one. Intended for tests of a storage.
    #[must_use]
    pub fn error(&self) -> Option<&StorageError> {
        self.0.error.get()
    }

    /// Like [`changed`](Self::changed), but returns a future that can be stored.
    pub(crate) fn next_change(&self) -> OwnedNotified {
        self.0.notify.clone().notified_owned()
    }

    /// Waits until the storage has reported progress, a stall, a note or an error since the last call.
    /// Intended for tests of a storage. Cancel-safe.
    pub async fn changed(&self) {
        self.0.notify.notified().await;
    }
}
