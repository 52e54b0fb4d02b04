//! Fault injection for an in-process cluster.

use super::{Cluster, storage::ReplicaStorage};
use crate::{ClusterError, LinkSpeed, Rule, StateMachine, StorageError, Verdict};
use vsr_core::{Message, ReplicaId};

/// Methods that inject faults, for tests.
///
/// ```
/// # use std::time::Duration;
/// # use vsr_replica::{PrimaryChanges, Verdict, prelude::*};
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let cluster = Cluster::in_process(3, Counter::default).await?;
/// let mut primaries: PrimaryChanges = cluster.primary_changes(); // a `Stream`
/// let [first, second, third] = cluster.ids() else { panic!("there are three") };
/// let counter = cluster.client_at(*second)?;
///
/// let late = cluster.rule(|_from, _to, _message| Verdict::Delay(Duration::from_millis(3)));
/// assert_eq!(counter.request(5).await?, 5);
/// drop(late); // removes the rule
///
/// cluster.isolate(*first)?;
/// assert!(cluster.is_isolated(*first)?);
/// // Or partition the network:
/// cluster.partition(&[&[*first], &[*second, *third]]);
/// assert_eq!(counter.request(7).await?, 12);
/// cluster.heal();
///
/// cluster.pause(*third)?; // its mailboxes fill up
/// assert!(cluster.is_paused(*third)?);
/// cluster.resume(*third)?;
///
/// cluster.crash(*first).await?;
/// cluster.lose_log(*first)?; // it recovers its log from the others
/// cluster.restart(*first).await?;
/// cluster.await_convergence().await?;
/// cluster.crash(*third).await?;
/// cluster.wipe(*third)?; // its disk is lost permanently
/// for status in cluster.statuses() {
///     println!("{status}");
/// }
/// assert!(cluster.handle(*second)?.status().health.is_running());
/// cluster.running(*first).await?; // restarts the replica if it is down
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
impl<M: StateMachine> Cluster<M> {
    /// Aborts a replica's task, as if its process had crashed, and waits until the task is gone. The
    /// replica's storage is kept.
    ///
    /// This method is not cancel safe: if the future is dropped, the replica may still be stopping.
    ///
    /// # Errors
    /// If there is no such replica, or if it is already down.
    pub async fn crash(&self, id: ReplicaId) -> Result<(), ClusterError> {
        self.any.crash(id).await
    }

    /// Erases the storage of a crashed replica, as if its disk were lost. The group does not recognize a
    /// replica that restarts on the empty storage. Use [`replace`](Self::replace) to readmit it.
    ///
    /// # Errors
    /// If there is no such replica, if it is running, or if its directory cannot be emptied.
    pub fn wipe(&self, id: ReplicaId) -> Result<(), ClusterError> {
        self.change_storage(id, ReplicaStorage::wipe)
    }

    /// Deletes the log of a crashed replica, as if the log had been kept only in memory. Its durable view
    /// numbers are kept, because safety depends on them.
    ///
    /// After a restart, the replica cannot vote until it has recovered the log from the others. That requires
    /// a quorum of replicas that still have their logs, including the primary of their view. If too many
    /// replicas lose their logs at once, they stop with an error.
    ///
    /// # Errors
    /// If there is no such replica, if it is running, or if its directory cannot be changed.
    pub fn lose_log(&self, id: ReplicaId) -> Result<(), ClusterError> {
        self.change_storage(id, ReplicaStorage::lose_log)
    }

    fn change_storage(
        &self,
        id: ReplicaId,
        change: impl FnOnce(&ReplicaStorage) -> Result<(), StorageError>,
    ) -> Result<(), ClusterError> {
        let slot = self.any.slot_of(id)?;
        let Ok(_changing) = slot.changing.try_lock() else {
            return Err(ClusterError::Running { id });
        };
        if slot.state().handle.is_some() {
            return Err(ClusterError::Running { id });
        }
        change(&slot.storage).map_err(|error| ClusterError::Replica { id, error: error.into() })
    }

    /// Partitions the network so that replicas can only reach those on the same side.
    ///
    /// Replicas that are not listed form one more side. This replaces any previous partition. Clients in this
    /// process can still reach every replica.
    pub fn partition(&self, sides: &[&[ReplicaId]]) {
        self.any.network.partition(sides);
    }

    /// Disconnects one replica from all others.
    ///
    /// # Errors
    /// If there is no such replica.
    pub fn isolate(&self, id: ReplicaId) -> Result<(), ClusterError> {
        self.any.index_of(id)?;
        self.any.network.isolate(id);
        Ok(())
    }

    /// Returns whether a replica is disconnected by [`isolate`](Self::isolate).
    ///
    /// # Errors
    /// If there is no such replica.
    pub fn is_isolated(&self, id: ReplicaId) -> Result<bool, ClusterError> {
        self.any.index_of(id)?;
        Ok(self.any.network.is_isolated(id))
    }

    /// Removes all partitions and isolations. It does not remove [rules](Self::rule).
    pub fn heal(&self) {
        self.any.network.heal();
    }

    /// Sets the rate and the delay of all links between replicas, including those of later members. Each
    /// direction of each link has the whole rate. Clients are not affected, and [`heal`](Self::heal) keeps the speeds.
    pub fn set_links(&self, speed: LinkSpeed) {
        self.any.network.set_links(speed);
    }

    /// Sets the rate and the delay of one direction of one link, until the next [`set_links`](Self::set_links).
    ///
    /// # Errors
    /// If there is no such replica.
    pub fn set_link(
        &self,
        from: ReplicaId,
        to: ReplicaId,
        speed: LinkSpeed,
    ) -> Result<(), ClusterError> {
        self.any.index_of(from)?;
        self.any.index_of(to)?;
        self.any.network.set_link(from, to, speed);
        Ok(())
    }

    /// Pauses a replica until [`resume`](Self::resume) is called. The replica finishes its current work and
    /// then handles nothing, so its mailboxes fill up.
    ///
    /// # Errors
    /// If there is no such replica, or if it is not running.
    pub fn pause(&self, id: ReplicaId) -> Result<(), ClusterError> {
        self.any.handle(id)?.pause().pause();
        Ok(())
    }

    /// Resumes a paused replica.
    ///
    /// # Errors
    /// If there is no such replica, or if it is not running.
    pub fn resume(&self, id: ReplicaId) -> Result<(), ClusterError> {
        self.any.handle(id)?.pause().resume();
        Ok(())
    }

    /// Returns `true` if the replica is running and paused.
    ///
    /// # Errors
    /// If there is no such replica.
    pub fn is_paused(&self, id: ReplicaId) -> Result<bool, ClusterError> {
        let slot = self.any.slot_of(id)?;
        Ok(slot.state().handle.as_ref().is_some_and(|handle| handle.pause().is_on()))
    }

    /// Adds a rule that decides what happens to each message between replicas, until the returned [`Rule`] is
    /// dropped.
    ///
    /// `rule` receives the sender, the receiver and the message. It runs on the sender's task and must not
    /// block. If there are several rules, the strictest verdict applies.
    pub fn rule(
        &self,
        rule: impl Fn(ReplicaId, ReplicaId, &Message) -> Verdict + Send + Sync + 'static,
    ) -> Rule {
        Rule::add(&self.any.network, rule)
    }
}
