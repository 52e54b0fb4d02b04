//! Ties the task that runs effects to the replicas of its client.

use super::{Client, endpoints::Endpoint};
use crate::StateMachine;
use std::{collections::BTreeMap, future::pending, sync::atomic::Ordering::Relaxed};

/// Tells the group's replicas in this process that a task runs their effects.
pub fn announce_runner<M: StateMachine>(client: &Client<M>) {
    for endpoint in client.route.endpoints.borrow().iter() {
        endpoint.has_runner.store(true, Relaxed);
    }
}

/// Completes when a replica stops that has been the primary since this call. An isolated one may have a successor by then.
pub async fn primary_stopped<M: StateMachine>(client: &Client<M>) {
    let mut endpoints = client.route.endpoints.clone();
    let mut primaries = BTreeMap::<usize, u64>::new();
    let stopped = endpoints.wait_for(|endpoints| {
        let has_stopped = primaries.iter().any(|(index, stops)| endpoints[*index].stops != *stops);
        primaries.extend(latest_primary(endpoints));
        has_stopped
    });

    if stopped.await.is_err() {
        pending().await
    }
}

/// Returns its index, and how often it has stopped so far.
fn latest_primary(endpoints: &[Endpoint]) -> Option<(usize, u64)> {
    let leads =
        |endpoint: &Endpoint| endpoint.started.is_some_and(|(_, primary)| primary == endpoint.id);
    let primaries = endpoints.iter().enumerate().filter(|(_, endpoint)| leads(endpoint));
    let (index, latest) = primaries.max_by_key(|(_, endpoint)| endpoint.started)?;
    Some((index, latest.stops))
}
