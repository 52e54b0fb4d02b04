//! The span of a workflow's own code, and the silence of its replays.

use super::{Traced, WORK, join_trace};
use crate::{TraceContext, actors::model::ActorId};
use std::sync::LazyLock;
use tracing::{
    Dispatch, Event, Metadata, Span, Subscriber,
    dispatcher::{self, DefaultGuard},
    field::Empty,
    level_filters::LevelFilter,
    span::{Attributes, EnteredSpan, Id, Record},
};

/// Covers what a workflow's code does with the new entries of its journal.
pub(in crate::actors) struct TurnSpan {
    traced: Option<Traced>,
    span: Span,
}

impl TurnSpan {
    pub(in crate::actors) fn begin(workflow: &ActorId, parent: Option<TraceContext>) -> Self {
        let span = tracing::info_span!(
            target: WORK, parent: None, "vsr.workflow",
            vsr.actor.type = workflow.type_name(), vsr.actor.key = workflow.key(), trace_id = Empty,
        );

        let traced = join_trace(&span, parent);
        if let Some(traced) = &traced {
            traced.rename(format!("turn {}", workflow.type_name()));
        }
        Self { traced, span }
    }

    pub(in crate::actors) fn enter(&self) -> EnteredSpan {
        self.span.clone().entered()
    }

    pub(in crate::actors) fn end(self, is_stuck: bool) {
        let Some(traced) = &self.traced else { return };
        if is_stuck {
            traced.fail("stuck");
        }
        // A span of the code may stay open for days.
        traced.end();
    }
}

/// Whether any subscriber may want anything.
#[inline]
pub(in crate::actors) fn is_anything_logged() -> bool {
    LevelFilter::current() != LevelFilter::OFF
}

/// Drops all events and new spans of this thread, until the guard is dropped.
pub(in crate::actors) fn silence() -> DefaultGuard {
    // `tracing` does not know of `Dispatch::none`. It would take that for the only subscriber, and permanently disable
    // each log line that a replay is the first to reach.
    static SILENCE: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(Silence));
    dispatcher::set_default(&SILENCE)
}

/// Unlike `NoSubscriber`, it does not raise the process's maximum level to TRACE.
struct Silence;

impl Subscriber for Silence {
    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::OFF)
    }

    fn enabled(&self, _: &Metadata<'_>) -> bool {
        false
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(u64::MAX)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, _: &Event<'_>) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
