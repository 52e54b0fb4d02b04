//! Replaces the files of a directory with those of a new group, atomically: for `force`, `force_from` and
//! `seed` (rule R10).
//!
//! The group is built in `forced.new`. Renaming that to `forced.whole` is the commit point. Before it, the
//! old replica is unchanged, and a directory without one refuses to start. After it, the next start or
//! `force` moves the remaining files.

use super::{
    FileLog,
    files::{Directory, Files, ReadOnly, failed_at, ignore_not_found},
    lock::{self, Lock},
    names,
};
use crate::StorageError;
use std::{
    fs, io,
    path::{Path, PathBuf},
};
use vsr_core::EpochNumber;

/// The new group is being built.
const UNFINISHED: &str = "forced.new";
/// The new group is complete. The files in the directory itself are old ones.
const WHOLE: &str = "forced.whole";
/// The same, as earlier releases name it. They move old files, and foreign ones too, straight to
/// `before-<epoch>`.
const LEGACY_WHOLE: &str = "forced";
/// The old files are out of the way. The files in the directory itself are new ones.
const ARRIVING: &str = "forced.arriving";
/// Collects the old files, inside `WHOLE` or `ARRIVING`.
const OLD: &str = "old";
/// The prefix of the directories that keep old files.
const ASIDE: &str = "before-";

/// A new group that is being built. It holds the directory's lock; if it is dropped, `forced.new` stays.
pub(crate) struct Replacement {
    directory: PathBuf,
    _lock: Lock,
}

impl Replacement {
    /// Starts with an empty `forced.new`, durably.
    pub(super) fn begin(directory: &Path, lock: Lock) -> Result<Self, StorageError> {
        let unfinished = directory.join(UNFINISHED);
        let begin = || {
            fs::create_dir_all(&unfinished)?;
            Directory(directory.into()).sync_names()?;
            // It is emptied instead of removed, so that an interrupted restore is never without its mark.
            Directory(unfinished.clone()).remove_all()
        };
        begin().map_err(|error| failed_at(&unfinished.display(), "create", error))?;
        Ok(Self { directory: directory.into(), _lock: lock })
    }

    /// The storage for the new group.
    pub(crate) fn log(&self) -> FileLog {
        FileLog::new(self.directory.join(UNFINISHED))
    }

    /// Removes `forced.new`. Errors are ignored, because the caller has a more important one to report.
    pub(crate) fn abandon(self) {
        let _ = fs::remove_dir_all(self.directory.join(UNFINISHED));
    }

    /// Puts the new group in place.
    pub(crate) fn commit(self) -> Result<(), StorageError> {
        let (directory, unfinished) = (&self.directory, self.directory.join(UNFINISHED));
        let commit = || {
            if !Directory(directory.clone()).list()?.is_empty() {
                fs::create_dir_all(unfinished.join(OLD))?;
            }
            #[cfg(unix)]
            keep_owner(directory, &unfinished)?;
            rename(&unfinished, directory, WHOLE)
        };
        commit().map_err(|error| failed_at(&unfinished.display(), "rename", error))?;
        finish(directory)
    }
}

/// Gives the new files to the replica's user, who could not open them after root has run the command.
#[cfg(unix)]
fn keep_owner(directory: &Path, unfinished: &Path) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt as _, lchown};
    let owner = fs::metadata(directory.join(names::RECORD)).or_else(|_| fs::metadata(directory))?;
    if fs::metadata(unfinished)?.uid() == owner.uid() {
        return Ok(());
    }
    let files = fs::read_dir(unfinished)?.flatten().map(|entry| entry.path());
    for path in files.chain([unfinished.into(), directory.join(lock::NAME)]) {
        // Only root may do this. Any other user keeps the files, as with a start.
        let _ = lchown(path, Some(owner.uid()), Some(owner.gid()));
    }
    Ok(())
}

/// The subdirectory with a complete new group whose files have not begun to move.
fn whole(directory: &Path) -> Option<PathBuf> {
    let candidates = [WHOLE, LEGACY_WHOLE].map(|name| directory.join(name));
    candidates.into_iter().find(|below| below.join(names::RECORD).exists())
}

/// The files of the replica, wherever an interruption has left them.
pub(super) fn current_files(directory: &Path) -> ReadOnly {
    let arriving = Some(directory.join(ARRIVING)).filter(|it| it.exists());
    match whole(directory) {
        Some(whole) => ReadOnly::new(whole, None),
        None => ReadOnly::new(directory.into(), arriving),
    }
}

/// Returns the path of one of the [`current_files`].
pub(super) fn current_path(directory: &Path, name: &str) -> PathBuf {
    let arriving = Some(directory.join(ARRIVING).join(name)).filter(|it| it.exists());
    whole(directory)
        .map(|whole| whole.join(name))
        .or(arriving)
        .unwrap_or_else(|| directory.join(name))
}

