//! Members come and go, as in a group whose replicas are machines.

use super::{Cluster, Slot, generation::Generation};
use crate::{ClusterError, StateMachine, client::endpoints};
use std::sync::atomic::Ordering::Relaxed;
use tokio::time::{Duration, Instant, sleep};
use vsr_core::{Change, ChangeError, Membership, ReplicaId};

/// How long a new replica may take to fetch what the others have.
const PATIENCE: Duration = Duration::from_secs(30);

impl<M: StateMachine> Cluster<M> {
    /// Starts one more replica, on an empty storage, and gives it a vote when it has caught up. The group serves meanwhile.
    ///
    /// ```
    /// # use vsr_actor::prelude::*;
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(1, Counter::default).await?;
    /// let counter = cluster.client();
    /// counter.request(5).await?;
    /// for _ in 0..2 {
    ///     cluster.add().await?;
    /// }
    /// let first = cluster.ids()[0];
    /// cluster.remove(first).await?; // two are left, and have all that it had
    /// assert_eq!(counter.request(7).await?, 12);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// It cannot start, or the members cannot change.
    pub async fn add(&self) -> Result<ReplicaId, ClusterError> {
        let id = ReplicaId(self.slots.iter().map(|slot| slot.id.0 + 1).max().unwrap_or_default());
        self.join(id).await?;
        self.change(|now| now.change().learner(id, "")).await?;
        self.change(|now| now.change().voter(id)).await?;
        Ok(id)
    }

    /// Starts a replica on an empty storage, as a new machine would, or one with a new disk. It asks to join the group, and waits until
    /// [`Handle::change`](crate::Handle::change) of the primary makes it a member. [`add`](Self::add) and [`replace`](Self::replace) do all of it.
    ///
    /// # Errors
    /// A replica with this id runs, its storage cannot be emptied, or it cannot start.
    pub async fn join(&self, id: ReplicaId) -> Result<(), ClusterError> {
        if self.index_of(id).is_err() {
            // Both at the same place, whoever else adds one.
            self.endpoints.send_modify(|all| {
                self.slots.push(Slot::new(self.data_dir.as_deref(), id, true));
                all.push(endpoints::closed(id));
            });
        }
        self.wipe(id)?;
        self.slot_of(id)?.joins.store(true, Relaxed);
        self.start_again(id).await
    }

    /// Who belongs to the group, as its replicas know it.
    pub(super) fn members(&self) -> &Generation {
        let handles = self.slots.iter().filter_map(|slot| slot.state().handle.clone());
        let newest = handles.map(|handle| handle.members().now).max_by_key(|now| now.epoch);
        if let Some(now) = newest.filter(|now| now.epoch > self.generations.last().epoch) {
            let mut ids: Vec<_> = now.everybody().map(|member| member.id).collect();
            ids.sort_unstable();
            self.generations.push(Generation { epoch: now.epoch, ids, voters: now.members.len() });
        }
        self.generations.last()
    }

    /// Takes a replica out of the group, whether it runs or not. Its storage is of no use any more.
    ///
    /// # Errors
    /// There is no such replica, or the others could not go on.
    pub async fn remove(&self, id: ReplicaId) -> Result<(), ClusterError> {
        let slot = self.slot_of(id)?;
        self.change(|now| now.change().without(id)).await?;
        slot.has_left.store(true, Relaxed);
        let handle = slot.state().handle.take();
        if let Some(handle) = handle {
            // It ends by itself when it hears of it; nobody waits for that.
            let _ = handle.end(false).await;
        }
        self.network.disconnect(id);
        Ok(())
    }

    /// Replaces the storage of a replica by an empty one, as if its machine had a new disk, and gives that its seat in one step. The replica is
    /// crashed, if it runs.
    ///
    /// ```
    /// # use vsr_actor::prelude::*;
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(3, Counter::default).await?;
    /// let counter = cluster.client();
    /// counter.request(5).await?;
    /// cluster.replace(cluster.ids()[2]).await?;
    /// cluster.crash(cluster.ids()[1]).await?; // the group can lose one, as before
    /// assert_eq!(counter.request(7).await?, 12);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// There is no such replica, its storage cannot be emptied, or the others could not go on.
    pub async fn replace(&self, id: ReplicaId) -> Result<(), ClusterError> {
        match self.crash(id).await {
            Ok(()) | Err(ClusterError::NotRunning { .. }) => {}
            Err(error) => return Err(error),
        }
        self.join(id).await?;
        self.change(|now| now.change().instead_of(id, id)).await?;
        Ok(())
    }

    /// Asks whoever is primary, until a new replica has what it needs.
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
            sleep(self.config.heartbeat_interval).await;
        }
    }
}
