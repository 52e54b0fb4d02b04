//! The HTTP endpoint that Prometheus scrapes. Requires the feature `prometheus`.

use super::{PrometheusError, histograms::buckets};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle, PrometheusRecorder};
use std::{fmt, net::SocketAddr};
use tokio::runtime::{Builder, Runtime};

/// Serves the metrics of this process over HTTP.
///
/// Requires the feature `prometheus`.
///
/// The exporter has a dedicated thread, so a scrape does not delay any replica. Dropping it closes the
/// endpoint, but metrics are still recorded, so keep it for the lifetime of the process.
#[must_use = "the endpoint closes when the exporter is dropped"]
pub struct Exporter {
    handle: PrometheusHandle,
    /// Owns the tasks of the exporter.
    _thread: Thread,
}

/// A runtime that can be dropped inside another runtime. `None` only during the drop.
struct Thread(Option<Runtime>);

impl Drop for Thread {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // A blocking shutdown would panic inside another runtime.
            runtime.shutdown_background();
        }
    }
}

/// Installs the global metrics recorder, and serves the metrics at `http://<address>/metrics` in the
/// Prometheus text format. Durations are exported as histograms.
///
/// Requires the feature `prometheus`.
///
/// Call this before the first replica or transport starts, because those that started earlier are not
/// recorded.
///
/// ```
/// use vsr_replica::{observe::prometheus::{self, Exporter, PrometheusError}, prelude::*};
///
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let any = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?; // a free port
/// let exporter: Result<Exporter, PrometheusError> = prometheus::install(any); // or "0.0.0.0:9100".parse()?
/// let exporter = exporter?;
/// let cluster = Cluster::in_process(3, Counter::default).await?;
/// cluster.client().request(5).await?;
/// assert!(exporter.render().contains("vsr_is_primary"));
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
///
/// # Errors
/// Fails if the address cannot be bound, or if another metrics recorder is already installed.
pub fn install(address: SocketAddr) -> Result<Exporter, PrometheusError> {
    let (recorder, exporter) = build(address)?;
    metrics::set_global_recorder(recorder).map_err(|_| PrometheusError::AnotherRecorder)?;
    Ok(exporter)
}

/// Like [`install`], but returns the recorder instead of installing it.
pub(in super::super) fn build(
    address: SocketAddr,
) -> Result<(PrometheusRecorder, Exporter), PrometheusError> {
    let mut thread = Builder::new_multi_thread();
    thread.worker_threads(1).thread_name("vsr-prometheus").enable_all();
    let runtime = thread.build().map_err(PrometheusError::Thread)?;
    let (tasks, thread) = (runtime.handle().clone(), Thread(Some(runtime)));
    // Tasks that the builder spawns must belong to this runtime, so that they stop with it.
    let entered = tasks.enter();
    let (recorder, serving) = buckets(PrometheusBuilder::new().with_http_listener(address))
        .and_then(PrometheusBuilder::build)
        .map_err(|source| PrometheusError::Listen { address, source })?;
    drop(entered);
    drop(tasks.spawn(serving));
    let exporter = Exporter { handle: recorder.handle(), _thread: thread };
    Ok((recorder, exporter))
}

impl Exporter {
    /// Returns all metrics in the Prometheus text format.
    #[must_use]
    pub fn render(&self) -> String {
        self.handle.render()
    }
}

impl fmt::Debug for Exporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exporter").finish_non_exhaustive()
    }
}
