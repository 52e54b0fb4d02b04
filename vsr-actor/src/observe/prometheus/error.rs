//! The error of the Prometheus recorder and exporter.

use crate::ErrorChain;
use metrics_exporter_prometheus::BuildError;
use std::{io, net::SocketAddr};

/// Why metrics are not taken, or not shown.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PrometheusError {
    /// The address cannot be listened at.
    #[error("metrics cannot be shown at {address}: {}", ErrorChain(source))]
    Listen {
        /// The address.
        address: SocketAddr,
        /// Why not.
        r#source: BuildError,
    },
    /// The thread cannot be started.
    #[error("the exporter of metrics cannot start: {0}")]
    Thread(io::Error),
    /// The exporter does not take its settings.
    #[error("the exporter of metrics cannot be set up: {}", ErrorChain(.0))]
    Settings(BuildError),
    /// There is one recorder of metrics in a process.
    #[error(
        "another recorder of metrics is installed in this process: install only one, before anything is measured"
    )]
    AnotherRecorder,
}
