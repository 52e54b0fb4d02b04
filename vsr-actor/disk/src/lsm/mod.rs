//! The engine on disk.

mod engine_lock;
mod engine_set;
mod expiry;
mod files;
mod generations;
mod rewrite;

pub use engine_set::DirectoryEngineSet;

use crate::{Bytes, Change, Engine, EngineError, Expired, KEY_BYTES_MAX, Scan, checked};
use expiry::Expiry;
use files::Files;
use lsm_tree::{AbstractTree, AnyTree, Cache, Guard, SeqNo, compaction::Leveled};
use parking_lot::{Mutex, RwLock};
use std::{
    array, fmt,
    ops::{Bound, Range},
    path::PathBuf,
    sync::{Arc, Weak},
};

/// Reads see the newest commit, and compaction keeps no older value. A scan holds on to its files by itself.
const NEWEST: SeqNo = SeqNo::MAX;

/// A commit waits while this many are not compacted, because each slows down reads.
const RUNS_MAX: usize = 12;

/// The same if the volume has no room for that. Only a commit can store the deletions that make room. A manifest holds at most 255.
const RUNS_WITHOUT_ROOM_MAX: usize = 240;

/// The number of levels in a tree of `lsm-tree`.
const LEVELS: usize = 7;

/// The size of the tables of a full compaction, as for all others.
const TABLE_BYTES: u64 = 64 << 20;

/// An [`Engine`] in a directory, on the crate `lsm-tree`. The caller must make sure that only one uses the
/// directory at a time.
///
/// After a failed write, the engine opens its files again. That frees the space of the unfinished write, and
/// ends all scans with [`EngineError::Closed`].
pub struct LsmEngine {
    files: Arc<Files>,
    expiry: Arc<Expiry>,
    /// `None` if opening it again has failed.
    tree: RwLock<Option<AnyTree>>,
    scans: Mutex<Vec<Weak<Mutex<Option<Scan>>>>>,
    /// There is one write at a time. A second could otherwise overwrite the manifest that a failed one has made current.
    writer: Mutex<Writer>,
}

#[derive(Default)]
struct Writer {
    /// Whether the files may differ from the tree in memory, so that nothing may be written.
    must_reopen: bool,
    /// The expired ranges that were dropped last. Dropping writes a manifest even if it frees nothing.
    dropped: Vec<Range<Bytes>>,
    /// The free space that was too little for the last merge.
    insufficient_bytes: Option<u64>,
}

fn cache_of(bytes: u64) -> Arc<Cache> {
    Arc::new(Cache::with_capacity_bytes(bytes))
}

impl LsmEngine {
    /// Creates an engine without records in a new directory, whose parent must exist. It caches up to
    /// `cache_bytes` of its files.
    ///
    /// # Errors
    /// If the directory exists already, or cannot be written. A directory that this call has left behind, after an
    /// error or a crash, must be deleted.
    pub fn create(directory: impl Into<PathBuf>, cache_bytes: u64) -> Result<Self, EngineError> {
        Self::new(directory.into(), cache_of(cache_bytes), Files::create)
    }

    /// Opens the directory of an earlier engine. It reads a few blocks of each file, so later reads may still find
    /// damage.
    ///
    /// # Errors
    /// If the directory cannot be read, or is missing, empty or damaged.
    pub fn open(directory: impl Into<PathBuf>, cache_bytes: u64) -> Result<Self, EngineError> {
        Self::new(directory.into(), cache_of(cache_bytes), Files::open)
    }

    fn new(
        directory: PathBuf,
        cache: Arc<Cache>,
        open: fn(&Files) -> Result<AnyTree, EngineError>,
    ) -> Result<Self, EngineError> {
        let expiry = Arc::new(Expiry::default());
        let files = Arc::new(Files { directory, cache, expiry: expiry.clone() });
        let tree = RwLock::new(Some(open(&files)?));
        Ok(Self { files, expiry, tree, scans: Mutex::default(), writer: Mutex::default() })
    }

    fn verify_files(&self) -> Result<(), EngineError> {
        self.read(|tree| Ok(self.files.verify_tables(tree)))?
    }

