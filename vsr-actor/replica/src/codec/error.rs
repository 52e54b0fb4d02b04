//! Errors of encoding and decoding.

use super::nesting::with_remedy;
use std::{any::type_name, io};

/// Bytes that cannot be decoded as the requested type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode {wanted}: {why}")]
pub struct PayloadError {
    /// The name of the requested type.
    pub wanted: &'static str,
    /// The cause.
    pub why: String,
}

impl PayloadError {
    pub(crate) fn of<T>(why: String) -> Self {
        Self { wanted: type_name::<T>(), why }
    }
}

/// A state that cannot be restored from its snapshot, so the snapshot must not replace the log.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot take a snapshot of {state}, because it could not be restored (the log is kept): {}",
    with_remedy(why, remedy)
)]
pub(crate) struct UnreadableState {
    state: &'static str,
    pub(super) why: String,
    pub(super) remedy: &'static str,
}

impl UnreadableState {
    pub(super) fn of<T>(why: String, remedy: &'static str) -> Self {
        Self { state: type_name::<T>(), why, remedy }
    }
}

impl From<UnreadableState> for io::Error {
    fn from(error: UnreadableState) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Returns the error for a snapshot that does not contain a `T`.
pub(super) fn invalid_snapshot<T>(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, PayloadError::of::<T>(why).to_string())
}
