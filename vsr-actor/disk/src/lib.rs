//! Sorted records that change in atomic, durable batches. This is an internal package of `vsr-actor`, and its API
//! may change in any release.
//!
//! An [`Engine`] has no write-ahead log and no threads. The replica's log already holds every change since the last
//! checkpoint, and the caller decides where blocking calls run. [`Records`] adds a cache, [`Checkpoint`]s and a
//! [`Stream`] to the engines of an [`EngineSet`].

mod error;
#[cfg(feature = "lsm")]
mod lsm;
mod memory;
mod pace;
mod records;
#[cfg(feature = "lsm")]
mod verify;

pub use error::EngineError;
#[cfg(feature = "lsm")]
pub use lsm::{DirectoryEngineSet, LsmEngine};
pub use memory::{MemoryEngine, MemoryEngineSet};
pub use pace::{Pace, give_way, give_way_in_sort};
pub use records::{
    CACHED_TABLE, ChangeList, Changes, Checkpoint, Class, FullSnapshot, LOG_TABLE, ReadError,
    RecordTotals, Records, RecordsConfig, Retention, Stream, Sum, merge, time_of,
};
#[cfg(feature = "lsm")]
pub use verify::verify_records;

use std::{fmt, io, ops::Range, panic::RefUnwindSafe, path::Path, sync::Arc};

/// A key or a value.
pub type Bytes = Arc<[u8]>;

/// A key with its new value, or with `None` to delete it.
pub type Change = (Bytes, Option<Bytes>);

/// Records in the order of their keys. It ends after an error.
pub type Scan = Box<dyn Iterator<Item = Result<(Bytes, Bytes), EngineError>> + Send>;

/// The longest key. The shortest has one byte.
pub const KEY_BYTES_MAX: usize = u16::MAX as usize;

/// The engines of an [`EngineSet`] keep the keys that start with this byte for themselves.
pub const RESERVED_TABLE: u8 = 0xff;

/// A store of sorted records. Every method may block, and all may be called from several threads at once.
pub trait Engine: Send + Sync {
    /// Returns the value of a key.
    ///
    /// # Errors
    /// If the value cannot be read. Damage is never reported as a missing key or as an older value.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// Returns the records from one key on and before another, as they are now. While the scan exists, it keeps their
    /// space in use.
    fn scan(&self, from: &[u8], end: Option<&[u8]>) -> Scan;

    /// Stores all changes or none, and returns once they would survive a power cut. If compaction has fallen
    /// behind, it waits for that first.
    ///
    /// During a [rewrite](Self::rewrite), a reader or a crash may find only the changes from some key on. So the first
    /// change still tells whether all are stored.
    ///
    /// # Errors
    /// If it is unknown whether the changes are stored. The same changes can be committed again.
    ///
    /// # Panics
    /// Unless the keys ascend, and have from 1 to [`KEY_BYTES_MAX`] bytes.
    fn commit(&self, changes: &mut dyn Iterator<Item = Change>) -> Result<(), EngineError>;

    /// Does one step of freeing the space of replaced, deleted and expired records. Returns whether another step
    /// may free more.
    ///
    /// # Errors
    /// If the step has failed. No record is lost then.
    fn compact(&self, expired: &Expired) -> Result<bool, EngineError>;

    /// Does one step of moving the records to new files, and begins that unless it is in progress. At its end, no file
    /// has what was replaced, deleted or expired at its beginning.
    ///
    /// # Errors
    /// If the step has failed. No record is lost then.
    fn rewrite(&self, expired: &Expired, _step: RewriteStep) -> Result<Rewritten, EngineError> {
        self.compact(expired).map(|_| Rewritten::All)
    }

    /// Returns whether a rewrite is unfinished, also from an earlier process. It does not block.
    fn is_rewriting(&self) -> bool {
        false
    }

    /// During a rewrite, returns the value of the first change of the last commit, even if that is stored only in part.
    ///
    /// # Errors
    /// If it cannot be read.
    fn last_begun(&self) -> Result<Option<Bytes>, EngineError> {
        Ok(None)
    }
}

/// How one step of a [rewrite](Engine::rewrite) works.
#[derive(Clone, Copy, Debug)]
pub struct RewriteStep {
    /// The memory for the records that it moves.
    pub bytes: u64,
    /// Whether old files are removed as early as possible.
    pub is_short_of_space: bool,
    /// Whether it ends the scans that need those files, instead of waiting for them.
    pub ends_scans: bool,
}

