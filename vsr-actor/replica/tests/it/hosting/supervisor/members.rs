//! A supervised member of a group.

use super::{journal, replica_of, strict, supervisor};
use crate::common::{Journal, add, cluster, read};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::sleep;
use vsr_replica::{
    Handle, MemoryStorage, Message, ReplicaBuilder, ReplicaError, ReplicaId, RequestError, Restart,
    Transport, Verdict,
};

const IDS: [ReplicaId; 2] = [ReplicaId(0), ReplicaId(1)];
const MILLISECOND: Duration = Duration::from_millis(1);

/// Gives each message to all replicas, which ignore those for others.
#[derive(Clone, Default)]
struct Bus(Arc<Mutex<Vec<Handle<Journal>>>>);

impl Transport for Bus {
    fn send_vsr(&mut self, _: ReplicaId, message: Message) {
        self.0.lock().unwrap().iter().for_each(|replica| replica.deliver(message.clone()));
    }
}

impl Bus {
    async fn start(
        self,
        id: ReplicaId,
        disk: MemoryStorage,
    ) -> Result<Handle<Journal>, ReplicaError> {
        let builder = ReplicaBuilder::new(id, IDS, Journal::default());
        let replica = builder.storage(disk).transport(self.clone()).start().await?;
        self.0.lock().unwrap().push(replica.clone());
        Ok(replica)
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_member_is_never_restarted_and_the_other_children_run_on() {
    let supervisor = supervisor(strict());
    let other = supervisor.start("other", Restart::Permanent, journal()).await.unwrap();

    let bus = Bus::default();
    let primary = bus.clone().start(IDS[0], MemoryStorage::default()).await.unwrap();
    let disk = MemoryStorage::default();
    let start = move || bus.clone().start(IDS[1], disk.clone());
    let member = supervisor.start("member", Restart::Permanent, start.clone()).await.unwrap();
    add(&primary.client(), 1).await.unwrap();

    primary.change(primary.members().now.change().without(IDS[1])).await.unwrap();
    member.await_end().await;
    assert_eq!(member.restarts(), 0);

    // The program starts again, and still lists the member.
    let again = supervisor.start("again", Restart::Transient, start).await.unwrap();
    again.await_end().await;
    assert_eq!(again.restarts(), 0);
    assert!(other.handle().is_some());
}

#[tokio::test(start_paused = true)]
async fn the_client_of_a_child_executes_a_request_once_across_a_crash() {
    let cluster = Arc::new(cluster(3).await);
    let _latency = cluster.rule(|_, _, _| Verdict::Delay(2 * MILLISECOND));
    let supervisor = supervisor(strict());
    let start = replica_of(&cluster, IDS[1]);
    let child = supervisor.start("member", Restart::Permanent, start).await.unwrap();
    let client = child.client().await.unwrap();
    add(&client, 1).await.unwrap();

    let crash = async {
        sleep(3 * MILLISECOND).await;
        cluster.crash(IDS[1]).await.unwrap();
    };
    tokio::join!(add(&client, 2), crash).0.unwrap();
    assert_eq!(child.restarts(), 1);
    assert_eq!(read(&client).await, [1, 2]);

    supervisor.shutdown().await.unwrap();
    assert!(matches!(add(&client, 3).await, Err(RequestError::Stopped { .. })));
}
