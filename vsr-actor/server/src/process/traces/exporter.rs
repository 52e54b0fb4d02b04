//! Sends batches of spans to the collector, and logs when that begins and ceases to fail.

use super::{
    client::Client,
    variables::{Variable, exporter_setting},
};
use opentelemetry::KeyValue;
use opentelemetry_otlp::WithHttpConfig;
use opentelemetry_sdk::{
    Resource,
    error::OTelSdkResult,
    trace::{SpanData, SpanExporter},
};
use std::sync::{
    OnceLock,
    atomic::{AtomicUsize, Ordering::Relaxed},
};
use tokio::sync::watch;
use vsr_actor::{ReplicaId, vsr_core::ClusterId};

/// They are known only once the replica has opened its directory, which is too late for the SDK's resource.
static REPLICA_ATTRIBUTES: OnceLock<[KeyValue; 2]> = OnceLock::new();

/// Makes all spans name the replica that this process serves.
pub(in crate::process) fn name_replica(cluster: ClusterId, replica: ReplicaId) {
    _ = REPLICA_ATTRIBUTES.set([
        KeyValue::new("vsr.cluster.id", cluster.0.to_string()),
        KeyValue::new("vsr.replica.id", replica.0.to_string()),
    ]);
}

#[derive(Debug)]
pub(super) struct Exporter {
    otlp: opentelemetry_otlp::SpanExporter,
    network_error: watch::Receiver<Option<String>>,
    /// The batches that have failed since the last success.
    failures: AtomicUsize,
}

impl Exporter {
    pub(super) fn new() -> Result<Self, String> {
        if let Some(Variable { name, value }) = exporter_setting("PROTOCOL")
            && !value.eq_ignore_ascii_case("http/protobuf")
        {
            return Err(format!(
                "{name} is {value:?}: set it to http/protobuf, and use the collector's HTTP port, which is usually 4318"
            ));
        }

        let client = Client::new()?;
        let network_error = client.last_error.subscribe();
        let builder =
            opentelemetry_otlp::SpanExporter::builder().with_http().with_http_client(client);
        let otlp = builder.build().map_err(|error| error.to_string())?;
        Ok(Self { otlp, network_error, failures: AtomicUsize::new(0) })
    }
}

impl SpanExporter for Exporter {
    /// It returns no error, because the SDK would log one for every batch of an outage.
    async fn export(&self, mut batch: Vec<SpanData>) -> OTelSdkResult {
        for span in &mut batch {
            span.attributes.extend(REPLICA_ATTRIBUTES.get().into_iter().flatten().cloned());
        }

        if let Err(error) = self.otlp.export(batch).await {
            if self.failures.fetch_add(1, Relaxed) == 0 {
                let error =
                    self.network_error.borrow().clone().unwrap_or_else(|| error.to_string());
                tracing::warn!(
                    error,
                    "spans are dropped, because the collector does not take them: check that \
                     OTEL_EXPORTER_OTLP_ENDPOINT names its HTTP port, which is usually 4318"
                );
            }
        } else if let lost_batches @ 1.. = self.failures.swap(0, Relaxed) {
            tracing::info!(lost_batches, "the collector takes spans again");
        }
        Ok(())
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.otlp.set_resource(resource);
    }
}