    fn read<T>(
        &self,
        read: impl FnOnce(&AnyTree) -> lsm_tree::Result<T>,
    ) -> Result<T, EngineError> {
        loop {
            if let Some(tree) = &*self.tree.read() {
                return read(tree).map_err(|error| self.files.error(error));
            }
            self.recover()?;
        }
    }

    /// Makes sure that reads see what the files have, which a failed write leaves open.
    fn recover(&self) -> Result<(), EngineError> {
        self.write(|_, _| Ok(()))
    }

    fn write<T>(
        &self,
        write: impl FnOnce(&AnyTree, &mut Writer) -> lsm_tree::Result<T>,
    ) -> Result<T, EngineError> {
        let writer = &mut *self.writer.lock();
        if writer.must_reopen {
            self.reopen(writer)?;
        }

        let written = self.read(|tree| write(tree, writer));
        if written.is_err() {
            // If this fails too, the next write tries again.
            _ = self.reopen(writer);
        }
        written
    }

    /// `lsm-tree` deletes the files of a failed write only when it is opened, so a full disk would stay full.
    fn reopen(&self, writer: &mut Writer) -> Result<(), EngineError> {
        writer.must_reopen = true;
        self.files.prepare()?;

        let mut tree = self.tree.write();
        self.close_scans();
        *tree = None;
        *tree = Some(self.files.tree()?);
        writer.must_reopen = false;
        Ok(())
    }

    /// Removes the files that have only keys before `end`, and ends all scans. Such keys must not be read afterwards.
    fn free_before(&self, end: &[u8]) -> Result<(), EngineError> {
        // A foreign file must fail the rewrite now. Behind a failed reopening, it would hold up all commits.
        self.files.prepare()?;
        self.write(|tree, _| tree.drop_range(..end))?;
        // The files would otherwise stay until the next merge.
        self.reopen(&mut self.writer.lock())
    }

    /// Runs a merge, unless the last one has found no room and there is hardly more now. Each attempt would fill the volume.
    fn merge_if_room(
        &self,
        merge: fn(&AnyTree) -> lsm_tree::Result<bool>,
    ) -> Result<bool, EngineError> {
        let free_bytes = || fs4::available_space(&self.files.directory).unwrap_or(u64::MAX);
        if self
            .writer
            .lock()
            .insufficient_bytes
            .is_some_and(|bytes| free_bytes() <= bytes + bytes / 2)
        {
            return Ok(false);
        }

        let merged = self.write(|tree, _| merge(tree));
        let is_too_little = |free: &u64| self.file_bytes().is_ok_and(|all| *free < all);
        let insufficient =
            matches!(merged, Err(EngineError::Full { .. })).then(free_bytes).filter(is_too_little);
        self.writer.lock().insufficient_bytes = insufficient;
        merged
    }

    fn file_bytes(&self) -> Result<u64, EngineError> {
        self.read(|tree| Ok(tree.disk_space()))
    }

    fn has_scans(&self) -> bool {
        self.scans.lock().iter().any(|scan| scan.strong_count() > 0)
    }

    /// A scan reads and deletes replaced files by their names, which the next tree may give to new files.
    fn close_scans(&self) {
        for scan in self.scans.lock().drain(..).filter_map(|scan| scan.upgrade()) {
            *scan.lock() = None;
        }
    }
}

