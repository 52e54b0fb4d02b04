//! The peers of a transport, by id. The set changes with the membership of its groups.

use super::{handshake::IncomingHello, status::Peer, stream::Stream};
use parking_lot::RwLock;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use tokio::sync::mpsc;
use vsr_core::ReplicaId;

/// An incoming connection that has completed its handshake.
pub(super) struct Accepted {
    pub(super) stream: Stream,
    pub(super) address: SocketAddr,
    pub(super) heard: IncomingHello,
}

/// A snapshot of all peers. Each sending half keeps one.
pub(super) type Peers = BTreeMap<ReplicaId, PeerEntry>;

/// A peer, and the channel that passes its incoming connections to its task.
#[derive(Clone)]
pub(super) struct PeerEntry {
    pub(super) peer: Arc<Peer>,
    pub(super) callers: mpsc::Sender<Accepted>,
}

/// Members are never removed: an id may come back, and a peer that gets no messages costs nothing.
#[derive(Default)]
pub(super) struct Directory {
    version: AtomicU64,
    peers: RwLock<Arc<Peers>>,
}

impl Directory {
    pub(super) fn peers(&self) -> Arc<Peers> {
        self.peers.read().clone()
    }

    /// Returns a number that changes with the set of peers, so that senders know when to refresh their copy.
    pub(super) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    pub(super) fn get(&self, id: ReplicaId) -> Option<Arc<Peer>> {
        self.peers().get(&id).map(|known| known.peer.clone())
    }

    pub(super) fn add(&self, id: ReplicaId, known: PeerEntry) {
        let mut peers = self.peers.write();
        Arc::make_mut(&mut peers).insert(id, known);
        self.version.fetch_add(1, Ordering::Release);
    }

    pub(super) fn remove(&self, id: ReplicaId) {
        let mut peers = self.peers.write();
        Arc::make_mut(&mut peers).remove(&id);
        self.version.fetch_add(1, Ordering::Release);
    }
}
