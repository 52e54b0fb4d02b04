//! The error of the Prometheus recorder and exporter.

use crate::ErrorChain;
use metrics_exporter_prometheus::BuildError;
use std::{io, net::SocketAddr};

/// An error from setting up the Prometheus recorder or exporter.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PrometheusError {
    /// The address cannot be bound.
    #[error("cannot serve metrics on {address}: {}", ErrorChain(source))]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        r#source: BuildError,
    },
    /// The exporter's thread cannot be started.
    #[error("cannot start the thread of the metrics exporter: {0}")]
    Thread(io::Error),
    /// The exporter rejected its settings.
    #[error("cannot configure the metrics exporter: {}", ErrorChain(.0))]
    Settings(BuildError),
    /// Another metrics recorder is installed. A process can have only one.
    #[error(
        "another metrics recorder is already installed in this process: install only one, before any replica starts"
    )]
    AnotherRecorder,
}
