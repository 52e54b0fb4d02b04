//! The network between the nodes of one process.

use super::{Inner, Node};
use crate::Transport;
use parking_lot::RwLock;
use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
};
use tokio::sync::mpsc;
use vsr_core::{GroupId, Message, ReplicaId};

/// An in-process network between nodes, for tests and for programs that need groups but no real network.
/// Messages are passed without encoding. Clones refer to the same network.
///
/// The network does not keep its nodes alive. Messages to a dropped node are lost.
#[derive(Clone, Default)]
pub struct NodeNetwork(Arc<Table>);

#[derive(Default)]
struct Table {
    nodes: RwLock<BTreeMap<ReplicaId, Weak<Inner>>>,
    /// Counts changes of `nodes`, after they were made.
    version: AtomicU64,
}

// Public types contain this, and programs may rely on this trait, which a lock of `parking_lot` lacks.
impl std::panic::RefUnwindSafe for Table {}

impl NodeNetwork {
    /// Creates a node and connects it, replacing any previous node with the same id.
    #[must_use]
    pub fn node(&self, id: ReplicaId) -> Node {
        let node = Node::new(id, self.transport(id));
        self.connect(&node);
        node
    }

    /// Returns the transport for node `id`. Use it to create the node yourself, for example with a wrapper
    /// that counts or delays messages, and then call [`connect`](Self::connect).
    #[must_use]
    pub fn transport(&self, id: ReplicaId) -> NodeTransport {
        NodeTransport { from: id, network: self.clone(), routes: BTreeMap::new() }
    }

    /// Connects a node, so that it receives the messages for its id.
    pub fn connect(&self, node: &Node) {
        self.0.nodes.write().insert(node.id(), node.downgrade());
        self.0.version.fetch_add(1, Ordering::Release);
    }

    /// Disconnects node `id`. Messages from and to it are lost until it is connected again.
    pub fn disconnect(&self, id: ReplicaId) {
        self.0.nodes.write().remove(&id);
        self.0.version.fetch_add(1, Ordering::Release);
    }

    fn target(&self, from: ReplicaId, to: ReplicaId) -> Option<Arc<Inner>> {
        let nodes = self.0.nodes.read();
        nodes.get(&to).filter(|_| nodes.contains_key(&from)).and_then(Weak::upgrade)
    }
}

impl fmt::Debug for NodeNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = self.0.nodes.read();
        f.debug_tuple("NodeNetwork").field(&nodes.keys()).finish()
    }
}

/// The [`Transport`] of a node in a [`NodeNetwork`].
#[derive(Clone, Debug)]
pub struct NodeTransport {
    from: ReplicaId,
    network: NodeNetwork,
    /// The last route that was used for each node. Each group has its own clone, so groups on different
    /// threads share no lock.
    routes: BTreeMap<ReplicaId, Route>,
}

// The routes are a cache that is checked before each use, so a panic cannot leave them inconsistent.
impl std::panic::UnwindSafe for NodeTransport {}
impl std::panic::RefUnwindSafe for NodeTransport {}

#[derive(Clone, Debug)]
struct Route {
    /// The network's version when the route was looked up.
    version: u64,
    group: GroupId,
    node: Weak<Inner>,
    /// Closed before another replica of the group starts on that node.
    queue: mpsc::Sender<Message>,
}

impl Transport for NodeTransport {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        let (version, group) = (self.network.0.version.load(Ordering::Acquire), message.group);
        if let Some(route) = self.routes.get(&to)
            && (route.version, route.group) == (version, group)
            && route.node.strong_count() > 0
            && let Ok(place) = route.queue.try_reserve()
        {
            return place.send(message);
        }
        self.routes.remove(&to);
        let Some(node) = self.network.target(self.from, to) else { return };
        if let Some(queue) = node.queue(group) {
            self.routes.insert(to, Route { version, group, node: Arc::downgrade(&node), queue });
        }
        let _ = node.deliver(message);
    }
}
