//! The functions of `enabled.rs`, for a build without OpenTelemetry.
#![expect(missing_docs, reason = "`enabled.rs` documents the same items")]

use tracing::Span;
use vsr_core::TraceContext;

#[inline]
pub fn current_trace() -> Option<TraceContext> {
    None
}

#[inline]
pub fn keep_out_of_traces(_: &Span) {}

/// It has no value, so the compiler removes all code that would use one.
#[derive(Debug)]
pub enum Traced {}

impl Traced {
    #[inline]
    pub fn begin(_: &Span, _: Option<TraceContext>) -> Option<Self> {
        None
    }

    pub fn trace(&self) -> TraceContext {
        match *self {}
    }

    pub fn is_recording(&self) -> bool {
        match *self {}
    }

    pub fn rename(&self, _: String) {}

    pub fn set(&self, _: &'static str, _: &str) {}

    pub fn link(&self, _: TraceContext) {}

    pub fn end(&self) {}

    pub fn fail(&self, _: &str) {}
}
