//! One port for all groups of a node.

use super::{Items, Ledger, Write, network::Network, with_queries};
use vsr_replica::{
    ClientPort, NodeNetwork, RemoteClient, ReplicaBuilder, ReplicaId, doc_example::Counter,
    vsr_core::GroupId,
};

#[tokio::test(start_paused = true)]
async fn a_node_serves_groups_of_several_types_on_one_port() {
    let id = ReplicaId(0);
    let node = NodeNetwork::default().node(id);
    let port =
        with_queries(ClientPort::for_node(&node)).and(ClientPort::<Counter>::for_node(&node));
    let network = Network::serving(move |_, stream| {
        tokio::spawn(port.serve(stream));
        Ok(())
    });
    node.start(GroupId(3), ReplicaBuilder::new(id, [id], Counter::default())).await.unwrap();
    for group in 1..=2 {
        node.start(GroupId(group), ReplicaBuilder::new(id, [id], Ledger::default())).await.unwrap();
        let ledger = network
            .connect_with(RemoteClient::<Ledger>::builder().group(GroupId(group)))
            .await
            .unwrap();
        ledger.request(Write::Add(group)).await.unwrap();
        assert_eq!(ledger.query(Items).await.unwrap(), [group]);
    }
    let counter =
        network.connect_with(RemoteClient::<Counter>::builder().group(GroupId(3))).await.unwrap();
    assert_eq!(counter.request(5).await, Ok(5));

    let ledger = RemoteClient::<Ledger>::builder;
    for (builder, reason) in [
        (ledger().group(GroupId(3)), r#"serves the state machine "Counter""#),
        (ledger().group(GroupId(4)), "no running replica of"),
        (ledger(), "the client names no `group`"),
    ] {
        let error = network.connect_with(builder).await.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}
