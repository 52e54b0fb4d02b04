//! The events and metrics of the TCP transport. A transport may serve many replicas, so it has its own tables
//! and common fields.

use super::{
    definition::{Definition, FieldDefinition},
    macros::{table, traced},
    meters::{By, Counter, Gauge, Handle, Labels, Metric, handle, handle_type, meters},
    value::{Field, Value},
};
use crate::{ConnectionError, HandshakeError, PeerRefusal, Side, util::panics::caught};
use parking_lot::Mutex;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tracing::Level;
use vsr_core::{ClusterId, Incarnation, ReplicaId};

table! {
    /// An event of a [`Tcp`](crate::Tcp), with its specific fields. In tracing, every event also has the
    /// fields `cluster` and `node_id` of the local side.
    TransportEvent in TRANSPORT_EVENTS, TransportMeters, |side: &LocalSide| {
        cluster = side.cluster.0,
        node_id = side.id.plain(),
    }
    "vsr::transport" {
        /// Connected to a peer. `dialled` is the side that dialled, and `incarnation` is what the peer sent
        /// in the handshake.
        Connected INFO "vsr.transport.connected"
            { peer: ReplicaId, address: SocketAddr, dialled: Side, incarnation: Option<Incarnation> }
            [transport_connected(*peer, 1.0), transport_connections_total(*peer, 1)];
        /// The connection to a peer ended. `duration` is how long it was open.
        Disconnected INFO "vsr.transport.disconnected"
            { peer: ReplicaId, duration: Duration, reason: ConnectionError }
            [transport_connected(*peer, 0.0), transport_disconnects_total(*peer, 1)];
        /// Failed to connect to a peer, and dropped the messages queued for it. `failed` counts the
        /// consecutive failures.
        DialFailed DEBUG "vsr.transport.dial_failed"
            { peer: ReplicaId, failed: u64, reason: ConnectionError } [transport_dials_failed_total(*peer, 1)];
        /// A handshake was refused, which usually needs a configuration change. `by` is the side that
        /// refused, and `peer` is the replica that was dialled, or the id that the caller claims.
        Refused WARN "vsr.transport.refused"
            { peer: Option<ReplicaId>, address: SocketAddr, by: Side, reason: PeerRefusal }
            [transport_refusals_total(reason.name(), 1)];
        /// An incoming connection did not complete the handshake.
        CallerLost DEBUG "vsr.transport.caller_lost"
            { address: SocketAddr, caller: Option<ReplicaId>, reason: HandshakeError } [transport_callers_lost_total(1)];
        /// Failed to accept a connection, and will retry. The process may be out of file descriptors.
        AcceptFailed WARN "vsr.transport.accept_failed"
            { reason: String } [transport_accepts_failed_total(1)];
        /// Loaded new certificate files. All connections are re-established with them.
        CertificatesRenewed INFO "vsr.transport.certificates_renewed"
            { certificate: String } [transport_certificates_renewed_total(1)];
        /// The certificate files have changed, but are unreadable or would be rejected by peers. The current
        /// certificate stays in use.
        CertificatesUnusable WARN "vsr.transport.certificates_unusable"
            { reason: String } [transport_certificates_unusable_total(1)];
    }
}

meters! {
    /// The metrics of one transport.
    pub(crate) TransportMeters in TRANSPORT_METRICS;

    /// Always 1. Alert rules use its label `cluster` to find the cluster of a process.
    transport_info: Gauge;
    /// 1 while the peer is connected, otherwise 0.
    transport_connected: Gauge by "peer": ReplicaId;
    /// Connections established, by either side.
    transport_connections_total: Counter by "peer": ReplicaId;
    /// Connections that ended.
    transport_disconnects_total: Counter by "peer": ReplicaId;
    /// Failed attempts to connect.
    transport_dials_failed_total: Counter by "peer": ReplicaId;
    /// Handshakes that either side refused, by reason.
    transport_refusals_total: Counter by "reason": &'static str;
    /// Incoming connections that did not complete the handshake.
    transport_callers_lost_total: Counter;
    /// Failures to accept a connection.
    transport_accepts_failed_total: Counter;
    /// Certificate renewals that took effect.
    transport_certificates_renewed_total: Counter;
    /// Times that changed certificate files could not be used.
    transport_certificates_unusable_total: Counter;
    /// 1 while changed certificate files are being refused, otherwise 0.
    transport_certificate_renewal_failing: Gauge;
    /// Seconds until the certificate in use (`leaf`), or the first of its CAs (`ca`), expires. Negative after
    /// expiry.
    transport_certificate_seconds_until_expiry: Gauge by "certificate": &'static str;
    /// Messages sent.
    transport_messages_sent_total: Counter by "peer": ReplicaId;
    /// Bytes sent, including framing and keep-alives.
    transport_bytes_sent_total: Counter by "peer": ReplicaId;
    /// Messages received.
    transport_messages_received_total: Counter by "peer": ReplicaId;
    /// Bytes received, including framing and keep-alives.
    transport_bytes_received_total: Counter by "peer": ReplicaId;
    /// Outgoing messages dropped because the queue was full, the peer was unreachable, or they were too
    /// large.
    transport_messages_dropped_total: Counter by "peer": ReplicaId;
    /// Incoming messages dropped because they named a sender other than the peer.
    transport_messages_forged_total: Counter by "peer": ReplicaId;
}

