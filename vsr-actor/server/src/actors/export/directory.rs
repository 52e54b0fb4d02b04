//! The directory of an export. All is written into a hidden subdirectory first, and the manifest moves out of it last.
//!
//! The directory itself is never renamed, because it may be a mounted volume.

use super::files::{MANIFEST, Manifest, OTHER, staged};
use crate::backup::sync_parent;
use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
};

const SCRATCH: &str = ".incomplete";

/// Tells a running export from the remains of one that was killed.
const LOCK: &str = "lock";

/// A new volume has this.
const OF_FILE_SYSTEM: &str = "lost+found";

/// The temporary files are removed when this is dropped.
pub(super) struct Directory {
    path: PathBuf,
    scratch: PathBuf,
    was_created: bool,
    _lock: File,
}

impl Directory {
    pub(super) fn claim(path: &Path) -> Result<Self, String> {
        let failed = |error| format!("cannot write into {}: {error}", path.display());
        let was_created = path.symlink_metadata().is_err();
        create_directory(path).map_err(failed)?;
        refuse_other_files(path).map_err(failed)?;

        let scratch = path.join(SCRATCH);
        create_directory(&scratch).map_err(failed)?;
        let lock = lock(&scratch).map_err(failed)?;
        let directory = Self { path: path.into(), scratch, was_created, _lock: lock };

        // Another export may have ended since the first check.
        refuse_other_files(path).map_err(failed)?;
        directory.remove_remains().map_err(failed)?;
        Ok(directory)
    }

    pub(super) fn scratch(&self) -> &Path {
        &self.scratch
    }

    fn remove_remains(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.scratch)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else if entry.file_name() != LOCK {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Gives the files their names, durably.
    pub(super) fn publish(self, manifest: &Manifest) -> Result<(), String> {
        let publish = || {
            refuse_other_files(&self.path)?;
            create_directory(&self.path.join(OTHER))?;
            for name in manifest.files().chain([MANIFEST]) {
                self.publish_file(name)?;
            }
            Ok(())
        };
        publish().map_err(|error: io::Error| {
            format!("cannot finish the export in {}: {error}", self.path.display())
        })
    }

    fn publish_file(&self, name: &str) -> io::Result<()> {
        let from = staged(&self.scratch, name);
        let to = self.path.join(name);

        // Unlike a rename, a link replaces nothing. But some file systems have no hard links.
        match fs::hard_link(&from, &to) {
            Ok(()) => {}
            Err(error) if to.symlink_metadata().is_ok() => return Err(error),
            Err(_) => fs::rename(&from, &to)?,
        }
        sync_parent(&to)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // After a signal, another thread may still add a file. The next export removes whatever stays.
        _ = fs::remove_dir_all(&self.scratch).or_else(|_| fs::remove_dir_all(&self.scratch));
        if self.was_created {
            // This fails once it has the export.
            _ = fs::remove_dir(&self.path);
        }
    }
}

/// Files of different moments must never lie side by side.
fn refuse_other_files(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let name = entry?.file_name();
        if name != SCRATCH && name != OF_FILE_SYSTEM {
            return Err(io::Error::other(format!(
                "it holds {name:?}, and an export replaces nothing: give --to a new or empty directory"
            )));
        }
    }
    Ok(())
}

fn lock(scratch: &Path) -> io::Result<File> {
    // What lies behind a link is not ours to remove.
    if scratch.is_symlink() {
        return Err(io::Error::other(format!("{SCRATCH} is a link: give --to another directory")));
    }

    let file = File::create(scratch.join(LOCK))?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => {
            Err(io::Error::other("another export is writing there: give --to another directory"))
        }
        // Some network file systems have no locks.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(file),
    }
}

fn create_directory(path: &Path) -> io::Result<()> {
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(path)
}
