//! The engines in a directory. Each has a subdirectory with its lock, its trees, and a note if it is damaged.

use super::{
    LsmEngine,
    engine_lock::EngineLock,
    files::{failed, sync_directory, unless},
    generations::{Generations, tree_in, tree_numbers},
};
use crate::{Engine, EngineError, EngineSet, Space};
use parking_lot::{Mutex, MutexGuard};
#[cfg(windows)]
use std::os::windows::fs::symlink_file as symlink;
use std::{
    fs::{self, File, Metadata},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::Arc,
};
#[cfg(unix)]
use std::{os::unix::fs::symlink, panic::RefUnwindSafe};

const LOCK: &str = "lock";
const DAMAGED: &str = "damaged";

/// Has the last finished erasure, as a number in a line of text.
const ERASED: &str = "erased";

/// A force moves the earlier files to a directory beside the engine set, whose name starts like this.
const BEFORE_FORCE: &str = "before-e";

/// An [`EngineSet`] in a directory, which it creates with its first engine.
#[derive(Debug)]
pub struct DirectoryEngineSet {
    directory: PathBuf,
    /// Held while an engine exists without its lock.
    creating: Mutex<()>,
    /// Not held while an unused engine is deleted, which takes longer than a stopping replica can wait.
    is_closed: Mutex<bool>,
}

// A panic cannot leave the values under its locks half changed.
impl RefUnwindSafe for DirectoryEngineSet {}

impl DirectoryEngineSet {
    /// Creates an engine set without accessing the directory.
    #[must_use]
    pub fn new(directory: PathBuf) -> Self {
        Self { directory, creating: Mutex::default(), is_closed: Mutex::default() }
    }

    /// Reads every byte of a closed engine's tables, if it exists.
    pub(crate) fn verify_files(&self, name: u64) -> Result<(), EngineError> {
        let place = self.place(name);
        if !place.exists() {
            return Ok(());
        }

        for number in tree_numbers(&place).map_err(|error| failed(place.clone(), error))? {
            LsmEngine::open(tree_in(&place, number), 0)?.verify_files()?;
        }
        Ok(())
    }

    fn place(&self, name: u64) -> PathBuf {
        self.directory.join(format!("{name:016x}"))
    }

    fn names(&self) -> io::Result<Vec<u64>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            let name =
                entry.file_name().to_str().and_then(|name| u64::from_str_radix(name, 16).ok());
            if let Some(name) = name
                && self.place(name) == entry.path()
            {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn parent(&self) -> &Path {
        self.directory.parent().unwrap_or(&self.directory)
    }

    fn left_by_forces(&self) -> io::Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for entry in fs::read_dir(self.parent())? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(BEFORE_FORCE) {
                paths.push(entry.path());
            }
        }
        Ok(paths)
    }

    /// Fails if the engine set is closed, and otherwise keeps it open until the guard is dropped.
    fn keep_open(&self) -> io::Result<MutexGuard<'_, bool>> {
        let is_closed = self.is_closed.lock();
        if *is_closed { Err(io::Error::other("the replica has stopped")) } else { Ok(is_closed) }
    }

    fn lock_place(
        &self,
        place: &Path,
        open_file: fn(&Path) -> io::Result<File>,
    ) -> io::Result<EngineLock> {
        let open = self.keep_open()?;
        let file = open_file(&place.join(LOCK))?;
        drop(open);

        // This waits for the engine's earlier user, which must not delay `close`.
        let engine_lock = EngineLock::wait_for(file)?;
        self.keep_open().map(|_| engine_lock)
    }

    fn create_place(&self, place: &Path) -> io::Result<EngineLock> {
        let _creating = self.creating.lock();
        let open = self.keep_open()?;

        let mut builder = fs::DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        for directory in [&self.directory, place] {
            unless(ErrorKind::AlreadyExists, builder.create(directory))?;
            sync_directory(&directory.join(".."))?;
        }
        drop(open);

        // An earlier attempt may have left files under this name.
        let engine_lock = self.lock_place(place, |path| File::create(path))?;
        for number in tree_numbers(place)? {
            fs::remove_dir_all(tree_in(place, number))?;
        }
        unless(ErrorKind::NotFound, fs::remove_file(place.join(DAMAGED)))?;
        Ok(engine_lock)
    }
}

/// Returns whether an engine is open. An unknown state counts as open, because other engines may be removed.
fn is_open(place: &Path) -> bool {
    match File::open(place.join(LOCK)) {
        Ok(file) => EngineLock::try_take(file).is_none(),
        Err(error) => !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
    }
}

