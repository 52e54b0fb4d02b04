//! Reconfiguration commands in `vsr-kv dev`.

use super::{patient_dev, peer::Peer, port};
use std::time::Duration;
use tokio::time::timeout;
use vsr_actor::ReplicaId;
use vsr_kv::{
    dev::{self, Dev},
    server::Settings,
};

#[tokio::test]
async fn members_come_and_go_in_dev_mode() {
    // Nothing here waits for a time-out, and orders are refused if one passes: a machine that stands still
    // must not look like a failure.
    let mut config = dev::config();
    config.heartbeat_interval = Duration::from_millis(20);
    config.heartbeat_timeout = Duration::from_secs(10);
    let dev = Dev::start(0, None, config, Settings::default()).await.expect("free ports");
    let ids: Vec<_> = dev.cluster().ids().to_vec();
    let mut peer = Peer::connect(port(&dev, ids[1])).await;
    assert_eq!(peer.ask("SET a 1").await, "+OK");
    for order in ["VSR.JOIN 3", "VSR.ADD 3"] {
        assert_eq!(peer.ask(order).await, "+OK", "{order}");
    }
    // It has to catch up first.
    while peer.ask("VSR.PROMOTE 3").await != "+OK" {}
    // The disk of a replica is gone, and then another one leads.
    for order in ["VSR.CRASH 2", "VSR.JOIN 2", "VSR.REPLACE 2 2"] {
        assert_eq!(peer.ask(order).await, "+OK", "{order}");
    }
    while peer.ask("VSR.LEAD 3").await != "+OK" {}
    assert_eq!(peer.ask("VSR.REMOVE 0").await, "+OK");
    assert_eq!(dev.cluster().ids().iter().map(|id| id.0).collect::<Vec<_>>(), [1, 2, 3]);
    // The front-end of the one that is gone leads to the others.
    let mut client = Peer::connect(port(&dev, ids[0])).await;
    assert_eq!(client.ask("INCR a").await, ":2");
    dev.shutdown().await.expect("nobody failed");
}

/// Such an order waits some time-outs for the replica to ask. If the view changes meanwhile, the refusal is
/// another one.
#[tokio::test]
async fn adding_an_absent_replica_or_replacing_a_replica_twice_is_refused() {
    let dev = patient_dev().await;
    dev.cluster().replace(ReplicaId(2)).await.expect("the others are there");
    let mut peer = Peer::connect(port(&dev, ReplicaId(1))).await;
    for (order, refusal) in [
        ("VSR.ADD 3", "-ERR R3 has not asked for admission"),
        ("VSR.REPLACE 2 2", "-ERR R2 takes part in the group"),
    ] {
        let mut answer = String::new();
        let refused = async {
            while !answer.starts_with(refusal) {
                answer = peer.ask(order).await;
                assert!(answer.starts_with('-'), "{order}: {answer}");
            }
        };
        assert!(timeout(Duration::from_secs(60), refused).await.is_ok(), "{order}: {answer}");
    }
    dev.shutdown().await.expect("nobody failed");
}
