//! Converts between the contexts that the log carries and those of OpenTelemetry.

use opentelemetry::{
    Context, KeyValue,
    trace::{SpanContext, Status, TraceContextExt, TraceFlags, TraceState},
};
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;
use vsr_core::TraceContext;

/// Returns the context of the current span, if that belongs to a trace.
pub fn current_trace() -> Option<TraceContext> {
    // The layer attaches the context of each entered span, unless the application has switched that off.
    Context::map_current(trace_of).or_else(|| trace_of(&Span::current().context()))
}

/// Makes a new span serve only the log.
pub fn keep_out_of_traces(span: &Span) {
    // This fails only if no layer would export the span.
    _ = span.set_parent(Context::new().with_telemetry_suppressed());
}

/// The OpenTelemetry side of a `tracing` span. What is set here appears in no log line.
#[derive(Debug)]
pub struct Traced {
    context: Context,
    trace: TraceContext,
}

impl Traced {
    /// Makes a new span a child of `parent`, or else the root of a trace. Returns `None` if no layer exports it.
    pub fn begin(span: &Span, parent: Option<TraceContext>) -> Option<Self> {
        if span.is_disabled() {
            return None;
        }
        span.set_parent(parent.map_or_else(Context::new, context_of)).ok()?;

        let context = span.context();
        let trace = trace_of(&context)?;
        Some(Self { context, trace })
    }

    /// Returns the context for the children of this span.
    pub fn trace(&self) -> TraceContext {
        self.trace
    }

    /// Returns whether the sampler has kept the span.
    pub fn is_recording(&self) -> bool {
        self.context.span().is_recording()
    }

    /// Replaces the name that the span has in `tracing`.
    pub fn rename(&self, name: String) {
        self.context.span().update_name(name);
    }

    /// Adds an attribute.
    pub fn set(&self, key: &'static str, value: &str) {
        self.context.span().set_attribute(KeyValue::new(key, value.to_owned()));
    }

    /// Adds a link to a span of another trace.
    pub fn link(&self, other: TraceContext) {
        self.context.span().add_link(remote(other), Vec::new());
    }

    /// Exports the span now. `tracing` would keep it open for as long as any of its children.
    pub fn end(&self) {
        self.context.span().end();
    }

    /// Marks the span as failed. It gets no description, because the text of an error may quote a payload.
    pub fn fail(&self, error_type: &str) {
        self.set("error.type", error_type);
        self.context.span().set_status(Status::error(""));
    }
}

fn trace_of(context: &Context) -> Option<TraceContext> {
    let span = context.span();
    let ids = span.span_context();
    TraceContext::new(
        u128::from_be_bytes(ids.trace_id().to_bytes()),
        u64::from_be_bytes(ids.span_id().to_bytes()),
        ids.trace_flags().to_u8(),
    )
}

fn context_of(parent: TraceContext) -> Context {
    // Samplers tell a local parent from a remote one.
    let current = Context::current();
    if trace_of(&current) == Some(parent) {
        return current;
    }
    Context::new().with_remote_span_context(remote(parent))
}

fn remote(trace: TraceContext) -> SpanContext {
    let flags = TraceFlags::new(trace.flags());
    SpanContext::new(trace.trace_id().into(), trace.span_id().into(), flags, true, TraceState::NONE)
}
