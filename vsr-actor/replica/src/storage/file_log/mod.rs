//! A log in a directory. docs/internals/storage.md describes its design.

mod backup;
#[cfg(feature = "archive")]
mod backup_check;
mod batch;
mod durability;
mod engine;
mod erasing;
mod files;
mod forcing;
mod format;
mod inspection;
mod lock;
mod marker;
mod mount;
mod names;
mod opening;
mod paused;
mod pinned;
mod pool;
mod record_file;
mod replacement;
mod scan;
mod segment;
mod shrinking;
mod snapshots;
mod stage;
#[cfg(test)]
mod tests;
mod work;
mod writer;

use super::{Appended, LogStorage, Persisted, Stage};
use crate::StorageError;
pub use backup::BackupReader;
pub(crate) use backup::{read_whole, write_alone};
pub use durability::Durability;
use engine::Options;
pub(crate) use files::failed_at;
pub use files::remove_large_file;
pub(crate) use files::{Directory, Files};
pub use inspection::Inspection;
pub(crate) use inspection::records_damage;
use paused::Hold;
pub(crate) use pinned::Pinned;
use stage::Stages;
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use vsr_core::{Record, Restored, Write};
use vsr_disk::EngineSet;
use work::Work;
use writer::Writer;
#[cfg(feature = "archive")]
pub(crate) use {backup_check::BackupCheck, files::owner_only};

