//! The errors of engines, checkpoints and streams.

use std::{
    io,
    path::{Path, PathBuf},
};

/// Why an [`Engine`](crate::Engine) has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EngineError {
    /// The disk or a quota is full. The engine has freed what the failed write had taken.
    #[error("there is no space left for {directory}: free some, or enlarge the disk")]
    Full {
        /// The engine's directory.
        directory: PathBuf,
    },
    /// A file is missing, or does not hold what was written.
    #[error("the records in {directory} are damaged: {reason}")]
    Damaged {
        /// The engine's directory.
        directory: PathBuf,
        /// What was found.
        reason: String,
    },
    /// The operating system has reported another error, which may pass.
    #[error("cannot read or write the records in {directory}")]
    Io {
        /// The engine's directory.
        directory: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// A checkpoint or a stream could not be read from its file, which may pass.
    #[error("cannot read a checkpoint or a stream of records")]
    Source(#[source] io::Error),
    /// A checkpoint or a stream has an unknown format, or is incomplete.
    #[error("cannot read the stored records: {0}")]
    Unreadable(String),
    /// A failed write, or the end of the engine, has closed the files that this read needs.
    #[error(
        "the records were closed during a read, after a failed write or to free their space: start it again"
    )]
    Closed,
}

impl EngineError {
    /// Returns whether the same call may succeed later.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        !matches!(self, Self::Damaged { .. } | Self::Unreadable(_))
    }

    /// Makes damage that was found through links in `from` name the files in `to`.
    #[must_use]
    pub fn moved(self, from: &Path, to: &Path) -> Self {
        let Self::Damaged { directory, reason } = self else { return self };
        let directory = match directory.strip_prefix(from) {
            Ok(rest) => to.iter().chain(rest).collect(),
            Err(_) => directory,
        };
        let reason = reason.replace(&*from.to_string_lossy(), &to.to_string_lossy());
        Self::Damaged { directory, reason }
    }

    /// Tells wrong bytes in a checkpoint or a stream from a failed read.
    pub(crate) fn of_source(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                Self::Unreadable(error.to_string())
            }
            _ => Self::Source(error),
        }
    }
}

pub(crate) fn invalid(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
