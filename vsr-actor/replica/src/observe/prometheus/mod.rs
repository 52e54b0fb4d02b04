//! Exports metrics to Prometheus.
//!
//! Requires the feature `prometheus-text`, which renders the metrics as text. The feature `prometheus` includes it,
//! and adds an HTTP endpoint.

#[cfg(feature = "prometheus")]
mod endpoint;
mod error;
mod histograms;

#[cfg(all(feature = "prometheus", test))]
pub(super) use endpoint::build;
#[cfg(feature = "prometheus")]
pub use endpoint::{Exporter, install};
pub use error::PrometheusError;

use histograms::buckets;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use std::fmt;

/// Renders the metrics of this process, for programs that serve them from their own HTTP server.
///
/// Requires the feature `prometheus-text`.
#[derive(Clone)]
pub struct Metrics(PrometheusHandle);

/// Installs the global metrics recorder. Call this before the first replica or transport starts, because
/// those that started earlier are not recorded.
///
/// ```
/// use vsr_replica::{observe::prometheus::{self, Metrics}, prelude::*};
///
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let metrics: Metrics = prometheus::record()?;
/// let cluster = Cluster::in_process(3, Counter::default).await?;
/// cluster.client().request(5).await?;
/// metrics.upkeep(); // every few seconds
/// assert!(metrics.render().contains("vsr_is_primary"));
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
///
/// # Errors
/// Fails if another metrics recorder is already installed.
pub fn record() -> Result<Metrics, PrometheusError> {
    let recorder =
        buckets(PrometheusBuilder::new()).map_err(PrometheusError::Settings)?.build_recorder();
    let metrics = Metrics(recorder.handle());
    metrics::set_global_recorder(recorder).map_err(|_| PrometheusError::AnotherRecorder)?;
    Ok(metrics)
}

impl Metrics {
    /// Returns all metrics in the Prometheus text format, with durations as histograms.
    #[must_use]
    pub fn render(&self) -> String {
        self.0.render()
    }

    /// Moves the durations recorded since the last call into their histograms. Call this every few seconds,
    /// because each sample uses memory until then.
    pub fn upkeep(&self) {
        self.0.run_upkeep();
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}
