//! `--lead`: makes a replica the primary whenever possible, for example because it is closest to the clients.
//!
//! This is a policy on top of the protocol. At most one replica of a group should have it, because two would
//! keep taking the role from each other.

use crate::replica::AnyReplica;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::info;

/// How long the replica must have been ready, so that a flapping replica does not cause repeated view
/// changes.
const PATIENCE: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_secs(5);

/// Requests the primary role whenever the replica has been a ready backup for [`PATIENCE`]. Runs until the
/// replica stops.
pub(super) async fn lead_when_ready(replica: AnyReplica) {
    let mut since = Instant::now();
    loop {
        sleep(INTERVAL).await;
        let status = replica.status();
        if !status.health.is_running() {
            return;
        }
        if status.protocol.is_primary || status.readiness().is_err() {
            since = Instant::now();
        } else if since.elapsed() >= PATIENCE {
            info!(
                "requesting the primary role: --lead is set, and this replica has been ready for a minute"
            );
            // A failed handover is retried in a later round.
            let _ = replica.hand_over(replica.id()).await;
            since = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use vsr_actor::{Cluster, doc_example::Counter};

    #[tokio::test(start_paused = true)]
    async fn the_preferred_replica_leads_again_a_minute_after_it_came_back() {
        let cluster =
            Cluster::in_process(3, Counter::default).await.expect("a valid configuration");
        let preferred = cluster.primary().await.expect("a primary");
        cluster.crash(preferred).await.expect("it runs");
        let other = cluster.primary().await.expect("the others go on");
        assert_ne!(other, preferred);
        cluster.restart(preferred).await.expect("its storage is whole");
        let began = Instant::now();
        let task =
            tokio::spawn(lead_when_ready(Arc::new(cluster.handle(preferred).expect("it runs"))));
        while cluster.primary().await.expect("there is one") != preferred {
            sleep(Duration::from_secs(1)).await;
        }
        assert!((60..70).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
        task.abort();
    }
}
