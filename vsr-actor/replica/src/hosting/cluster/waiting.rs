//! Waits for a condition on the statuses of a cluster's replicas.

use super::{Cluster, PATIENCE};
use crate::{Handle, StateMachine, Status};
use std::{
    future::{Future, poll_fn},
    pin::Pin,
    task::Poll,
};
use tokio::time::timeout;

impl<M: StateMachine> Cluster<M> {
    /// Waits until `holds` returns `Some`. Returns `None` on a timeout.
    pub(super) async fn until<T>(&self, holds: impl Fn(&[Status]) -> Option<T>) -> Option<T> {
        let search = async {
            loop {
                // Subscribe before reading the statuses, so that no change is missed.
                let changes = self.changes();
                if let Some(found) = holds(&self.statuses()) {
                    return found;
                }
                any(changes).await;
            }
        };
        timeout(PATIENCE, search).await.ok()
    }

    /// Returns one future per running replica that completes when its status changes, and one that completes
    /// when a replica starts or stops.
    fn changes(&self) -> Vec<Pin<Box<dyn Future<Output = ()> + Send>>> {
        let mut endpoints = self.endpoints.subscribe();
        let endpoint = async move { drop(endpoints.changed().await) };
        let mut changes: Vec<Pin<Box<dyn Future<Output = ()> + Send>>> = vec![Box::pin(endpoint)];
        for slot in self.slots.iter() {
            let Some(mut status) = slot.state().handle.as_ref().map(Handle::watch_status) else {
                continue;
            };
            let _ = status.latest();
            changes.push(Box::pin(async move {
                if status.next().await.is_none() {
                    // The replica has stopped, so its status will not change again.
                    std::future::pending::<()>().await;
                }
            }));
        }
        changes
    }
}

/// Completes when any of the futures does.
async fn any(mut futures: Vec<Pin<Box<dyn Future<Output = ()> + Send>>>) {
    poll_fn(|context| {
        let ready = futures.iter_mut().any(|future| future.as_mut().poll(context).is_ready());
        if ready { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}
