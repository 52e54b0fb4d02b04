//! Metrics as the text that Prometheus reads: the feature `prometheus-text`; and an endpoint that it scrapes: `prometheus`.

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

/// The metrics of this process as text, for programs that show them at a port of their own.
#[derive(Clone)]
pub struct Metrics(PrometheusHandle);

/// Takes the metrics of everything that starts from now on in this process. Call it before the first replica starts.
///
/// ```
/// use vsr_actor::{observe::prometheus::{self, Metrics}, prelude::*};
///
/// # use vsr_actor::doc_example::Counter;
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
/// Another recorder of metrics is installed already.
pub fn record() -> Result<Metrics, PrometheusError> {
    let recorder = buckets(PrometheusBuilder::new()).map_err(PrometheusError::Settings)?.build_recorder();
    let metrics = Metrics(recorder.handle());
    metrics::set_global_recorder(recorder).map_err(|_| PrometheusError::AnotherRecorder)?;
    Ok(metrics)
}

impl Metrics {
    /// All metrics, in the text format of Prometheus, durations as histograms.
    #[must_use]
    pub fn render(&self) -> String {
        self.0.render()
    }

    /// Counts the durations that were measured since the last time into their histograms. To be called every few seconds: until then each
    /// of them takes memory.
    pub fn upkeep(&self) {
        self.0.run_upkeep();
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}
