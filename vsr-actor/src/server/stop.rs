//! The reason why an actor stops.

use std::fmt;

/// Why an actor stops. Any error converts into it, so that `?` works in
/// [`VsrServer::init`](crate::VsrServer::init).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stop {
    /// Its work is done. From `init`: there is nothing to do here, and the start is refused without a fault.
    Normal,
    /// Its owner shut it down.
    Shutdown,
    /// Something failed.
    Failed(String),
}

impl Stop {
    /// A failure, in words.
    pub fn because(reason: impl fmt::Display) -> Self {
        Self::Failed(reason.to_string())
    }

    /// Whether nothing failed.
    #[must_use]
    pub fn is_normal(&self) -> bool {
        !matches!(self, Self::Failed(_))
    }
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Normal => f.write_str("its work is done"),
            Self::Shutdown => f.write_str("it was shut down"),
            Self::Failed(reason) => f.write_str(reason),
        }
    }
}

impl<E: std::error::Error> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::because(&error)
    }
}
