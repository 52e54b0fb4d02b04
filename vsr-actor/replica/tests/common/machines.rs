//! Three replicas on disk, which can be restarted with other types.

use super::Directory;
use vsr_replica::{Config, Handle, ReplicaBuilder, ReplicaId, StateMachine};
use vsr_test_support::ReplicaNetwork;

pub(crate) const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];

pub(crate) struct Machines {
    network: ReplicaNetwork,
    pub(crate) directory: Directory,
    pub(crate) config: Config,
}

impl Machines {
    pub(crate) fn new() -> Self {
        let mut config = Config::default();
        (config.limits.snapshot_interval_ops, config.limits.log_keep_ops) = (8, 4);
        Self { network: ReplicaNetwork::default(), directory: Directory::new(), config }
    }

    pub(crate) async fn start<M: StateMachine + Default>(&mut self, id: ReplicaId) -> Handle<M> {
        self.try_start(id).await.expect("the directory is its own")
    }

    pub(crate) async fn start_all<M: StateMachine + Default>(&mut self) -> [Handle<M>; 3] {
        [self.start(IDS[0]).await, self.start(IDS[1]).await, self.start(IDS[2]).await]
    }

    pub(crate) async fn try_start<M: StateMachine + Default>(
        &mut self,
        id: ReplicaId,
    ) -> Result<Handle<M>, vsr_replica::ReplicaError> {
        let builder = ReplicaBuilder::new(id, IDS, M::default()).config(self.config.clone());
        self.network.try_start(id, builder.data_dir(self.directory.0.join(id.to_string()))).await
    }
}