/// A [`LogStorage`] that keeps the log, the record and the snapshots of one replica in a directory.
///
/// The directory is not touched until the replica starts. It is then created if necessary, and locked. The
/// start fails if the directory belongs to another replica or cluster, has an unsupported format version, or
/// has lost its record. If the log is damaged, the replica recovers it from the other replicas.
///
/// Snapshots are streamed into files, and restored from them, so they may be larger than memory. With the feature
/// `disk`, which `vsr-actor` enables by default, actors live in the directory too.
///
/// [`ReplicaBuilder::data_dir`](crate::ReplicaBuilder::data_dir) creates a `FileLog` for you.
/// [`ClusterBuilder::data_dir`](crate::ClusterBuilder::data_dir) and
/// [`Node::data_dir`](crate::Node::data_dir) create one for each replica, in subdirectories such as
/// `replica-0` and `group-1`. To change its settings, create it yourself, and pass it to
/// [`ReplicaBuilder::storage`](crate::ReplicaBuilder::storage):
///
/// ```
/// use vsr_replica::{ReplicaBuilder, FileLog, ReplicaId, prelude::*};
///
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = std::env::temp_dir().join(format!("vsr-doc-file-log-{}", std::process::id()));
/// let id = ReplicaId(0);
/// let start = || ReplicaBuilder::new(id, [id], Counter::default()).storage(FileLog::new(&directory)).start();
/// let first = start().await?;
/// assert_eq!(first.client().request(5).await?, 5);
/// first.shutdown().await?;
/// let second = start().await?; // a restart, as after a crash
/// assert_eq!(second.client().request(7).await?, 12);
/// second.shutdown().await?;
/// # std::fs::remove_dir_all(&directory)?;
/// # Ok(())
/// # }
/// ```
///
/// # Disk space
/// The log is a series of *segments*, files that get their full size before they are used. The
/// first has 32 KiB, and each later one is four times as large, up to
/// [`segment_bytes`](Self::segment_bytes) (16 MiB). So a small group stays small, and a busy one
/// reaches the full size after 11 MiB of writes. Once a segment is above 512 KiB or has the full
/// size, the next one is prepared in advance.
///
/// After 30 s without a write, the log frees what it does not need:
///
/// - It removes the prepared segment, and the segments that end before the older of its two
///   snapshots.
/// - If the last segment has more than 512 KiB of empty space, the log replaces it with a copy that
///   has none. A write that arrives meanwhile waits until at most 1 MiB more is copied.
/// - Later segments grow again from 512 KiB.
///
/// An idle log thus keeps two snapshots, the segments with the operations since the older one, and
/// at most 512 KiB of space for new writes. Being idle causes no snapshot. The
/// `snapshot_interval_…` settings of [`Limits`](crate::Limits) decide when one is taken, and so how
/// long the log gets.
///
/// An idle log has little or no space in reserve. If something else fills the disk meanwhile, its
/// next write may stall.
///
/// # Threads
/// All logs of a process share up to 64 writer threads and one timer thread, which are independent
/// of tokio. A log occupies a writer thread for one batch of writes at a time, and a thread exits
/// after 2 s without work. So an idle log needs no thread, and neither does one that waits for disk
/// space.
///
/// A disk that hangs does not stop the logs on other disks, because a thread that has been blocked
/// for 1 s no longer counts towards the limit. If 128 logs are on the disk that hangs, the others
/// are delayed by at most about 2 s.
///
/// # Shutdown
/// A graceful shutdown ends with a snapshot, so that the next start need not replay the log. The
/// replica takes one only if that is quick: the previous snapshot and the operations since then
/// must together have at most 64 MiB, and the new snapshot is cancelled after 2 s.
///
/// [`Handle::shutdown`](crate::Handle::shutdown) then waits for the last fsync. When it has
/// returned, you may copy or remove the directory. It gives up the writes that a full disk has
/// stalled, and returns an error if the disk does not answer for 10 s.
///
/// If a replica is dropped instead, each pending write is stored whole or not at all, and none is
/// stored without those before it. The directory stays locked until the fsync in flight returns.
///
/// # Disk faults
/// A replica stalls, stops, treats its log as lost, or refuses to start. `docs/storage.md` says
/// what each reaction means, and what to do. These are the results of the single faults. The
/// *record* is the file with the replica's identity, its group's members and its view numbers.
///
/// ## Crashes
/// With [`Durability::Sync`], every completed write survives a crash of the process or the machine,
/// at any step. A crash is never mistaken for damage. That also holds if an fsync fails, the
/// process restarts, and then the machine crashes, because the restart rewrites what the operating
/// system may have dropped.
///
/// ## Failed writes
/// - If a write or an fsync fails, the replica stops and names the file. It does not retry.
/// - Without space, memory or file descriptors, or after an interrupted system call, the storage
///   stalls, and retries every 200 ms. The event `vsr.storage.stalled` and
///   [`Dump::storage_stalled`](crate::Dump::storage_stalled) give the reason.
/// - If there is no space for a snapshot, the snapshot is retried later.
/// - If a new record is older than the stored one, the replica stops. This is a bug.
///
/// ## Damaged files
/// | Fault | Result |
/// |---|---|
/// | one copy of the record is damaged | the other copy is used |
/// | the file `record` ends within its first copy | the start fails |
/// | both copies are damaged, or `record` is missing | the start fails, because the view is unknown |
/// | a segment is damaged or truncated | the log is lost, unless its contents are unaffected |
/// | a segment is missing | the log is lost, unless the segment was no longer needed |
/// | segments of one replica from different times are mixed | the log is lost |
/// | a sector of the last batch of writes reads as zeros | that batch is discarded as incomplete |
/// | another sector of the log reads as zeros | the log is lost |
/// | the older snapshot is damaged or missing | no effect |
/// | the newest snapshot is damaged or missing | the older one and the log after it are used |
///
/// In the last case, the log is lost if the older snapshot or the log after it is unusable too, or
/// if actors on disk are already beyond the older snapshot.
///
/// ## An unusable directory
/// The start fails in these cases:
///
/// - There is no space at the first start, the path is invalid, or a permission is missing. The
///   error names the file.
/// - Another process still uses the directory after 5 s.
/// - The directory or a file belongs to another replica, group or cluster. The error names both
///   owners.
/// - The files have a newer version of the file format. They are left unchanged.
///
/// # Force, restore and seed
/// Three methods create a new group of one replica. [`force`](Self::force) starts from a surviving
/// replica, [`force_from`](Self::force_from) restores a backup, and [`seed`](Self::seed) starts
/// from a state that you pass in. Each is safe to interrupt, as
/// [`is_interrupted`](Self::is_interrupted) describes.
///
/// If root runs one of them, the new files get the owner of the old ones, or of the directory. So
/// the replica's own user can still open them.
///
/// # Files
/// A data directory can contain these files. The log ignores other names, such as `lost+found`, so
/// the directory may be the root of a volume. Numbers in the names of segments and snapshots are
/// hexadecimal. `docs/internals/formats.md` has the layout of each file.
///
/// | File | Content |
/// |---|---|
/// | `lock` | empty; locked by the process that uses the directory |
/// | `record` | two copies of the record |
/// | `log-<number>` | a segment of the log |
/// | `snapshot-<op>-<digest>` | one of the two newest snapshots |
/// | `actor-records/<name>` | the storage engine of actors on disk |
/// | `actor-records/<name>/damaged` | makes the next start fetch the state |
/// | `actor-records/erased` | the replicated time of this replica's last finished erasure, as text |
/// | `types` | the layout of serde types that are encoded without names |
/// | `served` | the number of a version that has passed its first check here, as text |
/// | `running` | exists while a replica of actors runs; tells the next start which code has crashed |
/// | `applied` | the digests at the last applied operation, for the check of a replay |
/// | `unflushed` | with `Interval` and `None`: the boot and the mount, until a clean shutdown |
/// | `record.new`, `types.new` | unfinished files, which are removed or overwritten later |
/// | `spare-<number>`, `stage-<n>` | likewise |
/// | `spare-erasing` | exists while a start erases an incomplete batch of writes |
/// | `forced.new`, `forced.whole`, `forced.arriving` | the new group during a force, restore or seed |
/// | `before-e<epoch>` | the files that a force replaced; a taken name gets `-2`, `-3`, … appended |
#[derive(Debug)]
pub struct FileLog {
    directory: PathBuf,
    durability: Durability,
    segment_bytes: u64,
    open: Option<Open>,
}

