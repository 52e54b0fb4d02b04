//! The versions that a binary compares with those of stored values.

use super::indexes::Migration;
use serde::{Deserialize, Serialize};

/// The version of the binaries that have computed all results since a time. It is stored since format 7.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Writer {
    pub(in crate::actors) version: u32,
    pub(in crate::actors) since: u64,
}

/// The versions that decide how an actor is loaded.
#[derive(Clone, Copy, Default)]
pub(in crate::actors) struct Versions {
    /// That of this binary.
    pub(in crate::actors) binary: u32,
    pub(in crate::actors) active: u32,
    /// The latest migration that has begun, or that this binary is about to begin.
    pub(in crate::actors) migration: Migration,
}

impl Versions {
    /// Returns the version that was active before that of this binary.
    pub(in crate::actors) fn predecessor(self) -> u32 {
        if self.binary > self.active { self.active } else { self.migration.from }
    }
}
