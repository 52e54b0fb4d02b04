//! Reconfiguration over TCP while the group serves.

use crate::common::Directory;
use std::time::Duration;
use tokio::{
    net::TcpListener,
    time::{Instant, advance, sleep},
};
use vsr_replica::{
    ChangeError, Cluster, FileLog, Handle, ReplicaBuilder, ReplicaError, ReplicaId,
    StaticAddresses, Tcp, TcpConfig,
    doc_example::Counter,
    vsr_core::{StartError, StopReason},
};

/// A replica with its own way to the others. It knows the addresses of `peers`, and of nobody else.
struct Machine {
    tcp: Tcp,
    replica: Handle<Counter>,
    address: std::net::SocketAddr,
}

async fn start(id: u32, peers: &[&Machine], joins: bool) -> Machine {
    let id = ReplicaId(id);
    let seeds: Vec<_> = peers.iter().map(|it| it.replica.id()).collect();
    let builder = match joins {
        true => ReplicaBuilder::join(id, seeds, Counter::default()),
        false => ReplicaBuilder::new(id, [id], Counter::default()),
    };
    start_as(id, peers, builder).await
}

async fn start_as(id: ReplicaId, peers: &[&Machine], builder: ReplicaBuilder<Counter>) -> Machine {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("it listens");
    let book: Vec<_> = peers.iter().map(|it| (it.replica.id(), it.address)).collect();
    let config = TcpConfig::new(id, book.iter().map(|(id, _)| *id).chain([id]));
    let tcp = Tcp::listen(listener, config, StaticAddresses::new(book))
        .expect("the configuration is valid");
    let replica = tcp.start(builder).await.expect("it starts");
    Machine { tcp, replica, address }
}

async fn add(primary: &Machine, new: &Machine) {
    let (id, place) = (new.replica.id(), new.address.to_string());
    let now = primary.replica.members().now;
    let change =
        now.change().learner(id, place).at(primary.replica.id(), primary.address.to_string());
    let now = primary.replica.change(change).await.expect("it asks for admission");
    let mut watch = new.replica.watch_status();
    while watch.latest().protocol.applied < primary.replica.status().protocol.applied {
        watch.next().await.expect("it runs");
    }
    primary.replica.change(now.change().voter(id)).await.expect("it has caught up");
}

#[tokio::test]
async fn a_group_grows_over_sockets_and_survives_its_founder() {
    let first = start(0, &[], false).await;
    let client = first.replica.client();
    assert_eq!(client.request(1).await.expect("it is alone"), 1);
    let second = start(1, &[&first], true).await;
    add(&first, &second).await;
    // It knows one member, and hears of the others.
    let third = start(2, &[&first], true).await;
    add(&first, &third).await;
    assert_eq!(third.replica.client().request(2).await.expect("it is a member"), 3);
    let now = first.replica.members().now;
    let next =
        first.replica.change(now.change().without(ReplicaId(0))).await.expect("two are left");
    assert_eq!(next.members.len(), 2);
    let ended = first.replica.join().await.expect_err("the group does without it");
    assert!(matches!(ended, ReplicaError::Fenced(StopReason::Removed { .. })), "{ended:?}");
    first.tcp.shutdown().await;
    assert_eq!(third.replica.client().request(4).await.expect("the others go on"), 7);
    for machine in [second, third] {
        machine.replica.shutdown().await.expect("it runs");
        machine.tcp.shutdown().await;
    }
}

#[tokio::test]
async fn a_storage_that_was_removed_is_not_started_again() {
    let directory = Directory::new();
    let id = ReplicaId(0);
    let founder =
        || ReplicaBuilder::new(id, [id], Counter::default()).storage(FileLog::new(&directory.0));
    let first = start_as(id, &[], founder()).await;
    let second = start(1, &[&first], true).await;
    add(&first, &second).await;
    let now = first.replica.members().now;
    first.replica.change(now.change().without(id)).await.expect("one is left");
    first.replica.join().await.expect_err("the group does without it");
    let refused = founder().start().await.expect_err("its storage says so");
    assert!(matches!(refused, ReplicaError::Start(StartError::Removed { .. })), "{refused:?}");
}

