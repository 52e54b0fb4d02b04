//! A second seeded group next to a running one, and reconfigurations right after a crash.

use crate::{common::deliver, file_log::Directory};
use std::time::Duration;
use tokio::{task::JoinSet, time::advance};
use vsr_actor::{
    ChangeError, Cluster, Config, FileLog, Handle, InProcessNetwork, ReplicaBuilder, ReplicaId,
    doc_example::Counter, vsr_core::Unready,
};

const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];

#[derive(Default)]
struct Machines {
    network: InProcessNetwork,
    pumps: JoinSet<()>,
}

impl Machines {
    async fn start(&mut self, id: ReplicaId, builder: ReplicaBuilder<Counter>) -> Handle<Counter> {
        let (transport, arrived) = self.network.connect(id, 1024);
        let replica = builder.transport(transport).start().await.expect("it starts");
        deliver(&mut self.pumps, arrived, &replica);
        replica
    }

    async fn seed(&mut self, directory: &Directory) -> Handle<Counter> {
        let (id, log) = (IDS[0], FileLog::new(&directory.0));
        log.seed(id, &Config::default(), Counter { total: 100 }).await.expect("the directory is empty");
        self.start(id, ReplicaBuilder::new(id, [id], Counter::default()).storage(log)).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_seed_is_suspended_and_the_living_group_keeps_serving() {
    let (mut machines, disks) = (Machines::default(), [Directory::new(), Directory::new()]);
    let founder = machines.seed(&disks[0]).await;
    assert_eq!(founder.client().request(0).await, Ok(100));
    let mut others = Vec::new();
    for id in [IDS[1], IDS[2]] {
        others.push(machines.start(id, ReplicaBuilder::join(id, [IDS[0]], Counter::default())).await);
        let now = founder.change(founder.members().now.change().learner(id, "")).await.expect("it has asked");
        let op = founder.status().protocol.op;
        let mut status = others[others.len() - 1].watch_status();
        while status.latest().protocol.applied < op {
            status.next().await.expect("it runs");
        }
        founder.change(now.change().voter(id)).await.expect("it has caught up");
    }
    let history = founder.members().now.history();
    founder.shutdown().await.expect("it hands over");
    assert_eq!(others[0].client().request(1).await, Ok(101));

    let again = machines.seed(&disks[1]).await;
    let mut status = again.watch_status();
    while status.latest().protocol.unready != Some(Unready::Rival) {
        status.next().await.expect("it keeps running");
        assert!(others.iter().all(|it| it.status().health.is_running()), "the living group has stopped");
    }
    assert_eq!(others[1].client().request(1).await, Ok(102));
    assert!(history.is_some() && others[1].members().now.history() == history);
    assert_ne!(again.members().now.history(), history);
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_crashed_a_moment_ago_does_not_count_for_a_change() {
    let cluster = Cluster::in_process(3, Counter::default).await.expect("it starts");
    let primary = cluster.handle(cluster.primary().await.expect("it has one")).expect("it runs");
    // After a first change no version check delays the next one.
    primary.change(primary.members().now.change().at(IDS[0], "here:1")).await.expect("all are running");
    assert_eq!(cluster.client().request(1).await, Ok(1));
    let backups: Vec<_> = IDS.into_iter().filter(|it| *it != primary.id()).collect();
    cluster.crash(backups[0]).await.expect("it was running");
    let refused = primary.change(primary.members().now.change().without(backups[1])).await;
    assert_eq!(refused, Err(ChangeError::NoQuorum { here: 1, needed: 2 }));
    assert_eq!(cluster.client().request(1).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn an_applicant_that_stopped_a_moment_ago_is_not_admitted() {
    let mut machines = Machines::default();
    let founder = machines.start(IDS[0], ReplicaBuilder::new(IDS[0], [IDS[0]], Counter::default())).await;
    assert_eq!(founder.client().request(1).await, Ok(1));
    let applicant = machines.start(IDS[1], ReplicaBuilder::join(IDS[1], [IDS[0]], Counter::default())).await;
    let mut members = founder.watch_members();
    while members.latest().outside.is_empty() {
        members.next().await.expect("it runs");
    }
    applicant.shutdown().await.expect("it was running");
    advance(Duration::from_millis(1)).await;
    let refused = founder.change(founder.members().now.change().learner(IDS[1], "")).await;
    assert_eq!(refused, Err(ChangeError::NotHeard { id: IDS[1] }));
}
