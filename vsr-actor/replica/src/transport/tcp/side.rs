//! The two ends of a connection.

use serde::Serialize;

/// One of the two ends of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Side {
    /// The local end.
    Here,
    /// The remote end.
    There,
}

impl Side {
    /// Returns `here` or `there`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Here => "here",
            Self::There => "there",
        }
    }
}
