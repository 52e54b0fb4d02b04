//! The records of one replica, as of its newest durable checkpoint.
//!
//! A checkpoint takes four steps, and a crash may follow each:
//! 1. [`Records::prepare`] adds up the changes, and the replica stores them [in a snapshot](Checkpoint::write).
//! 2. The replica's log names that snapshot. This is the only commit point.
//! 3. [`Checkpoint::publish`] shows the changes to readers.
//! 4. [`Records::flush`] commits them to the engine, with the checkpoint's number.
//!
//! So the engine is never ahead of the log, and at most one checkpoint behind. A start needs no free space, because
//! it reads that one from the snapshot.

mod cache;
mod change_list;
mod checkpoint;
mod cursors;
mod full_snapshot;
mod merge;
mod scans;
mod stall;
mod stream;
mod totals;
mod upkeep;

pub use change_list::ChangeList;
pub use checkpoint::Checkpoint;
pub use full_snapshot::FullSnapshot;
pub use merge::{Changes, merge};
pub use stream::Stream;
pub use totals::{Class, LOG_TABLE, RecordTotals, Retention, Sum, time_of};

use crate::{Bytes, Change, Engine, EngineError, EngineSet};
use cache::Cache;
use parking_lot::Mutex;
use stall::{FailedRead, Stall};
use std::{
    fmt,
    panic::RefUnwindSafe,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};

/// The only table whose records are cached. The others are rarely read twice.
pub const CACHED_TABLE: u8 = 1;

/// The engine has the number of its checkpoint under this key. Table 0 is not part of the records.
const NUMBER_KEY: [u8; 1] = [0];
const FIRST_KEY: [u8; 1] = [1];

/// The size of the buffers for reading and writing checkpoints and streams.
const BUFFER_BYTES: usize = 64 << 10;

/// How often a read is tried at once, before it counts as a stall or as damage.
const ATTEMPTS: usize = 3;

/// Where records are kept, and how much memory they may use.
#[derive(Clone, Debug)]
pub struct RecordsConfig {
    /// The engines.
    pub engine_set: Arc<dyn EngineSet>,
    /// The size of each of the two caches: for records, and for the engine's blocks.
    pub cache_bytes: u64,
}

/// Why a read has no result. Neither says anything about the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The reader's view is older than the records now are, or they were closed.
    #[error("the stored records were replaced during a read")]
    Outdated,
    /// See [`Records::fault`] and [`Records::stall`].
    #[error("the stored records cannot be read: the replica's log has the reason")]
    Failed,
}

/// Sorted records that change by checkpoints. Its methods may block, unless they say otherwise.
///
/// A reader passes its `view`: the number of the newest checkpoint whose changes it expects or has in memory.
pub struct Records {
    config: RecordsConfig,
    name: u64,
    /// `None` once closed.
    current: Mutex<Option<Arc<Current>>>,
    /// The number in `current`. It is stored before the cache learns of that checkpoint.
    newest: AtomicU64,
    /// The same, once the cache has.
    published: AtomicU64,
    cache: Mutex<Cache>,
    /// Held while `current` is replaced. It has the checkpoint that was published last.
    changing: Mutex<Weak<Checkpoint>>,
    flushing: Mutex<()>,
    stall: Mutex<Option<Stall>>,
    fault: OnceLock<Arc<EngineError>>,
    damage: Mutex<Option<Arc<EngineError>>>,
}

#[derive(Clone, Default)]
struct Current {
    number: u64,
    totals: Arc<RecordTotals>,
    /// The changes that the engine may not have yet.
    pending: Option<Arc<ChangeList>>,
    /// `None` before the first flush.
    engine: Option<Arc<dyn Engine>>,
}

impl Current {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let value =
            if let Some(change) = self.pending.as_ref().and_then(|pending| pending.find(key)) {
                change.owned_value()
            } else if let Some(engine) = &self.engine {
                engine.get(key)?
            } else {
                None
            };

        Ok(value.filter(|value| !self.totals.has_expired(key, value)))
    }

    /// Returns the live records in a range: the engine's, with the pending changes applied.
    fn scan(&self, from: &[u8], end: Option<&[u8]>) -> Changes<'static, EngineError> {
        let stored =
            self.engine.as_ref().map(|engine| engine.scan(from, end)).into_iter().flatten();
        let stored = Box::new(stored.map(|record| record.map(|(key, value)| (key, Some(value)))));

        let pending = self.pending.clone().unwrap_or_default();
        let indexes =
            pending.index_of(from)..end.map_or(pending.len(), |end| pending.index_of(end));
        let changes = indexes.map(move |index| pending.get(index).to_change());

        let totals = self.totals.clone();
        Box::new(merge(changes, stored).filter(move |record| match record {
            Ok((key, Some(value))) => !totals.has_expired(key, value),
            Ok((_, None)) => false,
            Err(_) => true,
        }))
    }
}

