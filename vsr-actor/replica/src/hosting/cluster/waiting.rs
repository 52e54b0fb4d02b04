//! Waits for a condition on the statuses of a cluster's replicas.

use super::untyped::AnyCluster;
use crate::{ClusterError, Status};
use std::{
    future::{Future, poll_fn},
    pin::Pin,
    task::Poll,
    time::Duration,
};
use tokio::time::timeout;
use vsr_core::{ReplicaId, StatusName};

/// How long `primary` and `await_convergence` wait.
const PATIENCE: Duration = Duration::from_secs(30);

impl AnyCluster {
    pub(super) async fn primary(&self) -> Result<ReplicaId, ClusterError> {
        let quorum = self.members().voters / 2 + 1;
        let primary = |statuses: &[Status]| {
            let normal = |status: &&Status| {
                status.health.is_running() && status.protocol.status == StatusName::Normal
            };
            let primaries =
                statuses.iter().filter(normal).filter(|status| status.protocol.is_primary);
            let latest = primaries.max_by_key(|status| status.protocol.view)?.protocol;
            let followers =
                statuses.iter().filter(normal).filter(|status| status.protocol.view == latest.view);
            (followers.count() >= quorum).then_some(latest.replica)
        };
        self.until(primary)
            .await
            .ok_or_else(|| ClusterError::NoPrimary { waited: PATIENCE, replicas: self.describe() })
    }

    pub(super) async fn await_convergence(&self) -> Result<(), ClusterError> {
        let converged = |statuses: &[Status]| {
            let mut running = statuses
                .iter()
                .filter(|status| status.health.is_running())
                .map(|status| status.protocol);
            let first = running.next()?;
            let settled = |status: &vsr_core::Status| {
                status.status == StatusName::Normal
                    && status.op == status.commit
                    && status.op == status.applied
            };
            let same = running
                .all(|other| settled(&other) && (other.view, other.op) == (first.view, first.op));
            (settled(&first) && same).then_some(())
        };
        self.until(converged).await.ok_or_else(|| ClusterError::NotConverged {
            waited: PATIENCE,
            replicas: self.describe(),
        })
    }

    fn describe(&self) -> String {
        self.statuses().iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
    }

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
            let Some(mut status) = slot.state().handle.as_ref().map(|handle| handle.watch_status())
            else {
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