/// The common fields of transport events.
pub(super) struct LocalSide {
    cluster: ClusterId,
    id: ReplicaId,
}

type TransportObserver = Arc<dyn Fn(&TransportEvent) + Send + Sync>;

/// Reports the events of one transport to tracing, metrics and observers.
pub(crate) struct TransportTelemetry {
    this: LocalSide,
    meters: Mutex<TransportMeters>,
    observers: Mutex<Vec<TransportObserver>>,
}

/// Counters for what happens too often to be an event.
pub(crate) struct PeerCounters {
    pub(crate) messages_out: Counter,
    pub(crate) bytes_out: Counter,
    pub(crate) messages_in: Counter,
    pub(crate) bytes_in: Counter,
    pub(crate) dropped: Counter,
    pub(crate) forged: Counter,
}

impl TransportTelemetry {
    /// Registers the metrics with the current recorder.
    pub(crate) fn new(cluster: ClusterId, id: ReplicaId) -> Self {
        let meters = TransportMeters::register(
            &[("cluster", cluster.0.to_string()), ("replica", id.0.to_string())].into(),
        );
        meters.transport_info.take(1.0);
        Self {
            this: LocalSide { cluster, id },
            meters: Mutex::new(meters),
            observers: Mutex::default(),
        }
    }

    pub(crate) fn counters(&self, peer: ReplicaId) -> PeerCounters {
        let mut meters = self.meters.lock();
        // Registers the gauge, so that a peer that never connects is visible too.
        meters.transport_connected.take(peer, 0.0);
        PeerCounters {
            messages_out: meters.transport_messages_sent_total.handle(peer),
            bytes_out: meters.transport_bytes_sent_total.handle(peer),
            messages_in: meters.transport_messages_received_total.handle(peer),
            bytes_in: meters.transport_bytes_received_total.handle(peer),
            dropped: meters.transport_messages_dropped_total.handle(peer),
            forged: meters.transport_messages_forged_total.handle(peer),
        }
    }

    /// Updates the gauges of the certificates.
    #[cfg_attr(
        not(any(feature = "tls", test)),
        expect(dead_code, reason = "only TLS has certificates")
    )]
    pub(crate) fn certificates(
        &self,
        seconds_left: Vec<(&'static str, f64)>,
        is_renewal_failing: bool,
    ) {
        let mut meters = self.meters.lock();
        meters.transport_certificate_renewal_failing.take(f64::from(u8::from(is_renewal_failing)));
        for (certificate, seconds) in seconds_left {
            meters.transport_certificate_seconds_until_expiry.take(certificate, seconds);
        }
    }

    pub(crate) fn attach(&self, observer: impl Fn(&TransportEvent) + Send + Sync + 'static) {
        self.observers.lock().push(Arc::new(observer));
    }

    /// Reports an event. Every event passes through here.
    pub(crate) fn tell(&self, event: &TransportEvent) {
        event.tell(&mut self.meters.lock(), &self.this);
        // Observers may use the transport, so they are called without the lock.
        let observers = self.observers.lock().clone();
        for observer in observers {
            if let Err(panic) = caught(|| observer(event)) {
                tracing::error!(target: "vsr::transport", panic, "a transport observer panicked and was removed");
                let mut observers = self.observers.lock();
                observers.retain(|other| !Arc::ptr_eq(other, &observer));
            }
        }
    }

    /// Reports `error` if it is a refusal.
    pub(crate) fn refused(&self, peer: Option<ReplicaId>, error: &ConnectionError) {
        if let ConnectionError::Handshake {
            address,
            error: HandshakeError::Refused { by, refusal },
        } = error
        {
            let (address, by, reason) = (*address, *by, refusal.clone());
            self.tell(&TransportEvent::Refused { peer, address, by, reason });
        }
    }
}
