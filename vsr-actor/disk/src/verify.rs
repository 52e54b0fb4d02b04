//! Checks the records of a stopped replica without changing its directory.

use crate::{Checkpoint, DirectoryEngineSet, EngineError, EngineSet, RecordsConfig};
use std::{io::Read, path::Path, sync::Arc};
use tempfile::TempDir;

/// Each block is read once, so a larger cache would not help.
const CACHE_BYTES: u64 = 8 << 20;

/// Reads all records that an encoded checkpoint needs from the engine set in `directory`, and every byte of their
/// files. Opening an engine deletes unfinished files, so this opens links in a temporary directory.
///
/// # Errors
/// [`EngineError::Damaged`] names the first damage. After any other error, the records may be intact.
pub fn verify_records(directory: &Path, checkpoint: &mut dyn Read) -> Result<(), EngineError> {
    let scratch = scratch_directory()?;
    let links = scratch.path().join("records");
    let engine_set = Arc::new(DirectoryEngineSet::new(links.clone()));
    engine_set
        .link_from(directory)
        .map_err(|source| EngineError::Io { directory: directory.into(), source })?;

    verify(engine_set, checkpoint).map_err(|error| error.moved(&links, directory))
}

/// A container with a read-only root has no temporary directory, but it has shared memory.
fn scratch_directory() -> Result<TempDir, EngineError> {
    tempfile::tempdir().or_else(|source| {
        let failed = EngineError::Io { directory: std::env::temp_dir(), source };
        tempfile::tempdir_in("/dev/shm").map_err(|_| failed)
    })
}

fn verify(
    engine_set: Arc<DirectoryEngineSet>,
    checkpoint: &mut dyn Read,
) -> Result<(), EngineError> {
    let config = RecordsConfig { engine_set: engine_set.clone(), cache_bytes: CACHE_BYTES };
    let records = Checkpoint::open(&config, checkpoint, false)?.records().clone();

    let (.., mut scan) = records.scan_all(u64::MAX).map_err(|_| EngineError::Closed)?;
    let scanned = scan.find_map(Result::err);
    drop(scan);
    records.close();

    // The checksums name a damaged file, and also cover the blocks that a scan skips.
    engine_set.verify_files(records.name())?;

    // The records keep a copy of the error.
    drop(records);
    scanned.map_or(Ok(()), |error| Err(Arc::into_inner(error).unwrap_or(EngineError::Closed)))
}
