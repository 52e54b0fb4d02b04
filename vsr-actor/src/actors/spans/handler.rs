//! The span of a handler, of a callee in a transaction, or of a query.

use super::{
    HANDLERS, HAS_OPENTELEMETRY, Traced, error_type, join_trace, logged_id, name_after_method,
};
use crate::{
    TraceContext,
    actors::model::{ActorId, Failure},
    telemetry::keep_out_of_traces,
};
use smol_str::SmolStr;
use std::{cell::RefCell, fmt};
use tracing::{Span, field::Empty, span::EnteredSpan};

thread_local! {
    static RUNNING: RefCell<Option<Running>> = const { RefCell::new(None) };
}

struct Running {
    actor: ActorId,
    trace: Option<TraceContext>,
}

/// Writes the fields of the handler that this thread runs, if any, each behind a space.
///
/// A subscriber formats a span even if nothing is logged in it, which takes longer than many handlers. So the server's
/// log leaves these spans out, and calls this for each line.
pub fn write_running_handler(line: &mut dyn fmt::Write) -> fmt::Result {
    let written = RUNNING.try_with(|running| {
        let Some(Running { actor, trace }) = &*running.borrow() else { return Ok(()) };
        write!(line, " vsr.actor.type={:?} vsr.actor.key={:?}", actor.type_name(), actor.key())?;
        logged_id(*trace).map_or(Ok(()), |id| write!(line, " trace_id={id}"))
    });
    // A destructor may log while its thread ends.
    written.unwrap_or(Ok(()))
}

/// How a message has reached its handler.
#[derive(Clone, Copy)]
pub(in crate::actors) enum Arrival {
    Call,
    /// From a queue or a timer.
    Stored,
    /// From a transaction.
    Invocation,
}

impl Arrival {
    fn span_kind(self) -> &'static str {
        match self {
            Self::Call => "server",
            Self::Stored => "consumer",
            Self::Invocation => "internal",
        }
    }
}

/// It is the current span until it is dropped.
pub(in crate::actors) struct HandlerSpan {
    traced: Option<Traced>,
    _span: EnteredSpan,
    /// The transaction that has invoked this handler.
    outer: Option<Running>,
}

impl HandlerSpan {
    #[inline]
    pub(in crate::actors) fn enter(
        actor: &ActorId,
        arrival: Arrival,
        parent: Option<TraceContext>,
        method: &dyn Fn() -> Option<SmolStr>,
    ) -> Self {
        let span = tracing::info_span!(
            target: HANDLERS, "vsr.handler",
            vsr.actor.type = actor.type_name(), vsr.actor.key = actor.key(), trace_id = Empty,
            otel.kind = HAS_OPENTELEMETRY.then(|| arrival.span_kind()),
        );
        let traced = join_trace(&span, parent);
        if let Some(traced) = traced.as_ref().filter(|traced| traced.is_recording()) {
            name_after_method(traced, actor.type_name(), method().as_deref());
        }

        let trace = traced.as_ref().map(Traced::trace).or(parent);
        Self::run(span, traced, Running { actor: actor.clone(), trace })
    }

    /// A read carries no trace, so this span only serves the log.
    pub(in crate::actors) fn enter_query(actor: &ActorId) -> Self {
        let span = tracing::info_span!(
            target: HANDLERS, "vsr.query",
            vsr.actor.type = actor.type_name(), vsr.actor.key = actor.key(),
        );
        keep_out_of_traces(&span);
        Self::run(span, None, Running { actor: actor.clone(), trace: None })
    }

    #[inline]
    fn run(span: Span, traced: Option<Traced>, running: Running) -> Self {
        Self { traced, _span: span.entered(), outer: RUNNING.replace(Some(running)) }
    }

    /// Returns its own context, if a layer exports it.
    pub(in crate::actors) fn trace(&self) -> Option<TraceContext> {
        self.traced.as_ref().map(Traced::trace)
    }

    /// Links to a span, unless that is in the same trace.
    pub(in crate::actors) fn link(&self, other: Option<TraceContext>) {
        if let Some((traced, other)) = self.traced.as_ref().zip(other)
            && other.trace_id() != traced.trace().trace_id()
        {
            traced.link(other);
        }
    }

    pub(in crate::actors) fn end(self, ending: Ending<'_>) {
        let Some(traced) = &self.traced else { return };
        match ending {
            Ending::Done => {}
            Ending::RolledBack => traced.set("vsr.outcome", "rolled_back"),
            Ending::Postponed => traced.set("vsr.outcome", "postponed"),
            Ending::Failed(failure) => traced.fail(error_type(failure)),
            Ending::Aborted => traced.fail("interrupted"),
        }
    }
}

impl Drop for HandlerSpan {
    fn drop(&mut self) {
        RUNNING.set(self.outer.take());
    }
}

/// What has come of a handler.
pub(in crate::actors) enum Ending<'a> {
    Done,
    /// A transaction has returned `Err`, which is an answer and no fault.
    RolledBack,
    /// Its changes are dropped, and it will run again.
    Postponed,
    Failed(&'a Failure),
    /// Its whole transaction has stopped.
    Aborted,
}
