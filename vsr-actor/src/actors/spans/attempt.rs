//! The span of one attempt at an effect or a step.

use super::{Awaited, WORK, join_trace};
use crate::{TraceContext, actors::model::ActorId};
use tracing::{Instrument, Span, field::Empty};

/// What an attempt is for, with its name.
#[derive(Clone, Copy)]
pub(in crate::actors) enum Subject<'a> {
    Effect(&'a str),
    Step(&'a str),
    UndoStep(&'a str),
}

pub(in crate::actors) struct AttemptSpan {
    traced: Option<Awaited>,
    span: Span,
}

impl AttemptSpan {
    /// `key` is the one that the receiver sees.
    pub(in crate::actors) fn begin(
        subject: Subject<'_>,
        actor: &ActorId,
        key: &str,
        number: u32,
        parent: Option<TraceContext>,
    ) -> Self {
        let (word, name) = match subject {
            Subject::Effect(name) => ("effect", name),
            Subject::Step(name) => ("step", name),
            Subject::UndoStep(name) => ("undo", name),
        };
        let is_effect = matches!(subject, Subject::Effect(_));
        let span = tracing::info_span!(
            target: WORK, "vsr.attempt",
            vsr.actor.type = actor.type_name(),
            vsr.actor.key = actor.key(),
            vsr.effect.name = is_effect.then_some(name),
            vsr.step.name = (!is_effect).then_some(name),
            vsr.attempt.key = key,
            vsr.attempt.number = i64::from(number),
            trace_id = Empty,
        );

        let traced = join_trace(&span, parent);
        if let Some(traced) = &traced {
            traced.rename(format!("{word} {name}"));
        }
        Self { traced: traced.map(Awaited::new), span }
    }

    /// Returns its own context, if a layer exports it.
    pub(in crate::actors) fn trace(&self) -> Option<TraceContext> {
        self.traced.as_ref().map(Awaited::trace)
    }

    /// Runs the attempt. `error_type` returns `None` for a success.
    pub(in crate::actors) async fn around<T>(
        self,
        attempt: impl Future<Output = T>,
        error_type: fn(&T) -> Option<&'static str>,
    ) -> T {
        let outcome = attempt.instrument(self.span.clone()).await;
        if let Some(traced) = self.traced {
            traced.end(error_type(&outcome));
        }
        outcome
    }
}
