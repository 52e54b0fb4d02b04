//! The file in which a replica without data remembers that its group exists.
//!
//! The record names a group only once the replica is a member. Without this file, replicas that wait to be
//! admitted would forget the group at a restart, and found an empty one if the last member with data started
//! on an unmounted volume. The file has no effect once the directory holds a group, and the log ignores it.

use std::{
    fs::File,
    io::{self, Write as _},
    path::{Path, PathBuf},
};
use vsr_actor::{ReplicaError, StorageError};

const TEXT: &str = "This replica has learned that its group exists, so it does not found a new one.\n\
    Delete this file only to give up the data of that group.\n";

pub(super) fn path(data: &Path) -> PathBuf {
    data.join("group-exists")
}

pub(super) fn exists(data: &Path) -> Result<bool, ReplicaError> {
    path(data).try_exists().map_err(|error| failed("read", &path(data), &error))
}

/// Only its name counts, so a torn write does no harm.
pub(super) fn write(data: &Path) -> Result<(), ReplicaError> {
    write_durably(&path(data), TEXT)
}

pub(super) fn write_durably(path: &Path, text: &str) -> Result<(), ReplicaError> {
    let write = || {
        let mut file = File::create(path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;

        // Other systems cannot open a directory for an fsync.
        let absolute = std::path::absolute(path)?;
        match absolute.parent().filter(|_| cfg!(unix)) {
            Some(directory) => File::open(directory)?.sync_all(),
            None => Ok(()),
        }
    };
    write().map_err(|error| failed("write", path, &error))
}

pub(super) fn failed(verb: &str, path: &Path, error: &io::Error) -> ReplicaError {
    StorageError::new(format!("cannot {verb} {}: {error}", path.display())).into()
}
