//! The marker file `unflushed`, which exists while the log may hold writes that were not fsynced. It contains
//! the machine's boot id, because such writes survive in the page cache until the next boot.

use super::{files::Files, names::UNFLUSHED};
use std::io;

/// Returns whether the log is complete: all writes were fsynced, or the machine has not rebooted since.
pub(super) fn is_trusted(files: &dyn Files, names: &[String], boot: Option<&str>) -> io::Result<bool> {
    if !names.iter().any(|name| name == UNFLUSHED) {
        return Ok(true);
    }
    let file = files.open(UNFLUSHED)?;
    let mut found = vec![0; file.len()?.min(256) as usize];
    file.read_at(0, &mut found)?;
    Ok(boot.is_some_and(|boot| boot.as_bytes() == found))
}

/// Creates the marker. Only its name must be durable: after a crash, no contents can match the new boot id.
pub(super) fn set(files: &dyn Files, boot: Option<&str>) -> io::Result<()> {
    let file = files.create(UNFLUSHED)?;
    file.write_at(0, boot.unwrap_or_default().as_bytes())?;
    files.sync_names()
}

/// Removes the marker, once everything is fsynced.
pub(super) fn clear(files: &dyn Files, boot: Option<&str>) -> io::Result<()> {
    match files.remove(UNFLUSHED) {
        Ok(()) => files.sync_names().inspect_err(|_| {
            // If the marker were gone from the cache but still on disk, it would reappear after a crash and
            // invalidate the log.
            let _ = set(files, boot);
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Invalidates the log if the marker exists. Called after an I/O error, which may have lost any write that
/// was not fsynced.
pub(super) fn distrust(files: &dyn Files) {
    if files.open(UNFLUSHED).is_ok() {
        // The disk is failing, and the caller already reports that.
        let _ = set(files, None);
    }
}

/// Returns the machine's boot id, if the system has one.
pub(super) fn boot() -> Option<String> {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned()).filter(|id| !id.is_empty())
}
