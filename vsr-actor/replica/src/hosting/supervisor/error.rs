//! The errors of a supervisor.

use crate::ReplicaError;
use std::{sync::Arc, time::Duration};

/// The reason why a supervisor stopped, or why one of its methods failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SupervisorError {
    /// A child exceeded the restart limit. The supervisor has shut down its other children and stopped.
    #[error(
        "{child} exceeded the limit of {restarts} restarts within {period:?}; its last run {}", end(.error)
    )]
    GivenUp {
        /// The name of the child.
        child: Arc<str>,
        /// The number of restarts within the period.
        restarts: u32,
        /// The value of [`SupervisorConfig::period`](crate::SupervisorConfig::period).
        period: Duration,
        /// The error of the child's last run or start, or `None` if it stopped normally.
        error: Option<ReplicaError>,
    },
    /// A child did not shut down before the timeout, and was aborted as in a crash.
    #[error("{child} did not shut down within {timeout:?} and was aborted")]
    ShutdownTimedOut {
        /// The name of the child.
        child: Arc<str>,
        /// The value of [`SupervisorConfig::shutdown_timeout`](crate::SupervisorConfig::shutdown_timeout).
        timeout: Duration,
    },
    /// The child has stopped and will not be restarted.
    #[error("{child} has stopped permanently{}", last_error(.error))]
    ChildEnded {
        /// The name of the child.
        child: Arc<str>,
        /// The most recent error with which the child stopped or failed to start, or `None` if it never
        /// failed.
        error: Option<ReplicaError>,
    },
    /// The supervisor is shutting down or has stopped, and starts no more children.
    #[error("the supervisor has stopped")]
    Ended,
}

fn end(error: &Option<ReplicaError>) -> String {
    error.as_ref().map_or_else(|| "ended normally".to_owned(), |error| format!("failed: {error}"))
}

fn last_error(error: &Option<ReplicaError>) -> String {
    error.as_ref().map(|error| format!("; its most recent error was: {error}")).unwrap_or_default()
}
