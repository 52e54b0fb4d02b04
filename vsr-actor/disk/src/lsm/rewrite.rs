//! Moves the live records to a new tree, in the order of their keys.
//!
//! Compaction alone never returns to a range of keys that gets no more writes. A rewrite does, in short steps between the
//! commits. It frees the old files as it goes, so it needs little room, and it continues after a restart.

use super::{
    LsmEngine,
    files::{Files, failed, sync_directory, unless},
    generations::{BOUNDARY_KEY, END, Generations, Layout, SUCCESSOR_KEY, tree_in, tree_numbers},
};
use crate::{Bytes, Change, Engine, EngineError, Expired, RewriteStep, Rewritten};
use std::{
    fs,
    io::{self, ErrorKind},
    iter,
    sync::Arc,
};

/// A new tree has this name until it is complete enough to be opened.
const UNFINISHED: &str = "unfinished";

/// The memory of a record apart from its key and value.
const RECORD_OVERHEAD: u64 = 64;

/// Old files are freed whenever the rewrite has passed one part in this many of them. That opens all others again.
const FREED_SHARE: u64 = 4;

/// Two segments of the log.
const SPARED_BYTES: u64 = 32 << 20;

impl Generations {
    pub(super) fn rewrite_some(
        &self,
        expired: &Expired,
        step: RewriteStep,
    ) -> Result<Rewritten, EngineError> {
        let mut passed = self.begin_write()?;
        if !self.is_rewriting() {
            self.add_tree()?;
            *passed = 0;
        }

        let layout = self.layout();
        let Some(old) = layout.source() else { return self.remove_old_trees(&layout, step) };

        let is_worthwhile = *passed > old.file_bytes()? / FREED_SHARE && !old.has_scans();
        if !layout.boundary.is_empty() && (is_worthwhile || step.is_short_of_space) {
            if old.has_scans() && !step.ends_scans {
                return Ok(Rewritten::AwaitsScans);
            }
            free_moved(old, &layout.boundary)?;
            *passed = 0;
        }

        // One commit stores the records and the boundary, so that a crash cannot separate them.
        let Batch { records, boundary } = next_batch(old, &layout.boundary, expired, step.bytes)?;
        if step.is_short_of_space {
            self.check_room_for(&records)?;
        }
        let boundary_record = (BOUNDARY_KEY.into(), Some(boundary.clone()));
        layout.new.commit(&mut records.into_iter().chain([boundary_record]))?;

        self.set_layout(Layout { boundary, ..Layout::clone(&layout) });
        *passed += step.bytes;
        layout.new.file_bytes().map(Rewritten::Part)
    }

    /// Copies must not take the last room of the log, or no deletion could be stored. A step that copies little may go further.
    fn check_room_for(&self, records: &[Change]) -> Result<(), EngineError> {
        let bytes: u64 =
            records.iter().flat_map(|(_, value)| value).map(|value| value.len() as u64).sum();
        let needed = bytes + (5 * bytes).min(SPARED_BYTES);
        if fs4::available_space(&self.directory).is_ok_and(|free| free < needed) {
            return Err(EngineError::Full { directory: self.directory.clone() });
        }
        Ok(())
    }

    /// The new tree has no key yet. So after a failure, it does not matter whether a restart finds it.
    fn add_tree(&self) -> Result<(), EngineError> {
        let layout = self.layout();
        let number = layout.number + 1;
        let path = tree_in(&self.directory, number);
        let boundary = Bytes::default();
        layout.new.recover()?;

        if !self.checked(path.try_exists())? {
            let unfinished = self.directory.join(UNFINISHED);
            self.checked(unless(ErrorKind::NotFound, fs::remove_dir_all(&unfinished)))?;
            LsmEngine::new(unfinished.clone(), self.cache.clone(), Files::create)?
                .commit(&mut iter::once((BOUNDARY_KEY.into(), Some(boundary.clone()))))?;
            self.checked(fs::rename(unfinished, &path))?;
        }
        self.checked(sync_directory(&self.directory))?;

        let new = Arc::new(LsmEngine::new(path, self.cache.clone(), Files::open)?);
        self.set_layout(Layout {
            number,
            new,
            boundary,
            old: Some(layout.new.clone()),
            is_rewriting: true,
        });
        Ok(())
    }

    fn remove_old_trees(
        &self,
        layout: &Layout,
        step: RewriteStep,
    ) -> Result<Rewritten, EngineError> {
        if let Some(old) = &layout.old {
            if old.has_scans() && !step.ends_scans {
                return Ok(Rewritten::AwaitsScans);
            }
            old.close_scans();
        }

        let numbers = self.checked(tree_numbers(&self.directory))?;
        for number in numbers.into_iter().filter(|number| *number < layout.number) {
            self.checked(fs::remove_dir_all(tree_in(&self.directory, number)))?;
        }
        self.checked(sync_directory(&self.directory))?;

        self.set_layout(Layout { old: None, is_rewriting: false, ..layout.clone() });
        Ok(Rewritten::All)
    }

    fn checked<T>(&self, result: io::Result<T>) -> Result<T, EngineError> {
        result.map_err(|error| failed(self.directory.clone(), error))
    }
}

/// Frees the files before the boundary. It first marks the old tree, which must never be opened alone afterwards.
fn free_moved(old: &LsmEngine, boundary: &[u8]) -> Result<(), EngineError> {
    old.recover()?;
    if old.get(&SUCCESSOR_KEY)?.is_none() {
        old.commit(&mut iter::once((SUCCESSOR_KEY.into(), Some(Bytes::default()))))?;
    }
    old.free_before(boundary)
}

/// The records that one step moves.
struct Batch {
    records: Vec<Change>,
    /// Where the next step starts.
    boundary: Bytes,
}

/// Reads about `bytes_max` of records, and returns the live ones.
fn next_batch(
    old: &LsmEngine,
    from: &[u8],
    expired: &Expired,
    bytes_max: u64,
) -> Result<Batch, EngineError> {
    let mut live = Vec::new();
    let mut bytes = 0;
    let mut previous = Bytes::default();

    for record in old.scan(from, Some(&END)) {
        let (key, value) = record?;
        if bytes > bytes_max {
            // The boundary is the shortest prefix that separates the keys, because the whole key may have to be erased.
            let common =
                iter::zip(&*previous, &*key).take_while(|(left, right)| left == right).count();
            return Ok(Batch { records: live, boundary: key[..=common].into() });
        }

        bytes += (key.len() + value.len()) as u64 + RECORD_OVERHEAD;
        previous = key.clone();
        if !expired.contains(&key, &value) {
            live.push((key, Some(value)));
        }
    }

    Ok(Batch { records: live, boundary: END.into() })
}
