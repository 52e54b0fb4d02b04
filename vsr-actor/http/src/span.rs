//! The span of an HTTP request, with the attributes of OpenTelemetry's semantic conventions.

use axum::{
    extract::Request,
    http::{StatusCode, uri::Scheme},
};
use tracing::{Span, field::Empty};
use vsr_actor::{
    TraceContext,
    actors::spans::{Awaited, CALLS, HAS_OPENTELEMETRY, Traced, current_trace},
};

pub(crate) struct RequestSpan {
    traced: Option<Awaited>,
    pub(crate) span: Span,
    /// The context that the request's calls continue.
    pub(crate) trace: Option<TraceContext>,
}

impl RequestSpan {
    pub(crate) fn begin(request: &Request, route: &str) -> Self {
        let header = request.headers().get("traceparent");
        let sent: Option<TraceContext> = header.and_then(|value| value.to_str().ok()?.parse().ok());
        if !HAS_OPENTELEMETRY {
            return Self { traced: None, span: Span::none(), trace: sent };
        }

        // The application's own middleware may have continued the trace already.
        let enclosing = current_trace()
            .filter(|current| sent.is_none_or(|sent| sent.trace_id() == current.trace_id()));
        let parent = enclosing.or(sent);

        // The query stays out, because it may have a token or an argument.
        let method = request.method().as_str();
        let span = tracing::info_span!(
            target: CALLS, "vsr.http",
            otel.name = format_args!("{method} /{route}"),
            otel.kind = if enclosing.is_some() { "internal" } else { "server" },
            http.request.method = method,
            http.route = format_args!("/{route}"),
            url.path = request.uri().path(),
            url.scheme = request.extensions().get().or(request.uri().scheme()).map_or("http", Scheme::as_str),
            http.response.status_code = Empty,
        );

        let traced = Traced::begin(&span, parent).map(Awaited::new);
        let trace = traced.as_ref().map(Awaited::trace).or(parent);
        Self { traced, span, trace }
    }

    pub(crate) fn end(self, status: StatusCode) {
        self.span.record("http.response.status_code", i64::from(status.as_u16()));
        if let Some(traced) = self.traced {
            traced.end(status.is_server_error().then(|| status.as_str()));
        }
    }
}
