//! A group of actors in the test's process.
#![allow(missing_debug_implementations, reason = "no test prints these types")]

use tokio::task::AbortHandle;
use vsr_actor::{
    Cluster, Config, FileLog, Handle, ReplicaBuilder, ReplicaId,
    actors::{ActorSystem, ActorTypes, Actors, Effects},
    vsr_core::ClusterId,
};
use vsr_test_support::Directory;

const BACKUP_FILE: &str = "backup";

/// A [`Cluster`] of actors, a client, and the task that runs the effects and workflows (the *runner*).
///
/// It works with a paused clock. A suite wraps it to add its own actors and assertions. For replicas with a
/// storage or a state machine of their own, see [`ReplicaNetwork`](vsr_test_support::ReplicaNetwork).
pub struct Group<T: ActorTypes> {
    /// The original replicas. They keep running after a [`restore`](Self::restore).
    pub cluster: Cluster<Actors<T>>,
    /// A client of the cluster, or of the restored replica if there is one.
    pub system: ActorSystem,
    runner: Option<AbortHandle>,
    restored: Option<(Handle<Actors<T>>, Directory)>,
    restores: u64,
}

impl<T: ActorTypes> Group<T> {
    /// Starts replicas whose logs are in memory. No effect runs before the first [`deploy`](Self::deploy).
    pub async fn start(replicas: usize, config: Config) -> Self {
        let builder = Cluster::builder(replicas, Actors::default).config(config);
        Self::new(builder.start().await.expect("the configuration is valid"))
    }

    /// Like [`start`](Self::start), for a cluster with other options, such as a data directory.
    pub fn new(cluster: Cluster<Actors<T>>) -> Self {
        let system = ActorSystem::new(cluster.client());
        Self { cluster, system, runner: None, restored: None, restores: 0 }
    }

    /// Like [`new`](Self::new), but starts a runner before it creates the client.
    pub fn with_effects(cluster: Cluster<Actors<T>>, effects: Effects) -> Self {
        let runner = tokio::spawn(effects.run_in(&cluster)).abort_handle();
        Self { runner: Some(runner), ..Self::new(cluster) }
    }

    /// Replaces the runner, and with it all attempts and the futures of all workflows.
    pub fn deploy(&mut self, effects: Effects) {
        self.stop_runner();

        let runner = match &self.restored {
            Some((replica, _)) => tokio::spawn(effects.run(replica.clone())),
            None => tokio::spawn(effects.run_in(&self.cluster)),
        };
        self.runner = Some(runner.abort_handle());
    }

    /// Aborts the runner. No effect runs until the next [`deploy`](Self::deploy).
    pub fn stop_runner(&self) {
        if let Some(runner) = &self.runner {
            runner.abort();
        }
    }

    /// Crashes the cluster's primary together with the runner, and restarts the replica but not the runner.
    pub async fn crash_primary(&self) {
        self.stop_runner();

        let primary = self.cluster.primary().await.expect("there is a primary");
        self.cluster.crash(primary).await.expect("the primary runs");
        self.cluster.restart(primary).await.expect("its storage is intact");
    }

    /// Returns the primary, which after a [`restore`](Self::restore) is the restored replica.
    pub async fn primary(&self) -> Handle<Actors<T>> {
        if let Some((replica, _)) = &self.restored {
            return replica.clone();
        }

        let primary = self.cluster.primary().await.expect("there is a primary");
        self.cluster.handle(primary).expect("the primary runs")
    }

    /// Returns a directory with a backup, for [`restore`](Self::restore).
    pub async fn backup(&self) -> Directory {
        let primary = self.primary().await;
        let directory = Directory::default();
        primary.backup(directory.join(BACKUP_FILE), |_| ()).await.expect("the backup is written");
        directory
    }

    /// Continues with a single replica that is restored from a [`backup`](Self::backup).
    ///
    /// The runner is stopped, and the restored replica holds its effects, as after every restore.
    pub async fn restore(&mut self, directory: Directory, mut config: Config) {
        self.stop_runner();

        let id = ReplicaId(0);
        config.cluster = ClusterId(9 + self.restores);
        self.restores += 1;
        let log = FileLog::new(directory.join("data"));
        log.force_from(directory.join(BACKUP_FILE), id, config.cluster, Actors::<T>::default())
            .await
            .expect("the backup is intact");

        let builder = ReplicaBuilder::new(id, [id], Actors::default()).config(config).storage(log);
        let replica = builder.start().await.expect("the restored replica starts");
        self.system = ActorSystem::new(replica.client());
        self.restored = Some((replica, directory));
    }

    pub fn is_restored(&self) -> bool {
        self.restored.is_some()
    }

    /// Shuts all replicas down, and panics if one of them has failed.
    pub async fn shutdown(self) {
        if let Some((replica, _)) = &self.restored {
            replica.shutdown().await.expect("the restored replica has not failed");
        }
        self.cluster.shutdown().await.expect("no replica has failed");
    }
}