/// How far a [rewrite](Engine::rewrite) has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rewritten {
    /// The new files have this many bytes so far.
    Part(u64),
    /// Old files must go first, but a scan still needs them.
    AwaitsScans,
    /// The old files are gone.
    All,
}

/// The space of an [`EngineSet`] on its volume, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// The files of the engines.
    pub engines: u64,
    /// Those, and the files beside the engine set's directory.
    pub files: u64,
    /// What this process can still write to the volume.
    pub free: u64,
    /// The size of the volume.
    pub volume: u64,
}

/// The engines of one replica, each with a random name. There are several while a state is replaced.
pub trait EngineSet: fmt::Debug + RefUnwindSafe + Send + Sync {
    /// Creates an engine without records, in place of any with this name.
    ///
    /// # Errors
    /// If it cannot be written.
    fn create(&self, name: u64, cache_bytes: u64) -> Result<Arc<dyn Engine>, EngineError>;

    /// Opens an engine, and first waits until its earlier user has dropped it.
    ///
    /// # Errors
    /// If it is missing or damaged, or cannot be read.
    fn open(&self, name: u64, cache_bytes: u64) -> Result<Arc<dyn Engine>, EngineError>;

    /// Removes the engines that are not open, except for these. A later call removes what this one could not.
    fn remove_others(&self, kept: &[u64]);

    /// Measures the space.
    ///
    /// # Errors
    /// If it cannot be measured, as in memory.
    fn space(&self) -> io::Result<Space> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Returns the last erasure that was [noted](Self::note_erased). If that cannot be read, it is only done again.
    fn erased(&self) -> Option<u64> {
        None
    }

    /// Notes that an erasure has left only the engine with this name.
    ///
    /// # Errors
    /// If there is still another, or the note cannot be written.
    fn note_erased(&self, _name: u64, _erasure: u64) -> io::Result<()> {
        Ok(())
    }

    /// Removes that note.
    fn forget_erased(&self) {}

    /// Makes the engines in another directory readable here. Opening them in place would change their files.
    ///
    /// # Errors
    /// If they cannot be read, or if this directory cannot be written.
    fn link_from(&self, _source: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Notes for the next start that an engine is damaged. Without the note, the damage is found again.
    fn mark_damaged(&self, name: u64);

    /// Returns whether an engine has that note.
    fn is_damaged(&self, name: u64) -> bool;

    /// Returns the directory of the engines, or `None` if they are in memory.
    fn directory(&self) -> Option<&Path>;

    /// Stops this value from creating, opening and removing engines, because the directory passes to its next user.
    /// Open engines stay usable.
    fn close(&self) {}

    /// Returns whether anyone has an engine in the directory open, and may therefore still write to it.
    fn is_in_use(&self) -> bool {
        false
    }
}

/// The records that compaction may remove without a deletion for each. It does so at an unknown time, so readers
/// must treat them as absent already.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Expired {
    /// Selects records among those that compaction rewrites anyway.
    pub records: Option<Arc<HasExpired>>,
    /// For records with ever higher keys, which compaction never rewrites. Any older value of a key in these
    /// ranges may reappear.
    pub ranges: Vec<Range<Bytes>>,
}

impl Expired {
    fn contains(&self, key: &Bytes, value: &[u8]) -> bool {
        self.ranges.iter().any(|range| range.contains(key))
            || self.records.as_ref().is_some_and(|has_expired| has_expired(key, value))
    }
}

/// Decides by a record's key and value.
pub type HasExpired = dyn Fn(&[u8], &[u8]) -> bool + Send + Sync;

impl fmt::Debug for Expired {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Expired").field("ranges", &self.ranges).finish_non_exhaustive()
    }
}

/// Enforces the rules for the keys of a commit, so that a test on any engine finds a violation.
fn checked(changes: &mut dyn Iterator<Item = Change>) -> impl Iterator<Item = Change> {
    let mut previous = Bytes::default();
    changes.inspect(move |(key, _)| {
        assert!((1..=KEY_BYTES_MAX).contains(&key.len()), "a key has {} bytes", key.len());
        assert!(previous < *key, "the keys of a commit must ascend");
        previous = key.clone();
    })
}
