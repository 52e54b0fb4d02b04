//! An engine whose records move from one tree to the next, by a [rewrite](super::rewrite).
//!
//! The trees are the directories `tree`, `tree-1`, `tree-2` and so on. The newest has the keys before its *boundary*,
//! and the one before it has the rest. Usually the boundary is at the end, and there is only one tree.

use super::{
    LsmEngine, cache_of,
    engine_lock::EngineLock,
    files::{Files, failed, sync_directory},
};
use crate::{
    Bytes, Change, Engine, EngineError, Expired, RESERVED_TABLE, RewriteStep, Rewritten, Scan,
    checked,
};
use lsm_tree::Cache;
use parking_lot::{Mutex, MutexGuard};
use std::{
    fs, io, iter,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The boundary behind all records.
pub(super) const END: [u8; 1] = [RESERVED_TABLE];

/// A tree has its boundary under this key, so that it changes together with the records. The first tree has none.
pub(super) const BOUNDARY_KEY: [u8; 2] = [RESERVED_TABLE, 1];

/// A tree with this key is incomplete without its successor. The value is that of [`Engine::last_begun`].
pub(super) const SUCCESSOR_KEY: [u8; 2] = [RESERVED_TABLE, 2];

pub(super) struct Generations {
    pub(super) directory: PathBuf,
    pub(super) cache: Arc<Cache>,
    layout: Mutex<Arc<Layout>>,
    /// Held during each write. It has the bytes that a rewrite has passed since it last freed old files.
    writing: Mutex<u64>,
    /// Dropped after the trees.
    _lock: EngineLock,
}

/// Which tree has which keys.
#[derive(Clone)]
pub(super) struct Layout {
    pub(super) number: u64,
    pub(super) new: Arc<LsmEngine>,
    pub(super) boundary: Bytes,
    /// With the boundary at the end, only earlier scans still read it.
    pub(super) old: Option<Arc<LsmEngine>>,
    /// Whether there are files of older trees.
    pub(super) is_rewriting: bool,
}

impl Layout {
    /// Returns the old tree, as long as it has some of the keys.
    pub(super) fn source(&self) -> Option<&LsmEngine> {
        self.old.as_deref().filter(|_| *self.boundary < END[..])
    }
}

pub(super) fn tree_in(directory: &Path, number: u64) -> PathBuf {
    directory.join(if number == 0 { "tree".into() } else { format!("tree-{number}") })
}

pub(super) fn tree_numbers(directory: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let number = name.strip_prefix("tree-").and_then(|digits| digits.parse().ok()).unwrap_or(0);
        if path == tree_in(directory, number) {
            numbers.push(number);
        }
    }
    Ok(numbers)
}

fn boundary_of(tree: &LsmEngine) -> Result<Bytes, EngineError> {
    Ok(tree.get(&BOUNDARY_KEY)?.unwrap_or_else(|| END.into()))
}

impl Generations {
    /// The directory must have no tree.
    pub(super) fn create(
        directory: PathBuf,
        cache_bytes: u64,
        lock: EngineLock,
    ) -> Result<Self, EngineError> {
        let cache = cache_of(cache_bytes);
        let new = Arc::new(LsmEngine::new(tree_in(&directory, 0), cache.clone(), Files::create)?);
        let layout =
            Layout { number: 0, new, boundary: END.into(), old: None, is_rewriting: false };
        Ok(Self::with(directory, cache, layout, lock))
    }

    pub(super) fn open(
        directory: PathBuf,
        cache_bytes: u64,
        lock: EngineLock,
    ) -> Result<Self, EngineError> {
        // A killed process may not have synced the name of the newest tree.
        let numbers = sync_directory(&directory).and_then(|()| tree_numbers(&directory));
        let numbers = numbers.map_err(|error| failed(directory.clone(), error))?;
        let number = numbers.iter().copied().max().unwrap_or(0);

        let cache = cache_of(cache_bytes);
        let open = |number| {
            LsmEngine::new(tree_in(&directory, number), cache.clone(), Files::open).map(Arc::new)
        };
        let new = open(number)?;
        if new.get(&SUCCESSOR_KEY)?.is_some() {
            let reason = format!("{:?} is missing", tree_in(&directory, number + 1));
            return Err(EngineError::Damaged { directory, reason });
        }

        let boundary = boundary_of(&new)?;
        let old = match number.checked_sub(1) {
            Some(previous) if *boundary < END[..] => Some(open(previous)?),
            _ => None,
        };

        let layout = Layout { number, new, boundary, old, is_rewriting: numbers.len() > 1 };
        Ok(Self::with(directory, cache, layout, lock))
    }

