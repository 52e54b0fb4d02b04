//! The file in which the founder of a restore remembers that it has yet to admit the other servers.

use crate::serve::marker::{failed, write_durably};
use std::{
    fs, io,
    path::{Path, PathBuf},
};
use vsr_actor::ReplicaError;

fn path(data: &Path) -> PathBuf {
    data.join("restoring")
}

/// It precedes the restored data, so a torn file is written again before it counts.
pub(super) fn begin(data: &Path, fingerprint: u64) -> Result<(), ReplicaError> {
    fs::create_dir_all(data).map_err(|error| failed("create", data, &error))?;
    write_durably(&path(data), &format!("{fingerprint:016x}\n"))
}

pub(in crate::serve) fn is_unfinished(data: &Path) -> bool {
    path(data).exists()
}

/// Returns the fingerprint of the settings with which an unfinished restore has begun.
pub(super) fn fingerprint(data: &Path) -> Result<Option<u64>, ReplicaError> {
    match fs::read_to_string(path(data)) {
        Ok(text) => Ok(u64::from_str_radix(text.trim(), 16).ok()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed("read", &path(data), &error)),
    }
}

pub(super) fn finish(data: &Path) -> Result<(), ReplicaError> {
    if !is_unfinished(data) {
        return Ok(());
    }
    fs::remove_file(path(data)).map_err(|error| failed("remove", &path(data), &error))
}
