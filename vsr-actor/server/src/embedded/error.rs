//! The error of an embedded replica.

use crate::{Program, ServeError, program::error_message};
use std::{error::Error, fmt, process::ExitCode};

/// Why an embedded replica did not start, or has stopped. Its text names the application's own flags and commands.
#[non_exhaustive]
pub struct EmbeddedError {
    reason: Box<ServeError>,
    text: String,
}

impl EmbeddedError {
    pub(super) fn new(program: &Program, reason: ServeError) -> Self {
        let mut text = error_message(&reason);
        if let Some(advice) = reason.advice() {
            text = format!("{text}\n{advice}");
        }

        let text = match reason {
            // These errors quote keys and values in backticks, which are not commands.
            ServeError::Options(_) => program.with_flag_prefix(&text, &[]),
            _ => program.message(&text),
        };
        Self { reason: Box::new(reason), text }
    }

    /// Returns the error as `serve` has it.
    #[must_use]
    pub fn reason(&self) -> &ServeError {
        &self.reason
    }

    /// Returns the [exit code](ServeError::exit_code) that tells a service manager whether a restart may help.
    pub fn exit_code(&self) -> ExitCode {
        self.reason.exit_code()
    }
}

impl fmt::Display for EmbeddedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Also the text, because a `main` that returns the error prints this.
impl fmt::Debug for EmbeddedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Error for EmbeddedError {}