    fn with(directory: PathBuf, cache: Arc<Cache>, layout: Layout, lock: EngineLock) -> Self {
        Self {
            directory,
            cache,
            layout: Mutex::new(Arc::new(layout)),
            writing: Mutex::default(),
            _lock: lock,
        }
    }

    pub(super) fn layout(&self) -> Arc<Layout> {
        self.layout.lock().clone()
    }

    pub(super) fn set_layout(&self, layout: Layout) {
        *self.layout.lock() = Arc::new(layout);
    }

    /// Repeats a read if the boundary has moved meanwhile, because the old tree may then have lost the keys.
    fn read<T>(&self, read: impl Fn(&Layout) -> T) -> T {
        loop {
            let layout = self.layout();
            let result = read(&layout);
            if Arc::ptr_eq(&layout, &self.layout.lock()) {
                return result;
            }
        }
    }

    /// A failed step of a rewrite may have moved the boundary, and the next write must go where a restart would look.
    pub(super) fn begin_write(&self) -> Result<MutexGuard<'_, u64>, EngineError> {
        let writing = self.writing.lock();
        let layout = self.layout();
        if layout.source().is_some() {
            layout.new.recover()?;
            let boundary = boundary_of(&layout.new)?;
            if boundary != layout.boundary {
                self.set_layout(Layout { boundary, ..Layout::clone(&layout) });
            }
        }
        Ok(writing)
    }
}

impl Engine for Generations {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.read(|layout| match layout.source() {
            Some(old) if *key >= *layout.boundary => old.get(key),
            _ => layout.new.get(key),
        })
    }

    fn scan(&self, from: &[u8], end: Option<&[u8]>) -> Scan {
        let end = end.unwrap_or(&END).min(&END);
        self.read(|layout| {
            let moved = layout.new.scan(from, Some(end.min(&layout.boundary)));
            let Some(old) = layout.source() else { return moved };

            // A scan ends after its first error, instead of continuing in the other tree.
            let mut has_failed = false;
            let all = moved.chain(old.scan(from.max(&layout.boundary), Some(end)));
            Box::new(
                all.take_while(move |record| !std::mem::replace(&mut has_failed, record.is_err())),
            )
        })
    }

    fn commit(&self, changes: &mut dyn Iterator<Item = Change>) -> Result<(), EngineError> {
        let _writing = self.begin_write()?;
        let layout = self.layout();
        let Some(old) = layout.source() else { return layout.new.commit(changes) };

        let mut changes = checked(changes).peekable();
        let Some((_, first)) = changes.peek().cloned() else { return Ok(()) };
        let moved: Vec<_> =
            iter::from_fn(|| changes.next_if(|(key, _)| *key < layout.boundary)).collect();

        // The first change tells whether the commit is complete, so the tree with the lower keys is written last.
        old.commit(&mut changes.chain([(SUCCESSOR_KEY.into(), Some(first.unwrap_or_default()))]))?;
        layout.new.commit(&mut moved.into_iter())
    }

    fn compact(&self, expired: &Expired) -> Result<bool, EngineError> {
        let _writing = self.begin_write()?;
        let layout = self.layout();

        // The reserved records have no time, and must never expire.
        let mut expired = expired.clone();
        if let Some(has_expired) = expired.records.take() {
            expired.records = Some(Arc::new(move |key, value| {
                key[0] != RESERVED_TABLE && has_expired(key, value)
            }));
        }

        if let Some(old) = layout.source()
            && old.compact(&expired)?
        {
            return Ok(true);
        }
        layout.new.compact(&expired)
    }

    fn rewrite(&self, expired: &Expired, step: RewriteStep) -> Result<Rewritten, EngineError> {
        self.rewrite_some(expired, step)
    }

    fn is_rewriting(&self) -> bool {
        self.layout.lock().is_rewriting
    }

    fn last_begun(&self) -> Result<Option<Bytes>, EngineError> {
        self.read(|layout| match layout.source() {
            Some(old) => old.get(&SUCCESSOR_KEY),
            None => Ok(None),
        })
    }
}
