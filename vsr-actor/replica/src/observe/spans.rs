//! The tracing spans of a request: one on the client, and one where the operation is executed.

use super::{SpanId, TraceId};
use crate::util::random::entropy;
use std::sync::Arc;
use tracing::{Level, Span};
use vsr_core::{OpNumber, TraceContext, ViewNumber};

/// The client's span `vsr.request`, which lasts from the call to the reply.
#[derive(Debug)]
pub(crate) struct RequestSpan {
    span: Span,
    /// The context that is sent with the request: the caller's, or else a new one.
    pub(crate) trace: Option<Arc<TraceContext>>,
}

impl RequestSpan {
    /// Returns `None` if no subscriber wants the span. It is boxed to keep the future of every request small.
    #[inline]
    pub(crate) fn new(trace: Option<&Arc<TraceContext>>) -> Option<Box<Self>> {
        Self::is_wanted().then(|| Box::new(Self::begin(trace)))
    }

    #[inline]
    pub(crate) fn is_wanted() -> bool {
        tracing::enabled!(target: "vsr::request", Level::DEBUG)
    }

    fn begin(trace: Option<&Arc<TraceContext>>) -> Self {
        let trace = trace.cloned().or_else(fresh);
        let ids = trace.as_ref().map(|trace| (TraceId(trace.trace_id()), SpanId(trace.span_id())));
        let (trace_id, span_id) = ids.unzip();
        let span = tracing::debug_span!(
            target: "vsr::request",
            "vsr.request",
            trace_id = trace_id.map(|id| id.to_string()),
            span_id = span_id.map(|id| id.to_string()),
        );
        Self { span, trace }
    }

    /// Runs `code` inside the span.
    pub(crate) fn in_scope<T>(&self, code: impl FnOnce() -> T) -> T {
        self.span.in_scope(code)
    }
}

fn fresh() -> Option<Arc<TraceContext>> {
    let trace_id = u128::from(entropy()) << 64 | u128::from(entropy());
    TraceContext::new(trace_id, entropy(), TraceContext::SAMPLED).map(Arc::new)
}

/// Returns the span for executing a traced operation. It contains whatever the state machine logs.
pub fn commit_span(trace: TraceContext, op: OpNumber, view: ViewNumber) -> Span {
    tracing::debug_span!(
        target: "vsr::trace",
        "vsr.commit",
        trace_id = %TraceId(trace.trace_id()),
        span_id = %SpanId(trace.span_id()),
        op = op.0,
        view = view.0,
    )
}

/// Returns the span of an attempt at an effect that a traced call has led to.
pub fn effect_span(trace: TraceContext, name: &str, key: &str, attempt: u32) -> Span {
    tracing::debug_span!(
        target: "vsr::trace",
        "vsr.effect",
        trace_id = %TraceId(trace.trace_id()),
        span_id = %SpanId(trace.span_id()),
        name,
        key,
        attempt,
    )
}
