//! The types with which `actors send` sends one message, or the lines of a file.

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The most lines of one request.
pub(crate) const BATCH_LINES_MAX: usize = 1000;

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Call {
    pub(crate) type_name: String,
    pub(crate) key: String,
    pub(crate) message: String,
    pub(crate) idempotency_key: Option<String>,
}

/// What the command must know about the group to check its file.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Terms {
    pub(crate) message_bytes_max: u64,
    pub(crate) idempotency_retention: Duration,
    pub(crate) active_version: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Line {
    pub(crate) number: u64,
    pub(crate) key: String,
    /// As JSON.
    pub(crate) message: String,
    pub(crate) idempotency_key: String,
}

/// What has become of one line.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Fate {
    Handled,
    /// It was accepted earlier, and has changed nothing now.
    Repeated,
    /// The handler has returned this `Err`, as JSON.
    Refused(String),
    /// Waiting does not help.
    Failed(String),
    /// The group cannot take it now, and has not handled it.
    Postponed(String),
    /// The group has not answered in time.
    Unknown(String),
}
