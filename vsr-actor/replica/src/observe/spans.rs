//! The tracing spans of a request: one on the client, and one where the operation is executed.

use super::{
    SpanId, TraceId,
    otel::{Traced, current_trace},
};
use crate::util::random::entropy;
use std::sync::Arc;
use tracing::{Level, Span, field::Empty};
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
        let span = tracing::debug_span!(target: "vsr::request", "vsr.request", trace_id = Empty, span_id = Empty);
        let parent = trace.map(|trace| **trace).or_else(current_trace);
        let own = Traced::begin(&span, parent).map(|traced| traced.trace());

        let trace = parent.or(own).or_else(fresh);
        if let Some(trace) = trace {
            span.record("trace_id", TraceId(trace.trace_id()).to_string());
            span.record("span_id", SpanId(trace.span_id()).to_string());
        }
        Self { span, trace: trace.map(Arc::new) }
    }

    /// Runs `code` inside the span.
    pub(crate) fn in_scope<T>(&self, code: impl FnOnce() -> T) -> T {
        self.span.in_scope(code)
    }
}

fn fresh() -> Option<TraceContext> {
    let trace_id = u128::from(entropy()) << 64 | u128::from(entropy());
    TraceContext::new(trace_id, entropy(), TraceContext::SAMPLED)
}

/// Returns the span for executing a traced operation. It contains whatever the state machine logs.
pub fn commit_span(trace: TraceContext, op: OpNumber, view: ViewNumber) -> Span {
    let span = tracing::debug_span!(
        target: "vsr::trace",
        "vsr.commit",
        trace_id = %TraceId(trace.trace_id()),
        span_id = %SpanId(trace.span_id()),
        op = op.0,
        view = view.0,
    );
    Traced::begin(&span, Some(trace));
    span
}

/// Returns the span of an attempt at an effect that a traced call has led to.
pub fn effect_span(
    trace: TraceContext,
    name: &str,
    key: impl Fn() -> String,
    attempt: u32,
) -> Span {
    let span = tracing::debug_span!(
        target: "vsr::trace",
        "vsr.effect",
        trace_id = %TraceId(trace.trace_id()),
        span_id = %SpanId(trace.span_id()),
        name,
        key = key(),
        attempt,
    );
    Traced::begin(&span, Some(trace));
    span
}
