//! A second seeded group next to a running one, and reconfigurations right after a crash.

use crate::common::Directory;
use std::time::Duration;
use tokio::time::advance;
use vsr_replica::{
    ChangeError, Cluster, Config, FileLog, Handle, ReplicaBuilder, ReplicaId, doc_example::Counter,
    vsr_core::Unready,
};
use vsr_test_support::ReplicaNetwork;

const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];

/// Starts a group of one from a state with the total 100.
async fn seed(network: &mut ReplicaNetwork, directory: &Directory) -> Handle<Counter> {
    let id = IDS[0];
    let log = FileLog::new(&directory.0);
    log.seed(id, &Config::default(), Counter { total: 100 }).await.expect("the directory is empty");

    network.start(id, ReplicaBuilder::new(id, [id], Counter::default()).storage(log)).await
}

#[tokio::test(start_paused = true)]
async fn a_second_seed_is_suspended_and_the_living_group_keeps_serving() {
    let (mut network, disks) = (ReplicaNetwork::default(), [Directory::new(), Directory::new()]);
    let founder = seed(&mut network, &disks[0]).await;
    assert_eq!(founder.client().request(0).await, Ok(100));
    let mut others = Vec::new();
    for id in [IDS[1], IDS[2]] {
        others
            .push(network.start(id, ReplicaBuilder::join(id, [IDS[0]], Counter::default())).await);
        let now = founder
            .change(founder.members().now.change().learner(id, ""))
            .await
            .expect("it has asked");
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

    let again = seed(&mut network, &disks[1]).await;
    let mut status = again.watch_status();
    while status.latest().protocol.unready != Some(Unready::Rival) {
        status.next().await.expect("it keeps running");
        assert!(
            others.iter().all(|it| it.status().health.is_running()),
            "the living group has stopped"
        );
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
    primary
        .change(primary.members().now.change().at(IDS[0], "here:1"))
        .await
        .expect("all are running");
    assert_eq!(cluster.client().request(1).await, Ok(1));
    let backups: Vec<_> = IDS.into_iter().filter(|it| *it != primary.id()).collect();
    cluster.crash(backups[0]).await.expect("it was running");
    let refused = primary.change(primary.members().now.change().without(backups[1])).await;
    assert_eq!(refused, Err(ChangeError::NoQuorum { here: 1, needed: 2 }));
    assert_eq!(cluster.client().request(1).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn an_applicant_that_stopped_a_moment_ago_is_not_admitted() {
    let mut network = ReplicaNetwork::default();
    let founder =
        network.start(IDS[0], ReplicaBuilder::new(IDS[0], [IDS[0]], Counter::default())).await;
    assert_eq!(founder.client().request(1).await, Ok(1));
    let applicant =
        network.start(IDS[1], ReplicaBuilder::join(IDS[1], [IDS[0]], Counter::default())).await;
    let mut members = founder.watch_members();
    while members.latest().outside.is_empty() {
        members.next().await.expect("it runs");
    }
    applicant.shutdown().await.expect("it was running");
    advance(Duration::from_millis(1)).await;
    let refused = founder.change(founder.members().now.change().learner(IDS[1], "")).await;
    assert_eq!(refused, Err(ChangeError::NotHeard { id: IDS[1] }));
}

/// Lets a forced replica 0 stop replica 1, in a group of two with a history id and few sessions.
async fn stop_a_member_by_force(network: &mut ReplicaNetwork, root: &Directory) -> Handle<Counter> {
    let mut config = Config::default();
    config.replicated.sessions_max = 8;
    log_of(root, IDS[0]).seed(IDS[0], &config, Counter::default()).await.unwrap();
    let cluster = Cluster::builder(1, Counter::default).data_dir(&root.0).start().await.unwrap();
    cluster.add().await.unwrap();
    for _ in 0..20 {
        cluster.client().request(1).await.unwrap();
    }
    cluster.await_convergence().await.unwrap();
    for id in [IDS[1], IDS[0]] {
        cluster.crash(id).await.unwrap();
    }
    log_of(root, IDS[0]).force(Counter::default()).await.unwrap();
    let forced = network.start(IDS[0], stored(root, IDS[0])).await;
    assert!(network.start(IDS[1], stored(root, IDS[1])).await.join().await.is_err());
    forced
}

fn log_of(root: &Directory, id: ReplicaId) -> FileLog {
    FileLog::new(root.0.join(format!("replica-{}", id.0)))
}

fn stored(root: &Directory, id: ReplicaId) -> ReplicaBuilder<Counter> {
    ReplicaBuilder::new(id, IDS, Counter::default()).storage(log_of(root, id))
}

#[tokio::test(start_paused = true)]
async fn a_member_that_a_force_has_stopped_is_forced_with_its_own_limits_and_history() {
    let (mut network, root) = (ReplicaNetwork::default(), Directory::new());
    let first = stop_a_member_by_force(&mut network, &root).await;
    assert_eq!(first.client().request(100).await, Ok(120));
    let record = log_of(&root, IDS[1]).force(Counter::default()).await.unwrap();
    assert_eq!(record.membership.unwrap().limits.sessions_max, 8);
    let second = network.start(IDS[1], stored(&root, IDS[1])).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(first.status().health.is_running(), "the second is only a rival");
    first.shutdown().await.unwrap();
    assert_eq!(second.client().with_deadline(Duration::from_secs(60)).request(0).await, Ok(20));
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_joins_adopts_the_limits_of_its_group() {
    let (mut network, disk) = (ReplicaNetwork::default(), Directory::new());
    let founder = seed(&mut network, &disk).await;
    assert_eq!(founder.client().request(0).await, Ok(100));
    let mut config = Config::default();
    (config.replicated.sessions_max, config.replicated.window) = (1, 5000);
    let joiner = ReplicaBuilder::join(IDS[1], [IDS[0]], Counter::default()).config(config);
    let joiner = network.start(IDS[1], joiner).await;
    founder.change(founder.members().now.change().learner(IDS[1], "")).await.unwrap();
    for total in 101..104 {
        assert_eq!(joiner.client().request(1).await, Ok(total));
    }
    assert_eq!(joiner.members().now.limits, founder.members().now.limits);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_backup_learns_that_the_last_reconfiguration_is_done() {
    let cluster = Cluster::in_process(2, Counter::default).await.unwrap();
    cluster.add().await.unwrap();
    let backup = ReplicaId((cluster.primary().await.unwrap().0 + 1) % 3);
    tokio::time::sleep(Duration::from_secs(5)).await;
    cluster.crash(backup).await.unwrap();
    cluster.restart(backup).await.unwrap();
    cluster.client_at(backup).unwrap().request(1).await.unwrap();
    assert!(cluster.handle(backup).unwrap().members().settled);
}
