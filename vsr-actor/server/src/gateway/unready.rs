//! Refuses requests at once while the replica is cut off, so that a load balancer can use another server.

use crate::replica::AnyReplica;
use axum::{Router, extract::Request, http::StatusCode, middleware::map_request};
use std::{
    future::ready,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{task::JoinSet, time::sleep};
use vsr_actor::NotReady;
use vsr_gateway::Problem;

/// For this many heartbeat timeouts, requests wait for a failover.
const PATIENCE: u32 = 5;

pub(super) const NOT_READY: &str =
    "this server is not ready, and has done nothing: use another one, or retry";

/// A replica whose disk is full still answers reads.
fn is_cut_off(replica: &AnyReplica) -> bool {
    matches!(replica.status().readiness(), Err(NotReady::Protocol(_)))
}

pub(super) fn refusing(
    router: Router,
    replica: AnyReplica,
    heartbeat_timeout: Duration,
    tasks: &mut JoinSet<()>,
) -> Router {
    let timeouts = Arc::new(AtomicU32::new(0));
    tasks.spawn(count_timeouts(replica.clone(), heartbeat_timeout, timeouts.clone()));

    router.route_layer(map_request(move |request: Request| {
        let is_refused = timeouts.load(Relaxed) >= PATIENCE
            && is_cut_off(&replica)
            && request.uri().path() != "/openapi.json";
        ready(if is_refused {
            Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", NOT_READY))
        } else {
            Ok(request)
        })
    }))
}

async fn count_timeouts(replica: AnyReplica, timeout: Duration, in_a_row: Arc<AtomicU32>) {
    loop {
        sleep(timeout).await;
        let count = if is_cut_off(&replica) { in_a_row.load(Relaxed).saturating_add(1) } else { 0 };
        in_a_row.store(count, Relaxed);
    }
}
