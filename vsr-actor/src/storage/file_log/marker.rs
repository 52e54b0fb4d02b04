//! Whether the log may hold what was never flushed: a file that is there as long as that is so. It names the boot of the machine, and
//! what the operating system holds of a log survives as long as that.

use super::{files::Files, names::UNFLUSHED};
use std::io;

/// Whether the log can be read as it is: nobody wrote to it without flushing, or the machine was up ever since.
pub(super) fn is_trusted(files: &dyn Files, names: &[String], boot: Option<&str>) -> io::Result<bool> {
    if !names.iter().any(|name| name == UNFLUSHED) {
        return Ok(true);
    }
    let file = files.open(UNFLUSHED)?;
    let mut found = vec![0; file.len()?.min(256) as usize];
    file.read_at(0, &mut found)?;
    Ok(boot.is_some_and(|boot| boot.as_bytes() == found))
}

/// From now on the log may hold what was not flushed. Only the name need survive the machine: what else is in the file then, it is not
/// the boot after that.
pub(super) fn set(files: &dyn Files, boot: Option<&str>) -> io::Result<()> {
    let file = files.create(UNFLUSHED)?;
    file.write_at(0, boot.unwrap_or_default().as_bytes())?;
    files.sync_names()
}

/// All is flushed.
pub(super) fn clear(files: &dyn Files, boot: Option<&str>) -> io::Result<()> {
    match files.remove(UNFLUSHED) {
        Ok(()) => files.sync_names().inspect_err(|_| {
            // Gone for the operating system and there on the disk, it would be forgotten, and cost the log after a crash of the machine.
            let _ = set(files, boot);
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// The operating system has failed to keep what was written without a flush, nobody knows since when: if there was such a time, the log
/// is not trusted any more.
pub(super) fn distrust(files: &dyn Files) {
    if files.open(UNFLUSHED).is_ok() {
        // It is the disk that fails: there is nobody left to tell.
        let _ = set(files, None);
    }
}

/// Names this boot of the machine, where the machine does.
pub(super) fn boot() -> Option<String> {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned()).filter(|id| !id.is_empty())
}
