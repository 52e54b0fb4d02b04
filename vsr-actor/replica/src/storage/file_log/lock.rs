//! Locks a directory for one replica. The operating system releases the lock when the process exits.

use super::{
    engine_set_at,
    files::{failed_at, owner_only},
    names::ACTOR_RECORDS,
};
use crate::StorageError;
use std::{
    fs::{File, TryLockError},
    io,
    path::Path,
    thread,
    time::{Duration, Instant},
};

pub(super) const NAME: &str = "lock";

/// How long to wait for the lock. A log that was dropped holds it for at most one more fsync.
const PATIENCE: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(5);

/// Holds the lock until it is dropped.
#[derive(Debug)]
pub(super) struct Lock(#[expect(dead_code, reason = "closing the file unlocks it")] File);

/// Takes the lock for writing. May block.
pub(super) fn take(directory: &Path) -> Result<Lock, StorageError> {
    let path = directory.join(NAME);
    let file = owner_only().create(true).truncate(false).open(&path);
    let file = file.map_err(|error| failed_at(&path.display(), "open", error))?;
    wait(&|| file.try_lock(), directory, "stop it, or give this replica another directory")
        .map(|()| Lock(file))
}

/// Takes the lock for reading, which needs no write access. Returns `None` if there is no lock file: then no
/// replica runs here.
pub(super) fn share(directory: &Path) -> Result<Option<Lock>, StorageError> {
    let path = directory.join(NAME);
    match File::open(&path) {
        Ok(file) => {
            wait(&|| file.try_lock_shared(), directory, "stop it first").map(|()| Some(Lock(file)))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed_at(&path.display(), "open", error)),
    }
}

/// Waits for the commits and compactions of a stopped replica, which continue after it has released the lock.
pub(super) fn wait_for_engines(directory: &Path) -> Result<(), StorageError> {
    let Some(engine_set) = engine_set_at(directory.join(ACTOR_RECORDS)) else { return Ok(()) };
    let check = || if engine_set.is_in_use() { Err(TryLockError::WouldBlock) } else { Ok(()) };
    wait(&check, directory, "try again when it has finished writing its actors")
}

fn wait(
    try_lock: &dyn Fn() -> Result<(), TryLockError>,
    directory: &Path,
    advice: &str,
) -> Result<(), StorageError> {
    let until = Instant::now() + PATIENCE;
    loop {
        match try_lock() {
            Ok(()) => return Ok(()),
            Err(TryLockError::WouldBlock) if Instant::now() < until => thread::sleep(PAUSE),
            Err(TryLockError::WouldBlock) => {
                let what = format!(
                    "{} is in use by another replica or process: {advice}",
                    directory.display()
                );
                return Err(StorageError::new(what));
            }
            Err(TryLockError::Error(error)) => {
                return Err(failed_at(&directory.join(NAME).display(), "lock", error));
            }
        }
    }
}
