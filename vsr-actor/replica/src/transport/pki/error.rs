//! The error for a certificate, key or CRL file that cannot be used.

use std::{
    fmt,
    path::{Path, PathBuf},
};

/// Why a file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileError {
    /// The file.
    pub path: PathBuf,
    /// The cause, and the next step.
    pub reason: String,
}

impl FileError {
    /// Creates an error for the file at `path`.
    pub fn new(path: &Path, reason: impl fmt::Display) -> Self {
        Self { path: path.into(), reason: reason.to_string() }
    }
}
