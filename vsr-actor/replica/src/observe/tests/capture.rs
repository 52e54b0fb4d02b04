//! Captures telemetry as an observer, a tracing subscriber and a metrics recorder at once.

use crate::observe::{Observer, Record, Value};
use parking_lot::Mutex;
use std::sync::{Arc, Once};
use tracing::{
    Event, Level, Subscriber,
    field::{Field, Visit},
    span,
    subscriber::Interest,
};
use vsr_test_support::Metrics;

/// Held by each test that tells anything: tracing loses events where one thread tells something for the first
/// time while another begins to listen.
pub(crate) async fn alone() -> tokio::sync::MutexGuard<'static, ()> {
    static ALONE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    static UNDECIDED: Once = Once::new();
    UNDECIDED.call_once(|| {
        let _ = tracing::subscriber::set_global_default(Undecided);
    });
    ALONE.lock().await
}

/// Wants nothing, but is asked each time. Without it tracing remembers that nobody wants an event that is
/// told first while no test listens, and may not have forgotten it when the next test does.
struct Undecided;

impl Subscriber for Undecided {
    fn register_callsite(&self, _: &'static tracing::Metadata<'static>) -> Interest {
        Interest::sometimes()
    }

    fn enabled(&self, _: &tracing::Metadata<'_>) -> bool {
        false
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn event(&self, _: &Event<'_>) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

/// An event as somebody heard it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Heard {
    pub(super) name: &'static str,
    pub(super) target: &'static str,
    pub(super) level: Level,
    pub(super) fields: Vec<(&'static str, Value<'static>)>,
}

impl Heard {
    pub(super) fn field(&self, name: &str) -> &Value<'static> {
        let field = self.fields.iter().find(|(known, _)| *known == name);
        field.map_or_else(|| panic!("{} has no field {name}", self.name), |(_, value)| value)
    }
}

/// Shared by all that listen in one test.
#[derive(Clone, Default)]
pub(super) struct Capture {
    observed: Arc<Mutex<Vec<Heard>>>,
    traced: Arc<Mutex<Vec<Heard>>>,
    spans: Arc<Mutex<Vec<SpanHeard>>>,
    pub(super) metrics: Metrics,
}

/// A span as the subscriber heard it.
#[derive(Clone, Debug)]
pub(super) struct SpanHeard {
    pub(super) name: &'static str,
    pub(super) fields: Vec<(&'static str, Value<'static>)>,
    /// Handles that are left; closed at 0.
    handles: usize,
}

impl SpanHeard {
    pub(super) fn is_closed(&self) -> bool {
        self.handles == 0
    }
}

impl Capture {
    pub(super) fn observed(&self) -> Vec<Heard> {
        self.observed.lock().clone()
    }

    pub(super) fn traced(&self) -> Vec<Heard> {
        self.traced.lock().clone()
    }

    pub(super) fn spans(&self) -> Vec<SpanHeard> {
        self.spans.lock().clone()
    }

    pub(super) fn named(&self, name: &str) -> Vec<Heard> {
        self.observed().into_iter().filter(|heard| heard.name == name).collect()
    }
}

impl Observer for Capture {
    fn observe(&self, record: &Record<'_>) {
        let definition = record.definition();
        let fields = record.fields().map(|(name, value)| (name, owned(value))).collect();
        let (name, target, level) = (definition.name, definition.target, definition.level);
        self.observed.lock().push(Heard { name, target, level, fields });
    }
}

fn owned(value: Value<'_>) -> Value<'static> {
    match value {
        Value::U64(number) => Value::U64(number),
        Value::F64(number) => Value::F64(number),
        Value::Bool(yes) => Value::Bool(yes),
        Value::Text(text) => Value::Text(text.into_owned().into()),
        Value::Absent => Value::Absent,
    }
}

#[derive(Default)]
struct Fields(Vec<(&'static str, Value<'static>)>);

impl Visit for Fields {
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.push((field.name(), Value::U64(value)));
    }
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.0.push((field.name(), Value::F64(value)));
    }
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0.push((field.name(), Value::Bool(value)));
    }
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.push((field.name(), Value::Text(value.to_owned().into())));
    }
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        self.0.push((field.name(), Value::Text(format!("{value:?}").into())));
    }
}

impl Subscriber for Capture {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        metadata.target().starts_with("vsr::")
    }
    fn new_span(&self, attributes: &span::Attributes<'_>) -> span::Id {
        let mut fields = Fields::default();
        attributes.record(&mut fields);
        let mut spans = self.spans.lock();
        spans.push(SpanHeard { name: attributes.metadata().name(), fields: fields.0, handles: 1 });
        span::Id::from_u64(spans.len() as u64)
    }
    fn record(&self, id: &span::Id, values: &span::Record<'_>) {
        let mut fields = Fields::default();
        values.record(&mut fields);
        self.spans.lock()[id.into_u64() as usize - 1].fields.append(&mut fields.0);
    }
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn event(&self, event: &Event<'_>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let metadata = event.metadata();
        self.traced.lock().push(Heard {
            name: metadata.name(),
            target: metadata.target(),
            level: *metadata.level(),
            fields: fields.0,
        });
    }
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
    fn clone_span(&self, id: &span::Id) -> span::Id {
        self.spans.lock()[id.into_u64() as usize - 1].handles += 1;
        id.clone()
    }
    fn try_close(&self, id: span::Id) -> bool {
        let mut spans = self.spans.lock();
        let span = &mut spans[id.into_u64() as usize - 1];
        span.handles -= 1;
        span.is_closed()
    }
}
