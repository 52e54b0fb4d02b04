//! The caller's span, which lasts from the request to the reply.

use super::{Awaited, CALLS, Traced, current_trace, error_type, name_after_method};
use crate::{
    Outcome, TraceContext,
    actors::model::{ActorError, ActorId},
};
use smol_str::SmolStr;
use tracing::{Instrument, Span};

pub(in crate::actors) struct CallSpan {
    traced: Awaited,
    span: Span,
}

impl CallSpan {
    /// Continues `parent`, or else the current span. Returns `None` if no layer exports the span.
    pub(in crate::actors) fn begin(
        to: &ActorId,
        parent: Option<TraceContext>,
        method: impl FnOnce() -> Option<SmolStr>,
    ) -> Option<Self> {
        let span = tracing::info_span!(
            target: CALLS, "vsr.call",
            otel.kind = "client", vsr.actor.type = to.type_name(), vsr.actor.key = to.key(),
        );
        let traced = Traced::begin(&span, parent.or_else(current_trace))?;

        if traced.is_recording() {
            name_after_method(&traced, to.type_name(), method().as_deref());
        }
        Some(Self { traced: Awaited::new(traced), span })
    }

    /// Returns the context that the request must carry.
    pub(in crate::actors) fn trace(&self) -> TraceContext {
        self.traced.trace()
    }

    pub(in crate::actors) async fn around<T>(
        self,
        call: impl Future<Output = Result<T, ActorError>>,
    ) -> Result<T, ActorError> {
        let result = call.instrument(self.span.clone()).await;
        self.traced.end(result.as_ref().err().map(|error| match error {
            ActorError::Failed(failure) => error_type(failure),
            _ if error.outcome() == Outcome::NotExecuted => "not_executed",
            _ => "no_reply",
        }));
        result
    }
}
