//! The spans around the application's code. They give its log lines their context, and with the feature `opentelemetry`
//! they form its traces. The public items are for `vsr-gateway` and `vsr-server`, and may change in any release.
//!
//! All work behind a commit is a child of the call that has led to it, and not of the handler or the step before it. A
//! primary that is killed loses its latest spans, and their children would be cut off from the trace.

pub(super) mod attempt;
mod awaited;
pub(super) mod call;
pub(super) mod handler;
pub(super) mod turn;

pub use crate::telemetry::{HAS_OPENTELEMETRY, Traced, current_trace};
pub use awaited::Awaited;
pub use handler::write_running_handler;

use crate::{TraceContext, actors::model::Failure, observe::TraceId};
use tracing::{Level, Span, field::display, level_filters::LevelFilter};

/// The target of the spans of calls and HTTP requests, in which no handler, effect or workflow runs.
pub const CALLS: &str = "vsr::span::call";
/// The target of the spans of handlers and queries.
pub const HANDLERS: &str = "vsr::span::handler";
/// The target of the spans of effects, steps and turns.
pub const WORK: &str = "vsr::span::work";

/// Whether any subscriber may want a span. It costs one load, so hot paths ask before they prepare one.
#[inline]
pub(super) fn are_wanted() -> bool {
    Level::INFO <= LevelFilter::current()
}

/// Makes a new span a child of `parent`, or else a root, and names its trace in the field `trace_id`.
fn join_trace(span: &Span, parent: Option<TraceContext>) -> Option<Traced> {
    let traced = Traced::begin(span, parent);
    if let Some(id) = logged_id(traced.as_ref().map(Traced::trace).or(parent)) {
        span.record("trace_id", display(id));
    }
    traced
}

/// A log line names only a trace that can be looked up.
fn logged_id(trace: Option<TraceContext>) -> Option<TraceId> {
    trace.filter(|trace| trace.is_sampled()).map(|trace| TraceId(trace.trace_id()))
}

/// Returns the value of the attribute `error.type`.
fn error_type(failure: &Failure) -> &'static str {
    match failure {
        Failure::Panicked => "panic",
        Failure::TimedOut { .. } => "timeout",
        Failure::Overloaded { .. } => "overloaded",
        _ => "refused",
    }
}

/// Names a span after an actor's method, as the semantic conventions for RPC do.
fn name_after_method(traced: &Traced, type_name: &str, method: Option<&str>) {
    let name = format!("{type_name}/{}", method.unwrap_or("message"));
    traced.set("rpc.system.name", "vsr");
    traced.set("rpc.method", &name);
    traced.rename(name);
}