/// Links the tables, which never change, and copies the small files around them.
fn link_tree(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let original = entry.path();
        let copy = to.join(entry.file_name());

        if original.is_dir() {
            link_tree(&original, &copy)?;
        } else if !from.ends_with("tables") || symlink(&original, &copy).is_err() {
            io::copy(&mut File::open(original)?, &mut File::create_new(copy)?)?;
        }
    }
    Ok(())
}

/// A segment of the log is sparse until it is written.
fn allocated_bytes(file: &Metadata) -> u64 {
    #[cfg(unix)]
    return file.len().min(std::os::unix::fs::MetadataExt::blocks(file) * 512);
    #[cfg(not(unix))]
    file.len()
}

/// Adds up the files down to a depth. Those that vanish meanwhile do not count.
fn bytes_in(directory: &Path, depth: u8, size_of: fn(&Metadata) -> u64) -> u64 {
    let bytes_of = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_file() => size_of(&metadata),
        Ok(metadata) if metadata.is_dir() && depth > 0 => {
            bytes_in(&entry.path(), depth - 1, size_of)
        }
        _ => 0,
    };
    readable_entries(directory).map(bytes_of).sum()
}

/// Lists a directory, and skips all errors.
fn readable_entries(directory: &Path) -> impl Iterator<Item = fs::DirEntry> {
    fs::read_dir(directory).into_iter().flatten().flatten()
}

impl EngineSet for DirectoryEngineSet {
    fn create(&self, name: u64, cache_bytes: u64) -> Result<Arc<dyn Engine>, EngineError> {
        let place = self.place(name);
        let lock = self.create_place(&place).map_err(|error| failed(place.clone(), error))?;
        Ok(Arc::new(Generations::create(place, cache_bytes, lock)?))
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

        Ok(Arc::new(Generations::open(place, cache_bytes, lock)?))
    }

    fn remove_others(&self, kept: &[u64]) {
        let _creating = self.creating.lock();
        for name in self.names().unwrap_or_default().into_iter().filter(|name| !kept.contains(name))
        {
            let place = self.place(name);
            if !is_open(&place) && self.keep_open().is_ok() {
                drop(fs::remove_dir_all(place));
            }
        }
    }

    fn space(&self) -> io::Result<Space> {
        let parent = self.parent();
        let earlier: u64 = self
            .left_by_forces()?
            .iter()
            .map(|path| bytes_in(path, u8::MAX, allocated_bytes))
            .sum();
        let volume = fs4::statvfs(&self.directory).or_else(|_| fs4::statvfs(parent))?;
        let engines = bytes_in(&self.directory, u8::MAX, Metadata::len);

        Ok(Space {
            engines,
            files: engines + earlier + bytes_in(parent, 0, allocated_bytes),
            free: volume.available_space(),
            volume: volume.total_space(),
        })
    }

    fn erased(&self) -> Option<u64> {
        fs::read_to_string(self.directory.join(ERASED)).ok()?.strip_suffix('\n')?.parse().ok()
    }

    fn note_erased(&self, name: u64, erasure: u64) -> io::Result<()> {
        if let Some(other) = self.names()?.into_iter().find(|other| *other != name) {
            return Err(io::Error::other(format!(
                "{:?} still has replaced records",
                self.place(other)
            )));
        }

        if let Some(path) = self.left_by_forces()?.first() {
            return Err(io::Error::other(format!(
                "{path:?} has the data from before a force: delete it, or move it away"
            )));
        }

        let _open = self.keep_open()?;
        sync_directory(&self.directory)?;
        fs::write(self.directory.join(ERASED), format!("{erasure}\n"))
    }

    fn forget_erased(&self) {
        if fs::remove_file(self.directory.join(ERASED)).is_ok() {
            _ = sync_directory(&self.directory);
        }
    }

    fn link_from(&self, source: &Path) -> io::Result<()> {
        // The first checkpoint needs no engine, and any other reports that its own is missing.
        if !source.try_exists()? {
            return Ok(());
        }

        let source = Self::new(source.canonicalize()?);
        for name in source.names()? {
            let _lock = self.create_place(&self.place(name))?;
            for number in tree_numbers(&source.place(name))? {
                link_tree(
                    &tree_in(&source.place(name), number),
                    &tree_in(&self.place(name), number),
                )?;
            }
        }
        Ok(())
    }

    fn mark_damaged(&self, name: u64) {
        let place = self.place(name);
        if File::create(place.join(DAMAGED)).is_ok() {
            _ = sync_directory(&place);
        }
    }

    fn is_damaged(&self, name: u64) -> bool {
        self.place(name).join(DAMAGED).exists()
    }

    fn directory(&self) -> Option<&Path> {
        Some(&self.directory)
    }

    fn close(&self) {
        *self.is_closed.lock() = true;
    }

    fn is_in_use(&self) -> bool {
        readable_entries(&self.directory).any(|entry| is_open(&entry.path()))
    }
}
