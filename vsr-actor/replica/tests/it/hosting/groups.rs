//! Many groups in one process: three nodes, several groups, and names.

use crate::common::{Ask, Journal, add, read};
use std::sync::{Arc, Mutex};
use vsr_replica::{
    Client, Handle, Health, Message, Node, NodeError, NodeNetwork, NodeTransport, Registry,
    RegistryError, ReplicaBuilder, ReplicaId, Routed, Transport, ViewNumber,
    prelude::*,
    vsr_core::{Body, ClusterId, EpochNumber, GroupId, Incarnation},
};

const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];

fn journal(node: &Node) -> ReplicaBuilder<Journal> {
    ReplicaBuilder::new(node.id(), IDS, Journal::default())
}

async fn start(nodes: &[Node; 3], group: u64) -> Vec<Handle<Journal>> {
    let mut handles = Vec::new();
    for node in nodes {
        handles.push(node.start(GroupId(group), journal(node)).await.expect("it is new there"));
    }
    handles
}

fn nodes(network: &NodeNetwork) -> [Node; 3] {
    IDS.map(|id| network.node(id))
}

#[tokio::test(start_paused = true)]
async fn groups_of_the_same_nodes_are_independent() {
    let nodes = nodes(&NodeNetwork::default());
    let groups = [1, 2, 3, 4];
    let mut clients: Vec<Client<Journal>> = Vec::new();
    let mut handles = Vec::new();
    for group in groups {
        handles.push(start(&nodes, group).await);
        clients.push(handles[handles.len() - 1][0].client());
    }
    for round in 0..10 {
        for (group, client) in groups.iter().zip(&clients) {
            assert_eq!(add(client, group * 100 + round).await, Ok(round + 1));
        }
    }
    // A panic ends a replica of one group, and of that one alone.
    let _ = clients[1].request(Ask::Panic).await;
    assert!(handles[1][0].join().await.is_err(), "poisoned");
    assert_eq!(nodes[0].groups(), [1, 3, 4].map(GroupId));
    for (index, group) in [(0, 1), (2, 3), (3, 4)] {
        let wanted: Vec<u64> = (0..10).map(|round| group * 100 + round).collect();
        assert_eq!(read(&clients[index]).await, wanted, "nobody else's operations");
    }
    // The id is free again where the replica failed; where it did not, it is stopped first.
    for node in &nodes[1..] {
        let _ = node.stop(GroupId(2)).await;
    }
    let again = start(&nodes, 2).await;
    assert_eq!(add(&again[2].client(), 7).await, Ok(1));
    for node in &nodes {
        node.shutdown().await.expect("all that still ran were healthy");
    }
}

#[tokio::test(start_paused = true)]
async fn a_machine_is_replaced_in_all_its_groups() {
    let network = NodeNetwork::default();
    let nodes = nodes(&network);
    let mut handles = Vec::new();
    for group in 1..=4 {
        handles.push(start(&nodes, group).await);
    }
    for (handles, value) in handles.iter().zip(1..) {
        assert_eq!(add(&handles[0].client(), value).await, Ok(1));
    }
    // Each node leads a group.
    handles[1][0].hand_over(Some(IDS[1])).await.expect("all are there");
    handles[2][0].hand_over(Some(IDS[2])).await.expect("all are there");
    let new = network.node(ReplicaId(3));
    let mut joined = Vec::new();
    for group in 1..=4 {
        let builder = ReplicaBuilder::join(new.id(), IDS, Journal::default());
        joined.push(new.start(GroupId(group), builder).await.expect("it is new there"));
    }
    // The second machine is alive, and leaves in order.
    nodes[0].replace(IDS[1], new.id(), "").await.expect("a quorum is there");
    nodes[0].replace(IDS[1], new.id(), "").await.expect("it is so already");
    assert_eq!(handles[2][0].status().protocol.primary, IDS[2], "it has its role again");
    assert!(nodes[1].groups().is_empty(), "the groups do without it");
    for (replica, value) in joined.iter().zip(1..) {
        assert_eq!(read(&replica.client()).await, [value]);
    }
    let nobody = nodes[0].replace(IDS[2], ReplicaId(9), "").await;
    assert!(matches!(nobody, Err(NodeError::Change { group: GroupId(1), .. })), "{nobody:?}");
}

