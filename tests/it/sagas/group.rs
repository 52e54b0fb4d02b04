//! A group in virtual time that runs the same code again after a failover or a restore.

use std::{ops::Deref, time::Duration};
use vsr_actor::{
    Config, ReplicaId,
    actors::{ActorTypes, prelude::*},
};
use vsr_test_group::Group;
use vsr_test_support::Directory;

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// Calls outlast every fault.
pub(crate) const DEADLINE: Duration = Duration::from_secs(1000);

pub(crate) struct SagaGroup<T: ActorTypes> {
    group: Group<T>,
    effects: Effects,
}

impl<T: ActorTypes> Deref for SagaGroup<T> {
    type Target = Group<T>;

    fn deref(&self) -> &Self::Target {
        &self.group
    }
}

pub(crate) fn config() -> Config {
    let mut config = Config::default();
    config.idle_heartbeat_interval = Some(100 * SECOND);
    config
}

impl<T: ActorTypes> SagaGroup<T> {
    pub(crate) async fn new(replicas: usize, effects: Effects) -> Self {
        let builder = Cluster::builder(replicas, Actors::default).config(config()).seed(1);
        let mut group = Group::with_effects(builder.start().await.unwrap(), effects.clone());
        group.system = group.system.with_deadline(DEADLINE);

        tokio::time::sleep(SECOND).await;
        Self { group, effects }
    }

    /// Limits how long each later call may take.
    pub(crate) fn set_deadline(&mut self, deadline: Duration) {
        self.group.system = self.system.with_deadline(deadline);
    }

    /// Replaces the runner, with its attempts and its futures.
    pub(crate) fn deploy(&mut self, effects: Effects) {
        self.effects = effects.clone();
        self.group.deploy(effects);
    }

    /// In a group of one, only the runner is replaced.
    pub(crate) async fn fail_over(&mut self) {
        if !self.is_restored() && self.cluster.handle(ReplicaId(1)).is_ok() {
            self.crash_primary().await;
        }
        self.group.deploy(self.effects.clone());
    }

    /// Continues with a group that is restored from this backup. Its effects are held.
    pub(crate) async fn restore(&mut self, backup: Directory) {
        self.group.restore(backup, config()).await;
        self.set_deadline(DEADLINE);
        self.group.deploy(self.effects.clone());
    }

    pub(crate) async fn stop(self) {
        self.stop_runner();
        if self.is_restored() {
            self.primary().await.shutdown().await.unwrap();
        }
    }
}
