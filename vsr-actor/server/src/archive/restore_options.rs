//! What `--restore-from` and `--restore-until` ask for.

use std::path::PathBuf;
use vsr_actor::archive::{Cut, Keys};

/// The validated settings with which servers restore their group.
#[derive(Clone, Debug)]
pub(crate) struct RestoreOptions {
    /// An archive, a line in one, or a backup.
    pub(crate) from: PathBuf,
    pub(crate) until: Option<Cut>,
    pub(crate) keys: Keys,
}
