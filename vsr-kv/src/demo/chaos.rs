//! Injects faults while the clients run.

use crate::store::Store;
use indicatif::ProgressBar;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep_until};
use vsr_actor::{Cluster, ClusterError, ReplicaId};

pub(super) struct Chaos {
    cluster: Arc<Cluster<Store>>,
    bar: ProgressBar,
}

/// The faults that were injected.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Failovers {
    pub(super) crashes: u32,
    pub(super) partitions: u32,
    /// Disks that were lost, and replaced.
    pub(super) disks: u32,
    /// The view number before the disk was replaced, which counts the view changes.
    pub(super) view: u64,
}

const CRASHES: u32 = 3;

impl Chaos {
    pub(super) fn new(cluster: Arc<Cluster<Store>>, bar: ProgressBar) -> Self {
        Self { cluster, bar }
    }

    /// Crashes and restarts the primary three times, partitions it once, and replaces the disk of a backup.
    /// Takes `total`, and leaves the group healthy.
    pub(super) async fn run(self, total: Duration) -> Result<Failovers, ClusterError> {
        let began = Instant::now();
        // Each fault and each recovery gets a time slot, and the healthy group gets one before and one after.
        let slot = total / (2 * (CRASHES + 1) + 2);
        let mut slots = 0;
        let mut next = || {
            slots += 1;
            sleep_until(began + slot * slots)
        };
        for _ in 0..CRASHES {
            next().await;
            let primary = self.primary().await?;
            self.report(format!("{primary}, the primary, crashes"));
            self.cluster.crash(primary).await?;
            next().await;
            self.report(format!("{primary} starts again"));
            self.cluster.restart(primary).await?;
        }
        next().await;
        let primary = self.primary().await?;
        self.report(format!("{primary}, the primary, is cut off"));
        self.cluster.isolate(primary)?;
        next().await;
        self.report(format!("{primary} is back"));
        self.cluster.heal();
        next().await;
        let view =
            self.cluster.statuses().iter().map(|status| status.protocol.view.0).max().unwrap_or(0);
        let primary = self.primary().await?;
        if let Some(backup) = self.cluster.ids().iter().find(|id| **id != primary) {
            self.report(format!(
                "{backup}, a backup, loses its disk and is replaced by an empty replica"
            ));
            self.cluster.replace(*backup).await?;
        }
        sleep_until(began + total).await;
        Ok(Failovers { crashes: CRASHES, partitions: 1, disks: 1, view })
    }

    async fn primary(&self) -> Result<ReplicaId, ClusterError> {
        self.cluster.primary().await
    }

    /// Prints a line above the progress bar.
    fn report(&self, text: String) {
        self.bar.suspend(|| eprintln!("  {text}"));
    }
}