#[derive(Debug)]
struct Open {
    writer: Writer,
    /// Present if the runtime's clock is paused.
    hold: Option<Hold>,
    stages: Stages,
    erasures: Arc<erasing::Erasures>,
    engine_set: Option<Arc<dyn EngineSet>>,
    persisted: Persisted,
}

impl FileLog {
    /// Creates a log for this directory, without accessing it.
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self {
            directory: directory.into(),
            durability: Durability::default(),
            segment_bytes: 16 << 20,
            open: None,
        }
    }

    /// Sets when the log calls fsync. Default: [`Durability::Sync`].
    ///
    /// ```
    /// use std::time::Duration;
    /// use vsr_replica::{Durability, FileLog};
    ///
    /// let log = FileLog::new("data").durability(Durability::Interval(Duration::from_millis(100))).segment_bytes(64 << 20);
    /// assert_eq!(log.directory(), std::path::Path::new("data"));
    /// ```
    #[must_use]
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = durability;
        self
    }

    /// Sets the size to which the log's segment files grow. The first segment has at most 32 KiB, and each
    /// later one is four times as large as the previous one. A write that does not fit gets a larger segment.
    /// Default: 16 MiB.
    #[must_use]
    pub fn segment_bytes(mut self, bytes: u64) -> Self {
        self.segment_bytes = bytes;
        self
    }

    /// Returns the directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Reads the record: the identity, membership and view numbers of the directory's replica. Returns `None`
    /// if the directory holds no replica. Nothing is written.
    ///
    /// # Errors
    /// Returns an error if the directory or the record cannot be read.
    pub fn record(&self) -> Result<Option<Record>, StorageError> {
        let files = replacement::current_files(&self.directory);
        let names = match files.list() {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            listed => listed.map_err(|error| files::failed(&files, "read", "", error))?,
        };
        if !names.iter().any(|name| name == names::RECORD) {
            return Ok(None);
        }
        Ok(record_file::RecordFile::open(&files, &names)?.newest.map(|newest| newest.slot.record))
    }

    /// Returns the record with which a replica would start here, without writing. It reads the log only if
    /// the file `record` has no members, because the log may then have a newer record.
    pub(crate) fn record_for_start(&self) -> Result<Option<Record>, StorageError> {
        match self.record()? {
            Some(record) if record.membership.is_some() => Ok(Some(record)),
            Some(_) => Ok(self.look()?.map(|found| found.record)),
            None => {
                opening::check_unused(&replacement::current_files(&self.directory)).map(|()| None)
            }
        }
    }

    /// Removes all files of the log, as if the disk were lost. Other files in the directory stay. The replica
    /// must be stopped. The next replica that starts here is a new incarnation, which the group does not
    /// know. Blocks until the files are removed, and first for up to 5 s while the stopped replica finishes
    /// writing its actors.
    ///
    /// # Errors
    /// Returns an error if the directory is in use or cannot be changed.
    pub fn wipe(&self) -> Result<(), StorageError> {
        self.remove(replacement::remove_subdirectories, |_| true)
    }

    /// Removes the log and the snapshots, but keeps the record. At its next start the replica recovers its
    /// log from the other replicas. The replica must be stopped. Blocks until the files are removed.
    ///
    /// # Errors
    /// Returns an error if the directory is in use or cannot be changed.
    pub fn lose_log(&self) -> Result<(), StorageError> {
        self.remove(replacement::finish, |name| {
            names::segment_number(name).is_some() || names::is_snapshot(name)
        })
    }

    /// Takes the lock, calls `prepare`, and removes the files of the log that are `unwanted`.
    fn remove(
        &self,
        prepare: fn(&Path) -> Result<(), StorageError>,
        unwanted: impl Fn(&str) -> bool,
    ) -> Result<(), StorageError> {
        if !self.directory.exists() {
            return Ok(());
        }
        let _lock = lock::take(&self.directory)?;
        if unwanted(names::ACTOR_RECORDS) {
            lock::wait_for_engines(&self.directory)?;
        }
        prepare(&self.directory)?;
        let files = Directory(self.directory.clone());
        let remove = || {
            for name in files.list()?.iter().filter(|name| unwanted(name)) {
                files::ignore_not_found(files.remove(name))?;
            }
            files.sync_names()
        };
        remove().map_err(|error| files::failed(&files, "remove files from", "", error))
    }

    fn options(&self) -> Options {
        let Self { durability, segment_bytes, .. } = *self;
        Options {
            durability,
            segment_bytes,
            first_segment_bytes: 32 << 10,
            small_segment_bytes: 512 << 10,
            large_frame_bytes: 64 << 10,
            idle_after: Duration::from_secs(30),
            prepare_ahead: true,
            boot: marker::boot(),
            mount: None,
        }
    }
}

