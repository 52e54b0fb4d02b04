//! Peers that a transport gets to know: each has a place in the directory, and a task that keeps its connection.

use super::{
    PeerRefusal,
    directory::{Accepted, Known},
    peer::Keeper,
    shared::Shared,
    status::Peer,
};
use std::sync::{Arc, atomic::Ordering};
use tokio::sync::mpsc;
use vsr_core::ReplicaId;

/// How many connections of one peer may wait to be looked at.
const CALLERS: usize = 4;

impl Shared {
    /// Talks to one more peer from now on.
    pub(super) fn add(self: &Arc<Self>, id: ReplicaId) {
        if id == self.config.id || self.stop.is_cancelled() {
            return;
        }
        // Under the lock: two replicas of a node may hear of the same peer.
        let mut tasks = self.tasks();
        if self.directory.get(id).is_none() {
            let (peer, accepted) = self.know(id);
            tasks.spawn_on(Keeper::new(peer, self.clone(), accepted).run(), &self.runtime);
        }
    }

    /// A caller, if it may call.
    pub(super) fn caller(self: &Arc<Self>, id: ReplicaId) -> Result<Arc<Peer>, PeerRefusal> {
        let is_new = || self.directory.get(id).is_none();
        let has_room = || self.newcomers.load(Ordering::Relaxed) < self.config.newcomers_max;
        if is_new() && (self.seeks_members.load(Ordering::Relaxed) || has_room()) {
            self.newcomers.fetch_add(1, Ordering::Relaxed);
            self.add(id);
        }
        self.directory.get(id).ok_or(PeerRefusal::NotAMember { id })
    }

    /// A peer that nobody keeps a connection to yet.
    pub(super) fn know(&self, id: ReplicaId) -> (Arc<Peer>, mpsc::Receiver<Accepted>) {
        let (callers, accepted) = mpsc::channel(CALLERS);
        let peer = Arc::new(Peer::new(id, &self.config, self.telemetry.clone()));
        self.directory.add(id, Known { peer: peer.clone(), callers });
        (peer, accepted)
    }
}
