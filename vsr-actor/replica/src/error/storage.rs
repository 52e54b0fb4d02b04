//! The error of a storage.

use std::{error::Error, fmt, sync::Arc};

/// An error of a [`LogStorage`](crate::LogStorage).
#[derive(Clone)]
pub struct StorageError {
    pub(crate) what: String,
    source: Option<Arc<dyn Error + Send + Sync>>,
    needs_a_person: bool,
}

impl StorageError {
    /// Creates an error with a message that describes what failed.
    pub fn new(what: impl Into<String>) -> Self {
        Self { what: what.into(), source: None, needs_a_person: false }
    }

    /// Creates an error with a message and its cause.
    pub fn caused_by(what: impl Into<String>, source: impl Error + Send + Sync + 'static) -> Self {
        Self { what: what.into(), source: Some(Arc::new(source)), needs_a_person: false }
    }

    /// Marks the error as one that needs an operator: a restart would fail in the same way.
    #[must_use]
    pub fn for_a_person(self) -> Self {
        Self { needs_a_person: true, ..self }
    }

    /// Returns whether an operator must fix the cause before a restart can succeed. A supervisor can use this
    /// to stop retrying.
    #[must_use]
    pub fn needs_a_person(&self) -> bool {
        self.needs_a_person
    }
}

impl fmt::Debug for StorageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StorageError")
            .field("what", &self.what)
            .field("source", &self.source)
            .finish()
    }
}

impl fmt::Display for StorageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}

impl Error for StorageError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.source.as_deref().map(|source| source as &(dyn Error + 'static))
    }
}
