//! A group with actors and workflows, for the tests that watch its files.

use super::{
    disk::{HOUR, files_in},
    workflows::{Flow, FlowTypes, Flows},
    *,
};
use std::{fs, path::Path};
use vsr_actor::{Handle, ReplicaId, actors::DiskStatus};

pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);
pub(super) const WAIT: Wait =
    Wait::every(Duration::from_millis(100)).at_most(Duration::from_secs(600));

/// Checkpoints are as rare as in production.
pub(super) fn calm() -> Config {
    let mut config = Config::default();
    config.seed = Some(7);
    config
}

/// Days pass quickly, but a failover takes an hour.
pub(super) fn drowsy() -> Config {
    let mut config = calm();
    config.heartbeat_interval = HOUR / 6;
    config.heartbeat_timeout = HOUR;
    config.client.deadline = DAY;
    config
}

pub(super) struct DiskGroup(Group<FlowTypes>);

impl Deref for DiskGroup {
    type Target = Group<FlowTypes>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DiskGroup {
    /// Each of its workflows returns its first signal.
    pub(super) async fn start(replicas: usize, directory: &Path, config: Config) -> Self {
        let builder = Cluster::builder(replicas, Flows::default).config(config).data_dir(directory);
        let cluster = builder.start().await.unwrap();

        let effects =
            Effects::new().workflow(async |_: Flow, cx| cx.signal(DAY).await.map(Option::unwrap));
        Self(Group::with_effects(cluster, effects))
    }

    pub(super) async fn shutdown(self) {
        self.0.shutdown().await;
    }

    /// Ends the workflows' runner first, whose timers make idle days slow.
    pub(super) async fn idle_for(&self, time: Duration) {
        self.stop_runner();
        sleep(time).await;
    }

    pub(super) async fn disk(&self, id: ReplicaId) -> DiskStatus {
        disk_of(&self.cluster.handle(id).unwrap()).await
    }

    pub(super) async fn until_erased(&self, id: ReplicaId, erasure: u64) {
        WAIT.until("the erasure ends", async || {
            self.disk(id).await.erased_through >= Some(erasure)
        })
        .await;
    }

    pub(super) async fn erase_everywhere(&self) {
        let erasure = self.system.erase().await.unwrap();
        for id in self.cluster.ids() {
            self.until_erased(*id, erasure).await;
        }
    }
}

pub(super) async fn disk_of(replica: &Handle<Flows>) -> DiskStatus {
    replica.client().read_stale(Flows::stats).await.unwrap().value.disk
}

/// Returns the paths of the files that contain a text.
pub(super) fn files_with(text: &str, directory: &Path) -> Vec<String> {
    files_in(directory)
        .iter()
        .filter(|file| {
            fs::read(file).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
        })
        .map(|file| file.display().to_string())
        .collect()
}

pub(super) fn is_refused_for_space(error: &ActorError) -> bool {
    matches!(error, ActorError::Failed(Failure::Overloaded { limit, .. }) if limit == "disk_reserve_bytes")
}
