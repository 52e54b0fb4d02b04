//! The marker file `unflushed`, which exists while the log may hold writes that were not fsynced. Such writes
//! survive in the page cache until the machine reboots or the volume is unmounted, so it names both.
//!
//! Format 1 is the boot id alone. Format 2 has three lines: `unflushed 2`, the boot id and the mount.

use super::{files::Files, names::UNFLUSHED};
use std::{fs, io};

pub(super) const UNTRUSTED: &str =
    "the machine may have crashed before all writes were fsynced, or the volume was unmounted";

/// The boot and the mount that hold the page cache. Either may be unknown.
#[derive(Clone, Copy, Default)]
pub(super) struct Cache<'a>(pub(super) Option<&'a str>, pub(super) Option<&'a str>);

impl Cache<'_> {
    pub(super) fn text(self) -> Option<String> {
        Some(format!("unflushed 2\n{}\n{}\n", self.0?, self.1?))
    }
}

/// Returns whether the log is complete: all writes were fsynced, or the page cache still has them.
pub(super) fn is_trusted(
    files: &dyn Files,
    names: &[String],
    cache: Cache<'_>,
) -> io::Result<bool> {
    if !names.iter().any(|name| name == UNFLUSHED) {
        return Ok(true);
    }
    let file = files.open(UNFLUSHED)?;
    let mut found = vec![0; file.len()?.min(256) as usize];
    file.read_at(0, &mut found)?;
    Ok([cache.0, cache.text().as_deref()]
        .into_iter()
        .flatten()
        .any(|text| text.as_bytes() == found))
}

/// Creates the marker. Only its name must be durable: after a crash, no contents can match the new cache.
pub(super) fn set(files: &dyn Files, cache: Cache<'_>) -> io::Result<()> {
    let file = files.create(UNFLUSHED)?;
    file.write_at(0, cache.text().unwrap_or_default().as_bytes())?;
    files.sync_names()
}

/// Removes the marker, once everything is fsynced.
pub(super) fn clear(files: &dyn Files, cache: Cache<'_>) -> io::Result<()> {
    match files.remove(UNFLUSHED) {
        Ok(()) => files.sync_names().inspect_err(|_| {
            // If the marker were gone from the cache but still on disk, it would reappear after a crash and
            // invalidate the log.
            let _ = set(files, cache);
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
        let _ = set(files, Cache::default());
    }
}

/// Returns the machine's boot id, if the system has one.
pub(super) fn boot() -> Option<String> {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned()).filter(|id| !id.is_empty())
}
