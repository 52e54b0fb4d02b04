//! A group in virtual time whose runner can be replaced, and which can be restored from a backup.

use std::time::Duration;
use tokio::task::AbortHandle;
use vsr_actor::{
    Config, FileLog, Handle, ReplicaBuilder, ReplicaId,
    actors::{ActorTypes, prelude::*},
    vsr_core::ClusterId,
};
use vsr_test_support::Directory;

pub(crate) const SECOND: Duration = Duration::from_secs(1);

pub(crate) struct Group<T: ActorTypes> {
    pub(crate) system: ActorSystem,
    pub(crate) cluster: Cluster<Actors<T>>,
    pub(crate) restored: Option<(Handle<Actors<T>>, Directory)>,
    effects: Effects,
    runner: AbortHandle,
}

fn config() -> Config {
    let mut config = Config::default();
    config.idle_heartbeat_interval = Some(100 * SECOND);
    config
}

impl<T: ActorTypes> Group<T> {
    pub(crate) async fn new(replicas: usize, effects: Effects) -> Self {
        let cluster = Cluster::builder(replicas, Actors::default)
            .config(config())
            .seed(1)
            .start()
            .await
            .unwrap();
        let runner = tokio::spawn(effects.clone().run_in(&cluster)).abort_handle();
        let system = ActorSystem::new(cluster.client()).with_deadline(1000 * SECOND);
        tokio::time::sleep(SECOND).await;
        Self { system, cluster, restored: None, effects, runner }
    }

    /// Replaces the runner, with its attempts and its futures.
    pub(crate) fn deploy(&mut self, effects: Effects) {
        self.runner.abort();
        self.effects = effects.clone();
        self.runner = match &self.restored {
            Some((replica, _)) => tokio::spawn(effects.run(replica.clone())).abort_handle(),
            None => tokio::spawn(effects.run_in(&self.cluster)).abort_handle(),
        };
    }

    pub(crate) async fn fail_over(&mut self) {
        self.runner.abort();
        if self.restored.is_none() && self.cluster.handle(ReplicaId(1)).is_ok() {
            let primary = self.cluster.primary().await.unwrap();
            self.cluster.crash(primary).await.unwrap();
            self.cluster.restart(primary).await.unwrap();
        }
        self.deploy(self.effects.clone());
    }

    pub(crate) async fn backup(&self) -> Directory {
        let replica = match &self.restored {
            Some((replica, _)) => replica.clone(),
            None => self.cluster.handle(self.cluster.primary().await.unwrap()).unwrap(),
        };
        let directory = Directory::default();
        replica.backup(directory.join("backup"), |_| ()).await.unwrap();
        directory
    }

    /// Continues with a group that is restored from this backup. Its effects are held.
    pub(crate) async fn restore(&mut self, directory: Directory) {
        self.runner.abort();
        let id = ReplicaId(0);
        let mut config = config();
        config.cluster = ClusterId(9);

        let log = FileLog::new(directory.join("data"));
        log.force_from(directory.join("backup"), id, config.cluster, Actors::<T>::default())
            .await
            .unwrap();
        let replica = ReplicaBuilder::new(id, [id], Actors::default())
            .config(config)
            .storage(log)
            .start()
            .await
            .unwrap();

        self.system = ActorSystem::new(replica.client()).with_deadline(1000 * SECOND);
        self.restored = Some((replica, directory));
        self.deploy(self.effects.clone());
    }

    pub(crate) async fn stop(self) {
        self.runner.abort();
        if let Some((replica, _)) = &self.restored {
            replica.shutdown().await.unwrap();
        }
    }
}
