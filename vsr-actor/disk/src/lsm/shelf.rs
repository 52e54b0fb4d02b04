//! The engines in a directory. Each has a subdirectory with its lock, its tree, and a note if it is damaged.

use super::{LsmEngine, files::sync_directory};
use crate::{Bytes, Change, Engine, EngineError, Expired, Scan, Shelf, lock};
use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
};

const LOCK: &str = "lock";
const TREE: &str = "tree";
const DAMAGED: &str = "damaged";

/// A [`Shelf`] in a directory, which it creates with its first engine.
#[derive(Debug)]
pub struct DirectoryShelf {
    directory: PathBuf,
    /// Held while an engine exists without its lock.
    creating: Mutex<()>,
    /// Not held while an unused engine is deleted, which takes longer than a stopping replica can wait.
    is_closed: Mutex<bool>,
}

impl DirectoryShelf {
    /// Creates a shelf without accessing the directory.
    #[must_use]
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, creating: Mutex::default(), is_closed: Mutex::default() }
    }

    fn place(&self, name: u64) -> PathBuf {
        self.directory.join(format!("{name:016x}"))
    }

    /// Fails if the shelf is closed, and otherwise keeps it open until the guard is dropped.
    fn keep_open(&self) -> io::Result<MutexGuard<'_, bool>> {
        let is_closed = lock(&self.is_closed);
        if *is_closed { Err(io::Error::other("the replica has stopped")) } else { Ok(is_closed) }
    }

    fn lock_place(&self, place: &Path, open_file: fn(&Path) -> io::Result<File>) -> io::Result<File> {
        let open = self.keep_open()?;
        let file = open_file(&place.join(LOCK))?;
        drop(open);
        file.lock()?;
        self.keep_open().map(|_| file)
    }

    fn create_place(&self, place: &Path) -> io::Result<File> {
        let (_creating, open) = (lock(&self.creating), self.keep_open()?);
        let mut builder = fs::DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        for directory in [&self.directory, place] {
            unless(ErrorKind::AlreadyExists, builder.create(directory))?;
            sync_directory(&directory.join(".."))?;
        }
        drop(open);
        let file = self.lock_place(place, |path| File::create(path))?;
        unless(ErrorKind::NotFound, fs::remove_dir_all(place.join(TREE)))?;
        unless(ErrorKind::NotFound, fs::remove_file(place.join(DAMAGED)))?;
        Ok(file)
    }
}

fn is_open(place: &Path) -> bool {
    File::open(place.join(LOCK)).is_ok_and(|file| file.try_lock().is_err())
}

fn unless(harmless: ErrorKind, result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == harmless { Ok(()) } else { Err(error) })
}

fn failed(directory: PathBuf, source: io::Error) -> EngineError {
    match source.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => EngineError::Full { directory },
        _ => EngineError::Io { directory, source },
    }
}

impl Shelf for DirectoryShelf {
    fn create(&self, name: u64, cache_bytes: u64) -> Result<Arc<dyn Engine>, EngineError> {
        let place = self.place(name);
        let lock = self.create_place(&place).map_err(|error| failed(place.clone(), error))?;
        Ok(Arc::new(Locked { engine: LsmEngine::create(place.join(TREE), cache_bytes)?, _lock: lock }))
    }

    fn open(&self, name: u64, cache_bytes: u64) -> Result<Arc<dyn Engine>, EngineError> {
        let place = self.place(name);
        // A copy may be read-only, or may have left out the lock.
        let lock = self.lock_place(&place, |path| File::open(path).or_else(|_| File::create(path)));
        let lock = lock.map_err(|error| match error.kind() {
            ErrorKind::NotFound => {
                EngineError::Damaged { directory: place.clone(), reason: "it is missing".into() }
            }
            _ => failed(place.clone(), error),
        })?;
        Ok(Arc::new(Locked { engine: LsmEngine::open(place.join(TREE), cache_bytes)?, _lock: lock }))
    }

    fn remove_others(&self, kept: &[u64]) {
        let _creating = lock(&self.creating);
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let name = entry.file_name().to_str().and_then(|name| u64::from_str_radix(name, 16).ok());
            let Some(place) = name.filter(|name| !kept.contains(name)).map(|name| self.place(name)) else {
                continue;
            };
            if !is_open(&place) && self.keep_open().is_ok() {
                drop(fs::remove_dir_all(place));
            }
        }
    }

    fn mark_damaged(&self, name: u64) {
        drop(File::create(self.place(name).join(DAMAGED)).and_then(|_| sync_directory(&self.place(name))));
    }

    fn is_damaged(&self, name: u64) -> bool {
        self.place(name).join(DAMAGED).exists()
    }

    fn directory(&self) -> Option<&Path> {
        Some(&self.directory)
    }

    fn close(&self) {
        *lock(&self.is_closed) = true;
    }

    fn is_in_use(&self) -> bool {
        fs::read_dir(&self.directory).into_iter().flatten().flatten().any(|entry| is_open(&entry.path()))
    }
}

/// The fields are dropped in this order.
struct Locked {
    engine: LsmEngine,
    _lock: File,
}

impl Engine for Locked {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.engine.get(key)
    }

    fn scan(&self, from: &[u8], end: Option<&[u8]>) -> Scan {
        self.engine.scan(from, end)
    }

    fn commit(&self, changes: &mut dyn Iterator<Item = Change>) -> Result<(), EngineError> {
        self.engine.commit(changes)
    }

    fn compact(&self, expired: &Expired) -> Result<bool, EngineError> {
        self.engine.compact(expired)
    }
}