#[async_trait::async_trait]
impl LogStorage for FileLog {
    async fn open(&mut self, persisted: Persisted) -> Result<Restored, StorageError> {
        let (directory, options) = (self.directory.clone(), self.options());
        let opening = move || open(directory, options, persisted);
        let opened = tokio::task::spawn_blocking(opening).await;
        let (open, restored) = opened
            .map_err(|error| StorageError::caused_by("opening the log was interrupted", error))??;
        self.open = Some(open);
        Ok(restored)
    }

    fn append(&mut self, write: Write) -> Result<Appended, StorageError> {
        let Some(open) = &mut self.open else {
            return Err(StorageError::new("the log is not open"));
        };
        if let Some(hold) = &open.hold {
            hold.until(write.id);
        }
        if open.writer.append(write) {
            Ok(Appended::Pending)
        } else {
            Err(StorageError::new("the log's writer has stopped"))
        }
    }

    fn stage(&mut self) -> Box<dyn Stage> {
        match &self.open {
            Some(open) => Box::new(open.stages.stage()),
            None => Box::new(super::MemoryStage::default()),
        }
    }

    fn types_file(&self) -> Option<PathBuf> {
        Some(self.directory.join(names::TYPES))
    }

    fn engine_set(&self) -> Option<Arc<dyn EngineSet>> {
        let engine_set = match &self.open {
            Some(open) => open.engine_set.clone()?,
            None => engine_set_at(self.directory.join(names::ACTOR_RECORDS))?,
        };
        if let Some(open) = self.open.as_ref().filter(|_| self.durability != Durability::Sync) {
            open.persisted.note(
                "the log is not fsynced before a write is acknowledged, so after a crash of the machine this replica \
                 must fetch all actors from the others again",
            );
        }
        Some(engine_set)
    }

    fn begin_erasure(&mut self) {
        self.open.iter().for_each(|open| open.erasures.request());
    }

    fn is_erasing(&self) -> bool {
        self.open.as_ref().is_some_and(|open| open.erasures.are_pending())
    }

    async fn close(&mut self) {
        if let Some(mut open) = self.open.take() {
            open.writer.close(open.hold.is_some()).await;
        }
    }
}

fn engine_set_at(_directory: PathBuf) -> Option<Arc<dyn EngineSet>> {
    #[cfg(feature = "disk")]
    return Some(Arc::new(vsr_disk::DirectoryEngineSet::new(_directory)));
    #[cfg(not(feature = "disk"))]
    None
}

fn open(
    directory: PathBuf,
    options: Options,
    persisted: Persisted,
) -> Result<(Open, Restored), StorageError> {
    let failed = |what: &str, error| files::failed_at(&directory.display(), what, error);
    Directory(directory.clone())
        .create_durably()
        .map_err(|error| failed("create the directory", error))?;
    let pinned = Pinned::new(directory.clone()).map_err(|error| failed("open", error))?;
    let lock = lock::take(&directory)?;
    replacement::recover(&directory)?;
    #[cfg(unix)]
    Directory(directory.clone()).hide_from_others();
    let files: Arc<dyn Files> = Arc::new(pinned);
    let mount =
        mount::identify(&directory).map_err(|error| failed("identify the mount of", error))?;
    let options = Options { mount, ..options };
    if options.durability != Durability::Sync && options.cache().text().is_none() {
        persisted.note(format!(
            "{}: cannot tell whether this file system keeps its cache between two starts, so a crash of the \
             process loses the log, as a crash of the machine does. To keep the log, fsync every write",
            directory.display()
        ));
    }
    let opened = opening::open(files.clone(), options)?;
    for note in opened.notes {
        persisted.note(format!("{}: {note}", directory.display()));
    }
    let hold = crate::util::clock::is_paused().then(Hold::default);
    let erasures = opened.engine.erasing.counts.clone();
    let stages = Stages::new(files);
    let engine_set = engine_set_at(directory.join(names::ACTOR_RECORDS));
    let (used_stages, used_engine_set) = (stages.clone(), engine_set.clone());
    let release = move || {
        used_stages.close();
        used_engine_set.inspect(|engine_set| engine_set.close());
        drop(lock);
    };
    let writer = Writer::start(
        &pool::POOL,
        Work::new(opened.engine, persisted.clone(), hold.clone()),
        release,
    );
    let writer = writer.map_err(|error| failed("start a thread for", error))?;
    Ok((Open { writer, hold, stages, erasures, engine_set, persisted }, opened.restored))
}
