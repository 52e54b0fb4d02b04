//! Sets up the SDK of OpenTelemetry. Its own thread exports from a bounded queue, and a full queue drops spans.

use super::{
    exporter::Exporter,
    variables::{ask_for_export, variable},
};
use crate::{Program, settings::host_name};
use opentelemetry::{Context, KeyValue, global, trace::TracerProvider};
use opentelemetry_sdk::{
    Resource,
    propagation::TraceContextPropagator,
    resource::{EnvResourceDetector, TelemetryResourceDetector},
    trace::{
        BatchConfigBuilder, BatchSpanProcessor, IdGenerator, RandomIdGenerator, SdkTracerProvider,
    },
};
use std::{io, sync::OnceLock, time::Duration};
use tracing::{Level, Metadata, Subscriber, subscriber::with_default};
use tracing_opentelemetry::OpenTelemetrySpanExt;
use tracing_subscriber::{Layer, filter::filter_fn, prelude::*, registry::LookupSpan};
use vsr_actor::actors::spans::WORK;

/// The SDK would wait for 5 s, and a process that is killed loses the spans that wait.
const EXPORT_DELAY: Duration = Duration::from_millis(200);

/// How long an exit waits for the collector.
const EXIT_PATIENCE: Duration = Duration::from_secs(2);

static PROVIDER: OnceLock<SdkTracerProvider> = OnceLock::new();

/// Installs `logs` with the export as the subscriber, unless the application has installed its own.
pub(in crate::process) fn install<S>(program: &Program, logs: S)
where
    S: Subscriber + for<'span> LookupSpan<'span> + Send + Sync,
{
    match provider(program) {
        Ok(Some(provider)) => {
            if logs.with(layer(&provider)).try_init().is_ok() {
                // For the libraries with which the application calls other services.
                global::set_text_map_propagator(TraceContextPropagator::new());
                _ = PROVIDER.set(provider);
            } else if !is_any_span_exported() {
                tracing::warn!(
                    "no traces are exported, because the program has installed its own subscriber: remove that, or \
                     give it a layer of tracing-opentelemetry 0.34 that takes the target vsr::span"
                );
            }
        }
        Ok(None) => _ = logs.try_init(),
        // A mistake in the telemetry must not keep a replica from its group.
        Err(reason) => {
            if logs.try_init().is_ok() {
                tracing::error!("no traces are exported: {reason}");
            }
        }
    }
}

/// Asks the installed subscriber, with a span that is not exported itself.
fn is_any_span_exported() -> bool {
    let probe = tracing::info_span!(target: WORK, "vsr.probe");
    probe.set_parent(Context::new().with_telemetry_suppressed()).is_ok()
}

/// Exports the waiting spans.
pub(in crate::process) fn finish() {
    if let Some(provider) = PROVIDER.get() {
        // The SDK logs a failure itself.
        _ = provider.shutdown_with_timeout(EXIT_PATIENCE);
    }
}

fn provider(program: &Program) -> Result<Option<SdkTracerProvider>, String> {
    if !ask_for_export()? {
        return Ok(None);
    }

    let mut batches = BatchConfigBuilder::default();
    if variable("OTEL_BSP_SCHEDULE_DELAY").is_none() {
        batches = batches.with_scheduled_delay(EXPORT_DELAY);
    }

    // The SDK warns of an invalid sampler or compression, and there is no subscriber yet.
    let warnings = tracing_subscriber::fmt().with_max_level(Level::WARN).with_ansi(false);
    let (exporter, builder) = with_default(warnings.with_writer(io::stderr).finish(), || {
        (Exporter::new(), SdkTracerProvider::builder())
    });

    let processor = BatchSpanProcessor::builder(exporter?).with_batch_config(batches.build());
    Ok(Some(
        builder.with_span_processor(processor.build()).with_resource(resource(program)).build(),
    ))
}

/// Later attributes replace earlier ones.
fn resource(program: &Program) -> Resource {
    let version = program.version.map(|version| KeyValue::new("service.version", version));
    let name = variable("OTEL_SERVICE_NAME").map(|set| KeyValue::new("service.name", set.value));

    let host = host_name::name().map(|name| KeyValue::new("host.name", name));
    // In containers, all processes have the same id.
    let instance = RandomIdGenerator::default().new_trace_id().to_string();

    Resource::builder_empty()
        .with_service_name(program.name)
        .with_attributes(version)
        .with_attribute(KeyValue::new("service.instance.id", instance))
        .with_attributes(host)
        .with_attribute(KeyValue::new("process.pid", i64::from(std::process::id())))
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_detector(Box::new(EnvResourceDetector::new()))
        .with_attributes(name)
        .build()
}

fn layer<S>(provider: &SdkTracerProvider) -> impl Layer<S> + use<S>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
{
    tracing_opentelemetry::layer()
        .with_tracer(provider.tracer("vsr"))
        .with_location(false)
        .with_target(false)
        .with_threads(false)
        .with_tracked_inactivity(false)
        .with_filter(filter_fn(is_exported).with_max_level_hint(Level::INFO))
}

/// Log lines stay out, because they may quote a payload. A term as primary belongs to no call.
fn is_exported(metadata: &Metadata<'_>) -> bool {
    metadata.is_span() && *metadata.level() <= Level::INFO && metadata.name() != "vsr.leadership"
}
