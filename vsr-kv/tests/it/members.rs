//! A newcomer tries what operators do, in one process.

use super::{dev, port, wire::Peer};

#[tokio::test]
async fn members_come_and_go_in_dev_mode() {
    let dev = dev().await;
    let ids: Vec<_> = dev.cluster().ids().to_vec();
    let mut peer = Peer::connect(port(&dev, ids[1])).await;
    assert_eq!(peer.ask("SET a 1").await, "+OK");
    assert!(peer.ask("VSR.ADD 3").await.starts_with("-ERR R3 has not asked for admission"));
    for order in ["VSR.JOIN 3", "VSR.ADD 3"] {
        assert_eq!(peer.ask(order).await, "+OK", "{order}");
    }
    // It has to catch up first.
    while peer.ask("VSR.PROMOTE 3").await != "+OK" {}
    // The disk of a replica is gone, and then another one leads.
    for order in ["VSR.CRASH 2", "VSR.JOIN 2", "VSR.REPLACE 2 2"] {
        assert_eq!(peer.ask(order).await, "+OK", "{order}");
    }
    let again = peer.ask("VSR.REPLACE 2 2").await;
    assert!(again.starts_with("-ERR R2 takes part in the group"), "{again}");
    while peer.ask("VSR.LEAD 3").await != "+OK" {}
    assert_eq!(peer.ask("VSR.REMOVE 0").await, "+OK");
    assert_eq!(dev.cluster().ids().iter().map(|id| id.0).collect::<Vec<_>>(), [1, 2, 3]);
    // The front-end of the one that is gone leads to the others.
    let mut client = Peer::connect(port(&dev, ids[0])).await;
    assert_eq!(client.ask("INCR a").await, ":2");
    dev.shutdown().await.expect("nobody failed");
}
