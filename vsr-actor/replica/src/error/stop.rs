//! The reason why a server stops.

use std::fmt;

/// Why a server stops. Any error converts into it, so that `?` works in
/// [`VsrServer::init`](crate::VsrServer::init).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stop {
    /// The server has finished its work. Returned from `init`, it means that the server has nothing to do: the
    /// replica does not start, and a supervisor does not count that as a failure.
    Normal,
    /// The replica was shut down.
    Shutdown,
    /// The server or its replica failed, for the given reason.
    Failed(String),
}

impl Stop {
    /// Creates a [`Failed`](Self::Failed) with the given reason.
    pub fn because(reason: impl fmt::Display) -> Self {
        Self::Failed(reason.to_string())
    }

    /// Returns `true` unless this is a failure.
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
