//! The results of `Handle::change`, and the memberships that it passes to the transport.

use std::sync::{Arc, Mutex};
use vsr_replica::{
    ChangeError, Handle, Membership, Message, Node, NodeNetwork, NodeTransport, ReplicaBuilder,
    ReplicaId, Transport,
    doc_example::Counter,
    vsr_core::{Body, GroupId},
};

const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];
const GROUP: GroupId = GroupId(1);

#[derive(Default)]
struct Log {
    /// The node is disconnected as soon as it proposes an operation.
    fails_at_next_proposal: bool,
    told: Vec<Membership>,
}

/// The transport of the first node.
#[derive(Clone)]
struct Watched {
    inner: NodeTransport,
    network: NodeNetwork,
    log: Arc<Mutex<Log>>,
}

impl Transport for Watched {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        let is_proposal = matches!(message.body, Body::Prepare { .. });
        if is_proposal
            && std::mem::take(&mut self.log.lock().expect("no panic").fails_at_next_proposal)
        {
            self.network.disconnect(message.from);
        }
        self.inner.send_vsr(to, message);
    }

    fn members(&mut self, members: &Membership) {
        self.log.lock().expect("no panic").told.push(members.clone());
    }
}

/// Three replicas in epoch 1. The first one is the primary.
struct WatchedNodes {
    network: NodeNetwork,
    nodes: [Node; 3],
    replicas: Vec<Handle<Counter>>,
    log: Arc<Mutex<Log>>,
}

impl WatchedNodes {
    async fn start() -> Self {
        let (network, log) = (NodeNetwork::default(), Arc::<Mutex<Log>>::default());
        let watched = Watched {
            inner: network.transport(IDS[0]),
            network: network.clone(),
            log: log.clone(),
        };
        let nodes = [Node::new(IDS[0], watched), network.node(IDS[1]), network.node(IDS[2])];
        network.connect(&nodes[0]);
        let mut replicas = Vec::new();
        for node in &nodes {
            let builder = ReplicaBuilder::new(node.id(), IDS, Counter::default());
            replicas.push(node.start(GROUP, builder).await.expect("it starts"));
        }
        replicas[0].client().request(1).await.expect("the group forms");
        let change = replicas[0].members().now.change().at(IDS[2], "right:1");
        replicas[0].change(change).await.expect("all are running");
        replicas[0].client().request(1).await.expect("all are running");
        Self { network, nodes, replicas, log }
    }

    /// The addresses that the first node's transport was given for a replica, oldest first.
    fn addresses_told(&self, id: ReplicaId) -> Vec<String> {
        let log = self.log.lock().expect("no panic");
        log.told.iter().filter_map(|it| it.place(id)).map(|it| it.replicas.clone()).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_that_a_view_change_dropped_is_an_error() {
    let group = WatchedNodes::start().await;
    let [first, second, _] = &group.replicas[..] else { panic!("there are three") };
    group.log.lock().expect("no panic").fails_at_next_proposal = true;
    let removal = first.change(first.members().now.change().without(IDS[2]));
    let other_change = async {
        let mut status = second.watch_status();
        while !status.latest().protocol.is_primary {
            status.next().await.expect("it runs");
        }
        second
            .change(second.members().now.change().at(IDS[1], "other:1"))
            .await
            .expect("two are left");
        group.network.connect(&group.nodes[0]);
    };
    let (removed, ()) = tokio::join!(removal, other_change);
    assert_eq!(removed, Err(ChangeError::Dropped));
    assert_eq!(first.members().now.members.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_refused_change_leaves_no_address_in_the_transport() {
    let group = WatchedNodes::start().await;
    let primary = &group.replicas[0];
    let now = primary.members().now;
    let refused = now.change().at(IDS[2], "wrong:1").instead_of(IDS[0], IDS[1]);
    assert_eq!(primary.change(refused).await, Err(ChangeError::VotesAlready { id: IDS[1] }));
    assert!(!group.addresses_told(IDS[2]).contains(&"wrong:1".to_owned()));

    // The primary has to look for a new replica at the given address, and takes the address back afterwards.
    group.nodes[2].stop(GROUP).await.expect("it runs");
    let refused = now.change().instead_of(IDS[2], IDS[2]).at(IDS[2], "wrong:1");
    assert_eq!(primary.change(refused).await, Err(ChangeError::NotHeard { id: IDS[2] }));
    primary.client().request(1).await.expect("two are left");
    let told = group.addresses_told(IDS[2]);
    assert!(told.contains(&"wrong:1".to_owned()), "{told:?}");
    assert_eq!(told.last().map(String::as_str), Some("right:1"));
}

#[tokio::test(start_paused = true)]
async fn the_transport_learns_of_a_membership_before_the_replica_enters_it() {
    let group = WatchedNodes::start().await;
    let (id, log) = (ReplicaId(3), Arc::<Mutex<Log>>::default());
    let network = group.network.clone();
    let node = Node::new(id, Watched { inner: network.transport(id), network, log: log.clone() });
    group.network.connect(&node);
    let joiner = ReplicaBuilder::join(id, [IDS[1]], Counter::default());
    let _joiner = node.start(GROUP, joiner).await.expect("it starts");
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert_eq!(log.lock().expect("no panic").told.last(), Some(&group.replicas[0].members().now));
}
