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
    path(data).try_exists().map_err(|error| failed("read", data, &error))
}

/// Creates the file durably. Only its name counts, so a torn write does no harm.
pub(super) fn write(data: &Path) -> Result<(), ReplicaError> {
    let write = || {
        let mut file = File::create(path(data))?;
        file.write_all(TEXT.as_bytes())?;
        file.sync_all()?;
        // Other systems cannot open a directory for an fsync.
        if cfg!(unix) { File::open(data)?.sync_all() } else { Ok(()) }
    };
    write().map_err(|error| failed("write", data, &error))
}

fn failed(verb: &str, data: &Path, error: &io::Error) -> ReplicaError {
    StorageError::new(format!("cannot {verb} {}: {error}", path(data).display())).into()
}
