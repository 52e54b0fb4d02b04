//! Keeps a future that is dropped halfway from looking like a success.

use super::Traced;
use crate::TraceContext;
use std::thread;

/// The span of a future. It fails if it is dropped before its [`end`](Self::end), so drop it before its `tracing` span.
#[derive(Debug)]
pub struct Awaited {
    traced: Traced,
    has_ended: bool,
}

impl Awaited {
    /// Wraps a span that has begun.
    pub fn new(traced: Traced) -> Self {
        Self { traced, has_ended: false }
    }

    /// Returns the context for the children of this span.
    pub fn trace(&self) -> TraceContext {
        self.traced.trace()
    }

    /// Records the outcome, which is `None` for a success.
    pub fn end(mut self, error_type: Option<&str>) {
        self.has_ended = true;
        if let Some(error_type) = error_type {
            self.traced.fail(error_type);
        }
    }
}

impl Drop for Awaited {
    fn drop(&mut self) {
        if !self.has_ended {
            self.traced.fail(if thread::panicking() { "panic" } else { "interrupted" });
        }
    }
}