const _: () = {
    const fn is_unwind_safe<T: std::panic::UnwindSafe + std::panic::RefUnwindSafe>() {}
    is_unwind_safe::<NodeTransport>();
    is_unwind_safe::<NodeNetwork>();
};

/// Gives the third node an empty disk for `group`.
async fn wipe(nodes: &[Node; 3], group: u64) {
    nodes[2].stop(GroupId(group)).await.expect("it runs");
    let builder = ReplicaBuilder::join(IDS[2], IDS, Journal::default());
    nodes[2].start(GroupId(group), builder).await.expect("it was stopped");
}

#[tokio::test(start_paused = true)]
async fn replacing_a_disk_may_be_repeated_until_all_groups_are_done() {
    let nodes = nodes(&NodeNetwork::default());
    for group in 1..=3 {
        assert_eq!(add(&start(&nodes, group).await[0].client(), 1).await, Ok(1));
    }
    wipe(&nodes, 1).await;
    let results = nodes[0].replace_each(IDS[2], IDS[2], "").await;
    let done: Vec<_> = results.iter().map(|(group, result)| (group.0, result.is_ok())).collect();
    assert_eq!(done, [(1, true), (2, false), (3, false)]);
    for group in [2, 3] {
        for _ in 0..2 {
            let replaced = nodes[0].replace(IDS[2], IDS[2], "").await;
            let Err(NodeError::Change { group: first, .. }) = replaced else {
                panic!("{replaced:?}")
            };
            assert_eq!(first, GroupId(group), "the groups before it are done");
        }
        wipe(&nodes, group).await;
    }
    for _ in 0..2 {
        nodes[0].replace(IDS[2], IDS[2], "").await.expect("all groups are done");
    }
}

#[tokio::test(start_paused = true)]
async fn replacing_a_disk_keeps_the_address_unless_another_is_given() {
    let nodes = nodes(&NodeNetwork::default());
    let primary = start(&nodes, 1).await.remove(0);
    assert_eq!(add(&primary.client(), 1).await, Ok(1));
    for given in ["db-2:7400", ""] {
        wipe(&nodes, 1).await;
        nodes[0].replace(IDS[2], IDS[2], given).await.expect("a quorum is there");
        assert_eq!(primary.members().now.place(IDS[2]), Some(&"db-2:7400".into()));
    }
    let elsewhere = nodes[0].replace(IDS[2], IDS[2], "db-9:7400").await;
    elsewhere.expect_err("no new disk asks for the seat, and the address was not recorded");
}

#[tokio::test(start_paused = true)]
async fn replacing_a_machine_skips_groups_that_it_was_never_in() {
    let network = NodeNetwork::default();
    let nodes = nodes(&network);
    assert_eq!(add(&start(&nodes, 1).await[0].client(), 1).await, Ok(1));
    let alone = ReplicaBuilder::new(IDS[0], [IDS[0]], Journal::default());
    let alone = nodes[0].start(GroupId(2), alone).await.expect("it is new there");
    assert_eq!(add(&alone.client(), 1).await, Ok(1));
    let new = network.node(ReplicaId(3));
    new.start(GroupId(1), ReplicaBuilder::join(new.id(), IDS, Journal::default()))
        .await
        .expect("it is new");
    nodes[0].replace(ReplicaId(8), ReplicaId(9), "").await.expect_err("R8 is in no group");
    nodes[0].replace(IDS[2], new.id(), "").await.expect("R2 is in the first group only");
}

