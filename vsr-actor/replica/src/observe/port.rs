//! The events and metrics of a client port.

use super::{
    definition::{Definition, FieldDefinition},
    macros::{table, traced},
    meters::{Counter, Gauge, Handle, Labels, Metric, handle, handle_type, meters},
    value::{Field, Value},
};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;
use tracing::Level;
use vsr_core::ReplicaId;

table! {
    /// An event of a [`ClientPort`](crate::ClientPort), with its specific fields. In tracing, every event
    /// also has the field `node_id`.
    PortEvent in PORT_EVENTS, PortMeters, |id: ReplicaId| { node_id = id.plain() }
    "vsr::port" {
        /// A client connected. `open` counts the connections, including this one.
        Connected DEBUG "vsr.port.connected"
            { address: String, open: usize } [port_connections_total(1), port_connections(*open as f64)];
        /// A client's connection ended. `open` counts the remaining connections.
        Disconnected DEBUG "vsr.port.disconnected"
            { address: String, open: usize, reason: String } [port_connections(*open as f64)];
        /// An incoming connection did not complete the handshake.
        CallerLost DEBUG "vsr.port.caller_lost" { address: String, reason: String } [port_callers_lost_total(1)];
        /// Refused or disconnected a client that has another secret or other types, violates the protocol, or
        /// exceeds a limit. Ten are logged per minute, and all are counted.
        Refused WARN "vsr.port.refused" { address: String, reason: String } [port_refusals_total(1)];
        /// Rejected an operation or a query. The client receives the reason, and stays connected.
        Rejected DEBUG "vsr.port.rejected" { address: String, reason: String } [port_rejections_total(1)];
        /// Failed to accept a connection, and will retry. The process may be out of file descriptors.
        AcceptFailed WARN "vsr.port.accept_failed" { reason: String } [port_accepts_failed_total(1)];
        /// The certificate files have changed, but cannot be used. The current certificate stays in use.
        CertificatesUnusable WARN "vsr.port.certificates_unusable"
            { reason: String } [port_certificates_unusable_total(1)];
    }
}

meters! {
    /// The metrics of one client port.
    pub(crate) PortMeters in PORT_METRICS;

    /// Open connections of clients.
    port_connections: Gauge;
    /// Connections established.
    port_connections_total: Counter;
    /// Incoming connections that did not complete the handshake.
    port_callers_lost_total: Counter;
    /// Clients that were refused or disconnected because of their settings or behaviour.
    port_refusals_total: Counter;
    /// Operations and queries that were rejected.
    port_rejections_total: Counter;
    /// Failures to accept a connection.
    port_accepts_failed_total: Counter;
    /// Times that changed certificate files could not be used.
    port_certificates_unusable_total: Counter;
}

pub(crate) struct PortTelemetry {
    id: ReplicaId,
    meters: Mutex<PortMeters>,
    /// When the current minute of refusals began, and how many it had.
    refusals: Mutex<Option<(Instant, u32)>>,
}

impl PortTelemetry {
    /// Registers the metrics with the current recorder.
    pub(crate) fn new(id: ReplicaId) -> Self {
        Self {
            id,
            meters: Mutex::new(PortMeters::register(&[("replica", id.0.to_string())].into())),
            refusals: Mutex::default(),
        }
    }

    pub(crate) fn report(&self, event: &PortEvent) {
        let meters = &mut *self.meters.lock();
        if matches!(event, PortEvent::Refused { .. }) && !self.logs_refusal() {
            return meters.port_refusals_total.take(1);
        }
        event.tell(meters, self.id);
    }

    /// Refused clients come back each second, and would flood the log.
    fn logs_refusal(&self) -> bool {
        let mut refusals = self.refusals.lock();
        refusals.take_if(|(since, _)| since.elapsed() >= Duration::from_secs(60));
        let (_, count) = refusals.get_or_insert_with(|| (Instant::now(), 0));
        *count = count.saturating_add(1);
        *count <= 10
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn ten_refusals_are_logged_per_minute() {
        let telemetry = PortTelemetry::new(ReplicaId(0));
        for _ in 0..2 {
            assert_eq!((0..1000).filter(|_| telemetry.logs_refusal()).count(), 10);
            tokio::time::advance(Duration::from_secs(60)).await;
        }
    }
}
