//! Turns the panic of a callback into the error of its replica.

use super::ReplicaError;
use crate::util::panics::caught;

/// Calls a user callback, and returns its panic as a `ReplicaError`.
#[inline]
pub(crate) fn called<T>(
    callback: &'static str,
    code: impl FnOnce() -> T,
) -> Result<T, ReplicaError> {
    caught(code).map_err(|reason| ReplicaError::Callback { callback, reason })
}