#[tokio::test(start_paused = true)]
async fn every_group_fails_over_when_a_node_is_cut_off() {
    let network = NodeNetwork::default();
    let nodes = nodes(&network);
    let mut groups = Vec::new();
    for group in 1..=5 {
        groups.push(start(&nodes, group).await);
    }
    for handles in &groups {
        assert_eq!(add(&handles[1].client(), 1).await, Ok(1));
        assert_eq!(
            handles[1].status().protocol.primary,
            ReplicaId(0),
            "view 0 is the first member's"
        );
    }
    network.disconnect(ReplicaId(0));
    for handles in &groups {
        // Somebody wants something of each of them.
        assert_eq!(add(&handles[1].client(), 2).await, Ok(2));
        assert_ne!(handles[1].status().protocol.primary, ReplicaId(0));
    }
    network.connect(&nodes[0]);
    for handles in &groups {
        assert_eq!(add(&handles[0].client(), 3).await, Ok(3), "it is back, and forwards");
    }
}

/// Brings every message to all replicas of all groups, too.
#[derive(Clone)]
struct Crosstalk {
    way: NodeTransport,
    all: Arc<Mutex<Vec<Handle<Journal>>>>,
}

impl Transport for Crosstalk {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        self.all
            .lock()
            .expect("nobody panics with it")
            .iter()
            .for_each(|handle| handle.deliver(message.clone()));
        self.way.send_vsr(to, message);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_ignores_messages_for_another_group() {
    let network = NodeNetwork::default();
    let all = Arc::new(Mutex::new(Vec::new()));
    let nodes = IDS.map(|id| {
        let node = Node::new(id, Crosstalk { way: network.transport(id), all: all.clone() });
        network.connect(&node);
        node
    });
    let (first, second) = (start(&nodes, 1).await, start(&nodes, 2).await);
    all.lock().expect("nobody panics with it").extend(first.iter().chain(&second).cloned());
    let (one, two) = (first[0].client(), second[1].client());
    for round in 0..20 {
        assert_eq!(add(&one, round).await, Ok(round + 1));
        assert_eq!(add(&two, 100 + round).await, Ok(round + 1));
    }
    assert_eq!(read(&one).await, (0..20).collect::<Vec<_>>());
    assert_eq!(read(&two).await, (100..120).collect::<Vec<_>>());
    for handle in first.iter().chain(&second) {
        assert_eq!(handle.status().protocol.view.0, 0, "nobody was disturbed");
    }
    all.lock().expect("nobody panics with it").clear();
}

#[tokio::test(start_paused = true)]
async fn a_node_returns_a_specific_error_for_each_invalid_call() {
    let network = NodeNetwork::default();
    let node = network.node(ReplicaId(0));
    let handle = node.start(GroupId(1), journal(&node)).await.expect("it is new there");
    let twice = node.start(GroupId(1), journal(&node)).await.expect_err("one replica of a group");
    assert!(matches!(twice, NodeError::AlreadyHosted { group: GroupId(1), .. }), "{twice}");
    let builder = ReplicaBuilder::new(ReplicaId(1), IDS, Journal::default());
    let other = node.start(GroupId(2), builder).await.expect_err("another id");
    assert!(matches!(other, NodeError::OtherId { replica: ReplicaId(1), .. }), "{other}");
    let builder = ReplicaBuilder::new(ReplicaId(0), [ReplicaId(1)], Journal::default());
    let invalid = node.start(GroupId(2), builder).await.expect_err("it is not among the members");
    assert!(matches!(invalid, NodeError::Replica { group: GroupId(2), .. }), "{invalid}");
    assert_eq!(node.groups(), [GroupId(1)], "what did not start holds no place");
    assert_eq!(node.deliver(message_of(GroupId(1))), Routed::Delivered);
    assert_eq!((node.deliver(message_of(GroupId(2))), node.unrouted()), (Routed::NoSuchGroup, 1));
    let nobody = node.stop(GroupId(2)).await.expect_err("not here");
    assert!(matches!(nobody, NodeError::NotHosted { .. }), "{nobody}");
    node.stop(GroupId(1)).await.expect("it was healthy");
    assert!(matches!(handle.status().health, Health::Stopped));
    assert_eq!(node.groups(), []);
    node.shutdown().await.expect("nothing runs");
    let late = node.start(GroupId(1), journal(&node)).await.expect_err("it is shut down");
    assert!(matches!(late, NodeError::ShuttingDown { .. }), "{late}");
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_its_replicas_and_a_dropped_one_loses_them() {
    let network = NodeNetwork::default();
    let nodes = nodes(&network);
    let handles = start(&nodes, 1).await;
    let client = handles[0].client();
    drop(handles);
    assert_eq!(add(&client, 1).await, Ok(1), "the nodes hold them");
    drop(nodes);
    assert!(add(&client, 2).await.is_err(), "nobody holds them");
}

/// A transport remembers where its last message went.
#[tokio::test(start_paused = true)]
async fn a_transport_follows_groups_and_nodes_that_come_and_go() {
    let network = NodeNetwork::default();
    let (_from, to) = (network.node(IDS[1]), network.node(IDS[0]));
    let heard = Arc::new(Mutex::new(0));
    let start = async |node: &Node| {
        let heard = heard.clone();
        let count = move |record: &Record<'_>| {
            *heard.lock().expect("nobody panics") +=
                usize::from(record.definition().name.ends_with("ignored"));
        };
        node.start(GroupId(1), journal(node).observer(count)).await.expect("it is not there")
    };
    let mut transport = network.transport(IDS[1]);
    let mut arrives = async |replica: &Handle<Journal>, group| {
        transport.send_vsr(IDS[0], message_of(GroupId(group)));
        replica.dump().await.expect("it runs");
        std::mem::take(&mut *heard.lock().expect("nobody panics")) == 1
    };
    let replica = start(&to).await;
    assert!(arrives(&replica, 1).await && arrives(&replica, 1).await);
    assert!(!arrives(&replica, 2).await && arrives(&replica, 1).await);
    to.stop(GroupId(1)).await.expect("it runs");
    let replica = start(&to).await;
    assert!(arrives(&replica, 1).await, "at the new replica");
    network.disconnect(IDS[0]);
    assert!(!arrives(&replica, 1).await);
    network.connect(&to);
    assert!(arrives(&replica, 1).await);
    let _other = network.node(IDS[0]);
    assert!(!arrives(&replica, 1).await, "another node has its place");
    network.connect(&to);
    assert!(arrives(&replica, 1).await);
    drop(to);
    assert!(!arrives(&replica, 1).await, "the replica has outlived its node");
}

#[derive(Default, Serialize, Deserialize)]
struct Other;

impl StateMachine for Other {
    type Operation = ();
    type Reply = ();
    fn handle_commit(&mut self, _commit: &Commit, (): ()) {}
}

#[tokio::test(start_paused = true)]
async fn replicas_are_found_by_name_and_type_while_they_run() {
    let network = NodeNetwork::default();
    let nodes = nodes(&network);
    let handles = start(&nodes, 1).await;
    let registry = Registry::default();
    registry.register("accounts", &handles[0]).expect("the name is free");
    let taken = registry.register("accounts", &handles[1]).expect_err("one name, one replica");
    assert_eq!(taken, RegistryError::NameTaken { name: "accounts".into() });
    let found: Handle<Journal> = registry.clone().get("accounts").expect("it runs");
    assert_eq!(add(&found.client(), 1).await, Ok(1));
    let other = registry.get::<Other>("accounts").expect_err("a journal");
    assert!(
        matches!(other, RegistryError::OtherType { .. }) && other.to_string().contains("Journal"),
        "{other}"
    );
    registry.register("more", &handles[1]).expect("the name is free");
    assert_eq!(registry.names(), ["accounts", "more"]);
    assert!(registry.unregister("more") && !registry.unregister("more"));
    nodes[0].stop(GroupId(1)).await.expect("it was healthy");
    let gone = registry.get::<Journal>("accounts").expect_err("it has ended");
    assert_eq!(gone, RegistryError::NotRegistered { name: "accounts".into() });
    registry.register("accounts", &handles[1]).expect("the name is free again");
    assert!(registry.get::<Journal>("accounts").is_ok());
}

fn message_of(group: GroupId) -> Message {
    Message {
        cluster: ClusterId(0),
        group,
        epoch: EpochNumber(0),
        view: ViewNumber(0),
        from: ReplicaId(1),
        incarnation: Incarnation(0),
        body: Body::StartViewChange,
    }
}
