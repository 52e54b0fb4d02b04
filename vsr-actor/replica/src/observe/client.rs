//! The events and metrics of a remote client.

use super::{
    definition::{Definition, FieldDefinition},
    macros::{table, traced},
    meters::{By, Counter, Handle, Histogram, Labels, Metric, handle, handle_type, meters},
    value::{Field, Value},
};
use crate::{Outcome, RequestError};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::time::Instant;
use tracing::Level;
use vsr_core::ReplicaId;

table! {
    /// An event of a [`RemoteClient`](crate::RemoteClient), with its specific fields. In tracing, every event
    /// also has the field `machine`.
    ClientEvent in CLIENT_EVENTS, ClientMeters, |machine: &str| { machine = machine }
    "vsr::client" {
        /// Connected to the client port of a replica.
        Connected DEBUG "vsr.client.connected"
            { address: String, replica: ReplicaId } [client_connections_total(1)];
        /// A connection ended. The client sends its unanswered requests to another replica.
        Disconnected INFO "vsr.client.disconnected"
            { address: String, reason: String } [client_disconnects_total(1)];
        /// Failed to connect, and will retry.
        DialFailed DEBUG "vsr.client.dial_failed"
            { address: String, reason: String } [client_dials_failed_total(1)];
        /// A handshake was refused, which usually needs a configuration change. It is logged once, until the
        /// reason changes.
        Refused WARN "vsr.client.refused" { address: String, reason: String } [client_refusals_total(1)];
        /// The group was forced, and the client now uses the new group. The outcome
        /// of the requests in flight is unknown.
        GroupReplaced WARN "vsr.client.group_replaced" { address: String } [client_groups_replaced_total(1)];
        /// The certificate files have changed, but cannot be used. The current certificate stays in use.
        CertificatesUnusable WARN "vsr.client.certificates_unusable"
            { reason: String } [client_certificates_unusable_total(1)];
    }
}

meters! {
    /// The metrics of one remote client.
    pub(crate) ClientMeters in CLIENT_METRICS;

    /// Requests that ended, by outcome: `replied`, `not_executed` or `unknown`.
    client_requests_total: Counter by "outcome": &'static str;
    /// The time from the call of a request to its reply or error.
    client_request_duration_seconds: Histogram;
    /// Queries that ended, by outcome: `replied`, `not_executed` or `unknown`.
    client_queries_total: Counter by "outcome": &'static str;
    /// The time from the call of a query to its answer or error.
    client_query_duration_seconds: Histogram;
    /// Connections established.
    client_connections_total: Counter;
    /// Connections that ended.
    client_disconnects_total: Counter;
    /// Failed attempts to connect.
    client_dials_failed_total: Counter;
    /// Times that a handshake was refused for a new reason.
    client_refusals_total: Counter;
    /// Times that the client moved to a group that replaced the previous one.
    client_groups_replaced_total: Counter;
    /// Times that changed certificate files could not be used.
    client_certificates_unusable_total: Counter;
}

pub(crate) struct ClientTelemetry {
    machine: String,
    meters: Mutex<ClientMeters>,
    requests: Arc<CallMeters>,
    queries: Arc<CallMeters>,
}

/// The handles that every call updates, so that it needs no lock.
struct CallMeters {
    by_outcome: [Counter; 3],
    duration: Histogram,
}

/// Measures one request or query.
pub(crate) struct RequestTimer {
    meters: Arc<CallMeters>,
    since: Instant,
}

impl ClientTelemetry {
    /// Registers the metrics with the current recorder.
    pub(crate) fn new(machine: &str) -> Self {
        let mut meters = ClientMeters::register(&[("machine", machine.to_owned())].into());
        let calls = |total: &mut By<&'static str, Counter>, duration: &Histogram| {
            let by_outcome =
                ["replied", "not_executed", "unknown"].map(|outcome| total.handle(outcome));
            Arc::new(CallMeters { by_outcome, duration: duration.clone() })
        };
        Self {
            machine: machine.to_owned(),
            requests: calls(
                &mut meters.client_requests_total,
                &meters.client_request_duration_seconds,
            ),
            queries: calls(&mut meters.client_queries_total, &meters.client_query_duration_seconds),
            meters: Mutex::new(meters),
        }
    }

    pub(crate) fn report(&self, event: &ClientEvent) {
        event.tell(&mut self.meters.lock(), &self.machine);
    }

    pub(crate) fn start_request(&self) -> RequestTimer {
        RequestTimer { meters: self.requests.clone(), since: Instant::now() }
    }

    pub(crate) fn start_query(&self) -> RequestTimer {
        RequestTimer { meters: self.queries.clone(), since: Instant::now() }
    }
}

impl RequestTimer {
    pub(crate) fn stop(self, error: Option<&RequestError>) {
        let [replied, not_executed, unknown] = &self.meters.by_outcome;
        match error.map(RequestError::outcome) {
            None => replied.take(1),
            Some(Outcome::NotExecuted) => not_executed.take(1),
            Some(Outcome::Unknown) => unknown.take(1),
        }
        self.meters.duration.take(self.since.elapsed());
    }
}
