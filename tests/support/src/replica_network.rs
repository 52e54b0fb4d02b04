//! Replicas in the test's process that are started one by one.

use tokio::task::JoinSet;
use vsr_replica::{
    Handle, InProcessNetwork, ReplicaBuilder, ReplicaError, ReplicaId, StateMachine, Transport,
};

/// Connects replicas that the test builds itself, and delivers their messages until it is dropped.
///
/// Use it where a [`Cluster`](vsr_replica::Cluster) is too uniform: each replica can have its own storage,
/// configuration and type of state machine. Starting an id again replaces its connection.
#[derive(Default)]
pub struct ReplicaNetwork {
    network: InProcessNetwork,
    deliveries: JoinSet<()>,
}

/// How many messages can wait for a replica.
const CAPACITY: usize = 1024;

impl ReplicaNetwork {
    /// Gives the builder its transport, and starts the replica.
    pub async fn start<M: StateMachine>(
        &mut self,
        id: ReplicaId,
        builder: ReplicaBuilder<M>,
    ) -> Handle<M> {
        self.try_start(id, builder).await.expect("the replica starts")
    }

    /// Like [`start`](Self::start), but returns the error of a replica that refuses to start.
    pub async fn try_start<M: StateMachine>(
        &mut self,
        id: ReplicaId,
        builder: ReplicaBuilder<M>,
    ) -> Result<Handle<M>, ReplicaError> {
        launch(&self.network, &mut self.deliveries, id, builder, |transport| transport).await
    }

    /// Like [`start`](Self::start), with a transport that can watch, change or drop what the replica sends.
    pub async fn start_wrapped<M: StateMachine, W: Transport>(
        &mut self,
        id: ReplicaId,
        builder: ReplicaBuilder<M>,
        wrap: impl FnOnce(Box<dyn Transport>) -> W,
    ) -> Handle<M> {
        let started = launch(&self.network, &mut self.deliveries, id, builder, wrap).await;
        started.expect("the replica starts")
    }

    /// Like [`try_start`](Self::try_start), but spawns the delivery in `tasks`. Dropping those and the handle
    /// then crashes the replica.
    pub async fn try_start_in<M: StateMachine>(
        &self,
        tasks: &mut JoinSet<()>,
        id: ReplicaId,
        builder: ReplicaBuilder<M>,
    ) -> Result<Handle<M>, ReplicaError> {
        launch(&self.network, tasks, id, builder, |transport| transport).await
    }
}

async fn launch<M: StateMachine, W: Transport>(
    network: &InProcessNetwork,
    tasks: &mut JoinSet<()>,
    id: ReplicaId,
    builder: ReplicaBuilder<M>,
    wrap: impl FnOnce(Box<dyn Transport>) -> W,
) -> Result<Handle<M>, ReplicaError> {
    let (transport, mut arrived) = network.connect(id, CAPACITY);
    let replica = builder.transport(wrap(transport)).start().await?;

    let receiver = replica.clone();
    tasks.spawn(async move {
        while let Some(message) = arrived.recv().await {
            receiver.deliver(message);
        }
    });
    Ok(replica)
}
