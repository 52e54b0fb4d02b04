//! Adds, removes and replaces the members of an in-process cluster.

use super::{Cluster, slot::Slot};
use crate::{ClusterError, StateMachine, client::endpoints};
use std::sync::atomic::Ordering::Relaxed;
use tokio::time::{Duration, Instant, sleep};
use vsr_core::{Change, ChangeError, Membership, ReplicaId};

/// How long a new replica may take to catch up.
const PATIENCE: Duration = Duration::from_secs(30);

impl<M: StateMachine> Cluster<M> {
    /// Adds a replica with empty storage, and returns its id. The replica joins as a learner, and becomes a
    /// voter once it has caught up. The group keeps serving requests meanwhile.
    ///
    /// ```
    /// # use vsr_replica::prelude::*;
    /// # use vsr_replica::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(1, Counter::default).await?;
    /// let counter = cluster.client();
    /// counter.request(5).await?;
    /// for _ in 0..2 {
    ///     cluster.add().await?;
    /// }
    /// let first = cluster.ids()[0];
    /// cluster.remove(first).await?; // the two others have all the data
    /// assert_eq!(counter.request(7).await?, 12);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the replica fails to start, or if the reconfiguration fails.
    pub async fn add(&self) -> Result<ReplicaId, ClusterError> {
        let id =
            ReplicaId(self.any.slots.iter().map(|slot| slot.id.0 + 1).max().unwrap_or_default());
        self.join(id).await?;
        self.change(|now| now.change().learner(id, "")).await?;
        self.change(|now| now.change().voter(id)).await?;
        Ok(id)
    }

    /// Starts a replica with empty storage, like a new machine or a machine with a new disk.
    ///
    /// The replica asks to join the group, and waits until [`Handle::change`](crate::Handle::change) on the
    /// primary makes it a member. [`add`](Self::add) and [`replace`](Self::replace) perform both steps.
    ///
    /// # Errors
    /// If a replica with this id is running, if its storage cannot be wiped, or if it fails to start.
    pub async fn join(&self, id: ReplicaId) -> Result<(), ClusterError> {
        if self.any.index_of(id).is_err() {
            // Under the watch's lock, so that the slot and the endpoint get the same index.
            self.any.endpoints.send_modify(|all| {
                self.any.slots.push(Slot::new(self.any.data_dir.as_deref(), id, true));
                all.push(endpoints::closed(id));
            });
        }
        self.wipe(id)?;
        self.any.slot_of(id)?.joins.store(true, Relaxed);
        self.any.start_again(id).await
    }

    /// Removes a replica from the group, whether it is running or not. Its storage cannot be used again.
    ///
    /// # Errors
    /// If there is no such replica, or if the reconfiguration fails, for example because the remaining
    /// replicas would have no quorum.
    pub async fn remove(&self, id: ReplicaId) -> Result<(), ClusterError> {
        let slot = self.any.slot_of(id)?;
        self.change(|now| now.change().without(id)).await?;
        slot.has_left.store(true, Relaxed);
        let handle = slot.state().handle.take();
        if let Some(handle) = handle {
            // The replica would stop by itself once it learned of its removal. Do not wait for that.
            let _ = handle.end().await;
        }
        self.any.network.disconnect(id);
        Ok(())
    }

    /// Simulates the replacement of a disk. Crashes the replica if it is running, starts it with empty
    /// storage, and readmits it under the same id in a single reconfiguration.
    ///
    /// # Errors
    /// If there is no such replica, if its storage cannot be wiped, or if the reconfiguration fails.
    pub async fn replace(&self, id: ReplicaId) -> Result<(), ClusterError> {
        match self.crash(id).await {
            Ok(()) | Err(ClusterError::NotRunning { .. }) => {}
            Err(error) => return Err(error),
        }
        self.join(id).await?;
        self.change(|now| now.change().instead_of(id, id)).await?;
        Ok(())
    }

    /// Submits a reconfiguration to the primary, and retries through failovers and while a new replica
    /// catches up.
    async fn change(&self, change: impl Fn(&Membership) -> Change) -> Result<(), ClusterError> {
        let until = Instant::now() + PATIENCE;
        loop {
            let primary = self.handle(self.primary().await?)?;
            let error = match primary.change(change(&primary.members().now)).await {
                Ok(_) => return Ok(()),
                Err(error) => error,
            };
            let may_pass = matches!(
                error,
                ChangeError::NotPrimary { .. }
                    | ChangeError::OtherEpoch { .. }
                    | ChangeError::Behind { .. }
                    | ChangeError::NoQuorum { .. }
                    | ChangeError::Dropped
                    | ChangeError::Unknown
            );
            if !may_pass || Instant::now() >= until {
                return Err(ClusterError::Change(error));
            }
            sleep(self.any.config.heartbeat_interval).await;
        }
    }
}
