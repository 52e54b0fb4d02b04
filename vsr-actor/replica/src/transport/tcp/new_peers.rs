//! Adds peers to a transport. Each has an entry in the directory and a task that keeps its connection.
//!
//! Members are never removed. Other peers are *newcomers*: their number is bounded, and a disconnected one is
//! forgotten when another needs its place.

use super::{
    ConnectionError, PeerRefusal,
    directory::{Accepted, PeerEntry},
    peer_task::PeerTask,
    state::{Newcomers, TransportState},
    status::Peer,
};
use parking_lot::MutexGuard;
use std::sync::{Arc, atomic::Ordering};
use tokio::{sync::mpsc, task::AbortHandle};
use vsr_core::ReplicaId;

/// How many incoming connections of one peer may wait for its task.
const CALLERS: usize = 4;

/// A replica that joins does not know the members yet, so it has room for the largest group.
const MEMBERS_MAX: usize = 63;

impl TransportState {
    /// Adds a member, or turns a newcomer into one.
    pub(super) fn add(self: &Arc<Self>, id: ReplicaId) -> Option<Arc<Peer>> {
        let mut newcomers = self.newcomers();
        newcomers.retain(|(peer, _)| peer.id != id);
        self.directory.get(id).or_else(|| Some(self.start_peer(id)?.0))
    }

    /// Returns the peer of a caller, which is added as a newcomer if there is room.
    pub(super) fn caller(self: &Arc<Self>, id: ReplicaId) -> Result<Arc<Peer>, PeerRefusal> {
        let members = if self.seeks_members.load(Ordering::Relaxed) { MEMBERS_MAX } else { 0 };
        self.add_newcomer(id, self.config.newcomers_max.max(members), false)
            .ok_or(PeerRefusal::NotAMember { id })
    }

    /// Returns the peer of a replica that an operator wants to add. It is let in even if there is no room.
    pub(super) fn invite(self: &Arc<Self>, id: ReplicaId) -> Option<Arc<Peer>> {
        self.add_newcomer(id, self.config.newcomers_max, true)
    }

    fn add_newcomer(
        self: &Arc<Self>,
        id: ReplicaId,
        max: usize,
        is_invited: bool,
    ) -> Option<Arc<Peer>> {
        let mut newcomers = self.newcomers();
        if let Some(known) = self.directory.get(id) {
            return Some(known);
        }
        while newcomers.len() >= max
            && let Some(gone) = newcomers.iter().position(|(peer, _)| !peer.is_connected())
        {
            let (peer, task) = newcomers.remove(gone);
            self.directory.remove(peer.id);
            task.abort();
            // It may have connected just now.
            peer.lost(ConnectionError::ShutDown);
        }
        if newcomers.len() >= max && !is_invited {
            return None;
        }
        let (peer, task) = self.start_peer(id)?;
        newcomers.push((peer.clone(), task));
        Some(peer)
    }

    fn start_peer(self: &Arc<Self>, id: ReplicaId) -> Option<(Arc<Peer>, AbortHandle)> {
        if id == self.config.id || self.stop.is_cancelled() {
            return None;
        }
        let (peer, accepted) = self.know(id);
        let mut tasks = self.tasks();
        // Reaps the tasks of forgotten newcomers.
        while tasks.try_join_next().is_some() {}
        let task = tasks
            .spawn_on(PeerTask::new(peer.clone(), self.clone(), accepted).run(), &self.runtime);
        Some((peer, task))
    }

    /// Held while a peer is added, because two replicas of a node may learn of the same peer at once.
    fn newcomers(&self) -> MutexGuard<'_, Newcomers> {
        self.newcomers.lock()
    }

    /// Adds a peer to the directory, without starting its task.
    pub(super) fn know(&self, id: ReplicaId) -> (Arc<Peer>, mpsc::Receiver<Accepted>) {
        let (callers, accepted) = mpsc::channel(CALLERS);
        let peer = Arc::new(Peer::new(id, &self.config, self.telemetry.clone()));
        self.directory.add(id, PeerEntry { peer: peer.clone(), callers });
        (peer, accepted)
    }
}
