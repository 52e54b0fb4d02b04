//! `vsr-kv inspect`, `vsr-kv force` and `vsr-kv restore`: commands for the directory of a stopped replica.

use crate::app;
pub use vsr_server::offline::{Force, OfflineError, Restore, inspect};

/// Makes a replica a group of one. Returns the next steps for the operator.
///
/// # Errors
/// See [`OfflineError`].
pub async fn force(flags: Force) -> Result<String, OfflineError> {
    app::server().force(flags).await
}

/// Creates a group of one from a backup. Returns the next steps for the operator.
///
/// # Errors
/// See [`OfflineError`].
pub async fn restore(flags: Restore) -> Result<String, OfflineError> {
    app::server().restore(flags).await
}