/// Returns whether a new group is committed, and [`finish`] still has files to move.
pub(super) fn is_pending(directory: &Path) -> bool {
    whole(directory).is_some() || directory.join(ARRIVING).exists()
}

/// Returns whether a restore or a seed was interrupted before its commit point.
pub(super) fn is_unfinished(directory: &Path) -> bool {
    // Earlier releases build the group in the directory itself. A replica never stages a state before it has
    // a record.
    let has_stage =
        || Directory(directory.into()).list().iter().flatten().any(|name| names::is_stage(name));
    !directory.join(names::RECORD).exists()
        && !is_pending(directory)
        && (directory.join(UNFINISHED).exists() || has_stage())
}

/// Prepares the directory for a start. The caller holds the lock.
pub(super) fn recover(directory: &Path) -> Result<(), StorageError> {
    if is_unfinished(directory) {
        let what = format!(
            "a restore or seed into {} did not finish: run it again, or empty the directory to start without that state",
            directory.display()
        );
        return Err(StorageError::new(what).for_a_person());
    }
    finish(directory)?;
    // What an interrupted force has built only takes space, so it need not keep the replica from starting.
    let _ = fs::remove_dir_all(directory.join(UNFINISHED));
    Ok(())
}

/// Moves the files of a committed group into place, and the old files to `before-<epoch>`. The caller holds
/// the lock.
pub(super) fn finish(directory: &Path) -> Result<(), StorageError> {
    if !is_pending(directory) {
        return Ok(());
    }
    let membership = FileLog::new(directory).record()?.and_then(|record| record.membership);
    let aside = format!("{ASIDE}{}", membership.map_or(EpochNumber(0), |it| it.epoch));
    let arriving = directory.join(ARRIVING);
    let finish = || {
        if let Some(whole) = whole(directory) {
            if whole.ends_with(LEGACY_WHOLE) && directory.join(&aside).exists() {
                return_foreign_files(&directory.join(&aside), directory)?;
                rename(&directory.join(&aside), &whole, OLD)?;
            }
            move_files(directory, &whole.join(OLD))?;
            rename(&whole, directory, ARRIVING)?;
        }
        if arriving.join(OLD).exists() {
            rename(&arriving.join(OLD), directory, &unused_name(directory, &aside))?;
        }
        move_files(&arriving, directory)?;
        fs::remove_dir_all(&arriving)?;
        Directory(directory.into()).sync_names()
    };
    finish().map_err(|error| {
        failed_at(&directory.display(), "move the files of the new group into", error)
    })
}

/// Returns `name`, with a number appended if it is taken.
fn unused_name(directory: &Path, name: &str) -> String {
    let (mut unused, mut number) = (name.to_owned(), 1);
    while directory.join(&unused).symlink_metadata().is_ok() {
        number += 1;
        unused = format!("{name}-{number}");
    }
    unused
}

fn return_foreign_files(aside: &Path, directory: &Path) -> io::Result<()> {
    let own = Directory(aside.into()).list()?;
    for entry in fs::read_dir(aside)? {
        let name = entry?.file_name();
        if own.iter().all(|it| name != **it) && directory.join(&name).symlink_metadata().is_err() {
            // A foreign file that cannot be moved must not keep the replica from starting.
            let _ = fs::rename(aside.join(&name), directory.join(&name));
        }
    }
    Ok(())
}

fn rename(from: &Path, directory: &Path, name: &str) -> io::Result<()> {
    fs::rename(from, directory.join(name))?;
    Directory(directory.into()).sync_names()
}

fn move_files(from: &Path, to: &Path) -> io::Result<()> {
    let (from, to) = (Directory(from.into()), Directory(to.into()));
    let names = from.list()?;
    if names.is_empty() {
        return Ok(());
    }
    to.create_durably()?;
    for name in names {
        fs::rename(from.0.join(&name), to.0.join(&name))?;
    }
    to.sync_names()?;
    from.sync_names()
}

/// Removes the subdirectories that a replacement has created, except for foreign files in them. The caller
/// holds the lock.
pub(super) fn remove_subdirectories(directory: &Path) -> Result<(), StorageError> {
    // A new group that is half removed must not look complete.
    finish(directory)?;
    let remove = || {
        ignore_not_found(fs::remove_dir_all(directory.join(UNFINISHED)))?;
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_name().to_str().is_some_and(is_aside) && entry.file_type()?.is_dir() {
                Directory(entry.path()).remove_all()?;
                if fs::read_dir(entry.path())?.next().is_none() {
                    fs::remove_dir(entry.path())?;
                }
            }
        }
        Ok(())
    };
    remove().map_err(|error| failed_at(&directory.display(), "remove directories from", error))
}

fn is_aside(name: &str) -> bool {
    let numbers = name.strip_prefix(ASIDE).and_then(|rest| rest.strip_prefix('e'));
    numbers.is_some_and(|it| it.split('-').all(|number| number.parse::<u64>().is_ok()))
}