#[tokio::test]
async fn a_replica_that_has_not_contacted_the_group_cannot_be_added() {
    let first = start(0, &[], false).await;
    first.replica.client().request(1).await.expect("the group is formed by then");
    let now = first.replica.members().now;
    let missing = now.change().learner(ReplicaId(7), "127.0.0.1:1");
    assert_eq!(
        first.replica.change(missing).await,
        Err(ChangeError::NotHeard { id: ReplicaId(7) })
    );
    assert_eq!(first.replica.members().now, now);
}

/// What an operator fears: that clients notice.
#[tokio::test(start_paused = true)]
async fn no_request_fails_or_waits_while_a_lost_disk_is_replaced() {
    let cluster = Cluster::in_process(3, Counter::default).await.expect("a valid configuration");
    let primary = cluster.primary().await.expect("there is one");
    let backup = cluster.ids().iter().copied().find(|id| *id != primary).expect("two backups");
    let client = cluster.client();
    let work = async {
        let (mut done, mut longest) = (0, Duration::ZERO);
        loop {
            let began = Instant::now();
            done += 1;
            assert_eq!(client.request(1).await.expect("a quorum is there"), done);
            longest = longest.max(began.elapsed());
            tokio::time::sleep(Duration::from_millis(1)).await;
            if done > 100 && cluster.handle(primary).expect("it runs").members().now.epoch.0 > 0 {
                break longest;
            }
        }
    };
    let (longest, replaced) = tokio::join!(work, cluster.replace(backup));
    replaced.expect("the others go on");
    // A failover takes a time-out of half a second.
    assert!(longest < Duration::from_millis(100), "{longest:?}");
    assert_eq!(cluster.primary().await.expect("there is one"), primary);
    cluster.await_convergence().await.expect("all are connected");
    cluster.crash(primary).await.expect("it runs");
    let before = client.request(0).await.expect("the new one counts");
    assert!(before > 100);
}

#[tokio::test]
async fn a_cluster_on_directories_starts_the_members_that_it_has_now() {
    let directory = Directory::new();
    let start = || Cluster::builder(3, Counter::default).data_dir(&directory.0).start();
    let cluster = start().await.expect("the directory is new");
    assert_eq!(cluster.client().request(5).await, Ok(5));
    cluster.add().await.expect("a quorum is there");
    cluster.remove(ReplicaId(0)).await.expect("three are left");
    cluster.shutdown().await.expect("all run");
    let cluster = start().await.expect("its storages are whole");
    assert_eq!(cluster.ids(), [1, 2, 3].map(ReplicaId));
    assert_eq!(cluster.client().request(7).await, Ok(12));
    cluster.shutdown().await.expect("all run");
}

/// A primary that stood still waits anew for its backups. The one that is gone is then asked for its version,
/// and must not be taken for an old program.
#[tokio::test(start_paused = true)]
async fn a_change_is_not_refused_because_the_machine_stood_still() {
    for still in [1, 2, 3, 60].map(Duration::from_secs) {
        let cluster = Cluster::in_process(3, Counter::default).await.expect("it starts");
        let client = cluster.client();
        assert_eq!(client.request(1).await.expect("all are there"), 1);
        let stands_still = async {
            sleep(Duration::from_millis(10)).await;
            advance(still).await;
        };
        let (replaced, ()) = tokio::join!(cluster.replace(ReplicaId(2)), stands_still);
        replaced.unwrap_or_else(|error| panic!("after {still:?}: {error}"));
        assert_eq!(client.request(1).await.expect("all are there"), 2);
        cluster.shutdown().await.expect("nothing failed");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_is_listed_as_outside_exactly_while_it_asks_to_join() {
    let cluster = Cluster::in_process(3, Counter::default).await.unwrap();
    let (primary, new) = (cluster.handle(cluster.primary().await.unwrap()).unwrap(), ReplicaId(3));
    for _ in 0..2 {
        cluster.join(new).await.unwrap();
        sleep(Duration::from_secs(5)).await;
        assert_eq!(primary.members().outside, [new]);
        cluster.crash(new).await.unwrap();
        sleep(Duration::from_secs(5)).await;
        assert_eq!(primary.members().outside, []);
    }
}
