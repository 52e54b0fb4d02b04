//! Why an archive cannot be read or written.

/// Says what has failed, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
#[non_exhaustive]
pub struct ArchiveError {
    /// Whether a repeat, or another object, may help.
    pub cause: Cause,
    text: String,
}

/// The kind of an [`ArchiveError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// A request has failed, and may succeed later.
    Unavailable,
    /// An object is missing, too large or corrupt.
    Damaged,
    /// An operator must change a setting, a credential or the command.
    Refused,
}

pub(super) type Result<T, E = ArchiveError> = std::result::Result<T, E>;

impl ArchiveError {
    /// Creates an error. `text` must not contain a credential.
    pub fn new(cause: Cause, text: impl Into<String>) -> Self {
        Self { cause, text: text.into() }
    }

    pub(super) fn refused(text: impl Into<String>) -> Self {
        Self::new(Cause::Refused, text)
    }

    /// `fault` completes a sentence that begins with the object.
    pub(super) fn damaged(name: &str, fault: impl std::fmt::Display) -> Self {
        Self::new(Cause::Damaged, format!("the archive is damaged: {name} {fault}"))
    }

    /// Adds a sentence.
    pub(super) fn and(self, advice: &str) -> Self {
        Self { text: format!("{}. {advice}", self.text), ..self }
    }
}
