//! Reads the data that a new group starts from, and prepares its directory (rule R10).

use super::{
    FileLog, Inspection,
    files::{Directory, failed_at},
    lock,
    names::{ACTOR_RECORDS, TYPES, is_snapshot},
    opening,
    replacement::{self, Replacement},
};
use crate::{ReplicaError, StorageError, codec::Description, storage::types_file};
use std::{
    fs,
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::Arc,
};
use vsr_core::{Record, Restored};

impl FileLog {
    /// Returns whether a [`force`](Self::force), [`force_from`](Self::force_from) or [`seed`](Self::seed) has
    /// left work undone.
    ///
    /// If there is a [`record`](Self::record), the new group is complete, and the next start or `force` moves
    /// its files into place. Otherwise no replica starts in the directory until the call is repeated.
    ///
    /// # What an interruption leaves
    /// Each of the three builds the new group in the subdirectory `forced.new`, and renames that to
    /// `forced.whole`. This rename is the commit point. The old files then move to
    /// `before-e<epoch>`, and the new ones take their place.
    ///
    /// - **A force, before the commit point:** this method returns `false`. The next start runs the
    ///   old replica, and removes `forced.new`. Repeat the force.
    /// - **A restore or a seed, before the commit point:** this method returns `true`. The next
    ///   start fails with `a restore or seed into … did not finish`. Repeat the call, or empty the
    ///   directory.
    /// - **Any of them, after the commit point:** this method returns `true`. The next start moves
    ///   the remaining files, and runs the new group. You need not do anything.
    ///
    /// A failed write counts as an interruption. A source that cannot be read does not.
    #[must_use]
    pub fn is_interrupted(&self) -> bool {
        replacement::is_pending(&self.directory) || replacement::is_unfinished(&self.directory)
    }

    /// Locks the directory, lets `read` examine its data, and begins to replace it. Breaks with the new record if
    /// it has only completed an interrupted replacement.
    pub(crate) fn begin_in_place<T>(
        &self,
        read: impl FnOnce(Restored, Description) -> Result<T, ReplicaError>,
    ) -> Result<ControlFlow<Record, (T, Replacement)>, ReplicaError> {
        let lock = lock::take(&self.directory)?;
        if replacement::is_pending(&self.directory) {
            replacement::finish(&self.directory)?;
            if let Some(record) = self.record()? {
                return Ok(ControlFlow::Break(record));
            }
        }
        let (restored, description) = self.described(self.look()?)?;
        Ok(ControlFlow::Continue((
            read(restored, description)?,
            Replacement::begin(&self.directory, lock)?,
        )))
    }

    pub(crate) fn begin_in_empty_directory(&self) -> Result<Replacement, StorageError> {
        let (directory, shown) =
            (Arc::new(Directory(self.directory.clone())), self.directory.display());
        directory
            .create_durably()
            .map_err(|error| failed_at(&shown, "create the directory", error))?;
        let lock = lock::take(&self.directory)?;
        let in_use = || {
            let what = format!("{shown} is already in use: give the new group an empty directory");
            StorageError::new(what).for_a_person()
        };
        if self.record()?.is_some() {
            return Err(in_use());
        }
        // The mark precedes the opening, which writes files and takes long enough to be interrupted.
        let was_interrupted = self.is_interrupted();
        let replacement = Replacement::begin(&self.directory, lock)?;
        // Opening refuses a log whose record is missing, so only leftovers of a first start are removed
        // below.
        let opened = opening::open(directory.clone(), self.options());
        // The opening may complete the first write of a replica that has never entered a group.
        let membership =
            opened.map(|opened| opened.restored.record.and_then(|record| record.membership));
        if let Err(error) = membership.and_then(|found| found.map_or(Ok(()), |_| Err(in_use()))) {
            if !was_interrupted {
                replacement.abandon();
            }
            return Err(error);
        }
        directory.remove_all().map_err(|error| failed_at(&shown, "remove files from", error))?;
        Ok(replacement)
    }

    /// Reads a backup, a snapshot file or a replica's directory. A pipe is copied into `scratch` first.
    pub(crate) fn read_copy(
        from: &Path,
        scratch: &Path,
    ) -> Result<(Restored, Description), StorageError> {
        if from.is_dir() {
            let copy = Self::new(from);
            return copy.described(copy.inspect_with(|found| found)?);
        }
        Self::inspect_snapshot(from, scratch)
    }

    /// For `vsr-server`: returns the only snapshot of a group that was just created. It can be read like a backup.
    #[doc(hidden)]
    pub fn first_snapshot(&self) -> Result<PathBuf, StorageError> {
        let failed = |error| failed_at(&self.directory.display(), "read", error);
        for entry in fs::read_dir(&self.directory).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            if is_snapshot(&entry.file_name().to_string_lossy()) {
                return Ok(entry.path());
            }
        }
        Err(StorageError::new(format!("{} has no snapshot", self.directory.display())))
    }

    /// Returns the records of actors that belong to a replica's directory, or to a snapshot file in one.
    pub(crate) fn engine_set_of(from: &Path) -> Option<Arc<dyn vsr_disk::EngineSet>> {
        let directory = if from.is_dir() { from } else { from.parent()? };
        super::engine_set_at(replacement::current_path(directory, ACTOR_RECORDS))
    }

    fn described(
        &self,
        found: Option<Inspection>,
    ) -> Result<(Restored, Description), StorageError> {
        let description = types_file::read(&replacement::current_path(&self.directory, TYPES))?;
        Ok((found.map(Inspection::into_restored).unwrap_or_default(), description))
    }
}
