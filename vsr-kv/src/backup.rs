//! `vsr-kv backup` and `vsr-kv verify`: save the state of a running group to a file, and check such a file.

use std::path::Path;
pub use vsr_server::backup::{BackupError, fetch as fetch_from};

/// Like [`fetch_from`], without TLS. `password` is the client password, if the replica has one.
///
/// # Errors
/// See [`BackupError`]. No file is left behind after an error.
pub async fn fetch(
    address: &str,
    password: Option<&str>,
    to: &Path,
) -> Result<String, BackupError> {
    fetch_from(address, None, password, to).await
}

/// Reads a whole backup, checks it, and returns a summary of its contents.
///
/// # Errors
/// Fails if the file cannot be read, is damaged, or is not a backup of `vsr-kv`.
pub fn verify(file: &Path) -> Result<String, BackupError> {
    crate::app::server().verify(file)
}
