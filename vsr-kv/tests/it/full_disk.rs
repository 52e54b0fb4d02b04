//! Full disks: no write is acknowledged, reads still work, and waiting writes complete once there is space.

use super::peer::Peer;
use std::{net::Ipv4Addr, time::Duration};
use tokio::{net::TcpListener, sync::watch, task::JoinSet};
use vsr_actor::{ReplicaBuilder, ReplicaId};
use vsr_kv::{
    group::{Front, Member},
    server::{Settings, serve},
    store::Store,
};
use vsr_test_support::{Disk, ReplicaNetwork};

#[tokio::test]
async fn with_full_disks_no_write_is_acknowledged_and_reads_continue() {
    let ids = [0, 1, 2].map(ReplicaId);
    let mut network = ReplicaNetwork::default();
    let disks = ids.map(|_| Disk::default());

    let mut replicas = Vec::new();
    for (id, disk) in ids.into_iter().zip(&disks) {
        let builder = ReplicaBuilder::new(id, ids, Store::default()).storage(disk.clone());
        replicas.push(network.start(id, builder).await);
    }

    let mut tasks = JoinSet::new();
    let (stop, stopped) = watch::channel(false);
    let mut ports = Vec::new();
    for (id, replica) in ids.into_iter().zip(&replicas) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        ports.push(listener.local_addr().expect("a bound socket").port());
        let group = Member::new(replica.clone(), ids.to_vec());
        let front = Front::new(group, id, &replica.client(), Duration::from_secs(60));
        let served = serve(listener, front, Settings::default(), stopped.clone());
        tasks.spawn(async move { served.await.expect("a listener with an address") });
    }
    let mut writer = Peer::connect(ports[0]).await;
    assert_eq!(writer.ask("SET k old").await, "+OK");
    disks.iter().for_each(Disk::fill);
    writer.send("SET k new\r\nGET k\r\n").await;
    for disk in &disks {
        disk.wait_until_stuck().await;
    }
    for port in &ports {
        let mut reader = Peer::connect(*port).await;
        reader.send(&"GET k\r\n".repeat(50)).await;
        reader.expect(&"$3\r\nold\r\n".repeat(50)).await;
        assert_eq!(reader.ask("DBSIZE").await, ":1");
    }
    disks.iter().for_each(Disk::make_room);
    // Nobody had to ask again.
    writer.expect("+OK\r\n$3\r\nnew\r\n").await;
    drop(writer);
    stop.send_replace(true);
    for replica in replicas {
        replica.shutdown().await.expect("a healthy replica");
    }
    tasks.shutdown().await;
}