impl Records {
    /// Creates empty records under a random name, without accessing the engine set.
    #[must_use]
    pub fn new(config: RecordsConfig, name: u64) -> Arc<Self> {
        Self::with(config, name, Current::default())
    }

    fn with(config: RecordsConfig, name: u64, current: Current) -> Arc<Self> {
        Arc::new(Self {
            name,
            newest: current.number.into(),
            published: current.number.into(),
            current: Mutex::new(Some(Arc::new(current))),
            cache: Mutex::new(Cache::new(config.cache_bytes)),
            changing: Mutex::default(),
            flushing: Mutex::default(),
            stall: Mutex::default(),
            fault: OnceLock::new(),
            damage: Mutex::default(),
            config,
        })
    }

    /// Returns the name of the engine.
    #[must_use]
    pub fn name(&self) -> u64 {
        self.name
    }

    /// Returns the number of the checkpoint whose changes readers need not keep in memory any more. It does not block.
    #[must_use]
    pub fn published(&self) -> u64 {
        self.published.load(SeqCst)
    }

    /// Returns the number and the totals of the published checkpoint, unless another is being published. It does not
    /// block.
    #[must_use]
    pub fn totals(&self) -> Option<(u64, Arc<RecordTotals>)> {
        self.current(self.published()).ok().map(|current| (current.number, current.totals.clone()))
    }

    /// Returns the damage after which the replica must stop.
    #[must_use]
    pub fn fault(&self) -> Option<&Arc<EngineError>> {
        self.fault.get()
    }

    /// Returns damage that compaction or a scan of all records has found, and that no operation has needed so far.
    #[must_use]
    pub fn damage(&self) -> Option<Arc<EngineError>> {
        self.damage.lock().clone()
    }

    /// Notes a read error that does not pass as [`damage`](Self::damage).
    pub fn note_unreadable(&self, error: Arc<EngineError>) {
        let mut damage = self.damage.lock();
        if damage.as_ref().is_none_or(|known| known.may_pass()) {
            *damage = Some(error);
        }
    }

    /// Forgets a read error after a clean scan. A wrong checksum stays, because a scan does not read every block.
    pub fn note_readable(&self) {
        self.damage.lock().take_if(|known| known.may_pass());
    }

    /// Makes all further calls fail, and releases the engine once those in progress have returned.
    pub fn close(&self) {
        // Closing the engine may block, so it is dropped outside the lock.
        let current = self.current.lock().take();
        drop(current);
    }

    fn current(&self, view: u64) -> Result<Arc<Current>, ReadError> {
        self.current
            .lock()
            .clone()
            .filter(|current| current.number <= view)
            .ok_or(ReadError::Outdated)
    }

    /// Reports that a record is not what the log says.
    pub fn report_damage(&self, reason: String) -> ReadError {
        self.fail(self.damaged(reason))
    }

    fn damaged(&self, reason: String) -> EngineError {
        EngineError::Damaged {
            directory: self.config.engine_set.directory().unwrap_or("memory".as_ref()).into(),
            reason,
        }
    }

    fn fail(&self, error: EngineError) -> ReadError {
        self.config.engine_set.mark_damaged(self.name);
        drop(self.fault.set(Arc::new(error)));
        ReadError::Failed
    }

    fn cached(&self, key: &[u8]) -> Option<Bytes> {
        self.cache.lock().get(key)
    }

    /// Returns a record if it is in the cache. It does not block.
    #[must_use]
    pub fn cached_for(&self, key: &[u8], view: u64) -> Option<Bytes> {
        self.cached(key).filter(|_| self.newest.load(SeqCst) <= view)
    }

    /// Returns a record, and adds it to the cache.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn get(&self, key: &[u8], view: u64) -> Result<Option<Bytes>, ReadError> {
        let (value, number) = self.read(key, view)?;

        if key.first() == Some(&CACHED_TABLE) && value.is_some() {
            // A newer checkpoint may have passed through the cache during the read.
            let mut cache = self.cache.lock();
            if self.newest.load(SeqCst) == number {
                cache.set(key, value.clone());
            }
        }
        Ok(value)
    }

    /// Returns a record, and the checkpoint that it is from.
    fn read(&self, key: &[u8], view: u64) -> Result<(Option<Bytes>, u64), ReadError> {
        let mut attempts = 0;
        loop {
            let current = self.current(view)?;
            let read = current.get(key);
            attempts += 1;

            match read {
                // The engine may have been flushed beyond `current`.
                _ if self.newest.load(SeqCst) > view => return Err(ReadError::Outdated),
                Ok(value) => return Ok((value, current.number)),
                Err(_) if attempts < ATTEMPTS => {}
                Err(error) => return Err(self.give_up(FailedRead::Get(key.into()), error)),
            }
        }
    }
}

/// Only the stored errors are not unwind safe, and they never change.
impl RefUnwindSafe for Records {}

fn number_record(number: u64) -> Change {
    (NUMBER_KEY.into(), Some(number.to_le_bytes().into()))
}

impl fmt::Debug for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Records({:016x} at checkpoint {})", self.name, self.published())
    }
}
