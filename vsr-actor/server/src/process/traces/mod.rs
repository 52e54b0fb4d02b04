//! Exports traces by OTLP, if the binary has the feature `opentelemetry` and the variables `OTEL_*` ask for it.

#[cfg(feature = "opentelemetry")]
mod client;
#[cfg(feature = "opentelemetry")]
mod exporter;
#[cfg(feature = "opentelemetry")]
mod provider;
mod variables;

#[cfg(feature = "opentelemetry")]
pub(super) use exporter::name_replica;
#[cfg(feature = "opentelemetry")]
pub(super) use provider::{finish, install};

/// Installs `logs` as the subscriber, unless the application has installed its own.
#[cfg(not(feature = "opentelemetry"))]
pub(super) fn install(_: &crate::Program, logs: impl tracing_subscriber::util::SubscriberInitExt) {
    if logs.try_init().is_ok() && variables::ask_for_export() == Ok(true) {
        tracing::info!(
            "no traces are exported, because this binary lacks the feature `opentelemetry` of vsr-server"
        );
    }
}

#[cfg(not(feature = "opentelemetry"))]
pub(super) fn finish() {}

#[cfg(not(feature = "opentelemetry"))]
pub(super) fn name_replica(_: vsr_actor::vsr_core::ClusterId, _: vsr_actor::ReplicaId) {}
