//! What a group knows about the time that its last restore has lost. **This is not a public API.**

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::collections::BTreeMap;

/// Describes the last restore or force. Times are in nanoseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LastRestore {
    /// When the restored data ends.
    pub data_end: u64,
    /// `None` unless the data has come from an archive.
    pub archived: Option<Archived>,
}

/// What an archive has recorded after the cut of a restore. It is stored in bincode, since format 8.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Archived {
    /// The directory or the URL of the archive.
    pub archive: String,
    /// Its line.
    pub line: String,
    /// The last operation that was restored.
    pub cut_op: u64,
    /// The last operation that was read.
    pub end_op: u64,
    /// Its time.
    pub end_time: u64,
    /// From this time on, receivers may have heard of work that the archive lacks. `None` if it lacks none.
    pub unknown_since: Option<u64>,
    /// Whether that time is only what the lost group had no chance to write. After a graceful stop, that is nothing.
    pub is_last: bool,
    /// The sagas of the restored data that have gone on after the cut. They ask.
    pub continued_sagas: u64,
    /// The sagas that have begun after the cut, and may have reached a receiver. They ask too.
    pub later_sagas: u64,
    /// Those that have begun after the cut, and have reached none. A start under one of their keys asks.
    pub harmless_sagas: u64,
    /// The number of effects and steps after the cut that no question shows, by their name. The restore has held each name.
    pub other_effects: BTreeMap<SmolStr, u64>,
}

impl LastRestore {
    /// Returns the time from which only the receivers know what the lost group has sent them.
    #[must_use]
    pub fn unknown_since(&self) -> Option<u64> {
        self.archived.as_ref().map_or(Some(self.data_end), |archived| archived.unknown_since)
    }
}