impl Engine for LsmEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
            return Ok(None);
        }
        // The value is copied, because it would keep its whole block in memory.
        self.read(|tree| Ok(tree.get(key, NEWEST)?.map(|value| Bytes::from(&*value))))
    }

    fn scan(&self, from: &[u8], end: Option<&[u8]>) -> Scan {
        if end.is_some_and(|end| end <= from) {
            return Box::new(std::iter::empty());
        }

        let files = self.files.clone();
        let shared = Arc::new(Mutex::new(None::<Scan>));
        let bounds = (start_bound(from), end_bound(end));
        let from = Bytes::from(from);

        let opened = self.read(|tree| {
            let records = tree.range::<&[u8], _>(bounds, NEWEST, None);
            let records = records.map(move |record| match record.into_inner() {
                Ok((key, value)) => Ok((Bytes::from(&*key), Bytes::from(&*value))),
                Err(error) => Err(files.error(error)),
            });
            // A shortened start bound may admit a key before `from`.
            let records =
                records.skip_while(move |record| matches!(record, Ok((key, _)) if *key < from));
            *shared.lock() = Some(Box::new(records));

            // The scan is registered while the tree is locked, so that `reopen` cannot miss it.
            let mut scans = self.scans.lock();
            scans.retain(|scan| scan.strong_count() > 0);
            scans.push(Arc::downgrade(&shared));
            Ok(())
        });

        match opened {
            Ok(()) => Box::new(OpenScan(Some(shared))),
            Err(error) => Box::new(std::iter::once(Err(error))),
        }
    }

    fn commit(&self, changes: &mut dyn Iterator<Item = Change>) -> Result<(), EngineError> {
        let mut changes = checked(changes).peekable();
        if changes.peek().is_none() {
            return Ok(());
        }

        let merged = self.merge_if_room(|tree| compact_below(RUNS_MAX, tree).map(|()| true));
        if self.writer.lock().insufficient_bytes.is_none() {
            merged?;
        }

        self.write(|tree, _| {
            compact_below(RUNS_WITHOUT_ROOM_MAX, tree)?;

            let mut ingestion = tree.ingestion()?;
            for (key, value) in &mut changes {
                match value {
                    Some(value) => ingestion.write(&*key, &*value)?,
                    None => ingestion.write_tombstone(&*key)?,
                }
            }
            ingestion.finish()
        })
    }

    fn compact(&self, expired: &Expired) -> Result<bool, EngineError> {
        self.expiry.0.lock().clone_from(&expired.records);

        self.write(|tree, writer| {
            for range in expired.ranges.iter().filter(|range| !writer.dropped.contains(range)) {
                tree.drop_range(&*range.start..&*range.end)?;
            }
            writer.dropped.clone_from(&expired.ranges);
            Ok(())
        })?;
        self.merge_if_room(compact_once)
    }
}

/// Converts the start of a scan. `lsm-tree` panics at a bound that is empty or too long for a key.
fn start_bound(from: &[u8]) -> Bound<&[u8]> {
    let start = &from[..from.len().min(KEY_BYTES_MAX)];
    if start.is_empty() { Bound::Unbounded } else { Bound::Included(start) }
}

/// Converts the end of a scan. A shortened end sorts before the original, so it is included.
fn end_bound(end: Option<&[u8]>) -> Bound<&[u8]> {
    match end {
        Some(end) if end.len() > KEY_BYTES_MAX => Bound::Included(&end[..KEY_BYTES_MAX]),
        Some(end) => Bound::Excluded(end),
        None => Bound::Unbounded,
    }
}

fn compact_below(runs: usize, tree: &AnyTree) -> lsm_tree::Result<()> {
    while tree.l0_run_count() >= runs {
        // The usual strategy does not promise to choose anything.
        if !compact_once(tree)? {
            tree.major_compact(TABLE_BYTES, NEWEST)?;
        }
    }
    Ok(())
}

/// Does one step of compaction, and returns whether the tree has changed.
fn compact_once(tree: &AnyTree) -> lsm_tree::Result<bool> {
    let shape = || {
        (tree.disk_space(), array::from_fn::<_, LEVELS, _>(|level| tree.level_table_count(level)))
    };

    let before = shape();
    tree.compact(Arc::new(Leveled::default()), NEWEST)?;
    Ok(shape() != before)
}

/// A scan that the engine can close.
struct OpenScan(Option<Arc<Mutex<Option<Scan>>>>);

impl Iterator for OpenScan {
    type Item = Result<(Bytes, Bytes), EngineError>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = match &mut *self.0.as_ref()?.lock() {
            Some(scan) => scan.next(),
            None => Some(Err(EngineError::Closed)),
        };

        // Replacing the whole value runs `drop`, which releases the scan's files.
        if !matches!(next, Some(Ok(_))) {
            *self = Self(None);
        }
        next
    }
}

impl Drop for OpenScan {
    fn drop(&mut self) {
        // Under the lock, so that `close_scans` waits until the scan has deleted its files.
        if let Some(scan) = &self.0 {
            *scan.lock() = None;
        }
    }
}

impl Drop for LsmEngine {
    fn drop(&mut self) {
        self.close_scans();
    }
}

impl fmt::Debug for LsmEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LsmEngine").field(&self.files.directory).finish()
    }
}
