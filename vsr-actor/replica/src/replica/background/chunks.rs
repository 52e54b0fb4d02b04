//! Reads the chunks of a snapshot from disk before they are sent, so that transports never wait for a disk.

use crate::util::panics::caught;
use std::{
    collections::{BTreeMap, VecDeque},
    future::pending,
};
use tokio::task::JoinSet;
use vsr_core::{BlobError, FlowKind, Message, ReplicaId};

/// Reads at most one chunk at a time for each replica, so that requests do not pile up on a slow disk.
#[derive(Default)]
pub(crate) struct ChunkReader {
    reading: JoinSet<Loaded>,
    /// The replicas that wait for a chunk, each with the segments that are queued after that chunk.
    asking: BTreeMap<ReplicaId, VecDeque<Message>>,
    /// A result that `done` has received, and `take` has not returned yet.
    arrived: Option<Loaded>,
}

/// The recipient, and the message with its chunk.
type Loaded = (ReplicaId, Result<Message, BlobError>);

impl ChunkReader {
    /// Returns whether a message must pass through this reader: its chunk is still on disk, or it
    /// must not overtake one that is. A mark that overtook a segment would report that segment as
    /// lost.
    #[inline]
    pub(crate) fn must_wait(&self, to: ReplicaId, message: &Message) -> bool {
        !message.is_loaded()
            || matches!(message.flow_kind(), Some(FlowKind::Mark | FlowKind::Segment))
                && self.asking.contains_key(&to)
    }

    pub(crate) fn read(&mut self, to: ReplicaId, message: Message) {
        let Some(waiting) = self.asking.get_mut(&to) else {
            self.asking.insert(to, VecDeque::new());
            return self.start(to, message);
        };

        // The window bounds the segments. Marks and the chunks outside of it are repeated anyway.
        if message.flow_kind() == Some(FlowKind::Segment) {
            waiting.push_back(message);
        }
    }

    fn start(&mut self, to: ReplicaId, mut message: Message) {
        self.reading.spawn_blocking(move || {
            let loaded =
                caught(|| message.load()).unwrap_or_else(|panic| Err(BlobError::new(panic)));
            (to, loaded.map(|()| message))
        });
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.asking.is_empty()
    }

    pub(super) async fn done(&mut self) {
        if self.arrived.is_some() {
            return;
        }
        match self.reading.join_next().await {
            Some(Ok(loaded)) => self.arrived = Some(loaded),
            // The runtime is shut down.
            Some(Err(_)) => {}
            None => pending().await,
        }
    }

    /// Returns a message whose chunk has been read, or that has waited behind one.
    pub(crate) fn take(&mut self) -> Option<(ReplicaId, Result<Message, BlobError>)> {
        let (to, message) =
            self.arrived.take().or_else(|| self.reading.try_join_next().and_then(Result::ok))?;

        // After an error the protocol gives up the rest of the snapshot too.
        match self.asking.get_mut(&to).filter(|_| message.is_ok()).and_then(VecDeque::pop_front) {
            Some(next) if next.is_loaded() => self.arrived = Some((to, Ok(next))),
            Some(next) => self.start(to, next),
            None => drop(self.asking.remove(&to)),
        }
        Some((to, message))
    }
}
